//! Decides the next step for a `Backup`.
//!
//! DynamoDB makes a second backup when it is asked a second time, even under the same name. So the operator notes in the status
//! when it asks. An operator that finds such a note without an ARN looks for the backup before it asks again.

mod conclusion;
mod copying;
mod deletion;
mod verification;

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use kube::Resource as _;

use super::{
    EventDraft, Health,
    deletion::{POLICY_ANNOTATION, Policy},
    restore::{RestoreReport, split_history},
    table::{LATER, READ_ONLY_ANNOTATION, SOON, annotation, is_read_only, resource_metadata},
    table_changes::ServiceTable,
};
use crate::crd::{
    Backup, Reason, StorageCluster, Table,
    backup::{BackupStatorStatus, BackupStatus},
    condition::{ACK_TERMINAL, AVAILABLE, Condition, READY, find},
    table::DEFAULT_STORAGE_CLUSTER,
};

pub use self::{
    conclusion::{Outcome, conclude},
    copying::{BackupCopy, CopyState},
    deletion::farewell,
    verification::{accepted, awaits_report, scratch_table},
};

/// Holds a Backup while the operator has to delete its files, or the table that it was restored into for a check.
pub const FINALIZER: &str = "finalizers.stator.dev/Backup";

/// A finished backup changes only when somebody deletes it.
const IDLE: Duration = Duration::from_secs(600);

/// A backup that was made so long before its request counts as its answer, because clocks differ. CreateBackup promises no more: what
/// was written up to a minute before may be missing.
const CLOCKS: SignedDuration = SignedDuration::from_secs(60);

/// A request without an answer may still be carried out for so long.
const IN_FLIGHT: SignedDuration = SignedDuration::from_secs(60);

/// A backup, as the database describes it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceBackup {
    /// The `BackupArn`, by which later calls name the backup.
    pub arn: String,
    /// `CREATING`, `AVAILABLE`, `DELETED` or `FAILED`.
    pub status: String,
    /// The `BackupType`, such as `USER`.
    pub backup_type: Option<String>,
    /// The `BackupSizeBytes`, if the database reports it.
    pub size_bytes: Option<i64>,
    /// RFC 3339.
    pub creation_date_time: Option<String>,
    /// RFC 3339.
    pub expiry_date_time: Option<String>,
    /// Why it failed.
    pub failure: Option<String>,
}

/// The storage cluster of a backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Home {
    /// The `StorageCluster` does not exist.
    Missing,
    /// It can make no backups now.
    NotReady(Health),
    /// The cluster can make backups.
    Ready {
        /// URL of the folder with all its backups.
        folder: String,
    },
}

/// The backup in the database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BackupState {
    /// Nobody could be asked.
    Unknown,
    /// The database did not answer, for this reason.
    Unreachable(String),
    /// There is no table that could be backed up.
    NoTable,
    /// The database has no such backup.
    Missing,
    /// The database has this backup.
    Found(ServiceBackup),
}

/// Everything that the decision depends on.
#[derive(Clone, Debug)]
pub struct BackupObservation {
    /// The object that is reconciled.
    pub backup: Backup,
    /// Name of its `StorageCluster`.
    pub storage_cluster: String,
    /// Whether its storage cluster can make backups.
    pub home: Home,
    /// The backup with the known ARN. Without one, a backup that may be the answer to the noted request.
    pub service: BackupState,
    /// An older object whose request has no answer yet either, and which the same backup could answer.
    pub older_sibling: Option<String>,
    /// The table that the backup is restored into for a check.
    pub scratch: Option<ServiceTable>,
    /// What the storage nodes say about that restore.
    pub report: Option<RestoreReport>,
    /// What is known of the backup's duplicate in the second store.
    pub copy: CopyState,
    /// The time of the observation.
    pub now: Timestamp,
}

/// What the controller does next for a `Backup`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BackupStep {
    /// Only report.
    Report,
    /// Add our finalizer to the object.
    AddFinalizer,
    /// Remove our finalizer from an object that stays.
    DropFinalizer,
    /// Remove our finalizer from an object that is being deleted, which ends it.
    RemoveFinalizer,
    /// Write the status, then call CreateBackup.
    Create,
    /// Call DeleteBackup.
    Delete {
        /// The backup to delete.
        arn: String,
    },
    /// Write the status, then restore the backup into a new table.
    Restore {
        /// The backup to restore.
        arn: String,
        /// The name of the scratch table that the check creates.
        table: String,
    },
    /// Switch point-in-time recovery off, which may be the default of all tables.
    EndRecovery {
        /// The name of the scratch table.
        table: String,
    },
    /// Delete the table that the backup was restored into for a check.
    DeleteTable {
        /// The name of the scratch table.
        table: String,
    },
}

