//! Tells whether a flow is overloaded. Pure.
//!
//! A long queue alone is no overload, because clients that each wait for their answer slow down by themselves. The evidence is that
//! requests are lost, or are about to be. It counts only while answers take longer than they do without load. During a failover there
//! are no such answers, and on a slow network all answers are equally slow.

use std::time::Duration;

use stator_model::error::Wait;
use tokio::time::Instant;

use crate::Outcome;
use crate::quantities::{CLIENT_TIMEOUT, CLIENT_TIMEOUT_MIN, DEADLINE, FAILOVER};

/// Evidence must last this long, so that one application that stops, or the answers after a failover, prove nothing.
const EVIDENCE_SPAN_MIN: Duration = Duration::from_millis(250);
const EVIDENCE_COUNT_MIN: u32 = 4;

/// The latencies of one flow, and the evidence of its overload.
#[derive(Clone, Debug)]
pub(crate) struct Detector {
    /// The latency of the last few answers, with their time in the queue.
    recent: Option<Duration>,
    /// The running time of the last eight answers or so.
    usual: Option<Duration>,
    /// The running time without load: that of requests that started alone, or the lowest `usual` since.
    unloaded: Option<Duration>,
    /// The time of the last answer, or when the flow last ceased to be empty.
    answered_at: Instant,
    evidence: Option<Evidence>,
}

/// The requests that point to overload.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Evidence {
    since: Instant,
    /// The mean time for which the affected clients were willing to wait.
    pub(crate) client_timeout: Duration,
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
    pub(crate) size_bytes: usize,
    /// `None` if it has ended in the queue.
    pub(crate) start: Option<Start>,
}

/// The start of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Start {
    pub(crate) at: Instant,
    /// No other request of the flow was running.
    pub(crate) is_alone: bool,
}

impl Ended {
    /// Returns how long the client or the service has waited in vain, if the request was lost to a timeout.
    pub(crate) fn lost_after(&self, now: Instant) -> Option<Duration> {
        let is_lost =
            matches!(self.outcome, Outcome::GaveUp(Wait::Answer | Wait::Lock) | Outcome::Abandoned);
        Some(now - self.arrived).filter(|age| is_lost && *age >= CLIENT_TIMEOUT_MIN)
    }
}

impl Detector {
    pub(crate) fn new(now: Instant) -> Self {
        Self { recent: None, usual: None, unloaded: None, answered_at: now, evidence: None }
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

    /// Weighs a request that has ended. If it proves overload, returns the evidence.
    pub(crate) fn judge(
        &mut self,
        ended: &Ended,
        is_crowded: bool,
        now: Instant,
    ) -> Option<Evidence> {
        self.evidence.take_if(|evidence| now - evidence.since > FAILOVER);
        let Some(client_timeout) = self.as_evidence(ended, is_crowded, now) else {
            if let (Some(evidence), Outcome::Answered) = (&mut self.evidence, ended.outcome) {
                evidence.unaffected = evidence.unaffected.saturating_add(1);
            }
            return None;
        };
        let first = Evidence { since: now, client_timeout, affected: 0, unaffected: 0 };
        let evidence = self.evidence.get_or_insert(first);
        evidence.affected = evidence.affected.saturating_add(1);
        evidence.client_timeout = average(Some(evidence.client_timeout), client_timeout, 4);
        let is_proof = |evidence: &mut Evidence| {
            now - evidence.since >= EVIDENCE_SPAN_MIN
                && evidence.affected >= EVIDENCE_COUNT_MIN.max(evidence.unaffected)
        };
        self.evidence.take_if(is_proof)
    }

    /// Whether recent answers have taken `time`, and clearly longer than without load.
    fn queues_for(&self, time: Duration) -> bool {
        self.recent.is_some_and(|recent| recent >= time.max(self.unloaded() * 3 / 2))
    }

    /// Returns the timeout of the request's client, if the request points to overload.
    fn as_evidence(&self, ended: &Ended, is_crowded: bool, now: Instant) -> Option<Duration> {
        if let Some(age) = ended.lost_after(now) {
            // A queue that is longer than the clients' timeout gives no answers at all.
            let is_jammed = ended.outcome == Outcome::Abandoned && self.silent_for(now) >= FAILOVER;
            return (self.queues_for(age / 4) || is_jammed).then_some(age);
        }
        // Clients that arrive together also time out together, in less than the span. The answers just before the deadline fill it.
        let (timeout, close_to_it) = match is_crowded {
            true => (CLIENT_TIMEOUT, CLIENT_TIMEOUT / 2),
            false => (DEADLINE, DEADLINE * 3 / 4),
        };
        (ended.outcome == Outcome::Answered && self.queues_for(close_to_it)).then_some(timeout)
    }
}

/// Returns the moving average after `sample`, which gets the weight `1 / samples`.
pub(crate) fn average(before: Option<Duration>, sample: Duration, samples: u32) -> Duration {
    before.map_or(sample, |before| (before * (samples - 1) + sample) / samples)
}
