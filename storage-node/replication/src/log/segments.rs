//! The files of the log: which segments there are, which one takes the next batch, and which ones may go.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use stator_engine::Budget;
use tokio::time::Instant;

use super::format::{SEGMENT_HEADER_SIZE, SegmentHeader, segment_name};
use super::record::Marks;
use crate::ids::GroupId;
use stator_log_directory::watermark::Watermark;
use stator_log_directory::{LogDirectory, LogFile, Pause};

/// Bytes of a new segment. Few enough to fill it with zeros in some tens of milliseconds, and enough to make one rarely: at
/// 10,000 writes of 1 KB a second, once in 1.6 s.
pub(crate) const SEGMENT_SIZE: u64 = 16 << 20;

/// The longest pause while a segment is filled with zeros or freed. The writer may have to wait for the zeros.
const PAUSE_MAX: Duration = Duration::from_millis(20);

/// Runs work beside the writer, on another thread.
pub(super) type RunAside = Box<dyn Fn(Box<dyn FnOnce() + Send>) + Send>;

/// The open files by segment id, shared with readers.
pub(super) type OpenSegments = Arc<RwLock<BTreeMap<u64, Arc<dyn LogFile>>>>;

/// The part of a segment's contents that decides whether it may go.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(crate) struct SegmentContents {
    /// The last index of which the segment may hold an entry that is still in force, for each group that has entries here.
    pub(crate) last_index: BTreeMap<GroupId, u64>,
    pub(crate) size_bytes: u64,
}

/// The contents of all segments by their ids. The writer changes them, and the task that cuts the log reads them.
pub(super) type Contents = Arc<Mutex<BTreeMap<u64, SegmentContents>>>;

/// The segments of a log and the place where the next batch goes.
pub(super) struct Segments {
    directory: Arc<dyn LogDirectory>,
    open: OpenSegments,
    contents: Contents,
    current: Option<Current>,
    /// The file of the segment after the current one. It is made ahead, because the writer would stand still while the file
    /// is filled with zeros. It has no header yet: so recovery knows that nothing was written to it.
    next: Option<mpsc::Receiver<io::Result<Arc<dyn LogFile>>>>,
    /// Set once the next segment will be needed soon. Until then it is filled with zeros at the pace of the budget.
    is_next_urgent: Arc<AtomicBool>,
    budget: Budget,
    run_aside: RunAside,
    pub(super) salt: u64,
    segment_size: u64,
    watermark: Watermark,
    watermark_file: Arc<dyn LogFile>,
}

struct Current {
    segment: u64,
    file: Arc<dyn LogFile>,
    offset: u64,
    capacity: u64,
}

impl Segments {
    pub(super) fn new(
        directory: Arc<dyn LogDirectory>,
        open: OpenSegments,
        contents: Contents,
        (run_aside, budget): (RunAside, Budget),
        salt: u64,
        segment_size: u64,
    ) -> io::Result<Self> {
        let first_segment = contents.lock().keys().next().copied().unwrap_or(1);
        Ok(Self {
            watermark: Watermark { salt, first_segment, last_segment: 0, last_batch: 0 },
            watermark_file: Watermark::open(&*directory)?,
            directory,
            open,
            contents,
            current: None,
            next: None,
            is_next_urgent: Arc::default(),
            budget,
            run_aside,
            salt,
            segment_size,
        })
    }

    pub(super) fn has_space(&self, length: u64) -> bool {
        self.current.as_ref().is_some_and(|current| current.offset + length <= current.capacity)
    }

    /// Writes a batch at the end of the current segment, without a sync. Returns its segment and offset.
    pub(super) fn write(&mut self, batch: &[u8]) -> io::Result<(u64, u64)> {
        let current = self.current.as_mut().ok_or_else(no_segment)?;
        current.file.write_at(current.offset, batch)?;
        let offset = current.offset;
        current.offset += batch.len() as u64;
        if current.offset > current.capacity / 2 {
            self.is_next_urgent.store(true, Ordering::Relaxed);
        }
        Ok((current.segment, offset))
    }

    /// Makes the batch that was written last durable, and raises the watermark to its number.
    pub(super) fn sync(&mut self, batch: u64) -> io::Result<()> {
        let current = self.current.as_ref().ok_or_else(no_segment)?;
        let began = Instant::now();
        current.file.sync()?;
        self.budget.note_sync(began.elapsed());
        let is_first_of_segment = self.watermark.last_segment != current.segment;
        (self.watermark.last_segment, self.watermark.last_batch) = (current.segment, batch);
        self.watermark.write(&*self.watermark_file)?;
        // So a lost segment shows even after a power loss.
        if is_first_of_segment { self.sync_watermark() } else { Ok(()) }
    }

    pub(super) fn sync_watermark(&self) -> io::Result<()> {
        self.watermark_file.sync()
    }

    /// Cuts the current segment to its length and begins the next one. The next one's first batch has the number
    /// `first_batch`, and at least `space` bytes fit into it.
    pub(super) fn rotate(&mut self, first_batch: u64, space: u64) -> io::Result<()> {
        if let Some(current) = self.current.take() {
            // Recovery relies on this: every segment but the last holds batches to its very end.
            current.file.truncate(current.offset)?;
            current.file.sync()?;
            if let Some(closed) = self.contents.lock().get_mut(&current.segment) {
                closed.size_bytes = current.offset;
            }
        }
        let last = self.contents.lock().last_key_value().map(|(last, _)| *last);
        let segment = last.map_or(1, |last| last + 1);
        let capacity = self.segment_size.max(SEGMENT_HEADER_SIZE as u64 + space);
        let file = self.take_next(segment, capacity)?;
        file.write_at(0, &SegmentHeader { segment, first_batch, salt: self.salt }.encode())?;
        file.sync()?;
        self.open.write().insert(segment, file.clone());
        let contents = SegmentContents { last_index: BTreeMap::new(), size_bytes: capacity };
        self.contents.lock().insert(segment, contents);
        self.current =
            Some(Current { segment, file, offset: SEGMENT_HEADER_SIZE as u64, capacity });
        self.make_next(segment + 1);
        Ok(())
    }

