//! Locks that wait for the lost key of their table.
//!
//! A committed transaction needs the table's data key to write its change. Until then its lock keeps
//! the group from closing later timestamps, and so holds up the archives of all tables in the group.
//!
//! So the recorder ends the spans that lack the change. Once the store says that they have ended,
//! no restore depends on the lock, and the recorder closes timestamps without it.
//! A later span begins with a copy of the partition, which has to wait for the key.

use stator_catalog::message::Refusal;
use stator_catalog::rows::SpanRow;
use stator_catalog::{CatalogState, Table};
use stator_group::leader::Leader;
use stator_group::locks::Holder;
use stator_table::keys::{StorageId, storage_id_of};
use stator_types::Hlc;
use stator_volume::checked_clock::APART_MAX;

use super::Archive;

/// A lock in a table whose key has been missing for so long that the archive no longer waits for it.
#[derive(Debug, Clone, Copy)]
pub(super) struct StrandedLock {
    pub(super) holder: Holder,
    /// Whether no restore depends on the lock any more.
    pub(super) is_passed: bool,
}

impl StrandedLock {
    /// Whether the span that began at `span_millis` may have copied the item before it was locked.
    ///
    /// `span_millis` is by another node's clock, so the comparison allows for clock skew.
    pub(super) fn concerns(&self, span_millis: u64) -> bool {
        u128::from(span_millis.saturating_sub(Hlc(self.holder.hlc).millis()))
            <= APART_MAX.as_millis()
    }

    /// Whether a span of `table` that the lock concerns is open, in the catalog or in the store.
    fn is_needed(&self, state: &CatalogState, table: &Table) -> bool {
        let is_open = |span: &&SpanRow| {
            span.removed_millis.is_none() && (span.ended.is_none() || span.settings_hash == 0)
        };
        let spans = state.archives.get(&table.row.table_id).into_iter().flat_map(|row| &row.spans);
        spans.filter(is_open).any(|span| self.concerns(span.began_millis))
    }
}

impl Archive {
    /// Returns the stranded locks of the leader's group.
    pub(super) fn stranded_locks(&self, leader: &Leader) -> Result<Vec<StrandedLock>, Refusal> {
        let catalog = &self.cluster.catalog;
        let has_given_up =
            |table: &StorageId| catalog.table_key(*table).is_err() && self.note_missing_key(*table);
        let state = catalog.current();
        let stranded = leader.locks(|_| true)?.into_iter().filter_map(|(key, holder)| {
            let id = storage_id_of(&key).map(StorageId::owner).filter(has_given_up)?;
            let table = state.tables.values().find(|table| table.storage_id() == id)?;
            let lock = StrandedLock { holder, is_passed: false };
            Some(StrandedLock { is_passed: !lock.is_needed(&state, table), ..lock })
        });
        Ok(stranded.collect())
    }
}
