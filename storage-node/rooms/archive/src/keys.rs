//! Chooses the keys of new files in the backup store.
//!
//! The catalog names the master key, so no file depends on a key that only one node has. Callers get their permit first, which
//! brings the catalog up to date.

use std::fmt::Display;
use std::time::Duration;

use stator_backup_files::StoreError;
use stator_backup_files::envelope::FileKey;
use stator_keys::{WrappedKey, Wrapper};
use stator_table::keys::StorageId;
use tokio::time::Instant;

use super::Archive;

/// How long a table without its customer key may delay the archive of the other tables in its group. It covers one slow
/// call of the key service.
const KEYLESS_MAX: Duration = Duration::from_secs(10);

impl Archive {
    /// Returns the key for manifests. It is never a customer key, so checks, mirrors and retention continue while one is revoked.
    pub fn manifest_key(&self) -> Result<FileKey, StoreError> {
        let catalog = &self.cluster.catalog;
        let Some(id) = catalog.current().master_key_id() else { return Ok(FileKey::default()) };
        FileKey::under_master(catalog.key_source(), id, &self.cluster.random).map_err(no_key)
    }

    /// Returns the key for a table's files of items and changes.
    pub(super) fn file_key(&self, table: StorageId) -> Result<FileKey, StoreError> {
        match self.cluster.catalog.data_key(table).map_err(no_key)? {
            Some((key, WrappedKey { wrapper: Wrapper::Customer(arn), ciphertext })) => {
                Ok(FileKey::under_customer(key, arn, ciphertext))
            }
            _ => self.manifest_key(),
        }
    }

    /// Notes that changes wait for the table's data key. Returns whether the table has to give up its span.
    pub(super) fn note_missing_key(&self, table: StorageId) -> bool {
        let state = self.cluster.catalog.current();
        let mut since = self.keyless_since.lock();
        since.retain(|table, _| state.keys.contains_key(table));
        // All waits begin together, so that they do not add up.
        for id in state.keys.keys().filter(|id| self.cluster.catalog.table_key(**id).is_err()) {
            since.entry(*id).or_insert_with(Instant::now);
        }
        let waited = since.entry(table).or_insert_with(Instant::now).elapsed();
        let row = state.keys.get(&table).filter(|row| row.wrapped.customer_arn().is_some());
        row.is_some_and(|row| row.access.is_closed() || waited >= KEYLESS_MAX)
    }
}

pub(super) fn no_key(problem: impl Display) -> StoreError {
    StoreError::Unavailable { store: "the key for backups".to_owned(), reason: problem.to_string() }
}
