//! Reports the keys that were written in a range of [`Keyspace::Items`], so that data derived from the range can follow it.

use std::collections::BTreeSet;
use std::ops::{Bound, RangeBounds};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::{Mutex, RwLock, RwLockReadGuard};

use crate::{KeyBounds, Keyspace, WriteBatch, is_empty_range};

/// What a remembered key needs beside its bytes.
const KEY_OVERHEAD_BYTES: usize = 48;

/// The watches of one engine, in the order of their lower bounds. A node has one for each partition with TTL that it leads.
#[derive(Default)]
pub struct Watches(RwLock<Vec<Watched>>);

/// Collects the keys that are written in one range, until it is dropped.
pub struct Watch(Arc<Mutex<Written>>);

struct Watched {
    range: (Bound<Bytes>, Bound<Bytes>),
    /// The greatest upper bound of this watch and all before it. `None` if one is unbounded.
    reach: Option<Bytes>,
    written: Weak<Mutex<Written>>,
}

struct Written {
    /// `None` once keys were missed.
    keys: Option<BTreeSet<Bytes>>,
    free_bytes: usize,
}

/// A write in progress. Dropping it reports the keys, so a watcher that sees a key also sees its row.
/// No watch can begin meanwhile, because that watch would miss the write.
pub(crate) struct Writing<'a> {
    watched: RwLockReadGuard<'a, Vec<Watched>>,
    /// `None` stands for any key.
    reports: Vec<(Weak<Mutex<Written>>, Option<Bytes>)>,
}

impl Watches {
    /// Begins a watch that remembers `bytes_max` of keys. It waits for the writes in progress.
    pub fn watch(&self, (lower, upper): KeyBounds<'_>, bytes_max: usize) -> Watch {
        let written =
            Arc::new(Mutex::new(Written { keys: Some(BTreeSet::new()), free_bytes: bytes_max }));
        let range = (lower.map(Bytes::copy_from_slice), upper.map(Bytes::copy_from_slice));
        let mut all = self.0.write();
        all.retain(|watched| watched.written.strong_count() > 0);
        let at = all.partition_point(|watched| key_of(&watched.range.0) <= key_of(&range.0));
        all.insert(at, Watched { range, reach: None, written: Arc::downgrade(&written) });
        let mut reach = Some(Bytes::new());
        for watched in all.iter_mut() {
            reach = reach.zip(key_of(&watched.range.1)).map(|(one, other)| one.max(other.clone()));
            watched.reach.clone_from(&reach);
        }
        Watch(written)
    }

    pub(crate) fn begin(&self) -> Writing<'_> {
        Writing { watched: self.0.read(), reports: Vec::new() }
    }

    /// As [`Self::begin`], but returns `None` instead of waiting.
    pub(crate) fn try_begin(&self) -> Option<Writing<'_>> {
        Some(Writing { watched: self.0.try_read()?, reports: Vec::new() })
    }
}

impl Watch {
    /// Whether nothing was written since the last [`Self::take`].
    pub fn is_quiet(&self) -> bool {
        self.0.lock().keys.as_ref().is_some_and(BTreeSet::is_empty)
    }

    /// Returns the keys written since the last call, and sets the next limit. `None` means that any row may have changed.
    pub fn take(&self, bytes_max: usize) -> Option<BTreeSet<Bytes>> {
        let mut written = self.0.lock();
        written.free_bytes = bytes_max;
        written.keys.replace(BTreeSet::new())
    }
}

fn key_of(bound: &Bound<Bytes>) -> Option<&Bytes> {
    match bound {
        Bound::Included(key) | Bound::Excluded(key) => Some(key),
        Bound::Unbounded => None,
    }
}

/// Returns the watches whose range has `key`.
fn around<'a>(all: &'a [Watched], key: &'a Bytes) -> impl Iterator<Item = &'a Watched> {
    let begun = all.partition_point(|watched| key_of(&watched.range.0) <= Some(key));
    let reaches = move |watched: &&Watched| watched.reach.as_ref().is_none_or(|reach| reach >= key);
    let is_open = |watched: &&Watched| watched.written.strong_count() > 0;
    let candidates = all.iter().take(begun).rev().take_while(reaches).filter(is_open);
    candidates.filter(|watched| watched.range.contains(key))
}

