//! Decides when the restore of a lost cluster is finished: when the cluster's own folder can restore every table again.

use super::{is_accepted, some_of, waits, with_status};
use crate::{
    crd::{
        StorageCluster,
        backup_store::LostTable,
        lineage::{LineageStatus, Phase},
    },
    storage_cluster::{TABLES_MAX, due_restore},
};

/// The name of the backup that a restored table without point-in-time recovery gets.
pub const BACKUP_NAME: &str = "after-recovery";
/// The most backups that one pass asks for.
const BACKUPS_MAX: usize = 20;

/// How far the restored tables are, as the storage nodes report it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The tables that are being filled.
    pub loading: Vec<String>,
    /// The restores that have left no table.
    pub failed: Vec<Failure>,
    /// The restored tables that have neither recovery nor a backup.
    pub unprotected: Vec<String>,
    /// The restored tables whose backup or archive is not complete yet.
    pub unsaved: Vec<String>,
}

/// A restore that has left no table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The name of the table.
    pub table_name: String,
    /// The words of the storage nodes.
    pub reason: String,
}

/// What the controller does for an unfinished restore.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Report that the restore waits for this.
    Wait(String),
    /// Back up these tables, so that a second loss does not need the predecessor's folder.
    BackUp(Vec<String>),
}

/// Returns the status after the changes that a person has made to the object.
pub fn amended(cluster: &StorageCluster, mut status: LineageStatus) -> LineageStatus {
    let due = due_restore(cluster);
    let is_chosen = due.is_some() && due == status.restore.as_ref();
    let is_accepted = is_accepted(cluster, &status);
    let is_replaced = due.is_some() && !is_chosen && status.phase != Phase::Established;
    if is_replaced || (is_chosen && is_accepted) {
        status.restore = None;
    }
    if is_replaced || is_accepted {
        status.loss = None;
    }
    if status.phase == Phase::Restoring && !waits(cluster) {
        (status.phase, status.loss) = (Phase::Provisional, None);
    }
    status
}

/// Whether the next status depends on the [`Progress`].
pub fn is_due(cluster: &StorageCluster, status: &LineageStatus) -> bool {
    let is_open = match status.phase {
        Phase::Restoring => true,
        Phase::Provisional => status.loss.is_none(),
        Phase::Searching | Phase::Unrecorded | Phase::Established => false,
    };
    is_open && due_restore(&with_status(cluster, Some(status))).is_none()
}

/// Returns the next status of a cluster whose restore the storage nodes have accepted.
pub fn conclude(
    cluster: &StorageCluster,
    before: LineageStatus,
    progress: &Progress,
) -> (LineageStatus, Option<Step>) {
    let Progress { loading, failed, unprotected, unsaved } = progress;
    let is_accepted = is_accepted(cluster, &before);
    let is_held = before.phase == Phase::Restoring && !is_accepted;
    let loss = loss(cluster, failed).filter(|_| !is_accepted);
    let status = LineageStatus { loss: None, ..before };
    if !loading.is_empty() {
        let activity = format!("these tables are being restored: {}", some_of(loading));
        return (status, Some(Step::Wait(activity)));
    }
    // A table that had no backup, or whose restore has failed, holds up only its own Table (`table::loss::not_restored`).
    let is_withdrawn = cluster.status.as_ref().is_none_or(|status| status.restore.is_none());
    if is_held && is_withdrawn && cluster.spec.is_strict() {
        return (LineageStatus { loss, ..status }, None);
    }
    if cluster.spec.restores_latest() && !unprotected.is_empty() {
        let tables = unprotected.iter().take(BACKUPS_MAX).cloned().collect();
        return (status, Some(Step::BackUp(tables)));
    }
    if !unsaved.is_empty() {
        let activity = format!("these restored tables are being backed up: {}", some_of(unsaved));
        return (status, Some(Step::Wait(activity)));
    }
    let lost =
        |it: &Failure| LostTable { table_name: it.table_name.clone(), reason: it.reason.clone() };
    let failed = failed.iter().take(TABLES_MAX).map(lost).collect();
    (LineageStatus { phase: Phase::Established, restore: None, loss, failed, ..status }, None)
}

/// Which tables have not come back.
fn loss(cluster: &StorageCluster, failed: &[Failure]) -> Option<String> {
    let Some(done) = cluster.status.as_ref().and_then(|status| status.restore.as_ref()) else {
        return Some("the restore was withdrawn before all tables were back".to_owned());
    };
    let failed = failed.iter().map(|table| (&table.table_name, &table.reason));
    let skipped = done.not_restored.iter().map(|table| (&table.table_name, &table.reason));
    let tables = some_of(failed.chain(skipped).map(|(name, reason)| format!("{name} ({reason})")));
    (!tables.is_empty())
        .then(|| format!("these tables of {} were not restored: {tables}", done.restore.location))
}
