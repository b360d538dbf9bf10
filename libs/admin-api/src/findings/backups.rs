//! Findings about backups and recovery windows.

use super::{Action, Commands, Finding, Severity};
use crate::{BackupStoreStatus, BackupWarning};

/// Returns a finding for each warning, with the remedy of its kind.
pub(super) fn of_warnings(store: &BackupStoreStatus, commands: &Commands) -> Vec<Finding> {
    let check = format!("`{} backup-store check`", commands.stator);
    let kinds = store.warning_kinds.iter().copied().chain(std::iter::repeat(BackupWarning::Other));
    let finding = |(warning, kind): (&String, BackupWarning)| {
        let (action, remedy) = match kind {
            BackupWarning::NewHistory => (
                Action::Other,
                "record the new location, and back up each table; this warning ends by itself".to_owned(),
            ),
            BackupWarning::Window => (
                Action::Wait,
                format!(
                    "the table is copied again, and later times are restorable. If you can put the files back, run {check} afterwards"
                ),
            ),
            BackupWarning::Backup => {
                (Action::Other, format!("after you have put the files back, run {check}"))
            }
            BackupWarning::Waiting => (
                Action::Wait,
                "if this persists, check the backup store, and read the log of the node that leads the meta group (group 0)".to_owned(),
            ),
            BackupWarning::Other => {
                (Action::CheckBackups, format!("to check all backups now, run {check}"))
            }
        };
        Severity::Warning.finding(warning, remedy).with(action)
    };
    store.warnings.iter().zip(kinds).map(finding).collect()
}
