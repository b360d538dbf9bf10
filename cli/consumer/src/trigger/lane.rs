//! A lane sends one batch at a time, and sends no later record before that batch is done. All records of an item share a lane.

use std::collections::VecDeque;
use std::time::Duration;

use stator_kit::rng::RandomSource;

use super::settings::Rules;
use super::window::Bounds;
use crate::reader::Record;

const BACKOFF_FIRST: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct Lane {
    waiting: VecDeque<Waiting>,
    pub(super) waiting_bytes: usize,
    /// What is left of the current batch. It comes before `waiting`.
    pub(super) parts: VecDeque<Part>,
    pub(super) is_busy: bool,
    pub(super) not_before: Duration,
    /// Failed calls since the lane last made progress.
    streak: u64,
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
    /// Set once the part is on its way to the failure destination.
    pub(super) condition: Option<Condition>,
}

/// Why a batch is given up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Condition {
    RetryAttemptsExhausted,
    RecordAgeExceeded,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Blockage {
    pub(super) sequence_number: String,
    pub(super) attempts: u64,
    pub(super) message: String,
}

impl Lane {
    pub(super) fn push(&mut self, waiting: Waiting) {
        self.waiting_bytes += waiting.size_bytes;
        self.waiting.push_back(waiting);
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
        self.parts.push_back(part);
    }

    /// Returns whether the lane was blocked.
    pub(super) fn note_progress(&mut self) -> bool {
        self.streak = 0;
        self.blockage.take().is_some()
    }

    pub(super) fn note_failure(&mut self, sequence_number: &str, message: String) {
        self.streak += 1;
        let sequence_number = sequence_number.to_owned();
        self.blockage = Some(Blockage { sequence_number, attempts: self.streak, message });
    }

    pub(super) fn back_off(&mut self, now: Duration, random: &impl RandomSource) {
        let doublings = self.streak.saturating_sub(1).min(16);
        let pause = (BACKOFF_FIRST * (1 << doublings)).min(BACKOFF_MAX);
        self.not_before = now + pause / 2 + random.jitter(pause / 2);
    }

    /// Plans what follows a call that the target has rejected. `is_cut` says that the handler has cut the batch itself, by
    /// reporting that the records before `part` are done.
    pub(super) fn plan_retry(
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
    pub(super) fn split_off(&mut self, at: usize) -> Self {
        let (records, positions) = (self.records.split_off(at), self.positions.split_off(at));
        Self { records, positions, failures: self.failures, condition: self.condition }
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
        }
    }
}

/// The tumbling window of a record, if the trigger has windows.
pub(super) fn bounds(record: &Record, rules: &Rules) -> Option<Bounds> {
    rules.window_seconds.map(|seconds| Bounds::around(record.created, seconds))
}