impl Watched {
    fn bounds(&self) -> KeyBounds<'_> {
        (self.range.0.as_ref().map(AsRef::as_ref), self.range.1.as_ref().map(AsRef::as_ref))
    }
}

impl Writing<'_> {
    /// Adds the keys of a batch.
    pub(crate) fn batch(mut self, batch: &WriteBatch) -> Self {
        for write in batch.writes().iter().filter(|write| write.keyspace == Keyspace::Items) {
            for watched in around(&self.watched, &write.key) {
                // A copy, because the key may share the memory of a whole log entry.
                self.reports
                    .push((watched.written.clone(), Some(Bytes::copy_from_slice(&write.key))));
            }
        }
        self
    }

    /// Adds a range in which any row may change.
    pub(crate) fn range(mut self, keyspace: Keyspace, (lower, upper): KeyBounds<'_>) -> Self {
        for watched in self.watched.iter().filter(|_| keyspace == Keyspace::Items) {
            let (first, last) = watched.bounds();
            if !is_empty_range(lower, last) && !is_empty_range(first, upper) {
                self.reports.push((watched.written.clone(), None));
            }
        }
        self
    }
}

impl Drop for Writing<'_> {
    fn drop(&mut self) {
        for (written, key) in self.reports.drain(..) {
            let Some(written) = written.upgrade() else { continue };
            let Written { keys, free_bytes } = &mut *written.lock();
            match (keys.as_mut(), key) {
                (Some(keys), Some(key)) if keys.contains(&key) => {}
                (Some(keys), Some(key)) if key.len() + KEY_OVERHEAD_BYTES <= *free_bytes => {
                    *free_bytes -= key.len() + KEY_OVERHEAD_BYTES;
                    keys.insert(key);
                }
                _ => *keys = None,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{DiskEngine, Engine, EngineOptions, Journal};

    #[test]
    fn every_watch_around_a_key_hears_of_it_however_the_ranges_overlap() {
        let keys = [b"b", b"d", b"f"].map(|key| &key[..]);
        let bounds = keys.into_iter().flat_map(|key| [Bound::Included(key), Bound::Excluded(key)]);
        let bounds = Vec::from_iter(bounds.chain([Bound::Unbounded]));
        let ranges = bounds.iter().flat_map(|lower| bounds.iter().map(|upper| (*lower, *upper)));
        let (watches, ranges) = (Watches::default(), Vec::from_iter(ranges));
        let all = Vec::from_iter(ranges.iter().map(|range| watches.watch(*range, 100)));
        for key in b'a'..=b'g' {
            let mut batch = WriteBatch::new();
            batch.delete(Keyspace::Items, vec![key]);
            drop(watches.begin().batch(&batch));
            for (range, watch) in ranges.iter().zip(&all) {
                let is_within = RangeBounds::<[u8]>::contains(range, &[key][..]);
                assert_eq!(watch.take(100).unwrap().len(), usize::from(is_within), "{range:?}");
            }
        }
    }

    #[test]
    fn a_watch_hears_of_every_kind_of_write_in_its_range() {
        let folder = tempfile::tempdir().unwrap();
        let engine =
            DiskEngine::open(folder.path(), &EngineOptions::default(), Journal::Log).unwrap();
        let watch =
            engine.watches().unwrap().watch((Bound::Included(b"b"), Bound::Excluded(b"e")), 100);
        let batch = |keys: &[&'static str]| {
            let mut batch = WriteBatch::new();
            keys.iter().for_each(|key| batch.delete(Keyspace::Items, *key));
            batch
        };
        engine.write(batch(&["a", "e"])).unwrap();
        engine.drop_files(Keyspace::Items, Bound::Included(b"e"), Bound::Unbounded).unwrap();
        assert!(watch.is_quiet());
        engine.write(batch(&["b", "b"])).unwrap();
        assert!(engine.try_write(batch(&["c"])).unwrap().is_none());
        assert_eq!(watch.take(100), Some(["b".into(), "c".into()].into()));

        engine.write(batch(&["b", "c", "d"])).unwrap();
        assert_eq!(watch.take(100), None, "three keys exceed the limit");
        engine.try_ingest(Keyspace::Items, &[("c".into(), "1".into())]).unwrap();
        assert_eq!(watch.take(100), None);
        engine.drop_files(Keyspace::Items, Bound::Unbounded, Bound::Included(b"b")).unwrap();
        assert_eq!(watch.take(100), None);
        assert!(watch.is_quiet());
    }
}
