//! Keys and bytes: the one embedded store of a node, behind a small trait.
//!
//! An engine knows nothing of tables, groups or logs.
//! It has a few fixed keyspaces, each an ordered map from bytes to bytes, and writes batches to them atomically.
//! A write is *not* durable when [`Engine::write`] returns. The Raft log makes it durable, and [`Engine::persist`] moves the
//! point from which a start replays the log.
//!
//! There are two engines: [`DiskEngine`], and [`MemoryEngine`], which is deterministic and which a test can set back to its last
//! persist. Below format level 4 the one on disk is [`FjallEngine`], which has a journal of its own.
//!
//! Invariant: after a failed [`Engine::persist`] the engine refuses every write until it is opened again, because the
//! operating system may have dropped the pages that it could not write (ADR 0004).

mod budget;
mod disk;
mod disk_queue;
mod each;
mod files;
mod fjall;
mod lsm;
mod memory;
mod shrink;
mod tree;
mod waits;
mod watch;

use std::ops::Bound;
use std::path::PathBuf;

use bytes::Bytes;
pub use stator_types::{KEY_SIZE_BYTES_MAX, Keyspace};

pub use self::budget::Budget;
pub use self::disk::{DiskEngine, Journal};
pub use self::disk_queue::Reader;
pub use self::files::{EngineFile, FileState};
pub use self::fjall::FjallEngine;
pub use self::memory::MemoryEngine;
pub use self::shrink::shrink_removed;
pub use self::waits::{get_items, prefetch_items};
pub use self::watch::{Watch, Watches};

/// The settings of an engine on disk: its memory limits, and the budget for its background work.
#[derive(Clone, Debug)]
pub struct EngineOptions {
    /// Bytes of the block cache shared by all keyspaces.
    pub cache_size_bytes: u64,
    /// The most bytes of rows that are written before a flush begins. Each flush begins at a random size from half of this on.
    pub memtable_size_bytes_max: u64,
    /// The threads that compact, 1 to 3. Each keyspace belongs to one of them.
    pub compaction_threads: u32,
    /// The most table files that stay open for reads.
    pub open_files_max: usize,
    /// A random number that differs between nodes.
    pub seed: u64,
    /// Paces flushes and compactions.
    pub budget: Budget,
}

impl EngineOptions {
    /// Returns the memory of the full cache, the active memtable and two that wait for their flush.
    #[must_use]
    pub fn memory_bytes(&self) -> u64 {
        self.cache_size_bytes + 3 * self.memtable_size_bytes_max
    }
}

/// Tells whether a key of [`Keyspace::Items`] is rarely read, see [`Engine::set_cold`].
pub type IsCold = std::sync::Arc<dyn Fn(&[u8]) -> bool + Send + Sync>;

impl Default for EngineOptions {
    /// Fits a pod of 512 MiB.
    fn default() -> Self {
        Self {
            cache_size_bytes: 64 << 20,
            memtable_size_bytes_max: 32 << 20,
            compaction_threads: 1,
            open_files_max: 128,
            seed: 0,
            budget: Budget::default(),
        }
    }
}

/// One row of [`Engine::sample`].
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Sample {
    /// The key of the row.
    pub key: Bytes,
    /// The bytes on disk that the row stands for.
    pub size_bytes: u64,
    /// Whether the row was deleted or overwritten, so that a compaction will remove it.
    pub is_garbage: bool,
}

/// The order in which a scan yields its keys.
#[derive(Copy, Clone, Debug, Eq, PartialEq)]
pub enum Direction {
    /// Ascending key order.
    Forward,
    /// Descending key order.
    Backward,
}

/// One put or delete of a batch.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct BatchWrite {
    /// The keyspace that has the key.
    pub keyspace: Keyspace,
    /// Never empty, and at most [`KEY_SIZE_BYTES_MAX`] bytes.
    pub key: Bytes,
    /// The new value, or `None` to delete the key.
    pub value: Option<Bytes>,
}

/// Puts and deletes that take effect together or not at all. If a key is written twice, the later write counts.
#[derive(Clone, Debug, Default)]
pub struct WriteBatch {
    writes: Vec<BatchWrite>,
}

impl WriteBatch {
    /// The most rows that [`Self::deleting`] takes.
    pub const DELETED_ROWS_MAX: usize = 1_000;
    /// [`Self::deleting`] stops after it has read this many bytes, so that a step of a removal stays short with large items.
    const DELETED_BYTES_MAX: usize = 256 << 10;

