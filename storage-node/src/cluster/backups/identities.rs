//! Keeps the cluster's identities and table policies in the backup stores, and restores those of a lost cluster.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use stator_iam::{Change, is_secret_row, is_token_key_row};
use stator_model::error::ApiError;
use tokio::time::timeout;

use super::Backups;
use super::describe::table_uuid;
use super::driver::Done;
use super::request::into_api_error;
use super::retry::{JobError, RetryLater};
use crate::backup_files::identities::IdentityRow;
use crate::backup_files::{BackupStore, identities};
use crate::cluster::catalog::CatalogState;
use crate::cluster::catalog::rows::TableId;
use crate::cluster::catalog::rows::identities::IdentityRows;
use crate::types::Hlc;

/// Gathers a burst of changes into one file.
const PAUSE: Duration = Duration::from_secs(1);

/// With a TableId, the key of a row that has the table's resource policy.
const TABLE_POLICY: &str = "table-policy/";

/// Who may do what, in one version of the catalog.
#[derive(PartialEq)]
pub(super) struct Rights {
    identities: Arc<IdentityRows>,
    table_policies: BTreeMap<TableId, Bytes>,
}

#[derive(Default)]
pub(super) struct RestoredRights {
    /// By TableId. They replace the policies in the backups, which may grant what was revoked since. `None` if they are unknown.
    pub(super) table_policies: Option<BTreeMap<String, String>>,
    pub(super) warnings: Vec<String>,
}

impl Rights {
    pub(super) fn exist_in(state: &CatalogState) -> bool {
        !state.identities.is_empty()
            || state.tables.values().any(|table| table.row.settings.enforced_policy("").is_some())
    }

    fn of(state: &CatalogState) -> Self {
        let policies = state.tables.values().filter_map(|table| {
            Some((table.row.table_id, table.row.settings.enforced_policy("")?.to_owned().into()))
        });
        Self { identities: Arc::clone(&state.identities), table_policies: policies.collect() }
    }
}

impl Backups {
    /// Secrets are decrypted, because the restoring cluster has another data key.
    fn rows_to_save(&self, rights: &Rights) -> Result<Vec<IdentityRow>, ApiError> {
        let keys = self.identities.current()?;
        let identities = keys.directory.rows().filter(|(key, _)| !is_token_key_row(key));
        let identities =
            identities.map(|(key, value)| (key.to_owned(), Bytes::copy_from_slice(value)));
        let policies = rights
            .table_policies
            .iter()
            .map(|(id, text)| (format!("{TABLE_POLICY}{}", table_uuid(*id)), text.clone()));
        Ok(identities
            .chain(policies)
            .map(|(key, value)| IdentityRow { is_secret: is_secret_row(&key), key, value })
            .collect())
    }

    /// Writes the identities into the first store, or into the second one with this mark. Then waits until that is due again.
    pub(super) async fn save_identities(&self, second: Option<u64>) -> Result<Done, RetryLater> {
        let mut versions = self.cluster.catalog.paced_versions();
        // The version is read first, so any later change of the rows has a greater one.
        let state = self.cluster.catalog.current();
        let (version, master_key) = (state.version, state.master_key_id());
        let saved = Rights::of(&state);
        drop(state);
        let rows = self.rows_to_save(&saved).map_err(|error| RetryLater(error.to_string()))?;
        let written = async move {
            let permit = self.archive.permit(Hlc::ZERO).await?;
            let store = if second.is_some() { self.second_history()? } else { permit.store };
            identities::save(&store, &self.archive.manifest_key()?, version, &rows).await
        };
        written.await.map_err(JobError::from)?;
        let changed = async {
            while Rights::of(&self.cluster.catalog.current()) == saved
                && self.cluster.catalog.current().master_key_id() == master_key
            {
                versions.changed().await;
            }
        };
        // Writing again without a change replaces a file that was lost.
        let _has_changed = timeout(self.timing.check_every, changed).await.is_ok();
        Ok(Done::for_now(PAUSE))
    }

    /// A damaged file does not keep the tables from being restored.
    pub(super) async fn restore_identities_from(
        &self,
        store: &BackupStore,
    ) -> Result<RestoredRights, ApiError> {
        let skipped = |reason| format!("The identities were not restored: {reason}");
        let found = match identities::newest(store).await.map_err(JobError::from) {
            Ok(Some(found)) => found,
            Ok(None) => return Ok(RestoredRights::default()),
            Err(JobError::Permanent(reason)) => {
                return Ok(RestoredRights { table_policies: None, warnings: vec![skipped(reason)] });
            }
            Err(problem) => return Err(into_api_error(problem)),
        };
        let plain = "The identities come from an unencrypted file, which has no secrets. Review them, and create new access keys";
        let (mut table_policies, mut rows, mut warnings) =
            (BTreeMap::new(), Vec::new(), Vec::new());
        for IdentityRow { key, value, .. } in found.rows {
            if let Some(id) = key.strip_prefix(TABLE_POLICY) {
                table_policies.insert(id.to_owned(), String::from_utf8_lossy(&value).into_owned());
            } else {
                rows.push(Change { key, value: Some(value.into()) });
            }
        }
        // The folder is named after the lost cluster, in whichever store it is.
        let url = store.to_string();
        match self.identities.restore(url.rsplit('/').next().unwrap_or_default(), &rows).await {
            Ok(kept) => {
                warnings
                    .extend((!found.is_encrypted && !rows.is_empty()).then(|| plain.to_owned()));
                warnings.extend((!kept.is_empty()).then(|| {
                    format!(
                        "This cluster keeps its own identities of these names: {}",
                        kept.join(", ")
                    )
                }));
            }
            Err(error) if error.code.is_retryable() => return Err(error),
            Err(error) => warnings.push(skipped(error.to_string())),
        }
        Ok(RestoredRights { table_policies: Some(table_policies), warnings })
    }
}
