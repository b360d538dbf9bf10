//! The list of tables in the store. It tells a restore which tables existed, and when encryption began.

use serde::{Deserialize, Serialize};
use stator_backup_files::BackupStore;
use stator_backup_files::envelope::ANY_NAME;
use stator_backup_files::manifest::{Manifest, load, write};
use stator_backup_files::read::FileError;
use stator_backup_files::second::{TABLE_LIST, TABLE_LISTS};
use stator_catalog::CatalogState;
use stator_catalog::backup_keys::encrypted_since_millis;
use stator_catalog::rows::TableStatusRow;
use stator_types::Hlc;

use crate::Backups;
use crate::describe::table_uuid;
use crate::driver::Done;
use crate::retry::{JobError, RetryLater};

/// `tables.json`: the tables of a cluster, whether they have backups or not.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TablesManifest {
    /// All tables, except those that are being loaded or deleted.
    pub tables: Vec<TableName>,
    /// The id of the cluster's master key. It makes the list differ after a rotation, so that the list is written under the new
    /// key.
    #[serde(rename = "masterKeyId", default, skip_serializing_if = "Option::is_none")]
    pub master_key_id: Option<String>,
    /// When encryption began, in milliseconds since 1970. A restore refuses later plain files. `None` in an unencrypted cluster.
    #[serde(rename = "encryptedSinceMillis", default, skip_serializing_if = "Option::is_none")]
    pub encrypted_since_millis: Option<u64>,
}

/// One table in `tables.json`.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TableName {
    /// The table's name.
    pub table_name: String,
    /// The table's `TableId` in the API, a UUID.
    pub table_id: String,
}

impl Manifest for TablesManifest {
    const FORMAT: &'static str = "stator-tables";
}

impl TablesManifest {
    /// Lists the tables in `state`, except those that are being deleted or loaded.
    pub(crate) fn of(state: &CatalogState) -> Self {
        let living = state.tables.values().filter(|table| {
            table.row.status != TableStatusRow::Deleting && table.row.extras.loading.is_none()
        });
        let tables = living.map(|table| TableName {
            table_name: table.row.name.clone(),
            table_id: table_uuid(table.row.table_id),
        });
        Self {
            tables: tables.collect(),
            master_key_id: state.master_key_id().map(|id| id.to_string()),
            encrypted_since_millis: encrypted_since_millis(state),
        }
    }
}

impl Backups {
    /// Writes the names of all tables into the store.
    pub(crate) async fn list_tables_in_store(&self) -> Result<Done, RetryLater> {
        let tables = TablesManifest::of(&self.cluster.catalog.current());
        let permit = self.archive.permit(Hlc::ZERO).await.map_err(JobError::from)?;
        let key = self.archive.manifest_key().map_err(JobError::from)?;
        self.archive
            .put_in(&permit.store, TABLE_LIST, key.seal(ANY_NAME, write(&tables)))
            .await
            .map_err(JobError::from)?;
        Ok(Done { listed: Some(tables), ..Done::default() })
    }

    pub(crate) fn has_master_key(&self) -> bool {
        !self.cluster.catalog.key_source().master_key_ids().is_empty()
    }

    /// Makes `history` refuse plain files from after the start of its encryption.
    ///
    /// Any encrypted list of tables proves that time, so an added plain list cannot hide it.
    pub(crate) async fn guard_history(
        &self,
        history: BackupStore,
    ) -> Result<BackupStore, JobError> {
        if !self.has_master_key() {
            return Ok(history);
        }
        let numbered = match history.list(TABLE_LISTS).await {
            Err(problem) if problem.may_pass() => return Err(problem.into()),
            // The credentials may cover only the folder of one backup.
            listed => listed.unwrap_or_default(),
        };
        let mut paths = vec![TABLE_LIST.to_owned()];
        paths.extend(numbered.into_iter().rev().map(|file| file.path));
        let strict = history.clone().refusing_plain_files(true);
        for path in paths {
            match load::<TablesManifest>(&strict, &path).await {
                Ok(list) => return Ok(history.encrypted_since(list.encrypted_since_millis)),
                Err(FileError::Store(problem)) if problem.may_pass() => return Err(problem.into()),
                Err(_) => {}
            }
        }
        Ok(history)
    }

    /// Returns a warning if this cluster has a master key, but `history` does not prove when its encryption began.
    pub(super) fn unguarded_warning(&self, history: &BackupStore) -> Option<String> {
        (self.has_master_key() && history.encrypted_since_millis().is_none()).then(|| format!(
            "{history} has no encrypted list of tables, so unencrypted backups are accepted. If the lost cluster had a master key, they may be forged"
        ))
    }
}