/// The next step, and the report about the object once it is done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupPlan {
    /// What the controller does next.
    pub step: BackupStep,
    /// The health if the step succeeds.
    pub health: Health,
    /// The status without conditions.
    pub status: BackupStatus,
    /// Events besides the one about a change of the health.
    pub events: Vec<EventDraft>,
    /// When to check the object again. Absent: after the usual time.
    pub again: Option<Duration>,
}

impl BackupPlan {
    fn new(step: BackupStep, health: Health, status: BackupStatus) -> Self {
        Self { step, health, status, events: Vec::new(), again: None }
    }

    fn again(mut self, again: Duration) -> Self {
        self.again = Some(again);
        self
    }

    fn event(mut self, event: EventDraft) -> Self {
        self.events.push(event);
        self
    }
}

/// Returns the next step for a `Backup`, including one that is being deleted.
pub fn plan(observed: &BackupObservation) -> BackupPlan {
    let backup = &observed.backup;
    if backup.metadata.deletion_timestamp.is_some() {
        return deletion::plan(observed);
    }
    let mut plan = match backup.arn() {
        None => request(observed),
        Some(_) => follow(observed),
    };
    let needs_finalizer = deletes_files(backup) || verification::is_running(&plan.status);
    if needs_finalizer && !has_finalizer(backup) && !matches!(plan.health, Health::Terminal { .. })
    {
        // The finalizer comes before what it stands for.
        plan.step = BackupStep::AddFinalizer;
        plan.status = last_status(observed);
        return plan.again(Duration::ZERO);
    }
    if plan.step == BackupStep::Report && !needs_finalizer && has_finalizer(backup) {
        plan.step = BackupStep::DropFinalizer;
    }
    plan
}

/// The folder with the backups of a storage cluster, or why it can make none.
pub fn home(name: &str, cluster: Option<&StorageCluster>) -> Home {
    let Some(cluster) = cluster else {
        return Home::Missing;
    };
    if cluster.spec.backup.is_none() {
        let message = format!("StorageCluster {name} has no spec.backup, so it keeps no backups");
        let reason = Reason::NoBackupStore;
        return Home::NotReady(Health::Recoverable { available: false, reason, message });
    }
    if let Some(health) = super::hibernation::of_dependent(cluster) {
        return Home::NotReady(health);
    }
    let status = cluster.status.as_ref();
    let serves = status.and_then(|status| find(&status.conditions, AVAILABLE));
    let folder = status.and_then(|status| status.backup_location.clone());
    match folder.filter(|_| serves.is_some_and(Condition::is_true)) {
        Some(folder) => Home::Ready { folder },
        None => Home::NotReady(super::dependent::waiting_for(cluster)),
    }
}

/// The storage cluster of the table that the manifest names. `tables` are those of the namespace.
pub fn storage_cluster(backup: &Backup, tables: &[&Table]) -> String {
    let known = backup.stator_status().and_then(|status| status.storage_cluster.as_deref());
    let asked = backup.spec.stator.as_ref().and_then(|stator| stator.storage_cluster.as_deref());
    let name = table_name(backup);
    let of_table = || {
        let table = tables.iter().find(|table| table.spec.table_name == name)?;
        Some(table.spec.storage_cluster())
    };
    known.or(asked).or_else(of_table).unwrap_or(DEFAULT_STORAGE_CLUSTER).to_owned()
}

/// The table's name, also where the manifest has its ARN.
pub fn table_name(backup: &Backup) -> &str {
    let name = &backup.spec.table_name;
    name.rsplit_once(":table/").map_or(name.as_str(), |(_, name)| name)
}

/// Since when the answer to the noted request may have been created.
pub fn answered_since(backup: &Backup) -> Option<Timestamp> {
    requested_at(backup)?.checked_sub(CLOCKS).ok()
}

fn requested_at(backup: &Backup) -> Option<Timestamp> {
    backup.stator_status()?.requested_at.as_deref()?.parse().ok()
}

/// Whether the noted request may still be carried out.
fn is_in_flight(observed: &BackupObservation) -> bool {
    let requested = requested_at(&observed.backup);
    requested.is_some_and(|at| observed.now.duration_since(at).abs() < IN_FLIGHT)
}

/// An older object of the namespace with the same table and name whose request has no answer yet.
pub fn older_sibling(backup: &Backup, others: &[&Backup]) -> Option<String> {
    let age = |backup: &Backup| {
        let created = backup.metadata.creation_timestamp.as_ref().map(|time| time.0);
        (created, backup.metadata.uid.clone())
    };
    let waits = |other: &&&Backup| {
        other.metadata.uid != backup.metadata.uid
            && other.metadata.deletion_timestamp.is_none()
            && other.spec.backup_name == backup.spec.backup_name
            && table_name(other) == table_name(backup)
            && other.arn().is_none()
            && requested_at(other).is_some()
            && age(other) < age(backup)
    };
    others.iter().find(waits).and_then(|other| other.metadata.name.clone())
}

