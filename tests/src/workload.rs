//! The workload of the fault tests. Its clients write, compare-and-set, increment and read strongly, and record all of it.
//!
//! All clients work on the same few keys, so that their requests conflict. From time to time they go on to new keys, so that
//! the history of one key stays short enough for the checker. Clients never stop at an error: they leave a refused request
//! out of the history, and record a write without an answer as unknown.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result};
use rand::RngExt as _;
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::client::{Answer, Client};
use crate::history::{Action, Recorded};
use crate::sdk::{Attempt, Balancer, Clients, Sdk};

/// Operations on one key before the clients go on to the next. The check of so many takes milliseconds.
const OPERATIONS_PER_KEY: u64 = 120;

/// Unknown writes before the clients go on to the next keys. Such a write may take effect at any later time, so each one
/// doubles the orders that the checker has to try. An outage makes dozens, which no checker could decide for one key.
const UNKNOWN_PER_TURN: u64 = 8;

/// The settings of a [`Workload`].
pub struct Options {
    /// A client for each endpoint. The workers are spread over them, and go to the next one after an error.
    pub endpoints: Vec<Client>,
    /// The table, with one string partition key `pk`.
    pub table: String,
    /// How many clients run at once.
    pub workers: u32,
    /// Seeds the random choices of the clients.
    pub seed: u64,
    /// How often a worker sends a request before it gives it up. Like an SDK behind a load balancer, it pauses longer each time
    /// and goes to the next endpoint.
    pub attempts: u32,
}

/// A workload that runs until it is asked to stop.
pub struct Workload {
    table: String,
    stop: Arc<AtomicBool>,
    shared: Arc<Shared>,
    workers: JoinSet<Vec<Recorded>>,
}

/// What a workload has recorded when it stops.
pub struct Report {
    /// All operations but those that surely had no effect.
    pub history: Vec<Recorded>,
    /// Writes whose success a client was told.
    pub acknowledged_writes: u64,
    /// Writes that may have taken effect or not.
    pub unknown_writes: u64,
    /// The longest time without an acknowledged write.
    pub longest_write_gap: Duration,
    /// Requests that were sent more than once.
    pub repeated: u64,
    /// Requests that never succeeded, with their last answer.
    pub given_up: Vec<String>,
}

impl Report {
    /// Reads every key of the history once more after everything else, with strong reads. So a lost write is noticed.
    ///
    /// # Errors
    /// If a key cannot be read within `limit`.
    pub async fn read_back(
        &mut self,
        endpoints: &[Client],
        table: &str,
        limit: Duration,
    ) -> Result<()> {
        // Also after writes without an answer: one may have been sent after the last answer came.
        let times = self.history.iter().map(|recorded| recorded.answer.unwrap_or(recorded.call));
        let end = times.max().context("nothing was recorded")?;
        let keys = self.history.iter().map(|recorded| recorded.key.clone());
        let keys: BTreeSet<String> = keys.collect();
        for (key, client) in keys.into_iter().zip(endpoints.iter().cycle()) {
            let read =
                json!({"TableName": table, "Key": {"pk": {"S": key}}, "ConsistentRead": true});
            let answer = client.call_until_ok("GetItem", &read, limit).await?;
            self.history.push(Recorded {
                client: u32::MAX,
                key,
                call: end + 1,
                answer: Some(end + 2),
                action: Action::Read(answer.get("Item").and_then(register)),
            });
        }
        Ok(())
    }
}

struct Shared {
    balancer: Balancer,
    operations: AtomicU64,
    unknown: AtomicU64,
    /// No value is written twice, so that a read tells which write it saw.
    next_value: AtomicI64,
    acknowledged_writes: AtomicU64,
    last_acknowledged: AtomicI64,
    longest_gap: AtomicI64,
}

impl Shared {
    fn acknowledged(&self, now: i64) {
        let before = self.last_acknowledged.fetch_max(now, Ordering::Relaxed);
        self.longest_gap.fetch_max(now - before, Ordering::Relaxed);
        self.acknowledged_writes.fetch_add(1, Ordering::Relaxed);
    }
}

