//! Runs the application workloads on the model in memory, and writes the rows that a node would have for their changes.
//!
//! Those are items, index entries, stream records, outbox records, remembered requests and the catalog's rows.

use std::collections::{BTreeMap, VecDeque};
use std::future::ready;

use parking_lot::Mutex;
use stator_workloads::{
    Application, Attribute, Change, Endpoint, Item, Key, Model, Outcome, Pending, Request,
    Settings, Totals, Workload, run_at_once,
};
use xxhash_rust::xxh3::xxh3_64;

use super::rig::{Node, Row};
use crate::Keyspace::{Catalog, Changes, Items, System};
use crate::fixtures::key;

/// A table's partitions, each with its own change log and its own group.
const PARTITIONS: u64 = 4;
/// The requests that a group remembers, scaled like the files.
const REMEMBERED: u64 = 256;
/// In the applications' time, a turn takes an hour, and sessions and stream records stay for a day.
const TURN_SECONDS: i64 = 3_600;
const RETENTION_SECONDS: i64 = 86_400;
/// The key prefix of all index entries. Tables have the others.
const INDEXES: u8 = 0;

#[derive(Default)]
struct Database {
    model: Mutex<Model>,
    now_seconds: i64,
    is_short: bool,
    /// The writes that were refused because the disk was short of space.
    refusals: Mutex<u64>,
}

impl Endpoint for Database {
    fn call<'a>(&'a self, request: &'a Request) -> Pending<'a, Outcome> {
        if self.is_short && request.adds_data() {
            *self.refusals.lock() += 1;
            return Box::pin(ready(Outcome::unavailable("the disk is low on space")));
        }
        Box::pin(ready(self.model.lock().execute(request)))
    }

    fn now_seconds(&self) -> i64 {
        self.now_seconds
    }

    fn pause(&self) -> Pending<'_, ()> {
        Box::pin(ready(()))
    }
}

/// The applications of one node. They outlive its restarts.
#[derive(Default)]
pub(super) struct Applications {
    database: Database,
    running: Vec<Application>,
    /// The key prefix of each table. As a node's storage ids do, they grow, but here they wrap around.
    prefixes: BTreeMap<String, u8>,
    last_prefix: u8,
    changes: u64,
    /// The rows of the change logs with the times at which they go, the earliest first.
    outbox: VecDeque<(i64, Vec<u8>)>,
    stream: VecDeque<(i64, Vec<u8>)>,
}

impl Applications {
    /// Starts all workloads, with items that together take `live_bytes`.
    pub(super) fn start(&mut self, seed: u64, live_bytes: u64) {
        for workload in Workload::EVERYDAY {
            let (percent, item_bytes) = match workload {
                Workload::Documents => (70, 8_000),
                Workload::Series => (15, 200),
                Workload::Sessions | Workload::Jobs | Workload::Orders => (5, 1_000),
                Workload::Counter | Workload::Transfers => (1, 1_000),
                Workload::Loader | Workload::Replay | Workload::SingleTable => {
                    unreachable!("it is no everyday workload")
                }
            };
            let items = usize::try_from(live_bytes).unwrap() / 100 * percent / item_bytes;
            let clients = if workload == Workload::Documents { 4 } else { 1 };
            let ttl_seconds = RETENTION_SECONDS;
            let settings = Settings { workload, seed, clients, items, item_bytes, ttl_seconds };
            self.running.push(run_at_once(Application::create(&settings, &self.database)).unwrap());
        }
    }

    pub(super) fn totals(&self) -> Totals {
        let mut sum = Totals::default();
        self.running.iter().for_each(|application| sum += application.totals());
        sum
    }

    pub(super) fn refusals(&self) -> u64 {
        *self.database.refusals.lock()
    }

    /// Lets each client take a step.
    pub(super) fn take_turn(&mut self, node: &mut Node<'_>) {
        self.database.is_short = node.is_short();
        for client in self.running.iter_mut().flat_map(|application| &mut application.clients) {
            run_at_once(client.step(&self.database)).unwrap();
        }
        self.pass_seconds(node, TURN_SECONDS);
    }

