//! The workload behind the histories of transactions: clients that append to lists and read them, alone and in
//! transactions over several items, and record what they did.
//!
//! Lists stay short, because the clients go on to new keys after some operations. Clients never stop at an error.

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
use crate::list_append::{Access, Told, Transaction};
use crate::sdk::{Attempt, Balancer, Clients, Sdk};
use crate::workload::number;

/// Keys in use at a time. They are few, so that transactions conflict.
const KEYS: u64 = 5;
/// Operations until the clients go on to new keys.
const OPERATIONS_PER_TURN: u64 = 400;

/// Longer than any node works on a transaction: 5 s in the router, and as long in the coordinator.
const GIVEN_UP_AFTER: Duration = Duration::from_secs(12);

/// The settings of a [`ListWorkload`].
pub struct Options {
    /// A client for each endpoint. The workers are spread over them, and go to the next one after an error.
    pub endpoints: Vec<Client>,
    /// The table, with one string partition key `pk`.
    pub table: String,
    /// How many clients run at once.
    pub workers: u32,
    /// Seeds the random choices of the clients.
    pub seed: u64,
}

/// A workload that runs until it is asked to stop.
pub struct ListWorkload {
    stop: Arc<AtomicBool>,
    shared: Arc<Shared>,
    workers: JoinSet<Vec<Transaction>>,
    table: String,
}

struct Shared {
    balancer: Balancer,
    operations: AtomicU64,
    transactions: AtomicU64,
    next_value: AtomicI64,
}

impl Shared {
    fn value(&self) -> i64 {
        self.next_value.fetch_add(1, Ordering::Relaxed)
    }
}

impl ListWorkload {
    /// Starts the workers on the current runtime.
    #[must_use]
    pub fn start(options: &Options) -> Self {
        Self::start_clients(&Clients {
            balancer: Balancer::new(options.endpoints.clone(), 1),
            table: options.table.clone(),
            count: options.workers,
            seed: options.seed,
            pace: Duration::ZERO,
        })
    }

    /// As [`ListWorkload::start`], with clients that retry, keep a pace, or whose endpoints change.
    #[must_use]
    pub fn start_clients(clients: &Clients) -> Self {
        let shared = Arc::new(Shared {
            balancer: clients.balancer.clone(),
            operations: AtomicU64::new(0),
            transactions: AtomicU64::new(0),
            next_value: AtomicI64::new(1),
        });
        let stop = Arc::new(AtomicBool::new(false));
        let mut workers = JoinSet::new();
        for number in 0..clients.count {
            let worker = Worker {
                sdk: clients.sdk(number),
                table: clients.table.clone(),
                shared: shared.clone(),
                stop: stop.clone(),
            };
            workers.spawn(worker.run());
        }
        Self { stop, shared, workers, table: clients.table.clone() }
    }

    /// Write transactions acknowledged so far.
    #[must_use]
    pub fn transactions(&self) -> u64 {
        self.shared.transactions.load(Ordering::Relaxed)
    }

