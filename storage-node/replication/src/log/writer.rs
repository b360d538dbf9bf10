//! The one writer of a node's log. It writes a batch of requests, and syncs once.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::mpsc;

use super::GroupLogs;
use super::format::{BatchEncoder, Location, round_up_to_sector};
use super::record::{Marks, Record};
use super::segments::{Contents, Segments, size_bytes};
use super::sync_times::SyncTimes;
use crate::entry::{LogEntry, LogPosition, Vote};
use crate::ids::GroupId;
use crate::metrics::LogMetrics;

/// Requests that may wait for the writer. Each holds at most what Raft appends at once, so Raft's own limits bound the
/// queue. A full queue makes Raft wait, and that slows proposals down.
const QUEUE_LENGTH: usize = 1024;

/// Called with the result of a request.
pub(super) type Completion = Box<dyn FnOnce(io::Result<()>) + Send>;

/// One thing to make durable.
pub(super) struct Request {
    pub(super) group: GroupId,
    pub(super) work: Work,
    pub(super) completion: Completion,
}

pub(super) enum Work {
    Append(Vec<LogEntry>),
    Vote(Vote),
    Truncate(Option<u64>),
    Purge(LogPosition),
    Commit(LogPosition),
    /// Writes entries of the segment `upto` and the segments before it once more. They are all that the group still needs of
    /// these segments.
    Carry {
        entries: Vec<LogEntry>,
        upto: u64,
    },
    /// Voids everything of the group but its vote. The position is its floor.
    End(LogPosition),
    /// Ends the writer once everything before it is durable.
    Close,
}

/// The way to the writer. The writer ends when the last handle is gone.
#[derive(Clone)]
pub(super) struct LogHandle {
    requests: mpsc::Sender<Request>,
    failed: Arc<AtomicBool>,
    written_bytes: Arc<AtomicU64>,
    pub(super) sync_times: Arc<SyncTimes>,
}

impl LogHandle {
    /// Waits for a place in the queue. Reserve first, change memory next, send last: then nothing is half done when the
    /// caller goes away.
    pub(super) async fn reserve(&self) -> io::Result<mpsc::Permit<'_, Request>> {
        self.requests.reserve().await.map_err(|_| refused())
    }

    /// Whether a write has failed, after which the log refuses everything.
    pub(super) fn has_failed(&self) -> bool {
        self.failed.load(Ordering::Acquire)
    }

    /// Bytes written since the log was opened.
    pub(super) fn written_bytes(&self) -> u64 {
        self.written_bytes.load(Ordering::Relaxed)
    }
}

pub(super) struct Writer {
    failed: Arc<AtomicBool>,
    written_bytes: Arc<AtomicU64>,
    sync_times: Arc<SyncTimes>,
    segments: Segments,
    contents: Contents,
    marks: Marks,
    next_batch: u64,
    encoder: BatchEncoder,
    groups: GroupLogs,
    metrics: LogMetrics,
}

/// What a batch changes once it is synced.
#[derive(Default)]
pub(super) struct Unsynced {
    entries: Vec<(GroupId, LogPosition, Location)>,
    truncated: Vec<(GroupId, Option<u64>)>,
    /// The segment up to which a group needs nothing any more.
    carried: Vec<(GroupId, u64)>,
    purged: bool,
    ended: Vec<GroupId>,
}

impl Writer {
    pub(super) fn new(
        segments: Segments,
        contents: Contents,
        marks: Marks,
        next_batch: u64,
        groups: GroupLogs,
        metrics: LogMetrics,
    ) -> (Self, LogHandle, mpsc::Receiver<Request>) {
        let (sender, requests) = mpsc::channel(QUEUE_LENGTH);
        let failed = Arc::new(AtomicBool::new(false));
        let written_bytes = Arc::new(AtomicU64::new(0));
        let handle = LogHandle {
            requests: sender,
            failed: failed.clone(),
            written_bytes: written_bytes.clone(),
            sync_times: Arc::default(),
        };
        let encoder = BatchEncoder::default();
        (
            Self {
                failed,
                written_bytes,
                sync_times: handle.sync_times.clone(),
                segments,
                contents,
                marks,
                next_batch,
                encoder,
                groups,
                metrics,
            },
            handle,
            requests,
        )
    }

    /// Makes the first segment of this start, so that the node notices a full or read-only disk before it serves anything.
    pub(super) fn open_segment(&mut self) -> io::Result<()> {
        self.rotate(0)?;
        self.drop_purged()
    }

    /// Writes a batch, for [`Writer::finish`].
    pub(super) fn begin(&mut self, batch: &[Request]) -> io::Result<Unsynced> {
        self.sync_times.begin();
        self.write(batch)
    }

    /// How much longer than usual a simulated sync takes.
    pub(super) fn simulated_delay(&self) -> Duration {
        self.sync_times.simulated_delay()
    }

