//! A fill or a write in flight, as its request holds it.

use std::sync::Arc;

use stator_change_feed::Version;
use tokio::sync::watch;
use tokio::time::Instant;

use super::{Age, FillResult, ItemCache, Origin, StoredItem, WriteOutcome};
use crate::entry::CachedItem;
use crate::fences::{FillFence, WriteFence};
use crate::generations::TableHandle;
use crate::key::{CacheKey, stored_key};

/// Must be finished. If a ticket is dropped instead, the readers that wait are woken, and one of them fetches the item.
#[must_use]
pub struct FillTicket<E: Clone> {
    pub(super) cache: Arc<ItemCache<E>>,
    pub(super) table: TableHandle,
    pub(super) key: CacheKey,
    pub(super) age: Age,
    pub(super) version: Option<Version>,
    /// Generation of the table when the fill began. If the table was dropped since, the item is not stored.
    pub(super) generation: u64,
    /// `None` after the end of the fill.
    pub(super) fence: Option<FillFence>,
    pub(super) sender: watch::Sender<Option<FillResult<E>>>,
}

impl<E: Clone> FillTicket<E> {
    /// Says that the item comes from another node's entry, which has this age.
    pub fn aged(mut self, age: Age) -> Self {
        self.age = age;
        self
    }

    /// Says which version the upstream has named for the item.
    pub fn versioned(mut self, version: Option<Version>) -> Self {
        self.version = version;
        self
    }

    /// Stores the item if the fences allow it, and hands the result to all who wait. Failures are not stored.
    pub fn finish(self, result: FillResult<E>, now: Instant) {
        self.finish_storing(result, true, now);
    }

    /// As [`FillTicket::finish`], but stores nothing.
    pub fn finish_without_storing(self, result: FillResult<E>, now: Instant) {
        self.finish_storing(result, false, now);
    }

    fn finish_storing(mut self, result: FillResult<E>, may_store: bool, now: Instant) {
        self.end(result.as_ref().ok().filter(|_| may_store), now);
        self.sender.send_replace(Some(result));
    }

    fn end(&mut self, item: Option<&CachedItem>, now: Instant) {
        let Some(fence) = self.fence.take() else {
            return;
        };
        let stored = item.map(|item| {
            let is_brief = self.age.is_brief || self.table.is_doubted(&self.key, now);
            let origin = if is_brief { Origin::Doubted } else { Origin::Read };
            StoredItem::new(&self.table, item.clone(), origin, self.age.elapsed, now)
                .with_version(self.version)
        });
        let Self { cache, table, key, generation, .. } = &*self;
        let mut fences = cache.shard(key).lock();
        let may_store = fences.end_fill(key, fence) && *generation == table.generation();
        let Some(stored) = stored.filter(|_| may_store) else { return };
        cache.store.insert(&stored_key(*generation, key.as_bytes()), stored);
        drop(fences);
        cache.observer.iter().for_each(|observer| observer.filled(key));
    }
}

impl<E: Clone> Drop for FillTicket<E> {
    fn drop(&mut self) {
        self.end(None, Instant::now());
    }
}

/// Must be finished with the outcome of the write. If a ticket is dropped instead, the outcome is unknown and the key
/// is dropped.
#[must_use]
pub struct WriteTicket<E: Clone> {
    pub(super) cache: Arc<ItemCache<E>>,
    pub(super) table: TableHandle,
    pub(super) key: CacheKey,
    /// Generation of the table when the write began.
    pub(super) generation: u64,
    pub(super) fence: WriteFence,
    pub(super) version: Option<Version>,
    pub(super) open: bool,
}

impl<E: Clone> WriteTicket<E> {
    /// Says which version the upstream has named for the change.
    pub fn versioned(mut self, version: Option<Version>) -> Self {
        self.version = version;
        self
    }

    /// Ends the write. Called before the writer is answered (rule 5).
    pub fn finish(mut self, outcome: WriteOutcome, now: Instant) {
        self.open = false;
        self.cache.end_write(&self, outcome, now);
    }

    /// Returns the key of the item that is being written.
    pub fn key(&self) -> &CacheKey {
        &self.key
    }
}

impl<E: Clone> Drop for WriteTicket<E> {
    fn drop(&mut self) {
        if self.open {
            self.cache.end_write(self, WriteOutcome::Unknown, Instant::now());
        }
    }
}