    /// Waits until `count` more write transactions are acknowledged; `false` past the limit.
    pub async fn wait_for_transactions(&self, count: u64, limit: Duration) -> bool {
        let start = Instant::now();
        let goal = self.transactions() + count;
        while start.elapsed() < limit {
            if self.transactions() >= goal {
                return true;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        false
    }

    /// Stops the workers, reads every key once more, and returns all that was recorded.
    ///
    /// # Errors
    /// If a key cannot be read within `limit`.
    pub async fn stop(mut self, limit: Duration) -> Result<Vec<Transaction>> {
        self.stop.store(true, Ordering::Relaxed);
        let mut history = Vec::new();
        while let Some(recorded) = self.workers.join_next().await {
            history.extend(recorded.context("a worker panicked")?);
        }
        // A transaction without an answer may still take effect until the nodes give it up.
        let unknown = history
            .iter()
            .filter(|transaction| transaction.told == Told::Unknown)
            .map(|transaction| transaction.call)
            .max();
        if let Some(last) = unknown {
            let since =
                Duration::from_nanos(u64::try_from(self.shared.balancer.now() - last).unwrap_or(0));
            tokio::time::sleep(GIVEN_UP_AFTER.saturating_sub(since)).await;
        }
        let keys: BTreeSet<String> = history
            .iter()
            .flat_map(|transaction| &transaction.accesses)
            .map(|access| match access {
                Access::Append(key, _) | Access::Read(key, _) => key.clone(),
            })
            .collect();
        let client = self.shared.balancer.endpoints().into_iter().next().context("no endpoint")?;
        for key in keys {
            // The store refuses a write while a transaction holds the item. So after this one, no open transaction holds it.
            let settle = json!({
                "TableName": self.table, "Key": {"pk": {"S": key}},
                "UpdateExpression": "SET settled = :yes",
                "ExpressionAttributeValues": {":yes": {"BOOL": true}},
            });
            client.call_until_ok("UpdateItem", &settle, limit).await?;
            let call = self.shared.balancer.now();
            let read = json!({
                "TableName": self.table, "Key": {"pk": {"S": key}}, "ConsistentRead": true,
            });
            let body = client.call_until_ok("GetItem", &read, limit).await?;
            history.push(Transaction {
                call,
                told: Told::Happened(self.shared.balancer.now()),
                accesses: vec![Access::Read(key, list(body.get("Item")))],
            });
        }
        Ok(history)
    }
}

struct Worker {
    sdk: Sdk,
    table: String,
    shared: Arc<Shared>,
    stop: Arc<AtomicBool>,
}

impl Worker {
    async fn run(mut self) -> Vec<Transaction> {
        let mut recorded = Vec::new();
        while !self.stop.load(Ordering::Relaxed) {
            self.sdk.keep_pace().await;
            let count = self.shared.operations.fetch_add(1, Ordering::Relaxed);
            let keys = self.keys(count / OPERATIONS_PER_TURN);
            match self.sdk.random.random_range(0..10) {
                0..2 => recorded.extend(self.get(&keys).await),
                2..4 => recorded.extend(self.append(&keys).await),
                4..6 => recorded.extend(self.read_transaction(&keys).await),
                6..8 => recorded.push(self.write_transaction(&keys).await),
                _ => recorded.extend(self.checked_transaction(&keys).await),
            }
        }
        recorded
    }

    /// Two or three different keys.
    fn keys(&mut self, turn: u64) -> Vec<String> {
        let mut keys = BTreeSet::new();
        let count = self.sdk.random.random_range(2..4);
        while keys.len() < count {
            keys.insert(self.sdk.random.random_range(0..KEYS));
        }
        keys.into_iter().map(|key| format!("list-{turn}-{key}")).collect()
    }

    async fn get(&mut self, keys: &[String]) -> Option<Transaction> {
        let key = keys.first()?;
        let body = json!({
            "TableName": self.table, "Key": {"pk": {"S": key}}, "ConsistentRead": true,
        });
        let Attempt { call, answer, .. } = self.sdk.once("GetItem", &body).await;
        let Answer::Ok(body) = answer else {
            return None;
        };
        Some(Transaction {
            call,
            told: Told::Happened(self.shared.balancer.now()),
            accesses: vec![Access::Read(key.clone(), list(body.get("Item")))],
        })
    }

    async fn append(&mut self, keys: &[String]) -> Option<Transaction> {
        let (key, value) = (keys.first()?, self.shared.value());
        let mut body = update(&self.table, key, value);
        body.as_object_mut()?.insert("ReturnValues".to_owned(), json!("ALL_NEW"));
        if self.sdk.retries() {
            // Otherwise several attempts may take effect, and the checker needs each value once.
            body.as_object_mut()?
                .insert("ConditionExpression".to_owned(), json!("NOT contains(l, :one)"));
            body.get_mut("ExpressionAttributeValues")?
                .as_object_mut()?
                .insert(":one".to_owned(), number(value));
        }
        let attempt = self.sdk.once("UpdateItem", &body).await;
        let mut accesses = vec![Access::Append(key.clone(), value)];
        if let Answer::Ok(body) = &attempt.answer {
            accesses.push(Access::Read(key.clone(), list(body.get("Attributes"))));
        }
        Some(outcome(&attempt, accesses))
    }

    async fn read_transaction(&mut self, keys: &[String]) -> Option<Transaction> {
        let call = self.shared.balancer.now();
        let seen = self.read(keys).await?;
        Some(Transaction {
            call,
            told: Told::Happened(self.shared.balancer.now()),
            accesses: seen.into_iter().map(|(key, list)| Access::Read(key, list)).collect(),
        })
    }

    async fn read(&mut self, keys: &[String]) -> Option<Vec<(String, Vec<i64>)>> {
        let gets: Vec<Value> = keys
            .iter()
            .map(|key| json!({"Get": {"TableName": self.table, "Key": {"pk": {"S": key}}}}))
            .collect();
        let body = json!({"TransactItems": gets});
        let Answer::Ok(body) = self.sdk.once("TransactGetItems", &body).await.answer else {
            return None;
        };
        let responses = body.get("Responses")?.as_array()?;
        let lists = responses.iter().map(|response| list(response.get("Item")));
        Some(keys.iter().cloned().zip(lists).collect())
    }

    async fn write_transaction(&mut self, keys: &[String]) -> Transaction {
        let mut items = Vec::new();
        let mut accesses = Vec::new();
        for key in keys {
            let value = self.shared.value();
            items.push(json!({"Update": update(&self.table, key, value)}));
            accesses.push(Access::Append(key.clone(), value));
        }
        self.write(items, accesses).await
    }

    /// Reads the first key, then appends to all others on condition that the first has not changed. So one transaction reads
    /// and writes.
    async fn checked_transaction(&mut self, keys: &[String]) -> Option<Transaction> {
        let (first, rest) = keys.split_first()?;
        let seen = self.read(std::slice::from_ref(first)).await?;
        let (_, seen) = seen.into_iter().next()?;
        let mut check = json!({
            "TableName": self.table,
            "Key": {"pk": {"S": first}},
            "ConditionExpression": "attribute_not_exists(l)",
        });
        if !seen.is_empty() {
            let list: Vec<Value> = seen.iter().map(|value| number(*value)).collect();
            let check = check.as_object_mut()?;
            check.insert("ConditionExpression".to_owned(), json!("l = :seen"));
            check.insert("ExpressionAttributeValues".to_owned(), json!({":seen": {"L": list}}));
        }
        let mut items = vec![json!({"ConditionCheck": check})];
        let mut appends = Vec::new();
        for key in rest {
            let value = self.shared.value();
            items.push(json!({"Update": update(&self.table, key, value)}));
            appends.push(Access::Append(key.clone(), value));
        }
        let mut transaction = self.write(items, appends).await;
        if matches!(transaction.told, Told::Happened(_)) {
            let read = Access::Read(first.clone(), seen);
            transaction.accesses.push(read);
        }
        Some(transaction)
    }

    async fn write(&mut self, items: Vec<Value>, accesses: Vec<Access>) -> Transaction {
        let body = json!({
            "TransactItems": items,
            "ClientRequestToken": format!("token-{}", self.shared.value()),
        });
        let attempt = self.sdk.once("TransactWriteItems", &body).await;
        if let Answer::Ok(_) = &attempt.answer {
            self.shared.transactions.fetch_add(1, Ordering::Relaxed);
        }
        outcome(&attempt, accesses)
    }
}

fn update(table: &str, key: &str, value: i64) -> Value {
    json!({
        "TableName": table,
        "Key": {"pk": {"S": key}},
        "UpdateExpression": "SET l = list_append(if_not_exists(l, :none), :value)",
        "ExpressionAttributeValues": {":none": {"L": []}, ":value": {"L": [number(value)]}},
    })
}

fn outcome(attempt: &Attempt, accesses: Vec<Access>) -> Transaction {
    let told = match attempt.answer {
        Answer::Ok(_) => Told::Happened(attempt.end),
        Answer::Refused { .. } | Answer::NotSent => Told::Refused,
        Answer::Unknown { .. } => Told::Unknown,
    };
    Transaction { call: attempt.call, told, accesses }
}

fn list(item: Option<&Value>) -> Vec<i64> {
    let values = item.and_then(|item| item.get("l")?.get("L")?.as_array()).map(Vec::as_slice);
    values
        .unwrap_or_default()
        .iter()
        // The checker takes a value that cannot be read for one that nobody appended.
        .map(|value| {
            let text = value.get("N").and_then(Value::as_str);
            text.and_then(|text| text.parse().ok()).unwrap_or(i64::MIN)
        })
        .collect()
}
