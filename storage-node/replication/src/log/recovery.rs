//! Reads a log at a start: replays every batch, cuts off an interrupted last write, and refuses damage anywhere else.
//! A log that is refused stays as it is.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use bytes::Bytes;

use super::format::{
    BATCH_HEADER_SIZE, BatchHeader, FormatError, Location, SECTOR, SEGMENT_HEADER_SIZE,
    SegmentHeader, decode_body, round_up_to_sector, segment_name, segment_of_name,
};
use super::group_log::GroupLog;
use super::record::{Marks, Record};
use super::segments::SegmentContents;
use crate::entry::{LogPosition, Vote};
use crate::ids::GroupId;
use stator_log_directory::watermark::Watermark;
use stator_log_directory::{LogDirectory, LogFile};

const TRUNCATED: &str = "is truncated, damaged or outdated";

/// What a log held.
pub(super) struct Recovered {
    pub(super) groups: BTreeMap<GroupId, GroupLog>,
    pub(super) marks: Marks,
    /// The entries of each segment that are in force: none that was replaced, purged, or written again in a later segment.
    pub(super) contents: BTreeMap<u64, SegmentContents>,
    pub(super) open: BTreeMap<u64, Arc<dyn LogFile>>,
    /// The number of the next batch.
    pub(super) next_batch: u64,
    /// The salt of the log; `None` for an empty log.
    pub(super) salt: Option<u64>,
}

#[derive(Default)]
struct GroupReplay {
    vote: Option<Vote>,
    purged: Option<LogPosition>,
    floor: Option<LogPosition>,
    entries: BTreeMap<u64, (u64, Location)>,
}

/// Reads the log in `directory`, and cuts its last segment behind the last whole batch.
///
/// # Errors
/// [`io::ErrorKind::InvalidData`] for damage that no interrupted write explains, [`io::ErrorKind::Unsupported`] for a newer format
/// version.
pub(super) fn recover(directory: &dyn LogDirectory) -> io::Result<Recovered> {
    let mut segments: Vec<u64> =
        directory.list()?.iter().filter_map(|name| segment_of_name(name)).collect();
    segments.sort_unstable();
    let unborn = match segments.last() {
        Some(last) if is_unborn(directory, *last)? => segments.pop(),
        _ => None,
    };
    let watermark = Watermark::read(directory)?;
    if let Some(segment) = missing_segment(&segments, watermark) {
        let problem = if Some(segment) == unborn { "is empty" } else { "is missing" };
        return Err(invalid(segment, problem));
    }

    let mut replay = Replay { watermark, salt: watermark.map(|it| it.salt), ..Replay::default() };
    let last = segments.last().copied();
    for segment in segments {
        replay.segment(directory, segment, Some(segment) == last)?;
    }
    let recovered = replay.finish()?;
    if let Some(segment) = unborn {
        tracing::debug!(segment, "removing an uninitialized log segment");
        directory.remove(&segment_name(segment))?;
        directory.sync()?;
    }
    Ok(recovered)
}

/// Whether the writer had made this last segment ahead, or had not made it to the end. Its header never became whole, so nothing was
/// ever written behind it.
fn is_unborn(directory: &dyn LogDirectory, last: u64) -> io::Result<bool> {
    let file = directory.open(&segment_name(last))?;
    let bytes = read(&*file, 0, file.length()?)?;
    if !matches!(SegmentHeader::decode(&bytes), Err(FormatError::Damaged)) {
        return Ok(false);
    }
    let behind = bytes.get(SEGMENT_HEADER_SIZE..).unwrap_or_default();
    if behind.iter().any(|byte| *byte != 0) {
        return Err(damaged(last, 0, "its header is damaged"));
    }
    Ok(true)
}

/// A segment that the log needs, and that is not among the sorted `segments`.
fn missing_segment(segments: &[u64], watermark: Option<Watermark>) -> Option<u64> {
    let (first, last) = (segments.first().copied(), segments.last().copied());
    if let Some(Watermark { first_segment, last_segment, .. }) = watermark {
        if last < Some(last_segment) {
            return Some(last_segment);
        }
        // A release that ignores the watermark may have removed segments since. It has then begun a later one, too.
        if last == Some(last_segment) && first > Some(first_segment) {
            return Some(first_segment);
        }
    }
    let mut expected = (first?..).zip(segments);
    expected.find(|(expected, found)| expected != *found).map(|(expected, _)| expected)
}