impl Workload {
    /// Starts the workers on the current runtime.
    #[must_use]
    pub fn start(options: &Options) -> Self {
        Self::start_clients(&Clients {
            balancer: Balancer::new(options.endpoints.clone(), options.attempts),
            table: options.table.clone(),
            count: options.workers,
            seed: options.seed,
            pace: Duration::ZERO,
        })
    }

    /// As [`Workload::start`], with clients that keep a pace, or whose endpoints change.
    #[must_use]
    pub fn start_clients(clients: &Clients) -> Self {
        let shared = Arc::new(Shared {
            balancer: clients.balancer.clone(),
            operations: AtomicU64::new(0),
            unknown: AtomicU64::new(0),
            next_value: AtomicI64::new(1),
            acknowledged_writes: AtomicU64::new(0),
            last_acknowledged: AtomicI64::new(0),
            longest_gap: AtomicI64::new(0),
        });
        let stop = Arc::new(AtomicBool::new(false));
        let mut workers = JoinSet::new();
        for number in 0..clients.count {
            let worker = Worker {
                number,
                sdk: clients.sdk(number),
                table: clients.table.clone(),
                shared: shared.clone(),
                stop: stop.clone(),
                last_seen: None,
            };
            workers.spawn(worker.run());
        }
        Self { table: clients.table.clone(), stop, shared, workers }
    }

    /// The table that it works on. Keys that do not begin with `key-` are left alone.
    #[must_use]
    pub fn table(&self) -> &str {
        &self.table
    }

    /// Returns how many writes were acknowledged so far.
    #[must_use]
    pub fn acknowledged_writes(&self) -> u64 {
        self.shared.acknowledged_writes.load(Ordering::Relaxed)
    }

    /// The last request that was given up, with its answers and when they came.
    #[must_use]
    pub fn last_failure(&self) -> String {
        self.shared.balancer.tally().given_up.pop().unwrap_or_default()
    }

