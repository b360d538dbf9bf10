use std::collections::BTreeSet;

use proptest::prelude::*;
use stator_kit::rng::SeededRandom;

use super::super::window::STATE_BYTES_MAX;
use super::super::{FILTERED, sample_record};
use super::*;

const RULES: Rules = Rules {
    batch_size: 100,
    batch_window: Duration::ZERO,
    lanes: 1,
    retries_max: None,
    bisects: false,
    reports_item_failures: true,
    age_seconds_max: None,
    window_seconds: None,
};
const WINDOWS: Rules = Rules { window_seconds: Some(10), ..RULES };
const DONE: Outcome = Outcome::Done { state: None };

fn rejected() -> Outcome {
    Outcome::Failed(Failure::Rejected("rejected".to_owned()))
}

fn away() -> Outcome {
    Outcome::Failed(Failure::Unavailable("away".to_owned()))
}

fn unanswered() -> Outcome {
    Outcome::Failed(Failure::Unanswered("unanswered".to_owned()))
}

fn with_state(state: &str) -> Outcome {
    Outcome::Done { state: Some(state.to_owned()) }
}

fn numbers(part: &Part) -> Vec<u64> {
    part.records.iter().map(|record| record.sequence_number.parse().unwrap()).collect()
}

/// A schedule with a clock that begins in 1970.
struct Rig {
    schedule: Schedule,
    elapsed: Duration,
    random: SeededRandom,
}

impl Rig {
    /// Has the records from 1 to `count`, each for an item of its own.
    fn new(rules: Rules, count: u64) -> Self {
        let schedule = Schedule::new(rules, None).unwrap();
        let mut rig = Self { schedule, elapsed: Duration::ZERO, random: SeededRandom::new(1) };
        (1..=count).for_each(|number| rig.push(number, 0));
        rig
    }

    fn now(&self) -> Now {
        Now { elapsed: self.elapsed, time: Timestamp::UNIX_EPOCH + self.elapsed }
    }

    fn push(&mut self, number: u64, second: i64) {
        self.schedule.push(sample_record(number, number, second), 100, self.now());
    }

    /// Lets time pass until the next job.
    fn job(&mut self) -> Job {
        loop {
            let (mut jobs, wake) = self.schedule.poll(self.now());
            if let Some(job) = jobs.pop() {
                assert!(jobs.is_empty());
                return job;
            }
            self.elapsed = wake.expect("a job is due");
        }
    }

    fn finish(&mut self, job: Job, outcome: Outcome) {
        self.schedule.finish(job, outcome, self.now(), &self.random);
    }

    #[track_caller]
    fn expect(&mut self, expected: &str, outcome: Outcome) {
        let job = self.job();
        let found = match &job.work {
            Work::Deliver { part, window: None, .. } => format!("{:?}", numbers(part)),
            Work::Deliver { part, window: Some(Window { bounds, state, .. }), .. } => {
                format!("{:?} from {} with {state}", numbers(part), bounds.start.as_second())
            }
            Work::GiveUp { part, condition } => {
                format!("{condition:?} {:?} after {}", numbers(part), part.failures)
            }
            Work::Close(window) if window.is_too_large() => "close early".to_owned(),
            Work::Close(window) => format!("close with {}", window.state),
        };
        assert_eq!(found, expected);
        self.finish(job, outcome);
    }

    /// Makes calls until all records are done, and returns those that were given up. `answers` says whether the handler answers a
    /// batch at a time.
    fn run(&mut self, mut answers: impl FnMut(&[u64], Duration) -> bool) -> Vec<u64> {
        let mut given_up = Vec::new();
        self.schedule.end();
        for _ in 0..2_000 {
            self.schedule.take_checkpoint();
            if self.schedule.is_done() {
                return given_up;
            }
            let job = self.job();
            let outcome = match &job.work {
                Work::Deliver { probes, .. }
                    if !(0..*probes).all(|_| answers(&[], self.elapsed)) =>
                {
                    away()
                }
                Work::Deliver { part, .. } if !answers(&numbers(part), self.elapsed) => {
                    unanswered()
                }
                Work::GiveUp { part, .. } => {
                    given_up.extend(numbers(part));
                    DONE
                }
                _ => DONE,
            };
            self.finish(job, outcome);
        }
        panic!("the shard is stuck");
    }

