//! The requests that took effect in a group lately, so that a repeated request takes effect once.
//!
//! Their rows in the engine form a ring: the command at log index `i` has the place `i` modulo [`REMEMBERED_MAX`]. So
//! nothing is ever deleted, and rows that are written one after another lie beside each other. Memory holds only the place of
//! each request. Nearly every question is about a request that is not remembered, and such a question costs no read.
//!
//! The log alone decides what is remembered at a log index (invariant 4), and neither this node's clock nor its restarts.

use std::collections::VecDeque;
use std::ops::{Bound, Range};
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use stator_engine::{Direction, Engine, EngineError, Keyspace, WriteBatch};
use stator_kit::collections::SeededHashMap;
use stator_types::Hlc;

use super::rows::{corrupt, remembered_key, remembered_range};
use crate::ids::{GroupId, RequestId};

/// How long a request is remembered, by the times in the log. Clients and routers give up within seconds. Minutes cover a
/// router that was suspended and woke up.
const REMEMBERED_FOR: Duration = Duration::from_secs(600);

/// The most log entries for which a request is remembered: some 10 MB of rows, or five seconds at 26,000 writes a second in
/// one group.
const REMEMBERED_MAX: u32 = 131_072;

/// How far the times of entries may run against the order of the log: a transaction commits with an earlier time than the
/// writes that its group has logged since.
const OUT_OF_ORDER_MAX: Duration = Duration::from_secs(60);

const FORMAT_VERSION: u8 = 2;

/// A request that took effect, as its row holds it.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Remembered {
    pub(crate) log_index: u64,
    pub(crate) request: RequestId,
    pub(crate) hlc: Hlc,
    /// The answer, given again when the request is repeated.
    pub(crate) outcome: Bytes,
}

impl Remembered {
    /// The key of the row of the command at `log_index`.
    pub(crate) fn key(group: GroupId, log_index: u64) -> Bytes {
        remembered_key(group, place(log_index))
    }

    pub(crate) fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(33 + self.outcome.len());
        out.put_u8(FORMAT_VERSION);
        out.put_u64(self.log_index);
        out.put_u128(self.request.0);
        out.put_u64(self.hlc.0);
        out.put_slice(&self.outcome);
        out.freeze()
    }

    pub(crate) fn decode(value: &Bytes) -> Option<Self> {
        let mut rest = value.clone();
        if rest.try_get_u8().ok()? != FORMAT_VERSION {
            return None;
        }
        Some(Self {
            log_index: rest.try_get_u64().ok()?,
            request: RequestId(rest.try_get_u128().ok()?),
            hlc: Hlc(rest.try_get_u64().ok()?),
            outcome: rest,
        })
    }
}

/// The places of all remembered requests.
#[derive(Debug, Default)]
pub(crate) struct RememberedRequests {
    /// Log indexes by [`short`] ids. Of two requests with one short id, this finds the later. Rows have the whole id.
    places: SeededHashMap<u64, u64>,
    /// Log index, short id and time of each, oldest first.
    order: VecDeque<(u64, u64, Hlc)>,
}

impl RememberedRequests {
    /// Reads what a group remembers after the entry `applied`, when its latest time is `now`. It begins with the newest row and
    /// ends where rows are too old, so a start does not depend on how full the ring is.
    ///
    /// # Errors
    /// [`EngineError`] when the engine cannot be read or written, or a row is damaged.
    pub(crate) fn load(
        engine: &dyn Engine,
        group: GroupId,
        applied: u64,
        now: Hlc,
    ) -> Result<Self, EngineError> {
        remove_rows_of_0_1(engine, group)?;
        let newest = place(applied);
        let rows = rows_backward(engine, group, 0..newest + 1).chain(rows_backward(
            engine,
            group,
            newest + 1..REMEMBERED_MAX,
        ));
        let kept_for = millis(REMEMBERED_FOR + OUT_OF_ORDER_MAX);
        let mut found = Vec::new();
        for row in rows {
            let row = Remembered::decode(&row?).ok_or_else(|| corrupt("remembered", group))?;
            if row.log_index + u64::from(REMEMBERED_MAX) <= applied {
                // The later entry with this place was no command.
                continue;
            }
            if row.hlc.millis().saturating_add(kept_for) < now.millis() {
                break;
            }
            found.push((row.log_index, row.request, row.hlc));
        }
        let mut requests = Self::default();
        for (log_index, request, hlc) in found.into_iter().rev() {
            requests.add(log_index, request, hlc);
        }
        requests.forget(applied, now);
        Ok(requests)
    }

    /// Forgets the requests that are too old for a command at `log_index`, in a group whose latest time is `now`. It begins
    /// with the oldest and stops at the first that stays.
    pub(crate) fn forget(&mut self, log_index: u64, now: Hlc) {
        let kept_for = millis(REMEMBERED_FOR);
        while let Some((oldest, short, hlc)) = self.order.front().copied() {
            let replaced = oldest + u64::from(REMEMBERED_MAX) <= log_index;
            if !replaced && hlc.millis().saturating_add(kept_for) >= now.millis() {
                break;
            }
            self.order.pop_front();
            if self.places.get(&short) == Some(&oldest) {
                self.places.remove(&short);
            }
        }
    }

    pub(crate) fn add(&mut self, log_index: u64, request: RequestId, hlc: Hlc) {
        let short = short(request);
        self.places.insert(short, log_index);
        self.order.push_back((log_index, short, hlc));
    }

