//! The rows of the requests that took effect in a group lately, so that a retry takes no effect.
//!
//! The rows form a ring: the entry at log index `i` has the place `i` modulo [`RING_ENTRIES`]. So
//! rows that are written one after another lie beside each other. A busy group goes round the ring
//! while it still remembers a row. It then copies that row to an *overflow* key, which has the
//! whole log index.
//!
//! [`super::request_index`] finds the row of a request, and decides how long it is remembered.
//! [`super::sweep`] deletes the rows afterwards.

use std::collections::BTreeMap;
use std::ops::{Bound, Range};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use stator_engine::{Direction, Engine, EngineError, Keyspace, WriteBatch};
use stator_types::Hlc;

use super::request_index::{RequestIndex, may_follow_remembered};
use super::rows::{corrupt, overflow_key, remembered_key, remembered_range};
use crate::ids::{GroupId, RequestId};

/// The number of places in the ring. An entry with several commands needs only one.
pub(super) const RING_ENTRIES: u32 = 131_072;

/// The versions of a row with one request, and of one with several, which needs format level 4.
const ONE: u8 = 2;
const SEVERAL: u8 = 3;

/// The requests of one entry that took effect, as its row holds them.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Remembered {
    pub(crate) log_index: u64,
    /// The latest timestamp of the requests.
    pub(crate) hlc: Hlc,
    /// Each with its answer for a retry. A large answer is empty here, see [`super::outcomes`].
    pub(crate) requests: Vec<(RequestId, Bytes)>,
}

impl Remembered {
    /// The key of the row of the entry at `log_index`.
    pub(crate) fn key(group: GroupId, log_index: u64) -> Bytes {
        remembered_key(group, place(log_index))
    }

    pub(crate) fn outcome(&self, request: RequestId) -> Option<Bytes> {
        self.requests.iter().find(|(id, _)| *id == request).map(|(_, outcome)| outcome.clone())
    }

    pub(crate) fn encode(&self) -> Bytes {
        // `freeze` allocates again unless the capacity is exact.
        if let [(request, outcome)] = self.requests.as_slice() {
            let mut out = BytesMut::with_capacity(33 + outcome.len());
            out.put_u8(ONE);
            out.put_u64(self.log_index);
            out.put_u128(request.0);
            out.put_u64(self.hlc.0);
            out.put_slice(outcome);
            return out.freeze();
        }
        let requests = self.requests.iter().map(|(_, outcome)| 20 + outcome.len()).sum::<usize>();
        let mut out = BytesMut::with_capacity(17 + requests);
        out.put_u8(SEVERAL);
        out.put_u64(self.log_index);
        out.put_u64(self.hlc.0);
        for (request, outcome) in &self.requests {
            out.put_u128(request.0);
            out.put_u32(u32::try_from(outcome.len()).unwrap_or(u32::MAX));
            out.put_slice(outcome);
        }
        out.freeze()
    }

    pub(crate) fn decode(value: &Bytes) -> Option<Self> {
        let mut rest = value.clone();
        let (version, log_index) = (rest.try_get_u8().ok()?, rest.try_get_u64().ok()?);
        if version == ONE {
            let (request, hlc) =
                (RequestId(rest.try_get_u128().ok()?), Hlc(rest.try_get_u64().ok()?));
            return Some(Self { log_index, hlc, requests: vec![(request, rest)] });
        }
        let (hlc, mut requests) = (Hlc(rest.try_get_u64().ok()?), Vec::new());
        while !rest.is_empty() {
            let request = RequestId(rest.try_get_u128().ok()?);
            let length =
                usize::try_from(rest.try_get_u32().ok()?).ok().filter(|it| *it <= rest.len())?;
            requests.push((request, rest.split_to(length)));
        }
        (version == SEVERAL).then_some(Self { log_index, hlc, requests })
    }
}

