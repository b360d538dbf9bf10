//! One group's log in memory: where each entry stands, and the newest entries themselves.

use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::format::Location;
use super::record::{Record, decode_record};
use super::segments::OpenSegments;
use crate::entry::{LogEntry, LogPosition, Payload, Vote};
use stator_log_directory::LogFile;

/// Bytes of written entries that each group keeps in memory, beside all that are not yet written. Followers that keep up
/// and the state machine read from here; a follower that catches up makes this node read from disk.
const CACHE_SIZE_BYTES: usize = 2 << 20;

/// The log of one group. Entries stand at `first..first + slots.len()`, without holes.
#[derive(Debug, Default)]
pub(super) struct GroupLog {
    pub(super) vote: Option<Vote>,
    /// The last entry that the log has recorded as committed. It may have been purged since.
    pub(super) committed: Option<LogPosition>,
    purged: Option<LogPosition>,
    /// How far the logs of earlier replicas of the group on this node had been. Entries up to here may have been committed because
    /// this node had them.
    floor: Option<LogPosition>,
    /// One for each entry. There may be millions, so a slot is small.
    slots: VecDeque<Slot>,
    /// The payloads of the newest entries, among them all that are not yet written.
    cached: VecDeque<Payload>,
    cached_bytes: usize,
}

#[derive(Copy, Clone, Debug)]
struct Slot {
    term: u64,
    place: EntryLocation,
}

/// A [`Location`] in half of its size. A record is never empty, so a length of 0 marks an entry that is not yet in a
/// segment.
#[derive(Copy, Clone, Debug, Default, Eq, PartialEq)]
struct EntryLocation {
    segment: u32,
    offset: u32,
    length: u32,
    checksum: u32,
}

impl EntryLocation {
    /// # Errors
    /// More than 2^32 segments, or a segment of more than 4 GiB.
    fn of(location: Location) -> io::Result<Self> {
        Ok(Self {
            segment: u32::try_from(location.segment).map_err(io::Error::other)?,
            offset: u32::try_from(location.offset).map_err(io::Error::other)?,
            length: location.length,
            checksum: location.checksum,
        })
    }

    fn location(self) -> Option<Location> {
        (self.length > 0).then(|| Location {
            segment: u64::from(self.segment),
            offset: u64::from(self.offset),
            length: self.length,
            checksum: self.checksum,
        })
    }
}

/// An entry, or where to read it.
pub(super) enum Found {
    Cached(LogEntry),
    OnDisk(LogPosition, Location, Arc<dyn LogFile>),
}

impl GroupLog {
    /// A log as recovery found it.
    ///
    /// # Errors
    /// An entry in a place beyond the bounds of [`EntryLocation`].
    pub(super) fn recovered(
        vote: Option<Vote>,
        purged: Option<LogPosition>,
        floor: Option<LogPosition>,
        entries: impl Iterator<Item = (u64, Location)>,
    ) -> io::Result<Self> {
        let slots = entries.map(|(term, location)| {
            let place = EntryLocation::of(location)?;
            Ok(Slot { term, place })
        });
        let slots = slots.collect::<io::Result<_>>()?;
        Ok(Self { vote, purged, floor, slots, ..Self::default() })
    }

    /// The floor after the end of this replica, whose engine has applied the log up to `applied`.
    pub(super) fn next_floor(&self, applied: Option<LogPosition>) -> LogPosition {
        let ends = [self.last(), applied, self.floor];
        ends.into_iter().flatten().max().unwrap_or(LogPosition { term: 0, log_index: 0 })
    }

    /// Forgets everything but the vote.
    pub(super) fn clear(&mut self, floor: LogPosition) {
        *self = Self { vote: self.vote, floor: Some(floor), ..Self::default() };
    }

    /// Whether a log that ends at `last` has all entries that may have been committed because an earlier replica of the group on
    /// this node had them.
    pub(super) fn reaches_floor(&self, last: Option<LogPosition>) -> bool {
        last >= self.floor
    }

    pub(super) fn purged(&self) -> Option<LogPosition> {
        self.purged
    }

    fn first(&self) -> u64 {
        self.purged.map_or(0, |purged| purged.log_index + 1)
    }

    fn end(&self) -> u64 {
        self.first() + self.slots.len() as u64
    }

    pub(super) fn last(&self) -> Option<LogPosition> {
        match self.slots.back() {
            Some(slot) => Some(LogPosition { term: slot.term, log_index: self.end() - 1 }),
            None => self.purged,
        }
    }

    fn slot_number(&self, log_index: u64) -> Option<usize> {
        log_index.checked_sub(self.first()).and_then(|number| usize::try_from(number).ok())
    }

    /// The number of slots from the front whose payload is no longer in memory.
    fn uncached(&self) -> usize {
        self.slots.len() - self.cached.len()
    }

    /// Whether all entries are in segments.
    pub(super) fn is_written(&self) -> bool {
        let last = self.slots.back();
        last.is_none_or(|slot| slot.place.location().is_some())
    }

    /// Adds the next entry, which can be read at once.
    ///
    /// # Errors
    /// An entry that does not continue the log, which would be a hole.
    pub(super) fn append(&mut self, entry: &LogEntry) -> io::Result<()> {
        if entry.position.log_index != self.end() {
            return Err(io::Error::other(format!(
                "entry {} does not continue the log that ends before {}",
                entry.position.log_index,
                self.end()
            )));
        }
        self.cached_bytes += entry.payload.size_bytes();
        self.slots.push_back(Slot { term: entry.position.term, place: EntryLocation::default() });
        self.cached.push_back(entry.payload.clone());
        Ok(())
    }

