//! A lane sends one batch at a time, and sends no later record before that batch is done. All records of an item share a lane.
//!
//! A call without an answer may mean an outage behind a proxy, or a record that crashes the handler. It counts as an attempt only
//! if the target has answered probes just before it.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use serde_json::Value;
use stator_kit::rng::RandomSource;

use super::settings::Rules;
use super::window::Bounds;
use crate::reader::{BlockedBatch, Record};
use crate::target::Failure;

const BACKOFF_FIRST: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(10);
/// The number of probes varies. With a fixed one, a round robin could send every retry to the one instance that is down.
const PROBES: Range<u64> = 2..5;
/// After a failed probe, every nth retry has no probes, because a handler may crash on an empty batch.
const UNPROBED_ONE_IN: u64 = 4;

#[derive(Debug, Default)]
pub(super) struct Lane {
    waiting: VecDeque<Waiting>,
    pub(super) waiting_bytes: usize,
    /// The size of the latest batch when it was formed.
    batch_bytes: usize,
    /// What is left of the current batch. It comes before `waiting`.
    pub(super) parts: VecDeque<Part>,
    pub(super) is_busy: bool,
    pub(super) not_before: Duration,
    /// Failed calls since the lane last made progress.
    streak: u64,
    /// The probes before the next delivery. `None` unless the target has left a call without an answer.
    pub(super) probes: Option<u64>,
    pub(super) blockage: Option<Blockage>,
}

#[derive(Debug)]
pub(super) struct Waiting {
    pub(super) record: Record,
    /// In the ledger.
    pub(super) position: u64,
    pub(super) size_bytes: usize,
    pub(super) since: Duration,
}

/// A batch, or a piece of one. It is never empty.
#[derive(Debug, Default)]
pub(super) struct Part {
    pub(super) records: Vec<Record>,
    pub(super) positions: Vec<u64>,
    /// The failed calls that count against `MaximumRetryAttempts`.
    pub(super) failures: u64,
    /// Whether the first record is known to be one that fails.
    pub(super) is_first_failing: bool,
    /// Set once the part is on its way to the failure destination.
    pub(super) condition: Option<Condition>,
}

/// Why a batch is given up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Condition {
    RetryAttemptsExhausted,
    RecordAgeExceeded,
    /// A user has asked for it. Lambda has no such condition.
    Skipped,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Blockage {
    pub(super) sequence_number: String,
    pub(super) batch: Option<BlockedBatch>,
    pub(super) attempts: u64,
    pub(super) message: String,
}

impl Lane {
    pub(super) fn push(&mut self, waiting: Waiting) {
        self.waiting_bytes += waiting.size_bytes;
        self.waiting.push_back(waiting);
    }

    /// The size of the records that wait, and of the current batch until all of it is done.
    pub(super) fn held_bytes(&self) -> usize {
        let has_batch = self.is_busy || !self.parts.is_empty();
        self.waiting_bytes + if has_batch { self.batch_bytes } else { 0 }
    }

    pub(super) fn next_record(&self) -> Option<&Record> {
        let retried = self.parts.front().and_then(|part| part.records.first());
        retried.or_else(|| self.waiting.front().map(|waiting| &waiting.record))
    }

    /// When the waiting records become a batch. Zero if no more would fit.
    pub(super) fn batch_due(&self, rules: &Rules) -> Option<Duration> {
        let (first, last) = (self.waiting.front()?, self.waiting.back()?);
        let is_full = self.waiting.len() >= rules.batch_size
            || self.waiting_bytes >= rules.batch_bytes_max()
            || bounds(&first.record, rules) != bounds(&last.record, rules);
        Some(if is_full { Duration::ZERO } else { first.since + rules.batch_window })
    }

    /// Moves the next batch from `waiting` to `parts`.
    pub(super) fn form_batch(&mut self, rules: &Rules) {
        let Some(first) = self.waiting.front() else { return };
        let window = bounds(&first.record, rules);
        let (mut part, mut bytes) = (Part::default(), 0);
        while let Some(next) = self.waiting.front()
            && part.records.len() < rules.batch_size
            && (part.records.is_empty() || bytes + next.size_bytes <= rules.batch_bytes_max())
            && bounds(&next.record, rules) == window
            && let Some(next) = self.waiting.pop_front()
        {
            bytes += next.size_bytes;
            part.records.push(next.record);
            part.positions.push(next.position);
        }
        self.waiting_bytes -= bytes;
        self.batch_bytes = bytes;
        self.parts.push_back(part);
    }

    /// Returns whether the lane was blocked.
    pub(super) fn note_progress(&mut self) -> bool {
        (self.streak, self.probes) = (0, None);
        self.blockage.take().is_some()
    }

    pub(super) fn note_failure(
        &mut self,
        sequence_number: &str,
        batch: Option<BlockedBatch>,
        message: String,
    ) {
        self.streak += 1;
        let sequence_number = sequence_number.to_owned();
        self.blockage = Some(Blockage { sequence_number, batch, attempts: self.streak, message });
    }

