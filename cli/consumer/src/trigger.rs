//! Triggers: Lambda's event source mapping for DynamoDB Streams, with the targets of [`crate::target`].
//!
//! `schedule` decides what is sent when, without I/O or clocks. This file makes its calls.

mod answer;
mod event;
mod filter;
mod lane;
mod ledger;
pub mod metrics;
mod schedule;
mod settings;
mod window;

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use jiff::Timestamp;
use stator_kit::clock::SharedClock;
use stator_kit::rng::OsRandom;
use stator_kit::task::TaskOwner;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep_until};
use tracing::warn;

use self::answer::{Expected, Outcome};
use self::event::Events;
use self::filter::Filter;
use self::lane::{Blockage, Condition, Part};
use self::schedule::{Job, Now, Schedule, Work};
use self::settings::Rules;
pub use self::settings::{Settings, parse_time, properties_of};
use self::window::Window;
use crate::reader::{Budget, DISCARDED, Processor, Record, Shard, Share};
use crate::state::StateTable;
use crate::target::{Batch, Failure, Source, Target, TargetConfig, Undelivered};

/// The keys of a trigger's [`crate::reader::Status::counts`].
pub const DELIVERED: &str = "delivered";
/// The key that counts the records which match no filter.
pub const FILTERED: &str = "filtered";
/// The key that counts the records which the trigger has stopped trying to deliver. Without a failure destination,
/// [`DISCARDED`] counts them too.
pub const GIVEN_UP: &str = "givenUp";

/// Delivers the records of the shards that a [`crate::reader::Reader`] hands to it.
pub struct Trigger {
    rules: Rules,
    filter: Arc<Filter>,
    events: Events,
    target: Target,
    is_function: bool,
    on_failure: Option<Target>,
    /// One probed delivery at a time, so that a record that crashes the handler costs other batches no attempt.
    probing: Semaphore,
    /// Only for files, whose batches are large. With other targets, a failing record must not hold up other shards.
    budget: Option<Budget>,
    clock: SharedClock,
}

/// Where the records of a job come from.
#[derive(Clone, Copy)]
struct ReadFrom<'a> {
    shard_id: &'a str,
    epoch: u64,
}

impl Trigger {
    /// # Errors
    /// The target or the failure destination cannot be opened.
    pub async fn open(
        settings: &Settings,
        source: Source,
        state: &StateTable,
        clock: SharedClock,
        tasks: &TaskOwner,
    ) -> Result<Self> {
        let events = Events::new(&source, settings.function_name.as_deref());
        let target = match settings.target.parquet() {
            Some(config) => {
                Box::pin(Target::open_parquet(config, source.clone(), state.clone(), tasks)).await
            }
            None => Box::pin(Target::open(&settings.target, source.clone(), tasks)).await,
        };
        let target = target.context("cannot open the target")?;
        let on_failure = match &settings.on_failure {
            Some(config) => {
                let opened = Box::pin(Target::open(config, source, tasks)).await;
                Some(opened.context("cannot open the failure destination")?)
            }
            None => None,
        };
        let is_function = settings.target.is_function();
        let (rules, filter) = (settings.rules, Arc::clone(&settings.filter));
        let probing = Semaphore::new(1);
        let budget = matches!(settings.target, TargetConfig::Files(_)).then(Budget::default);
        Ok(Self { rules, filter, events, target, is_function, on_failure, probing, budget, clock })
    }

    /// Returns once the worker can stop without harm to a target. See [`Target::finish_calls`].
    pub async fn finish_calls(&self) {
        for target in self.targets() {
            target.finish_calls().await;
        }
    }

    fn targets(&self) -> impl Iterator<Item = &Target> {
        std::iter::once(&self.target).chain(&self.on_failure)
    }

    fn time(&self) -> Timestamp {
        Timestamp::try_from(self.clock.now()).unwrap_or_default()
    }

    fn passes(&self, record: &Record) -> Result<bool> {
        if self.filter.is_empty() {
            return Ok(true);
        }
        let json = serde_json::from_str(&self.events.record(record));
        let number = &record.sequence_number;
        Ok(self.filter.matches(&json.with_context(|| format!("cannot read the record {number}"))?))
    }

    async fn perform(&self, from: ReadFrom<'_>, job: Job) -> (Job, Outcome) {
        let shard_id = from.shard_id;
        let outcome = match &job.work {
            Work::Deliver { part, window, probes: 0 } => {
                self.deliver_records(from, &part.records, window.as_ref()).await
            }
            Work::Deliver { part, window, probes } => {
                Box::pin(self.deliver_probed(from, &part.records, window.as_ref(), *probes)).await
            }
            Work::Close(window) => {
                let event = self.events.in_window(shard_id, &[], window, true);
                self.deliver(from, &[], event, Expected::default()).await
            }
            Work::GiveUp { part, condition } => self.give_up(shard_id, part, *condition).await,
        };
        if let Some(error) = outcome.failure().map(Failure::to_string) {
            warn!(
                shard = shard_id,
                sequence_number = job.sequence_number(),
                error,
                "delivery failed"
            );
        }
        (job, outcome)
    }

    fn event(&self, shard_id: &str, records: &[Record], window: Option<&Window>) -> String {
        match window {
            Some(window) => self.events.in_window(shard_id, records, window, false),
            None if self.is_function => self.events.batch(records),
            None => String::new(),
        }
    }

    async fn deliver_probed(
        &self,
        from: ReadFrom<'_>,
        records: &[Record],
        window: Option<&Window>,
        probes: u64,
    ) -> Outcome {
        let _turn = self.probing.acquire().await;
        let empty = Bytes::from(self.event(from.shard_id, &[], window));
        for _ in 0..probes {
            if let Err(message) = Box::pin(self.target.probe(empty.clone())).await {
                return Outcome::Failed(Failure::Unavailable(message));
            }
        }
        self.deliver_records(from, records, window).await
    }

