//! The engine on disk below format level 4, on fjall. It has a journal of its own.
//!
//! Fjall has known troubles, and this is how the engine avoids them (ADR 0004):
//! - There are few keyspaces, all fixed, and nobody calls `clear()` (fjall #241).
//! - An idle keyspace keeps sealed journals alive (fjall #288). So a persist seals all memtables once sealed journals pile
//!   up. The size of the journals is bounded and measured.
//! - Fjall syncs a journal before it seals it, so a table file never holds a batch whose journal can still be lost. During
//!   that sync it holds the lock that every write takes, for as long as the disk needs. So the engine syncs the journal often
//!   and through a descriptor of its own before.
//! - Fjall's one worker sends to a bounded queue that only the worker reads. A writer with a full memtable sends a message
//!   there for every batch. Once these fill the queue, the worker stands still for ever (fjall #323). So the engine seals
//!   memtables before they are full, and no writer ever sends that message. [`seal`] keeps flushes from filling the queue.
//! - A read takes a lock that fjall holds while it syncs the new list of table files, after each flush and each compaction. If
//!   the disk hangs, so do reads, and with them the threads that send heartbeats: other nodes then lead. A short sync delays a
//!   heartbeat by as much, far less than an election waits for.
//! - Fjall stops writers while level 0 has too many runs, or while too many memtables wait for a flush. The engine slows
//!   writers down before: [`pace`] watches level 0, and [`keeper`] the flushes.
//! - Fjall syncs a table file only when it is complete, and removes obsolete files while it holds its locks. Either can keep
//!   reads and writes waiting for a second. [`trickle`] syncs files while they grow, and [`trash`] removes them.
//! - Fjall cannot open a store whose creation was interrupted. [`creation`] removes it.
//! - Fjall opens a store that has lost files, and deletes more. [`completeness`] refuses it first, with the help of [`manifest`].

mod completeness;
mod creation;
pub(crate) mod export;
mod folders;
mod journal;
mod keeper;
mod manifest;
mod reclaim;
mod seal;
mod trash;
mod trickle;
mod watch;

use std::fs::File;
use std::io;
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use fjall::{AbstractTree as _, Database, KeyspaceCreateOptions, PersistMode, Readable};
use lsm_tree::Guard as _;
use parking_lot::Mutex;

use self::keeper::Keeper;
use self::reclaim::{Deletions, NO_ROW, Reclaimer};
use self::seal::Sealer;
use self::watch::Watch;
use crate::tree::files::if_found;
use crate::tree::{pace, space, verify};
use crate::{
    Direction, Engine, EngineError, EngineFile, EngineOptions, EngineSnapshot, FileState, Keyspace,
    ScanIterator, WriteBatch, is_empty_range,
};

/// The number of sealed journals above which a persist flushes every memtable, so that the journals can go.
///
/// Fjall seals a journal at 64 MB. A start replays four of them within a few seconds, well within a start-up probe.
const SEALED_JOURNALS_MAX: usize = 4;

/// Bytes of journals on disk above which fjall flushes memtables.
const JOURNALS_SIZE_BYTES_MAX: u64 = 256 << 20;

/// The most bytes that a row takes in a memtable or in the journal beside its key and value.
const ROW_SIZE_BYTES: usize = 128;

/// The size of fjall's buffer for the journal. A batch that fits into it causes no system call.
const JOURNAL_BUFFER_BYTES: u64 = 8 << 10;

/// An [`Engine`] in a directory.
pub struct FjallEngine {
    /// The owners of threads come first, so that these have ended when the database closes.
    keeper: Keeper,
    reclaimer: Reclaimer,
    _watches: [Watch; 3],
    deletions: Arc<Deletions>,
    /// A writer holds this from its look at the memtables until its batch is in them. So does a sync of the journal.
    writing: Arc<Mutex<Sealer>>,
    /// An upper bound of the bytes in the journal's buffer. It changes under `writing`.
    buffered_bytes: AtomicU64,
    memtable_size_bytes_max: u64,
    keyspaces: Keyspaces,
    database: Database,
    directory: PathBuf,
    poisoned: AtomicBool,
}

#[derive(Clone)]
struct Keyspaces([fjall::Keyspace; Keyspace::ALL.len()]);

