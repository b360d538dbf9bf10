//! All requests of a service, and the flow of each. Pure.
//!
//! A key with a large part of its flow's requests gets a flow of its own. So a hot item is throttled, and the rest of its table is not.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::Duration;

use tokio::time::Instant;

use crate::budget::RefusalBudget;
use crate::detector::{Ended, Start};
use crate::early::EarlyRefusals;
use crate::flow::{Arrival, Flow, Load, Verdict};
use crate::queue::Id;
use crate::{Limits, Outcome, Refusal, Request};

/// A key is hot if it has this many requests, and at least one in this many of its flow.
const HOT: usize = 8;
/// A flow may take this many permits for each one that is free.
const TAKEN_FOR_EACH_FREE: usize = 16;

/// The flow that the service has named, and the key if the flow is that of a hot key.
type FlowId = (u64, Option<u64>);

#[derive(Debug)]
pub(crate) struct Flows {
    limits: Limits,
    next_id: Id,
    requests: BTreeMap<Id, Record>,
    /// It has no empty flow.
    flows: BTreeMap<FlowId, Flow>,
    /// The empty flows that expect retries. Each insertion removes those that no longer do.
    paused: BTreeMap<FlowId, Flow>,
    /// The number of requests for each flow and key, outside the flows of hot keys. It has no zeros.
    keys: BTreeMap<(u64, u64), usize>,
    /// The sum of [`Flow::held`].
    held: usize,
    budget: RefusalBudget,
    early: EarlyRefusals,
}

#[derive(Debug)]
struct Record {
    flow: FlowId,
    /// Its entry in `Flows::keys`.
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

/// A request that was accepted. It must be passed to [`Flows::end`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Accepted {
    pub(crate) id: Id,
    pub(crate) is_running: bool,
    pub(crate) has_hot_key: bool,
}

impl Flows {
    pub(crate) fn new(limits: Limits) -> Self {
        let (requests, flows, paused, keys, budget, early) = Default::default();
        Self { limits, next_id: 0, requests, flows, paused, keys, held: 0, budget, early }
    }

    /// Starts, queues or refuses a request. `decided` gets the waiting requests whose phase changes, which may include this one.
    pub(crate) fn arrive(
        &mut self,
        request: Request,
        now: Instant,
        decided: impl FnMut(Id),
    ) -> Result<Accepted, Refusal> {
        let flow_id = self.flow_for(request);
        let free = self.limits.requests_max.saturating_sub(self.requests.len());
        let taken = self.flows.get(&flow_id).map_or(0, Flow::requests);
        if taken >= free.saturating_mul(TAKEN_FOR_EACH_FREE) {
            return Err(Refusal::Full);
        }
        if taken == 0 {
            let paused = self.paused.remove(&flow_id).filter(|flow| flow.expects_retries(now));
            let flow = match (paused, self.flows.get(&(request.flow, None))) {
                (Some(paused), _) => paused.resumed(now),
                (None, Some(whole)) => whole.for_hot_key(now),
                (None, None) => Flow::new(self.limits.running_max, now),
            };
            self.flows.insert(flow_id, flow);
        }
        let (id, has_hot_key) = (self.next_id, flow_id.1.is_some());
        self.next_id += 1;
        let arrive = |flow: &mut Flow, load| flow.arrive(id, request, load, now);
        let start = match self.with_flow(flow_id, now, arrive) {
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
        let key = request.key.filter(|_| !has_hot_key).map(|key| (request.flow, key));
        if let Some(key) = key {
            *self.keys.entry(key).or_default() += 1;
        }
        let phase = start.map_or(Phase::Waiting, Phase::Running);
        self.requests.insert(
            id,
            Record { flow: flow_id, key, arrived: now, size_bytes: request.size_bytes, phase },
        );
        if start.is_none() {
            self.advance(flow_id, now, decided);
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
        let Record { flow, key, arrived, size_bytes, phase } =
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
        self.with_flow(flow, now, |flow, load| flow.end(id, &ended, load, now));
        self.advance(flow, now, decided);
    }

    #[cfg(test)]
    pub(crate) fn is_empty(&self) -> bool {
        self.requests.is_empty() && self.flows.is_empty() && self.keys.is_empty() && self.held == 0
    }

    fn load(&self, now: Instant) -> Load {
        Load {
            // A request that is ending has left `requests` before it leaves its flow.
            requests: self.requests.len().saturating_sub(self.held),
            flows: self.flows.len(),
            may_refuse: self.budget.allows(now),
        }
    }

    /// Calls `change` with a flow that has requests, and keeps the count of the held ones.
    fn with_flow<T>(
        &mut self,
        id: FlowId,
        now: Instant,
        change: impl FnOnce(&mut Flow, Load) -> T,
    ) -> T {
        let load = self.load(now);
        let flow = self.flows.get_mut(&id).expect("a flow with requests exists");
        self.held -= flow.held();
        let result = change(flow, load);
        self.held += flow.held();
        result
    }

    fn flow_for(&self, request: Request) -> FlowId {
        let is_hot = |key: &u64| {
            let count = self.keys.get(&(request.flow, *key)).copied().unwrap_or(0);
            let whole = || self.flows.get(&(request.flow, None)).map_or(0, Flow::requests);
            self.flows.contains_key(&(request.flow, Some(*key)))
                || (count >= HOT && count * HOT >= whole())
        };
        (request.flow, request.key.filter(is_hot))
    }

    fn next_of(&mut self, flow_id: FlowId, now: Instant) -> Option<(Id, Verdict)> {
        let load = self.load(now);
        let flow = self.flows.get_mut(&flow_id).expect("a flow with requests exists");
        let size_of = |id| self.requests.get(&id).expect("a waiting request exists").size_bytes;
        self.held -= flow.held();
        let next = flow.next(load, size_of, now);
        self.held += flow.held();
        next
    }

    /// Starts and refuses what is due in a flow, and removes the flow if it is empty then.
    fn advance(&mut self, flow_id: FlowId, now: Instant, mut decided: impl FnMut(Id)) {
        while let Some((id, verdict)) = self.next_of(flow_id, now) {
            self.requests.get_mut(&id).expect("a waiting request exists").phase = match verdict {
                Verdict::Starts(start) => Phase::Running(start),
                Verdict::IsRefused => {
                    self.budget.spend(now);
                    Phase::Refused
                }
            };
            decided(id);
        }
        if self.flows.get(&flow_id).is_some_and(|flow| flow.requests() == 0)
            && let Some(flow) = self.flows.remove(&flow_id).filter(|it| it.expects_retries(now))
        {
            self.paused.retain(|_, flow| flow.expects_retries(now));
            self.paused.insert(flow_id, flow);
        }
    }
}