/// Asks for the backup, unless it may exist already.
fn request(observed: &BackupObservation) -> BackupPlan {
    let status = last_status(observed);
    let report = |health| BackupPlan::new(BackupStep::Report, health, status.clone());
    let recoverable =
        |reason, message| report(Health::Recoverable { available: false, reason, message });
    match &observed.home {
        Home::Missing => {
            let message = super::guests::not_found(&observed.storage_cluster);
            return recoverable(Reason::StorageClusterNotFound, message).again(LATER);
        }
        Home::NotReady(health) => return report(health.clone()).again(LATER),
        Home::Ready { .. } => (),
    }
    match &observed.service {
        BackupState::Unreachable(why) => {
            recoverable(Reason::StorageUnreachable, why.clone()).again(LATER)
        }
        BackupState::Unknown => {
            let message = "the operator has not queried the database yet".to_owned();
            recoverable(Reason::WaitingForStorageCluster, message).again(LATER)
        }
        BackupState::NoTable => {
            let name = table_name(&observed.backup);
            let message =
                format!("spec.tableName: there is no table {name}, or it is not active yet");
            recoverable(Reason::TableNotFound, message).again(LATER)
        }
        _ if observed.older_sibling.is_some() => {
            let older = observed.older_sibling.as_deref().unwrap_or_default();
            let message =
                format!("the older Backup {older} has the same name, and takes precedence");
            report(creating(message)).again(SOON)
        }
        BackupState::Found(found) => described(observed, found),
        BackupState::Missing if is_in_flight(observed) => {
            report(unanswered(&observed.backup)).again(LATER)
        }
        BackupState::Missing if is_read_only(&observed.backup) => {
            let message =
                format!("there is no backup, and {READ_ONLY_ANNOTATION} forbids creating it");
            recoverable(Reason::ReadOnly, message)
        }
        BackupState::Missing => {
            let mut status = status.clone();
            let stator = status.stator.get_or_insert_default();
            stator.storage_cluster = Some(observed.storage_cluster.clone());
            stator.requested_at = Some(format!("{:.0}", observed.now));
            BackupPlan::new(BackupStep::Create, creating(message(observed)), status).again(SOON)
        }
    }
}

/// Follows the backup with the known ARN.
fn follow(observed: &BackupObservation) -> BackupPlan {
    let status = last_status(observed);
    match &observed.service {
        BackupState::Found(found) => described(observed, found),
        // Its files do not depend on the storage nodes.
        BackupState::Unknown | BackupState::Unreachable(_) if observed.backup.is_available() => {
            let health = verification::verdict(&status);
            BackupPlan::new(BackupStep::Report, health, status).again(LATER)
        }
        BackupState::Unknown | BackupState::Unreachable(_) => {
            let message = match &observed.service {
                BackupState::Unreachable(why) => why.clone(),
                _ => format!("StorageCluster {} is not available", observed.storage_cluster),
            };
            let reason = Reason::StorageUnreachable;
            let health = match &observed.home {
                Home::NotReady(health @ Health::Hibernated { .. }) => health.clone(),
                _ => Health::Recoverable { available: false, reason, message },
            };
            BackupPlan::new(BackupStep::Report, health, status).again(LATER)
        }
        BackupState::Missing if observed.backup.is_available() && is_foreign(observed) => {
            let health = verification::verdict(&status);
            BackupPlan::new(BackupStep::Report, health, status).again(IDLE)
        }
        BackupState::Missing | BackupState::NoTable => {
            let was_whole =
                matches!(status.backup_status.as_deref(), Some("AVAILABLE" | "DELETED"));
            let (health, word) = if was_whole {
                (deleted(), "DELETED")
            } else {
                (last_failure(&observed.backup).unwrap_or_else(|| failed(None)), "FAILED")
            };
            let status = BackupStatus { backup_status: Some(word.to_owned()), ..status };
            BackupPlan::new(BackupStep::Report, health, status).again(IDLE)
        }
    }
}

/// Whether the backup is that of another cluster, such as one whose volumes were lost. The present one knows nothing of it.
fn is_foreign(observed: &BackupObservation) -> bool {
    let Home::Ready { folder } = &observed.home else {
        return false;
    };
    let location = observed.backup.stator_status().and_then(|status| status.location.as_deref());
    location.is_some_and(|location| !super::restore::is_inside(location, folder))
}

/// The plan for a backup that exists.
pub fn described(observed: &BackupObservation, found: &ServiceBackup) -> BackupPlan {
    let status = status(observed, found);
    let report = |health, status| BackupPlan::new(BackupStep::Report, health, status);
    match found.status.as_str() {
        "AVAILABLE" => copying::add(observed, verification::plan(observed, status)),
        "CREATING" => report(creating(message(observed)), status).again(SOON),
        "DELETED" => report(lacks_files(), status).again(LATER),
        _ => report(failed(found.failure.as_deref()), status).again(IDLE),
    }
}

