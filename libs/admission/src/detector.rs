//! Tells whether a lane is overloaded. Pure.
//!
//! A long queue alone is no overload, because clients that each wait for their answer slow down by themselves. The evidence is that
//! requests are lost, that there are too many for such clients, or that their number keeps growing. It counts only while answers take
//! longer than they do without load. During a failover there are no such answers, and on a slow network all answers are equally slow.
//! A saturated processor may give no answers either, so it counts like slow ones.

use std::time::Duration;

use tokio::time::Instant;

use crate::Outcome;

/// A lane with more requests is crowded. So many clients may each wait for a request without any refusal.
pub(crate) const CROWD: usize = 256;
/// A crowded lane is overloaded if its answers take half of this.
pub(crate) const CROWD_TIMEOUT: Duration = Duration::from_secs(1);
/// A client that leaves sooner has its own reasons, such as a hedged request.
pub(crate) const CLIENT_TIMEOUT_MIN: Duration = Duration::from_millis(200);
/// No failover takes this long. A queue that is longer than the clients' timeout also gives no answers.
const SILENCE: Duration = Duration::from_secs(3);

/// Evidence must last this long, so that one application that stops, or the answers after a failover, prove nothing.
const EVIDENCE_SPAN_MIN: Duration = Duration::from_millis(250);
/// Evidence that has proved nothing for this long is forgotten.
const EVIDENCE_SPAN_MAX: Duration = Duration::from_secs(2);
const EVIDENCE_COUNT_MIN: u32 = 4;

/// A lane that grows for this long is overloaded. It is longer than a burst, and ends before clients with a timeout of a second give up.
const GROWTH_SPAN: Duration = Duration::from_millis(600);
/// Growth counts only while answers take this long.
const GROWTH_LATENCY_MIN: Duration = Duration::from_millis(100);
/// Growth has ended after this time without a new peak, or without an answer.
const GROWTH_PAUSE: Duration = Duration::from_millis(250);

/// The latencies of one lane, and the evidence of its overload.
#[derive(Clone, Debug)]
pub(crate) struct Detector {
    /// The latency of the last few answers, with their time in the queue.
    recent: Option<Duration>,
    /// The running time of the last eight answers or so.
    usual: Option<Duration>,
    /// The running time without load: that of requests that started alone, or the lowest `usual` since.
    unloaded: Option<Duration>,
    /// The time of the last answer, or when the lane last ceased to be empty.
    answered_at: Instant,
    evidence: Option<Evidence>,
    growth: Option<Growth>,
}

/// A rise in the number of a lane's requests.
#[derive(Clone, Copy, Debug)]
struct Growth {
    since: Instant,
    first: usize,
    peak: usize,
    peak_at: Instant,
}

/// The requests that point to overload.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Evidence {
    since: Instant,
    /// The mean time for which the affected clients were willing to wait.
    pub(crate) client_timeout: Duration,
    /// The service itself has given up on a request. So this is no burst that drains in time.
    pub(crate) has_timeouts: bool,
    /// The requests that were lost, or late in a crowd.
    affected: u32,
    /// The other answers.
    unaffected: u32,
}

/// A request that has ended.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ended {
    pub(crate) outcome: Outcome,
    pub(crate) arrived: Instant,
    /// `None` if it has ended in the queue.
    pub(crate) start: Option<Start>,
}

/// The start of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Start {
    pub(crate) at: Instant,
    /// No other request of the lane was running.
    pub(crate) is_alone: bool,
}

impl Ended {
    /// Returns how long the client or the service has waited in vain, if the request was lost to a timeout.
    pub(crate) fn lost_after(&self, now: Instant) -> Option<Duration> {
        let is_lost = matches!(self.outcome, Outcome::TimedOut | Outcome::Abandoned);
        Some(now - self.arrived).filter(|age| is_lost && *age >= CLIENT_TIMEOUT_MIN)
    }
}

impl Detector {
    pub(crate) fn new(now: Instant) -> Self {
        let (recent, usual, unloaded, evidence, growth) = Default::default();
        Self { recent, usual, unloaded, answered_at: now, evidence, growth }
    }

    pub(crate) fn usual(&self) -> Duration {
        self.usual.unwrap_or_default()
    }

    pub(crate) fn unloaded(&self) -> Duration {
        self.unloaded.unwrap_or_default()
    }

    pub(crate) fn silent_for(&self, now: Instant) -> Duration {
        now - self.answered_at
    }

    pub(crate) fn resume(&mut self, now: Instant) {
        self.answered_at = now;
    }

