//! Reads a table, in several segments at the same time.

use anyhow::Result;
use futures::future::try_join_all;
use stator_client::Client;
use stator_consumer::migration::{Pacer, ReadRate, Scan, Segment};

use super::Pages;
use crate::config::ExportOptions;
use crate::table::describe;

pub(super) async fn read(
    client: &Client,
    table: &str,
    options: &ExportOptions,
    pages: Pages,
) -> Result<()> {
    let pacer = match options.capacity_percent {
        Some(percent) => Some(Pacer::of_table(
            ReadRate::PercentOfCapacity(percent),
            &describe(client, table).await?,
        )?),
        None => None,
    };
    let (total, is_consistent, pacer) = (options.segments, !options.eventual, pacer.as_ref());
    let read_segment = async |number| {
        let mut scan = Scan::new(Segment { table, number, total, is_consistent, pacer }, None);
        while let Some(page) = scan.next(client).await? {
            if pages.send(page.parse()?).await.is_err() {
                break;
            }
        }
        anyhow::Ok(())
    };
    try_join_all((0..total).map(read_segment)).await.map(drop)
}
