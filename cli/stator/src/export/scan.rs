//! Reads a table, in several segments at the same time.

use anyhow::{Context as _, Result};
use futures::future::try_join_all;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use stator_client::Client;
use stator_consumer::migration::{Pacer, ReadRate};
use stator_model::json::parse_items;

use super::Pages;
use crate::config::ExportOptions;
use crate::table::describe;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Page {
    items: Box<RawValue>,
    last_evaluated_key: Option<Value>,
    #[serde(default)]
    consumed_capacity: Value,
}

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
    let read_segment = async |segment| {
        let mut request = json!({"TableName": table, "Segment": segment, "TotalSegments": options.segments, "ConsistentRead": options.consistent});
        let mut more =
            pacer.as_ref().map(|_| ("ReturnConsumedCapacity".to_owned(), json!("TOTAL")));
        loop {
            request.as_object_mut().context("a request is an object")?.extend(more);
            let page: Page = client.read("Scan", &request).await?;
            let items = parse_items(page.items.get().as_bytes())
                .context("the service sent an invalid item")?;
            if let Some(pacer) = &pacer {
                pacer.charge(
                    page.consumed_capacity
                        .get("CapacityUnits")
                        .and_then(Value::as_f64)
                        .unwrap_or(0.0),
                );
                pacer.wait().await;
            }
            more = page.last_evaluated_key.map(|key| ("ExclusiveStartKey".to_owned(), key));
            if pages.send(items).await.is_err() || more.is_none() {
                return anyhow::Ok(());
            }
        }
    };
    try_join_all((0..options.segments).map(read_segment)).await.map(drop)
}
