//! Watches how much space a node's disk has.
//!
//! A deletion needs space before it frees any: for the log, for the engine's journal, and for the files that a compaction
//! writes before it removes the old ones. So the node keeps a reserve free, and refuses writes that add data once only the
//! reserve is left. Deletions may use the reserve down to its floor ([`DiskStatus::floor_bytes`]).
//! If something else fills the disk, the node removes its spare file, to make space for a start.
//!
//! The decisions are pure (`reserve_bytes`, `Shortage`); [`Disk`] looks and acts.

use std::fmt::Debug;
use std::fs::File;
use std::io::Write as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use parking_lot::Mutex;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Registry, Unit};
use stator_admin_api::DiskStatus;
use stator_engine::{Engine, Space};
use stator_kit::task::TaskOwner;
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::identity::volume::LOG;

/// How often the node looks at its disk. Even at a gigabyte a second, the reserve lasts longer than that.
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// The longest pause between two looks, for a disk with much free space.
const LOOK_EVERY_MAX: Duration = Duration::from_secs(2);
/// More than a fast NVMe disk writes.
const FILLED_BYTES_PER_MILLI: u64 = 8 << 20;

/// The reserve beside the space for compactions: a sixteenth of the disk, for journals and new segments of the log.
const RESERVE_SHARE: u64 = 16;
const RESERVE_BYTES_MIN: u64 = 32 << 20;
const RESERVE_BYTES_MAX: u64 = 512 << 20;

/// The margin of a disk is this part of it, or else [`MARGIN_BYTES_MAX`].
const MARGIN_PART: u64 = 10;
const MARGIN_BYTES_MAX: u64 = 4 << 30;
/// The space that a few flushes and segments of the log take.
const STEPS_BYTES: u64 = 256 << 20;

const START_BYTES: u64 = DiskStatus::START_BYTES;

/// The file that the node removes when nothing else is left, and how much of the disk it may take.
const SPARE_FILE: &str = "spare";
const SPARE_SHARE: u64 = 32;
const SPARE_BYTES_MAX: u64 = 64 << 20;

/// The reserve on a disk of this size, when the engine's next compactions need `compaction_bytes`.
fn reserve_bytes(size_bytes: u64, compaction_bytes: u64) -> u64 {
    (size_bytes / RESERVE_SHARE)
        .clamp(RESERVE_BYTES_MIN, RESERVE_BYTES_MAX)
        .saturating_add(compaction_bytes)
}

/// Returns the free space beyond the reserve that a node tries to keep, so that it can stand in for a full one.
#[must_use]
pub fn margin_bytes(disk: &DiskStatus) -> u64 {
    (disk.size_bytes / MARGIN_PART).min(MARGIN_BYTES_MAX)
}

/// Returns the free space beyond the reserve below which writes wait for compactions.
///
/// Flushes and new segments of the log take their space in steps that do not shrink with the disk. So a small disk needs more than its margin.
#[must_use]
pub fn cushion_bytes(disk: &DiskStatus) -> u64 {
    margin_bytes(disk).max((2 * margin_bytes(disk)).min(STEPS_BYTES))
}

/// Returns how urgently a disk needs its garbage removed.
#[must_use]
pub fn space_of(disk: &DiskStatus) -> Space {
    match disk.is_short {
        true => Space::Short,
        false if disk.usable_bytes() < cushion_bytes(disk) + margin_bytes(disk) => Space::Tight,
        false => Space::Ample,
    }
}

/// The pause until the next look. It ends before the free space can fall to the reserve, unless that is near.
fn pause_after(status: &DiskStatus) -> Duration {
    Duration::from_millis(status.usable_bytes() / FILLED_BYTES_PER_MILLI)
        .clamp(LOOK_EVERY, LOOK_EVERY_MAX)
}

/// Whether a disk is short of space. It stays short up to [`DiskStatus::recovered_bytes`].
#[derive(Debug, Default)]
struct Shortage(bool);

impl Shortage {
    fn look(&mut self, free_bytes: u64, reserved_bytes: u64) -> bool {
        let disk = DiskStatus { reserved_bytes, ..DiskStatus::default() };
        let enough = if self.0 { disk.recovered_bytes() } else { reserved_bytes };
        self.0 = free_bytes < enough;
        self.0
    }
}