/// Reads what a group remembers after the entry `applied`, when its latest time is `now`.
///
/// It begins with the newest row and ends where rows are too old, so a start does not depend on how
/// full the ring is.
///
/// # Errors
/// [`EngineError`] when the engine cannot be read or written, or a row is damaged.
pub(crate) fn load(
    engine: &dyn Engine,
    group: GroupId,
    applied: u64,
    now: Hlc,
) -> Result<RequestIndex, EngineError> {
    remove_rows_of_0_1(engine, group)?;
    let newest = place(applied);
    let ring = rows_backward(engine, group, 0..newest + 1)
        .chain(rows_backward(engine, group, newest + 1..RING_ENTRIES))
        .map(|row| (row, applied.saturating_sub(u64::from(RING_ENTRIES) - 1)));
    let overflow = overflow_backward(engine, group).map(|row| (row, 0));
    let mut entries = BTreeMap::new();
    let mut later = 0;
    for (row, lowest_index) in ring.chain(overflow) {
        let row = Remembered::decode(&row?).ok_or_else(|| corrupt("remembered", group))?;
        if row.log_index < lowest_index {
            // The later entry with this place was no command.
            continue;
        }
        if !may_follow_remembered(row.hlc, later, now) {
            break;
        }
        later += row.requests.len();
        let ids: Vec<RequestId> = row.requests.iter().map(|(id, _)| *id).collect();
        entries.insert(row.log_index, (row.hlc, ids));
    }
    let oldest = entries.keys().next().map_or(applied + 1, |log_index| *log_index);
    let mut index = RequestIndex::starting_at(oldest);
    for (log_index, (hlc, ids)) in entries {
        index.add(log_index, hlc, ids);
    }
    index.advance(applied + 1, now);
    index.written();
    Ok(index)
}

/// Returns the outcome of `request`, if the entry at `log_index` has it.
///
/// # Errors
/// [`EngineError`] when the engine cannot be read or the row is damaged.
pub(crate) fn outcome_at(
    engine: &dyn Engine,
    group: GroupId,
    log_index: u64,
    request: RequestId,
) -> Result<Option<Bytes>, EngineError> {
    // In this order, because the row may move to its overflow key between the two reads.
    let row = match read(engine, group, &Remembered::key(group, log_index), log_index)? {
        Some(row) => Some(row),
        None => read(engine, group, &overflow_key(group, log_index), log_index)?,
    };
    Ok(row.and_then(|row| row.outcome(request)))
}

/// Adds to `batch` a copy of the row of the entry at `log_index`, under its overflow key.
///
/// # Errors
/// As [`outcome_at`].
pub(crate) fn copy_to_overflow(
    engine: &dyn Engine,
    group: GroupId,
    log_index: u64,
    batch: &mut WriteBatch,
) -> Result<(), EngineError> {
    if let Some(row) = read(engine, group, &Remembered::key(group, log_index), log_index)? {
        batch.put(Keyspace::System, overflow_key(group, log_index), row.encode());
    }
    Ok(())
}

/// Returns the ranges of keys that have the rows of these log entries. They may have others too.
pub(super) fn key_ranges(group: GroupId, entries: Range<u64>) -> [Range<Bytes>; 2] {
    let ring = u64::from(RING_ENTRIES);
    let places = match entries.start / ring == entries.end / ring {
        true => place(entries.start)..place(entries.end),
        false => 0..RING_ENTRIES,
    };
    [
        remembered_key(group, places.start)..remembered_key(group, places.end),
        overflow_key(group, entries.start)..overflow_key(group, entries.end),
    ]
}

/// Returns the row under `key`, if it is that of the entry at `log_index`.
fn read(
    engine: &dyn Engine,
    group: GroupId,
    key: &[u8],
    log_index: u64,
) -> Result<Option<Remembered>, EngineError> {
    let Some(row) = engine.get(Keyspace::System, key)? else {
        return Ok(None);
    };
    let row = Remembered::decode(&row).ok_or_else(|| corrupt("remembered", group))?;
    Ok(Some(row).filter(|row| row.log_index == log_index))
}

/// Returns the values of the overflow rows, the newest first.
fn overflow_backward(
    engine: &dyn Engine,
    group: GroupId,
) -> impl Iterator<Item = Result<Bytes, EngineError>> {
    let first = overflow_key(group, 0);
    let last = overflow_key(group, u64::MAX);
    let (first, last) = (Bound::Included(&*first), Bound::Included(&*last));
    engine.scan(Keyspace::System, first, last, Direction::Backward).map(|row| Ok(row?.1))
}

/// The values of the rows with these places, the last one first.
fn rows_backward(
    engine: &dyn Engine,
    group: GroupId,
    places: Range<u32>,
) -> impl Iterator<Item = Result<Bytes, EngineError>> {
    let (first, end) = (remembered_key(group, places.start), remembered_key(group, places.end));
    let (first, end) = (Bound::Included(&*first), Bound::Excluded(&*end));
    let rows = engine.scan(Keyspace::System, first, end, Direction::Backward);
    // Of a key of 0.1, only the beginning is a place.
    rows.filter(|row| row.as_ref().map_or(true, |(key, _)| !is_older(key))).map(|row| Ok(row?.1))
}