#[derive(Default)]
struct Replay {
    groups: BTreeMap<GroupId, GroupReplay>,
    marks: Marks,
    contents: BTreeMap<u64, SegmentContents>,
    open: BTreeMap<u64, Arc<dyn LogFile>>,
    next_batch: Option<u64>,
    salt: Option<u64>,
    watermark: Option<Watermark>,
}

impl Replay {
    fn segment(
        &mut self,
        directory: &dyn LogDirectory,
        segment: u64,
        is_last: bool,
    ) -> io::Result<()> {
        let file = directory.open(&segment_name(segment))?;
        // A segment is a few tens of megabytes, so it is read whole.
        let bytes = Bytes::from(read(&*file, 0, file.length()?)?);
        let header = SegmentHeader::decode(&bytes).map_err(|error| match error {
            FormatError::Version(_) => newer(segment, &error),
            _ => damaged(segment, 0, "its header is damaged"),
        })?;
        if header.segment != segment {
            return Err(damaged(segment, 0, "its header names another segment"));
        }
        if self.salt.is_some_and(|salt| salt != header.salt) {
            return Err(damaged(segment, 0, "it belongs to another log"));
        }
        if self.next_batch.is_some_and(|next| next != header.first_batch) {
            return Err(invalid(segment.saturating_sub(1), TRUNCATED));
        }
        self.salt = Some(header.salt);
        self.next_batch = Some(header.first_batch);

        let mut offset = SEGMENT_HEADER_SIZE;
        while offset < bytes.len() {
            match self.batch(segment, &bytes, offset, header.salt)? {
                Some(length) => offset += length,
                None if !is_last => {
                    return Err(damaged(segment, offset, "it is not the last segment"));
                }
                None => break,
            }
        }
        if is_last && self.watermark.is_some_and(|it| self.next_batch <= Some(it.last_batch)) {
            return Err(invalid(segment, TRUNCATED));
        }
        if offset < bytes.len() {
            self.cut(&*file, segment, &bytes, offset, header.salt)?;
        }
        let contents = SegmentContents {
            last_index: BTreeMap::new(),
            size_bytes: offset.min(bytes.len()) as u64,
        };
        self.contents.insert(segment, contents);
        self.open.insert(segment, file);
        Ok(())
    }

    /// Replays the batch at `offset` and returns its length; `None` where there is no whole batch.
    fn batch(
        &mut self,
        segment: u64,
        bytes: &Bytes,
        offset: usize,
        salt: u64,
    ) -> io::Result<Option<usize>> {
        let Some(header) = bytes.get(offset..).and_then(|bytes| BatchHeader::decode(bytes, salt))
        else {
            return Ok(None);
        };
        let expected = self.next_batch.unwrap_or(header.sequence);
        if header.sequence != expected {
            return Err(damaged(segment, offset, "a batch out of order"));
        }
        let start = offset + BATCH_HEADER_SIZE;
        let size = usize::try_from(header.body_size).map_err(io::Error::other)?;
        let Some(end) = start.checked_add(size).filter(|end| *end <= bytes.len()) else {
            return Ok(None);
        };
        let records = match decode_body(&bytes.slice(start..end), header.records) {
            Ok(records) => records,
            // To cut it off like an interrupted write would lose what a newer version has acknowledged.
            Err(error @ FormatError::UnknownRecord) => return Err(newer(segment, &error)),
            Err(_) => return Ok(None),
        };
        for (within, length, checksum, record) in records {
            let offset = (start + within) as u64;
            self.record(Location { segment, offset, length, checksum }, record);
        }
        self.next_batch = Some(expected + 1);
        Ok(Some(round_up_to_sector(BATCH_HEADER_SIZE + size)))
    }

