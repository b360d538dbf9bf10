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

use super::entry::CachedItem;
use super::hits_until::HitsUntil;
use super::index_shapes::{Added, IndexShapes};
use super::key::{CacheKey, TableId};
use super::lifetimes::Lifetimes;
use super::page_scope::{PageScope, Partition, PartitionWrites};
use super::unknown_writes::{Doubted, UnknownWrites};
use super::write_count::WriteCount;

/// Tables remembered. With more of them, tables without a handle are forgotten. No generation is given twice, so this
/// costs only hits.
const REMEMBERED_MAX: usize = 16_384;

/// What the caches know of one table. A hit reads it without a lock.
#[derive(Clone, Debug)]
pub struct TableHandle {
    id: TableId,
    state: Arc<TableState>,
}

#[derive(Debug)]
struct TableState {
    generation: AtomicU64,
    /// How often the table's indexes may have changed.
    descriptions: AtomicU64,
    /// The writes of any item of the table.
    writes: WriteCount,
    /// The writes whose index keys are not known. Each ends all pages of indexes.
    untraced_writes: WriteCount,
    index_shapes: IndexShapes,
    /// The indexes that refuse consistent reads. A table gets its local indexes when it is created, so these stay global.
    global_indexes: Mutex<BTreeSet<String>>,
    /// Until when the last progress mark allows hits.
    marked: HitsUntil,
    lifetimes: Lifetimes,
    shared: Arc<Shared>,
}

/// What all tables of a process share.
#[derive(Debug, Default)]
struct Shared {
    partitions: PartitionWrites,
    unknown_writes: UnknownWrites,
    /// Whether the change feed reports every change of every table (ADR 0104).
    is_fed: AtomicBool,
}