    /// Waits until `count` more writes are acknowledged, and tells how long that took; `None` if it is longer than `limit`.
    pub async fn wait_for_writes(&self, count: u64, limit: Duration) -> Option<Duration> {
        let start = Instant::now();
        let goal = self.acknowledged_writes() + count;
        while start.elapsed() < limit {
            if self.acknowledged_writes() >= goal {
                return Some(start.elapsed());
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        None
    }

    /// Stops the workers, waits for their last operations and returns what they recorded.
    pub async fn stop(mut self) -> Report {
        self.stop.store(true, Ordering::Relaxed);
        let mut history = Vec::new();
        while let Some(recorded) = self.workers.join_next().await {
            history.extend(recorded.expect("a worker panicked"));
        }
        let unknown = history.iter().filter(|recorded| recorded.answer.is_none()).count();
        let gap = self.shared.longest_gap.load(Ordering::Relaxed);
        let tally = self.shared.balancer.tally();
        Report {
            history,
            acknowledged_writes: self.acknowledged_writes(),
            unknown_writes: unknown as u64,
            longest_write_gap: Duration::from_nanos(u64::try_from(gap).unwrap_or(0)),
            repeated: tally.repeated,
            given_up: tally.given_up,
        }
    }
}

struct Worker {
    number: u32,
    sdk: Sdk,
    table: String,
    shared: Arc<Shared>,
    stop: Arc<AtomicBool>,
    last_seen: Option<i64>,
}

impl Worker {
    async fn run(mut self) -> Vec<Recorded> {
        let mut recorded = Vec::new();
        while !self.stop.load(Ordering::Relaxed) {
            self.sdk.keep_pace().await;
            let count = self.shared.operations.fetch_add(1, Ordering::Relaxed);
            // There are four keys at a time.
            let unknown = self.shared.unknown.load(Ordering::Relaxed);
            let turn = count / (4 * OPERATIONS_PER_KEY) + unknown / UNKNOWN_PER_TURN;
            let key = format!("key-{turn}-{}", count % 4);
            let action = self.choose();
            let (operation, body) = self.request(&key, &action);
            for attempt in self.sdk.attempts(operation, &body).await {
                recorded.extend(self.record(&key, &action, &attempt));
            }
        }
        recorded
    }

    /// Each attempt is an operation of its own: the store cannot know that a request is the same as an earlier one.
    fn record(&mut self, key: &str, action: &Action, attempt: &Attempt) -> Option<Recorded> {
        let (action, known) = outcome(action.clone(), &attempt.answer)?;
        match action {
            Action::Read(seen) => self.last_seen = seen,
            _ if known => self.shared.acknowledged(attempt.end),
            _ => _ = self.shared.unknown.fetch_add(1, Ordering::Relaxed),
        }
        Some(Recorded {
            client: self.number,
            key: key.to_owned(),
            call: attempt.call,
            answer: known.then_some(attempt.end),
            action,
        })
    }

    fn choose(&mut self) -> Action {
        match self.sdk.random.random_range(0..10) {
            0..4 => Action::Read(None),
            4..6 => Action::Write(self.value()),
            6..8 => {
                Action::CompareAndSet { expected: self.last_seen, next: self.value(), held: None }
            }
            _ => Action::Add { by: self.value(), sum: None },
        }
    }

    fn value(&self) -> i64 {
        self.shared.next_value.fetch_add(1, Ordering::Relaxed)
    }

    fn request(&self, key: &str, action: &Action) -> (&'static str, Value) {
        let table = &self.table;
        let pk = json!({"S": key});
        let key = json!({"pk": pk});
        match action {
            Action::Read(_) => {
                ("GetItem", json!({"TableName": table, "Key": key, "ConsistentRead": true}))
            }
            Action::Write(value) => {
                let item = json!({"pk": pk, "v": number(*value)});
                ("PutItem", json!({"TableName": table, "Item": item}))
            }
            Action::CompareAndSet { expected: Some(expected), next, .. } => (
                "UpdateItem",
                json!({
                    "TableName": table,
                    "Key": key,
                    "UpdateExpression": "SET v = :next",
                    "ConditionExpression": "v = :expected",
                    "ExpressionAttributeValues": {":next": number(*next), ":expected": number(*expected)},
                }),
            ),
            Action::CompareAndSet { expected: None, next, .. } => (
                "UpdateItem",
                json!({
                    "TableName": table,
                    "Key": key,
                    "UpdateExpression": "SET v = :next",
                    "ConditionExpression": "attribute_not_exists(pk)",
                    "ExpressionAttributeValues": {":next": number(*next)},
                }),
            ),
            Action::Add { by, .. } => (
                "UpdateItem",
                json!({
                    "TableName": table,
                    "Key": key,
                    "UpdateExpression": "ADD v :by",
                    "ExpressionAttributeValues": {":by": number(*by)},
                    "ReturnValues": "UPDATED_NEW",
                }),
            ),
        }
    }
}

pub(crate) fn number(value: i64) -> Value {
    json!({"N": value.to_string()})
}

pub(crate) fn register(attributes: &Value) -> Option<i64> {
    attributes.get("v")?.get("N")?.as_str()?.parse().ok()
}

/// The action with its answer, and whether the outcome is known; `None` if the request had no effect, or was a read without
/// an answer.
pub(crate) fn outcome(action: Action, answer: &Answer) -> Option<(Action, bool)> {
    match (action, answer) {
        (Action::Read(_), Answer::Ok(body)) => {
            Some((Action::Read(body.get("Item").and_then(register)), true))
        }
        (Action::Read(_), _) | (_, Answer::NotSent) => None,
        (Action::Write(value), Answer::Ok(_)) => Some((Action::Write(value), true)),
        (Action::CompareAndSet { expected, next, .. }, Answer::Ok(_)) => {
            Some((Action::CompareAndSet { expected, next, held: Some(true) }, true))
        }
        (
            Action::CompareAndSet { expected, next, .. },
            Answer::Refused { conditional: true, .. },
        ) => Some((Action::CompareAndSet { expected, next, held: Some(false) }, true)),
        (Action::Add { by, .. }, Answer::Ok(body)) => {
            let sum = body.get("Attributes").and_then(register);
            // The checker takes a sum that cannot be read for a wrong one.
            Some((Action::Add { by, sum: Some(sum.unwrap_or(i64::MIN)) }, true))
        }
        (_, Answer::Refused { .. }) => None,
        (action, Answer::Unknown { .. }) => Some((action, false)),
    }
}
