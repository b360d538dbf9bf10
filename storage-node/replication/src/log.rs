//! The Raft log of a node: one sequence of segment files for all its groups.
//!
//! One writer owns the files. It takes everything that waits, writes it as one batch and syncs once (group commit), so the
//! number of fsyncs does not grow with the number of groups or clients. Votes are in the log, too.
//!
//! # Invariants
//! - The writer reports nothing as durable before it has synced the batch that holds it.
//! - It writes a batch only after the sync of the batch before. So everything before a readable batch was once durable, and
//!   damage there is corruption, never an interrupted write: recovery truncates only after the last batch.
//! - Every segment begins with the votes, purge points, floors and commit points of all groups, so any number of the oldest segments can go.
//! - A segment goes when nobody needs an entry of it. If a group still needs entries of an old segment, the writer writes
//!   them again in the newest. So a group without a majority holds nothing up, nor does one that this node no longer serves.
//! - The watermark names only synced batches. Recovery refuses a log that lacks one of them.
//! - After a failed sync the writer writes nothing more until the log is opened again: the page cache no longer shows what
//!   is on disk (Rebello and others, "Can Applications Recover from fsync Failures?", 2020).
//!
//! Byte format in `docs/internals/formats.md`, section "Log segments".

mod cross_check;
pub(crate) mod format;
mod group_log;
mod keeper;
mod record;
mod recovery;
mod segments;
mod storage;
mod sync_times;
mod synced_batch;
mod turns;
mod writer;

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use parking_lot::{Mutex, RwLock};
use stator_kit::task::TaskOwner;

pub use self::sync_times::SyncTimes;
pub use self::synced_batch::SyncedBatch;
use stator_log_directory::LogDirectory;

pub(crate) use self::storage::GroupLogStorage;

use self::group_log::GroupLog;
pub(crate) use self::keeper::Keeper;
use self::recovery::{Recovered, recover};
use self::segments::{RunAside, Segments};
pub(crate) use self::segments::{SEGMENT_SIZE, SegmentContents};
use self::writer::Writer;
use crate::Execution;
use crate::ids::{GroupId, NodeId};
use crate::metrics::LogMetrics;
use crate::state::checkpoint::Checkpoint;

/// The logs of all groups, shared with the writer.
type GroupLogs = Arc<RwLock<BTreeMap<GroupId, Arc<Mutex<GroupLog>>>>>;

/// The part of a log that belongs to one group, see [`inspect_log`].
#[derive(Copy, Clone, Debug, Eq, PartialEq)]
pub struct LogExtent {
    /// The index up to which entries were purged, if any.
    pub purged: Option<u64>,
    /// The term and index of the last entry, or of the purge point of an empty log.
    pub last: Option<(u64, u64)>,
}

/// Recovers the log in `directory`, which cuts off an interrupted last write, and tells what it holds. For tests and tools.
///
/// # Errors
/// As opening the log.
pub fn inspect_log(directory: &dyn LogDirectory) -> io::Result<BTreeMap<GroupId, LogExtent>> {
    let groups = recover(directory)?.groups.into_iter();
    Ok(groups
        .map(|(group, log)| {
            let purged = log.purged().map(|purged| purged.log_index);
            let last = log.last().map(|last| (last.term, last.log_index));
            (group, LogExtent { purged, last })
        })
        .collect())
}

/// What [`open_log`] needs.
pub(crate) struct LogOptions<'o> {
    pub(crate) node: NodeId,
    pub(crate) directory: Arc<dyn LogDirectory>,
    /// A random number for a new log. A log that exists keeps its own.
    pub(crate) salt: u64,
    /// Bytes of one segment.
    pub(crate) segment_size: u64,
    pub(crate) checkpoint: &'o Arc<Checkpoint>,
    pub(crate) metrics: LogMetrics,
    pub(crate) execution: Execution,
    pub(crate) owner: &'o TaskOwner,
}

/// Recovers the log, compares it with the engine, and starts its writer.
///
/// # Errors
/// [`io::ErrorKind::InvalidData`] when the log or the engine has lost durable state, [`io::ErrorKind::Unsupported`] when the log is
/// of a newer version, else any error of the file system.
pub(crate) fn open_log(options: LogOptions<'_>) -> io::Result<Keeper> {
    let recovered = recover(&*options.directory)?;
    let (here, engine) = options.checkpoint.groups_and_view();
    cross_check::check(options.node, here, &recovered.groups, &*engine)?;
    start_writer(options, recovered)
}

fn start_writer(options: LogOptions<'_>, recovered: Recovered) -> io::Result<Keeper> {
    let LogOptions { directory, salt, segment_size, checkpoint, metrics, execution, owner, .. } =
        options;
    let open = Arc::new(RwLock::new(recovered.open));
    let salt = recovered.salt.unwrap_or(salt);
    let run_aside: RunAside = match execution {
        Execution::Threads => {
            let owner = owner.clone();
            Box::new(move |work| drop(owner.spawn_blocking("log segment", work)))
        }
        Execution::Simulated { .. } => Box::new(|work| work()),
    };
    let contents = Arc::new(Mutex::new(recovered.contents));
    let segments = Segments::new(
        directory,
        open.clone(),
        contents.clone(),
        (run_aside, checkpoint.budget()),
        salt,
        segment_size,
    )?;
    let logs = recovered.groups.into_iter();
    let logs = logs.map(|(group, log)| (group, Arc::new(Mutex::new(log))));
    let logs: GroupLogs = Arc::new(RwLock::new(logs.collect()));
    let (mut writer, handle, requests) = Writer::new(
        segments,
        contents.clone(),
        recovered.marks,
        recovered.next_batch,
        logs.clone(),
        metrics,
    );
    writer.open_segment()?;
    match execution {
        Execution::Threads => turns::spawn(writer, requests, owner),
        Execution::Simulated { sync_time, .. } => {
            owner.spawn("log writer", turns::run_simulated(writer, requests, sync_time));
        }
    }
    Ok(Keeper { logs, contents, open, writer: handle, checkpoint: checkpoint.clone() })
}

#[cfg(test)]
mod tests;
