//! `stator replica`: the Regions of a global table.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use stator_admin_api::{
    Finding, GlobalTableStatus, LinkState, ReplicationChange, ReplicationStatus, Severity,
};
use stator_client::{CallError, Client};
use tokio::time::{Instant, sleep};

use crate::config::{Output, ReplicaCommand, TableAndRegion};
use crate::output::{grid, harmless, print, print_json, say};
use crate::run::NO;
use crate::target::Link;

const LAG_SECONDS_MAX: f64 = 60.0;

pub(crate) async fn run(link: &Link, command: ReplicaCommand) -> Result<ExitCode> {
    let (table, change) = match command {
        ReplicaCommand::Status { table, wait, output } => {
            return show(&link.admin, table, wait, output).await;
        }
        ReplicaCommand::Create(TableAndRegion { table, other }) => {
            link.api.change("UpdateTable", &json!({"TableName": table, "ReplicaUpdates": [{"Create": {"RegionName": other}}]})).await?;
            say(&format!(
                "creating {table} in {other}; follow it with `stator replica status {table}`"
            ));
            return Ok(ExitCode::SUCCESS);
        }
        ReplicaCommand::Join { table, others, merge } => {
            (table, ReplicationChange::Join { regions: others, merge })
        }
        ReplicaCommand::Remove(TableAndRegion { table, other }) => {
            (table, ReplicationChange::Remove { region: other })
        }
        ReplicaCommand::Detach { table } => (table, ReplicationChange::Detach),
        ReplicaCommand::Rejoin { table, others, keep_items } => {
            (table, ReplicationChange::Rejoin { regions: others, keep_items })
        }
    };
    let region = &link.admin.region;
    if let ReplicationChange::Join { regions, .. } | ReplicationChange::Rejoin { regions, .. } =
        &change
    {
        check_paired(&link.admin, regions).await?;
    }
    link.admin
        .post::<Value>(
            &format!("/v1/tables/{}/replication", segment(&table)?),
            serde_json::to_vec(&change)?,
        )
        .await?;
    say(&match change {
        ReplicationChange::Remove { region } => {
            format!("removed {region} from {table}; its table stays")
        }
        ReplicationChange::Detach => format!(
            "detached {table} in {region}; run `stator replica remove {table} {region}` in another Region unless it will return"
        ),
        _ => format!("asked {table} to join; see the result with `stator replica status {table}`"),
    });
    Ok(ExitCode::SUCCESS)
}

/// A mistyped name would spread to all Regions. Those of `dev` have no peers.
async fn check_paired(admin: &Client, regions: &[String]) -> Result<()> {
    let ReplicationStatus { region: own, peers, .. } = status(admin).await?;
    for region in regions.iter().filter(|region| **region != own && !peers.is_empty()) {
        ensure!(
            peers.iter().any(|peer| peer.region == *region),
            "{region} is not paired with this cluster; see `stator peer list`"
        );
    }
    Ok(())
}

pub(crate) async fn status(admin: &Client) -> Result<ReplicationStatus, CallError> {
    admin.get("/v1/replication").await
}

/// The exit code is 3 unless all replicas are active.
async fn show(
    admin: &Client,
    name: Option<String>,
    wait_seconds: u32,
    output: Output,
) -> Result<ExitCode> {
    let deadline = Instant::now() + Duration::from_secs(wait_seconds.into());
    let (tables, are_active) = loop {
        let mut tables = status(admin).await?.tables;
        tables.retain(|table| name.as_ref().is_none_or(|name| table.name == *name));
        let links: Vec<_> = tables.iter().flat_map(|table| &table.replicas).collect();
        let are_active = links.iter().all(|link| link.state == LinkState::Active)
            && (name.is_none() || !links.is_empty());
        if are_active || Instant::now() >= deadline {
            break (tables, are_active);
        }
        sleep(Duration::from_millis(200)).await;
    };
    match (output, text(&tables)) {
        (Output::Json, _) => print_json(&tables).await?,
        (Output::Table, None) => say(&format!(
            "{} has no replicas outside {}",
            name.as_deref().unwrap_or("The cluster"),
            admin.region
        )),
        (Output::Table, Some(text)) => {
            print(&text).await?;
            for finding in findings(&tables) {
                print(&format!("\n{}\n", harmless(&finding.what))).await?;
            }
        }
    }
    Ok(if are_active { ExitCode::SUCCESS } else { ExitCode::from(NO) })
}

/// `None` without a replica.
pub(crate) fn text(tables: &[GlobalTableStatus]) -> Option<String> {
    let seconds = |seconds: Option<f64>, unit| {
        seconds.map_or_else(|| "unknown".to_owned(), |seconds| format!("{seconds:.1} {unit}"))
    };
    let mut rows = Vec::new();
    for table in tables {
        rows.extend(table.replicas.iter().map(|link| {
            [
                harmless(&table.name),
                harmless(&link.region),
                format!("{:?}", link.state),
                seconds(link.lag_seconds, "s"),
                seconds(link.last_contact_seconds, "s ago"),
            ]
        }));
    }
    (!rows.is_empty())
        .then(|| grid(&["GLOBAL TABLE", "REGION", "STATE", "LAG", "LAST CONTACT"], rows))
}

pub(crate) fn findings(tables: &[GlobalTableStatus]) -> Vec<Finding> {
    let links =
        tables.iter().flat_map(|table| table.replicas.iter().map(move |link| (table, link)));
    let found = links.filter_map(|(table, link)| {
        let lag = link.lag_seconds.filter(|lag| *lag > LAG_SECONDS_MAX);
        let problem = link
            .problem
            .clone()
            .or_else(|| Some(format!("it is {:.0} s behind {}", lag?, link.region)))?;
        Some(Severity::Warning.finding(
            format!("global table {}: {problem}", table.name),
            "local requests still work; see docs/how-to/region-failure.md",
        ))
    });
    found.collect()
}

/// A table or Region name, for a URL or a file name.
pub(crate) fn segment(name: &str) -> Result<&str> {
    ensure!(
        !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "_-.".contains(c)),
        "{name:?} is not a valid name"
    );
    Ok(name)
}
