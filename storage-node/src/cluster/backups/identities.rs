//! Keeps the cluster's identities in the backup stores, and restores those of a lost cluster.

mod hooks;

use std::sync::Arc;
use std::time::Duration;

use stator_model::error::ApiError;
use tokio::time::timeout;

pub(super) use self::hooks::identity_rows;
use self::hooks::{export_identities, restore_identities};
use super::Backups;
use super::driver::Done;
use super::request::into_api_error;
use super::retry::{JobError, RetryLater};
use crate::backup_files::{BackupStore, identities};
use crate::types::Hlc;

/// Gathers a burst of changes into one file.
const PAUSE: Duration = Duration::from_secs(1);

impl Backups {
    /// Writes the identities into the first store, or into the second one with this mark. Then waits until that is due again.
    pub(super) async fn save_identities(&self, second: Option<u64>) -> Result<Done, RetryLater> {
        let mut versions = self.cluster.catalog.paced_versions();
        // The version is read first, so any later change of the rows has a greater one.
        let state = self.cluster.catalog.current();
        let (version, master_key) = (state.version, state.master_key_id());
        drop(state);
        let Some(saved) = identity_rows(&self.cluster) else { return Ok(Done::for_now(PAUSE)) };
        let rows = export_identities(&self.cluster, &saved)
            .map_err(|error| RetryLater(error.to_string()))?;
        let written = async move {
            let permit = self.archive.permit(Hlc::ZERO).await?;
            let store = if second.is_some() { self.second_history()? } else { permit.store };
            identities::save(&store, &self.archive.manifest_key()?, version, &rows).await
        };
        written.await.map_err(JobError::from)?;
        let changed = async {
            while identity_rows(&self.cluster).is_some_and(|rows| Arc::ptr_eq(&rows, &saved))
                && self.cluster.catalog.current().master_key_id() == master_key
            {
                versions.changed().await;
            }
        };
        // Writing again without a change replaces a file that was lost.
        let _has_changed = timeout(self.timing.check_every, changed).await.is_ok();
        Ok(Done::for_now(PAUSE))
    }

    /// Returns a warning for the administrator. A damaged file does not keep the tables from being restored.
    pub(super) async fn restore_identities_from(
        &self,
        store: &BackupStore,
    ) -> Result<Option<String>, ApiError> {
        let skipped = |reason| Ok(Some(format!("The identities were not restored: {reason}")));
        let found = match identities::newest(store).await.map_err(JobError::from) {
            Ok(Some(found)) => found,
            Ok(None) => return Ok(None),
            Err(JobError::Permanent(reason)) => return skipped(reason),
            Err(problem) => return Err(into_api_error(problem)),
        };
        let plain = "The identities come from an unencrypted file, which has no secrets. Review them, and create new access keys";
        match restore_identities(&self.cluster, found.rows).await {
            Ok(()) => Ok((!found.is_encrypted).then(|| plain.to_owned())),
            Err(error) if error.code.is_retryable() => Err(error),
            Err(error) => skipped(error.to_string()),
        }
    }
}
