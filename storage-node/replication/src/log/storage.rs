//! One group's part of the log, behind openraft's traits.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::Arc;
use std::time::Duration;

use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use openraft::{OptionalSend, RaftTypeConfig};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::group_log::{Found, GroupLog};
use super::segments::OpenSegments;
use super::writer::{LogHandle, Request, Work};
use crate::entry::{LogEntry, LogPosition, Members, Payload, Vote};
use crate::ids::{GroupId, NodeId};
use crate::raft::{
    RaftEntry, RaftLogId, RaftVote, Types, from_entry, from_log_id, from_vote, to_entry, to_log_id,
    to_vote,
};
use crate::state::checkpoint::Checkpoint;

/// Bytes of entries after which a message to a follower is full. Far below the transport's limit, and enough that round
/// trips do not slow a follower that catches up.
const READ_SIZE_BYTES: usize = 2 << 20;

/// How often a group's task yields after an append that came while the one before was still being written. Requests that
/// are on their way arrive meanwhile, and the task handles them together. Without that, entries go through Raft one at a
/// time, and an append costs Raft the same for one entry as for ten.
const YIELDS_BETWEEN_APPENDS: usize = 2;

/// The log of one group.
#[derive(Clone)]
pub(crate) struct GroupLogStorage {
    pub(super) group: GroupId,
    pub(super) log: Arc<Mutex<GroupLog>>,
    pub(super) open: OpenSegments,
    pub(super) writer: LogHandle,
    /// How far the engine has persisted, for the check in `purge`.
    pub(super) checkpoint: Arc<Checkpoint>,
}

impl GroupLogStorage {
    /// Whether a write has failed, after which the log refuses everything.
    pub(crate) fn has_failed(&self) -> bool {
        self.writer.has_failed()
    }

    /// Returns how long a sync of this node's log takes at present.
    pub(crate) fn sync_time(&self) -> Duration {
        self.writer.sync_times.latest()
    }

    /// For whom this node voted last, as it is on disk.
    pub(crate) fn vote(&self) -> Option<Vote> {
        self.log.lock().vote
    }

    /// Waits until everything in this log is durable. A replica that starts takes all that it finds here for durable.
    ///
    /// # Errors
    /// A log that has failed.
    pub(crate) async fn sync(&self) -> io::Result<()> {
        // The writer answers in the order of the requests.
        self.submit_and_wait(Work::Append(Vec::new()), |_, _| Ok(())).await
    }

    /// Ends this replica's log, durably: only the vote stays, and how far the log had been. Nobody else may write to it any more.
    /// `applied` is the last entry that the engine has applied. Doing this again changes nothing.
    ///
    /// # Errors
    /// A log that has failed. Its entries may be there or not.
    pub(crate) async fn end(&self, applied: Option<LogPosition>) -> io::Result<()> {
        let floor = self.log.lock().next_floor(applied);
        let change = |log: &mut GroupLog, _: &Work| {
            log.clear(floor);
            Ok(())
        };
        self.submit_and_wait(Work::End(floor), change).await
    }

    /// Records that the entries up to `applied` are committed, unless the log says so already or lacks that entry.
    ///
    /// # Errors
    /// A log that has failed.
    pub(crate) async fn note_committed(&self, applied: LogPosition) -> io::Result<()> {
        let permit = self.writer.reserve().await?;
        let mut log = self.log.lock();
        if log.committed < Some(applied) && log.term_at(applied.log_index) == Some(applied.term) {
            log.committed = Some(applied);
            permit.send(Request {
                group: self.group,
                work: Work::Commit(applied),
                completion: Box::new(|_| ()),
            });
        }
        Ok(())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.log.lock().last().is_none()
    }

    /// Writes the entry with which Raft initializes a group of these `voters`, unless the log has begun. Raft must have stopped.
    ///
    /// # Errors
    /// A log that has failed.
    pub(crate) async fn begin(&self, mut voters: Vec<NodeId>) -> io::Result<()> {
        if !self.is_empty() {
            return Ok(());
        }
        voters.sort_unstable();
        let entry = LogEntry {
            position: LogPosition { term: 0, log_index: 0 },
            payload: Payload::Members(Members { voters: vec![voters.clone()], nodes: voters }),
        };
        self.submit_and_wait(Work::Append(vec![entry.clone()]), |log, _| log.append(&entry)).await
    }

    /// Whether this node may vote for a candidate whose log ends at `last`.
    ///
    /// An earlier replica of the group on this node may have made a majority for entries that this one lacks. The candidate needs them
    /// then.
    pub(crate) fn allows_vote(&self, last: Option<LogPosition>) -> bool {
        let log = self.log.lock();
        log.reaches_floor(last) || log.reaches_floor(log.last())
    }

    /// Whether this node may stand for election: it votes for itself then.
    pub(crate) fn may_stand(&self) -> bool {
        self.allows_vote(None)
    }

    pub(crate) fn term_at(&self, log_index: u64) -> Option<u64> {
        self.log.lock().term_at(log_index)
    }

    /// Returns the entries after `position` and up to the index `last`, as many as one message to a follower has.
    /// `None` if the log does not continue `position`: that entry was purged, or is of another history.
    ///
    /// # Errors
    /// An entry cannot be read from the disk.
    pub(crate) fn entries_after(
        &self,
        position: LogPosition,
        last: u64,
    ) -> io::Result<Option<Vec<LogEntry>>> {
        /// Bounds the time under the lock of the log.
        const ENTRIES_MAX: u64 = 512;
        let log = self.log.lock();
        let is_here = log.term_at(position.log_index) == Some(position.term);
        if !is_here && log.purged() != Some(position) {
            return Ok(None);
        }
        let first = position.log_index + 1;
        let found = log.find(first..(last + 1).min(first + ENTRIES_MAX), &self.open)?;
        drop(log);
        read_limited(found).map(Some)
    }

