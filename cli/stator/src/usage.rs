//! `stator usage`: units and bytes for each table or namespace, and day.

use std::collections::BTreeMap;
use std::process::ExitCode;

use anyhow::{Context as _, Result};
use serde::Deserialize;
use serde_json::{Value, json};
use stator_client::RetryPolicy;

use crate::config::{Output, UsageOptions};
use crate::kube::Object;
use crate::output::{grid, print, print_json, say, size, warn_of_missing};
use crate::target::Target;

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

pub(crate) async fn run(target: &Target, options: UsageOptions) -> Result<ExitCode> {
    let UsageOptions { table, days, by_namespace, output } = options;
    let cluster = by_namespace.then(|| {
        let installation = target.installation.as_ref();
        installation.map(|it| &it.cluster).context("--by-namespace needs a cluster on Kubernetes")
    });
    let cluster = cluster.transpose()?;
    let link = Box::pin(target.link(RetryPolicy::Short)).await?;
    let query = form_urlencoded::Serializer::new(String::new())
        .append_pair("days", &days.to_string())
        .extend_pairs(table.iter().map(|table| ("table", table)))
        .finish();
    let mut answer: Value = link.admin.get(&format!("/v1/usage?{query}")).await?;
    let mut report = Report::deserialize(&answer)?;
    if let Some(cluster) = cluster {
        report.days = of_namespaces(report.days, cluster);
        let days = report.days.iter().map(|Day { table, day, read_units, write_units, bytes }| {
            json!({"namespace": table, "day": day, "readUnits": read_units, "writeUnits": write_units, "bytes": bytes})
        });
        answer = json!({"days": Vec::from_iter(days), "missingNodes": report.missing_nodes});
    }
    match output {
        Output::Json => print_json(&answer).await?,
        Output::Table if report.days.is_empty() => say("there is no usage on these days"),
        Output::Table => {
            let rows = report.days.into_iter().map(|one| {
                let (read, write) = (one.read_units.to_string(), one.write_units.to_string());
                [one.table, one.day, read, write, size(one.bytes)]
            });
            let subject = if by_namespace { "NAMESPACE" } else { "TABLE" };
            print(&grid(&[subject, "DAY", "READ UNITS", "WRITE UNITS", "SIZE"], rows)).await?;
        }
    }
    warn_of_missing(&report.missing_nodes);
    Ok(ExitCode::SUCCESS)
}

/// Sums the days of tables. In the result, `table` is the namespace that owns those tables now.
fn of_namespaces(days: Vec<Day>, cluster: &Object) -> Vec<Day> {
    let guests = cluster.0.pointer("/status/guests").and_then(Value::as_array);
    let admitted = guests.into_iter().flatten().filter(|guest| guest.get("problem").is_none());
    let prefixes = Vec::from_iter(admitted.filter_map(|guest| {
        Some((guest.get("tablePrefix")?.as_str()?, guest.get("namespace")?.as_str()?))
    }));
    let mut sums = BTreeMap::<(&str, String), Day>::new();
    for one in days {
        let guest = prefixes.iter().find(|(prefix, _)| one.table.starts_with(prefix));
        let namespace = guest.map_or_else(|| cluster.namespace(), |(_, namespace)| *namespace);
        sums.entry((namespace, one.day.clone()))
            .and_modify(|sum| {
                sum.read_units += one.read_units;
                sum.write_units += one.write_units;
                sum.bytes = sum.bytes.saturating_add(one.bytes);
            })
            .or_insert_with(|| Day { table: namespace.to_owned(), ..one });
    }
    sums.into_values().collect()
}