impl Keyspaces {
    fn of(&self, keyspace: Keyspace) -> &fjall::Keyspace {
        let [system, catalog, items, changes] = &self.0;
        match keyspace {
            Keyspace::System => system,
            Keyspace::Catalog => catalog,
            Keyspace::Items => items,
            Keyspace::Changes => changes,
        }
    }
}

impl FjallEngine {
    /// Opens the store in `directory`, and makes it when it is missing. After a crash, this recovers it.
    ///
    /// # Errors
    /// [`EngineError::Incomplete`] when the store has lost a file or a part of one; the files then stay as they are.
    /// [`EngineError::Io`] when the directory cannot be read or written, or another process has it open.
    pub fn open(directory: &Path, options: &EngineOptions) -> Result<Self, EngineError> {
        prepare(directory)?;
        Self::open_whole(directory, options).map_err(error)
    }

    fn open_whole(directory: &Path, options: &EngineOptions) -> fjall::Result<Self> {
        let database = Database::builder(directory)
            .cache_size(options.cache_size_bytes)
            .max_cached_files(Some(options.open_files_max))
            .max_journaling_size(JOURNALS_SIZE_BYTES_MAX)
            .worker_threads(1)
            // A batch stays in the journal's buffer until a persist, or until the buffer is full. A killed process loses the
            // buffer, and the next start applies these batches again from the log, as after a loss of power.
            .manual_journal_persist(true)
            .open()?;
        // Each keyspace has a memtable of its own, and at most two of them are busy.
        let memtable_size_bytes_max = options.memtable_size_bytes_max / 2;
        let open = |name| {
            let create =
                || KeyspaceCreateOptions::default().max_memtable_size(memtable_size_bytes_max);
            database.keyspace(name, create)
        };
        let keyspaces = Keyspaces([
            open("system")?,
            open("catalog")?,
            open("items")?,
            // This makes the keyspace on a volume of 0.1, which has none.
            open("changes")?,
        ]);
        let deletions = Arc::<Deletions>::default();
        let writing = Arc::<Mutex<Sealer>>::default();
        Ok(Self {
            keeper: Keeper::start(database.clone(), keyspaces.clone())?,
            reclaimer: Reclaimer::start(
                database.clone(),
                keyspaces.clone(),
                Arc::clone(&deletions),
                Arc::clone(&writing),
            )?,
            _watches: [
                trash::start(database.clone(), keyspaces.clone(), directory.to_owned())?,
                trickle::start(database.clone(), keyspaces.clone())?,
                manifest::start(
                    database.clone(),
                    keyspaces.clone(),
                    directory.to_owned(),
                    Arc::clone(&writing),
                )?,
            ],
            deletions,
            writing,
            buffered_bytes: AtomicU64::new(0),
            memtable_size_bytes_max,
            keyspaces,
            database,
            directory: directory.to_owned(),
            poisoned: AtomicBool::new(false),
        })
    }
}