    pub(super) fn back_off(&mut self, now: Duration, random: &impl RandomSource) {
        let doublings = self.streak.saturating_sub(1).min(16);
        let pause = (BACKOFF_FIRST * (1 << doublings)).min(BACKOFF_MAX);
        self.not_before = now + pause / 2 + random.jitter(pause / 2);
    }

    /// Plans what follows a failed delivery. `index` is the place that the first record of `part` had in the call, if the target
    /// has named that record.
    pub(super) fn fail(
        &mut self,
        mut part: Part,
        failure: Failure,
        index: Option<usize>,
        rules: &Rules,
        now: Duration,
        random: &impl RandomSource,
    ) {
        let (counts, message) = self.judge(failure, rules, random);
        part.is_first_failing |= counts && (index.is_some() || part.records.len() == 1);
        self.note_failure(part.first_sequence_number(), Some(part.summary()), message);
        if counts {
            self.plan_retry(part, index.is_some_and(|index| index > 0), rules, now, random);
        } else {
            self.back_off(now, random);
            self.parts.push_front(part);
        }
    }

    /// Returns whether the failure counts as an attempt, and its message. Chooses the probes for the next delivery.
    fn judge(
        &mut self,
        failure: Failure,
        rules: &Rules,
        random: &impl RandomSource,
    ) -> (bool, String) {
        let probes = PROBES.start + random.below(PROBES.end - PROBES.start);
        match failure {
            Failure::Rejected(message) => {
                self.probes = None;
                (true, message)
            }
            Failure::Unanswered(message) if self.probes.is_some_and(|sent| sent > 0) => {
                self.probes = Some(probes);
                (true, format!("{message}, although the target answers empty batches"))
            }
            Failure::Unanswered(message) => {
                // Without these settings, it makes no difference whether a failure counts.
                self.probes = (rules.bisects || rules.retries_max.is_some()).then_some(probes);
                (false, message)
            }
            Failure::Unavailable(message) => {
                let is_probed = random.below(UNPROBED_ONE_IN) > 0;
                self.probes = self.probes.map(|_| if is_probed { probes } else { 0 });
                (false, message)
            }
        }
    }

    /// Plans what follows a failure that counts. `is_cut` says that the target has cut the batch itself, by taking the records
    /// before `part`.
    fn plan_retry(
        &mut self,
        mut part: Part,
        is_cut: bool,
        rules: &Rules,
        now: Duration,
        random: &impl RandomSource,
    ) {
        if rules.bisects && (is_cut || part.records.len() > 1) {
            if !is_cut {
                self.parts.push_front(part.split_off(part.records.len().div_ceil(2)));
            }
            self.streak = 0;
        } else {
            part.failures += 1;
            if rules.retries_max.is_some_and(|most| part.failures > most) {
                part.condition = Some(Condition::RetryAttemptsExhausted);
                self.streak = 0;
            } else {
                self.back_off(now, random);
            }
        }
        self.parts.push_front(part);
    }
}

impl Part {
    /// The tail begins without failures, so that those of different records do not add up.
    pub(super) fn split_off(&mut self, at: usize) -> Self {
        let (records, positions) = (self.records.split_off(at), self.positions.split_off(at));
        Self { records, positions, ..Self::default() }
    }

    /// Takes out the record at `index`, with the failures so far. The part may be empty afterwards.
    pub(super) fn remove(&mut self, index: usize) -> Self {
        let (records, positions) =
            (vec![self.records.remove(index)], vec![self.positions.remove(index)]);
        self.is_first_failing &= index > 0;
        Self { records, positions, failures: std::mem::take(&mut self.failures), ..Self::default() }
    }

    fn summary(&self) -> BlockedBatch {
        let failing = self.records.first().filter(|_| self.is_first_failing);
        // An endpoint may indent its JSON.
        let key = failing.and_then(|it| serde_json::from_str::<Value>(it.keys.get()).ok());
        BlockedBatch {
            last_sequence_number: self.last_sequence_number().to_owned(),
            records: self.records.len() as u64,
            failing_key: key.map(|key| key.to_string()),
        }
    }

    pub(super) fn first_sequence_number(&self) -> &str {
        self.records.first().map_or("", |record| &record.sequence_number)
    }

    pub(super) fn last_sequence_number(&self) -> &str {
        self.records.last().map_or("", |record| &record.sequence_number)
    }
}

impl Condition {
    pub(super) fn as_str(self) -> &'static str {
        match self {
            Self::RetryAttemptsExhausted => "RetryAttemptsExhausted",
            Self::RecordAgeExceeded => "RecordAgeExceeded",
            Self::Skipped => "Skipped",
        }
    }
}

/// The tumbling window of a record, if the trigger has windows.
pub(super) fn bounds(record: &Record, rules: &Rules) -> Option<Bounds> {
    rules.window_seconds.map(|seconds| Bounds::around(record.created, seconds))
}