/// Removes the rows of version 0.1. So a request that is repeated across the upgrade from that version may take effect twice.
fn remove_rows_of_0_1(engine: &dyn Engine, group: GroupId) -> Result<(), EngineError> {
    let (first, _) = remembered_range(group);
    let end = overflow_key(group, 0);
    let behind_the_ring = remembered_key(group, RING_ENTRIES);
    let (ring, end) = (Bound::Included(&*behind_the_ring), Bound::Excluded(&*end));
    // Their keys are random or begin with a time, so nearly all of them lie behind the ring.
    if engine.scan(Keyspace::System, ring, end, Direction::Forward).next().is_none() {
        return Ok(());
    }
    let mut older = WriteBatch::new();
    for row in engine.scan(Keyspace::System, Bound::Included(&*first), end, Direction::Forward) {
        let (key, _) = row?;
        if is_older(&key) {
            older.delete(Keyspace::System, key);
        }
    }
    engine.write(older)
}

/// Today's keys end with a place of four bytes, the keys of 0.1 with an id of 16 or an index of 8.
fn is_older(key: &[u8]) -> bool {
    key.len() != remembered_key(GroupId(0), 0).len()
}

/// The place in the ring of the command at `log_index`.
fn place(log_index: u64) -> u32 {
    u32::try_from(log_index % u64::from(RING_ENTRIES)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;
    use stator_engine::MemoryEngine;

    use super::*;

    const GROUP: GroupId = GroupId(3);

    fn row(log_index: u64, request: u128, millis: u64) -> Remembered {
        Remembered {
            log_index,
            hlc: Hlc(millis << 16),
            requests: vec![(RequestId(request), Bytes::copy_from_slice(&request.to_be_bytes()))],
        }
    }

    fn write(engine: &MemoryEngine, rows: &[Remembered]) {
        let mut batch = WriteBatch::new();
        for row in rows {
            let key = Remembered::key(GROUP, row.log_index);
            batch.put(Keyspace::System, key, row.encode());
        }
        engine.write(batch).unwrap();
    }

    /// What is remembered of `request`, as a leader asks.
    fn find(engine: &MemoryEngine, requests: &RequestIndex, request: u128) -> Option<Bytes> {
        let place = requests.find(RequestId(request))?;
        outcome_at(engine, GROUP, place, RequestId(request)).unwrap()
    }

    #[test]
    fn a_request_is_found_with_its_outcome_also_after_a_restart() {
        let engine = MemoryEngine::new();
        write(&engine, &[row(5, 50, 1), row(4, 40, 1)]);
        let requests = load(&engine, GROUP, 5, Hlc(1 << 16)).unwrap();
        assert_eq!(find(&engine, &requests, 50), row(5, 50, 1).outcome(RequestId(50)));
        assert_eq!(find(&engine, &requests, 60), None);
        // Another request with the same half of its id is not taken for it.
        assert_eq!(find(&engine, &requests, 50 + (1 << 64)), None);
    }

    /// Applies a row as the state machine does.
    fn apply(engine: &MemoryEngine, index: &mut RequestIndex, row: &Remembered) {
        let mut batch = WriteBatch::new();
        if let Some(replaced) = index.replaced_by(row.log_index) {
            copy_to_overflow(engine, GROUP, replaced, &mut batch).unwrap();
        }
        batch.put(Keyspace::System, Remembered::key(GROUP, row.log_index), row.encode());
        engine.write(batch).unwrap();
        index.add(row.log_index, row.hlc, row.requests.iter().map(|(id, _)| *id));
        index.advance(row.log_index + 1, row.hlc);
        index.written();
    }

    #[test]
    fn a_row_that_loses_its_place_within_two_minutes_is_still_found_also_after_a_restart() {
        let ring = u64::from(RING_ENTRIES);
        let engine = MemoryEngine::new();
        let mut running = RequestIndex::starting_at(0);
        let rows = [row(1, 10, 0), row(2, 20, 200_000), row(3, 30, 300_000)];
        for row in rows.iter().chain(&[row(1 + ring, 11, 300_000), row(2 + ring, 21, 300_000)]) {
            apply(&engine, &mut running, row);
        }
        let started = load(&engine, GROUP, 2 + ring, Hlc(300_000 << 16)).unwrap();
        for index in [running, started] {
            let found = [10, 20, 30, 21].map(|id| find(&engine, &index, id).is_some());
            assert_eq!(found, [false, true, true, true]);
            // A replica of release 0.5 has forgotten the request, and would apply it again.
            assert_eq!(index.find_replicated(RequestId(20)), None);
        }
    }

    /// A start that read the whole ring took longer with every write until the ring was full.
    #[test]
    fn a_start_remembers_as_much_as_a_node_that_went_on() {
        let ring = u64::from(RING_ENTRIES);
        let minute = |at: u64| at * 60_000;
        for first in [5, ring - 3, ring - 1, ring, 3 * ring - 2] {
            let engine = MemoryEngine::new();
            let mut running = RequestIndex::starting_at(0);
            // Half an hour of one request a minute, in which one entry is no command: an older row stays at its place.
            let no_command = 25;
            if let Some(stale) = (first + no_command).checked_sub(ring) {
                write(&engine, &[row(stale, 9, 0)]);
            }
            for at in (0..30).filter(|at| *at != no_command) {
                apply(&engine, &mut running, &row(first + at, 100 + u128::from(at), minute(at)));
            }
            let now = Hlc(minute(29) << 16);
            let started = load(&engine, GROUP, first + 29, now).unwrap();
            let places = |index: &RequestIndex| {
                Vec::from_iter((0..130).filter_map(|id| index.find_replicated(RequestId(id))))
            };
            assert_eq!(places(&started), places(&running), "from {first}");
            assert_eq!(places(&started).len(), 10);
        }
    }

    #[test]
    fn rows_are_those_of_every_release() {
        stator_frozen::hold_bytes(1, "remembered row", "value", &row(5, 50, 1).encode());
        stator_frozen::hold_bytes(4, "remembered row", "several", &shared(5, 2, 1).encode());
    }

    /// The row of an entry with `count` requests. The id of the first one is `log_index` times 100.
    fn shared(log_index: u64, count: u128, millis: u64) -> Remembered {
        let of = |number| row(log_index, u128::from(log_index) * 100 + number, millis).requests;
        Remembered { requests: (0..count).flat_map(of).collect(), ..row(log_index, 0, millis) }
    }

    /// 1,600 entries and 6,400 writes a second in one group, for two minutes.
    #[test]
    fn a_busy_group_remembers_two_minutes_also_after_a_restart() {
        let engine = MemoryEngine::new();
        let mut running = RequestIndex::starting_at(0);
        let last = 1_600 * 120;
        for at in 1..=last {
            apply(&engine, &mut running, &shared(at, 4, at * 5 / 8));
        }
        let started = load(&engine, GROUP, last, Hlc(120_000 << 16)).unwrap();
        for index in [running, started] {
            assert_eq!(find(&engine, &index, 103), Some(103_u128.to_be_bytes().to_vec().into()));
            let newest = u128::from(last) * 100;
            let oldest_replicated = newest - 100 * (u128::from(RING_ENTRIES) / 4 - 1);
            assert!(index.find_replicated(RequestId(oldest_replicated)).is_some());
            assert!(index.find_replicated(RequestId(oldest_replicated - 97)).is_none());
        }
    }

    #[test]
    fn rows_of_version_0_1_are_removed_and_others_stay() {
        let engine = MemoryEngine::new();
        write(&engine, &[row(1, 10, 0)]);
        let mut batch = WriteBatch::new();
        let (first, end) = remembered_range(GROUP);
        for (prefix, rest) in [(&first, 16), (&first, 8)] {
            let older = [&prefix[..], &vec![7; rest]].concat();
            assert!(older < end);
            batch.put(Keyspace::System, older, Bytes::from_static(&[1]));
        }
        engine.write(batch).unwrap();
        load(&engine, GROUP, 1, Hlc(0)).unwrap();
        let bounds = (Bound::Included(&*first), Bound::Excluded(&*end));
        let left: Vec<_> = engine
            .scan(Keyspace::System, bounds.0, bounds.1, Direction::Forward)
            .map(Result::unwrap)
            .collect();
        assert_eq!(left, [(Remembered::key(GROUP, 1), row(1, 10, 0).encode())]);
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn a_row_is_read_as_it_was_written(log_index: u64, hlc: u64, requests in vec((any::<u128>(), vec(any::<u8>(), 0..50)), 1..4)) {
            let requests = requests.into_iter().map(|(id, outcome)| (RequestId(id), outcome.into())).collect();
            let row = Remembered { log_index, hlc: Hlc(hlc), requests };
            prop_assert_eq!(Remembered::decode(&row.encode()), Some(row));
        }

        /// Invariant 8.
        #[test]
        fn arbitrary_bytes_do_not_panic(noise in vec(any::<u8>(), 0..80)) {
            drop(Remembered::decode(&Bytes::from(noise)));
        }
    }
}
