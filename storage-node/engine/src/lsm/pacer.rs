//! Cuts a flush or a compaction into small steps, each with a sync and a pause.
//!
//! lsm-tree syncs a table only when it is complete. The disk would get up to 64 MiB at once, and the log's syncs would wait behind them.

use std::fs::File;
use std::io;
use std::panic::AssertUnwindSafe;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use lsm_tree::SequenceNumberCounter;
use lsm_tree::compaction::filter::{CompactionFilter, Context, Factory, ItemAccessor, Verdict};
use tokio::time::Instant;

use super::state::{Core, Urgency, Work};
use crate::tree::files::table_path;

/// The work between two pauses: a few hundred microseconds. A row counts as `ROW_BYTES` beside its key and value.
const STEP_BYTES: usize = 256 << 10;
const ROW_BYTES: usize = 256;
/// The growth of a file between two syncs: about a millisecond of disk time. Work that does not pause syncs less often.
const SYNC_BYTES: u64 = 192 << 10;
const SYNC_BYTES_UNPACED: u64 = 2 << 20;
/// The longest pause after a step of an ingestion. Its replica cannot serve meanwhile, so other work pays for the rest of the budget.
const INGESTION_PAUSE_MAX: Duration = Duration::from_millis(2);
/// The most files that are followed. A flush and a compaction of one tree take their ids from the same counter.
const FOLLOWED_MAX: usize = 8;
/// The disk space that a compaction leaves free for small files, such as a cut. The space for the next flush comes on top.
const HEADROOM_BYTES: u64 = 4 << 20;

/// Makes the pacers of one tree.
pub(super) struct Pacers {
    core: AssertUnwindSafe<Arc<Core>>,
    folder: PathBuf,
    /// The tree's counter of table ids. Set once the tree is open.
    pub(super) table_ids: OnceLock<SequenceNumberCounter>,
}

/// Paces one flush or compaction.
pub(super) struct Pacer {
    core: Arc<Core>,
    work: Work,
    folder: PathBuf,
    table_ids: SequenceNumberCounter,
    next_id: u64,
    /// The id and the synced length of each new file.
    followed: Vec<(u64, u64)>,
    sync_bytes: u64,
    step_bytes: usize,
    step_began: Instant,
}

impl Pacers {
    pub(super) fn new(core: &Arc<Core>, folder: PathBuf) -> Self {
        Self { core: AssertUnwindSafe(Arc::clone(core)), folder, table_ids: OnceLock::new() }
    }

    /// Returns the free space of the tree's disk.
    pub(super) fn free_bytes(&self) -> Option<u64> {
        free_bytes(&self.folder)
    }

    /// Call it before the work creates its first file.
    pub(super) fn begin(&self, work: Work) -> Pacer {
        let table_ids = self.table_ids.get().cloned().unwrap_or_default();
        Pacer {
            core: Arc::clone(&self.core),
            work,
            folder: self.folder.clone(),
            next_id: table_ids.get(),
            table_ids,
            followed: Vec::new(),
            sync_bytes: SYNC_BYTES,
            step_bytes: 0,
            step_began: Instant::now(),
        }
    }
}

impl Pacer {
    /// Counts a row of `bytes`, and pauses at the end of a step.
    ///
    /// # Errors
    /// When the engine stops or has failed, and when the disk does not take the file.
    pub(super) fn row(&mut self, bytes: usize) -> lsm_tree::Result<()> {
        self.step_bytes += bytes + ROW_BYTES;
        if self.step_bytes < STEP_BYTES {
            return Ok(());
        }
        if matches!(self.work, Work::Compaction) && self.is_disk_nearly_full() {
            return Err(io::Error::from(io::ErrorKind::StorageFull).into());
        }
        let worked = self.step_began.elapsed();
        let synced_bytes = self.sync()?;
        let mut pause = self.core.budget.spend(worked, synced_bytes);
        let is_ingestion = matches!(self.work, Work::Ingestion);
        if is_ingestion {
            pause = pause.min(INGESTION_PAUSE_MAX);
        }
        self.sync_bytes = match self.core.pause_work(self.work, pause) {
            Urgency::Abort => return Err(io::Error::from(io::ErrorKind::Interrupted).into()),
            Urgency::Low if !pause.is_zero() && !is_ingestion => SYNC_BYTES,
            Urgency::Low | Urgency::High => SYNC_BYTES_UNPACED,
        };
        (self.step_bytes, self.step_began) = (0, Instant::now());
        Ok(())
    }

    /// Whether a compaction must abort for lack of disk space. On a full disk, the next flush or cut would stop the node.
    fn is_disk_nearly_full(&self) -> bool {
        let needed = HEADROOM_BYTES + self.core.view().unflushed_size_bytes();
        free_bytes(&self.folder).is_some_and(|free| free < needed)
    }

    /// Syncs the files that have grown enough. Returns by how much they have.
    fn sync(&mut self) -> io::Result<usize> {
        let next_id = self.table_ids.get();
        self.followed.extend((self.next_id..next_id).map(|id| (id, 0)));
        self.followed.drain(..self.followed.len().saturating_sub(FOLLOWED_MAX));
        self.next_id = next_id;
        let mut grown = 0;
        for (id, synced) in &mut self.followed {
            let path = table_path(&self.folder, *id);
            let length = path.metadata().map_or(0, |data| data.len());
            // The file may be one of the other thread, and already be removed.
            if length >= *synced + self.sync_bytes
                && let Ok(file) = File::open(&path)
            {
                file.sync_data()?;
                grown += length - std::mem::replace(synced, length);
            }
        }
        Ok(usize::try_from(grown).unwrap_or(usize::MAX))
    }
}

fn free_bytes(folder: &Path) -> Option<u64> {
    rustix::fs::statvfs(folder).ok().map(|disk| disk.f_bavail.saturating_mul(disk.f_frsize))
}

impl Factory for Pacers {
    fn name(&self) -> &str {
        "pacer"
    }

    fn make_filter(&self, _: &Context) -> Box<dyn CompactionFilter> {
        Box::new(self.begin(Work::Compaction))
    }
}

/// A filter is the only code of ours that a compaction calls. This one keeps every row.
impl CompactionFilter for Pacer {
    fn filter_item(&mut self, item: ItemAccessor<'_>, _: &Context) -> lsm_tree::Result<Verdict> {
        self.row(item.key().len() + item.value()?.len())?;
        Ok(Verdict::Keep)
    }
}
