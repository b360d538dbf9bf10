//! Decides which calls one shard makes, and when. Records and outcomes go in; jobs and checkpoints come out.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context as _, Result};
use jiff::Timestamp;
use serde_json::{Value, json};
use stator_kit::rng::RandomSource;
use xxhash_rust::xxh3::xxh3_64;

use super::answer::Outcome;
use super::lane::{Blockage, Condition, Lane, Part, Waiting, bounds};
use super::ledger::Ledger;
use super::settings::Rules;
use super::window::Window;
use super::{DELIVERED, GIVEN_UP};
use crate::reader::{Checkpoint, Record};
use crate::target::Failure;

/// A window whose time is over closes when the shard has sent nothing for this long.
const QUIET: Duration = Duration::from_secs(3);
const WINDOW_CHECK_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug)]
pub(super) struct Now {
    /// Monotonic, since the schedule began.
    pub(super) elapsed: Duration,
    pub(super) time: Timestamp,
}

#[derive(Debug)]
pub(super) struct Schedule {
    rules: Rules,
    ledger: Ledger,
    /// With tumbling windows there is only one.
    lanes: Vec<Lane>,
    window: Option<Window>,
    /// The sequence numbers that a user wants to skip, without leading zeros.
    skips: BTreeSet<String>,
    /// The creation time of the last record that was read.
    read_until: Timestamp,
    /// When a record was last read or delivered.
    last_activity: Duration,
    has_ended: bool,
    /// The worker needs the memory, so batches do not wait for the end of their batching window.
    is_hurried: bool,
    /// A window has closed or a lane is free again, which needs a checkpoint even if the position stays.
    has_news: bool,
}

/// One call. Its lane waits until [`Schedule::finish`] gets the job back.
#[derive(Debug)]
pub(super) struct Job {
    lane: usize,
    pub(super) work: Work,
}

#[derive(Debug)]
pub(super) enum Work {
    /// `probes` is the number of probes that the target must answer first.
    Deliver {
        part: Part,
        window: Option<Window>,
        probes: u64,
    },
    GiveUp {
        part: Part,
        condition: Condition,
    },
    Close(Window),
}

/// What a lane does next.
enum Step {
    Work(Work),
    WakeAt(Duration),
    Idle,
}

impl Job {
    pub(super) fn sequence_number(&self) -> &str {
        match &self.work {
            Work::Deliver { part, .. } | Work::GiveUp { part, .. } => part.first_sequence_number(),
            Work::Close(window) => &window.sequence_number,
        }
    }
}

impl Schedule {
    /// `saved` is the state of the shard's checkpoint.
    pub(super) fn new(rules: Rules, saved: Option<Value>) -> Result<Self> {
        let saved = saved.filter(|_| rules.window_seconds.is_some()).unwrap_or_default();
        Ok(Self {
            rules,
            ledger: Ledger::default(),
            lanes: (0..rules.lanes).map(|_| Lane::default()).collect(),
            window: serde_json::from_value(saved).context("the saved window is invalid")?,
            skips: BTreeSet::new(),
            read_until: Timestamp::MIN,
            last_activity: Duration::ZERO,
            has_ended: false,
            is_hurried: false,
            has_news: false,
        })
    }

    /// Bounds the memory. The ledger has space for two batches in each lane, with filtered records between all of theirs.
    pub(super) fn wants_records(&self) -> bool {
        let Rules { lanes, batch_size, .. } = self.rules;
        let bytes: usize = self.lanes.iter().map(|lane| lane.waiting_bytes).sum();
        !self.has_ended
            && self.ledger.spans() < 4 * lanes * batch_size
            && bytes < lanes * self.rules.batch_bytes_max()
    }

    /// The size of the records that were pushed and are not done.
    pub(super) fn held_bytes(&self) -> usize {
        self.lanes.iter().map(Lane::held_bytes).sum()
    }

    pub(super) fn set_hurried(&mut self, is_hurried: bool) {
        self.is_hurried = is_hurried;
    }

