//! Decides how a storage cluster stands to the lost clusters in its backup store (ADR 0078).
//!
//! A new cluster first looks for its predecessors ([`search`]). A restore then lasts until the cluster's own folder has all restored
//! tables ([`conclusion`]). Only then does the store name the cluster as their successor, so a second loss is safe at any time.

pub mod conclusion;
mod family;
pub mod search;

use kube::ResourceExt as _;
use serde::{Deserialize, Serialize};

use self::conclusion::Step;
use super::{
    Health,
    service_error::ServiceError,
    storage_cluster::{SOON, StoragePlan, StorageReport, due_restore},
    table::{LATER, annotation, loss::ACCEPT_ANNOTATION},
};
use crate::crd::{
    Reason, StorageCluster,
    backup_store::ClusterRestore,
    condition::{Condition, DATA_LOST},
    lineage::{LineageStatus, Phase, Predecessor},
};

/// The most names of tables or folders in one message.
const NAMES_MAX: usize = 5;

/// The folder of one history of a cluster, as the storage nodes list it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Folder {
    /// Its name in the store.
    pub folder: String,
    /// Its URL.
    pub location: String,
    /// Whether it belongs to the cluster that was asked.
    pub is_own: bool,
    /// Grows whenever a cluster writes backups there. 0 if none ever has.
    pub last_marker: i64,
    /// The folders in which a closed history goes on.
    pub continued_in: Vec<String>,
    /// `None` if no operator of release 0.5 or later has managed the cluster.
    pub origin: Option<Origin>,
    /// Why its origin cannot be read.
    pub damage: Option<String>,
}

/// What a cluster's folder records about it (docs/internals/formats-backups.md, "origin.json").
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Origin {
    /// The namespace of the `StorageCluster`.
    pub namespace: String,
    /// The name of the `StorageCluster`.
    pub name: String,
    /// `spec.lineage.name`.
    pub lineage: Option<String>,
    /// `Restoring`, `Provisional` or `Established`.
    pub state: Phase,
    /// The location from which its tables were restored.
    pub restored_from: Option<String>,
    /// Its `spec.restore` in words.
    pub manifest_restore: Option<String>,
    /// Describes the predecessors' data that the cluster lacks.
    pub loss: Option<String>,
    /// As in [`LineageStatus`].
    #[serde(default)]
    pub predecessors: Vec<Predecessor>,
    /// As in [`LineageStatus`].
    #[serde(default)]
    pub unrelated: Vec<String>,
}

/// The record that the cluster's folder is to have. `None` until the cluster has looked for its predecessors.
pub fn origin(cluster: &StorageCluster, status: &LineageStatus) -> Option<Origin> {
    if matches!(status.phase, Phase::Searching | Phase::Unrecorded) {
        return None;
    }
    let done = cluster.status.as_ref().and_then(|status| status.restore.as_ref());
    Some(Origin {
        namespace: cluster.namespace().unwrap_or_default(),
        name: cluster.name_any(),
        lineage: cluster.spec.lineage.as_ref().map(|lineage| lineage.name.clone()),
        state: status.phase,
        restored_from: done.map(|done| done.restore.location.clone()),
        manifest_restore: cluster.spec.restore.as_ref().map(restore_text),
        loss: status.loss.clone(),
        predecessors: status.predecessors.clone(),
        unrelated: status.unrelated.clone(),
    })
}

/// Whether the manifest has Tables wait until the cluster has the data of its predecessors.
pub fn waits(cluster: &StorageCluster) -> bool {
    cluster.spec.is_strict() || cluster.spec.restores_latest()
}

/// Whether no table may be created or changed now.
pub fn is_held(cluster: &StorageCluster) -> bool {
    cluster.lineage().is_some_and(|status| match status.phase {
        Phase::Searching => waits(cluster) && !is_accepted(cluster, status),
        Phase::Restoring => true,
        Phase::Unrecorded | Phase::Provisional | Phase::Established => false,
    })
}

/// `cluster` with another `status.lineage`.
pub fn with_status(cluster: &StorageCluster, lineage: Option<&LineageStatus>) -> StorageCluster {
    let mut cluster = cluster.clone();
    cluster.status.get_or_insert_default().lineage = lineage.cloned();
    cluster
}

/// Returns the status of a cluster whose nodes all write their backups into `folder`.
///
/// If the store has changed, the search begins again, because the new store may have other predecessors. A running restore finishes first.
pub fn in_store(before: LineageStatus, folder: &str) -> LineageStatus {
    let store = folder.rsplit_once('/').map(|(store, _)| store.to_owned());
    let phase = match before.phase {
        phase if before.store.is_none() || before.store == store => phase,
        Phase::Searching => Phase::Searching,
        Phase::Restoring => return before,
        Phase::Provisional if before.loss.is_none() => return before,
        Phase::Unrecorded | Phase::Provisional | Phase::Established => Phase::Unrecorded,
    };
    LineageStatus { phase, store, ..before }
}

/// Returns the status and the step after a pass has failed. An error that differs only in its end, as by the id of a request,
/// leaves the status alone.
///
/// A request that has not reached a node says nothing about the store. A held cluster then only waits, and does not offer to accept a loss.
pub fn failed(
    cluster: &StorageCluster,
    before: LineageStatus,
    error: &ServiceError,
) -> (LineageStatus, Option<Step>) {
    if matches!(error, ServiceError::NotSent(_)) && is_held(cluster) {
        return (before, Some(Step::Wait(format!("a storage node cannot be reached: {error}"))));
    }
    let error = error.to_string();
    let start = |text: &str| text.chars().take(100).collect::<String>();
    let problem = before.problem.clone().filter(|known| start(known) == start(&error));
    let phase = match before.phase {
        Phase::Searching if !waits(cluster) => Phase::Unrecorded,
        phase => phase,
    };
    (LineageStatus { phase, problem: problem.or(Some(error)), ..before }, None)
}

