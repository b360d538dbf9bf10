//! Checking the backup store, and carrying on after its loss.

use std::time::Duration;

use serde::de::IgnoredAny;
use stator_admin_api::{BackupCheckResponse, BackupStoreStatus};
use tokio::time::{Instant, sleep};

use super::{AdminApi, LOOK_EVERY, Line, Verdict, post, status};

/// How long the store may be unusable, or its state unknown, during the wait for a check.
const PROBLEM_MAX: Duration = Duration::from_secs(10);

/// Has the cluster check that the store has every file, waits, and passes each warning to `tell`.
///
/// With `contents` the cluster also downloads the files and compares their checksums.
///
/// # Errors
/// A request has failed, or the store stays unusable.
pub async fn check<A: AdminApi>(
    admin: &A,
    contents: bool,
    tell: impl AsyncFn(Line),
) -> Result<Verdict, A::Error> {
    let path = format!("/v1/backup-store/check?contents={contents}");
    let BackupCheckResponse { requested_at_millis } = post(admin, &path).await?;
    let begun = "The cluster is checking its backups and recovery windows. This continues if you stop this command";
    tell(Line::Progress(begun.to_owned())).await;
    let mut usable_at = Instant::now();
    let warnings = loop {
        sleep(LOOK_EVERY).await;
        let store = store(admin).await?;
        if store.checked_at_millis >= Some(requested_at_millis) {
            break Vec::from_iter(store.problem.into_iter().chain(store.warnings));
        }
        let unknown = store.is_unknown.then(|| "the meta group has no leader".to_owned());
        match store.problem.or(unknown) {
            None => usable_at = Instant::now(),
            Some(_) if usable_at.elapsed() < PROBLEM_MAX => {}
            Some(problem) => return Err(A::failure(format!("not checked: {problem}"))),
        }
    };
    let verdict = match (warnings.is_empty(), contents) {
        (false, _) => Verdict::Failed("the check is complete, with warnings".to_owned()),
        (true, false) => Verdict::Passed(
            "The store has every file; --contents also verifies their checksums".to_owned(),
        ),
        (true, true) => {
            Verdict::Passed("The store has every file, with the right checksum".to_owned())
        }
    };
    for warning in warnings {
        tell(Line::Finding(warning)).await;
    }
    Ok(verdict)
}

/// Ends the wait for a store that has lost the cluster's files. Returns a line with the location of the new history.
pub async fn begin_history<A: AdminApi>(admin: &A) -> Result<String, A::Error> {
    let IgnoredAny = post(admin, "/v1/backup-store/begin-history").await?;
    let location = store(admin).await?.location.unwrap_or_default();
    Ok(format!(
        "backups now go to {location}; recovery windows open again when their new snapshots are complete"
    ))
}

/// Discards the data of all deleted tables named `table` that wait for their last backup. Returns a line that says so.
pub async fn abandon_last_backup<A: AdminApi>(admin: &A, table: &str) -> Result<String, A::Error> {
    let IgnoredAny = post(admin, &format!("/v1/backup-store/abandon-last-backup/{table}")).await?;
    Ok(format!(
        "each deleted table named {table} gets no last backup, and its data is being removed"
    ))
}

/// Returns the state of the store. A cluster without one is an error.
async fn store<A: AdminApi>(admin: &A) -> Result<BackupStoreStatus, A::Error> {
    let store = status(admin).await?.backup_store;
    store.ok_or_else(|| A::failure("the cluster has no backup store".to_owned()))
}
