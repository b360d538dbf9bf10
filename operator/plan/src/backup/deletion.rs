//! Decides what to do for a `Backup` that is being deleted. Its files stay, unless an annotation says `delete`.

use super::{
    BackupObservation, BackupPlan, BackupState, BackupStep, EventDraft, Health, Home, LATER, SOON,
    deletes_files, has_finalizer, is_foreign, is_in_flight, last_status, verification,
};
use crate::crd::{Backup, Reason};

pub(super) fn plan(observed: &BackupObservation) -> BackupPlan {
    let backup = &observed.backup;
    let status = last_status(observed);
    let report = |health| BackupPlan::new(BackupStep::Report, health, status.clone()).again(LATER);
    let step = |step, message: &str| {
        let message = message.to_owned();
        let health = Health::Progressing { available: false, reason: Reason::Deleting, message };
        BackupPlan::new(step, health, status.clone()).again(SOON)
    };
    let release = |event| {
        BackupPlan::new(BackupStep::RemoveFinalizer, Health::Synced, status.clone()).event(event)
    };
    if !has_finalizer(backup) {
        return BackupPlan::new(BackupStep::Report, Health::Synced, status);
    }
    let scratch = verification::scratch_table(&status);
    let stays =
        || release(EventDraft::normal("FilesRetained", retained(backup, "the backup is retained")));
    if scratch.is_none() && !deletes_files(backup) {
        return stays();
    }
    match (&observed.home, &observed.service) {
        (Home::Missing, _) => {
            let note = "the StorageCluster of the backup is gone, so nothing can be deleted there";
            return release(EventDraft::warning("FilesRetained", retained(backup, note)));
        }
        (Home::NotReady(health), _) => return report(health.clone()),
        (_, BackupState::Unknown | BackupState::Unreachable(_)) => {
            let message = "the backup can be deleted only while its storage cluster is available";
            let (reason, message) = (Reason::StorageUnreachable, message.to_owned());
            return report(Health::Recoverable { available: false, reason, message });
        }
        _ => (),
    }
    if let (Some(table), Some(_)) = (scratch, &observed.scratch) {
        let table = table.to_owned();
        let message = "the temporary table for verifying the backup is being deleted";
        return step(BackupStep::DeleteTable { table }, message);
    }
    if !deletes_files(backup) {
        return stays();
    }
    match &observed.service {
        BackupState::Found(found) => {
            step(BackupStep::Delete { arn: found.arn.clone() }, "the backup is being deleted")
        }
        BackupState::Missing if backup.arn().is_none() && is_in_flight(observed) => {
            step(BackupStep::Report, "the backup request may still take effect")
        }
        BackupState::Missing if is_foreign(observed) => {
            let note =
                "the backup belongs to a former storage cluster, so nothing can be deleted there";
            release(EventDraft::warning("FilesRetained", retained(backup, note)))
        }
        _ => {
            let note = format!("there is no backup {} any more", backup.spec.backup_name);
            release(EventDraft::normal("FilesDeleted", note))
        }
    }
}

/// The Event for an object that is gone already: without a finalizer Kubernetes deletes it at once.
pub fn farewell(backup: &Backup) -> Option<EventDraft> {
    // With a finalizer the operator has published an Event before the object went.
    let is_told = backup.metadata.deletion_timestamp.is_some() || !backup.is_available();
    (!is_told)
        .then(|| EventDraft::normal("FilesRetained", retained(backup, "the backup is retained")))
}

fn retained(backup: &Backup, why: &str) -> String {
    let location = backup.stator_status().and_then(|status| status.location.as_deref());
    match location {
        Some(location) => format!("{why}; its files are in {location}"),
        None => why.to_owned(),
    }
}
