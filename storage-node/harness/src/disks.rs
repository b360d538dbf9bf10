//! A simulated disk that a node's rows fill, and that compactions free at a limited rate.
//!
//! Each byte of a row takes [`SCALE`] bytes, so a few megabytes of items fill it. A write always
//! succeeds. Instead the disk remembers its least free space, which a test checks.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use bytes::Bytes;
use parking_lot::Mutex;
use stator_engine::{
    Direction, Engine, EngineError, EngineSnapshot, Keyspace, Sample, ScanIterator, Space, Watches,
    WriteBatch,
};
use stator_kit::task::TaskOwner;
use stator_volume::disk::{Disk, DiskMetrics, FileSystem};
use tokio::time::sleep;

use super::TestNodes;

const SCALE: u64 = 64;
const SIZE_BYTES: u64 = 512 << 20;
const LOG_BYTES: u64 = 48 << 20;
/// What compactions add to the reserve.
const COMPACTION_BYTES: u64 = 48 << 20;
/// A compaction writes a file of this size before it frees as much garbage.
const FILE_BYTES: u64 = 8 << 20;
const COMPACTION_TIME: Duration = Duration::from_millis(500);

/// The disk of one process. It wraps the engine, to see its writes.
pub struct SimulatedDisk {
    engine: Arc<dyn Engine>,
    contents: Mutex<Contents>,
}

#[derive(Default)]
struct Contents {
    /// The size of each live row.
    rows: BTreeMap<(Keyspace, Bytes), u64>,
    live_bytes: u64,
    garbage_bytes: u64,
    other_bytes: u64,
    most_used_bytes: u64,
    space: Space,
}

impl Contents {
    fn write(&mut self, keyspace: Keyspace, key: &Bytes, value: Option<&Bytes>) {
        let size_bytes = (key.len() + value.map_or(0, Bytes::len)) as u64 * SCALE;
        let row = (keyspace, key.clone());
        let replaced = if value.is_some() {
            self.live_bytes += size_bytes;
            self.rows.insert(row, size_bytes)
        } else {
            self.garbage_bytes += size_bytes;
            self.rows.remove(&row)
        };
        self.live_bytes -= replaced.unwrap_or(0);
        self.garbage_bytes += replaced.unwrap_or(0);
        self.most_used_bytes = self.most_used_bytes.max(self.used_bytes());
    }

    fn used_bytes(&self) -> u64 {
        self.live_bytes + self.garbage_bytes + self.other_bytes + LOG_BYTES
    }

    fn free_bytes(&self) -> u64 {
        SIZE_BYTES.saturating_sub(self.used_bytes())
    }

    fn compact(&mut self) {
        if self.free_bytes() >= FILE_BYTES {
            self.garbage_bytes = self.garbage_bytes.saturating_sub(FILE_BYTES);
        }
    }
}

impl SimulatedDisk {
    /// Puts `engine` on a disk, which is watched and compacted until `owner` ends.
    pub(super) fn start(engine: Arc<dyn Engine>, owner: &TaskOwner) -> (Arc<Self>, Disk) {
        let mut contents = Contents::default();
        for keyspace in Keyspace::ALL {
            for row in engine.scan(keyspace, Bound::Unbounded, Bound::Unbounded, Direction::Forward)
            {
                let (key, value) = row.unwrap();
                contents.write(keyspace, &key, Some(&value));
            }
        }
        let simulated = Arc::new(Self { engine, contents: Mutex::new(contents) });
        let disk = Disk::on(Some(simulated.clone()), DiskMetrics::default());
        disk.watch(simulated.clone(), owner);
        let compacted = Arc::clone(&simulated);
        let token = owner.token();
        owner.spawn("compactions", async move {
            while token.run_until_cancelled(sleep(COMPACTION_TIME)).await.is_some() {
                compacted.contents.lock().compact();
            }
        });
        (simulated, disk)
    }

    /// Returns the least free space that the disk has had after a write of the node.
    pub fn least_free_bytes(&self) -> u64 {
        SIZE_BYTES.saturating_sub(self.contents.lock().most_used_bytes)
    }

    /// Lets another program write files until at most `free_bytes` are left.
    pub fn fill(&self, free_bytes: u64) {
        let mut contents = self.contents.lock();
        contents.other_bytes += contents.free_bytes().saturating_sub(free_bytes);
    }

    /// Removes the files of [`Self::fill`].
    pub fn remove_other_files(&self) {
        self.contents.lock().other_bytes = 0;
    }
}

impl TestNodes {
    /// Returns the disks by the names of their nodes. It is empty unless the nodes have disks.
    pub fn disks(&self) -> BTreeMap<String, Arc<SimulatedDisk>> {
        self.site.disks.lock().clone()
    }
}

impl fmt::Debug for SimulatedDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a simulated disk")
    }
}

impl FileSystem for SimulatedDisk {
    fn space(&self) -> io::Result<(u64, u64)> {
        Ok((SIZE_BYTES, self.contents.lock().free_bytes()))
    }

    fn log_bytes(&self) -> io::Result<u64> {
        Ok(LOG_BYTES)
    }

    fn directory(&self) -> Option<&Path> {
        None
    }
}

impl Engine for SimulatedDisk {
    fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.engine.get(keyspace, key)
    }

    fn snapshot(&self) -> Box<dyn EngineSnapshot> {
        self.engine.snapshot()
    }

    fn scan(
        &self,
        keyspace: Keyspace,
        lower: Bound<&[u8]>,
        upper: Bound<&[u8]>,
        direction: Direction,
    ) -> ScanIterator<'_> {
        self.engine.scan(keyspace, lower, upper, direction)
    }

    fn write(&self, batch: WriteBatch) -> Result<(), EngineError> {
        let mut contents = self.contents.lock();
        for write in batch.writes() {
            contents.write(write.keyspace, &write.key, write.value.as_ref());
        }
        self.engine.write(batch)
    }

    fn persist(&self) -> Result<(), EngineError> {
        self.engine.persist()
    }

    fn watches(&self) -> Option<&Watches> {
        self.engine.watches()
    }

    fn flushed(&self) -> Option<Box<dyn EngineSnapshot>> {
        self.engine.flushed()
    }

    fn set_space(&self, space: Space) {
        self.contents.lock().space = space;
    }

    fn space(&self) -> Space {
        self.contents.lock().space
    }

    fn is_reclaiming(&self) -> bool {
        self.contents.lock().garbage_bytes > FILE_BYTES
    }

    fn sample(&self, keyspace: Keyspace) -> Result<Vec<Sample>, EngineError> {
        let contents = self.contents.lock();
        let rows = contents.rows.iter().filter(|((of, _), _)| *of == keyspace);
        let live = rows.map(|((_, key), size_bytes)| Sample {
            key: key.clone(),
            size_bytes: *size_bytes,
            is_garbage: false,
        });
        let garbage =
            Sample { key: Bytes::new(), size_bytes: contents.garbage_bytes, is_garbage: true };
        Ok(live.chain((keyspace == Keyspace::Items).then_some(garbage)).collect())
    }

    fn compaction_size_bytes(&self) -> u64 {
        COMPACTION_BYTES
    }

    fn size_bytes(&self) -> Option<u64> {
        let contents = self.contents.lock();
        Some(contents.live_bytes + contents.garbage_bytes)
    }
}
