//! All requests of a service, and the lane of each. Pure.
//!
//! A key with a large part of its lane's requests gets a lane of its own. So a hot item is throttled, and the rest of its table is not.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::Duration;

use tokio::time::Instant;

use crate::budget::RefusalBudget;
use crate::detector::{Ended, Start};
use crate::early::EarlyRefusals;
use crate::lane::{Arrival, Lane, Load, Verdict};
use crate::queue::Id;
use crate::{Limits, Outcome, Refusal, Request};

/// A key is hot if it has this many requests, and at least one in this many of its lane.
const HOT: usize = 8;
/// A lane may take this many places for each one that is free.
const TAKEN_FOR_EACH_FREE: usize = 16;

/// The lane that the service has named, and the key if the lane is that of a hot key.
type LaneId = (u64, Option<u64>);

#[derive(Debug)]
pub(crate) struct Lanes {
    limits: Limits,
    next_id: Id,
    requests: BTreeMap<Id, Record>,
    /// It has no empty lane.
    lanes: BTreeMap<LaneId, Lane>,
    /// The empty lanes that expect retries. Each insertion removes those that no longer do.
    paused: BTreeMap<LaneId, Lane>,
    /// The number of requests for each lane and key, outside the lanes of hot keys. It has no zeros.
    keys: BTreeMap<(u64, u64), usize>,
    /// The sum of [`Lane::held`].
    held: usize,
    budget: RefusalBudget,
    early: EarlyRefusals,
}

#[derive(Debug)]
struct Record {
    lane: LaneId,
    /// Its entry in `Lanes::keys`.
    key: Option<(u64, u64)>,
    arrived: Instant,
    size_bytes: usize,
    phase: Phase,
}

/// How far a request has got.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    Waiting,
    Running(Start),
    Refused,
}

/// A request that was accepted. It must be passed to [`Lanes::end`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Accepted {
    pub(crate) id: Id,
    pub(crate) is_running: bool,
    pub(crate) has_hot_key: bool,
}

impl Lanes {
    pub(crate) fn new(limits: Limits) -> Self {
        let (requests, lanes, paused, keys, budget, early) = Default::default();
        Self { limits, next_id: 0, requests, lanes, paused, keys, held: 0, budget, early }
    }

    /// Starts, queues or refuses a request. `decided` gets the waiting requests whose phase changes, which may include this one.
    pub(crate) fn arrive(
        &mut self,
        request: Request,
        now: Instant,
        decided: impl FnMut(Id),
    ) -> Result<Accepted, Refusal> {
        let lane_id = self.lane_for(request);
        let free = self.limits.requests_max.saturating_sub(self.requests.len());
        let taken = self.lanes.get(&lane_id).map_or(0, Lane::requests);
        if taken >= free.saturating_mul(TAKEN_FOR_EACH_FREE) {
            return Err(Refusal::Full);
        }
        if taken == 0 {
            let paused = self.paused.remove(&lane_id).filter(|lane| lane.expects_retries(now));
            let lane = match (paused, self.lanes.get(&(request.lane, None))) {
                (Some(paused), _) => paused.resumed(now),
                (None, Some(whole)) => whole.for_hot_key(now),
                (None, None) => Lane::new(self.limits.running_max, now),
            };
            self.lanes.insert(lane_id, lane);
        }
        let (id, has_hot_key) = (self.next_id, lane_id.1.is_some());
        self.next_id += 1;
        let arrive = |lane: &mut Lane, load| lane.arrive(id, request, load, now);
        let start = match self.with_lane(lane_id, now, arrive) {
            Arrival::Starts(start) => Some(start),
            Arrival::Waits => None,
            Arrival::IsHeld(delay) => {
                if let Some(origin) = request.origin {
                    self.early.note_held(origin, delay, now);
                }
                None
            }
            Arrival::IsRefused => {
                self.budget.spend(now);
                return Err(Refusal::of_overload(has_hot_key));
            }
        };
        let key = request.key.filter(|_| !has_hot_key).map(|key| (request.lane, key));
        if let Some(key) = key {
            *self.keys.entry(key).or_default() += 1;
        }
        let phase = start.map_or(Phase::Waiting, Phase::Running);
        self.requests.insert(
            id,
            Record { lane: lane_id, key, arrived: now, size_bytes: request.size_bytes, phase },
        );
        if start.is_none() {
            self.advance(lane_id, now, decided);
        }
        Ok(Accepted { id, is_running: start.is_some(), has_hot_key })
    }