    async fn deliver_records(
        &self,
        from: ReadFrom<'_>,
        records: &[Record],
        window: Option<&Window>,
    ) -> Outcome {
        let expected =
            Expected { item_failures: self.rules.reports_item_failures, state: window.is_some() };
        self.deliver(from, records, self.event(from.shard_id, records, window), expected).await
    }

    async fn deliver(
        &self,
        from: ReadFrom<'_>,
        records: &[Record],
        event: String,
        expected: Expected,
    ) -> Outcome {
        let ReadFrom { shard_id, epoch } = from;
        let batch = Batch { shard_id, epoch, records, event: Bytes::from(event) };
        match Box::pin(self.target.deliver(batch)).await {
            Ok(body) => {
                if !self.rules.reports_item_failures && answer::lists_failures(&body) {
                    warn!(
                        shard = shard_id,
                        first = records.first().map(|record| &record.sequence_number),
                        "ignoring the handler's batchItemFailures; to retry such records, set FunctionResponseTypes to [\"ReportBatchItemFailures\"]"
                    );
                }
                answer::interpret(&body, records, expected)
            }
            Err(Undelivered { index: Some(index), failure }) => {
                Outcome::FailedFrom { index, state: None, failure }
            }
            Err(Undelivered { index: None, failure }) => Outcome::Failed(failure),
        }
    }

    async fn give_up(&self, shard_id: &str, part: &Part, condition: Condition) -> Outcome {
        if let Some(destination) = &self.on_failure {
            let message = self.events.failure(shard_id, part, condition, self.time());
            if let Err(error) =
                Box::pin(destination.deliver_failure(shard_id, message.into())).await
            {
                let message = format!("the failure destination: {error}");
                return Outcome::Failed(Failure::Unavailable(message));
            }
        }
        warn!(
            shard = shard_id,
            first = part.first_sequence_number(),
            last = part.last_sequence_number(),
            records = part.records.len(),
            condition = condition.as_str(),
            has_failure_destination = self.on_failure.is_some(),
            "gave up a batch"
        );
        Outcome::Done { state: None }
    }
}

impl Processor for Trigger {
    async fn process(&self, shard: &mut Shard) -> Result<()> {
        self.target.prepare(shard).await?;
        let (id, progress, began) = (shard.id().to_owned(), shard.progress(), Instant::now());
        let from = ReadFrom { shard_id: &id, epoch: shard.epoch() };
        let now = || Now { elapsed: began.elapsed(), time: self.time() };
        let mut schedule = Schedule::new(self.rules, shard.saved_state())?;
        let mut share = self.budget.as_ref().map(Budget::share);
        let mut calls = FuturesUnordered::new();
        let (mut reported, mut skips) = (None, progress.skips());
        if shard.is_inherited() {
            self.targets().for_each(Target::note_abandoned_call);
        }
        loop {
            if let Some(mut checkpoint) = schedule.take_checkpoint() {
                let given_up = checkpoint.counts.get(GIVEN_UP).copied();
                let discarded = given_up.filter(|_| self.on_failure.is_none());
                checkpoint.counts.extend(discarded.map(|count| (DISCARDED, count)));
                progress.checkpoint(checkpoint);
                // A checkpoint clears the report.
                reported = None;
            }
            if schedule.blockage() != reported.as_ref() {
                reported = schedule.blockage().cloned();
                if let Some(Blockage { sequence_number, batch, attempts, message }) = &reported {
                    progress.blocked(sequence_number, batch.clone(), *attempts, message);
                }
            }
            if schedule.is_done() {
                return Ok(());
            }
            if let Some(share) = &mut share {
                share.hold(schedule.held_bytes());
                schedule.set_hurried(share.must_deliver());
            }
            let (jobs, wake) = schedule.poll(now());
            for job in jobs {
                calls.push(self.perform(from, job));
            }
            tokio::select! {
                biased;
                Some((job, outcome)) = calls.next() => schedule.finish(job, outcome, now(), &OsRandom),
                Ok(()) = skips.changed() => schedule.set_skips(&skips.borrow_and_update()),
                read = shard.next(), if schedule.wants_records() => {
                    let Some(records) = read? else {
                        schedule.end();
                        continue;
                    };
                    let now = now();
                    for record in records {
                        if self.passes(&record)? {
                            let size_bytes = self.events.size_bytes(&record);
                            schedule.push(record, size_bytes, now);
                        } else {
                            schedule.skip(record, now);
                        }
                    }
                }
                () = sleep_or_wait(began, wake) => {}
                () = changed_or_wait(share.as_mut()) => {}
            }
        }
    }

    fn budget(&self) -> Option<Budget> {
        self.budget.clone()
    }
}

async fn changed_or_wait(share: Option<&mut Share>) {
    match share {
        Some(share) => share.changed().await,
        None => pending().await,
    }
}

async fn sleep_or_wait(began: Instant, wake: Option<Duration>) {
    match wake {
        Some(elapsed) => sleep_until(began + elapsed).await,
        None => pending().await,
    }
}

#[cfg(test)]
fn sample_record(number: u64, key: u64, second: i64) -> Record {
    use serde_json::json;
    use serde_json::value::to_raw_value;

    let keys = json!({"id": {"N": key.to_string()}});
    let json = json!({"dynamodb": {"Keys": keys, "SequenceNumber": number.to_string()}});
    Record {
        sequence_number: number.to_string(),
        created: Timestamp::from_second(second).unwrap(),
        exact_time: None,
        keys: to_raw_value(&keys).unwrap(),
        json: to_raw_value(&json).unwrap(),
    }
}