    fn write(&mut self, batch: &[Request]) -> io::Result<Unsynced> {
        if self.failed.load(Ordering::Acquire) {
            return Err(refused());
        }
        let mut entries = Vec::new();
        let mut unsynced = Unsynced::default();
        self.encoder.start();
        for request in batch {
            let group = request.group;
            match &request.work {
                Work::Append(written) | Work::Carry { entries: written, .. } => {
                    for entry in written {
                        let record = Record::Entry(group, entry.clone());
                        entries.push((group, entry.position, self.encoder.add(&record)));
                    }
                    if let Work::Carry { upto, .. } = &request.work {
                        unsynced.carried.push((group, *upto));
                    }
                }
                Work::Vote(vote) => self.mark(&Record::Vote(group, *vote)),
                Work::Truncate(last) => {
                    self.encoder.add(&Record::Truncate(group, *last));
                    unsynced.truncated.push((group, *last));
                }
                Work::Purge(position) => {
                    self.mark(&Record::Purge(group, *position));
                    unsynced.purged = true;
                }
                Work::Commit(position) => self.mark(&Record::Commit(group, *position)),
                Work::End(floor) => {
                    self.mark(&Record::End(group, *floor));
                    unsynced.ended.push(group);
                }
                Work::Close => {}
            }
        }
        let space = round_up_to_sector(self.encoder.len()) as u64;
        if !self.segments.has_space(space) {
            self.rotate(space)?;
        }
        let bytes = self.encoder.finish(self.next_batch, self.segments.salt);
        let bytes_written = bytes.len() as u64;
        let (segment, offset) = self.segments.write(bytes)?;
        self.next_batch += 1;
        self.written_bytes.fetch_add(bytes_written, Ordering::Relaxed);
        unsynced.entries = entries
            .into_iter()
            .map(|(group, position, (within, length, checksum))| {
                let offset = offset + within as u64;
                (group, position, Location { segment, offset, length, checksum })
            })
            .collect();
        Ok(unsynced)
    }

    fn mark(&mut self, record: &Record) {
        self.marks.note(record);
        self.encoder.add(record);
    }

    /// Makes the next segment and begins it with the marks of all groups, synced.
    fn rotate(&mut self, space: u64) -> io::Result<()> {
        let mut encoder = BatchEncoder::default();
        encoder.start();
        for record in self.marks.records() {
            encoder.add(&record);
        }
        let marks = encoder.finish(self.next_batch, self.segments.salt);
        self.segments.rotate(self.next_batch, marks.len() as u64 + space)?;
        self.segments.write(marks)?;
        self.next_batch += 1;
        self.sync()?;
        self.note_size();
        Ok(())
    }

    fn sync(&mut self) -> io::Result<()> {
        self.metrics.fsyncs.inc();
        self.segments.sync(self.next_batch - 1)
    }

    /// Syncs the batch that [`Writer::begin`] has written. Returns the answer to all its requests.
    pub(super) fn finish(
        &mut self,
        batch: &[Request],
        written: io::Result<Unsynced>,
    ) -> io::Result<()> {
        let result = written.and_then(|written| {
            self.sync()?;
            if closes(batch) {
                self.segments.sync_watermark()?;
            }
            self.metrics.appends.inc_by(written.entries.len() as u64);
            // Truncations first: later entries of the same batch took the place of the void ones.
            for (group, last) in written.truncated {
                self.segments.note_truncated(group, last);
            }
            for (group, position, location) in written.entries {
                self.segments.note_entry(location.segment, group, position.log_index);
                if let Some(log) = self.groups.read().get(&group) {
                    log.lock().written(position, location)?;
                }
            }
            let free = written.purged || !written.carried.is_empty() || !written.ended.is_empty();
            for (group, segment) in written.carried {
                self.segments.note_carried(group, segment);
            }
            // A later replica writes only after this batch, so all entries in it are of the one that has ended.
            for group in written.ended {
                self.segments.note_truncated(group, None);
            }
            if free {
                self.drop_purged()?;
            }
            Ok(())
        });
        if let Err(error) = &result
            && !self.failed.swap(true, Ordering::AcqRel)
        {
            tracing::error!(%error, "the log failed to write, this node refuses writes until restarted");
        }
        self.sync_times.end();
        result
    }

    fn drop_purged(&mut self) -> io::Result<()> {
        self.segments.drop_purged(&self.marks)?;
        self.note_size();
        Ok(())
    }

    fn note_size(&self) {
        let size = size_bytes(&self.contents);
        self.metrics.size_bytes.set(i64::try_from(size).unwrap_or(i64::MAX));
    }
}

/// Whether a batch closes the log. The requests behind it are dropped with the queue, which refuses them.
pub(super) fn closes(batch: &[Request]) -> bool {
    batch.iter().any(|request| matches!(request.work, Work::Close))
}

impl Request {
    pub(super) fn size_bytes(&self) -> usize {
        match &self.work {
            Work::Append(entries) | Work::Carry { entries, .. } => {
                entries.iter().map(|entry| entry.payload.size_bytes()).sum()
            }
            Work::Vote(_)
            | Work::Truncate(_)
            | Work::Purge(_)
            | Work::Commit(_)
            | Work::End(_)
            | Work::Close => 64,
        }
    }
}

pub(super) fn refused() -> io::Error {
    io::Error::other("the log refuses writes after a failure, until this node is restarted")
}