    /// Notes the latency of an answer.
    pub(crate) fn measure(&mut self, ended: &Ended, now: Instant) {
        let (Outcome::Answered, Some(start)) = (ended.outcome, ended.start) else { return };
        let usual = average(self.usual, now - start.at, 8);
        self.usual = Some(usual);
        self.recent = Some(average(self.recent, now - ended.arrived, 2));
        self.unloaded = match start.is_alone {
            true => Some(average(self.unloaded, now - start.at, 2)),
            false => self.unloaded.map(|unloaded| unloaded.min(usual)),
        };
        self.answered_at = now;
    }

    /// Weighs a request of a lane that has `requests` others. If it proves overload, returns the evidence.
    pub(crate) fn judge(
        &mut self,
        ended: &Ended,
        requests: usize,
        is_saturated: bool,
        now: Instant,
    ) -> Option<Evidence> {
        self.evidence.take_if(|evidence| now - evidence.since > EVIDENCE_SPAN_MAX);
        let lost_to_saturation = ended.lost_after(now).filter(|_| is_saturated);
        let Some(client_timeout) =
            lost_to_saturation.or_else(|| self.as_evidence(ended, requests, now))
        else {
            if let (Some(evidence), Outcome::Answered) = (&mut self.evidence, ended.outcome) {
                evidence.unaffected = evidence.unaffected.saturating_add(1);
            }
            return None;
        };
        let first = Evidence {
            since: now,
            client_timeout,
            has_timeouts: false,
            affected: 0,
            unaffected: 0,
        };
        let evidence = self.evidence.get_or_insert(first);
        evidence.has_timeouts |= ended.outcome == Outcome::TimedOut;
        evidence.affected = evidence.affected.saturating_add(1);
        evidence.client_timeout = average(Some(evidence.client_timeout), client_timeout, 4);
        let is_proof = |evidence: &mut Evidence| {
            now - evidence.since >= EVIDENCE_SPAN_MIN
                && evidence.affected >= EVIDENCE_COUNT_MIN.max(evidence.unaffected)
        };
        self.evidence.take_if(is_proof)
    }

    /// Notes an arrival at a lane with `requests`, in a crowded service. Returns whether the lane's growth proves overload.
    pub(crate) fn keeps_growing(
        &mut self,
        requests: usize,
        is_saturated: bool,
        now: Instant,
    ) -> bool {
        self.growth.take_if(|growth| now - growth.peak_at > GROWTH_PAUSE);
        let is_slow = self.queues_for(GROWTH_LATENCY_MIN) && self.silent_for(now) <= GROWTH_PAUSE;
        if !is_slow && !is_saturated {
            return false;
        }
        let new = Growth { since: now, first: requests, peak: requests, peak_at: now };
        let growth = self.growth.get_or_insert(new);
        if requests <= growth.peak {
            return false;
        }
        (growth.peak, growth.peak_at) = (requests, now);
        // Clients that each wait for their answer also move between lanes, but not by so much.
        now - growth.since >= GROWTH_SPAN && requests * 2 >= growth.first * 3
    }

    /// Whether recent answers have taken `time`, and clearly longer than without load.
    fn queues_for(&self, time: Duration) -> bool {
        self.recent.is_some_and(|recent| recent >= time.max(self.unloaded() * 3 / 2))
    }

    /// Returns the timeout of the request's client, if the request points to overload.
    fn as_evidence(&self, ended: &Ended, requests: usize, now: Instant) -> Option<Duration> {
        if let Some(age) = ended.lost_after(now) {
            let is_jammed = ended.outcome == Outcome::Abandoned && self.silent_for(now) >= SILENCE;
            return (self.queues_for(age / 4) || is_jammed).then_some(age);
        }
        // Clients that arrive together also time out together, in less than the span. The answers just before the deadline fill it.
        if let Some(Evidence { client_timeout, has_timeouts: true, .. }) = self.evidence
            && ended.outcome == Outcome::Answered
            && now - ended.arrived >= client_timeout * 3 / 4
        {
            return Some(client_timeout);
        }
        let is_crowded = ended.outcome == Outcome::Answered && requests >= CROWD;
        (is_crowded && self.queues_for(CROWD_TIMEOUT / 2)).then_some(CROWD_TIMEOUT)
    }
}

/// Returns the moving average after `sample`, which gets the weight `1 / samples`.
pub(crate) fn average(before: Option<Duration>, sample: Duration, samples: u32) -> Duration {
    before.map_or(sample, |before| (before * (samples - 1) + sample) / samples)
}
