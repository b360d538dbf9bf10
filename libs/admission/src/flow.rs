//! Starts and refuses the requests of one flow. Pure.

use std::time::Duration;

use tokio::time::Instant;

use crate::detector::{Detector, Ended, Start, average};
use crate::quantities::{BURST, CLIENT_TIMEOUT, CROWD, DEADLINE, RUNNING_BYTES_MAX};
use crate::queue::{Id, Queue};
use crate::window::Window;
use crate::{Outcome, Request};
use stator_model::error::Wait;

/// The running time that the window aims at, and the longest wait in a crowd. It is long enough to fill the batches of a log.
const TARGET: Duration = CLIENT_TIMEOUT.checked_div(10).unwrap();
/// The assumed timeout grows by a second in this many seconds, because the impatient clients may have gone.
const CLIENT_TIMEOUT_GROWS_IN: u32 = 16;

/// The state of all flows together.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Load {
    /// The requests that run or wait, except the held ones.
    pub(crate) requests: usize,
    pub(crate) flows: usize,
    /// Whether the budget allows a refusal without a delay.
    pub(crate) may_refuse: bool,
}

/// What becomes of a waiting request.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Verdict {
    Starts(Start),
    IsRefused,
}

/// What becomes of a new request.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Arrival {
    Starts(Start),
    Waits,
    /// It is refused after this time, unless the flow runs out of other work.
    IsHeld(Duration),
    IsRefused,
}

/// The requests that compete with each other.
#[derive(Debug)]
pub(crate) struct Flow {
    running_max: Option<usize>,
    running: usize,
    running_bytes: usize,
    queue: Queue,
    detector: Detector,
    overload: Option<Overload>,
    /// Whether the next request starts beside others of its key, which another flow counts.
    has_predecessors: bool,
}

#[derive(Debug)]
struct Overload {
    /// How long clients wait for an answer, as last seen.
    client_timeout: Duration,
    timeout_seen_at: Instant,
    window: Window,
    /// The first start under the window. Before it, the requests that were running have to end.
    limited_since: Option<Instant>,
    refusals: Refusals,
    /// When a request has last waited too long, or would have. The overload ends a [`DEADLINE`] after that.
    late_at: Instant,
    /// A request was refused or lost, so its client will retry.
    expects_retries: bool,
}

/// Which requests an overloaded flow refuses. The phases follow in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Refusals {
    /// None, because the window has not taken effect.
    None,
    /// Requests that have waited too long, unless they arrived before this time. It lies a [`BURST`] after the first start.
    Late(Instant),
    /// Requests that have waited too long, and new ones that would.
    AtOnce,
}

impl Load {
    pub(crate) fn is_crowded(self) -> bool {
        self.requests > CROWD
    }

    /// Whether the service is crowded, and a flow with `requests` has at least half as many as the mean flow.
    fn is_crowded_by(self, requests: usize) -> bool {
        self.is_crowded() && requests * 2 * self.flows >= self.requests
    }
}

impl Overload {
    fn new(client_timeout: Duration, now: Instant) -> Self {
        Self {
            client_timeout,
            timeout_seen_at: now,
            window: Window::new(),
            limited_since: None,
            refusals: Refusals::None,
            late_at: now,
            expects_retries: false,
        }
    }

    fn client_timeout(&self, now: Instant) -> Duration {
        self.client_timeout + (now - self.timeout_seen_at) / CLIENT_TIMEOUT_GROWS_IN
    }

    /// Requests that are slow by themselves get a longer target, or the window would close on them.
    fn target(&self, unloaded: Duration, now: Instant) -> Duration {
        TARGET.max(unloaded * 2).min(self.client_timeout(now) / 2)
    }

    fn wait_max(&self, detector: &Detector, load: Load, now: Instant) -> Duration {
        let spare = (self.client_timeout(now) - self.target(detector.unloaded(), now)) / 2;
        spare.min(if load.is_crowded() { TARGET } else { CLIENT_TIMEOUT })
    }

