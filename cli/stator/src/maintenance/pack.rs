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
const REASONS: &str =
    "Groups are packed only if they have the same nodes, and are small and quiet enough to be one.";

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
            let outcome = match groups.len() {
                1 => format!("{table} is packed into {place}\n"),
                _ => format!("{table} stays in {place}. {REASONS}\n"),
            };
            print(&outcome).await?;
            return Ok(ExitCode::SUCCESS);
        }
        if told.replace(groups.len()) != Some(groups.len()) {
            print(&format!("{table} is in {place}; waiting for the balancer\n")).await?;
        }
        tokio::time::sleep(ASK_EVERY).await;
    }
}