/// What a [`Disk`] measures: the file system of a data directory, or a simulated one.
pub trait FileSystem: Debug + Send + Sync {
    /// Returns its size, and the space that this process may use, both in bytes.
    ///
    /// # Errors
    /// Any error of the file system.
    fn space(&self) -> io::Result<(u64, u64)>;

    /// Returns the bytes of the Raft log and of received snapshots.
    ///
    /// # Errors
    /// Any error of the file system.
    fn log_bytes(&self) -> io::Result<u64>;

    /// Returns the data directory, which has the spare file. `None` in a simulation.
    fn directory(&self) -> Option<&Path>;
}

/// The file system of a data directory.
#[derive(Debug)]
struct Mounted(PathBuf);

impl FileSystem for Mounted {
    fn space(&self) -> io::Result<(u64, u64)> {
        space(&self.0)
    }

    fn log_bytes(&self) -> io::Result<u64> {
        // A file that was removed meanwhile takes no space.
        let files = fs::read_dir(self.0.join(LOG))?.filter_map(|file| file.ok()?.metadata().ok());
        Ok(files.map(|file| file.len()).sum())
    }

    fn directory(&self) -> Option<&Path> {
        Some(&self.0)
    }
}

/// The disk under a node's data directory. Clones are the same disk.
#[derive(Clone, Debug)]
pub struct Disk {
    /// `None` for a node in memory, which is never short.
    file_system: Option<Arc<dyn FileSystem>>,
    status: Arc<Mutex<DiskStatus>>,
    looked: Arc<Notify>,
    metrics: DiskMetrics,
}

/// The gauges of free space, of the reserve, and of whether the disk is short.
#[derive(Clone, Debug, Default)]
pub struct DiskMetrics {
    free: Gauge,
    reserved: Gauge,
    short: Gauge,
}

impl DiskMetrics {
    /// Metrics registered with the node's registry.
    pub fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        let free = metrics.free.clone();
        registry.register_with_unit(
            "disk_free",
            "Free space on the node's disk",
            Unit::Bytes,
            free,
        );
        registry.register_with_unit(
            "disk_reserved",
            "Disk reserve, which writes that add data may not use",
            Unit::Bytes,
            metrics.reserved.clone(),
        );
        registry.register(
            "disk_short",
            "1 while the node's disk has less than its reserve, and the node stores no more data",
            metrics.short.clone(),
        );
        metrics
    }
}

impl Disk {
    /// The disk that holds `directory`; without one, a disk that is never short.
    #[must_use]
    pub fn new(directory: Option<PathBuf>, metrics: DiskMetrics) -> Self {
        Self::on(directory.map(|path| Arc::new(Mounted(path)) as _), metrics)
    }

    /// The disk that has `file_system`; without one, a disk that is never short.
    #[must_use]
    pub fn on(file_system: Option<Arc<dyn FileSystem>>, metrics: DiskMetrics) -> Self {
        Self { file_system, status: Arc::default(), looked: Arc::default(), metrics }
    }

    /// The status at the last look.
    #[must_use]
    pub fn status(&self) -> DiskStatus {
        self.status.lock().clone()
    }

    /// Waits until [`Self::status`] has been updated. Only one task may wait.
    pub fn updated(&self) -> impl Future<Output = ()> {
        self.looked.notified()
    }

    /// Returns the bytes of the Raft log and of received snapshots; `None` for a node in memory.
    ///
    /// # Errors
    /// Any error of the file system.
    pub fn log_bytes(&self) -> io::Result<Option<u64>> {
        self.file_system.as_ref().map(|it| it.log_bytes()).transpose()
    }

    /// The size of the disk; `None` for a node in memory.
    ///
    /// # Errors
    /// Any error of the file system.
    pub fn size_bytes(&self) -> io::Result<Option<u64>> {
        self.file_system.as_ref().map(|it| Ok(it.space()?.0)).transpose()
    }

    /// Waits until the disk has space for a start, and removes the spare file if that helps. Calls `waits` with the reason while
    /// it waits. `flush_bytes` is the most that the engine flushes when it has replayed the log.
    ///
    /// # Errors
    /// Any error of the file system.
    pub async fn wait_for_start(&self, flush_bytes: u64, waits: impl Fn(String)) -> io::Result<()> {
        let Some(directory) = self.file_system.as_ref().and_then(|it| it.directory()) else {
            return Ok(());
        };
        loop {
            let (_, mut free) = space(directory)?;
            if free < START_BYTES && give_up_spare(directory)? {
                (_, free) = space(directory)?;
            }
            if free >= START_BYTES {
                return Ok(());
            }
            waits(start_text(directory, free, flush_bytes));
            sleep(LOOK_EVERY * 4).await;
        }
    }

