//! Drops all entries of a table at once, in constant time.
//!
//! Every entry carries the generation that its table had when the request behind it began. Raising the generation makes
//! all entries misses, and those of requests in flight are stored with a generation that is over. The next sweep frees
//! their memory.
//!
//! Pages also carry a count of the writes that concern them: see [`PageScope`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::doubts::{Doubted, Doubts};
use super::key::{CacheKey, TableId};
use super::lifetimes::Lifetimes;
use super::page_scope::{PageScope, Partition, PartitionWrites};

/// Tables remembered. With more of them, tables without a handle are forgotten. No generation is given twice, so this
/// costs only hits.
const REMEMBERED_MAX: usize = 16_384;

/// What the caches know of one table. A hit reads it without a lock.
#[derive(Clone, Debug)]
pub struct TableHandle {
    id: TableId,
    state: Arc<TableState>,
}

#[derive(Debug, Default)]
struct TableState {
    generation: AtomicU64,
    /// How often the table's indexes may have changed.
    descriptions: AtomicU64,
    /// How often any item of the table may have changed.
    writes: AtomicU64,
    partitions: Arc<PartitionWrites>,
    doubts: Arc<Doubts>,
    /// The generation and the count of writes that a fill has last seen, and when a fill first saw them.
    seen: Mutex<Option<((u64, u64), Instant)>>,
    /// The indexes that refuse consistent reads. A table gets its local indexes when it is created, so these stay global.
    global_indexes: Mutex<BTreeSet<String>>,
    is_suspended: AtomicBool,
    lifetimes: Lifetimes,
}

/// The state of a table that a page depends on. The page is valid while it is unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PageStamp {
    pub(super) generation: u64,
    descriptions: u64,
    writes: u64,
}

impl TableHandle {
    /// Returns the id that the cache keys of this table begin with.
    pub fn id(&self) -> TableId {
        self.id
    }

    /// The current generation.
    pub fn generation(&self) -> u64 {
        self.state.generation.load(Ordering::Acquire)
    }

    /// Returns the settings that limit the life of the table's items.
    pub fn lifetimes(&self) -> &Lifetimes {
        &self.state.lifetimes
    }

    /// Stops or resumes hits of this table. Its entries stay.
    pub fn set_suspended(&self, is_suspended: bool) {
        self.state.is_suspended.store(is_suspended, Ordering::Release);
    }

    /// Whether hits of this table are suspended.
    pub fn is_suspended(&self) -> bool {
        self.state.is_suspended.load(Ordering::Acquire)
    }

    /// Ends the pages that a write of `key` may have changed, including those of requests in flight.
    pub fn end_pages_of(&self, key: &CacheKey) {
        if key.is_description() {
            self.state.descriptions.fetch_add(1, Ordering::AcqRel);
        }
        self.state.writes.fetch_add(1, Ordering::AcqRel);
        self.state.partitions.add(|| Partition::of(key.as_bytes()));
    }

    /// Makes the entry of `key` and its pages live only briefly, if they are stored within `period`. Without a key, this
    /// holds for all entries of the table.
    pub fn doubt(&self, key: Option<&CacheKey>, period: Duration, now: Instant) {
        let add = |subject| self.state.doubts.add(self.id, subject, period, now);
        let Some(key) = key else { return add(Doubted::Table) };
        add(Doubted::Item(key));
        add(Doubted::SomeItem);
        Partition::of(key.as_bytes()).map(Doubted::Partition).into_iter().for_each(add);
    }

    /// Whether a write of unknown outcome may still change the item of `key`.
    pub fn is_doubted(&self, key: &CacheKey, now: Instant) -> bool {
        self.state.doubts.has(self.id, Doubted::Item(key), now)
    }

    /// Whether a write of unknown outcome may still change a page of this scope.
    pub(super) fn is_page_doubted(&self, scope: PageScope, now: Instant) -> bool {
        let subject = match scope {
            PageScope::Ttl => return false,
            PageScope::Partition(partition) => Doubted::Partition(partition),
            PageScope::Table | PageScope::LaggingIndex(_) | PageScope::Unreported => {
                Doubted::SomeItem
            }
        };
        self.state.doubts.has(self.id, subject, now)
    }

    /// Whether the index is known to be a global one.
    pub fn is_global(&self, index: &str) -> bool {
        self.state.global_indexes.lock().contains(index)
    }

    /// Remembers that the upstream serves this index only eventually consistently.
    pub fn note_global(&self, index: &str) {
        self.state.global_indexes.lock().insert(index.to_owned());
    }

    pub(super) fn writes(&self) -> u64 {
        self.state.writes.load(Ordering::Acquire)
    }

    pub(super) fn page_stamp(&self, scope: PageScope) -> PageStamp {
        let writes = match scope {
            PageScope::Ttl | PageScope::LaggingIndex(None) => 0,
            PageScope::Table | PageScope::Unreported => self.writes(),
            PageScope::Partition(partition) | PageScope::LaggingIndex(Some(partition)) => {
                self.state.partitions.count(partition).into()
            }
        };
        let descriptions = self.state.descriptions.load(Ordering::Acquire);
        PageStamp { generation: self.generation(), descriptions, writes }
    }