    pub(crate) fn is_flooded(&self, now: Instant) -> bool {
        !self.budget.allows(now)
    }

    /// Returns the delay of the refusal, if a request of `origin` is refused without being examined.
    pub(crate) fn refuse_early(&mut self, origin: u64, now: Instant) -> Option<Duration> {
        self.early.take(origin, now).inspect(|_| self.budget.spend(now))
    }

    pub(crate) fn phase(&self, id: Id) -> Phase {
        self.requests.get(&id).expect("the request has not ended").phase
    }

    /// Ends a request in any phase. `decided` gets the waiting requests whose phase changes.
    pub(crate) fn end(&mut self, id: Id, outcome: Outcome, now: Instant, decided: impl FnMut(Id)) {
        let Record { lane, key, arrived, size_bytes, phase } =
            self.requests.remove(&id).expect("a request ends once");
        if let Some(Entry::Occupied(mut count)) = key.map(|key| self.keys.entry(key)) {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
        let start = match phase {
            Phase::Waiting => None,
            Phase::Running(start) => Some(start),
            Phase::Refused => return,
        };
        let ended = Ended { outcome, arrived, size_bytes, start };
        self.with_lane(lane, now, |lane, load| lane.end(id, &ended, load, now));
        self.advance(lane, now, decided);
    }

    #[cfg(test)]
    pub(crate) fn is_empty(&self) -> bool {
        self.requests.is_empty() && self.lanes.is_empty() && self.keys.is_empty() && self.held == 0
    }

    fn load(&self, now: Instant) -> Load {
        Load {
            // A request that is ending has left `requests` before it leaves its lane.
            requests: self.requests.len().saturating_sub(self.held),
            lanes: self.lanes.len(),
            may_refuse: self.budget.allows(now),
        }
    }

    /// Calls `change` with a lane that has requests, and keeps the count of the held ones.
    fn with_lane<T>(
        &mut self,
        id: LaneId,
        now: Instant,
        change: impl FnOnce(&mut Lane, Load) -> T,
    ) -> T {
        let load = self.load(now);
        let lane = self.lanes.get_mut(&id).expect("a lane with requests exists");
        self.held -= lane.held();
        let result = change(lane, load);
        self.held += lane.held();
        result
    }

    fn lane_for(&self, request: Request) -> LaneId {
        let is_hot = |key: &u64| {
            let count = self.keys.get(&(request.lane, *key)).copied().unwrap_or(0);
            let whole = || self.lanes.get(&(request.lane, None)).map_or(0, Lane::requests);
            self.lanes.contains_key(&(request.lane, Some(*key)))
                || (count >= HOT && count * HOT >= whole())
        };
        (request.lane, request.key.filter(is_hot))
    }

    fn next_of(&mut self, lane_id: LaneId, now: Instant) -> Option<(Id, Verdict)> {
        let load = self.load(now);
        let lane = self.lanes.get_mut(&lane_id).expect("a lane with requests exists");
        let size_of = |id| self.requests.get(&id).expect("a waiting request exists").size_bytes;
        self.held -= lane.held();
        let next = lane.next(load, size_of, now);
        self.held += lane.held();
        next
    }

    /// Starts and refuses what is due in a lane, and removes the lane if it is empty then.
    fn advance(&mut self, lane_id: LaneId, now: Instant, mut decided: impl FnMut(Id)) {
        while let Some((id, verdict)) = self.next_of(lane_id, now) {
            self.requests.get_mut(&id).expect("a waiting request exists").phase = match verdict {
                Verdict::Starts(start) => Phase::Running(start),
                Verdict::IsRefused => {
                    self.budget.spend(now);
                    Phase::Refused
                }
            };
            decided(id);
        }
        if self.lanes.get(&lane_id).is_some_and(|lane| lane.requests() == 0)
            && let Some(lane) = self.lanes.remove(&lane_id).filter(|it| it.expects_retries(now))
        {
            self.paused.retain(|_, lane| lane.expects_retries(now));
            self.paused.insert(lane_id, lane);
        }
    }
}
