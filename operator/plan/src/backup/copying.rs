//! What a `Backup` says about its copy in the second object store.

use jiff::{SignedDuration, Timestamp};

use super::{BackupObservation, BackupPlan, Health, LATER};
use crate::{
    crd::{Reason, backup::BackupStatus},
    table::MUCH_LATER,
};

/// A store that is away for less is no reason to call anybody.
const GRACE_PERIOD: SignedDuration = SignedDuration::from_hours(1);
/// Most backups are copied by then.
const USUAL: SignedDuration = SignedDuration::from_mins(5);

/// The copy of a backup, as the storage nodes describe it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BackupCopy {
    /// When the second store had the whole backup. `None` until then.
    pub copied_at: Option<Timestamp>,
    /// URL of its folder.
    pub location: Option<String>,
    /// Why there is none yet.
    pub problem: Option<String>,
}

/// What is known of the copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CopyState {
    /// The storage cluster has no second store.
    NotWanted,
    /// No storage node has told.
    Unknown,
    /// A storage node has described the copy, which may be unfinished.
    Found(BackupCopy),
}

/// Adds the copy to the plan for an available backup.
pub(super) fn add(observed: &BackupObservation, mut plan: BackupPlan) -> BackupPlan {
    let copy = match &observed.copy {
        CopyState::Unknown => return plan,
        CopyState::NotWanted => BackupCopy::default(),
        CopyState::Found(copy) => copy.clone(),
    };
    let stator = plan.status.stator.get_or_insert_default();
    stator.copied_at = copy.copied_at.map(|time| format!("{time:.0}"));
    stator.copy_location = copy.location;
    if observed.copy == CopyState::NotWanted || copy.copied_at.is_some() {
        return plan;
    }
    let age = observed.now.duration_since(made_at(&plan.status).unwrap_or(observed.now));
    let again = if age < USUAL { LATER } else { MUCH_LATER };
    plan.again = Some(plan.again.map_or(again, |planned| planned.min(again)));
    if let Some(problem) =
        copy.problem.filter(|_| age >= GRACE_PERIOD && plan.health == Health::Synced)
    {
        let message = format!("the backup is complete, but not in the second store: {problem}");
        plan.health = Health::Recoverable { available: true, reason: Reason::NotCopied, message };
    }
    plan
}

fn made_at(status: &BackupStatus) -> Option<Timestamp> {
    status.backup_creation_date_time.as_deref()?.parse().ok()
}