    /// Returns the count of writes, if fills have seen it unchanged for `period`. Writes thus need not read a clock.
    pub(super) fn unwritten_for(&self, period: Duration, now: Instant) -> Option<u64> {
        let (current, mut seen) = ((self.generation(), self.writes()), self.state.seen.lock());
        seen.take_if(|(before, _)| *before != current);
        let (_, since) = seen.get_or_insert((current, now));
        (now >= *since + period).then_some(current.1)
    }
}

/// The tables at one moment, by their generation.
pub(super) struct Census {
    pub(super) drops: u64,
    /// This generation and all later ones began after the census.
    next: u64,
    tables: BTreeMap<u64, TableHandle>,
}

impl Census {
    pub(super) fn table(&self, generation: u64) -> Option<&TableHandle> {
        self.tables.get(&generation)
    }

    /// Whether an entry of this generation has ended: its table was dropped, or else `ends` says so.
    pub(super) fn has_ended(
        &self,
        generation: u64,
        ends: impl FnOnce(&TableHandle) -> bool,
    ) -> bool {
        self.table(generation).map_or(generation < self.next, ends)
    }
}

/// The generations of all tables that have a handle.
#[derive(Debug, Default)]
pub struct Generations {
    next: AtomicU64,
    /// How often a table has been dropped.
    drops: AtomicU64,
    tables: Mutex<BTreeMap<TableId, Weak<TableState>>>,
    partitions: Arc<PartitionWrites>,
    doubts: Arc<Doubts>,
}

impl Generations {
    /// The handle of a table, which is made if there is none. All handles of a table share its generation.
    pub fn handle(&self, id: TableId) -> TableHandle {
        let mut tables = self.tables.lock();
        if let Some(state) = tables.get(&id).and_then(Weak::upgrade) {
            return TableHandle { id, state };
        }
        if tables.len() >= REMEMBERED_MAX {
            tables.retain(|_, state| state.strong_count() > 0);
        }
        let state = Arc::new(TableState {
            generation: AtomicU64::new(self.fresh()),
            partitions: Arc::clone(&self.partitions),
            doubts: Arc::clone(&self.doubts),
            ..TableState::default()
        });
        tables.insert(id, Arc::downgrade(&state));
        TableHandle { id, state }
    }

    /// The handle of a table, if somebody has one. Without any handle, the caches hold nothing of the table that they
    /// could serve.
    pub fn known(&self, id: TableId) -> Option<TableHandle> {
        let state = self.tables.lock().get(&id).and_then(Weak::upgrade)?;
        Some(TableHandle { id, state })
    }

    /// Makes every entry of the table a miss, including those of requests in flight.
    pub fn drop_table(&self, table: &TableHandle) {
        table.state.generation.store(self.fresh(), Ordering::Release);
        self.drops.fetch_add(1, Ordering::AcqRel);
    }

    /// Makes every entry of every known table a miss.
    pub fn drop_all(&self) {
        let tables = self.tables.lock();
        for state in tables.values().filter_map(Weak::upgrade) {
            state.generation.store(self.fresh(), Ordering::Release);
        }
        self.drops.fetch_add(1, Ordering::AcqRel);
    }

    /// Returns the handles of all tables that have one.
    pub fn handles(&self) -> Vec<TableHandle> {
        let tables = self.tables.lock();
        let handle = |(id, state): (&TableId, &Weak<_>)| {
            Some(TableHandle { id: *id, state: state.upgrade()? })
        };
        tables.iter().filter_map(handle).collect()
    }

    /// Returns the current generations, for a pass over many entries.
    pub(super) fn census(&self) -> Census {
        // In this order, a drop at any moment either shows in the handles, or makes another sweep due.
        let (drops, next) = (self.drops.load(Ordering::Acquire), self.next.load(Ordering::Acquire));
        let tables = self.handles().into_iter().map(|table| (table.generation(), table));
        Census { drops, next, tables: tables.collect() }
    }

    fn fresh(&self) -> u64 {
        self.next.fetch_add(1, Ordering::AcqRel)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn handles_of_one_table_share_a_generation_and_a_number_never_returns() {
        let generations = Generations::default();
        let id = TableId::from_text("a");
        let (one, two) = (generations.handle(id), generations.handle(id));
        let other = generations.handle(TableId::from_text("b"));
        let (before, other_before) = (one.generation(), other.generation());
        generations.drop_table(&one);
        assert_eq!(one.generation(), two.generation());
        assert_ne!(two.generation(), before);
        assert_eq!(other.generation(), other_before);

        let last = one.generation();
        drop((one, two));
        assert_ne!(generations.handle(id).generation(), last, "forgotten, so nothing may match");
    }
}
