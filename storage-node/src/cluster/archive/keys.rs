//! Chooses the keys of new files in the backup store.
//!
//! The catalog names the master key, so no file depends on a key that only one node has. Callers get their permit first, which
//! brings the catalog up to date.

use std::fmt::Display;
use std::time::Duration;

use stator_admin_api::text::counted;
use stator_model::operations::stream_label;
use tokio::time::Instant;

use super::Archive;
use crate::backup_files::StoreError;
use crate::backup_files::envelope::FileKey;
use crate::cluster::catalog::CatalogState;
use crate::cluster::catalog::rows::keys::CLUSTER_KEY_ID;
use crate::cluster::catalog::rows::{BackupStateRow, SubjectRow, TableRow};
use crate::keys::{WrappedKey, Wrapper};
use crate::table::keys::StorageId;

/// How long a table without its customer key may delay the archive of the other tables in its group. It covers one slow
/// call of the key service.
const KEYLESS_MAX: Duration = Duration::from_secs(10);
/// Allows for skew between the clocks of two leaders of the meta group.
const SKEW_MILLIS: u64 = 5_000;

impl Archive {
    /// Manifests never use a customer key, so checks, mirrors and retention continue while it is revoked.
    pub(in crate::cluster) fn manifest_key(&self) -> Result<FileKey, StoreError> {
        let catalog = &self.cluster.catalog;
        let Some(id) = catalog.current().master_key_id() else { return Ok(FileKey::default()) };
        FileKey::under_master(catalog.key_source(), id, &self.cluster.random).map_err(no_key)
    }

    /// For a table's files of items and changes.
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

impl CatalogState {
    /// Whether a backup or a span began after the cluster's encryption, and so has no plain files.
    pub(in crate::cluster) fn began_encrypted(&self, subject: SubjectRow) -> bool {
        let began_millis = match subject {
            SubjectRow::Backup(id) => id.millis,
            SubjectRow::Span { began_millis, .. } => began_millis,
        };
        let row = self.keys.get(&CLUSTER_KEY_ID);
        row.is_some_and(|row| row.created_millis.saturating_add(SKEW_MILLIS) < began_millis)
    }

    /// Backups and snapshots that began after this time are encrypted. 0 if the cluster never had a plain table.
    pub(in crate::cluster) fn encrypted_since_millis(&self) -> Option<u64> {
        let row = self.keys.get(&CLUSTER_KEY_ID)?;
        Some(if row.follows_plain_data {
            row.created_millis.saturating_add(SKEW_MILLIS)
        } else {
            0
        })
    }

    /// Names the table's backups from before encryption, with the remedy. `None` if it has none.
    pub(in crate::cluster) fn plain_backups_of(&self, table: &TableRow) -> Option<String> {
        if self.keys.get(&table.storage_id).is_some_and(|key| !key.follows_plain_data) {
            return None;
        }
        let since = self.encrypted_since_millis().unwrap_or(u64::MAX);
        let backups = Vec::from_iter(self.backups.values().filter(|row| {
            row.table_id == table.table_id
                && row.id.millis <= since
                && !matches!(row.state, BackupStateRow::Removed { .. })
        }));
        let mut found = Vec::from_iter(backups.last().map(|newest| {
            let (count, time) = (counted(backups.len(), "backup"), stream_label(newest.id.millis));
            format!(
                "Delete {count} from before encryption; the newest is {}, of {time} UTC",
                newest.name
            )
        }));
        let mut spans = self.archives.get(&table.table_id).into_iter().flat_map(|row| &row.spans);
        if spans.any(|span| {
            let oldest = span.copies.first().map_or(span.began_millis, |copy| copy.began_millis);
            span.removed_millis.is_none() && oldest <= since
        }) {
            let remedy = "Its recovery window begins before encryption: wait until that part expires, or turn off point-in-time recovery until the key is set";
            found.push(remedy.to_owned());
        }
        (!found.is_empty()).then(|| found.join(". "))
    }

    /// Whether new files of the table have other keys than those written at `since_millis`.
    pub(in crate::cluster) fn has_newer_keys(
        &self,
        table: StorageId,
        since_millis: u64,
        now_millis: u64,
    ) -> bool {
        let mut rows = [CLUSTER_KEY_ID, table].into_iter().filter_map(|id| self.keys.get(&id));
        rows.any(|row| since_millis < row.wrapped_millis && row.wrapped_millis <= now_millis)
    }
}

pub(super) fn no_key(problem: impl Display) -> StoreError {
    StoreError::Unavailable { store: "the key for backups".to_owned(), reason: problem.to_string() }
}