    fn record(&mut self, location: Location, record: Record) {
        self.marks.note(&record);
        match record {
            Record::Entry(group, entry) => {
                let log_index = entry.position.log_index;
                let entries = &mut self.groups.entry(group).or_default().entries;
                entries.insert(log_index, (entry.position.term, location));
            }
            Record::Vote(group, vote) => {
                self.groups.entry(group).or_default().vote = Some(vote);
            }
            Record::Truncate(group, last) => {
                let entries = &mut self.groups.entry(group).or_default().entries;
                match last {
                    Some(last) => drop(entries.split_off(&(last + 1))),
                    None => entries.clear(),
                }
            }
            Record::Purge(group, position) => {
                self.groups.entry(group).or_default().purged = Some(position);
            }
            Record::End(group, floor) => {
                let replay = self.groups.entry(group).or_default();
                let vote = replay.vote;
                *replay = GroupReplay { vote, floor: Some(floor), ..GroupReplay::default() };
            }
            Record::Floor(group, floor) => {
                self.groups.entry(group).or_default().floor = Some(floor);
            }
            Record::Commit(..) => {}
        }
    }

    /// Cuts off an interrupted last write, after a look whether it can be one. The writer writes a batch only after the sync
    /// of the batch before, so a later batch proves that this place was once whole.
    fn cut(
        &self,
        file: &dyn LogFile,
        segment: u64,
        bytes: &Bytes,
        offset: usize,
        salt: u64,
    ) -> io::Result<()> {
        let expected = self.next_batch.unwrap_or_default();
        let mut later = offset;
        while let Some(rest) = bytes.get(later..).filter(|rest| !rest.is_empty()) {
            if BatchHeader::decode(rest, salt).is_some_and(|header| header.sequence > expected) {
                return Err(damaged(segment, offset, "a later batch is intact"));
            }
            later += SECTOR;
        }
        let torn = bytes.get(offset..).unwrap_or_default().iter().any(|byte| *byte != 0);
        if torn {
            tracing::warn!(segment, offset, "cutting an interrupted write off the end of the log");
        }
        file.truncate(offset as u64)?;
        file.sync()
    }

    fn finish(mut self) -> io::Result<Recovered> {
        let mut groups = BTreeMap::new();
        for (group, mut replay) in self.groups {
            let first = match replay.purged {
                Some(purged) => {
                    replay.entries = replay.entries.split_off(&(purged.log_index + 1));
                    purged.log_index + 1
                }
                None => 0,
            };
            for (expected, found) in (first..).zip(replay.entries.keys()) {
                if expected != *found {
                    return Err(io::Error::new(
                        io::ErrorKind::InvalidData,
                        format!("the log of group {group} lacks entry {expected}"),
                    ));
                }
            }
            for (log_index, (_, location)) in &replay.entries {
                let contents = self.contents.entry(location.segment).or_default();
                contents.last_index.insert(group, *log_index);
            }
            let GroupReplay { vote, purged, floor, entries } = replay;
            let mut log = GroupLog::recovered(vote, purged, floor, entries.into_values())?;
            log.committed = self.marks.committed(group);
            groups.insert(group, log);
        }
        Ok(Recovered {
            groups,
            marks: self.marks,
            contents: self.contents,
            open: self.open,
            next_batch: self.next_batch.unwrap_or(1),
            salt: self.salt,
        })
    }
}

fn read(file: &dyn LogFile, offset: u64, length: u64) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; usize::try_from(length).map_err(io::Error::other)?];
    file.read_at(offset, &mut bytes)?;
    Ok(bytes)
}

fn newer(segment: u64, error: &FormatError) -> io::Error {
    io::Error::new(io::ErrorKind::Unsupported, format!("log segment {segment}: {error}"))
}

fn damaged(segment: u64, offset: usize, reason: &str) -> io::Error {
    invalid(segment, &format!("is damaged at byte {offset}: {reason}"))
}

fn invalid(segment: u64, problem: &str) -> io::Error {
    let message = format!("the file log/{} {problem}", segment_name(segment));
    io::Error::new(io::ErrorKind::InvalidData, message)
}
