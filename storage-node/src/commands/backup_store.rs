//! The commands `storage-node backup-store`: what an administrator can ask of a running cluster about its backup store.

use stator_client::maintenance::backup_store;
use stator_kit::clock::WallClock;
use stator_kit::task::TaskOwner;

use super::admin_client::{AdminClient, AdminError, all_lines, passed};
use crate::config::{BackupStoreArgs, BackupStoreCommand};

/// Runs a command. Returns the last line that it prints.
///
/// # Errors
/// [`AdminError`], also if a check leaves warnings.
pub async fn run(
    args: BackupStoreArgs,
    clock: &dyn WallClock,
    tell: impl Fn(&str),
) -> Result<String, AdminError> {
    let tasks = TaskOwner::new("backup store");
    let client = |admin| AdminClient::new(admin, &tasks, clock);
    match args.command {
        BackupStoreCommand::Check { contents, admin } => {
            passed(backup_store::check(&client(admin)?, contents, all_lines(tell)).await?)
        }
        BackupStoreCommand::BeginHistory { admin } => {
            backup_store::begin_history(&client(admin)?).await
        }
        BackupStoreCommand::AbandonLastBackup { table, admin } => {
            backup_store::abandon_last_backup(&client(admin)?, &table).await
        }
    }
}
