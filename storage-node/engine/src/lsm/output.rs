//! Writes the tables of a flush, an ingestion or a compaction, in small steps, each with a sync and a pause.
//!
//! lsm-tree syncs a table only when it is complete. The disk would get up to 64 MiB at once, and the log's syncs would wait behind them.

use std::fs::{self, File};
use std::io;
use std::path::PathBuf;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use lsm_tree::config::BloomConstructionPolicy::{BitsPerKey, FalsePositiveRate};
use lsm_tree::table::Writer;
use lsm_tree::{CompressionType, InternalValue, Table};
use tokio::time::Instant;

use super::state::{Core, Urgency, Work};
use super::trees::Trees;
use crate::tree::files::{io_error, table_path};
use crate::tree::verify::error;
use crate::tree::version::Entry;
use crate::{EngineError, Keyspace};

/// The work between two pauses: a few hundred microseconds. A row counts as `ROW_BYTES` beside its key and value.
const STEP_BYTES: u64 = 256 << 10;
const ROW_BYTES: usize = 256;
/// The growth of a file between two syncs: about a millisecond of disk time. Work that does not pause syncs less often.
const SYNC_BYTES: u64 = 192 << 10;
const SYNC_BYTES_UNPACED: u64 = 2 << 20;
/// The longest pause after a step of an ingestion. Its replica cannot serve meanwhile, so other work pays for the rest of the budget.
const INGESTION_PAUSE_MAX: Duration = Duration::from_millis(2);

/// New tables for one run. Dropping it before [`Output::finish`] removes their files.
pub(super) struct Output<'a> {
    core: &'a Core,
    trees: &'a Trees,
    keyspace: Keyspace,
    work: Work,
    open: Option<OpenTable>,
    finished: Vec<Entry>,
    paths: Vec<PathBuf>,
    sync_bytes: u64,
    step_bytes: usize,
    step_began: Instant,
}

struct OpenTable {
    writer: Writer,
    /// A second handle of the writer's file.
    file: File,
    /// The length of the file at the last look, and at the last sync.
    length_bytes: u64,
    synced_bytes: u64,
}

impl<'a> Output<'a> {
    pub(super) fn new(core: &'a Core, trees: &'a Trees, keyspace: Keyspace, work: Work) -> Self {
        Self {
            core,
            trees,
            keyspace,
            work,
            open: None,
            finished: Vec::new(),
            paths: Vec::new(),
            sync_bytes: SYNC_BYTES,
            step_bytes: 0,
            step_began: Instant::now(),
        }
    }

    /// Appends a row, whose key must be greater than all earlier ones.
    pub(super) fn write(&mut self, row: InternalValue) -> Result<(), EngineError> {
        let bytes = row.key.user_key.len() + row.value.len();
        if self.open.is_none() {
            self.open = Some(self.begin_table()?);
        }
        self.open.as_mut().expect("a table is open").writer.write(row).map_err(error)?;
        self.count(bytes)
    }

    /// Counts the work for a row of `bytes`, and pauses at the end of a step.
    ///
    /// # Errors
    /// When the engine stops or has failed, and when the disk does not take the file.
    pub(super) fn count(&mut self, bytes: usize) -> Result<(), EngineError> {
        self.step_bytes += bytes + ROW_BYTES;
        if (self.step_bytes as u64) < STEP_BYTES.min(self.trees.disk.file_bytes / 16) {
            return Ok(());
        }
        let worked = self.step_began.elapsed();
        let mut pause = self.core.budget.spend(worked, self.sync()?);
        let is_ingestion = matches!(self.work, Work::Ingestion);
        if is_ingestion {
            pause = pause.min(INGESTION_PAUSE_MAX);
        }
        self.sync_bytes = match self.core.pause_work(self.work, pause) {
            Urgency::Abort => return Err(io_error(io::ErrorKind::Interrupted.into())),
            Urgency::Low if !pause.is_zero() && !is_ingestion => SYNC_BYTES,
            Urgency::Low | Urgency::High => SYNC_BYTES_UNPACED,
        };
        (self.step_bytes, self.step_began) = (0, Instant::now());
        Ok(())
    }

    /// Returns the tables, which are durable and belong to no tree yet.
    pub(super) fn finish(mut self) -> Result<Vec<Table>, EngineError> {
        self.end_table()?;
        let open =
            |entry: &Entry| self.trees.open_table(self.keyspace, *entry, !self.is_compaction());
        let tables = self.finished.iter().map(open).collect::<Result<_, _>>()?;
        self.paths.clear();
        Ok(tables)
    }

    fn is_compaction(&self) -> bool {
        matches!(self.work, Work::Compaction)
    }

    fn check_disk_space(&self) -> Result<(), EngineError> {
        if self.is_compaction() && self.trees.disk.usable_bytes(self.core) == 0 {
            return Err(io_error(io::ErrorKind::StorageFull.into()));
        }
        Ok(())
    }

    fn begin_table(&mut self) -> Result<OpenTable, EngineError> {
        self.check_disk_space()?;
        let id = self.trees.table_ids.of(self.keyspace).next();
        let path = table_path(&self.trees.folder(self.keyspace), id);
        let mut writer =
            Writer::new(path.clone(), id, self.is_compaction().into()).map_err(error)?;
        self.paths.push(path.clone());
        // These keyspaces grow without limit. Their filters and indexes are cut into blocks of 4 KiB, which live in the cache.
        // That includes level 0, because a table can move from there to the last level without being rewritten.
        if matches!(self.keyspace, Keyspace::Items | Keyspace::Changes) {
            writer = writer.use_partitioned_index().use_partitioned_filter();
        }
        // New tables are short-lived and searched most, so they have larger filters and no compression.
        let writer = if self.is_compaction() {
            writer
                .use_bloom_policy(BitsPerKey(10.0))
                .use_data_block_compression(CompressionType::Lz4)
        } else {
            writer.use_bloom_policy(FalsePositiveRate(0.0001)).use_data_block_restart_interval(10)
        };
        let file = File::open(path).map_err(io_error)?;
        Ok(OpenTable { writer, file, length_bytes: 0, synced_bytes: 0 })
    }

    fn end_table(&mut self) -> Result<(), EngineError> {
        let Some(open) = self.open.take() else { return Ok(()) };
        let (id, checksum) = open.writer.finish().map_err(error)?.expect("an open table has a row");
        self.finished.push(Entry { id, checksum: checksum.into_u128(), sequence_offset: 0 });
        Ok(())
    }

    /// Syncs the open table if it has grown enough, and ends it if it is full. Returns the bytes that were synced.
    fn sync(&mut self) -> Result<usize, EngineError> {
        let Some(open) = &mut self.open else { return Ok(0) };
        let length = open.file.metadata().map_err(io_error)?.len();
        let added = length - std::mem::replace(&mut open.length_bytes, length);
        if matches!(self.work, Work::Compaction) {
            self.core.compacting_bytes.of(self.keyspace).fetch_add(added, Relaxed);
        }
        let mut grown = length - open.synced_bytes;
        if length >= self.trees.disk.file_bytes {
            self.end_table()?;
        } else if grown >= self.sync_bytes {
            open.file.sync_data().map_err(io_error)?;
            open.synced_bytes = length;
        } else {
            grown = 0;
        }
        self.check_disk_space()?;
        Ok(usize::try_from(grown).expect("a step writes a few megabytes"))
    }
}

impl Drop for Output<'_> {
    fn drop(&mut self) {
        // The next start removes a file that stays.
        self.paths.iter().for_each(|path| drop(fs::remove_file(path)));
    }
}