    /// `size_bytes` is what the record adds to an event.
    pub(super) fn push(&mut self, record: Record, size_bytes: usize, now: Now) {
        (self.read_until, self.last_activity) = (record.created, now.elapsed);
        let position = self.ledger.push(record.sequence_number.clone());
        if let Some(lane) = self.lanes.get_mut(lane_of(&record, self.rules.lanes)) {
            lane.push(Waiting { record, position, size_bytes, since: now.elapsed });
        }
    }

    /// Takes a record that matches no filter.
    pub(super) fn skip(&mut self, record: Record, now: Now) {
        (self.read_until, self.last_activity) = (record.created, now.elapsed);
        self.ledger.push_filtered(record.sequence_number);
    }

    /// Gives up the records with these sequence numbers before their next delivery.
    pub(super) fn set_skips(&mut self, numbers: &[String]) {
        self.skips = numbers.iter().map(|it| it.trim_start_matches('0').to_owned()).collect();
    }

    /// The shard has no more records.
    pub(super) fn end(&mut self) {
        self.has_ended = true;
    }

    pub(super) fn is_done(&self) -> bool {
        self.has_ended && self.ledger.spans() == 0 && self.window.is_none()
    }

    /// The jobs to start now, and when to ask again if nothing else happens.
    pub(super) fn poll(&mut self, now: Now) -> (Vec<Job>, Option<Duration>) {
        let (mut jobs, mut wake) = (Vec::new(), None::<Duration>);
        for lane in 0..self.lanes.len() {
            match self.step(lane, now) {
                Step::Work(work) => jobs.push(Job { lane, work }),
                Step::WakeAt(at) => wake = Some(wake.map_or(at, |other| other.min(at))),
                Step::Idle => {}
            }
        }
        (jobs, wake)
    }

    fn step(&mut self, index: usize, now: Now) -> Step {
        let expects_more = self.wants_records() && !self.is_hurried;
        let is_window_over = self.is_window_over(now);
        let Self { rules, lanes, window, skips, .. } = self;
        let Some(lane) = lanes.get_mut(index).filter(|lane| !lane.is_busy) else {
            return Step::Idle;
        };
        if now.elapsed < lane.not_before {
            return Step::WakeAt(lane.not_before);
        }
        if is_window_over && let Some(window) = window {
            lane.is_busy = true;
            return Step::Work(Work::Close(window.clone()));
        }
        if lane.parts.is_empty() {
            match lane.batch_due(rules) {
                Some(due) if expects_more && now.elapsed < due => return Step::WakeAt(due),
                Some(_) => lane.form_batch(rules),
                None if window.is_some() => {
                    return Step::WakeAt(now.elapsed + WINDOW_CHECK_INTERVAL);
                }
                None => {}
            }
        }
        let Some(mut part) = lane.parts.pop_front() else { return Step::Idle };
        lane.is_busy = true;
        let is_skipped = |it: &Record| skips.contains(it.sequence_number.trim_start_matches('0'));
        if part.condition.is_none()
            && let Some(index) = part.records.iter().position(is_skipped)
        {
            let skipped = Part { condition: Some(Condition::Skipped), ..part.remove(index) };
            let rest = std::mem::replace(&mut part, skipped);
            if !rest.records.is_empty() {
                lane.parts.push_front(rest);
            }
        }
        let is_too_old = |record: &&Record| {
            let age = now.time.as_second() - record.created.as_second();
            rules.age_seconds_max.is_some_and(|most| age > most)
        };
        let too_old = part.records.iter().take_while(is_too_old).count();
        if too_old > 0 && part.condition.is_none() {
            if too_old < part.records.len() {
                lane.parts.push_front(part.split_off(too_old));
            }
            part.condition = Some(Condition::RecordAgeExceeded);
        }
        if let Some(condition) = part.condition {
            return Step::Work(Work::GiveUp { part, condition });
        }
        let window = window.clone().or_else(|| {
            let first = part.records.first()?;
            Some(Window::new(bounds(first, rules)?, &first.sequence_number))
        });
        Step::Work(Work::Deliver { part, window, probes: lane.probes.unwrap_or(0) })
    }

