//! The sizes of item collections, in the memory of a group's leader (ADR 0047).
//!
//! The leader reads a collection once, from a snapshot, and then adds what it logs. It forgets all sizes with its term.
//!
//! Invariant: a measured size is that of the engine, plus the growth of the entries that are logged and not yet applied.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;
use stator_catalog::message::Refusal;
use stator_engine::{Direction, Engine, EngineSnapshot, Keyspace};
use stator_model::memcomparable;
use stator_model::value::{Item, item_size_bytes};
use stator_table::keys::{KeyRange, PREFIX_LEN, borrowed, epoch_of, position_of_key, query_range};
use stator_table::{IndexDefinition, ItemHeader, StoredItem};
use stator_types::Hlc;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// The memory for the sizes of one group: some 5,000 collections with short keys.
const MEMORY_BYTES_MAX: usize = 1 << 20;
/// The memory of one size, without its key.
const ENTRY_BYTES: usize = 180;
/// Rows and bytes that one step of a measurement reads.
const STEP_ROWS: usize = 512;
const STEP_BYTES: usize = 1 << 20;

/// What a change of one item adds to its collection.
#[derive(Debug, Clone)]
pub struct Growth {
    /// Engine key of the item.
    pub key: Bytes,
    /// Negative if the collection shrinks.
    pub bytes: i64,
    /// The timestamp of the new item. `None` for a deletion.
    hlc: Option<Hlc>,
}

/// The sizes of the item collections that a group's leader has measured in its term.
#[derive(Debug, Default)]
pub struct Collections(Arc<Mutex<State>>);

/// The size of one item collection. The leader keeps it current as it logs changes.
#[derive(Debug)]
pub struct CollectionSize {
    bytes: AtomicI64,
    /// When the measurement began.
    pub began: Instant,
    /// Cancelled when the measurement has ended. Until then the size is too small.
    pub measured: CancellationToken,
}

/// The part of a collection that the leader has not read yet.
pub struct Measurement {
    state: Arc<Mutex<State>>,
    collection: Bytes,
    size: Arc<CollectionSize>,
    snapshot: Box<dyn EngineSnapshot>,
    unread: Vec<KeyRange>,
}

/// Drop it when its entry is applied or never will be, and before the latches of the items.
pub(super) struct InFlight {
    state: Arc<Mutex<State>>,
    engine: Arc<dyn Engine>,
    id: u64,
}

/// The sizes and the unapplied growth that the leader holds for one term.
#[derive(Debug, Default)]
struct State {
    term: u64,
    /// By [`collection_of`].
    sizes: BTreeMap<Bytes, Arc<CollectionSize>>,
    memory_bytes: usize,
    in_flight: BTreeMap<u64, Vec<Growth>>,
    next_id: u64,
}

/// The common prefix of the engine keys of an item's collection.
pub fn collection_of(key: &[u8]) -> &[u8] {
    let partition_key = key.get(PREFIX_LEN..).and_then(memcomparable::decode);
    partition_key.and_then(|(_, length)| key.get(..PREFIX_LEN + length)).unwrap_or(key)
}

impl Growth {
    /// Returns what a change from `old` to `new` adds to the item's collection.
    /// `None` if the size stays, or if the table has no local index and so no collections.
    ///
    /// # Errors
    /// [`Refusal::StorageFailed`] if the stored item cannot be read.
    pub fn of(
        local: &[IndexDefinition],
        key: &Bytes,
        (old, new): (Option<&StoredItem>, Option<&Item>),
        hlc: Hlc,
    ) -> Result<Option<Self>, Refusal> {
        if local.is_empty() {
            return Ok(None);
        }
        let old = old.map(StoredItem::item).transpose()?;
        let size = |item: Option<&Item>| item.map_or(0, |item| size_with_entries(local, item));
        let bytes = size(new) - size(old.as_ref());
        Ok((bytes != 0).then(|| Self { key: key.clone(), bytes, hlc: new.map(|_| hlc) }))
    }

    /// Whether the engine has applied this change. `stored` is the current value of its key.
    fn is_applied(&self, stored: Option<Bytes>) -> Result<bool, Refusal> {
        Ok(match (stored, self.hlc) {
            (Some(stored), Some(hlc)) => ItemHeader::read(&stored)?.hlc >= hlc,
            (stored, hlc) => stored.is_none() && hlc.is_none(),
        })
    }
}

impl Collections {
    /// The size of the collection of the item under `key`. If the leader did not know it, the caller must run the measurement.
    ///
    /// # Errors
    /// [`Refusal::NotExecuted`] if `term` is over, or [`Refusal::StorageFailed`].
    pub fn size_of(
        &self,
        engine: &dyn Engine,
        term: u64,
        local: &[IndexDefinition],
        key: &[u8],
    ) -> Result<(Arc<CollectionSize>, Option<Measurement>), Refusal> {
        let prefix = collection_of(key);
        let mut state = self.0.lock();
        if !state.enter(term) {
            return Err(Refusal::NotExecuted);
        }
        if let Some(size) = state.sizes.get(prefix) {
            return Ok((Arc::clone(size), None));
        }
        let snapshot = engine.snapshot();
        let mut unapplied = 0;
        for growth in state.in_flight.values().flatten() {
            if growth.key.starts_with(prefix)
                && !growth.is_applied(snapshot.get(Keyspace::Items, &growth.key)?)?
            {
                unapplied += growth.bytes;
            }
        }
        let size = Arc::new(CollectionSize {
            bytes: AtomicI64::new(unapplied),
            began: Instant::now(),
            measured: CancellationToken::new(),
        });
        let collection = Bytes::copy_from_slice(prefix);
        state.insert(collection.clone(), Arc::clone(&size));
        let of_index = |index: &IndexDefinition| {
            index.storage_id.in_epoch(epoch_of(prefix)).key(position_of_key(prefix))
        };
        let prefixes = local.iter().map(of_index).chain([prefix.to_vec()]);
        let measurement = Measurement {
            state: Arc::clone(&self.0),
            collection,
            size: Arc::clone(&size),
            snapshot,
            unread: prefixes.map(|prefix| query_range(&prefix, None)).collect(),
        };
        Ok((size, Some(measurement)))
    }