    /// Follows the disk until the node stops, and tells the engine how much space it has.
    pub fn watch(&self, engine: Arc<dyn Engine>, tasks: &TaskOwner) {
        let Some(file_system) = self.file_system.clone() else {
            return;
        };
        let (disk, token, owner) = (self.clone(), tasks.token(), tasks.clone());
        tasks.spawn("disk", async move {
            let shortage = Arc::new(Mutex::new(Shortage::default()));
            loop {
                let (own, engine) = (disk.clone(), Arc::clone(&engine));
                let file_system = Arc::clone(&file_system);
                let shortage = Arc::clone(&shortage);
                let looked = owner.spawn_blocking("look at disk", move || {
                    if let Err(problem) = own.look(&*file_system, &*engine, &mut shortage.lock()) {
                        tracing::warn!(%problem, "cannot determine the free disk space");
                    }
                });
                tokio::select! {
                    biased;
                    () = token.cancelled() => return,
                    ended = looked => if ended.is_err() { return },
                }
                tokio::select! {
                    biased;
                    () = token.cancelled() => return,
                    () = sleep(pause_after(&disk.status())) => {}
                }
            }
        });
    }

    fn look(
        &self,
        file_system: &dyn FileSystem,
        engine: &dyn Engine,
        shortage: &mut Shortage,
    ) -> io::Result<()> {
        let (size_bytes, free_bytes) = file_system.space()?;
        let reserved_bytes = reserve_bytes(size_bytes, engine.compaction_size_bytes());
        let was_short = shortage.0;
        let is_short = shortage.look(free_bytes, reserved_bytes);
        let status = DiskStatus { size_bytes, free_bytes, reserved_bytes, is_short };
        let gauge = |bytes| i64::try_from(bytes).unwrap_or(i64::MAX);
        self.metrics.free.set(gauge(free_bytes));
        self.metrics.reserved.set(gauge(reserved_bytes));
        self.metrics.short.set(i64::from(is_short));
        let space = space_of(&status);
        if space != engine.space() {
            engine.set_space(space);
        }
        *self.status.lock() = status;
        self.looked.notify_one();
        if is_short != was_short {
            let (free, reserved) = (mebibytes(free_bytes), mebibytes(reserved_bytes));
            if is_short {
                tracing::warn!(
                    free,
                    reserved,
                    "the disk is low on space: this node stores no more data"
                );
            } else {
                tracing::info!(free, reserved, "the disk has free space again");
            }
        }
        let Some(directory) = file_system.directory() else { return Ok(()) };
        if free_bytes < START_BYTES {
            if give_up_spare(directory)? {
                tracing::warn!("releasing the spare file to make space for a start");
            }
        } else if !is_short {
            make_spare(directory, size_bytes, free_bytes - reserved_bytes)?;
        }
        Ok(())
    }
}

/// The message about a short disk, for clients, probes and people.
#[must_use]
pub fn shortage_text(node: &str, disk: &DiskStatus) -> String {
    format!(
        "the disk of storage node {node} is low on space: {} of {} are free, and its reserve is {}",
        mebibytes(disk.free_bytes),
        mebibytes(disk.size_bytes),
        mebibytes(disk.reserved_bytes)
    )
}

/// Returns the message of a node that cannot start. It says how much to free, and where.
///
/// The amount includes the first flush. A node that has only enough to start may exit at it.
fn start_text(directory: &Path, free_bytes: u64, flush_bytes: u64) -> String {
    let missing_bytes = (START_BYTES + flush_bytes).saturating_sub(free_bytes);
    format!(
        "the disk of {data} is full: {} are free. Free {} on the file system at {}, or enlarge \
         the volume by as much. The node then starts by itself. Delete none of its files in {data}",
        mebibytes(free_bytes),
        mebibytes(missing_bytes.next_multiple_of(1 << 20)),
        mount_point(directory).display(),
        data = directory.display(),
    )
}