    pub(super) fn read(&self, range: Range<u64>) -> io::Result<Vec<LogEntry>> {
        // Holds the lock to look the entries up, and not to read them from disk.
        let found = self.log.lock().find(range, &self.open)?;
        found.into_iter().map(|found| found.read()).collect()
    }

    /// Changes memory and hands the work to the writer. No other caller can come between the two.
    async fn submit(
        &self,
        work: Work,
        change: impl FnOnce(&mut GroupLog, &Work) -> io::Result<()>,
        completion: impl FnOnce(io::Result<()>) + Send + 'static,
    ) -> io::Result<()> {
        let permit = self.writer.reserve().await?;
        // Sends under the lock, so that the writer gets the work in the order in which memory changed, also beside
        // `Keeper::carry`.
        let mut log = self.log.lock();
        change(&mut log, &work)?;
        permit.send(Request { group: self.group, work, completion: Box::new(completion) });
        drop(log);
        Ok(())
    }

    /// Submits and waits until it is durable.
    async fn submit_and_wait(
        &self,
        work: Work,
        change: impl FnOnce(&mut GroupLog, &Work) -> io::Result<()>,
    ) -> io::Result<()> {
        let (done, durable) = oneshot::channel();
        let completion = move |result| drop(done.send(result));
        self.submit(work, change, completion).await?;
        durable.await.map_err(|_| io::Error::other("the log's writer has ended"))?
    }
}

fn range_of(range: &impl RangeBounds<u64>) -> Range<u64> {
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(start) => start.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(end) => end.saturating_add(1),
        Bound::Excluded(end) => *end,
        Bound::Unbounded => u64::MAX,
    };
    start..end
}

/// Reads the first entries, up to [`READ_SIZE_BYTES`].
fn read_limited(found: Vec<Found>) -> io::Result<Vec<LogEntry>> {
    let mut limited = Vec::new();
    let mut size = 0;
    for found in found {
        let entry = found.read()?;
        size += entry.payload.size_bytes();
        // The first entry goes whatever its size, so that the reader gets on.
        if size > READ_SIZE_BYTES && !limited.is_empty() {
            break;
        }
        limited.push(entry);
    }
    Ok(limited)
}

fn entries(found: Vec<LogEntry>) -> io::Result<Vec<RaftEntry>> {
    found.into_iter().map(|entry| to_entry(entry).map_err(io::Error::other)).collect()
}

impl RaftLogReader<Types> for GroupLogStorage {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> io::Result<Vec<RaftEntry>>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        entries(self.read(range_of(&range))?)
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> io::Result<Vec<RaftEntry>> {
        let found = self.log.lock().find(start..end, &self.open)?;
        entries(read_limited(found)?)
    }

    async fn read_vote(&mut self) -> io::Result<Option<RaftVote>> {
        Ok(self.log.lock().vote.map(to_vote))
    }
}

impl RaftLogStorage<Types> for GroupLogStorage {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let log = self.log.lock();
        Ok(LogState {
            last_purged_log_id: log.purged().map(to_log_id),
            last_log_id: log.last().map(to_log_id),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    /// Raft applies the log up to here before it starts. That brings an engine without a journal back to where it was.
    async fn read_committed(&mut self) -> io::Result<Option<RaftLogId>> {
        let log = self.log.lock();
        let is_here = |last: &LogPosition| log.term_at(last.log_index) == Some(last.term);
        Ok(log.committed.filter(is_here).map(to_log_id))
    }

    async fn save_vote(&mut self, vote: &RaftVote) -> io::Result<()> {
        let vote = from_vote(vote);
        // A vote counts only once it is durable, so memory changes after the wait.
        self.submit_and_wait(Work::Vote(vote), |_, _| Ok(())).await?;
        self.log.lock().vote = Some(vote);
        Ok(())
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = <Types as RaftTypeConfig>::Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<_> = entries.into_iter().map(from_entry).collect();
        let mut concurrent = false;
        let change = |log: &mut GroupLog, work: &Work| {
            let Work::Append(entries) = work else {
                return Ok(());
            };
            concurrent = !log.is_written();
            entries.iter().try_for_each(|entry| log.append(entry))
        };
        let completion = move |result| callback.io_completed(result);
        self.submit(Work::Append(entries), change, completion).await?;
        if concurrent {
            for _ in 0..YIELDS_BETWEEN_APPENDS {
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<RaftLogId>) -> io::Result<()> {
        let last = last.map(|last| last.index);
        let change = |log: &mut GroupLog, _: &Work| {
            log.truncate(last);
            Ok(())
        };
        self.submit_and_wait(Work::Truncate(last), change).await
    }

    async fn purge(&mut self, upto: RaftLogId) -> io::Result<()> {
        let position = from_log_id(&upto);
        let persisted = self.checkpoint.persisted(self.group);
        // Invariant: the log drops only entries whose effect the engine has persisted. This is an error and no assertion,
        // because Raft also purges by what a peer's snapshot or the disk says.
        if persisted.is_none_or(|persisted| persisted < position.log_index) {
            return Err(io::Error::other(format!(
                "purge of the log up to {} although the engine has persisted only {persisted:?}",
                position.log_index
            )));
        }
        let change = |log: &mut GroupLog, _: &Work| {
            log.purge(position);
            Ok(())
        };
        // Nobody waits for a purge. If a crash loses it, Raft asks again.
        self.submit(Work::Purge(position), change, |_| ()).await
    }
}