impl FjallEngine {
    /// As [`Engine::scan`], without borrowing the engine.
    pub(crate) fn rows(
        &self,
        keyspace: Keyspace,
        lower: Bound<&[u8]>,
        upper: Bound<&[u8]>,
        direction: Direction,
    ) -> ScanIterator<'static> {
        // Reads from a snapshot, so that it never sees a part of a batch.
        scan(&self.database.snapshot(), self.keyspaces.of(keyspace), lower, upper, direction)
    }

    /// Makes what was written durable in the journal.
    fn sync_journal(&self) -> Result<(), EngineError> {
        self.database.persist(PersistMode::SyncAll).map_err(|cause| {
            self.poisoned.store(true, Ordering::Release);
            error(cause)
        })
    }

    /// Seals the memtable of a keyspace, so that it is flushed.
    fn seal(&self, writing: &mut Sealer, keyspace: Keyspace) -> Result<(), EngineError> {
        writing.seal(&self.database, (keyspace, self.keyspaces.of(keyspace))).map_err(error)?;
        self.deletions.sealed(keyspace);
        self.keeper.sealed();
        Ok(())
    }

    fn overfills(&self, &(keyspace, size): &(Keyspace, u64)) -> bool {
        let held = self.keyspaces.of(keyspace).tree.active_memtable().size();
        held > 0 && held + size > self.memtable_size_bytes_max
    }

    /// How long a batch waits for compactions.
    fn pause(&self, sizes: &[(Keyspace, u64)]) -> Duration {
        let pauses = sizes.iter().map(|(keyspace, size)| {
            let runs = self.keyspaces.of(*keyspace).tree.l0_run_count();
            pace::pause(runs, *size, self.memtable_size_bytes_max)
        });
        pauses.max().unwrap_or_default()
    }

    /// A flush syncs the journal, and holds its lock meanwhile. This misses a running flush whose memtable [`keeper`] has flushed.
    fn is_flushing(&self) -> bool {
        self.database.outstanding_flushes() > 0
            || self.keyspaces.0.iter().any(|keyspace| keyspace.tree.sealed_memtable_count() > 0)
    }

    /// The bytes in the journal's buffer after a batch, if it fits.
    fn buffered_after(&self, sizes: &[(Keyspace, u64)]) -> Option<u64> {
        let added: u64 = sizes.iter().map(|(_, size)| size).sum();
        Some(self.buffered_bytes.load(Ordering::Relaxed) + added)
            .filter(|bytes| *bytes <= JOURNAL_BUFFER_BYTES)
    }

    fn check(&self, batch: &WriteBatch) -> Result<(), EngineError> {
        batch.check()?;
        if self.poisoned.load(Ordering::Acquire) { Err(EngineError::Poisoned) } else { Ok(()) }
    }

    /// A batch that does not fit into the journal's buffer leaves it empty.
    fn commit(
        &self,
        _writing: &mut Sealer,
        batch: WriteBatch,
        sizes: &[(Keyspace, u64)],
    ) -> Result<(), EngineError> {
        let buffered = self.buffered_after(sizes);
        self.buffered_bytes.store(buffered.unwrap_or(0), Ordering::Relaxed);
        let mut writes =
            self.database.batch().durability(buffered.is_none().then_some(PersistMode::Buffer));
        for write in batch.writes {
            let keyspace = self.keyspaces.of(write.keyspace);
            match write.value {
                Some(value) => writes.insert(keyspace, write.key, value),
                None => {
                    self.deletions.add(write.keyspace);
                    writes.remove(keyspace, write.key);
                }
            }
        }
        writes.commit().map_err(error)
    }

    /// Seals the memtables that a batch would overfill.
    fn make_space(
        &self,
        writing: &mut Sealer,
        sizes: &[(Keyspace, u64)],
    ) -> Result<(), EngineError> {
        for (keyspace, _) in sizes.iter().filter(|size| self.overfills(size)) {
            self.keeper.wait_for_flushes(*keyspace)?;
            self.sync_journal()?;
            self.seal(writing, *keyspace)?;
        }
        Ok(())
    }
}

/// Converts an error of fjall, and counts it if damage may be its cause.
fn error(cause: fjall::Error) -> EngineError {
    match cause {
        fjall::Error::Storage(cause) => verify::error(cause),
        // Fjall's worker poisons the engine when a compaction meets damage, and tells nobody why.
        fjall::Error::Poisoned => {
            verify::suspect();
            EngineError::Poisoned
        }
        cause => EngineError::Io(Box::new(cause)),
    }
}

/// Checks an existing store, and removes what a crash has left in it.
fn prepare(directory: &Path) -> Result<(), EngineError> {
    let failed = |cause: io::Error| error(cause.into());
    let entries = if_found(std::fs::read_dir(directory)).map_err(failed)?;
    if entries.is_none_or(|mut entries| entries.next().is_none()) {
        return Ok(());
    }
    // Fjall does not open a store without this file, which has no contents.
    let lock = File::options().append(true).create(true).open(directory.join("lock"));
    let lock = lock.map_err(failed)?;
    lock.try_lock().map_err(|cause| failed(cause.into()))?;
    let prepared = completeness::check(directory).and_then(|found| {
        match found {
            Some((path, summary)) => journal::cut_interrupted_end(&path, &summary),
            None => creation::undo_if_interrupted(directory),
        }
        .map_err(failed)
    });
    // Also after a refusal: a child process that another thread is starting shares the lock until its `exec`.
    lock.unlock().map_err(failed)?;
    prepared
}