fn message(observed: &BackupObservation) -> String {
    let spec = &observed.backup.spec;
    format!("backup {} of table {} is being made", spec.backup_name, table_name(&observed.backup))
}

fn creating(message: String) -> Health {
    Health::Progressing { available: false, reason: Reason::Creating, message }
}

/// The health while a noted request may still take effect. The error that it met, such as a 503, remains the explanation.
fn unanswered(backup: &Backup) -> Health {
    let ready = backup.status.as_ref().and_then(|status| find(&status.conditions, READY));
    let failure = ready.filter(|ready| ready.has_reason(Reason::StorageUnreachable));
    match failure.and_then(|failure| failure.message.clone()) {
        Some(message) => {
            Health::Recoverable { available: false, reason: Reason::StorageUnreachable, message }
        }
        None => creating("the backup was requested, and the outcome is not known yet".to_owned()),
    }
}

/// Not terminal: the files may come back, and a schedule never deletes a backup whose state is unknown.
fn lacks_files() -> Health {
    let message =
        "the backup store lacks files of the backup; the StorageCluster's conditions say which";
    Health::Recoverable {
        available: false,
        reason: Reason::BackupFilesMissing,
        message: message.to_owned(),
    }
}

fn deleted() -> Health {
    let message = "the backup was deleted in the database; delete this object, too";
    Health::Terminal {
        available: false,
        reason: Reason::BackupDeleted,
        message: message.to_owned(),
    }
}

/// The database forgets a failed backup some time. The object goes on saying why it failed.
fn last_failure(backup: &Backup) -> Option<Health> {
    let terminal = find(&backup.status.as_ref()?.conditions, ACK_TERMINAL)?;
    let message = terminal.message.clone()?;
    let is_failure = terminal.is_true() && terminal.has_reason(Reason::BackupFailed);
    is_failure.then_some(Health::Terminal {
        available: false,
        reason: Reason::BackupFailed,
        message,
    })
}

fn failed(why: Option<&str>) -> Health {
    let message = match why {
        Some(why) => format!("the backup has failed and left nothing: {why}"),
        None => "the backup has failed and left nothing; the log of the storage nodes says why"
            .to_owned(),
    };
    Health::Terminal { available: false, reason: Reason::BackupFailed, message }
}

fn last_status(observed: &BackupObservation) -> BackupStatus {
    BackupStatus {
        observed_generation: observed.backup.metadata.generation,
        conditions: Vec::new(),
        ..observed.backup.status.clone().unwrap_or_default()
    }
}

fn status(observed: &BackupObservation, found: &ServiceBackup) -> BackupStatus {
    let before = last_status(observed);
    let stator = before.stator.unwrap_or_default();
    let id = found.arn.rsplit('/').next().unwrap_or_default();
    let location = match &observed.home {
        // The cluster may have another store now, and the files may still be in the old one.
        _ if found.status == "DELETED" && stator.location.is_some() => stator.location,
        Home::Ready { folder } => {
            // A complete backup stays in its history when the cluster begins another.
            let known = stator
                .location
                .as_deref()
                .filter(|_| before.backup_status.as_deref() != Some("CREATING"));
            let known = known.and_then(|location| Some(location.rsplit_once("/backups/")?.0));
            let (cluster, history) =
                (split_history(folder).0, split_history(known.unwrap_or(folder)).1);
            Some(format!("{cluster}{history}/backups/{id}"))
        }
        Home::Missing | Home::NotReady(_) => stator.location,
    };
    BackupStatus {
        ack_resource_metadata: resource_metadata(&found.arn),
        backup_creation_date_time: found.creation_date_time.clone(),
        backup_expiry_date_time: found.expiry_date_time.clone(),
        backup_size_bytes: found.size_bytes,
        backup_status: Some(found.status.clone()),
        backup_type: found.backup_type.clone(),
        stator: Some(BackupStatorStatus {
            storage_cluster: Some(observed.storage_cluster.clone()),
            location,
            requested_at: None,
            ..stator
        }),
        observed_generation: before.observed_generation,
        conditions: Vec::new(),
    }
}

/// Whether the files are deleted together with the object. Unlike for a table, the namespace has no say: a backup is for the time
/// after its namespace.
fn deletes_files(backup: &Backup) -> bool {
    let policy = Policy::of(annotation(backup, POLICY_ANNOTATION), None);
    policy == Policy::Delete && !is_read_only(backup)
}

fn has_finalizer(backup: &Backup) -> bool {
    backup.meta().finalizers.iter().flatten().any(|finalizer| finalizer == FINALIZER)
}

#[cfg(test)]
pub(crate) mod tests;
