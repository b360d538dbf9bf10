//! The metrics of the archive.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use parking_lot::Mutex;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Registry, Unit};
use stator_backup_files::StoreError;
use stator_replication::GroupId;

/// What a warning about the backup store is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WarningKind {
    /// Nothing is written, because the store lacks the cluster's files or has another writer.
    Stopped,
    /// The cluster has recently begun a new history, which has no earlier backups.
    NewHistory,
    /// Files of a backup are missing or damaged.
    Backup,
    /// Missing or damaged files have shortened a table's recovery window.
    Window,
    /// A deleted table's data stays on the nodes, because its last backup is not verified yet.
    LastBackup,
    /// A check of the store or of its files does not succeed.
    Check,
    /// A scheduled backup has failed, or cannot begin.
    Schedule,
}

const WARNING_KINDS: [(WarningKind, &str); 7] = [
    (WarningKind::Stopped, "stopped"),
    (WarningKind::NewHistory, "new_history"),
    (WarningKind::Backup, "backup"),
    (WarningKind::Window, "window"),
    (WarningKind::LastBackup, "last_backup"),
    (WarningKind::Check, "check"),
    (WarningKind::Schedule, "schedule"),
];

/// The size and age of the upload backlog, and the failures and warnings of the backup store.
#[derive(Clone, Default)]
pub struct ArchiveMetrics {
    waiting_records: Gauge,
    waiting_bytes: Gauge,
    age: Gauge<f64, AtomicU64>,
    store_failures: Family<OfKind, Counter>,
    warnings: Family<OfKind, Gauge>,
    /// The time through which each led group with an archived table is archived, in Unix
    /// milliseconds.
    through_millis: Arc<Mutex<BTreeMap<GroupId, u64>>>,
}

/// The label `kind` of a series.
#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct OfKind {
    kind: &'static str,
}

impl ArchiveMetrics {
    /// Metrics registered with the node's registry.
    pub fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        registry.register(
            "archive_waiting_records",
            "Changes that the node has not uploaded to the backup store yet, for tables with PITR or a running backup",
            metrics.waiting_records.clone(),
        );
        registry.register_with_unit(
            "archive_waiting",
            "The size of these changes on the node's disk",
            Unit::Bytes,
            metrics.waiting_bytes.clone(),
        );
        registry.register_with_unit(
            "archive_age",
            "Archive lag of the group that is furthest behind: the age of the timestamp up to which all its changes are in the backup store",
            Unit::Seconds,
            metrics.age.clone(),
        );
        registry.register(
            "backup_store_failures",
            "Writes to the backup store that failed",
            metrics.store_failures.clone(),
        );
        registry.register(
            "backup_warnings",
            "Warnings about backups, recovery windows and the backup store; 0 on nodes that do not lead the meta group",
            metrics.warnings.clone(),
        );
        metrics
    }

    /// Sets the gauge of each kind to its number of occurrences in `warnings`.
    pub fn warned(&self, warnings: &[WarningKind]) {
        for (of_kind, kind) in WARNING_KINDS {
            let count = warnings.iter().filter(|warning| **warning == of_kind).count();
            self.warnings
                .get_or_create(&OfKind { kind })
                .set(i64::try_from(count).unwrap_or(i64::MAX));
        }
    }

    pub(crate) fn waiting(&self, records: u64, bytes: u64) {
        self.waiting_records.set(i64::try_from(records).unwrap_or(i64::MAX));
        self.waiting_bytes.set(i64::try_from(bytes).unwrap_or(i64::MAX));
    }

    /// Records the time through which a led group is archived; `None` if this node has nothing to
    /// archive in it.
    pub(crate) fn reached(&self, group: GroupId, through_millis: Option<u64>, now_millis: u64) {
        let mut by_group = self.through_millis.lock();
        match through_millis {
            Some(through) => by_group.insert(group, through),
            None => by_group.remove(&group),
        };
        let oldest = by_group.values().copied().min().unwrap_or(now_millis);
        let age_millis = now_millis.saturating_sub(oldest);
        // u64 has no lossless conversion to f64. Capping the age at 32 bits (49 days) still shows
        // the problem.
        let bounded = u32::try_from(age_millis).unwrap_or(u32::MAX);
        self.age.set(f64::from(bounded) / 1_000.0);
    }

    /// Returns the archive lag of the led group that is furthest behind. `None` if this node archives no group.
    pub fn age_seconds(&self, now_millis: u64) -> Option<u64> {
        let oldest = self.through_millis.lock().values().copied().min()?;
        Some(now_millis.saturating_sub(oldest) / 1_000)
    }

    pub(crate) fn store_failed(&self, problem: &StoreError) {
        let kind = match problem {
            StoreError::Missing { .. } => "missing",
            StoreError::Refused { .. } => "refused",
            StoreError::Unavailable { .. } => "unavailable",
            StoreError::TooLarge { .. } => "too large",
        };
        self.store_failures.get_or_create(&OfKind { kind }).inc();
    }
}