/// The item before and after a write. `None` where this node does not know it.
#[derive(Clone, Copy, Default)]
pub(super) struct Images<'a> {
    pub(super) before: Option<&'a CachedItem>,
    pub(super) after: Option<&'a CachedItem>,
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

    /// Allows hits of this table until `until`; `None`: for ever. Its entries stay when that time is over.
    pub fn mark(&self, until: Option<Instant>) {
        self.state.marked.set(until);
    }

    /// Pauses the hits of this table until the next [`Self::mark`].
    pub fn end_mark(&self) {
        self.state.marked.end();
    }

    /// Whether a progress mark allows hits of this table.
    pub fn is_marked(&self, now: Instant) -> bool {
        self.state.marked.allows(now)
    }

    /// Returns for how long the last progress mark still allows hits.
    pub fn marked_for(&self, now: Instant) -> Duration {
        self.state.marked.remaining(now)
    }

    /// Whether the change feed reports every change of the table. No entry then needs a short life.
    pub fn is_fed(&self) -> bool {
        self.state.shared.is_fed.load(Ordering::Acquire)
    }

    /// Ends the pages that a write of `key` may have changed, including those of requests in flight.
    pub fn end_pages_of(&self, key: &CacheKey, now: Instant) {
        self.end_pages_of_write(key, Images::default(), now);
    }

    /// As [`Self::end_pages_of`]. With both images, the pages of other index keys stay.
    pub(super) fn end_pages_of_write(&self, key: &CacheKey, images: Images<'_>, now: Instant) {
        let TableState { shared, index_shapes, .. } = &*self.state;
        if let Some(index_key) = key.index_key() {
            return shared.partitions.add(|| Some(index_key.0), now);
        }
        if key.is_description() {
            self.state.descriptions.fetch_add(1, Ordering::AcqRel);
        }
        self.state.writes.add(now);
        shared.partitions.add(|| Some(Partition::of(key.as_bytes())?.0), now);
        if index_shapes.is_empty() {
            return;
        }
        for image in [images.before, images.after] {
            match image.and_then(|item| index_shapes.keys_of(self.id, item)) {
                Some(keys) => {
                    keys.iter().for_each(|key| shared.partitions.add(|| Some(key.0), now))
                }
                // The feed names the index keys a moment later.
                None if self.is_fed() => {}
                None => self.state.untraced_writes.add(now),
            }
        }
    }

    /// Makes writes end the pages of `index` whose key condition has equalities on these `attributes`.
    /// Returns `false` if the table has too many such shapes.
    pub fn trace_index(&self, index: &str, attributes: Vec<String>) -> bool {
        let added = self.state.index_shapes.add(index, attributes);
        if added == Added::Now {
            // Nobody has looked at the index keys of earlier writes.
            self.state.untraced_writes.follow(&self.state.writes);
        }
        added != Added::Refused
    }

    /// Whether a write needs its old item to end the pages of indexes.
    pub(super) fn traces_indexes(&self) -> bool {
        !self.state.index_shapes.is_empty()
    }

    /// Makes the entry of `key` and its pages live only briefly, if they are stored within `period`. Without a key, this
    /// holds for all entries of the table. The change feed reports a late write, so with it this does nothing.
    pub fn doubt(&self, key: Option<&CacheKey>, period: Duration, now: Instant) {
        if self.is_fed() {
            return;
        }
        let add = |subject| self.state.shared.unknown_writes.add(self.id, subject, period, now);
        let Some(key) = key else { return add(Doubted::Table) };
        add(Doubted::Item(key));
        add(Doubted::SomeItem);
        Partition::of(key.as_bytes()).map(Doubted::Partition).into_iter().for_each(add);
    }

    /// Whether a write of unknown outcome may still change the item of `key`.
    pub fn is_doubted(&self, key: &CacheKey, now: Instant) -> bool {
        self.state.shared.unknown_writes.has(self.id, Doubted::Item(key), now)
    }

    /// Whether a write of unknown outcome may still change a page of this scope.
    pub(super) fn is_page_doubted(&self, scope: PageScope, now: Instant) -> bool {
        let subject = match scope {
            PageScope::Ttl => return false,
            PageScope::Partition(partition) => Doubted::Partition(partition),
            PageScope::Table | PageScope::Index(..) | PageScope::Unreported => Doubted::SomeItem,
        };
        self.state.shared.unknown_writes.has(self.id, subject, now)
    }

    /// Whether the index is known to be a global one.
    pub fn is_global(&self, index: &str) -> bool {
        self.state.global_indexes.lock().contains(index)
    }

    /// Remembers that the upstream serves this index only eventually consistently.
    pub fn note_global(&self, index: &str) {
        self.state.global_indexes.lock().insert(index.to_owned());
    }

    pub(super) fn page_stamp(&self, scope: PageScope) -> PageStamp {
        let writes = self.counts(scope).map(|count| u64::from(count.get())).sum();
        let descriptions = self.state.descriptions.load(Ordering::Acquire);
        PageStamp { generation: self.generation(), descriptions, writes }
    }

    /// Whether an eventually consistent read of a page of this scope may lack a write that this node knows.
    pub(super) fn has_recent_write(&self, scope: PageScope, now: Instant) -> bool {
        self.state.writes.is_recent(now) && self.counts(scope).any(|count| count.is_recent(now))
    }

    /// Returns the counts of the writes that end a page of this scope.
    fn counts(&self, scope: PageScope) -> impl Iterator<Item = &WriteCount> {
        let of = |hash| self.state.shared.partitions.of(hash);
        let counts = match scope {
            PageScope::Ttl => [None; 3],
            PageScope::Table | PageScope::Unreported => [Some(&self.state.writes), None, None],
            PageScope::Partition(partition) => [Some(of(partition.0)), None, None],
            PageScope::Index(key, partition) => {
                let of_partition = partition.map(|partition| of(partition.0));
                [Some(of(key.0)), Some(&self.state.untraced_writes), of_partition]
            }
        };
        counts.into_iter().flatten()
    }

    /// Returns the life of a page whose table has the query TTL `ttl`.
    pub(super) fn page_ttl(&self, ttl: Duration) -> Duration {
        if self.is_fed() && self.lifetimes().has_default_page_ttl() { Duration::MAX } else { ttl }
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
    shared: Arc<Shared>,
    /// Whether a new table has no hits before its first progress mark.
    needs_marks: AtomicBool,
}

impl Generations {
    /// Makes every table wait for a progress mark. A coherent cache calls this before it serves.
    pub fn require_marks(&self) {
        self.needs_marks.store(true, Ordering::Release);
    }

    /// Sets whether the change feed reports every change. The caller ends the entries that were stored under the other rules.
    pub fn set_fed(&self, is_fed: bool) {
        self.shared.is_fed.store(is_fed, Ordering::Release);
    }

    /// The handle of a table, which is made if there is none. All handles of a table share its generation.
    pub fn handle(&self, id: TableId) -> TableHandle {
        let mut tables = self.tables.lock();
        if let Some(state) = tables.get(&id).and_then(Weak::upgrade) {
            return TableHandle { id, state };
        }
        if tables.len() >= REMEMBERED_MAX {
            tables.retain(|_, state| state.strong_count() > 0);
        }
        let marked = HitsUntil::never(Instant::now());
        if !self.needs_marks.load(Ordering::Acquire) {
            marked.set(None);
        }
        let state = Arc::new(TableState {
            generation: AtomicU64::new(self.fresh()),
            descriptions: AtomicU64::new(0),
            writes: WriteCount::default(),
            untraced_writes: WriteCount::default(),
            index_shapes: IndexShapes::default(),
            global_indexes: Mutex::default(),
            marked,
            lifetimes: Lifetimes::default(),
            shared: Arc::clone(&self.shared),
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
