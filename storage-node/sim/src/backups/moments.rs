//! Invariant 7 for the histories of other rooms: recovery is switched on before them, and past moments are read afterwards.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use serde_json::json;
use stator_backups::describe::table_uuid;
use stator_backups::retry::Failure;
use stator_backups::source::Source;
use stator_catalog::Table;
use stator_catalog::message::ControlOperation;
use stator_core::routing::REQUEST_TIMEOUT;
use stator_types::Hlc;
use tokio::time::{Instant, sleep};

use super::restored_as_of::{Restored, read, versions_of};
use stator_harness::TestNodes;

const SOON: Duration = Duration::from_secs(120);
/// The table is read as it was just before and at so many changes. The last change is among them.
const CHANGES: usize = 3;

/// Returns when the partitions record their changes.
pub(crate) async fn switch_recovery_on(nodes: &TestNodes, name: &str) {
    let (first, soon) = (&nodes.nodes[0], Instant::now() + SOON);
    let body = json!({
        "TableName": name,
        "PointInTimeRecoverySpecification": {"PointInTimeRecoveryEnabled": true},
    });
    let body = Bytes::from(body.to_string());
    let switch = || {
        let operation = ControlOperation::UpdateContinuousBackups;
        first.cluster.control(operation, body.clone(), Instant::now() + REQUEST_TIMEOUT)
    };
    // There is no recovery before the nodes know that they see the same store.
    while let Err(refusal) = switch().await {
        assert!(Instant::now() < soon, "{refusal}");
        sleep(Duration::from_millis(100)).await;
    }
    let is_recorded = || {
        let row = &first.cluster.catalog.table(name).unwrap().row;
        row.extras.archive.is_some() && row.readers_settled
    };
    nodes.eventually("recorded", is_recorded).await;
}

/// Waits until the table can be restored to `moment` or a later one. Returns the latest.
pub(crate) async fn restorable(nodes: &TestNodes, table: &Table, moment: Hlc) -> Hlc {
    let (table_id, soon) = (table_uuid(table.row.table_id), Instant::now() + SOON);
    loop {
        match Source::of_archive(&nodes.store, &table_id, None).await.map(|source| source.cut) {
            Ok(latest) if latest >= moment => return latest,
            other => assert!(Instant::now() < soon, "no restore to {moment}: {other:?}"),
        }
        sleep(Duration::from_millis(100)).await;
    }
}

/// Restores the table to moments after `first`, and says for each what is wrong. `table` is its row from before any reshape.
pub(crate) async fn check_moments(
    nodes: &TestNodes,
    table: &Table,
    first: Hlc,
) -> Vec<Option<String>> {
    let (versions, table_id) = (versions_of(nodes, table), table_uuid(table.row.table_id));
    let stamps = versions.values().flat_map(BTreeMap::keys).copied();
    let stamps: BTreeSet<Hlc> = stamps.filter(|stamp| *stamp > first).collect();
    let Some(last) = stamps.last().copied() else { return Vec::new() };
    restorable(nodes, table, last).await;
    let chosen = stamps.iter().rev().step_by(stamps.len().div_ceil(CHANGES));
    let mut found = Vec::new();
    for cut in chosen.flat_map(|stamp| [Hlc(stamp.0 - 1), *stamp]) {
        let items = match Source::of_archive(&nodes.store, &table_id, Some(cut)).await {
            Ok(source) => read(nodes, table, &source).await,
            Err(obstacle) => Err(Failure(format!("{obstacle:?}"))),
        };
        found.push(Restored { cut, items }.violation(&versions));
    }
    found
}
