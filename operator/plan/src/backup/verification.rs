//! The check of a backup: it is restored into a table of its own, which the operator deletes again. Storage nodes that can do so compare
//! the table with the files, too.
//!
//! The status names the table and the last step, so another operator goes on where the last one ended.

use super::{
    BackupObservation, BackupPlan, BackupStep, EventDraft, Health, IDLE, LATER, SOON, ServiceTable,
    is_read_only,
};
use crate::{
    crd::{
        Reason,
        backup::{BackupStatus, Verification},
    },
    restore::RestoreState,
};

/// The beginning of the names of tables that are made for a check.
const TABLE_PREFIX: &str = "stator-verification.";

/// The operator is about to ask for the restore, or has asked and knows no answer.
const REQUESTED: &str = "Requested";
const RESTORING: &str = "Restoring";
/// The outcome is known, and the table still has to go.
const COMPARED: &str = "Compared";
const DONE: &str = "Done";

/// Whether the table of a check may exist.
pub(super) fn is_running(status: &BackupStatus) -> bool {
    scratch_table(status).is_some()
}

/// The name of the table that the backup is restored into, while that may exist.
pub fn scratch_table(status: &BackupStatus) -> Option<&str> {
    let record = record(status).filter(|record| record.step != DONE)?;
    Some(&record.table_name)
}

/// Whether the outcome of the restore is not known yet.
pub fn awaits_report(status: &BackupStatus) -> bool {
    record(status).is_some_and(|record| record.step != DONE && record.step != COMPARED)
}

/// The health of an available backup, after what its last check has found.
pub(super) fn verdict(status: &BackupStatus) -> Health {
    match record(status).and_then(|record| record.problem.clone()) {
        None => Health::Synced,
        Some(message) => {
            Health::Terminal { available: false, reason: Reason::VerificationFailed, message }
        }
    }
}

fn record(status: &BackupStatus) -> Option<&Verification> {
    status.stator.as_ref()?.verification.as_ref()
}

/// The next step for an available backup.
pub(super) fn plan(observed: &BackupObservation, mut status: BackupStatus) -> BackupPlan {
    let spec = observed.backup.spec.stator.as_ref();
    let is_wanted =
        spec.and_then(|stator| stator.verify) == Some(true) && !is_read_only(&observed.backup);
    let mut record = match record(&status).cloned() {
        None if is_wanted => new_record(&status),
        // Whoever asks again later gets another check.
        Some(record) if record.step == DONE && !is_wanted => {
            status.stator.get_or_insert_default().verification = None;
            return settled(status);
        }
        Some(record) if record.step != DONE => record,
        _ => return settled(status),
    };
    if record.step == REQUESTED && observed.scratch.is_some() {
        record.step = RESTORING.to_owned();
    }
    let next = match (record.step.as_str(), &observed.scratch) {
        (REQUESTED, None) => Next::Step(BackupStep::Restore {
            arn: arn(&status).to_owned(),
            table: record.table_name.clone(),
        }),
        (COMPARED, None) => Next::End,
        (COMPARED, Some(table)) if table.status == "DELETING" => Next::Wait,
        (COMPARED, Some(_)) => {
            Next::Step(BackupStep::DeleteTable { table: record.table_name.clone() })
        }
        (_, None) => Next::Outcome(Some(failure(observed))),
        (_, Some(table)) => compare(observed, &record.table_name, table),
    };
    let name = &observed.backup.spec.backup_name;
    let mut event = None;
    let (step, again) = match next {
        Next::Wait => (BackupStep::Report, LATER),
        Next::Step(step) => (step, SOON),
        Next::Outcome(problem) => {
            record.step = COMPARED.to_owned();
            record.problem = problem;
            (BackupStep::Report, SOON)
        }
        Next::End => {
            record.step = DONE.to_owned();
            if record.problem.is_none() {
                let stator = status.stator.get_or_insert_default();
                stator.verified_at = Some(format!("{:.0}", observed.now));
                let note = format!("backup {name} was restored, and is intact");
                event = Some(EventDraft::normal("Verified", note));
            }
            (BackupStep::Report, IDLE)
        }
    };
    status.stator.get_or_insert_default().verification = Some(record);
    let health = verdict(&status);
    let plan = BackupPlan::new(step, health, status).again(again);
    match event {
        Some(event) => plan.event(event),
        None => plan,
    }
}

/// The status after the database has accepted the restore.
pub fn accepted(mut status: BackupStatus) -> BackupStatus {
    let record = status.stator.as_mut().and_then(|stator| stator.verification.as_mut());
    if let Some(record) = record {
        record.step = RESTORING.to_owned();
    }
    status
}

enum Next {
    Wait,
    Step(BackupStep),
    /// The comparison has ended, with what is wrong.
    Outcome(Option<String>),
    /// The table is gone.
    End,
}

fn settled(status: BackupStatus) -> BackupPlan {
    let health = verdict(&status);
    BackupPlan::new(BackupStep::Report, health, status).again(IDLE)
}

fn arn(status: &BackupStatus) -> &str {
    let metadata = status.ack_resource_metadata.as_ref();
    metadata.and_then(|metadata| metadata.arn.as_deref()).unwrap_or_default()
}

fn new_record(status: &BackupStatus) -> Verification {
    let id = arn(status).rsplit('/').next().unwrap_or_default();
    Verification {
        table_name: format!("{TABLE_PREFIX}{id}"),
        step: REQUESTED.to_owned(),
        problem: None,
    }
}

fn failure(observed: &BackupObservation) -> String {
    match observed.report.as_ref().map(|report| &report.state) {
        Some(RestoreState::Failed(why)) => format!("the backup cannot be restored: {why}"),
        _ => "the backup cannot be restored; the log of the storage nodes says why".to_owned(),
    }
}

fn compare(observed: &BackupObservation, name: &str, table: &ServiceTable) -> Next {
    if table.status != "ACTIVE" {
        return Next::Wait;
    }
    if table.recovery.as_ref().is_some_and(|recovery| recovery.enabled) {
        // The default of all tables may have switched it on. Then the deletion would leave a last backup of a mere copy.
        return Next::Step(BackupStep::EndRecovery { table: name.to_owned() });
    }
    match &observed.report {
        Some(report) => match report.comparison() {
            None => Next::Wait,
            Some(outcome) => Next::Outcome(outcome.err()),
        },
        // The restore itself has compared the size, the number of items and the checksum of every file with the manifest.
        None => Next::Outcome(None),
    }
}