/// What one reconcile has learned about a cluster's predecessors.
#[derive(Debug)]
pub enum Finding {
    /// The cluster has no backup store.
    NoStore,
    /// The storage nodes do not serve, so the last status stays.
    NotAsked,
    /// The storage nodes have not said whether the cluster is new. This is their error.
    MayBeNew(String),
    /// The next status, and the step that an unfinished restore has taken.
    Next(Box<LineageStatus>, Option<Step>),
}

/// Returns the restore to request in this reconcile. It may differ from `plan.restore`, because the search of the backup store runs
/// after the plan is made.
pub fn restore_after(
    cluster: &StorageCluster,
    plan: &StoragePlan,
    finding: &Finding,
) -> Option<ClusterRestore> {
    let status = match finding {
        Finding::NoStore => None,
        Finding::NotAsked => plan.status.lineage.as_ref(),
        Finding::MayBeNew(_) => return None,
        Finding::Next(status, _) => Some(&**status),
    };
    let Some(status) = status else { return plan.restore.clone() };
    let cluster = &with_status(cluster, Some(status));
    let may_begin = plan.may_restore && !(is_held(cluster) && status.phase == Phase::Searching);
    due_restore(cluster).filter(|_| may_begin).cloned()
}

/// Puts a finding into the report: `status.lineage`, the condition `DataLost`, and the health.
pub(crate) fn report(cluster: &StorageCluster, report: &mut StorageReport, finding: Finding) {
    let mut activity = None;
    match finding {
        Finding::NoStore => report.status.lineage = None,
        Finding::NotAsked => (),
        // Tables must not begin before the operator knows whether the cluster is new.
        Finding::MayBeNew(message) => {
            report.health =
                Health::Progressing { available: false, reason: Reason::Starting, message };
            (report.status.lineage, report.again) = (None, Some(SOON));
        }
        Finding::Next(status, step) => {
            report.status.lineage = Some(*status);
            match step {
                None => (),
                Some(Step::Wait(words)) => activity = Some(words),
                Some(Step::BackUp(_)) => {
                    activity = Some("the restored tables are being backed up".to_owned())
                }
            }
        }
    }
    if let Some(status) = report.status.lineage.clone() {
        judge(&with_status(cluster, Some(&status)), status, activity, report);
    }
}

/// Reports what follows from the cluster's `status.lineage`. `activity` is what a restore waits for.
fn judge(
    cluster: &StorageCluster,
    status: LineageStatus,
    activity: Option<String>,
    report: &mut StorageReport,
) {
    let accept = format!(
        "kubectl annotate -n {} --overwrite storagecluster/{} {ACCEPT_ANNOTATION}={}",
        cluster.namespace().unwrap_or_default(),
        cluster.name_any(),
        status.cluster_id
    );
    let reason = Reason::PredecessorNotRestored;
    let loss = status.loss.as_ref().map(|loss| format!("{loss}; to accept the loss: {accept}"));
    report
        .status
        .conditions
        .extend(loss.iter().map(|loss| Condition::new(DATA_LOST, true, reason.as_str(), loss)));
    if activity.is_some() {
        report.again = report.again.or(Some(LATER));
    }
    if !is_held(cluster) || ![Reason::Synced, Reason::Restoring].contains(&report.health.reason()) {
        return;
    }
    let available = true;
    (report.health, report.again) = match (status.problem, loss) {
        (Some(problem), _) => {
            let mut message = format!("Tables wait for the backup store: {problem}");
            if status.phase == Phase::Searching {
                message += &format!("; to start without the data of earlier clusters: {accept}");
            }
            let reason = Reason::BackupStoreNotUsable;
            (Health::Recoverable { available, reason, message }, Some(LATER))
        }
        // Each pass reads the predecessor's manifests, and only a person ends this state.
        (None, Some(message)) => (Health::Recoverable { available, reason, message }, None),
        (None, None) => {
            let message = match (activity, due_restore(cluster), status.phase) {
                (Some(activity), _, _) => activity,
                (None, Some(due), _) => {
                    format!("the tables of {} are being restored", due.location)
                }
                (None, None, Phase::Restoring) => "the tables are being restored".to_owned(),
                (None, None, _) => "the backup store is searched for earlier clusters".to_owned(),
            };
            (Health::Progressing { available, reason: Reason::Restoring, message }, Some(LATER))
        }
    };
}

/// Whether a person has accepted that this cluster lacks data. Its successor has another id, so the annotation may stay in Git.
fn is_accepted(cluster: &StorageCluster, status: &LineageStatus) -> bool {
    annotation(cluster, ACCEPT_ANNOTATION) == Some(status.cluster_id.as_str())
}

fn restore_text(restore: &ClusterRestore) -> String {
    match &restore.restore_date_time {
        Some(time) => format!("{} at {time}", restore.location),
        None => restore.location.clone(),
    }
}

/// The first few of `names`, and how many more there are.
fn some_of<T: AsRef<str>>(names: impl IntoIterator<Item = T>) -> String {
    let names = Vec::from_iter(names);
    let shown = Vec::from_iter(names.iter().take(NAMES_MAX).map(AsRef::as_ref)).join(", ");
    match names.len().saturating_sub(NAMES_MAX) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}
