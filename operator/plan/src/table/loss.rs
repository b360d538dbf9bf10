//! A table that has vanished: the status has its id, and the database has no table of its name.
//!
//! The operator never replaces it in silence. The condition `DataLost` names the newest backup, and lasts until somebody restores the
//! table or accepts the loss. Under `reconciliation: strict` the operator creates nothing meanwhile.

use jiff::Timestamp;

use super::{
    Health, LATER, ServiceState, TableObservation, TablePlan, TableStep, annotation, is_read_only,
    restore,
};
use crate::{
    backup::ServiceBackup,
    crd::{
        Reason, StorageCluster,
        condition::{Condition, DATA_LOST},
        table::{DEFAULT_STORAGE_CLUSTER, Table, VanishedTable},
    },
    lineage::waits,
    names::StorageNames,
    storage_cluster::why_not_restored,
};

/// Accepts the loss of the table with this id. Another loss needs another value, so the annotation may stay in Git.
pub const ACCEPT_ANNOTATION: &str = "stator.dev/accept-loss";

/// What the operator reads once a table has vanished.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LossView {
    /// The newest backup of a table with its name.
    pub backup: Option<ServiceBackup>,
    /// The time of the observation.
    pub now: Timestamp,
}

/// Whether it is a loss if the database has no table for this object. It is none while a restore is under way, or newly asked for.
pub fn expects_table(table: &Table) -> bool {
    restore::knows_a_table(table)
        && table.metadata.deletion_timestamp.is_none()
        && !restore::is_under_way(table)
        && !restore::is_new(table)
}

/// The loss that the status is to show.
pub(super) fn record(observed: &TableObservation) -> Option<VanishedTable> {
    let table = &observed.table;
    let before = table.stator_status().and_then(|status| status.lost_table.clone());
    let record = match (&observed.loss, &observed.service) {
        (Some(LossView { backup, now }), _) => {
            let table_id = table.status.as_ref()?.table_id.clone()?;
            let same = before.filter(|before| before.table_id == table_id);
            Some(VanishedTable {
                table_id,
                noticed_at: same.map_or_else(|| format!("{now:.0}"), |same| same.noticed_at),
                replaced: !observed.is_strict && !is_read_only(table),
                backup_arn: backup.as_ref().map(|backup| backup.arn.clone()),
                backup_creation_date_time: backup.clone().and_then(|it| it.creation_date_time),
            })
        }
        // A person has brought the table back, or a node with an outdated catalog had missed it.
        (None, ServiceState::Present(found)) => {
            before.filter(|before| before.replaced && before.table_id != found.table_id)
        }
        (None, ServiceState::Missing) if restore::is_new(table) => None,
        (None, _) => before,
    };
    record.filter(|record| annotation(table, ACCEPT_ANNOTATION) != Some(&record.table_id))
}

/// The plan for a missing table that has to wait for a decision.
pub(super) fn hold(observed: &TableObservation) -> Option<TablePlan> {
    let record = record(observed).filter(|record| observed.loss.is_some() && !record.replaced)?;
    let message = message(&observed.table, &record);
    let health = Health::Recoverable { available: false, reason: Reason::TableLost, message };
    Some(TablePlan::new(TableStep::Report, health).again(LATER))
}

/// Returns the health of a Table that must wait, because the restore of its cluster has not brought its table back.
/// A table that had no backup waits only in a `strict` cluster. One whose restore has failed also waits under `restoreLatest`.
///
/// A Table that has outlived the predecessor notices the loss by itself.
pub fn not_restored(table: &Table, cluster: &StorageCluster) -> Option<Health> {
    let lineage = cluster.lineage().filter(|lineage| lineage.loss.is_some())?;
    let is_accepted = annotation(table, ACCEPT_ANNOTATION) == Some(&lineage.cluster_id);
    if !waits(cluster) || is_accepted || restore::knows_a_table(table) {
        return None;
    }
    let (name, done) = (&table.spec.table_name, cluster.status.as_ref()?.restore.as_ref()?);
    let why = match why_not_restored(&lineage.failed, name) {
        Some(why) => format!(
            "{why}; its files stay in {}, from where it can be restored as a single table",
            done.restore.location
        ),
        None => why_not_restored(&done.not_restored, name)
            .filter(|_| cluster.spec.is_strict())?
            .to_owned(),
    };
    let message = format!(
        "table {name} was not restored with its cluster: {why}; to accept the loss: {}",
        accept_command(table, &lineage.cluster_id)
    );
    Some(Health::Recoverable { available: false, reason: Reason::TableLost, message })
}

fn accept_command(table: &Table, id: &str) -> String {
    let object = table.metadata.name.as_deref().unwrap_or_default();
    let namespace = table.metadata.namespace.as_deref().unwrap_or_default();
    format!(
        "kubectl annotate -n {namespace} --overwrite tables.stator.dev/{object} {ACCEPT_ANNOTATION}={id}"
    )
}

pub(super) fn condition(table: &Table, record: &VanishedTable) -> Condition {
    Condition::new(DATA_LOST, true, Reason::TableLost.as_str(), message(table, record))
}

fn message(table: &Table, record: &VanishedTable) -> String {
    let VanishedTable { table_id, noticed_at, .. } = record;
    let name = &table.spec.table_name;
    let namespace = table.metadata.namespace.as_deref().unwrap_or_default();
    let (outcome, target) = if record.replaced {
        ("a new table has taken its name", format!("{name}-restored"))
    } else {
        ("the operator creates no other", name.clone())
    };
    let home = StorageNames::referenced(table.spec.storage_cluster(), namespace);
    let cluster = match home.cluster.as_str() {
        DEFAULT_STORAGE_CLUSTER => String::new(),
        cluster => format!(" --cluster {cluster}"),
    };
    let time = record.backup_creation_date_time.as_deref().unwrap_or("an unknown time");
    let remedy = match &record.backup_arn {
        // The command needs the host's rights.
        Some(arn) if home.namespace != namespace => format!(
            "To restore the newest backup, of {time}: give a Table for {target} spec.stator.restore.backupARN: {arn}"
        ),
        Some(arn) => format!(
            "To restore the newest backup, of {time}: kubectl stator -n {}{cluster} restore {target} --backup {arn}",
            home.namespace
        ),
        None => "The cluster has no backup of it".to_owned(),
    };
    format!(
        "table {name} was found missing at {noticed_at}, and {outcome}. {remedy}; to accept the loss: {}",
        accept_command(table, table_id)
    )
}
