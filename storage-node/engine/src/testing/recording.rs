//! An engine for tests that remembers which items and changes it was given, also when they are gone again.
//! It can also lose batches as in a crash, and fail as with a damaged block.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::Watches;
use crate::*;

/// Rows that were put into engines: keyspace, key and value.
pub type Written = Arc<Mutex<BTreeSet<(Keyspace, Bytes, Bytes)>>>;

/// A [`MemoryEngine`] that notes what is put into it. Several may share their notes.
pub struct RecordingEngine {
    inner: MemoryEngine,
    written: Written,
    /// Once this is set, no item can be read by its key.
    pub is_damaged: AtomicBool,
    read_errors: AtomicU64,
}

impl RecordingEngine {
    /// Returns an empty engine that keeps its notes in `written`.
    pub fn new(written: &Written) -> Self {
        Self::of(MemoryEngine::crashable(), written)
    }

    /// As [`MemoryEngine::without_journal`].
    #[must_use]
    pub fn without_journal(self) -> Self {
        Self { inner: self.inner.without_journal(), ..self }
    }

    fn of(inner: MemoryEngine, written: &Written) -> Self {
        let (is_damaged, read_errors) = Default::default();
        Self { inner, written: Arc::clone(written), is_damaged, read_errors }
    }

    /// A copy of what was persisted, which keeps its notes in `written`.
    pub fn copy(&self, written: &Written) -> Self {
        Self::of(self.after_crash(|_| 0).inner, written)
    }

    /// A copy as a crash would leave it. `surviving` chooses how many of the batches since the last persist it has.
    pub fn after_crash(&self, surviving: impl FnOnce(u64) -> u64) -> Self {
        let inner = self.inner.copy();
        let surviving = surviving(inner.unpersisted_batches() as u64);
        inner.crash(usize::try_from(surviving).unwrap_or(usize::MAX));
        Self::of(inner, &self.written)
    }
}

impl Engine for RecordingEngine {
    fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        if keyspace == Keyspace::Items && self.is_damaged.load(Ordering::Relaxed) {
            self.read_errors.fetch_add(1, Ordering::Relaxed);
            return Err(EngineError::Damaged("a wrong checksum".into()));
        }
        self.inner.get(keyspace, key)
    }

    fn read_errors(&self) -> u64 {
        self.read_errors.load(Ordering::Relaxed)
    }

    fn snapshot(&self) -> Box<dyn EngineSnapshot> {
        self.inner.snapshot()
    }

    fn scan(
        &self,
        keyspace: Keyspace,
        lower: Bound<&[u8]>,
        upper: Bound<&[u8]>,
        direction: Direction,
    ) -> ScanIterator<'_> {
        self.inner.scan(keyspace, lower, upper, direction)
    }

    fn write(&self, batch: WriteBatch) -> Result<(), EngineError> {
        let is_noted =
            |write: &&BatchWrite| matches!(write.keyspace, Keyspace::Items | Keyspace::Changes);
        let puts = batch.writes().iter().filter(is_noted);
        self.written.lock().extend(
            puts.filter_map(|put| Some((put.keyspace, put.key.clone(), put.value.clone()?))),
        );
        self.inner.write(batch)
    }

    fn persist(&self) -> Result<(), EngineError> {
        self.inner.persist()
    }

    fn watches(&self) -> Option<&Watches> {
        self.inner.watches()
    }

    fn flushed(&self) -> Option<Box<dyn EngineSnapshot>> {
        self.inner.flushed()
    }
}
