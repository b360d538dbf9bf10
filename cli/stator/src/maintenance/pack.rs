//! `stator pack`: has the cluster pack a table, and waits for the end.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use http::Method;
use stator_admin_api::PackResponse;
use stator_client::Client;
use stator_client::maintenance::AdminApi as _;

use crate::name::segment;
use crate::output::print;

const ASK_EVERY: Duration = Duration::from_secs(1);

pub(super) async fn run(admin: &Client, table: &str) -> Result<ExitCode> {
    let (path, mut told) = (format!("/v1/tables/{}/pack", segment(table)?), None);
    loop {
        // A new leader of the catalog has not heard the command, so each request repeats it.
        let PackResponse { groups, is_complete } =
            admin.request(Method::POST, &path, Vec::new()).await?;
        let place = match groups.len() {
            1 => "one group".to_owned(),
            count => format!("{count} groups"),
        };
        if is_complete {
            let reason = match groups.len() {
                1 => "",
                _ => ", which have different nodes, or are too large or too busy to be one",
            };
            print(&format!("{table} is packed into {place}{reason}\n")).await?;
            return Ok(ExitCode::SUCCESS);
        }
        if told.replace(groups.len()) != Some(groups.len()) {
            print(&format!("{table} is in {place}; `stator status` shows the moves\n")).await?;
        }
        tokio::time::sleep(ASK_EVERY).await;
    }
}
