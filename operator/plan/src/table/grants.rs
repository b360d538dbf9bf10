//! A `Table` is ready only when its grants and its revocations hold.

use super::{LATER, SOON, TableReport};
use crate::{
    Health,
    crd::{
        Reason, Table,
        condition::{READY, find},
    },
};

/// Returns the report with the state of the table's grants. `found` is `None` until that is known for the present spec.
pub fn wait(mut report: TableReport, table: &Table, found: Option<Health>) -> TableReport {
    let is_pending =
        found.as_ref().map_or_else(|| table.uses_grants(), |found| *found != Health::Synced);
    report.status.stator.get_or_insert_default().has_grants =
        is_pending || !table.spec.grants().is_empty();
    if !is_pending || report.health != Health::Synced {
        return report;
    }
    let ready = table.status.as_ref().and_then(|status| find(&status.conditions, READY));
    let was_ready = ready.is_some_and(|ready| {
        ready.is_true() && ready.observed_generation == table.metadata.generation
    });
    (report.health, report.again) = match found {
        // The operator has just started.
        None if was_ready => return report,
        Some(health) => {
            let (reason, message) =
                (health.reason(), format!("spec.stator.access: {}", health.words().1));
            match health {
                Health::Recoverable { .. } => {
                    (Health::Recoverable { available: true, reason, message }, Some(LATER))
                }
                _ if reason == Reason::WaitingForStorageCluster => {
                    (Health::Progressing { available: true, reason, message }, Some(LATER))
                }
                _ => (Health::Progressing { available: true, reason, message }, Some(SOON)),
            }
        }
        None => {
            let message = "spec.stator.access is being applied".to_owned();
            (Health::Progressing { available: true, reason: Reason::Updating, message }, Some(SOON))
        }
    };
    report
}
