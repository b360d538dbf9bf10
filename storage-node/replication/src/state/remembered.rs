//! The requests that took effect in a group lately, so that a repeated request takes effect once.
//!
//! Their rows in the engine form a ring: the entry at log index `i` has the place `i` modulo [`REMEMBERED_MAX`]. So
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

/// The most log entries for which a request is remembered: five seconds at 26,000 entries a second in one group. An entry with
/// several commands needs only one place, so the ring covers no less time when entries are shared.
const REMEMBERED_MAX: u32 = 131_072;

/// Beyond [`REMEMBERED_MAX`] requests, memory holds only those of this time: three times the deadline of a request.
const REMEMBERED_FOR_IF_MANY: Duration = Duration::from_secs(15);

/// How far the times of entries may run against the order of the log: a transaction commits with an earlier time than the
/// writes that its group has logged since.
const OUT_OF_ORDER_MAX: Duration = Duration::from_secs(60);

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
        let mut requests = Self::default();
        for row in rows {
            let row = Remembered::decode(&row?).ok_or_else(|| corrupt("remembered", group))?;
            if row.log_index + u64::from(REMEMBERED_MAX) <= applied {
                // The later entry with this place was no command.
                continue;
            }
            let kept_for = millis(kept_for(requests.order.len()) + OUT_OF_ORDER_MAX);
            if row.hlc.millis().saturating_add(kept_for) < now.millis() {
                break;
            }
            for (request, _) in row.requests.iter().rev() {
                requests.places.entry(short(*request)).or_insert(row.log_index);
                requests.order.push_front((row.log_index, short(*request), row.hlc));
            }
        }
        requests.forget(applied, now);
        Ok(requests)
    }

    /// Forgets the requests that are too old for a command at `log_index`, in a group whose latest time is `now`. It begins
    /// with the oldest and stops at the first that stays.
    pub(crate) fn forget(&mut self, log_index: u64, now: Hlc) {
        while let Some((oldest, short, hlc)) = self.order.front().copied() {
            let kept_for = millis(kept_for(self.order.len() - 1));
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

    pub(crate) fn add(&mut self, row: &Remembered) {
        for short in row.requests.iter().map(|(request, _)| short(*request)) {
            self.places.insert(short, row.log_index);
            self.order.push_back((row.log_index, short, row.hlc));
        }
    }

    /// The log index of the command that may belong to `request`. The row there says whether it does.
    pub(crate) fn place(&self, request: RequestId) -> Option<u64> {
        self.places.get(&short(request)).copied()
    }
}

/// Returns how long a request is remembered. `later` is the number of newer requests in memory.
fn kept_for(later: usize) -> Duration {
    if later < REMEMBERED_MAX as usize { REMEMBERED_FOR } else { REMEMBERED_FOR_IF_MANY }
}

/// The outcome of `request`, if the entry at `log_index` has it.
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
    Ok(row.outcome(request).filter(|_| row.log_index == log_index))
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
    fn find(engine: &MemoryEngine, requests: &RememberedRequests, request: u128) -> Option<Bytes> {
        let place = requests.place(RequestId(request))?;
        outcome_at(engine, GROUP, place, RequestId(request)).unwrap()
    }

    #[test]
    fn a_request_is_found_with_its_outcome_also_after_a_restart() {
        let engine = MemoryEngine::new();
        write(&engine, &[row(5, 50, 1), row(4, 40, 1)]);
        let requests = RememberedRequests::load(&engine, GROUP, 5, Hlc(1 << 16)).unwrap();
        assert_eq!(find(&engine, &requests, 50), row(5, 50, 1).outcome(RequestId(50)));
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
                running.add(&row);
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
        stator_frozen::hold_bytes(4, "remembered row", "several", &shared(5, 2, 1).encode());
    }

    /// The row of an entry with `count` requests. The id of the first one is `log_index` times 100.
    fn shared(log_index: u64, count: u128, millis: u64) -> Remembered {
        let of = |number| row(log_index, u128::from(log_index) * 100 + number, millis).requests;
        Remembered { requests: (0..count).flat_map(of).collect(), ..row(log_index, 0, millis) }
    }

    /// 64,000 writes a second in one group, for 20 seconds.
    #[test]
    fn shared_entries_are_remembered_beyond_the_deadline_in_bounded_memory() {
        let (engine, mut running) = (MemoryEngine::new(), RememberedRequests::default());
        let rows: Vec<_> = (1..=40_000).map(|at| shared(at, 32, at / 2)).collect();
        write(&engine, &rows);
        for row in &rows {
            running.add(row);
            running.forget(row.log_index, row.hlc);
        }
        let started = RememberedRequests::load(&engine, GROUP, 40_000, Hlc(20_000 << 16)).unwrap();
        assert!(started.order == running.order);
        assert_eq!(running.order.len(), 30_001 * 32);
        assert_eq!(find(&engine, &started, 999_931), None);
        assert_eq!(
            find(&engine, &started, 1_000_031),
            Some(1_000_031_u128.to_be_bytes().to_vec().into())
        );
        // Once they are old, as many stay as before entries were shared.
        running.forget(40_001, Hlc(60_000 << 16));
        assert_eq!(running.order.len(), REMEMBERED_MAX as usize);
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