    /// Returns the delay of a refusal beyond the budget.
    fn held_max(&self, now: Instant) -> Duration {
        self.client_timeout(now).min(CLIENT_TIMEOUT) * 2 / 3
    }

    /// Notes that a request waits too long, and returns whether it is refused.
    fn refuses(&mut self, arrived: Instant, detector: &Detector, now: Instant) -> bool {
        let is_refused = match self.refusals {
            Refusals::None => false,
            // Without answers the flow may be waiting for a failover, after which it can serve everything.
            Refusals::Late(from) => {
                arrived >= from && detector.silent_for(now) < self.client_timeout(now)
            }
            Refusals::AtOnce => true,
        };
        self.late_at = now;
        if is_refused {
            (self.refusals, self.expects_retries) = (Refusals::AtOnce, true);
        }
        is_refused
    }
}

impl Flow {
    pub(crate) fn new(running_max: Option<usize>, now: Instant) -> Self {
        let (queue, detector) = (Queue::default(), Detector::new(now));
        Self {
            running_max,
            running: 0,
            running_bytes: 0,
            queue,
            detector,
            overload: None,
            has_predecessors: false,
        }
    }

    /// Returns a flow for a key that dominates this one. It begins with this flow's latencies.
    pub(crate) fn for_hot_key(&self, now: Instant) -> Self {
        let detector = self.detector.clone();
        Self { detector, has_predecessors: true, ..Self::new(self.running_max, now) }
    }

    /// Returns the number of requests that run or wait.
    pub(crate) fn requests(&self) -> usize {
        self.running + self.queue.len()
    }

    /// Returns the number of requests whose refusal is delayed.
    pub(crate) fn held(&self) -> usize {
        self.queue.held()
    }

    /// Whether the overload outlasts an empty flow. Clients that back off return in waves, and an unlimited flow would lose each wave.
    pub(crate) fn expects_retries(&self, now: Instant) -> bool {
        self.overload.as_ref().is_some_and(|it| it.expects_retries && now - it.late_at <= DEADLINE)
    }

    /// Returns this empty flow for new requests. The time without requests does not count as time without answers.
    pub(crate) fn resumed(mut self, now: Instant) -> Self {
        self.detector.resume(now);
        self
    }

    /// Starts, queues or refuses a new request.
    pub(crate) fn arrive(&mut self, id: Id, request: Request, load: Load, now: Instant) -> Arrival {
        let caller = request.caller;
        if self.queue.len() == 0 && self.has_capacity() {
            return Arrival::Starts(self.start(request.size_bytes, now));
        }
        match (self.refuses_at_once(caller, load, now), &self.overload) {
            (true, _) if load.may_refuse => Arrival::IsRefused,
            (true, Some(overload)) => {
                self.queue.hold(id, now);
                Arrival::IsHeld(overload.held_max(now))
            }
            _ => {
                self.queue.push(id, caller, now);
                Arrival::Waits
            }
        }
    }

    /// Refuses a new request that would use up half of its wait. The other half is the margin of this estimate.
    fn refuses_at_once(&mut self, caller: u64, load: Load, now: Instant) -> bool {
        let overload = self.overload.as_mut().filter(|it| it.refusals == Refusals::AtOnce);
        let (Some(overload), ahead @ 1..) = (overload, self.queue.ahead_of(caller)) else {
            return false;
        };
        let excess = self.running_max.map_or_else(|| overload.window.excess(self.running), |_| 0.0);
        let rounds = (ahead as f64 + excess) / self.running.max(1) as f64;
        self.detector.usual().mul_f64(rounds) > overload.wait_max(&self.detector, load, now) / 2
            && overload.refuses(now, &self.detector, now)
    }