    /// The log index of the command that may belong to `request`. The row there says whether it does.
    pub(crate) fn place(&self, request: RequestId) -> Option<u64> {
        self.places.get(&short(request)).copied()
    }
}

/// The outcome of `request`, if the command at `log_index` belongs to it.
///
/// # Errors
/// [`EngineError`] when the engine cannot be read or the row is damaged.
pub(crate) fn outcome_at(
    engine: &dyn Engine,
    group: GroupId,
    log_index: u64,
    request: RequestId,
) -> Result<Option<Bytes>, EngineError> {
    let Some(row) = engine.get(Keyspace::System, &Remembered::key(group, log_index))? else {
        return Ok(None);
    };
    let row = Remembered::decode(&row).ok_or_else(|| corrupt("remembered", group))?;
    let is_it = row.log_index == log_index && row.request == request;
    Ok(is_it.then_some(row.outcome))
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
    let (first, end) = remembered_range(group);
    let behind_the_ring = remembered_key(group, REMEMBERED_MAX);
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
    u32::try_from(log_index % u64::from(REMEMBERED_MAX)).unwrap_or_default()
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// Half of an id, which is random.
fn short(request: RequestId) -> u64 {
    u64::try_from(request.0 & u128::from(u64::MAX)).unwrap_or_default()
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
            request: RequestId(request),
            hlc: Hlc(millis << 16),
            outcome: Bytes::copy_from_slice(&request.to_be_bytes()),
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
    fn find(engine: &MemoryEngine, requests: &RememberedRequests, request: u128) -> Option<Bytes> {
        let place = requests.place(RequestId(request))?;
        outcome_at(engine, GROUP, place, RequestId(request)).unwrap()
    }

    #[test]
    fn a_request_is_found_with_its_outcome_also_after_a_restart() {
        let engine = MemoryEngine::new();
        write(&engine, &[row(5, 50, 1), row(4, 40, 1)]);
        let requests = RememberedRequests::load(&engine, GROUP, 5, Hlc(1 << 16)).unwrap();
        assert_eq!(find(&engine, &requests, 50), Some(row(5, 50, 1).outcome));
        assert_eq!(find(&engine, &requests, 60), None);
        // Another request with the same half of its id is not taken for it.
        assert_eq!(find(&engine, &requests, 50 + (1 << 64)), None);
    }

    #[test]
    fn a_later_entry_takes_the_place_and_time_does_the_rest() {
        let ring = u64::from(REMEMBERED_MAX);
        let engine = MemoryEngine::new();
        write(&engine, &[row(1, 10, 0), row(2, 20, 0), row(3, 30, 500_000)]);
        let now = Hlc(500_000 << 16);
        let mut requests = RememberedRequests::load(&engine, GROUP, 3, now).unwrap();
        // Entry 1 + ring may hold no command and leave the row of 1 behind: it is forgotten all the same.
        requests.forget(1 + ring, Hlc(0));
        assert_eq!(requests.place(RequestId(10)), None);
        assert_eq!(requests.place(RequestId(20)), Some(2));
        write(&engine, &[row(2 + ring, 21, 0)]);
        assert_eq!(find(&engine, &requests, 20), None);
        requests.forget(4, Hlc(600_001 << 16));
        assert_eq!(requests.place(RequestId(20)), None);
        assert_eq!(requests.place(RequestId(30)), Some(3));
    }

    /// A start that read the whole ring took longer with every write until the ring was full.
    #[test]
    fn a_start_remembers_as_much_as_a_node_that_went_on() {
        let ring = u64::from(REMEMBERED_MAX);
        let minute = |at: u64| at * 60_000;
        for first in [5, ring - 3, ring - 1, ring, 3 * ring - 2] {
            let engine = MemoryEngine::new();
            let mut running = RememberedRequests::default();
            // Half an hour of one request a minute, in which one entry is no command: an older row stays at its place.
            let no_command = 25;
            if let Some(stale) = (first + no_command).checked_sub(ring) {
                write(&engine, &[row(stale, 9, 0)]);
            }
            for at in (0..30).filter(|at| *at != no_command) {
                let row = row(first + at, 100 + u128::from(at), minute(at));
                write(&engine, std::slice::from_ref(&row));
                running.add(row.log_index, row.request, row.hlc);
                running.forget(row.log_index, row.hlc);
            }
            let now = Hlc(minute(29) << 16);
            let started = RememberedRequests::load(&engine, GROUP, first + 29, now).unwrap();
            assert_eq!(started.order, running.order, "from {first}");
            assert_eq!(started.order.len(), 10);
            assert_eq!(started.places.len(), 10);
        }
    }

    #[test]
    fn rows_are_those_of_every_release() {
        stator_frozen::hold_bytes(1, "remembered row", "value", &row(5, 50, 1).encode());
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
        RememberedRequests::load(&engine, GROUP, 1, Hlc(0)).unwrap();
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
        fn a_row_is_read_as_it_was_written(log_index: u64, request: u128, hlc: u64, outcome in vec(any::<u8>(), 0..50)) {
            let row = Remembered { log_index, request: RequestId(request), hlc: Hlc(hlc), outcome: outcome.into() };
            prop_assert_eq!(Remembered::decode(&row.encode()), Some(row));
        }

        /// Invariant 8.
        #[test]
        fn arbitrary_bytes_do_not_panic(noise in vec(any::<u8>(), 0..80)) {
            drop(Remembered::decode(&Bytes::from(noise)));
        }
    }
}