/// The most bytes that a batch adds to the memtable of each keyspace.
fn sizes(batch: &WriteBatch) -> Vec<(Keyspace, u64)> {
    let mut sizes = Vec::with_capacity(Keyspace::ALL.len());
    for keyspace in Keyspace::ALL {
        let of_keyspace = batch.writes.iter().filter(|row| row.keyspace == keyspace);
        let size = of_keyspace
            .map(|row| row.key.len() + row.value.as_ref().map_or(0, Bytes::len) + ROW_SIZE_BYTES)
            .sum::<usize>();
        if size > 0 {
            sizes.push((keyspace, size as u64));
        }
    }
    sizes
}

impl Engine for FjallEngine {
    fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        let value = self.keyspaces.of(keyspace).get(key).map_err(error)?;
        Ok(value.map(Bytes::from))
    }

    fn snapshot(&self) -> Box<dyn EngineSnapshot> {
        Box::new(FjallSnapshot {
            snapshot: self.database.snapshot(),
            keyspaces: self.keyspaces.clone(),
        })
    }

    fn scan(
        &self,
        keyspace: Keyspace,
        lower: Bound<&[u8]>,
        upper: Bound<&[u8]>,
        direction: Direction,
    ) -> ScanIterator<'_> {
        self.rows(keyspace, lower, upper, direction)
    }

    fn hold(
        &self,
        keyspace: Keyspace,
        lower: Bound<&[u8]>,
        upper: Bound<&[u8]>,
    ) -> ScanIterator<'static> {
        if is_empty_range(lower, upper) {
            return Box::new(std::iter::empty());
        }
        // The snapshot ends with this call, and compactions may then drop what it shows. But they write new files, and the iterator has
        // the old ones.
        let snapshot = self.database.snapshot();
        let tree = &self.keyspaces.of(keyspace).tree;
        let rows = tree.range::<&[u8], _>((lower, upper), snapshot.seqno(), None);
        up_to_error(rows.map(|row| {
            let (key, value) = row.into_inner().map_err(|cause| error(cause.into()))?;
            Ok((Bytes::from(key), Bytes::from(value)))
        }))
    }

    fn write(&self, batch: WriteBatch) -> Result<(), EngineError> {
        self.check(&batch)?;
        let sizes = sizes(&batch);
        let pause = self.pause(&sizes);
        if !pause.is_zero() {
            std::thread::sleep(pause);
        }
        let mut writing = self.writing.lock();
        self.make_space(&mut writing, &sizes)?;
        self.commit(&mut writing, batch, &sizes)
    }

    fn try_write(&self, batch: WriteBatch) -> Result<Option<WriteBatch>, EngineError> {
        self.check(&batch)?;
        let sizes = sizes(&batch);
        let Some(mut writing) = self.writing.try_lock() else { return Ok(Some(batch)) };
        if self.buffered_after(&sizes).is_none()
            || self.is_flushing()
            || !self.pause(&sizes).is_zero()
            || sizes.iter().any(|size| self.overfills(size))
        {
            return Ok(Some(batch));
        }
        self.commit(&mut writing, batch, &sizes).map(|()| None)
    }

    fn persist(&self) -> Result<(), EngineError> {
        if self.poisoned.load(Ordering::Acquire) {
            return Err(EngineError::Poisoned);
        }
        self.write_back();
        let mut writing = self.writing.lock();
        self.sync_journal()?;
        if self.database.journal_count() > SEALED_JOURNALS_MAX {
            for keyspace in Keyspace::ALL {
                self.seal(&mut writing, keyspace)?;
            }
        }
        Ok(())
    }

    fn write_back(&self) {
        // An error of the disk is not lost: the kernel reports it to every open descriptor, and fjall has one.
        let synced = newest_journal(&self.directory).and_then(|path| File::open(path)?.sync_data());
        if let Err(error) = synced {
            tracing::debug!(%error, "the engine's journal was not written back ahead of a persist");
        }
    }

    fn drop_files(
        &self,
        keyspace: Keyspace,
        lower: Bound<&[u8]>,
        upper: Bound<&[u8]>,
    ) -> Result<(), EngineError> {
        if is_empty_range(lower, upper) {
            return Ok(());
        }
        // The rows in memory go to a new file, together with one more write whose key lies before every row.
        let mut newest = WriteBatch::new();
        newest.delete(keyspace, NO_ROW);
        self.write(newest)?;
        {
            let mut writing = self.writing.lock();
            self.sync_journal()?;
            self.seal(&mut writing, keyspace)?;
        }
        self.keeper.wait_until_flushed(keyspace)?;
        reclaim::drop_files(self.keyspaces.of(keyspace), lower, upper)?;
        reclaim::settle(&self.database, &self.keyspaces, &self.writing)
    }

    fn set_space(&self, space: crate::Space) {
        let is_short = space == crate::Space::Short;
        self.reclaimer.set_short(is_short);
    }

    fn compaction_size_bytes(&self) -> u64 {
        let sizes = Keyspace::ALL.map(|keyspace| {
            let version = self.keyspaces.of(keyspace).tree.current_version();
            let levels: Vec<u64> = version.iter_levels().map(|level| level.size()).collect();
            space::compaction_size_bytes(&levels)
        });
        // Fjall's worker runs one compaction at a time.
        sizes.into_iter().max().unwrap_or_default()
    }

    fn journal_size_bytes(&self) -> u64 {
        self.database.journal_disk_space().unwrap_or(0)
    }

    fn files(&self) -> Vec<EngineFile> {
        let of = |keyspace| {
            verify::files(
                keyspace,
                self.keyspaces.of(keyspace).tree.current_version().iter_tables(),
            )
        };
        Keyspace::ALL.into_iter().flat_map(of).collect()
    }

    fn verify(&self, file: EngineFile, pause: &mut dyn FnMut()) -> Result<FileState, EngineError> {
        let version = self.keyspaces.of(file.keyspace).tree.current_version();
        let table = version.iter_tables().find(|table| table.id() == file.id).cloned();
        drop(version);
        verify::verify(table, pause)
    }

    fn read_errors(&self) -> u64 {
        verify::read_errors()
    }
}