    /// Begins to make the file of `segment` ahead.
    fn make_next(&mut self, segment: u64) {
        let (result, made) = mpsc::channel();
        let (directory, capacity) = (self.directory.clone(), self.segment_size);
        self.is_next_urgent = Arc::default();
        let (is_urgent, budget) = (Arc::clone(&self.is_next_urgent), self.budget.clone());
        let pause = move |bytes| {
            let pause = budget.spend(Duration::ZERO, bytes).min(PAUSE_MAX);
            let pauses = !pause.is_zero() && !is_urgent.load(Ordering::Relaxed);
            if pauses {
                std::thread::sleep(pause);
            }
            pauses
        };
        (self.run_aside)(Box::new(move || {
            // Without a receiver the log has been closed.
            drop(result.send(make(&*directory, segment, capacity, &pause)));
        }));
        self.next = Some(made);
    }

    /// The file of `segment`, with at least `capacity` bytes: the file that was made ahead, or else a new one.
    fn take_next(&mut self, segment: u64, capacity: u64) -> io::Result<Arc<dyn LogFile>> {
        self.is_next_urgent.store(true, Ordering::Relaxed);
        if let Some(made) = self.next.take() {
            match made.recv() {
                Ok(Ok(file)) if capacity <= self.segment_size => return Ok(file),
                // The file is too small for a large batch, or was not made to its end.
                _ => match self.directory.remove(&segment_name(segment)) {
                    Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                    _ => {}
                },
            }
        }
        make(&*self.directory, segment, capacity, &|_| false)
    }

    /// Notes that `segment` has durable entries of `group` up to `log_index`.
    pub(super) fn note_entry(&self, segment: u64, group: GroupId, log_index: u64) {
        let mut contents = self.contents.lock();
        let of_segment = contents.entry(segment).or_default();
        let last = of_segment.last_index.entry(group).or_default();
        *last = (*last).max(log_index);
    }

    /// Notes that the entries of `group` after `last` are void, durably.
    pub(super) fn note_truncated(&self, group: GroupId, last: Option<u64>) {
        for contents in self.contents.lock().values_mut() {
            match (contents.last_index.get_mut(&group), last) {
                (Some(held), Some(last)) => *held = (*held).min(last),
                (Some(_), None) => drop(contents.last_index.remove(&group)),
                (None, _) => {}
            }
        }
    }

    /// Notes that `group` needs nothing of `segment` and the segments before it any more, durably.
    pub(super) fn note_carried(&self, group: GroupId, segment: u64) {
        for contents in self.contents.lock().range_mut(..=segment) {
            contents.1.last_index.remove(&group);
        }
    }

    /// Removes the oldest segments that hold nothing above any group's purge point. Call it once the purge points are
    /// durable. A crash in between leaves segments, which the next call removes.
    pub(super) fn drop_purged(&mut self, marks: &Marks) -> io::Result<()> {
        loop {
            let segment = {
                let contents = self.contents.lock();
                let Some((segment, oldest)) = contents.first_key_value() else {
                    break;
                };
                let needed = oldest.last_index.iter().any(|(group, last)| {
                    marks.purged(*group).is_none_or(|purged| purged.log_index < *last)
                });
                if needed || contents.len() == 1 {
                    break;
                }
                *segment
            };
            self.watermark.first_segment = segment + 1;
            self.watermark.write(&*self.watermark_file)?;
            self.sync_watermark()?;
            self.directory.remove(&segment_name(segment))?;
            // One by one, so that a crash never leaves a hole among the names.
            self.directory.sync()?;
            self.contents.lock().remove(&segment);
            // Closing the file frees its blocks, which can take as long as hundreds of writes.
            let (file, budget) = (self.open.write().remove(&segment), self.budget.clone());
            (self.run_aside)(Box::new(move || {
                // A reader that still has the file frees it instead.
                if let Some(file) = file.filter(|file| Arc::strong_count(file) == 1) {
                    file.shrink_removed(&|took| {
                        std::thread::sleep(budget.spend(took, 0).min(PAUSE_MAX));
                    });
                }
            }));
        }
        Ok(())
    }
}

impl Drop for Segments {
    fn drop(&mut self) {
        self.is_next_urgent.store(true, Ordering::Relaxed);
    }
}

/// Bytes of all segments on disk, without the one that the writer makes ahead.
pub(super) fn size_bytes(contents: &Contents) -> u64 {
    let contents = contents.lock();
    contents.values().map(|segment| segment.size_bytes).sum()
}

/// Makes the file of a segment, full of zeros. Its name is durable then.
fn make(
    directory: &dyn LogDirectory,
    segment: u64,
    capacity: u64,
    pause: Pause<'_>,
) -> io::Result<Arc<dyn LogFile>> {
    let file = directory.create_in_steps(&segment_name(segment), capacity, pause)?;
    file.sync()?;
    directory.sync()?;
    Ok(file)
}

fn no_segment() -> io::Error {
    io::Error::other("the log has no open segment")
}
