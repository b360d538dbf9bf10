//! The codes of one key range, with the key and the filter attributes of each entry. Pure.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use stator_model::expression::FilterValue;

use crate::codes::Codes;
use crate::search::{Point, Search};

/// What an entry needs beside its code, key and filters: its slot, its part of the map, and the header of its key.
const ENTRY_OVERHEAD_BYTES: usize = 96;
/// A search reads at most this share of a segment's entries one by one, within the limits below. If that is not enough, it scans them all.
const CANDIDATES_ONE_IN: usize = 8;
const CANDIDATES_MIN: usize = 512;
const CANDIDATES_MAX: usize = 16_384;

pub(crate) struct Segment {
    pub(crate) loaded: Loaded,
    codes: Codes,
    entries: Vec<Entry>,
    slots: BTreeMap<Arc<[u8]>, usize>,
    entry_bytes: usize,
}

/// The part of its range for which a segment has codes.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Loaded {
    Nothing,
    /// Up to and including this key.
    Until(Bytes),
    All,
}

/// The entries that may be among the best.
pub(crate) struct Candidates<'a> {
    /// Each key with the lower bound of its cost, the lowest first.
    pub(crate) listed: Vec<(f64, &'a [u8])>,
    /// The lowest bound of those for which the list had no space. Infinite if it has all.
    pub(crate) unlisted: f64,
}

struct Entry {
    key: Arc<[u8]>,
    filters: Box<[FilterValue]>,
}

impl Segment {
    /// Returns an empty segment whose codes suit vectors like those of `sample`.
    pub(crate) fn new(search: &Search, sample: &[(Bytes, Point)]) -> Self {
        let sample = Vec::from_iter(sample.iter().map(|(_, point)| point.vector.as_slice()));
        let codes = Codes::new(search.definition.distance, search.definition.dimensions, &sample);
        Self {
            loaded: Loaded::Nothing,
            codes,
            entries: Vec::new(),
            slots: BTreeMap::new(),
            entry_bytes: 0,
        }
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.codes.memory_bytes() + self.entry_bytes
    }

    /// Adds, replaces or removes the entry under `key`.
    pub(crate) fn set(&mut self, key: &[u8], point: Option<Point>) {
        if let Some(slot) = self.slots.remove(key) {
            self.codes.swap_remove(slot);
            self.entry_bytes -= self.entries.swap_remove(slot).memory_bytes();
            if let Some(moved) = self.entries.get(slot) {
                self.slots.insert(Arc::clone(&moved.key), slot);
            }
        }
        if let Some(Point { vector, filters }) = point {
            let entry = Entry { key: key.into(), filters };
            self.codes.push(&vector);
            self.entry_bytes += entry.memory_bytes();
            self.slots.insert(Arc::clone(&entry.key), self.entries.len());
            self.entries.push(entry);
        }
    }

    /// Removes the entries with the greatest keys until the segment has at most `bytes`.
    pub(crate) fn shrink_to(&mut self, bytes: usize) {
        while self.memory_bytes() > bytes
            && let Some(last) = self.slots.keys().next_back().cloned()
        {
            self.set(&last, None);
            self.loaded = self
                .slots
                .keys()
                .next_back()
                .map_or(Loaded::Nothing, |key| Loaded::Until(Bytes::copy_from_slice(key)));
        }
    }

    pub(crate) fn candidates(&self, search: &Search) -> Candidates<'_> {
        // Twice as many, in case a bound is wrong or an entry is deleted meanwhile.
        let wanted = 2 * search.top_k;
        let (mut found, mut uppers, mut limit) = (Vec::new(), Vec::new(), f64::INFINITY);
        let most = (self.entries.len() / CANDIDATES_ONE_IN).clamp(CANDIDATES_MIN, CANDIDATES_MAX);
        let mut unlisted = f64::INFINITY;
        let mut keep_best = |found: &mut Vec<(f64, &[u8])>| {
            found.sort_unstable_by(|one, other| one.0.total_cmp(&other.0));
            unlisted = found.get(most).map_or(unlisted, |(lower, _)| lower.min(unlisted));
            found.truncate(most);
        };
        self.codes.scan(&search.vector, |slot, lower, upper| {
            if let Some(entry) = self.entries.get(slot)
                && search.filter.holds(&entry.filters)
            {
                found.push((lower, &*entry.key));
                if upper < limit {
                    uppers.insert(uppers.partition_point(|other| *other <= upper), upper);
                    uppers.truncate(wanted);
                    limit = uppers.get(wanted - 1).copied().unwrap_or(limit);
                }
                if found.len() == 2 * most {
                    keep_best(&mut found);
                }
            }
            limit
        });
        found.retain(|(lower, _)| *lower <= limit);
        keep_best(&mut found);
        Candidates {
            listed: found,
            unlisted: if unlisted <= limit { unlisted } else { f64::INFINITY },
        }
    }
}

impl Entry {
    fn memory_bytes(&self) -> usize {
        let texts = self.filters.iter().map(|value| match value {
            FilterValue::Bytes(bytes) => bytes.len(),
            FilterValue::Absent | FilterValue::Number(_) => 0,
        });
        ENTRY_OVERHEAD_BYTES + self.key.len() + size_of_val(&*self.filters) + texts.sum::<usize>()
    }
}