    /// Returns an empty batch.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns a batch that deletes the next few `rows` of a scan. It is empty once the scan has ended.
    ///
    /// # Errors
    /// The scan's.
    pub fn deleting(
        keyspace: Keyspace,
        rows: impl Iterator<Item = Result<(Bytes, Bytes), EngineError>>,
    ) -> Result<Self, EngineError> {
        let (mut batch, mut read_bytes) = (Self::new(), 0);
        for row in rows.take(Self::DELETED_ROWS_MAX) {
            let (key, value) = row?;
            // A scanned key shares the allocation of its block. Without a copy, the tombstone would keep the values in memory.
            batch.delete(keyspace, Bytes::copy_from_slice(&key));
            read_bytes += key.len() + value.len();
            if read_bytes >= Self::DELETED_BYTES_MAX {
                break;
            }
        }
        Ok(batch)
    }

    /// Reserves capacity for `writes` more writes.
    pub fn reserve(&mut self, writes: usize) {
        self.writes.reserve(writes);
    }

    /// Adds a write that sets `key` to `value`, whether or not the key exists.
    pub fn put(&mut self, keyspace: Keyspace, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        self.writes.push(BatchWrite { keyspace, key: key.into(), value: Some(value.into()) });
    }

    /// Removes `key`; removing an absent key is not an error.
    pub fn delete(&mut self, keyspace: Keyspace, key: impl Into<Bytes>) {
        self.writes.push(BatchWrite { keyspace, key: key.into(), value: None });
    }

    /// The writes in the order they were added.
    #[must_use]
    pub fn writes(&self) -> &[BatchWrite] {
        &self.writes
    }

    /// Whether nothing was added.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    /// Checks the keys before anything is written, so that a bad key leaves the engine as it was.
    fn check(&self) -> Result<(), EngineError> {
        for write in &self.writes {
            check_key(&write.key)?;
        }
        Ok(())
    }
}

fn check_key(key: &[u8]) -> Result<(), EngineError> {
    if key.is_empty() || key.len() > KEY_SIZE_BYTES_MAX {
        return Err(EngineError::KeySize { size_bytes: key.len() });
    }
    Ok(())
}

/// The iterator of a scan: pairs of key and value, or the error at which it stopped.
pub type ScanIterator<'a> =
    Box<dyn Iterator<Item = Result<(Bytes, Bytes), EngineError>> + Send + 'a>;

/// One step of [`EngineSnapshot::walk_items`].
#[derive(Debug)]
pub enum Step {
    /// A key and its value.
    Row(Bytes, Bytes),
    /// The step has passed only deleted rows. The caller should yield before the next one.
    Skipped,
}

/// The steps of a walk, or the error at which it stopped.
pub type Steps<'a> = Box<dyn Iterator<Item = Result<Step, EngineError>> + Send + 'a>;

/// How much free space the engine's disk has.
#[derive(Copy, Clone, Debug, Default, Eq, PartialEq)]
pub enum Space {
    /// Background work keeps to its budget.
    #[default]
    Ample,
    /// Little is free beyond the disk reserve. The engine tolerates less garbage, and removes it without pauses.
    Tight,
    /// Less than the reserve is free. The engine removes nearly all garbage.
    Short,
}

