//! Turns the plan of a `Table` and the outcome of its step into the report.

use jiff::Timestamp;
use stator_model::table::GLOBAL_TABLE_VERSION;

use super::{LATER, TablePlan, is_unfinished, status};
use crate::{
    EventDraft, Health, Report,
    crd::{StorageCluster, Table, replication::LocalReplicaStatus, table::TableStatus},
    refusal,
    replication::{describe_replicas, recheck_after},
    service_error::ServiceError,
    table_changes::ServiceTable,
};

/// The report about a `Table`.
pub type TableReport = Report<TableStatus>;

/// How the step of a [`TablePlan`] has ended.
#[derive(Debug)]
pub enum Outcome {
    /// It has succeeded, and this Event says so.
    Done(Option<EventDraft>),
    /// The database has created this table.
    Created(Box<ServiceTable>),
    /// The database has accepted the restore. This is the table, if the database shows it already.
    Restoring(Option<Box<ServiceTable>>),
    /// The database has refused the step, or has not answered.
    Failed(ServiceError),
}

/// Returns the report about `table` after the step of `plan`. `cluster` is its storage cluster, if that serves.
pub fn conclude(
    table: &Table,
    plan: &TablePlan,
    outcome: Outcome,
    cluster: Option<&StorageCluster>,
    now: Timestamp,
) -> TableReport {
    let mut taken = plan.clone();
    match outcome {
        Outcome::Done(event) => taken.events.extend(event),
        Outcome::Created(created) => {
            let note = format!("table {} is created", table.spec.table_name);
            taken.events.push(EventDraft::normal("Created", note));
            taken.service = Some(created);
        }
        Outcome::Restoring(found) => taken.service = found,
        Outcome::Failed(error) => {
            taken.events.clear();
            if matches!(error, ServiceError::Refused { .. }) && !is_unfinished(table) {
                // Nothing was begun, so a table that exists is not this object's.
                taken.restore = None;
            }
            taken.health = refusal::health(&plan.health, &error, plan.step.needs(), cluster, now);
            taken.again = Some(if plan.is_noted() { refusal::pause(&taken.health) } else { LATER });
        }
    }
    let status = status(table, &taken, now);
    Report { status, health: taken.health, events: taken.events, again: taken.again }
}

/// Adds the table's replicas to the report.
///
/// `health` is the result of applying `spec.tableReplicas`. It is `None` if this reconcile has not applied that field.
pub fn with_replicas(
    mut report: TableReport,
    replica: Option<LocalReplicaStatus>,
    health: Option<Health>,
) -> TableReport {
    if let Some(health) = health {
        report.again = report.again.or_else(|| recheck_after(&health));
        report.health = report.health.worse(health);
    }
    let status = &mut report.status;
    status.replicas =
        replica.as_ref().map(describe_replicas).filter(|replicas| !replicas.is_empty());
    status.global_table_version = status.replicas.as_ref().map(|_| GLOBAL_TABLE_VERSION.to_owned());
    status.stator.get_or_insert_default().replication = replica;
    report
}
