//! The rows of all keyspaces that were written since a flush began.
//!
//! Batches are numbered, and a snapshot sees those up to one number. A row keeps an older value only if a snapshot may see it.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::ops::{Bound, Range};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::RwLock;

use super::empty_ranges::EmptyRanges;
use super::view::Row;
use crate::each::Each;
use crate::{BatchWrite, Direction, KeyBounds, Keyspace, WriteBatch, is_empty_range};

/// The batch number at which a reader sees everything.
pub(super) const NEWEST: u64 = u64::MAX;

/// The bytes that a row takes in a memtable beside its key and value.
const ROW_SIZE_BYTES: usize = 160;

/// The rows that a scan copies when it first takes the lock. Each further chunk is twice as large.
const CHUNK_ROWS_FIRST: usize = 4;
const CHUNK_ROWS_MAX: usize = 128;

/// The most rows that are checked for a new empty range, while writers wait.
const CHECKED_ROWS_MAX: usize = 1_024;

#[derive(Default)]
pub(super) struct Memtable {
    contents: RwLock<Contents>,
    /// The last batch that any snapshot sees.
    observed: AtomicU64,
}

#[derive(Default)]
struct Contents {
    rows: Each<BTreeMap<Bytes, Versions>>,
    deletions: Each<u64>,
    empty_ranges: EmptyRanges,
    last_batch: u64,
    size_bytes: u64,
}

/// The values of one key, each with its batch. `None` is a tombstone.
struct Versions {
    newest: (u64, Option<Bytes>),
    /// The oldest first.
    older: Vec<(u64, Option<Bytes>)>,
}

impl Versions {
    fn at(&self, batch: u64) -> Option<&Option<Bytes>> {
        if self.newest.0 <= batch {
            return Some(&self.newest.1);
        }
        let visible = self.older.partition_point(|(written, _)| *written <= batch);
        self.older.get(visible.checked_sub(1)?).map(|(_, value)| value)
    }
}

/// The bytes that `write` adds to a memtable. An overwrite counts in full, because values share the buffers of log entries.
pub(super) fn size_bytes(write: &BatchWrite) -> u64 {
    (write.key.len() + write.value.as_ref().map_or(0, Bytes::len) + ROW_SIZE_BYTES) as u64
}

impl Memtable {
    /// Adds a batch. Readers see all of it or nothing.
    pub(super) fn insert(&self, batch: WriteBatch) {
        let contents = &mut *self.contents.write();
        contents.last_batch += 1;
        contents.size_bytes += batch.writes.iter().map(size_bytes).sum::<u64>();
        let observed = self.observed.load(Ordering::Relaxed);
        for BatchWrite { keyspace, key, value } in batch.writes {
            *contents.deletions.of_mut(keyspace) += u64::from(value.is_none());
            if keyspace == Keyspace::Items && value.is_some() {
                contents.empty_ranges.split(&key);
            }
            let newest = (contents.last_batch, value);
            match contents.rows.of_mut(keyspace).entry(key) {
                Entry::Vacant(place) => drop(place.insert(Versions { newest, older: Vec::new() })),
                Entry::Occupied(place) => {
                    let versions = place.into_mut();
                    let replaced = std::mem::replace(&mut versions.newest, newest);
                    if replaced.0 <= observed {
                        versions.older.push(replaced);
                    }
                }
            }
        }
    }

    /// Returns the number of the last batch, and keeps the values that are visible at it.
    pub(super) fn observe(&self) -> u64 {
        // The lock orders this with the writers.
        let contents = self.contents.read();
        self.observed.store(contents.last_batch, Ordering::Relaxed);
        contents.last_batch
    }

    /// The value or tombstone of `key` as of `batch`, if this memtable has one.
    pub(super) fn get(&self, keyspace: Keyspace, key: &[u8], batch: u64) -> Option<Option<Bytes>> {
        self.contents.read().rows.of(keyspace).get(key)?.at(batch).cloned()
    }

    /// The sum of [`size_bytes`] over all writes. A flush writes less.
    pub(super) fn size_bytes(&self) -> u64 {
        self.contents.read().size_bytes
    }

