//! `stator usage`: units and bytes for each table and day.

use std::process::ExitCode;

use anyhow::Result;
use serde::Deserialize;
use serde_json::Value;
use stator_client::Client;

use crate::config::{Output, UsageOptions};
use crate::output::{grid, print, print_json, say, size};
use crate::top::warn_of_missing;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Report {
    days: Vec<Day>,
    missing_nodes: Vec<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Day {
    table: String,
    day: String,
    read_units: f64,
    write_units: f64,
    bytes: u64,
}

pub(crate) async fn run(admin: &Client, options: UsageOptions) -> Result<ExitCode> {
    let UsageOptions { table, days, output } = options;
    let query = form_urlencoded::Serializer::new(String::new())
        .append_pair("days", &days.to_string())
        .extend_pairs(table.iter().map(|table| ("table", table)))
        .finish();
    let answer: Value = admin.get(&format!("/v1/usage?{query}")).await?;
    let report = Report::deserialize(&answer)?;
    match output {
        Output::Json => print_json(&answer).await?,
        Output::Table if report.days.is_empty() => say("there is no usage on these days"),
        Output::Table => {
            let rows = report.days.into_iter().map(|one| {
                let (read, write) = (one.read_units.to_string(), one.write_units.to_string());
                [one.table, one.day, read, write, size(one.bytes)]
            });
            print(&grid(&["TABLE", "DAY", "READ UNITS", "WRITE UNITS", "SIZE"], rows)).await?;
        }
    }
    warn_of_missing(&report.missing_nodes);
    Ok(ExitCode::SUCCESS)
}