/// An embedded store of a few ordered maps.
///
/// All methods may block on disk. From format level 4 on, a read that waits for the disk first hands the runtime's other tasks to
/// another thread (ADR 0086). Callers on an async runtime keep the work between two awaits small.
pub trait Engine: Send + Sync + 'static {
    /// The newest value of `key`.
    ///
    /// # Errors
    /// [`EngineError::Io`] when the store cannot be read.
    fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Bytes>, EngineError>;

    /// A view of all keyspaces at one moment between two batches.
    ///
    /// While it exists, the engine cannot free the space of what was replaced. So drop it as soon as you have read it.
    fn snapshot(&self) -> Box<dyn EngineSnapshot>;

    /// The pairs between two bounds, each no older than the call.
    /// Bounds that cross each other yield nothing.
    fn scan(
        &self,
        keyspace: Keyspace,
        lower: Bound<&[u8]>,
        upper: Bound<&[u8]>,
        direction: Direction,
    ) -> ScanIterator<'_>;

    /// The pairs between two bounds as they are now, in ascending order, for somebody who reads them over minutes or hours.
    ///
    /// Unlike a snapshot, this does not keep the engine from removing old versions, which would slow down everybody who reads keys that
    /// often change. Instead, files stay on the disk although compactions have replaced them, and memtables stay in memory. At the worst,
    /// that is as much as the files that overlap the range have now.
    fn hold(
        &self,
        keyspace: Keyspace,
        lower: Bound<&[u8]>,
        upper: Bound<&[u8]>,
    ) -> ScanIterator<'static> {
        // An engine in memory shares its values with these rows.
        let snapshot = self.snapshot();
        let rows: Vec<_> = snapshot.scan(keyspace, lower, upper, Direction::Forward).collect();
        Box::new(rows.into_iter())
    }

    /// Applies a batch atomically. Visible to readers on return, durable only after [`Engine::persist`].
    ///
    /// # Errors
    /// [`EngineError::Poisoned`] after a failed persist; [`EngineError::KeySize`] for a key that is empty or too long, and then
    /// nothing is written; [`EngineError::Io`] when the store cannot be written.
    fn write(&self, batch: WriteBatch) -> Result<(), EngineError>;

    /// As [`Engine::write`], if that needs neither the disk nor a wait. Otherwise it writes nothing, and returns the batch.
    ///
    /// # Errors
    /// As [`Engine::write`].
    fn try_write(&self, batch: WriteBatch) -> Result<Option<WriteBatch>, EngineError> {
        Ok(Some(batch))
    }

    /// Writes `rows` straight to a table file, which saves the memtable and most of a compaction. Nobody else may write keys in their
    /// range meanwhile. Unlike a batch, the rows may become durable before earlier writes.
    ///
    /// Returns `false`, and writes nothing, if the engine cannot take them this way. Use [`Engine::write`] then.
    ///
    /// # Errors
    /// As [`Engine::write`].
    fn try_ingest(
        &self,
        _keyspace: Keyspace,
        _rows: &[(Bytes, Bytes)],
    ) -> Result<bool, EngineError> {
        Ok(false)
    }

    /// Makes everything written before the call durable. Without a journal that takes a flush, so call it rarely then.
    ///
    /// # Errors
    /// Any error poisons the engine: it refuses all later writes and persists.
    fn persist(&self) -> Result<(), EngineError>;

    /// As [`Engine::persist`], within the [`Budget`]. It may take seconds longer, so use it where no request waits.
    ///
    /// # Errors
    /// As [`Engine::persist`].
    fn persist_paced(&self) -> Result<(), EngineError> {
        self.persist()
    }

    /// Takes work off the next [`Engine::persist`], which may hold writers up while it syncs. Call this often while somebody
    /// writes to the engine. It promises nothing about what is durable, and an error here shows in the next persist, too.
    fn write_back(&self) {}

    /// For an engine without a journal, a view of what a crash cannot undo. Such an engine flushes by itself as it fills.
    fn flushed(&self) -> Option<Box<dyn EngineSnapshot>> {
        None
    }

    /// Converts an engine that has a journal into one without. Earlier releases cannot open it afterwards.
    ///
    /// Returns `false` if it has to wait, for example for readers of the old files. Call it again then.
    ///
    /// # Errors
    /// [`EngineError::Io`] when the store cannot be written. A later call may succeed.
    fn drop_journal(&self) -> Result<bool, EngineError> {
        Ok(true)
    }

    /// Returns the budget that the engine's flushes and compactions share with the node's other background work.
    fn budget(&self) -> &Budget {
        &budget::UNLIMITED
    }

    /// Removes the files whose rows all lie between two bounds, which frees their space without a compaction.
    ///
    /// For rows that nobody reads any more: rows in other files stay, and some rows that were deleted before may show again.
    /// Delete these afterwards. Blocks until the running compactions have ended.
    ///
    /// # Errors
    /// [`EngineError::Io`] when the store cannot be written.
    fn drop_files(
        &self,
        _keyspace: Keyspace,
        _lower: Bound<&[u8]>,
        _upper: Bound<&[u8]>,
    ) -> Result<(), EngineError> {
        Ok(())
    }

    /// Returns where to watch ranges of items. `None` if this engine does not report its writes.
    fn watches(&self) -> Option<&Watches> {
        None
    }

    /// Names the items that are rarely read, so that they do not push others out of the cache. A scan goes by its lower bound.
    fn set_cold(&self, _is_cold: IsCold) {}

    /// Tells the engine how urgent it is to free the space of deleted and overwritten rows.
    fn set_space(&self, _space: Space) {}

    /// Returns what [`Engine::set_space`] has last said.
    fn space(&self) -> Space {
        Space::Ample
    }

    /// Whether compactions are freeing the space of deleted and overwritten rows, because these have exceeded their limit.
    fn is_reclaiming(&self) -> bool {
        false
    }

    /// Returns a random sample of the rows in the table files of `keyspace`, weighted by their size on disk.
    ///
    /// Its cost does not depend on the size of the keyspace. It is empty if the engine cannot sample its files.
    ///
    /// # Errors
    /// [`EngineError::Io`] when the store cannot be read.
    fn sample(&self, _keyspace: Keyspace) -> Result<Vec<Sample>, EngineError> {
        Ok(Vec::new())
    }

    /// About how many bytes the next compactions may write before they remove anything.
    fn compaction_size_bytes(&self) -> u64 {
        0
    }

    /// Returns the bytes of all table files and memtables, if the engine knows them.
    fn size_bytes(&self) -> Option<u64> {
        None
    }

    /// Bytes of the engine's own journals on disk, for the metric; 0 where there is none.
    fn journal_size_bytes(&self) -> u64 {
        0
    }

    /// The files that hold rows now, by keyspace and id.
    fn files(&self) -> Vec<EngineFile> {
        Vec::new()
    }

    /// Reads a file from the disk, past all caches, and compares it with its checksum. Calls `pause` after each mebibyte.
    ///
    /// # Errors
    /// [`EngineError::Io`] for an error that says nothing about the file.
    fn verify(
        &self,
        _file: EngineFile,
        _pause: &mut dyn FnMut(),
    ) -> Result<FileState, EngineError> {
        Ok(FileState::Whole)
    }

    /// Counts the errors that a damaged file may have caused. [`Engine::verify`] tells whether there is one.
    fn read_errors(&self) -> u64 {
        0
    }
}