    fn failing_key(&self) -> Option<&str> {
        self.schedule.blockage()?.batch.as_ref()?.failing_key.as_deref()
    }

    fn position(&mut self) -> Option<u64> {
        Some(self.schedule.take_checkpoint()?.sequence_number?.parse().unwrap())
    }
}

#[test]
fn a_batch_leaves_when_it_is_full_its_window_is_over_or_the_shard_ends() {
    let mut rig =
        Rig::new(Rules { batch_size: 2, batch_window: Duration::from_secs(5), ..RULES }, 3);
    rig.expect("[1, 2]", DONE);
    assert_eq!(rig.elapsed, Duration::ZERO);
    rig.expect("[3]", DONE);
    assert_eq!(rig.elapsed, Duration::from_secs(5));
    rig.push(4, 5);
    rig.schedule.end();
    rig.expect("[4]", DONE);
    assert_eq!((rig.elapsed, rig.position()), (Duration::from_secs(5), Some(4)));
    assert!(rig.schedule.is_done());
}

#[test]
fn an_event_has_at_most_six_megabytes_and_reading_waits_for_it() {
    let mut rig = Rig::new(RULES, 0);
    for number in 1..=4 {
        rig.schedule.push(sample_record(number, 0, 0), 2 << 20, rig.now());
    }
    assert!(!rig.schedule.wants_records());
    rig.expect("[1, 2]", DONE);
    assert!(rig.schedule.wants_records());
}

#[test]
fn the_identical_batch_comes_again_after_growing_pauses() {
    let mut rig = Rig::new(RULES, 2);
    rig.expect("[1, 2]", rejected());
    rig.push(3, 0);
    let mut pauses = Vec::new();
    for _ in 0..20 {
        let before = rig.elapsed;
        rig.expect("[1, 2]", rejected());
        pauses.push((rig.elapsed - before).as_millis());
    }
    assert!((50..100).contains(&pauses[0]) && (5000..10_000).contains(&pauses[19]), "{pauses:?}");
    let blockage = rig.schedule.blockage().unwrap();
    assert_eq!((&*blockage.sequence_number, blockage.attempts), ("1", 21));
    assert_eq!(rig.position(), None);
    rig.expect("[1, 2]", DONE);
    assert_eq!((rig.position(), rig.schedule.blockage()), (Some(2), None));
}

#[test]
fn cuts_and_outages_are_no_retries_and_a_batch_waits_for_its_failure_destination() {
    let mut rig = Rig::new(Rules { bisects: true, retries_max: Some(1), ..RULES }, 5);
    rig.expect("[1, 2, 3, 4, 5]", away());
    rig.expect("[1, 2, 3, 4, 5]", rejected());
    rig.push(6, 0);
    rig.expect("[1, 2, 3]", rejected());
    rig.expect("[1, 2]", DONE);
    rig.expect("[3]", rejected());
    rig.expect("[3]", away());
    rig.expect("[3]", rejected());
    rig.expect("RetryAttemptsExhausted [3] after 2", away());
    assert_eq!(rig.position(), Some(2));
    rig.expect("RetryAttemptsExhausted [3] after 2", DONE);
    rig.expect("[4, 5]", DONE);
    rig.expect("[6]", DONE);
    let counts = rig.schedule.take_checkpoint().unwrap().counts;
    assert_eq!(counts, BTreeMap::from([(DELIVERED, 3), (GIVEN_UP, 1)]));
}

#[test]
fn only_the_tail_of_a_partial_failure_comes_again() {
    let from = |index| Outcome::reported(index, None);
    let mut rig = Rig::new(Rules { retries_max: Some(1), ..RULES }, 4);
    rig.expect("[1, 2, 3, 4]", from(2));
    assert_eq!(rig.position(), Some(2));
    assert_eq!(rig.schedule.blockage().unwrap().sequence_number, "3");
    rig.expect("[3, 4]", from(0));
    rig.expect("RetryAttemptsExhausted [3, 4] after 2", DONE);

    let mut rig = Rig::new(Rules { retries_max: Some(0), bisects: true, ..RULES }, 4);
    rig.expect("[1, 2, 3, 4]", from(2));
    rig.expect("[3, 4]", from(0));
    rig.expect("[3]", from(0));
    rig.expect("RetryAttemptsExhausted [3] after 1", DONE);
    rig.expect("[4]", DONE);
}

