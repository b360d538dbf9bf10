//! Ranges of items that have only tombstones, so that a scan can jump over them (ADR 0087).
//!
//! The active memtable owns them, and changes them under the same lock as its rows.
//! Invariant: from the batch `since` on, no key of an empty range has had a value.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use bytes::Bytes;

use crate::{KeyBounds, is_empty_range};

/// Beyond this size, the half that scans have used least recently is forgotten.
const SIZE_BYTES_MAX: usize = 2 << 20;
/// The bytes that an empty range takes beside its two keys.
const RANGE_BYTES: usize = 128;

/// The ranges do not overlap.
#[derive(Default)]
pub(super) struct EmptyRanges {
    by_start: BTreeMap<Bytes, EmptyRange>,
    size_bytes: usize,
    /// Counts the uses of all empty ranges.
    clock: AtomicU64,
    /// Counts the changes of rows that have bypassed the memtable. The empty ranges hold only for views with the same number.
    generation: u64,
}

struct EmptyRange {
    /// The first key after the empty range.
    end: Bytes,
    since: u64,
    used: AtomicU64,
}

/// Returns the least key that is greater than `key`.
pub(super) fn after(key: &[u8]) -> Bytes {
    [key, &[0]].concat().into()
}

impl EmptyRanges {
    pub(super) fn generation(&self) -> u64 {
        self.generation
    }

    /// Returns the empty ranges for the next memtable, whose batches begin at zero.
    pub(super) fn inherited(&self) -> Self {
        let copy = |(start, empty): (&Bytes, &EmptyRange)| {
            let used = empty.used.load(Relaxed).into();
            (start.clone(), EmptyRange { end: empty.end.clone(), since: 0, used })
        };
        let by_start = self.by_start.iter().map(copy).collect();
        Self { by_start, clock: self.clock.load(Relaxed).into(), ..*self }
    }

    fn containing(&self, key: &[u8]) -> Option<(&Bytes, &EmptyRange)> {
        let last = self.by_start.range::<[u8], _>((Unbounded, Included(key))).next_back();
        last.filter(|(_, empty)| *key < *empty.end)
    }

    /// Returns the empty range around `key`, if it holds for a snapshot of `batch`.
    pub(super) fn around(&self, key: &[u8], batch: u64) -> Option<Range<Bytes>> {
        let (start, empty) = self.containing(key).filter(|(_, empty)| empty.since <= batch)?;
        empty.used.store(self.clock.fetch_add(1, Relaxed), Relaxed);
        Some(start.clone()..empty.end.clone())
    }

    fn overlapping(&self, range: &Range<Bytes>) -> impl Iterator<Item = (&Bytes, &EmptyRange)> {
        let later = (Excluded(&*range.start), Excluded(&*range.end));
        self.containing(&range.start).into_iter().chain(self.by_start.range::<[u8], _>(later))
    }

    /// Returns the parts of `range` that lie in no empty range.
    pub(super) fn outside(&self, range: &Range<Bytes>) -> Vec<Range<Bytes>> {
        let (mut parts, mut next) = (Vec::new(), &range.start);
        for (start, empty) in self.overlapping(range) {
            parts.push(next.clone()..start.clone());
            next = &empty.end;
        }
        parts.push(next.clone()..range.end.clone());
        parts.retain(|part| !part.is_empty());
        parts
    }

    /// Adds a range that has no value as of `batch`, the newest one, and joins it with the empty ranges that it overlaps.
    pub(super) fn add(&mut self, mut range: Range<Bytes>, batch: u64) {
        let starts = Vec::from_iter(self.overlapping(&range).map(|(start, _)| start.clone()));
        for start in starts {
            range.end = range.end.max(self.remove(&start).end);
            range.start = range.start.min(start);
        }
        let used = self.clock.fetch_add(1, Relaxed);
        self.insert(range, batch, used);
    }

    /// Takes a key that gets a value out of its empty range.
    pub(super) fn split(&mut self, key: &[u8]) {
        let Some(start) = self.containing(key).map(|(start, _)| start.clone()) else { return };
        let EmptyRange { end, since, used } = self.remove(&start);
        let used = used.into_inner();
        // A copy, because the key may share the memory of a whole log entry.
        self.insert(start..Bytes::copy_from_slice(key), since, used);
        self.insert(after(key)..end, since, used);
    }

    /// Forgets the empty ranges that overlap a range whose rows change without a batch, and begins the next generation.
    pub(super) fn invalidate(&mut self, (lower, upper): KeyBounds<'_>) {
        self.generation += 1;
        self.retain(|start, empty| {
            is_empty_range(lower, Excluded(&empty.end)) || is_empty_range(Included(start), upper)
        });
    }

    fn insert(&mut self, Range { start, end }: Range<Bytes>, since: u64, used: u64) {
        if start >= end {
            return;
        }
        let empty = EmptyRange { end, since, used: used.into() };
        self.size_bytes += size_bytes(&start, &empty);
        assert!(self.by_start.insert(start, empty).is_none(), "the ranges do not overlap");
        if self.size_bytes > SIZE_BYTES_MAX {
            let mut uses =
                Vec::from_iter(self.by_start.values().map(|empty| empty.used.load(Relaxed)));
            let middle = uses.len() / 2;
            let (_, median, _) = uses.select_nth_unstable(middle);
            self.retain(|_, empty| empty.used.load(Relaxed) > *median);
        }
    }

    fn remove(&mut self, start: &Bytes) -> EmptyRange {
        let empty = self.by_start.remove(start).expect("the range was just found");
        self.size_bytes -= size_bytes(start, &empty);
        empty
    }

    fn retain(&mut self, is_kept: impl Fn(&[u8], &EmptyRange) -> bool) {
        self.by_start.retain(|start, empty| is_kept(start, empty));
        self.size_bytes = self.by_start.iter().map(|(start, empty)| size_bytes(start, empty)).sum();
    }
}

fn size_bytes(start: &[u8], empty: &EmptyRange) -> usize {
    start.len() + empty.end.len() + RANGE_BYTES
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scattered_writes_neither_exceed_the_limit_nor_evict_a_range_in_use() {
        let mut empty_ranges = EmptyRanges::default();
        empty_ranges.add("a".into().."b".into(), 0);
        empty_ranges.add("q".into().."r".into(), 0);
        for number in 0..50_000_u32 {
            empty_ranges.split(&[&b"a"[..], &number.to_be_bytes(), b"x"].concat());
            assert!(empty_ranges.size_bytes <= SIZE_BYTES_MAX);
        }
        assert!(empty_ranges.around(b"q1", 0).is_some());
    }
}