    /// Removes the entries after `last`.
    pub(super) fn truncate(&mut self, last: Option<u64>) {
        let keep = last.map_or(0, |last| (last + 1).saturating_sub(self.first()));
        let keep = usize::try_from(keep).unwrap_or(usize::MAX);
        while self.slots.len() > keep {
            self.slots.pop_back();
            let payload = self.cached.pop_back();
            self.cached_bytes -= payload.as_ref().map_or(0, Payload::size_bytes);
        }
    }

    /// Forgets the entries up to `position`, which may lie beyond the end of the log.
    pub(super) fn purge(&mut self, position: LogPosition) {
        if self.purged.is_some_and(|purged| purged.log_index >= position.log_index) {
            return;
        }
        let gone = (position.log_index + 1).saturating_sub(self.first());
        let gone = usize::try_from(gone).unwrap_or(usize::MAX);
        self.slots.drain(..gone.min(self.slots.len()));
        while self.cached.len() > self.slots.len() {
            self.let_oldest_go();
        }
        self.purged = Some(position);
    }

    fn let_oldest_go(&mut self) {
        let payload = self.cached.pop_front();
        self.cached_bytes -= payload.as_ref().map_or(0, Payload::size_bytes);
    }

    /// Notes where an entry was written, unless it was replaced or purged meanwhile, and drops old payloads from memory.
    ///
    /// # Errors
    /// A place beyond the bounds of [`EntryLocation`].
    pub(super) fn written(&mut self, position: LogPosition, location: Location) -> io::Result<()> {
        let slot = self.slot_number(position.log_index).and_then(|at| self.slots.get_mut(at));
        if let Some(slot) = slot
            && slot.term == position.term
        {
            slot.place = EntryLocation::of(location)?;
        }
        while self.cached_bytes > CACHE_SIZE_BYTES {
            let oldest = self.slots.get(self.uncached());
            if oldest.is_none_or(|slot| slot.place.location().is_none()) {
                break;
            }
            self.let_oldest_go();
        }
        Ok(())
    }

    /// The entries of `range` that are in the log.
    ///
    /// # Errors
    /// An entry that is neither in memory nor in an open segment, which is a broken invariant.
    pub(super) fn find(&self, range: Range<u64>, open: &OpenSegments) -> io::Result<Vec<Found>> {
        let start = range.start.max(self.first());
        let end = range.end.min(self.end());
        let mut found = Vec::new();
        for log_index in start..end {
            let number = self.slot_number(log_index);
            let slot = number.and_then(|at| self.slots.get(at));
            let (Some(number), Some(slot)) = (number, slot) else {
                return Err(io::Error::other("hole in the log"));
            };
            let position = LogPosition { term: slot.term, log_index };
            let cached = number.checked_sub(self.uncached());
            let payload = cached.and_then(|at| self.cached.get(at));
            found.push(match (payload, slot.place.location()) {
                (Some(payload), _) => {
                    Found::Cached(LogEntry { position, payload: payload.clone() })
                }
                (None, Some(location)) => {
                    let file = open.read().get(&location.segment).cloned();
                    let file = file.ok_or_else(|| io::Error::other("entry in no open segment"))?;
                    Found::OnDisk(position, location, file)
                }
                (None, None) => {
                    return Err(io::Error::other("entry neither written nor in memory"));
                }
            });
        }
        Ok(found)
    }

    /// The term of the entry at `log_index`, unless that is purged or beyond the end.
    pub(super) fn term_at(&self, log_index: u64) -> Option<u64> {
        Some(self.slots.get(self.slot_number(log_index)?)?.term)
    }

    /// The place of the entry at `position`, if it is in force and in a segment.
    pub(super) fn location(&self, position: LogPosition) -> Option<Location> {
        let number = self.slot_number(position.log_index)?;
        let slot = self.slots.get(number)?;
        let location = slot.place.location();
        location.filter(|_| slot.term == position.term)
    }

    /// The entries in `segment` and in the segments before it, with their places.
    pub(super) fn standing_up_to(&self, segment: u64) -> Vec<(LogPosition, Location)> {
        let standing = (self.first()..).zip(&self.slots);
        let standing = standing.filter_map(|(log_index, slot)| {
            let location = slot.place.location()?;
            let term = slot.term;
            (location.segment <= segment).then_some((LogPosition { term, log_index }, location))
        });
        standing.collect()
    }
}

impl Found {
    /// The entry; if it is not in memory, this reads it from disk and checks it.
    pub(super) fn read(self) -> io::Result<LogEntry> {
        let (position, location, file) = match self {
            Self::Cached(entry) => return Ok(entry),
            Self::OnDisk(position, location, file) => (position, location, file),
        };
        let mut body = vec![0; usize::try_from(location.length).map_err(io::Error::other)?];
        file.read_at(location.offset, &mut body)?;
        match decode_record(&Bytes::from(body), location.checksum) {
            Ok(Record::Entry(_, entry)) if entry.position == position => Ok(entry),
            _ => Err(io::Error::new(
                io::ErrorKind::InvalidData,
                format!("log entry {} is damaged on disk", position.log_index),
            )),
        }
    }
}