    /// Ends the applications, and lets their retention pass. They delete their items one by one, or their tables.
    pub(super) fn end(&mut self, node: &mut Node<'_>, keeps_tables: bool) {
        for application in self.running.drain(..) {
            // The model drops a table without a change of its items, which would leave their index entries here.
            if keeps_tables || application.workload() == Workload::Orders {
                run_at_once(application.delete_items(&self.database)).unwrap();
            } else {
                run_at_once(application.delete_tables(&self.database)).unwrap();
            }
        }
        self.pass_seconds(node, 0);
        self.pass_seconds(node, RETENTION_SECONDS);
        self.database.is_short = false;
    }

    /// Writes the changes of the model to the engine, and removes what is past its time.
    fn pass_seconds(&mut self, node: &mut Node<'_>, seconds: i64) {
        self.database.now_seconds += seconds;
        let (model, now_seconds) = (self.database.model.get_mut(), self.database.now_seconds);
        model.expire(now_seconds);
        for change in model.take_changes() {
            match change {
                Change::Item { workload, key, old, new } => {
                    node.write(self.rows(workload, &key, old.as_ref(), new.as_ref()));
                }
                Change::TableDeleted(table) => {
                    node.write([(Catalog, table.clone().into_bytes(), None)]);
                    self.prefixes.remove(&table).into_iter().for_each(|it| node.drop_table(it));
                }
            }
        }
        for log in [&mut self.outbox, &mut self.stream] {
            let due = log.partition_point(|(seconds, _)| *seconds <= now_seconds);
            node.write(log.drain(..due).map(|(_, key)| (Changes, key, None)));
        }
    }

    /// Returns the batch of one change.
    fn rows(
        &mut self,
        workload: Workload,
        id: &Key,
        old: Option<&Item>,
        new: Option<&Item>,
    ) -> Vec<Row> {
        let mut rows = Vec::new();
        if !self.prefixes.contains_key(&id.table) {
            let is_free = |prefix: &u8| !self.prefixes.values().any(|taken| taken == prefix);
            let mut prefixes = (1..u8::MAX).cycle().skip(self.last_prefix.into()).take(256);
            self.last_prefix = prefixes.find(is_free).unwrap();
            self.prefixes.insert(id.table.clone(), self.last_prefix);
            rows.push((Catalog, id.table.clone().into_bytes(), Some(100)));
        }
        let hash = xxh3_64(id.partition.as_bytes());
        let sort = id.sort.map(i64::to_be_bytes).into_iter().flatten();
        let item_key: Vec<_> =
            key(self.prefixes[&id.table], hash).into_iter().chain(sort).collect();
        rows.push((Items, item_key.clone(), new.map(Item::size_bytes)));
        self.changes += 1;
        let group = u8::try_from(hash % PARTITIONS).unwrap();
        rows.push((System, key(group, self.changes % REMEMBERED), Some(32)));
        rows.push((System, key(group, u64::MAX), Some(16)));
        if workload == Workload::Orders {
            let entry = |order: &Item| match (order.get("status"), order.get("placed")) {
                (Some(Attribute::S(status)), Some(Attribute::N(placed))) => {
                    [&[INDEXES][..], status.as_bytes(), &placed.to_be_bytes(), &item_key].concat()
                }
                _ => panic!("an order without the keys of the index: {order:?}"),
            };
            rows.extend(old.map(|old| (Items, entry(old), None)));
            rows.extend(new.map(|new| (Items, entry(new), Some(new.size_bytes()))));
            let images = old.into_iter().chain(new).map(Item::size_bytes).sum();
            let logs =
                [(&mut self.outbox, 0, TURN_SECONDS), (&mut self.stream, 1, RETENTION_SECONDS)];
            for (log, kind, seconds) in logs {
                let record = key(2 * group + kind, self.changes);
                log.push_back((self.database.now_seconds + seconds, record.clone()));
                rows.push((Changes, record, Some(images)));
            }
        }
        rows
    }
}