struct FjallSnapshot {
    snapshot: fjall::Snapshot,
    keyspaces: Keyspaces,
}

impl EngineSnapshot for FjallSnapshot {
    fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        let value = self.snapshot.get(self.keyspaces.of(keyspace), key).map_err(error)?;
        Ok(value.map(Bytes::from))
    }

    fn scan(
        &self,
        keyspace: Keyspace,
        lower: Bound<&[u8]>,
        upper: Bound<&[u8]>,
        direction: Direction,
    ) -> ScanIterator<'_> {
        scan(&self.snapshot, self.keyspaces.of(keyspace), lower, upper, direction)
    }
}

fn scan<'a>(
    snapshot: &fjall::Snapshot,
    keyspace: &fjall::Keyspace,
    lower: Bound<&[u8]>,
    upper: Bound<&[u8]>,
    direction: Direction,
) -> ScanIterator<'a> {
    if is_empty_range(lower, upper) {
        return Box::new(std::iter::empty());
    }
    let range = snapshot.range::<&[u8], _>(keyspace, (lower, upper));
    let row = |guard: fjall::Guard| {
        let (key, value) = guard.into_inner().map_err(error)?;
        Ok((Bytes::from(key), Bytes::from(value)))
    };
    match direction {
        Direction::Forward => up_to_error(range.map(row)),
        Direction::Backward => up_to_error(range.rev().map(row)),
    }
}

/// Ends a scan with its first error. Fjall would go on without the file that has failed, and show older versions of its rows.
fn up_to_error<'a>(
    mut rows: impl Iterator<Item = Result<(Bytes, Bytes), EngineError>> + Send + 'a,
) -> ScanIterator<'a> {
    let mut has_failed = false;
    Box::new(std::iter::from_fn(move || {
        let row = if has_failed { None } else { rows.next() }?;
        has_failed = row.is_err();
        Some(row)
    }))
}

/// The journal to which fjall writes.
fn newest_journal(directory: &Path) -> io::Result<PathBuf> {
    let newest = journals(directory)?.into_iter().max().ok_or(io::ErrorKind::NotFound)?;
    Ok(journal_path(directory, newest))
}

/// The numbers of all journals, in no order.
fn journals(directory: &Path) -> io::Result<Vec<u64>> {
    let mut numbers = Vec::new();
    for entry in std::fs::read_dir(directory)? {
        let name = entry?.file_name();
        let number = name.to_str().and_then(|name| name.strip_suffix(".jnl"));
        numbers.extend(number.and_then(|number| number.parse::<u64>().ok()));
    }
    Ok(numbers)
}

fn journal_path(directory: &Path, number: u64) -> PathBuf {
    directory.join(format!("{number}.jnl"))
}

#[cfg(test)]
mod tests;
