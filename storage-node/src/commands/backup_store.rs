//! The commands `storage-node backup-store`: what an administrator can ask of a running cluster about its backup store.

use std::time::Duration;

use http::Method;
use serde::de::IgnoredAny;
use stator_admin_api::{BackupCheckResponse, BackupStoreStatus, ClusterStatus};
use stator_kit::clock::WallClock;
use stator_kit::task::TaskOwner;
use tokio::time::{Instant, sleep};

use super::admin_client::{AdminClient, AdminError};
use crate::config::{BackupStoreArgs, BackupStoreCommand};

const LOOK_EVERY: Duration = Duration::from_millis(500);
/// How long the store may be unusable, or its state unknown, while the command waits for a check.
const PROBLEM_MAX: Duration = Duration::from_secs(10);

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
            check(&client(admin)?, contents, tell).await
        }
        BackupStoreCommand::BeginHistory { admin } => {
            let admin = client(admin)?;
            admin.ask::<IgnoredAny>(Method::POST, "/v1/backup-store/begin-history").await?;
            let location = status(&admin).await?.location.unwrap_or_default();
            Ok(format!(
                "backups now go to {location}; recovery windows open again when their new snapshots are complete"
            ))
        }
        BackupStoreCommand::AbandonLastBackup { table, admin } => {
            let path = format!("/v1/backup-store/abandon-last-backup/{table}");
            client(admin)?.ask::<IgnoredAny>(Method::POST, &path).await?;
            Ok(format!(
                "each deleted table named {table} gets no last backup, and its data is being removed"
            ))
        }
    }
}

async fn check(
    admin: &AdminClient<'_>,
    contents: bool,
    tell: impl Fn(&str),
) -> Result<String, AdminError> {
    let path = format!("/v1/backup-store/check?contents={contents}");
    let BackupCheckResponse { requested_at_millis } = admin.ask(Method::POST, &path).await?;
    tell(
        "The cluster is checking its backups and recovery windows. This continues if you stop this command",
    );
    let mut usable_at = Instant::now();
    let warnings = loop {
        sleep(LOOK_EVERY).await;
        let status = status(admin).await?;
        if status.checked_at_millis >= Some(requested_at_millis) {
            break Vec::from_iter(status.problem.into_iter().chain(status.warnings));
        }
        let unknown = status.is_unknown.then(|| "the meta group has no leader".to_owned());
        match status.problem.or(unknown) {
            None => usable_at = Instant::now(),
            Some(_) if usable_at.elapsed() < PROBLEM_MAX => {}
            Some(problem) => return Err(AdminError::Refused(format!("not checked: {problem}"))),
        }
    };
    warnings.iter().for_each(|warning| tell(warning));
    match (warnings.is_empty(), contents) {
        (false, _) => Err(AdminError::Refused("the check is complete, with warnings".to_owned())),
        (true, false) => {
            Ok("The store has every file; --contents also verifies their checksums".to_owned())
        }
        (true, true) => Ok("The store has every file, with the right checksum".to_owned()),
    }
}

async fn status(admin: &AdminClient<'_>) -> Result<BackupStoreStatus, AdminError> {
    let status: ClusterStatus = admin.ask(Method::GET, "/v1/cluster").await?;
    status
        .backup_store
        .ok_or_else(|| AdminError::Refused("the cluster has no backup store".to_owned()))
}
