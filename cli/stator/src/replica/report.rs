//! `stator replica status`.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use stator_admin_api::{GlobalTableStatus, LinkState, LocalReplicaState, ReplicaLinkStatus};
use stator_client::Client;
use tokio::time::{Instant, sleep};

use super::LOOK_EVERY;
use crate::config::Output;
use crate::exit_code::NO;
use crate::global_tables::{findings, status, text};
use crate::output::{harmless, print, print_json, say};

/// An idle link confirms within this time that it has caught up. A shorter wait cannot expect that.
const CONFIRMED_WITHIN_SECONDS: u32 = 10;

/// The exit code is 3 unless all links are active and nothing is wrong. After a wait, they must also have the changes from before it.
pub(super) async fn show(
    admin: &Client,
    name: Option<String>,
    wait_seconds: u32,
    output: Output,
) -> Result<ExitCode> {
    let began = Instant::now();
    let (tables, is_well) = loop {
        let waited = began.elapsed();
        let mut tables = status(admin).await?.tables;
        tables.retain(|table| name.as_ref().is_none_or(|name| table.name == *name));
        let links = Vec::from_iter(tables.iter().flat_map(|table| &table.replicas));
        let is_well = tables.iter().all(is_healthy) && (name.is_none() || !links.is_empty());
        let has_caught_up = links.iter().all(|link| has_changes_from(link, waited));
        if is_well && has_caught_up || waited >= Duration::from_secs(wait_seconds.into()) {
            break (tables, is_well && (has_caught_up || wait_seconds < CONFIRMED_WITHIN_SECONDS));
        }
        sleep(LOOK_EVERY).await;
    };
    match (output, text(&tables)) {
        (Output::Json, _) => print_json(&tables).await?,
        (Output::Table, text) => {
            match text {
                Some(text) => print(&text).await?,
                None => say(&format!(
                    "{} has no replicas outside {}",
                    name.as_deref().unwrap_or("The cluster"),
                    admin.region
                )),
            }
            for finding in findings(&tables) {
                print(&format!("\n{}\n", harmless(&finding.what))).await?;
            }
        }
    }
    Ok(if is_well { ExitCode::SUCCESS } else { ExitCode::from(NO) })
}

fn is_healthy(table: &GlobalTableStatus) -> bool {
    matches!(table.state, LocalReplicaState::Replicating | LocalReplicaState::Detached)
        && table
            .replicas
            .iter()
            .all(|link| link.state == LinkState::Active && link.problem.is_none())
}

/// Whether the link has applied everything that its Region had `ago`. Release 0.3 does not say, and counts as yes.
fn has_changes_from(link: &ReplicaLinkStatus, ago: Duration) -> bool {
    link.caught_up_seconds.is_none_or(|seconds| seconds <= ago.as_secs_f64())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(link: ReplicaLinkStatus) -> GlobalTableStatus {
        GlobalTableStatus {
            state: LocalReplicaState::Replicating,
            replicas: vec![link],
            ..GlobalTableStatus::default()
        }
    }

    #[test]
    fn an_active_link_whose_own_writes_cannot_leave_is_not_healthy() {
        let link = ReplicaLinkStatus { state: LinkState::Active, ..ReplicaLinkStatus::default() };
        assert!(is_healthy(&table(link.clone())));
        assert!(!is_healthy(&table(ReplicaLinkStatus {
            problem: Some("b does not receive".to_owned()),
            ..link
        })));
    }

    #[test]
    fn a_wait_needs_a_read_of_the_other_region_after_its_start() {
        let link =
            ReplicaLinkStatus { caught_up_seconds: Some(3.0), ..ReplicaLinkStatus::default() };
        assert!(!has_changes_from(&link, Duration::from_secs(2)));
        assert!(has_changes_from(&link, Duration::from_secs(3)));
    }
}