    /// Counts the growth of an entry at once, so that concurrent writes see each other.
    pub(super) fn logging(
        &self,
        engine: &Arc<dyn Engine>,
        term: u64,
        growths: Vec<Growth>,
    ) -> Option<InFlight> {
        if growths.is_empty() {
            return None;
        }
        // Only the last change of an item is visible in the engine.
        let mut by_item: BTreeMap<Bytes, Growth> = BTreeMap::new();
        for growth in growths {
            let bytes = growth.bytes + by_item.get(&growth.key).map_or(0, |before| before.bytes);
            by_item.insert(growth.key.clone(), Growth { bytes, ..growth });
        }
        let mut state = self.0.lock();
        if !state.enter(term) {
            return None;
        }
        for growth in by_item.values() {
            if let Some(size) = state.sizes.get(collection_of(&growth.key)) {
                size.add(growth.bytes);
            }
        }
        state.next_id += 1;
        let id = state.next_id;
        state.in_flight.insert(id, by_item.into_values().collect());
        Some(InFlight { state: Arc::clone(&self.0), engine: Arc::clone(engine), id })
    }
}

impl CollectionSize {
    /// Returns the bytes of the items and of their entries in local indexes. Too small until the measurement has ended.
    pub fn bytes(&self) -> u64 {
        u64::try_from(self.bytes.load(Ordering::Relaxed)).unwrap_or(0)
    }

    fn add(&self, bytes: i64) {
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
    }
}

impl Measurement {
    /// Reads the next rows. Returns whether there is more to do.
    ///
    /// # Errors
    /// [`Refusal::StorageFailed`].
    pub fn step(&mut self) -> Result<bool, Refusal> {
        // Nobody else has the size if the leader has forgotten it.
        if Arc::strong_count(&self.size) == 1 {
            return Ok(false);
        }
        let (mut rows, mut read_bytes) = (0, 0);
        while let Some(range) = self.unread.last_mut() {
            let from = range.clone();
            let (lower, upper) = borrowed(&from);
            for row in self.snapshot.scan(Keyspace::Items, lower, upper, Direction::Forward) {
                let (key, value) = row?;
                self.size.add(signed(ItemHeader::read(&value)?.size_bytes));
                (rows, read_bytes) = (rows + 1, read_bytes + value.len());
                if rows >= STEP_ROWS || read_bytes >= STEP_BYTES {
                    range.0 = Bound::Excluded(key.to_vec());
                    return Ok(true);
                }
            }
            self.unread.pop();
        }
        Ok(false)
    }
}

impl Drop for Measurement {
    fn drop(&mut self) {
        if !self.unread.is_empty() {
            let mut state = self.state.lock();
            if state.sizes.get(&self.collection).is_some_and(|size| Arc::ptr_eq(size, &self.size)) {
                state.forget(&self.collection);
            }
        }
        self.size.measured.cancel();
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        let mut state = self.state.lock();
        for growth in state.in_flight.remove(&self.id).unwrap_or_default() {
            let collection = collection_of(&growth.key);
            let Some(size) = state.sizes.get(collection) else { continue };
            let stored = self.engine.get(Keyspace::Items, &growth.key).map_err(Refusal::from);
            match stored.and_then(|stored| growth.is_applied(stored)) {
                Ok(true) => {}
                Ok(false) => size.add(-growth.bytes),
                Err(_) => state.forget(collection),
            }
        }
    }
}

impl State {
    /// Whether `term` is the newest. Other leaders may have written since the last one.
    fn enter(&mut self, term: u64) -> bool {
        if term > self.term {
            *self = Self { term, next_id: self.next_id, ..Self::default() };
        }
        term == self.term
    }

    /// Adds a size. If the memory is full, it first forgets the smaller half of the collections, which is quick to measure again.
    fn insert(&mut self, collection: Bytes, size: Arc<CollectionSize>) {
        if self.memory_bytes >= MEMORY_BYTES_MAX {
            let mut all: Vec<_> = self
                .sizes
                .iter()
                .map(|(key, size)| (!size.measured.is_cancelled(), size.bytes(), key.clone()))
                .collect();
            all.sort_unstable();
            all.iter().take(all.len().div_ceil(2)).for_each(|(_, _, key)| self.forget(key));
        }
        self.memory_bytes += ENTRY_BYTES + collection.len();
        self.sizes.insert(collection, size);
    }

    fn forget(&mut self, collection: &[u8]) {
        if self.sizes.remove(collection).is_some() {
            self.memory_bytes -= ENTRY_BYTES + collection.len();
        }
    }
}

/// The size of an item and of its entries in local indexes.
fn size_with_entries(local: &[IndexDefinition], item: &Item) -> i64 {
    let of_entry = |index: &IndexDefinition| -> usize {
        let projected = item.iter().filter(|(name, _)| index.projects(name));
        projected.map(|(name, value)| name.len() + value.size_bytes()).sum()
    };
    let entries = local.iter().filter(|index| index.entry_key(item).is_some()).map(of_entry);
    signed(item_size_bytes(item) + entries.sum::<usize>())
}

fn signed(bytes: usize) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests;
