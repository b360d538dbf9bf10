//! Starts and refuses the requests of one lane. Pure.

use std::time::Duration;

use tokio::time::Instant;

use crate::Outcome;
use crate::detector::{CROWD, Detector, Ended, Start, average};
use crate::queue::{Id, Queue};
use crate::window::Window;

/// The running time that the window aims at. It is long enough to fill the batches of a log, and far below the usual timeouts.
const TARGET: Duration = Duration::from_millis(100);
/// How long a request of a crowded lane may wait. Each one holds a connection meanwhile.
const CROWDED_WAIT: Duration = Duration::from_millis(100);
/// Refusals begin with the requests that arrive this long after the window has taken effect. So a burst has none.
const GRACE: Duration = Duration::from_millis(500);
/// The overload has ended when no request has waited too long for this time.
const CALM: Duration = Duration::from_secs(5);
/// The assumed patience grows by a second in this many seconds, because the impatient clients may have gone.
const PATIENCE_GROWS_IN: u32 = 16;

/// What becomes of a waiting request.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Verdict {
    Starts(Start),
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
    patience: Duration,
    patience_seen_at: Instant,
    window: Window,
    /// The first start under the window. Before it, the requests that were running have to end.
    limited_since: Option<Instant>,
    /// When a request has last waited too long.
    late_at: Instant,
    /// A request was refused or lost, so its client will retry.
    expects_retries: bool,
}

impl Overload {
    fn patience(&self, now: Instant) -> Duration {
        self.patience + (now - self.patience_seen_at) / PATIENCE_GROWS_IN
    }

    /// Requests that are slow by themselves get a longer target, or the window would close on them.
    fn target(&self, unloaded: Duration, now: Instant) -> Duration {
        TARGET.max(unloaded * 2).min(self.patience(now) / 2)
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

    /// Whether the overload outlasts an empty lane. Clients that back off return in waves, and an unlimited lane would lose each wave.
    pub(crate) fn expects_retries(&self, now: Instant) -> bool {
        self.overload.as_ref().is_some_and(|it| it.expects_retries && now - it.late_at <= CALM)
    }

    /// Returns this empty lane for new requests. The time without requests does not count as time without answers.
    pub(crate) fn resumed(mut self, now: Instant) -> Self {
        self.detector.resume(now);
        self
    }

    /// Starts a new request, or else queues it.
    pub(crate) fn arrive(&mut self, id: Id, caller: u64, now: Instant) -> Option<Start> {
        if self.queue.len() == 0 && self.has_room() {
            return Some(self.start(now));
        }
        self.queue.push(id, caller, now);
        None
    }

    /// Takes a running or waiting request out of the lane, and learns from it.
    pub(crate) fn end(&mut self, id: Id, ended: &Ended, now: Instant) {
        match ended.start {
            Some(_) => self.running -= 1,
            None => self.queue.remove(id),
        }
        self.detector.measure(ended, now);
        let requests = self.requests();
        let Some(overload) = &mut self.overload else {
            self.overload = self.detector.judge(ended, requests, now).map(|patience| Overload {
                patience,
                patience_seen_at: now,
                window: Window::new(),
                limited_since: None,
                late_at: now,
                expects_retries: false,
            });
            return;
        };
        let lost_after = ended.lost_after(now);
        if let Some(age) = lost_after {
            overload.patience = average(Some(overload.patience(now)), age, 4);
            overload.patience_seen_at = now;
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
    pub(crate) fn next(&mut self, now: Instant) -> Option<(Id, Verdict)> {
        if let Some(id) = self.next_refused(now) {
            return Some((id, Verdict::IsRefused));
        }
        self.overload.take_if(|overload| now - overload.late_at > CALM);
        if !self.has_room() {
            return None;
        }
        let id = self.queue.pop(now)?;
        Some((id, Verdict::Starts(self.start(now))))
    }

    /// Sets requests aside that have waited too long, until it finds one to refuse.
    fn next_refused(&mut self, now: Instant) -> Option<Id> {
        let is_crowded = self.requests() > CROWD;
        let overload = self.overload.as_mut()?;
        let patience = overload.patience(now);
        let spare = (patience - overload.target(self.detector.unloaded(), now)) / 2;
        let limit = if is_crowded { spare.min(CROWDED_WAIT) } else { spare };
        // Without answers the lane may be waiting for a failover, after which it can serve everything.
        let is_moving = self.detector.silent_for(now) < patience;
        loop {
            let (id, arrived) = self.queue.pop_late(limit, now)?;
            overload.late_at = now;
            if is_moving && overload.limited_since.is_some_and(|since| arrived >= since + GRACE) {
                overload.expects_retries = true;
                return Some(id);
            }
            self.queue.set_aside(id, arrived);
        }
    }

    fn has_room(&self) -> bool {
        match (self.running_max, &self.overload) {
            (Some(running_max), _) => self.running < running_max,
            (None, Some(overload)) => overload.window.has_room(self.running),
            (None, None) => true,
        }
    }

    fn start(&mut self, now: Instant) -> Start {
        if let Some(overload) = &mut self.overload {
            overload.limited_since.get_or_insert(now);
        }
        let has_predecessors = std::mem::take(&mut self.has_predecessors);
        self.running += 1;
        Start { at: now, is_alone: self.running == 1 && !has_predecessors }
    }
}