#[test]
fn failures_of_different_records_do_not_add_up() {
    let mut rig = Rig::new(Rules { retries_max: Some(1), ..RULES }, 4);
    for batch in ["[1, 2, 3, 4]", "[2, 3, 4]", "[3, 4]"] {
        rig.expect(batch, Outcome::reported(1, None));
    }
    rig.expect("[4]", DONE);
}

/// Has a handler behind a proxy, which answers nothing for `restart_seconds` after each batch that `crashes` it.
fn crashing(
    restart_seconds: u64,
    crashes: fn(&[u64]) -> bool,
) -> impl FnMut(&[u64], Duration) -> bool {
    let mut back_at = Duration::from_secs(1);
    move |batch, now| {
        let is_up = now >= back_at;
        if is_up && crashes(batch) {
            back_at = now + Duration::from_secs(restart_seconds);
            return false;
        }
        is_up
    }
}

#[test]
fn only_a_record_that_crashes_the_handler_uses_up_retries() {
    for seed in 0..20 {
        let rules = Rules { retries_max: Some(0), bisects: true, ..RULES };
        let rig = || Rig { random: SeededRandom::new(seed), ..Rig::new(rules, 8) };
        assert!(rig().run(|_, now| now.as_secs() > 3_600).is_empty());
        for restart_seconds in [0, 1, 10, 300] {
            assert_eq!(rig().run(crashing(restart_seconds, |batch| batch.contains(&5))), [5]);
            assert!(rig().run(crashing(restart_seconds, <[u64]>::is_empty)).is_empty());
        }
    }
}

#[test]
fn a_round_robin_with_one_instance_down_uses_up_no_retries() {
    for instances in 2..6 {
        let mut calls = 0;
        let given_up =
            Rig::new(Rules { retries_max: Some(10), batch_size: 1, ..RULES }, 50).run(|_, _| {
                calls += 1;
                calls % instances != 0
            });
        assert!(given_up.is_empty(), "{instances}: {given_up:?}");
    }
}

#[test]
fn without_a_limit_or_bisection_a_handler_gets_no_probes() {
    Rig::new(RULES, 1).run(|batch, now| {
        assert!(!batch.is_empty());
        now.as_secs() > 60
    });
}