    /// The numbers of keys and of deletions in `keyspace`.
    pub(super) fn counts(&self, keyspace: Keyspace) -> (u64, u64) {
        let contents = self.contents.read();
        (contents.rows.of(keyspace).len() as u64, *contents.deletions.of(keyspace))
    }

    /// The rows between two bounds as of `batch`, with tombstones.
    pub(super) fn rows(
        self: Arc<Self>,
        keyspace: Keyspace,
        bounds: (Bound<Bytes>, Bound<Bytes>),
        direction: Direction,
        batch: u64,
    ) -> impl Iterator<Item = Row> + Send {
        let (mut rest, mut chunk, mut count) = (Some(bounds), VecDeque::new(), CHUNK_ROWS_FIRST);
        std::iter::from_fn(move || {
            while chunk.is_empty() {
                let (lower, upper) = rest.take()?;
                let bounds = (lower.as_ref().map(|key| &**key), upper.as_ref().map(|key| &**key));
                if is_empty_range(bounds.0, bounds.1) {
                    return None;
                }
                let contents = self.contents.read();
                let mut range = contents.rows.of(keyspace).range::<[u8], _>(bounds);
                let mut last = None;
                for _ in 0..count {
                    last = if direction == Direction::Forward {
                        range.next()
                    } else {
                        range.next_back()
                    };
                    let Some((key, versions)) = last else { break };
                    chunk.extend(versions.at(batch).map(|value| (key.clone(), value.clone())));
                }
                rest = last.map(|(key, _)| match direction {
                    Direction::Forward => (Bound::Excluded(key.clone()), upper),
                    Direction::Backward => (lower, Bound::Excluded(key.clone())),
                });
                count = (count * 2).min(CHUNK_ROWS_MAX);
            }
            chunk.pop_front()
        })
    }

    /// Returns the empty memtable that follows this one, with its empty ranges.
    pub(super) fn successor(&self) -> Self {
        let contents = Contents {
            empty_ranges: self.contents.read().empty_ranges.inherited(),
            ..Contents::default()
        };
        Self { contents: RwLock::new(contents), observed: AtomicU64::default() }
    }

    /// Returns the empty range around `key` that holds for a snapshot of `batch` and `generation`.
    pub(super) fn empty_range_around(
        &self,
        key: &[u8],
        batch: u64,
        generation: u64,
    ) -> Option<Range<Bytes>> {
        let empty_ranges = &self.contents.read().empty_ranges;
        empty_ranges.around(key, batch).filter(|_| empty_ranges.generation() == generation)
    }

    /// Remembers a range in which a snapshot of `generation` has found no value, except for the keys that have one by now.
    pub(super) fn add_empty_range(&self, range: Range<Bytes>, generation: u64) {
        let Contents { rows, empty_ranges, last_batch, .. } = &mut *self.contents.write();
        let unknown = empty_ranges.outside(&range);
        if unknown.is_empty() || empty_ranges.generation() != generation {
            return;
        }
        let mut rows = unknown.into_iter().flat_map(|part| rows.of(Keyspace::Items).range(part));
        let checked = rows.by_ref().take(CHECKED_ROWS_MAX);
        let written = Vec::from_iter(checked.filter(|(_, versions)| versions.newest.1.is_some()));
        // The rest stays unknown.
        let end = rows.next().map_or(range.end, |(key, _)| Bytes::copy_from_slice(key));
        empty_ranges.add(range.start..end, *last_batch);
        written.into_iter().for_each(|(key, _)| empty_ranges.split(key));
    }

    /// Forgets the empty ranges in a range whose rows change without a batch. Returns the generation of views from now on.
    pub(super) fn invalidate_empty_ranges(&self, range: KeyBounds<'_>) -> u64 {
        let empty_ranges = &mut self.contents.write().empty_ranges;
        empty_ranges.invalidate(range);
        empty_ranges.generation()
    }

    /// Frees the rows one by one, and calls `step` after each.
    pub(super) fn free(self, mut step: impl FnMut()) {
        self.contents.into_inner().rows.into_iter().flatten().for_each(|_row| step());
    }
}
