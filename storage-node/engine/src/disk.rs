//! The engine of a volume: fjall below format level 4, the engine without a journal from then on, and the conversion (ADR 0062).
//!
//! Both keep their rows in tables of `lsm-tree`. So the conversion flushes fjall and links its tables into new trees. Renaming their
//! folder is the one step that decides: before it a start finds fjall, and afterwards the trees.

use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};

use crate::Watches;
use crate::fjall::export::{has_store, remove_store};
use crate::lsm::{self, LsmEngine};
use crate::tree::files::io_error;
use crate::{
    Budget, Direction, Engine, EngineError, EngineFile, EngineOptions, EngineSnapshot, FileState,
    FjallEngine, IsCold, Keyspace, Sample, ScanIterator, Space, WriteBatch,
};

const WRITERS_END_WITHIN: Duration = Duration::from_millis(100);

/// Which engine a volume may have.
#[derive(Copy, Clone, Debug, Eq, PartialEq)]
pub enum Journal {
    /// Fjall, which earlier releases can open. A store that is already converted stays so.
    Own,
    /// No journal but the Raft log. A store of fjall is converted.
    Log,
}

/// An [`Engine`] in a directory.
pub struct DiskEngine {
    directory: PathBuf,
    options: EngineOptions,
    /// Once this is set, it serves everything.
    trees: OnceLock<LsmEngine>,
    /// `None` once `trees` is set.
    fjall: RwLock<Option<Arc<FjallEngine>>>,
    /// Fjall's writers share this, and a conversion holds it alone. It tells whether fjall may still be written.
    is_writable: RwLock<bool>,
    space: Mutex<Space>,
    /// The converted store, until its last reader has gone.
    retired: Mutex<Option<Arc<FjallEngine>>>,
    watches: Watches,
}

impl DiskEngine {
    /// Opens the store in `directory`, and makes it when it is missing. After a crash, this recovers it.
    ///
    /// # Errors
    /// [`EngineError::Incomplete`] when the store has lost a file or a part of one; the files then stay as they are.
    /// [`EngineError::Io`] when the directory cannot be read or written.
    pub fn open(
        directory: &Path,
        options: &EngineOptions,
        journal: Journal,
    ) -> Result<Self, EngineError> {
        let engine = Self {
            directory: directory.to_owned(),
            options: options.clone(),
            trees: OnceLock::new(),
            fjall: RwLock::default(),
            is_writable: RwLock::new(true),
            space: Mutex::default(),
            retired: Mutex::default(),
            watches: Watches::default(),
        };
        std::fs::create_dir_all(directory).map_err(io_error)?;
        if let Some(parent) = directory.parent().filter(|parent| !parent.as_os_str().is_empty()) {
            std::fs::File::open(parent).and_then(|parent| parent.sync_all()).map_err(io_error)?;
        }
        if !lsm::exists(directory).map_err(io_error)? {
            if journal == Journal::Own {
                *engine.fjall.write() = Some(Arc::new(FjallEngine::open(directory, options)?));
                return Ok(engine);
            }
            if has_store(directory).map_err(io_error)? {
                export(&FjallEngine::open(directory, options)?, directory)?;
            } else {
                lsm::create(directory, lsm::empty)?;
            }
        }
        engine.open_trees()?;
        remove_store(directory).map_err(io_error)?;
        Ok(engine)
    }

    fn open_trees(&self) -> Result<(), EngineError> {
        let trees = LsmEngine::open(&self.directory, &self.options)?;
        self.trees.get_or_init(|| trees);
        Ok(())
    }

    fn serving(&self) -> Serving<'_> {
        if let Some(trees) = self.trees.get() {
            return Serving::Trees(trees);
        }
        let fjall = self.fjall.read().clone();
        fjall.map_or_else(|| Serving::Trees(self.trees.wait()), Serving::Fjall)
    }

    /// Runs `change` on the engine that serves, but not during a conversion.
    fn change(
        &self,
        change: impl FnOnce(&dyn Engine) -> Result<(), EngineError>,
    ) -> Result<(), EngineError> {
        let is_writable = self.trees.get().is_none().then(|| self.is_writable.read());
        match self.serving() {
            Serving::Fjall(_) if is_writable.as_deref() == Some(&false) => {
                Err(EngineError::Poisoned)
            }
            serving => change(&*serving),
        }
    }

    /// Replaces fjall while it serves. Reads go on, and writes wait for the last flush and for the links.
    /// Returns `false` if fjall is busy with something long, behind which all writers would have to wait.
    fn convert(&self, fjall: &FjallEngine) -> Result<bool, EngineError> {
        fjall.flush()?;
        let Some(mut is_writable) = self.is_writable.try_write_for(WRITERS_END_WITHIN) else {
            return Ok(false);
        };
        if !*is_writable {
            return Err(EngineError::Poisoned);
        }
        let converted = export(fjall, &self.directory).and_then(|()| self.open_trees());
        // If the trees exist, the next start opens them. It would lose what fjall takes from now on.
        *is_writable = matches!(lsm::exists(&self.directory), Ok(false));
        converted.map(|()| true)
    }
}

fn export(fjall: &FjallEngine, directory: &Path) -> Result<(), EngineError> {
    fjall.flush()?;
    lsm::create(directory, |keyspace, folder| fjall.export(keyspace, folder))?;
    tracing::info!("converted the engine; the Raft log is its only journal now");
    Ok(())
}

enum Serving<'a> {
    Trees(&'a LsmEngine),
    Fjall(Arc<FjallEngine>),
}

impl std::ops::Deref for Serving<'_> {
    type Target = dyn Engine;

    fn deref(&self) -> &Self::Target {
        match self {
            Self::Trees(trees) => *trees,
            Self::Fjall(fjall) => &**fjall,
        }
    }
}

