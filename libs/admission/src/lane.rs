//! Starts and refuses the requests of one lane. Pure.

use std::time::Duration;

use tokio::time::Instant;

use crate::Outcome;
use crate::detector::{CROWD, CROWD_TIMEOUT, Detector, Ended, Start, average};
use crate::queue::{Id, Queue};
use crate::window::Window;

/// The running time that the window aims at. It is long enough to fill the batches of a log, and far below the usual timeouts.
const TARGET: Duration = Duration::from_millis(100);
/// How long a request may wait, also if its client has no timeout. Such a client learns of the overload only from a refusal.
const WAIT_MAX: Duration = Duration::from_secs(1);
/// How long a request may wait in a crowded service. Each one holds a connection meanwhile.
const CROWDED_WAIT: Duration = Duration::from_millis(100);
/// The longest delay of a refusal, which leaves a margin to a timeout of one second. Less patient clients get a shorter one.
const HELD_MAX: Duration = Duration::from_millis(650);
/// Refusals begin this long after the window has taken effect, so a burst has none. Growth, saturation and timeouts get no grace.
const GRACE: Duration = Duration::from_millis(500);
/// The overload has ended when no request has waited too long for this time.
const CALM: Duration = Duration::from_secs(5);
/// The assumed timeout grows by a second in this many seconds, because the impatient clients may have gone.
const CLIENT_TIMEOUT_GROWS_IN: u32 = 16;

/// The state of all lanes together.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Load {
    /// The requests that run or wait, except the held ones.
    pub(crate) requests: usize,
    pub(crate) lanes: usize,
    /// Whether the budget allows a refusal without a delay.
    pub(crate) may_refuse: bool,
    /// Whether the runtime has a long run queue.
    pub(crate) is_saturated: bool,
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
    /// It is refused after this time, unless the lane runs out of other work.
    IsHeld(Duration),
    IsRefused,
}

/// The requests that compete with each other.
#[derive(Debug)]
pub(crate) struct Lane {
    running_max: Option<usize>,
    running: usize,
    queue: Queue,
    detector: Detector,
    overload: Option<Overload>,
    /// Whether the next request starts beside others of its key, which another lane counts.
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
    /// When a request has last waited too long, or would have.
    late_at: Instant,
    /// A request was refused or lost, so its client will retry.
    expects_retries: bool,
}

/// Which requests an overloaded lane refuses. The phases follow in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Refusals {
    /// None, because the window has not taken effect.
    None,
    /// Requests that have waited too long, unless they arrived before this time.
    Late(Instant),
    /// Requests that have waited too long, and new ones that would.
    AtOnce,
}

impl Load {
    pub(crate) fn is_crowded(self) -> bool {
        self.requests > CROWD
    }

    /// Whether a lane with so many requests is among the causes of a crowd: it has at least half of the mean.
    fn is_crowded_by(self, requests: usize) -> bool {
        self.is_crowded() && requests * 2 * self.lanes >= self.requests
    }
}

impl Overload {
    fn new(client_timeout: Duration, refusals: Refusals, now: Instant) -> Self {
        Self {
            client_timeout,
            timeout_seen_at: now,
            window: Window::new(),
            limited_since: None,
            refusals,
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
        spare.min(if load.is_crowded() { CROWDED_WAIT } else { WAIT_MAX })
    }

    fn held_max(&self, now: Instant) -> Duration {
        HELD_MAX.min(self.client_timeout(now) * 2 / 3)
    }

    /// Notes that a request waits too long, and returns whether it is refused.
    fn refuses(&mut self, arrived: Instant, detector: &Detector, now: Instant) -> bool {
        let is_refused = match self.refusals {
            Refusals::None => false,
            // Without answers the lane may be waiting for a failover, after which it can serve everything.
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

impl Lane {
    pub(crate) fn new(running_max: Option<usize>, now: Instant) -> Self {
        let (queue, detector) = (Queue::default(), Detector::new(now));
        Self { running_max, running: 0, queue, detector, overload: None, has_predecessors: false }
    }

    /// Returns a lane for a key that dominates this one. It begins with this lane's latencies.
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

    /// Whether the overload outlasts an empty lane. Clients that back off return in waves, and an unlimited lane would lose each wave.
    pub(crate) fn expects_retries(&self, now: Instant) -> bool {
        self.overload.as_ref().is_some_and(|it| it.expects_retries && now - it.late_at <= CALM)
    }

    /// Returns this empty lane for new requests. The time without requests does not count as time without answers.
    pub(crate) fn resumed(mut self, now: Instant) -> Self {
        self.detector.resume(now);
        self
    }

    /// Starts, queues or refuses a new request.
    pub(crate) fn arrive(&mut self, id: Id, caller: u64, load: Load, now: Instant) -> Arrival {
        let requests = self.requests();
        if self.overload.is_none()
            && load.is_crowded_by(requests)
            && self.detector.keeps_growing(requests, load.is_saturated, now)
        {
            self.overload = Some(Overload::new(CROWD_TIMEOUT, Refusals::AtOnce, now));
        }
        if self.queue.len() == 0 && self.has_capacity() {
            return Arrival::Starts(self.start(now));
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

    /// Takes a running or waiting request out of the lane, and learns from it.
    pub(crate) fn end(&mut self, id: Id, ended: &Ended, load: Load, now: Instant) {
        match ended.start {
            Some(_) => self.running -= 1,
            None => self.queue.remove(id),
        }
        self.detector.measure(ended, now);
        let requests = self.requests();
        let saturates = load.is_saturated && load.is_crowded_by(requests);
        let Some(overload) = &mut self.overload else {
            self.overload = self.detector.judge(ended, requests, saturates, now).map(|proof| {
                let is_no_burst = saturates || proof.has_timeouts;
                let refusals = if is_no_burst { Refusals::AtOnce } else { Refusals::None };
                Overload::new(proof.client_timeout, refusals, now)
            });
            return;
        };
        let lost_after = ended.lost_after(now);
        if let Some(age) = lost_after {
            overload.client_timeout = average(Some(overload.client_timeout(now)), age, 4);
            overload.timeout_seen_at = now;
            overload.expects_retries = true;
            if saturates {
                overload.refusals = Refusals::AtOnce;
            }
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
    pub(crate) fn next(&mut self, load: Load, now: Instant) -> Option<(Id, Verdict)> {
        if let Some(id) = self.next_refused(load, now) {
            return Some((id, Verdict::IsRefused));
        }
        self.overload.take_if(|overload| now - overload.late_at > CALM);
        if !self.has_capacity() {
            return None;
        }
        let id = self.queue.pop(now)?;
        Some((id, Verdict::Starts(self.start(now))))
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
        match (self.running_max, &self.overload) {
            (Some(running_max), _) => self.running < running_max,
            (None, Some(overload)) => overload.window.has_capacity(self.running),
            (None, None) => true,
        }
    }

    fn start(&mut self, now: Instant) -> Start {
        if let Some(overload) = &mut self.overload {
            overload.limited_since.get_or_insert(now);
            if overload.refusals == Refusals::None {
                overload.refusals = Refusals::Late(now + GRACE);
            }
        }
        let has_predecessors = std::mem::take(&mut self.has_predecessors);
        self.running += 1;
        Start { at: now, is_alone: self.running == 1 && !has_predecessors }
    }
}