    fn is_window_over(&self, now: Now) -> bool {
        let Some(window) = &self.window else { return false };
        let end = window.bounds.end;
        window.is_too_large()
            || match self.lanes.first().and_then(Lane::next_record) {
                Some(next) => bounds(next, &self.rules) != Some(window.bounds),
                None => {
                    let is_quiet = now.elapsed >= self.last_activity + QUIET
                        && now.time.checked_sub(QUIET).is_ok_and(|then| then >= end);
                    self.has_ended || self.read_until >= end || is_quiet
                }
            }
    }

    pub(super) fn finish(
        &mut self,
        job: Job,
        outcome: Outcome,
        now: Now,
        random: &impl RandomSource,
    ) {
        let Self { rules, ledger, lanes, window: open, last_activity, has_news, .. } = self;
        let Some(lane) = lanes.get_mut(job.lane) else { return };
        lane.is_busy = false;
        let with_state = |window: Option<Window>, state: Option<String>| {
            window.zip(state).map(|(window, state)| Window { state, ..window })
        };
        let error = outcome.failure().map(Failure::to_string).unwrap_or_default();
        match (job.work, outcome) {
            (Work::Deliver { part, window, .. }, Outcome::Done { state }) => {
                ledger.settle(&part.positions, DELIVERED);
                (*open, *last_activity) = (with_state(window, state), now.elapsed);
                *has_news |= lane.note_progress();
            }
            (
                Work::Deliver { mut part, window, .. },
                Outcome::FailedFrom { index, state, failure },
            ) => {
                if index > 0 {
                    let tail = part.split_off(index);
                    ledger.settle(&part.positions, DELIVERED);
                    (*open, part) = (with_state(window, state), tail);
                    lane.note_progress();
                }
                lane.fail(part, failure, Some(index), rules, now.elapsed, random);
            }
            (Work::Deliver { part, .. }, Outcome::Failed(failure)) => {
                lane.fail(part, failure, None, rules, now.elapsed, random);
            }
            (Work::GiveUp { part, .. }, Outcome::Done { .. }) => {
                ledger.settle(&part.positions, GIVEN_UP);
                *last_activity = now.elapsed;
                *has_news |= lane.note_progress();
            }
            (Work::Close(_), Outcome::Done { .. }) => {
                lane.note_progress();
                (*open, *has_news) = (None, true);
            }
            (Work::GiveUp { part, .. }, _) => {
                lane.note_failure(part.first_sequence_number(), None, error);
                lane.back_off(now.elapsed, random);
                lane.parts.push_front(part);
            }
            // As in Lambda, a final call is never given up.
            (Work::Close(window), _) => {
                lane.note_failure(&window.sequence_number, None, error);
                lane.back_off(now.elapsed, random);
            }
        }
    }

    pub(super) fn take_checkpoint(&mut self) -> Option<Checkpoint> {
        // This state cannot be saved. After a crash, the handler builds it again from the previous checkpoint.
        if self.window.as_ref().is_some_and(Window::is_too_large) {
            return None;
        }
        let checkpoint = self.ledger.take_done();
        let has_news = std::mem::take(&mut self.has_news) || checkpoint.sequence_number.is_some();
        has_news.then(|| Checkpoint { state: Some(json!(self.window)), ..checkpoint })
    }

    /// The oldest batch whose last call has failed.
    pub(super) fn blockage(&self) -> Option<&Blockage> {
        let blockages = self.lanes.iter().filter_map(|lane| lane.blockage.as_ref());
        blockages
            .min_by_key(|&blockage| (blockage.sequence_number.len(), &blockage.sequence_number))
    }
}

fn lane_of(record: &Record, lanes: usize) -> usize {
    if lanes == 1 {
        return 0;
    }
    // A server may write the two attributes of a key in either order.
    let key: BTreeMap<String, Value> = serde_json::from_str(record.keys.get()).unwrap_or_default();
    let hash = xxh3_64(&serde_json::to_vec(&key).unwrap_or_default());
    usize::try_from(hash % lanes as u64).unwrap_or(0)
}

#[cfg(test)]
mod tests;
