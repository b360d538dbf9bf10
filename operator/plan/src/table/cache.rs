//! A new `Table` becomes ready together with the default cache, so that `kubectl wait` is enough before either Service is used.
//!
//! The table serves meanwhile. It waits for a minute at most, and only for the cache's start.

use jiff::Timestamp;

use super::{Absence, Health, SOON, TableReport};
use crate::{
    crd::{
        DaxCluster, Reason, Table,
        condition::{AVAILABLE, Condition, READY, find},
        table::DEFAULT_STORAGE_CLUSTER,
    },
    grace,
};

/// Whether the table is about to become ready, and has only just begun to serve.
pub fn may_wait(table: &Table, planned: &Health, now: Timestamp) -> bool {
    let before = table.status.as_ref().map(|status| status.conditions.as_slice());
    let holds = |kind| find(before.unwrap_or_default(), kind).filter(|found| found.is_true());
    *planned == Health::Synced
        && table.spec.storage_cluster() == DEFAULT_STORAGE_CLUSTER
        && holds(READY).is_none()
        && holds(AVAILABLE).is_none_or(|available| grace::is_recent(available, now))
}

/// Returns the report with `Ready` held back while the DaxCluster `default` starts, or the operator is about to create it.
pub fn wait(
    report: TableReport,
    cache: Option<&DaxCluster>,
    absence: Option<&Absence>,
) -> TableReport {
    let is_coming = match cache {
        Some(cache) => is_starting(cache),
        None => absence.is_some_and(|absence| absence.remains.is_none()),
    };
    if !is_coming {
        return report;
    }
    let message = format!("the table serves; DaxCluster {DEFAULT_STORAGE_CLUSTER} is starting");
    let health = Health::Progressing { available: true, reason: Reason::WaitingForCache, message };
    TableReport { health, again: Some(SOON), ..report }
}

fn is_starting(cache: &DaxCluster) -> bool {
    let available = cache.status.as_ref().and_then(|status| find(&status.conditions, AVAILABLE));
    let starts = |found: &Condition| !found.is_true() && found.has_reason(Reason::Starting);
    cache.storage_cluster_name().as_deref() == Some(DEFAULT_STORAGE_CLUSTER)
        && available.is_none_or(starts)
}
