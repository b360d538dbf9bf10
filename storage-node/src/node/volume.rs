//! A node's data directory: identity, engine, log, and the lock that keeps a second process out.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use stator_engine::{DiskEngine, Engine, EngineOptions, Journal, MemoryEngine};
use stator_formats::FormatLevel;
use stator_replication as replication;
use stator_replication::{DiskDirectory, LogDirectory, NodeId, Timing};
use stator_rollback::guard::RollbackGuard;
use stator_volume::disk::{Disk, DiskMetrics};
use stator_volume::identity::volume::{ENGINE, LOG, has_started};

use super::DataDir;
use crate::config::EngineArgs;
use crate::error::StartError;

/// An open data directory. Another process may open it once this is dropped.
pub(super) struct Volume {
    path: PathBuf,
    in_memory: bool,
    lock: File,
    /// Removes a temporary directory at the end.
    _temporary: Option<TemporaryDir>,
}

impl Drop for Volume {
    /// Closing the file is not enough: a child process that another thread is starting shares the lock until its `exec`.
    fn drop(&mut self) {
        drop(self.lock.unlock());
    }
}

impl Volume {
    /// Locks the directory, and makes it when it is missing.
    pub(super) fn open(data: &DataDir) -> Result<Self, StartError> {
        let (path, temporary) = match data {
            DataDir::Disk(path) => (path.clone(), None),
            DataDir::Memory => {
                let temporary = TemporaryDir::new()?;
                (temporary.0.clone(), Some(temporary))
            }
        };
        let failed = |source| StartError::DataDir { path: path.clone(), source };
        fs::create_dir_all(&path).map_err(failed)?;
        let lock = File::create(path.join("lock")).map_err(failed)?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(fs::TryLockError::WouldBlock) => return Err(StartError::InUse { path }),
            Err(fs::TryLockError::Error(source)) => return Err(failed(source)),
        }
        let in_memory = temporary.is_some();
        Ok(Self { path, in_memory, lock, _temporary: temporary })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// The disk that holds the data; a volume in memory has none.
    pub(super) fn disk(&self, metrics: DiskMetrics) -> Disk {
        let directory = (!self.in_memory).then(|| self.path.clone());
        Disk::new(directory, metrics)
    }

    /// Opens the engine of a volume that demands `level` of its program.
    pub(super) fn engine(
        &self,
        level: FormatLevel,
        args: EngineArgs,
        seed: u64,
    ) -> Result<Arc<dyn Engine>, StartError> {
        if self.in_memory {
            return Ok(Arc::new(MemoryEngine::new()));
        }
        let options = EngineOptions { seed, ..args.options() };
        let journal = if level >= FormatLevel::ONE_JOURNAL { Journal::Log } else { Journal::Own };
        let path = self.path.join(ENGINE);
        if !path.exists() && self.path.join(LOG).exists() {
            tracing::warn!(path = %path.display(), "the engine is missing; will try to rebuild it from the log");
        }
        Ok(Arc::new(DiskEngine::open(&path, &options, journal)?))
    }

    /// Refuses an empty directory if the node has had a log. Otherwise a node without its engine and its log would vote like a new one.
    /// Also refuses a log that is older than the version of the volume.
    pub(super) fn log(&self, node_id: NodeId) -> Result<Arc<dyn LogDirectory>, StartError> {
        let path = self.path.join(LOG);
        let failed = |source| StartError::DataDir { path: path.clone(), source };
        let directory = DiskDirectory::open(&path).map_err(failed)?;
        let has_segments = directory.list().map_err(failed)?.iter().any(|it| it.ends_with(".log"));
        let refuse = |loss| StartError::Replication(Box::new(replication::StartError::Log(loss)));
        if !has_segments && has_started(&self.path, node_id)? {
            let lost = "the directory log is missing or has no segments";
            return Err(refuse(io::Error::new(io::ErrorKind::InvalidData, lost)));
        }
        if let Some(batch) = RollbackGuard::synced_batch(&self.path) {
            batch.check(&directory).map_err(refuse)?;
        }
        Ok(Arc::new(directory))
    }
}

/// The times and amounts of replication on a disk of this size. On a small disk, the log takes a quarter at the most.
pub(super) fn timing(disk_size_bytes: Option<u64>, read_leases: bool) -> Timing {
    let mut timing = Timing::default();
    if !read_leases {
        timing.lease = Duration::ZERO;
    }
    let size = disk_size_bytes.unwrap_or(u64::MAX);
    let two_segments = 2 * timing.segment_size_bytes;
    Timing {
        log_kept_bytes: timing.log_kept_bytes.min(size / 16).max(two_segments),
        log_bytes_max: timing.log_bytes_max.min(size / 4).max(2 * two_segments),
        ..timing
    }
}

/// A directory that is removed with this value.
struct TemporaryDir(PathBuf);

impl TemporaryDir {
    fn new() -> Result<Self, StartError> {
        let path = std::env::temp_dir().join(format!("stator-{}", uuid::Uuid::new_v4()));
        fs::create_dir_all(&path)
            .map_err(|source| StartError::DataDir { path: path.clone(), source })?;
        Ok(Self(path))
    }
}

impl Drop for TemporaryDir {
    fn drop(&mut self) {
        if let Err(problem) = fs::remove_dir_all(&self.0) {
            tracing::debug!(%problem, "temporary directory not removed");
        }
    }
}
