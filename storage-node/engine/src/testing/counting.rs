//! An engine for tests that counts the tombstones which its scans pass over.
//!
//! [`MemoryEngine`] has no tombstones, and an engine on disk passes over them too quickly for a small test to notice.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;

use crate::*;

/// A [`MemoryEngine`] that remembers the deleted keys.
#[derive(Default)]
pub struct CountingEngine {
    inner: MemoryEngine,
    tombstones: Arc<Tombstones>,
}

#[derive(Default)]
struct Tombstones {
    keys: Mutex<BTreeSet<(Keyspace, Bytes)>>,
    passed: AtomicUsize,
}

impl CountingEngine {
    /// Tombstones that scans have passed over since the last call. Scans backward are not counted.
    pub fn take_passed(&self) -> usize {
        self.tombstones.passed.swap(0, Ordering::Relaxed)
    }
}

impl Engine for CountingEngine {
    fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.inner.get(keyspace, key)
    }

    fn snapshot(&self) -> Box<dyn EngineSnapshot> {
        Box::new(CountingSnapshot {
            inner: self.inner.snapshot(),
            tombstones: Arc::clone(&self.tombstones),
        })
    }

    fn scan(
        &self,
        keyspace: Keyspace,
        lower: Bound<&[u8]>,
        upper: Bound<&[u8]>,
        direction: Direction,
    ) -> ScanIterator<'_> {
        let rows = self.inner.scan(keyspace, lower, upper, direction);
        counted(&self.tombstones, rows, keyspace, lower, upper, direction)
    }

    fn write(&self, batch: WriteBatch) -> Result<(), EngineError> {
        let mut keys = self.tombstones.keys.lock();
        for write in batch.writes() {
            let key = (write.keyspace, write.key.clone());
            match &write.value {
                Some(_) => keys.remove(&key),
                None => keys.insert(key),
            };
        }
        self.inner.write(batch)
    }

    fn persist(&self) -> Result<(), EngineError> {
        self.inner.persist()
    }
}

struct CountingSnapshot {
    inner: Box<dyn EngineSnapshot>,
    tombstones: Arc<Tombstones>,
}

impl EngineSnapshot for CountingSnapshot {
    fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.inner.get(keyspace, key)
    }

    fn scan(
        &self,
        keyspace: Keyspace,
        lower: Bound<&[u8]>,
        upper: Bound<&[u8]>,
        direction: Direction,
    ) -> ScanIterator<'_> {
        let rows = self.inner.scan(keyspace, lower, upper, direction);
        counted(&self.tombstones, rows, keyspace, lower, upper, direction)
    }
}

/// The rows of a scan. Counts the tombstones before each row and after the last.
fn counted<'a>(
    tombstones: &'a Tombstones,
    mut rows: ScanIterator<'a>,
    keyspace: Keyspace,
    lower: Bound<&[u8]>,
    upper: Bound<&[u8]>,
    direction: Direction,
) -> ScanIterator<'a> {
    if direction == Direction::Backward {
        return rows;
    }
    let mut after = lower.map(Bytes::copy_from_slice);
    let upper = upper.map(Bytes::copy_from_slice);
    let mut ended = false;
    Box::new(std::iter::from_fn(move || {
        let row = rows.next();
        if ended {
            return row;
        }
        let until = match &row {
            Some(Ok((key, _))) => Bound::Excluded(key.clone()),
            _ => upper.clone(),
        };
        let is_above = |key: &Bytes| match &after {
            Bound::Included(after) => key >= after,
            Bound::Excluded(after) => key > after,
            Bound::Unbounded => true,
        };
        let is_below = |key: &Bytes| match &until {
            Bound::Included(until) => key <= until,
            Bound::Excluded(until) => key < until,
            Bound::Unbounded => true,
        };
        let keys = tombstones.keys.lock();
        let passed = keys
            .iter()
            .filter(|(of, key)| *of == keyspace && is_above(key) && is_below(key))
            .count();
        tombstones.passed.fetch_add(passed, Ordering::Relaxed);
        ended = row.is_none();
        after = until;
        row
    }))
}