/// A snapshot or a scan of fjall. The store's files stay while it exists.
struct Reader<T> {
    inner: T,
    _store: Arc<FjallEngine>,
}

impl Iterator for Reader<ScanIterator<'static>> {
    type Item = Result<(Bytes, Bytes), EngineError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.inner.next()
    }
}

impl EngineSnapshot for Reader<Box<dyn EngineSnapshot>> {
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
        self.inner.scan(keyspace, lower, upper, direction)
    }
}

impl Engine for DiskEngine {
    fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.serving().get(keyspace, key)
    }

    fn snapshot(&self) -> Box<dyn EngineSnapshot> {
        match self.serving() {
            Serving::Trees(trees) => trees.snapshot(),
            Serving::Fjall(store) => Box::new(Reader { inner: store.snapshot(), _store: store }),
        }
    }

    fn scan(
        &self,
        keyspace: Keyspace,
        lower: Bound<&[u8]>,
        upper: Bound<&[u8]>,
        direction: Direction,
    ) -> ScanIterator<'_> {
        match self.serving() {
            Serving::Trees(trees) => trees.scan(keyspace, lower, upper, direction),
            Serving::Fjall(store) => Box::new(Reader {
                inner: store.rows(keyspace, lower, upper, direction),
                _store: store,
            }),
        }
    }

    fn hold(
        &self,
        keyspace: Keyspace,
        lower: Bound<&[u8]>,
        upper: Bound<&[u8]>,
    ) -> ScanIterator<'static> {
        match self.serving() {
            Serving::Trees(trees) => trees.hold(keyspace, lower, upper),
            Serving::Fjall(store) => {
                Box::new(Reader { inner: store.hold(keyspace, lower, upper), _store: store })
            }
        }
    }

    fn write(&self, batch: WriteBatch) -> Result<(), EngineError> {
        let _writing = self.watches.begin().batch(&batch);
        self.change(|engine| engine.write(batch))
    }

    fn try_write(&self, batch: WriteBatch) -> Result<Option<WriteBatch>, EngineError> {
        let Some(writing) = self.watches.try_begin() else { return Ok(Some(batch)) };
        let _writing = writing.batch(&batch);
        if let Some(trees) = self.trees.get() {
            return trees.try_write(batch);
        }
        match self.is_writable.try_read() {
            Some(is_writable) if *is_writable => self.serving().try_write(batch),
            _ => Ok(Some(batch)),
        }
    }

    fn try_ingest(&self, keyspace: Keyspace, rows: &[(Bytes, Bytes)]) -> Result<bool, EngineError> {
        let [first, last] = [rows.first(), rows.last()]
            .map(|row| row.map_or(Bound::Unbounded, |(key, _)| Bound::Included(key.as_ref())));
        let _writing = self.watches.begin().range(keyspace, (first, last));
        self.trees.get().map_or(Ok(false), |trees| trees.try_ingest(keyspace, rows))
    }

    fn persist(&self) -> Result<(), EngineError> {
        self.change(|engine| engine.persist())
    }

    fn persist_paced(&self) -> Result<(), EngineError> {
        self.change(|engine| engine.persist_paced())
    }

    fn write_back(&self) {
        self.serving().write_back();
    }

    fn flushed(&self) -> Option<Box<dyn EngineSnapshot>> {
        self.trees.get()?.flushed()
    }

    fn drop_journal(&self) -> Result<bool, EngineError> {
        let mut retired = self.retired.lock();
        if let Serving::Fjall(fjall) = self.serving() {
            if !self.convert(&fjall)? {
                return Ok(false);
            }
            self.serving().set_space(self.space());
            *retired = self.fjall.write().take();
        }
        if let Some(store) = retired.take_if(|store| Arc::strong_count(store) == 1) {
            drop(store);
        }
        if retired.is_none() {
            remove_store(&self.directory).map_err(io_error)?;
        }
        Ok(retired.is_none())
    }

    fn budget(&self) -> &Budget {
        &self.options.budget
    }

    fn drop_files(
        &self,
        keyspace: Keyspace,
        lower: Bound<&[u8]>,
        upper: Bound<&[u8]>,
    ) -> Result<(), EngineError> {
        let dropped = self.change(|engine| engine.drop_files(keyspace, lower, upper));
        // Only afterwards: this waits for compactions, and a new watch would make all writers wait with it.
        drop(self.watches.begin().range(keyspace, (lower, upper)));
        dropped
    }

    fn set_space(&self, space: Space) {
        *self.space.lock() = space;
        self.serving().set_space(space);
    }

    fn space(&self) -> Space {
        *self.space.lock()
    }

    fn is_reclaiming(&self) -> bool {
        self.serving().is_reclaiming()
    }

    fn sample(&self, keyspace: Keyspace) -> Result<Vec<Sample>, EngineError> {
        self.serving().sample(keyspace)
    }

    fn watches(&self) -> Option<&Watches> {
        Some(&self.watches)
    }

    fn set_cold(&self, is_cold: IsCold) {
        self.serving().set_cold(is_cold);
    }

    fn compaction_size_bytes(&self) -> u64 {
        self.serving().compaction_size_bytes()
    }

    fn size_bytes(&self) -> Option<u64> {
        self.serving().size_bytes()
    }

    fn journal_size_bytes(&self) -> u64 {
        self.serving().journal_size_bytes()
    }

    fn files(&self) -> Vec<EngineFile> {
        self.serving().files()
    }

    fn verify(&self, file: EngineFile, pause: &mut dyn FnMut()) -> Result<FileState, EngineError> {
        self.serving().verify(file, pause)
    }

    fn read_errors(&self) -> u64 {
        self.serving().read_errors()
    }
}

#[cfg(test)]
mod tests;