/// A consistent view of an [`Engine`], see [`Engine::snapshot`].
pub trait EngineSnapshot: Send + Sync {
    /// The value of `key` in this view.
    ///
    /// # Errors
    /// [`EngineError::Io`] when the store cannot be read.
    fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Bytes>, EngineError>;

    /// The pairs of this view between two bounds; bounds that cross each other yield nothing.
    fn scan(
        &self,
        keyspace: Keyspace,
        lower: Bound<&[u8]>,
        upper: Bound<&[u8]>,
        direction: Direction,
    ) -> ScanIterator<'_>;

    /// As [`Self::scan`] of [`Keyspace::Items`], for a request. Each step does bounded work, however many deleted rows it meets.
    /// The engine remembers long ranges of deleted rows, so that the next walk jumps over them.
    fn walk_items(
        &self,
        lower: Bound<&[u8]>,
        upper: Bound<&[u8]>,
        direction: Direction,
    ) -> Steps<'_> {
        let rows = self.scan(Keyspace::Items, lower, upper, direction);
        Box::new(rows.map(|row| row.map(|(key, value)| Step::Row(key, value))))
    }

    /// Promises to read only the rows of [`Keyspace::Items`] in `ranges` from now on, and each only once.
    /// The view then releases the other files of that keyspace, and its reads bypass the main cache.
    fn narrow_items(&mut self, _ranges: &[KeyBounds<'_>]) {}
}

/// The lower and the upper bound of a range of keys.
pub type KeyBounds<'a> = (Bound<&'a [u8]>, Bound<&'a [u8]>);

/// Why an engine refused.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum EngineError {
    /// An earlier persist failed, so nothing may be written until the engine is opened again.
    #[error("the engine refuses writes after a failed persist")]
    Poisoned,
    /// The key is empty or longer than [`KEY_SIZE_BYTES_MAX`].
    #[error("an engine key has 1 to 65535 bytes, not {size_bytes}")]
    KeySize {
        /// The length of the refused key.
        size_bytes: usize,
    },
    /// Stored bytes are not what was written.
    #[error("a file of the engine is damaged: {0}")]
    Damaged(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// A file is missing, truncated or outdated, so the engine lacks rows that it had persisted.
    #[error("the file {path} {problem}")]
    Incomplete {
        /// The file at fault.
        path: PathBuf,
        /// What is wrong with the file, in words that follow its path in the message.
        problem: &'static str,
    },
    /// The store failed to read or write.
    #[error("engine: {0}")]
    Io(#[source] Box<dyn std::error::Error + Send + Sync>),
}

/// Whether no key can lie between two bounds. Ordered maps of the standard library panic for such bounds.
fn is_empty_range(lower: Bound<&[u8]>, upper: Bound<&[u8]>) -> bool {
    match (lower, upper) {
        (Bound::Unbounded, _) | (_, Bound::Unbounded) => false,
        (Bound::Included(low), Bound::Included(high)) => low > high,
        (Bound::Included(low) | Bound::Excluded(low), Bound::Excluded(high))
        | (Bound::Excluded(low), Bound::Included(high)) => low >= high,
    }
}

#[cfg(test)]
mod fixtures;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
