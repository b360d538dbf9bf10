//! The log as a whole. It gives each group its part. For the task that cuts the log, it tells what each segment holds, and can write
//! the last entries that a group still needs of old segments again in the newest.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use tokio::sync::oneshot;

use super::format::Location;
use super::segments::{Contents, OpenSegments, SegmentContents, size_bytes};
use super::writer::{LogHandle, Request, Work};
use super::{GroupLogStorage, GroupLogs};
use crate::entry::LogEntry;
use crate::ids::GroupId;
use crate::state::checkpoint::Checkpoint;

/// A handle to all segments of a log. Clones are the same log.
#[derive(Clone)]
pub(crate) struct Keeper {
    pub(super) logs: GroupLogs,
    pub(super) contents: Contents,
    pub(super) open: OpenSegments,
    pub(super) writer: LogHandle,
    pub(super) checkpoint: Arc<Checkpoint>,
}

impl Keeper {
    /// The part of the log that belongs to `group`; empty for a group that the log does not know.
    pub(crate) fn group(&self, group: GroupId) -> GroupLogStorage {
        GroupLogStorage {
            group,
            log: self.logs.write().entry(group).or_default().clone(),
            open: self.open.clone(),
            writer: self.writer.clone(),
            checkpoint: self.checkpoint.clone(),
        }
    }

    /// Ends the writer once all requests before this one are durable. The log refuses all later ones.
    pub(crate) async fn close(&self) {
        // A writer that has ended already is closed, too.
        let Ok(permit) = self.writer.reserve().await else { return };
        let (done, closed) = oneshot::channel();
        permit.send(Request {
            // All groups end with the writer.
            group: GroupId::META,
            work: Work::Close,
            completion: Box::new(move |result| drop(done.send(result))),
        });
        drop(closed.await);
    }

    /// Bytes of all segments, without the one that the writer makes ahead.
    pub(crate) fn size_bytes(&self) -> u64 {
        size_bytes(&self.contents)
    }

    pub(crate) fn sync_times(&self) -> &super::SyncTimes {
        &self.writer.sync_times
    }

    /// Bytes written since the log was opened.
    pub(crate) fn written_bytes(&self) -> u64 {
        self.writer.written_bytes()
    }

    /// What each segment holds, the oldest first. The writer still writes to the last.
    pub(crate) fn segments(&self) -> BTreeMap<u64, SegmentContents> {
        self.contents.lock().clone()
    }

    /// The index up to which the log of `group` is purged.
    pub(crate) fn purged(&self, group: GroupId) -> Option<u64> {
        let log = self.logs.read().get(&group).cloned()?;
        let purged = log.lock().purged();
        purged.map(|purged| purged.log_index)
    }

    /// Writes the entries of `group` in the segment `upto` and the segments before it once more, so that these can go.
    /// `upto` is not the last segment. Does nothing and returns `false` when the entries have more than `size_max` bytes.
    ///
    /// # Errors
    /// Entries that cannot be read, or a log that has failed.
    pub(crate) async fn carry(&self, group: GroupId, upto: u64, size_max: u64) -> io::Result<bool> {
        let Some(log) = self.logs.read().get(&group).cloned() else {
            return Ok(true);
        };
        let standing = log.lock().standing_up_to(upto);
        let size: u64 = standing.iter().map(|(_, location)| u64::from(location.length)).sum();
        if size > size_max {
            return Ok(false);
        }
        let mut carried: Vec<(LogEntry, Location)> = Vec::with_capacity(standing.len());
        for (position, location) in standing {
            let index = position.log_index;
            // Reads one by one and outside of the lock, so that the group goes on meanwhile.
            let found = log.lock().find(index..index + 1, &self.open)?;
            for found in found {
                carried.push((found.read()?, location));
            }
        }
        let permit = self.writer.reserve().await?;
        // An entry that was replaced or purged meanwhile must not come back. Under the lock, nothing can happen between this
        // look and the request.
        let log = log.lock();
        carried.retain(|(entry, location)| log.location(entry.position) == Some(*location));
        permit.send(Request {
            group,
            work: Work::Carry {
                entries: carried.into_iter().map(|(entry, _)| entry).collect(),
                upto,
            },
            completion: Box::new(|_| ()),
        });
        drop(log);
        Ok(true)
    }
}
