//! `stator replica`: the Regions of a global table.

mod rejoin;
mod report;

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use stator_admin_api::{LinkCause, LinkState, ReplicationChange, ReplicationStatus};
use stator_client::Client;
use stator_kit::task::TaskOwner;
use tokio::time::{Instant, sleep};

use crate::config::{ReplicaCommand, TableAndRegion};
use crate::confirm;
use crate::exit_code::NO;
use crate::global_tables::{status, table_status};
use crate::name::segment;
use crate::output::{harmless, say};
use crate::target::Link;

/// How long `join` waits for the first answers of the other Regions.
const JOIN_ANSWER_WITHIN: Duration = Duration::from_secs(3);
const LOOK_EVERY: Duration = Duration::from_millis(200);

pub(crate) async fn run(
    link: &Link,
    command: ReplicaCommand,
    tasks: &TaskOwner,
) -> Result<ExitCode> {
    let (admin, region) = (&link.admin, &link.admin.region);
    match command {
        ReplicaCommand::Status { table, wait, output } => {
            return report::show(admin, table, wait, output).await;
        }
        ReplicaCommand::Create(TableAndRegion { table, other }) => {
            let request =
                json!({"TableName": table, "ReplicaUpdates": [{"Create": {"RegionName": other}}]});
            link.api.change("UpdateTable", &request).await?;
            say(&format!(
                "creating {table} in {other}; follow it with `stator replica status {table}`"
            ));
        }
        ReplicaCommand::Join { table, others, merge } => {
            check_paired(admin, &others).await?;
            change(admin, &table, &ReplicationChange::Join { regions: others, merge }).await?;
            if let Some(problem) = refusal_of_join(admin, &table).await? {
                say(&format!("{table} has not joined, because {}", harmless(&problem)));
                return Ok(ExitCode::from(NO));
            }
            say(&format!(
                "asked {table} to join; see the result with `stator replica status {table}`"
            ));
        }
        ReplicaCommand::Remove(TableAndRegion { table, other }) => {
            change(admin, &table, &ReplicationChange::Remove { region: other.clone() }).await?;
            say(&format!("removed {other} from {table}; its table stays"));
        }
        ReplicaCommand::Detach { table } => {
            change(admin, &table, &ReplicationChange::Detach).await?;
            say(&format!(
                "detached {table} in {region}; run `stator replica remove {table} {region}` in another Region unless it will return"
            ));
        }
        ReplicaCommand::Force { table, yes } => {
            let unsent = table_status(admin, &table).await?.and_then(|status| status.unsent_writes);
            let count = unsent.map_or_else(|| "all".to_owned(), |count| format!("up to {count}"));
            if !yes {
                confirm::deletion(
                    &format!("{count} writes of {table} that no other Region has"),
                    admin,
                    tasks,
                )
                .await?;
            }
            change(admin, &table, &ReplicationChange::Force).await?;
            say(&format!(
                "{table} leaves its global table now; {count} writes that no other Region had stay unreplicated"
            ));
        }
        ReplicaCommand::Rejoin { table, others, keep_items, dry_run } => {
            check_paired(admin, &others).await?;
            let is_counted = keep_items || rejoin::preview(admin, &table, &others).await?;
            if dry_run {
                return Ok(if is_counted { ExitCode::SUCCESS } else { ExitCode::from(NO) });
            }
            change(admin, &table, &ReplicationChange::Rejoin { regions: others, keep_items })
                .await?;
            say(&format!(
                "asked {table} to join; see the result with `stator replica status {table}`"
            ));
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn change(admin: &Client, table: &str, change: &ReplicationChange) -> Result<()> {
    let path = format!("/v1/tables/{}/replication", segment(table)?);
    admin.post::<Value>(&path, serde_json::to_vec(change)?).await?;
    Ok(())
}

/// Waits for the first answers to a join, and returns the difference of the settings if that is why a Region is refused.
async fn refusal_of_join(admin: &Client, table: &str) -> Result<Option<String>> {
    let deadline = Instant::now() + JOIN_ANSWER_WITHIN;
    loop {
        let links = table_status(admin, table).await?.unwrap_or_default().replicas;
        let refused = links.iter().find(|link| link.cause == Some(LinkCause::SettingsDiffer));
        let refusal = refused.and_then(|link| link.problem.clone());
        if links.iter().all(|link| link.state != LinkState::Unknown) || Instant::now() >= deadline {
            return Ok(refusal);
        }
        sleep(LOOK_EVERY).await;
    }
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