    /// Takes a running or waiting request out of the flow, and learns from it.
    pub(crate) fn end(&mut self, id: Id, ended: &Ended, load: Load, now: Instant) {
        match ended.start {
            Some(_) => {
                self.running -= 1;
                self.running_bytes -= ended.size_bytes;
            }
            None => self.queue.remove(id),
        }
        // Waiters for locks hold other locks, so many of them keep each other from committing. With few, a window would not help.
        let is_few = ended.outcome == Outcome::GaveUp(Wait::Lock) && self.requests() < CROWD / 4;
        let ended = &if is_few { Ended { outcome: Outcome::Answered, ..*ended } } else { *ended };
        self.detector.measure(ended, now);
        let is_crowded = load.is_crowded_by(self.requests());
        if self.overload.is_none() {
            let proof = self.detector.judge(ended, is_crowded, now);
            self.overload = proof.map(|proof| Overload::new(proof.client_timeout, now));
        }
        let Some(overload) = &mut self.overload else { return };
        // A burst that outlasts the service's own patience does not drain in time.
        if matches!(ended.outcome, Outcome::GaveUp(Wait::Answer | Wait::Lock))
            || now - ended.arrived >= DEADLINE
        {
            overload.refusals = Refusals::AtOnce;
        }
        let lost_after = ended.lost_after(now);
        if let Some(age) = lost_after {
            overload.client_timeout = average(Some(overload.client_timeout(now)), age, 4);
            overload.timeout_seen_at = now;
            overload.expects_retries = true;
        }
        if let (Some(start), Some(limited_since)) = (ended.start, overload.limited_since)
            && start.at >= limited_since
        {
            let (latency, target) =
                (now - start.at, overload.target(self.detector.unloaded(), now));
            if ended.outcome == Outcome::Answered || (lost_after.is_some() && latency > target) {
                overload.window.adjust(latency, target, self.queue.len() > 0);
            }
        }
    }

    /// Removes a waiting request that starts or is refused now. Call it until it returns `None`.
    /// `size_of` returns the bytes of a waiting request.
    pub(crate) fn next(
        &mut self,
        load: Load,
        size_of: impl Fn(Id) -> usize,
        now: Instant,
    ) -> Option<(Id, Verdict)> {
        if let Some(id) = self.next_refused(load, now) {
            return Some((id, Verdict::IsRefused));
        }
        self.overload.take_if(|overload| now - overload.late_at > DEADLINE);
        if !self.has_capacity() {
            return None;
        }
        let id = self.queue.pop(now)?;
        Some((id, Verdict::Starts(self.start(size_of(id), now))))
    }

    /// Sets aside or holds the requests that have waited too long, until it finds one to refuse.
    fn next_refused(&mut self, load: Load, now: Instant) -> Option<Id> {
        let overload = self.overload.as_mut()?;
        if let Some(id) = self.queue.pop_held(overload.held_max(now), now) {
            return Some(id);
        }
        let wait_max = overload.wait_max(&self.detector, load, now);
        loop {
            let (id, arrived) = self.queue.pop_late(wait_max, now)?;
            match overload.refuses(arrived, &self.detector, now) {
                true if load.may_refuse => return Some(id),
                true => self.queue.hold(id, arrived),
                false => self.queue.set_aside(id, arrived),
            }
        }
    }

    fn has_capacity(&self) -> bool {
        if self.running_bytes >= RUNNING_BYTES_MAX {
            return false;
        }
        match (self.running_max, &self.overload) {
            (Some(running_max), _) => self.running < running_max,
            (None, Some(overload)) => overload.window.has_capacity(self.running),
            (None, None) => true,
        }
    }

    fn start(&mut self, size_bytes: usize, now: Instant) -> Start {
        if let Some(overload) = &mut self.overload {
            overload.limited_since.get_or_insert(now);
            if overload.refusals == Refusals::None {
                overload.refusals = Refusals::Late(now + BURST);
            }
        }
        let has_predecessors = std::mem::take(&mut self.has_predecessors);
        self.running += 1;
        self.running_bytes += size_bytes;
        Start { at: now, is_alone: self.running == 1 && !has_predecessors }
    }
}
