//! The engine on disk from format level 4 on: four LSM trees with the table files of `lsm-tree`, and no journal (ADR 0062).
//!
//! A write changes only the memtable. The Raft log is its journal. A flush writes the rows of all keyspaces to tables, and then
//! records the new version of every tree in one file, the [`checkpoint`]. A start goes back to that checkpoint.
//!
//! Reads and writes never wait for a sync. They use a [`view::View`], which [`flush`] and
//! [`compact`] replace when their files are durable.

mod blocks;
mod checkpoint;
mod compact;
mod compactor;
mod empty_ranges;
mod flush;
mod garbage;
mod ingest;
mod levels;
mod memtable;
mod merge;
mod output;
mod plan;
mod reader;
mod state;
mod tables;
mod trees;
mod view;
mod walk;

use std::ops::Bound;
use std::path::Path;
use std::sync::Arc;
use std::thread::JoinHandle;

use bytes::Bytes;

pub(crate) use self::checkpoint::{create, exists};
use self::state::Core;
pub(crate) use self::trees::empty;
use self::trees::{Disk, Trees};
use self::view::Snapshot;
use crate::tree::files::io_error;
use crate::tree::verify;
use crate::{
    Budget, Direction, Engine, EngineError, EngineFile, EngineOptions, EngineSnapshot, FileState,
    IsCold, Keyspace, Sample, ScanIterator, Space, WriteBatch, is_empty_range,
};

/// A larger batch would hold up the caller's thread for more than a fraction of a millisecond.
const INLINE_ROWS_MAX: usize = 256;

/// An [`Engine`] without a journal. Dropping it loses what was not flushed, as a crash does.
pub(crate) struct LsmEngine {
    core: Arc<Core>,
    trees: Arc<Trees>,
    threads: Vec<JoinHandle<()>>,
}

impl LsmEngine {
    /// Opens the trees that [`create`] has made in `directory`, as of their checkpoint.
    ///
    /// # Errors
    /// [`EngineError::Incomplete`] when a file of the checkpoint is missing, truncated or outdated. The files then stay as they are.
    pub(crate) fn open(directory: &Path, options: &EngineOptions) -> Result<Self, EngineError> {
        let core = Arc::new(Core::new(options));
        let trees = Arc::new(Trees::open(directory, options, Disk::of(directory), &core)?);
        let mut engine = Self { core, trees, threads: Vec::new() };
        engine.spawn("engine flush", flush::run)?;
        for keyspaces in compact::keyspaces_of_threads(options.compaction_threads) {
            engine
                .spawn("engine compact", move |core, trees| compact::run(core, trees, keyspaces))?;
        }
        Ok(engine)
    }

    fn spawn(
        &mut self,
        name: &str,
        run: impl FnOnce(&Arc<Core>, &Trees) + Send + 'static,
    ) -> Result<(), EngineError> {
        let (core, trees) = (Arc::clone(&self.core), Arc::clone(&self.trees));
        let run = move || {
            // Otherwise writers would wait for this thread for ever.
            if std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| run(&core, &trees)))
                .is_err()
            {
                core.fail(&"a thread of the engine panicked");
            }
        };
        let thread = std::thread::Builder::new().name(name.to_owned()).spawn(run);
        self.threads.push(thread.map_err(io_error)?);
        Ok(())
    }
}

impl Drop for LsmEngine {
    fn drop(&mut self) {
        self.core.stop();
        self.threads.drain(..).for_each(|thread| drop(thread.join()));
    }
}

impl Engine for LsmEngine {
    fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.core.view().get(keyspace, key, memtable::NEWEST)
    }

    fn snapshot(&self) -> Box<dyn EngineSnapshot> {
        Box::new(Snapshot::of(self.core.view()))
    }

    fn scan(
        &self,
        keyspace: Keyspace,
        lower: Bound<&[u8]>,
        upper: Bound<&[u8]>,
        direction: Direction,
    ) -> ScanIterator<'_> {
        Snapshot::of(self.core.view()).rows(keyspace, lower, upper, direction)
    }

    fn hold(
        &self,
        keyspace: Keyspace,
        lower: Bound<&[u8]>,
        upper: Bound<&[u8]>,
    ) -> ScanIterator<'static> {
        let mut snapshot = Snapshot::of(self.core.view());
        snapshot.narrow_items(&[(lower, upper)]);
        snapshot.rows(keyspace, lower, upper, Direction::Forward)
    }

    fn write(&self, batch: WriteBatch) -> Result<(), EngineError> {
        batch.check()?;
        let pause = self.core.pause(&batch);
        if !pause.is_zero() {
            std::thread::sleep(pause);
        }
        self.core.write(batch)
    }

    fn try_write(&self, batch: WriteBatch) -> Result<Option<WriteBatch>, EngineError> {
        batch.check()?;
        if batch.writes.len() > INLINE_ROWS_MAX || !self.core.pause(&batch).is_zero() {
            return Ok(Some(batch));
        }
        self.core.try_write(batch)
    }

    fn try_ingest(&self, keyspace: Keyspace, rows: &[(Bytes, Bytes)]) -> Result<bool, EngineError> {
        ingest::try_ingest(&self.core, &self.trees, keyspace, rows)
    }

    fn persist(&self) -> Result<(), EngineError> {
        self.core.flush()
    }

    fn persist_paced(&self) -> Result<(), EngineError> {
        self.core.flush_paced()
    }

    fn flushed(&self) -> Option<Box<dyn EngineSnapshot>> {
        Some(Box::new(Snapshot::of(Arc::new(self.core.view().without_memtables()))))
    }

    fn budget(&self) -> &Budget {
        &self.core.budget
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
        // The entries that have made these rows needless must not be less durable than their removal.
        self.core.flush_paced()?;
        self.trees.drop_range(&self.core, keyspace, (lower, upper))
    }

    fn set_space(&self, space: Space) {
        self.core.set_space(space);
    }

    fn is_reclaiming(&self) -> bool {
        self.core.is_reclaiming()
    }

    fn sample(&self, keyspace: Keyspace) -> Result<Vec<Sample>, EngineError> {
        let view = self.core.view();
        let samples = garbage::sample(&view, keyspace)?;
        Ok(samples.into_iter().flat_map(|(_, samples)| samples).collect())
    }

    fn set_cold(&self, is_cold: IsCold) {
        self.core.set_cold(is_cold);
    }

    fn compaction_size_bytes(&self) -> u64 {
        compact::reserve_bytes(&self.core, self.trees.disk.file_bytes)
    }

    fn size_bytes(&self) -> Option<u64> {
        let view = self.core.view();
        Some(
            view.tables.iter().map(|tables| tables.size_bytes()).sum::<u64>()
                + view.unflushed_size_bytes(),
        )
    }

    fn files(&self) -> Vec<EngineFile> {
        let view = self.core.view();
        let of = |keyspace| verify::files(keyspace, view.tables.of(keyspace).iter());
        Keyspace::ALL.into_iter().flat_map(of).collect()
    }

    fn verify(&self, file: EngineFile, pause: &mut dyn FnMut()) -> Result<FileState, EngineError> {
        let view = self.core.view();
        let table =
            view.tables.of(file.keyspace).iter().find(|table| table.id() == file.id).cloned();
        drop(view);
        verify::verify(table, pause)
    }

    fn read_errors(&self) -> u64 {
        verify::read_errors()
    }
}

#[cfg(test)]
mod space_tests;
#[cfg(test)]
mod tests;