/// Returns the topmost directory that is on the same file system as `directory`.
fn mount_point(directory: &Path) -> PathBuf {
    let device = |path: &Path| fs::metadata(path).map(|it| it.dev()).ok();
    let directory = std::path::absolute(directory).unwrap_or_else(|_| directory.to_owned());
    let on_same = directory.ancestors().take_while(|path| device(path) == device(&directory));
    on_same.last().unwrap_or(&directory).to_owned()
}

fn mebibytes(bytes: u64) -> String {
    format!("{} MiB", bytes >> 20)
}

/// The size of the disk that holds `directory`, and the space that this process may use, both in bytes.
fn space(directory: &Path) -> io::Result<(u64, u64)> {
    let disk = rustix::fs::statvfs(directory)?;
    let bytes = |blocks: u64| blocks.saturating_mul(disk.f_frsize);
    Ok((bytes(disk.f_blocks), bytes(disk.f_bavail)))
}

/// Removes the spare file, and returns whether there was one.
fn give_up_spare(directory: &Path) -> io::Result<bool> {
    match fs::remove_file(directory.join(SPARE_FILE)) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

/// Makes the spare file, if there is none and it fits into `space_bytes`.
fn make_spare(directory: &Path, size_bytes: u64, space_bytes: u64) -> io::Result<()> {
    let path = directory.join(SPARE_FILE);
    let length = (size_bytes / SPARE_SHARE).min(SPARE_BYTES_MAX);
    if space_bytes < length * 2 || fs::exists(&path)? {
        return Ok(());
    }
    let made = fill(&path, length);
    if made.is_err() {
        give_up_spare(directory)?;
    }
    made
}

/// Makes a file of this length, with all its blocks allocated.
fn fill(path: &Path, length: u64) -> io::Result<()> {
    let mut file = File::create(path)?;
    match rustix::fs::fallocate(&file, rustix::fs::FallocateFlags::empty(), 0, length) {
        Ok(()) => return Ok(()),
        Err(rustix::io::Errno::OPNOTSUPP) => {}
        Err(error) => return Err(error.into()),
    }
    // This file system cannot allocate blocks ahead, so write zeros.
    let zeros = vec![0; 1 << 20];
    for _ in 0..length >> 20 {
        file.write_all(&zeros)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use stator_engine::MemoryEngine;

    use super::*;

    const MIB: u64 = 1 << 20;
    const GIB: u64 = 1 << 30;

    #[test]
    fn the_reserve_is_a_share_of_the_disk_and_what_compactions_take() {
        assert_eq!(reserve_bytes(100 * MIB, 0), 32 * MIB);
        assert_eq!(reserve_bytes(2 * GIB, 100 * MIB), 228 * MIB);
        assert_eq!(reserve_bytes(2_000 * GIB, 700 * MIB), 1_212 * MIB);
    }

    #[test]
    fn a_disk_is_checked_more_often_as_it_fills() {
        let pause = |free_bytes| {
            let status = DiskStatus { free_bytes, reserved_bytes: GIB, ..DiskStatus::default() };
            pause_after(&status).as_millis()
        };
        assert_eq!([0, 2 * GIB, 9 * GIB, 900 * GIB].map(pause), [250, 250, 1_024, 2_000]);
    }

    #[test]
    fn a_disk_stays_short_until_there_is_space_for_a_while() {
        let mut shortage = Shortage::default();
        let looks = [(100, false), (79, true), (80, true), (89, true), (90, false), (80, false)];
        for (free, is_short) in looks {
            assert_eq!(shortage.look(free, 80), is_short, "{free}");
        }
    }

    #[tokio::test]
    async fn a_disk_is_looked_at_and_a_spare_file_is_kept_and_given_up() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path();
        let disk = Disk::new(Some(path.to_owned()), DiskMetrics::default());
        disk.wait_for_start(0, |reason| panic!("{reason}")).await.unwrap();
        let mut shortage = Shortage::default();
        disk.look(&Mounted(path.to_owned()), &MemoryEngine::new(), &mut shortage).unwrap();
        let status = disk.status();
        assert!(status.free_bytes > 0 && status.free_bytes <= status.size_bytes);
        assert!(!status.is_short, "the test has a disk with space");
        let spare = fs::metadata(path.join(SPARE_FILE)).unwrap();
        assert!(spare.len() >= MIB);
        assert!(give_up_spare(path).unwrap() && !give_up_spare(path).unwrap());
    }
}