#[test]
fn the_failing_record_is_named_once_it_is_known_and_can_be_skipped() {
    let mut rig = Rig::new(RULES, 5);
    rig.expect("[1, 2, 3, 4, 5]", rejected());
    let batch = rig.schedule.blockage().unwrap().batch.clone().unwrap();
    assert_eq!((&*batch.last_sequence_number, batch.records, batch.failing_key), ("5", 5, None));
    rig.schedule.set_skips(&["004".to_owned()]);
    rig.expect("Skipped [4] after 1", DONE);
    rig.expect("[1, 2, 3, 5]", Outcome::reported(1, None));
    rig.expect("[2, 3, 5]", away());
    assert_eq!(rig.failing_key(), Some(r#"{"id":{"N":"2"}}"#));
    rig.schedule.set_skips(&["2".to_owned()]);
    rig.expect("Skipped [2] after 1", away());
    rig.expect("Skipped [2] after 1", DONE);
    rig.expect("[3, 5]", rejected());
    assert_eq!(rig.failing_key(), None);
    rig.expect("[3, 5]", DONE);
    let counts = rig.schedule.take_checkpoint().unwrap().counts;
    assert_eq!(counts, BTreeMap::from([(DELIVERED, 3), (GIVEN_UP, 2)]));
}

#[test]
fn old_records_are_given_up_before_a_call_and_between_retries() {
    let mut rig = Rig::new(Rules { age_seconds_max: Some(60), ..RULES }, 2);
    rig.elapsed = Duration::from_secs(100);
    rig.push(3, 50);
    rig.push(4, 100);
    rig.expect("RecordAgeExceeded [1, 2] after 0", DONE);
    rig.expect("[3, 4]", rejected());
    rig.elapsed = Duration::from_secs(111);
    rig.expect("RecordAgeExceeded [3] after 1", DONE);
    rig.expect("[4]", DONE);
}

#[test]
fn a_window_passes_its_state_on_and_ends_with_a_final_call() {
    let mut rig = Rig::new(Rules { batch_size: 2, retries_max: Some(0), ..WINDOWS }, 3);
    rig.push(4, 10);
    rig.expect("[1, 2] from 0 with {}", with_state("2"));
    rig.expect("[3] from 0 with 2", with_state("3"));
    rig.expect("close with 3", rejected());
    assert_eq!(rig.schedule.blockage().unwrap().sequence_number, "1");
    rig.expect("close with 3", DONE);
    rig.expect("[4] from 10 with {}", with_state("1"));

    let saved = rig.schedule.take_checkpoint().unwrap().state;
    rig.schedule = Schedule::new(WINDOWS, saved).unwrap();
    rig.expect("close with 1", DONE);
    assert!((23..24).contains(&rig.elapsed.as_secs()), "{:?}", rig.elapsed);
    assert_eq!(rig.schedule.take_checkpoint().unwrap().state, Some(Value::Null));
}

#[test]
fn a_filtered_record_of_a_later_window_closes_the_open_one() {
    let mut rig = Rig::new(WINDOWS, 1);
    rig.expect("[1] from 0 with {}", with_state("1"));
    rig.schedule.skip(sample_record(2, 0, 10), rig.now());
    rig.expect("close with 1", DONE);
    assert_eq!(rig.elapsed, Duration::ZERO);
}

#[test]
fn a_state_that_cannot_be_saved_ends_its_window_early() {
    let mut rig = Rig::new(Rules { batch_size: 1, ..WINDOWS }, 2);
    rig.expect("[1] from 0 with {}", with_state(&"1".repeat(STATE_BYTES_MAX + 1)));
    assert_eq!(rig.position(), None);
    rig.expect("close early", DONE);
    assert_eq!(rig.position(), Some(1));
    rig.expect("[2] from 0 with {}", with_state("1"));
}

/// One shard under random answers, delays and crashes. Record `n` changes the item `n % ITEMS`.
struct Simulation {
    rules: Rules,
    rig: Rig,
    read: u64,
    jobs: Vec<Job>,
    /// Delivered or given up since the last crash, or before the checkpoint.
    done: BTreeSet<u64>,
    position: u64,
    state: Option<Value>,
    counts: BTreeMap<&'static str, u64>,
    /// The sum of the states of all final calls. The handler counts records.
    closed: u64,
}

const RECORDS: u64 = 120;
const ITEMS: u64 = 7;

fn is_filtered(number: u64) -> bool {
    number % 10 >= 8
}

impl Simulation {
    fn chance(&self, bound: usize) -> usize {
        usize::try_from(self.rig.random.below(bound as u64)).unwrap()
    }

    fn read(&mut self) {
        if self.read == RECORDS {
            return self.rig.schedule.end();
        }
        self.read += 1;
        let record = sample_record(self.read, self.read % ITEMS, self.read.cast_signed());
        if is_filtered(self.read) {
            self.rig.schedule.skip(record, self.rig.now());
        } else {
            self.rig.schedule.push(record, 100, self.rig.now());
        }
    }

    fn start(&mut self, job: Job) {
        if let Work::Deliver { part, .. } | Work::GiveUp { part, .. } = &job.work {
            let batch = numbers(part);
            assert!(batch.is_sorted() && (1..=self.rules.batch_size).contains(&batch.len()));
            for &number in &batch {
                assert!(!is_filtered(number) && !self.done.contains(&number), "{number}");
                for earlier in (1..number).filter(|earlier| earlier % ITEMS == number % ITEMS) {
                    let is_before = self.done.contains(&earlier) || batch.contains(&earlier);
                    assert!(is_before || is_filtered(earlier), "{number} overtakes {earlier}");
                }
            }
        }
        if let Work::Deliver { part, window: Some(window), .. } = &job.work {
            let time = window.bounds.start..window.bounds.end;
            assert!(part.records.iter().all(|record| time.contains(&record.created)));
        }
        self.jobs.push(job);
    }

    fn answer(&mut self) {
        let job = self.jobs.swap_remove(self.chance(self.jobs.len()));
        let count = |window: &Window| window.state.parse().unwrap_or(0_u64);
        let outcome = match (&job.work, self.chance(7)) {
            (_, 0) => rejected(),
            (_, 1) => away(),
            (_, 6) => unanswered(),
            (Work::Deliver { part, window, .. }, kind) => {
                let all = part.records.len();
                let index = if kind == 2 { self.chance(all) } else { all };
                self.done.extend(&numbers(part)[..index]);
                let state =
                    window.as_ref().map(|window| (count(window) + index as u64).to_string());
                if index < all { Outcome::reported(index, state) } else { Outcome::Done { state } }
            }
            (Work::GiveUp { part, .. }, _) => {
                assert!(self.rules.retries_max.is_some_and(|most| part.failures == most + 1));
                self.done.extend(numbers(part));
                DONE
            }
            (Work::Close(window), _) => {
                self.closed += count(window);
                DONE
            }
        };
        self.rig.finish(job, outcome);
    }

    fn save(&mut self) {
        let Some(checkpoint) = self.rig.schedule.take_checkpoint() else { return };
        let position = checkpoint.sequence_number.map_or(self.position, |at| at.parse().unwrap());
        assert!(position >= self.position);
        assert!((1..=position).all(|number| is_filtered(number) || self.done.contains(&number)));
        (self.position, self.state) = (position, checkpoint.state);
        for (name, count) in checkpoint.counts {
            *self.counts.entry(name).or_default() += count;
        }
    }

    fn crash(&mut self) {
        self.rig.schedule = Schedule::new(self.rules, self.state.clone()).unwrap();
        self.read = self.position;
        self.jobs.clear();
        self.done.retain(|number| *number <= self.position);
    }

    fn step(&mut self) {
        let (jobs, wake) = self.rig.schedule.poll(self.rig.now());
        jobs.into_iter().for_each(|job| self.start(job));
        let wants_records = self.rig.schedule.wants_records();
        assert!(wants_records || wake.is_some() || !self.jobs.is_empty(), "the shard is stuck");
        match self.chance(100) {
            0 => self.crash(),
            1..60 if wants_records => self.read(),
            1..90 if !self.jobs.is_empty() => self.answer(),
            _ => self.rig.elapsed = wake.unwrap_or(self.rig.elapsed),
        }
        self.save();
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(96))]

    #[test]
    fn every_record_is_done_in_the_order_of_its_item_and_counted_once(
        seed: u64,
        batch_size in 1..12_usize,
        batch_seconds in 0..3_u64,
        lanes in 1..5_usize,
        retries_max in proptest::option::of(0..3_u64),
        bisects: bool,
        window_seconds in proptest::option::of(1..30_i64),
    ) {
        let lanes = if window_seconds.is_some() { 1 } else { lanes };
        let batch_window = Duration::from_secs(batch_seconds);
        let rules = Rules { batch_size, batch_window, lanes, retries_max, bisects, window_seconds, ..RULES };
        let mut run = Simulation {
            rules,
            rig: Rig { random: SeededRandom::new(seed), ..Rig::new(rules, 0) },
            read: 0,
            jobs: Vec::new(),
            done: BTreeSet::new(),
            position: 0,
            state: None,
            counts: BTreeMap::new(),
            closed: 0,
        };
        for _ in 0..100_000 {
            if run.rig.schedule.is_done() {
                break;
            }
            run.step();
        }
        let count = |name| run.counts.get(name).copied().unwrap_or(0);
        prop_assert!(run.rig.schedule.is_done());
        prop_assert_eq!((run.position, count(FILTERED)), (RECORDS, RECORDS / 5));
        prop_assert_eq!(count(DELIVERED) + count(GIVEN_UP) + count(FILTERED), RECORDS);
        prop_assert_eq!(run.closed, window_seconds.map_or(0, |_| count(DELIVERED)));
    }
}

#[test]
fn a_hurried_batch_leaves_at_once_and_counts_as_held_until_it_is_done() {
    let mut rig = Rig::new(Rules { batch_window: Duration::from_secs(60), ..RULES }, 2);
    assert!(rig.schedule.poll(rig.now()).0.is_empty());
    rig.schedule.set_hurried(true);
    let job = rig.job();
    rig.push(3, 0);
    assert_eq!((rig.elapsed, rig.schedule.held_bytes()), (Duration::ZERO, 300));
    rig.finish(job, away());
    assert_eq!(rig.schedule.held_bytes(), 300);
    rig.expect("[1, 2]", DONE);
    assert_eq!(rig.schedule.held_bytes(), 100);
}
