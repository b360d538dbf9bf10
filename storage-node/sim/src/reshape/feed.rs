//! The database's half of invariant 16: a progress mark of the change feed follows every acknowledged write, while partitions
//! split, move and merge, and nodes are cut off.
//!
//! Source: ARCHITECTURE.md, "Invariants"; ADR 0104.
//!
//! Each write has a key of its own, so the report of one write cannot hide that another is missing.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{join, join_all, join4};
use parking_lot::Mutex;
use serde_json::json;
use stator_catalog::Table;
use stator_catalog::message::ControlOperation;
use stator_change_feed::{Poll, Progress};
use stator_core::options::Upkeep;
use stator_formats::FormatLevel;
use stator_group::faults::{self, Fault};
use stator_harness::churn::Counts;
use stator_harness::{TestNodes, simulate};
use stator_kit::rng::RandomSource as _;
use stator_kit::testing::assert_caught;
use stator_kit::testing::seeds;
use stator_replication::GroupId;
use stator_reshape::plan::Shape;
use stator_table::keys::{PREFIX_LEN, item_key};
use stator_transactions::{TransactAction, TransactWrite};
use tokio::time::{Instant, sleep};

use super::clients::{Key, NAME, append, control, create, delete, primary, soon};
use super::history::level_of;

const SEEDS: u64 = 8;
const SEEDS_WITH_BUG: u64 = 40;
const WRITERS: usize = 3;
const HISTORY: Duration = Duration::from_secs(4);
const REQUEST: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(20);

struct History {
    nodes: TestNodes,
    table: Arc<Table>,
    until: Instant,
    record: Mutex<Record>,
}

#[derive(Default)]
struct Record {
    /// How many writes have begun. A write's number is the sort key of its items.
    begun: u64,
    /// The acknowledged writes that no mark has been checked against.
    acknowledged: Vec<Key>,
}

/// What a cache knows.
#[derive(Default)]
struct Subscriber {
    position: Vec<u8>,
    reported: BTreeSet<Vec<u8>>,
    /// The first write that began after the last reset. A reset drops the table, so earlier writes need no report.
    first_owed: u64,
}

impl History {
    /// Writes single items, and pairs in transactions.
    async fn write(&self) {
        while Instant::now() < self.until {
            let (node, deadline) = (self.nodes.any_node().await, Instant::now() + REQUEST);
            let table = node.cluster.catalog.table(NAME).unwrap_or_else(|| Arc::clone(&self.table));
            let number = {
                let mut record = self.record.lock();
                record.begun += 1;
                record.begun
            };
            let pk = self.nodes.random.below(16);
            let (keys, is_acknowledged) = if self.nodes.random.below(4) == 0 {
                let keys = vec![(pk, number), (pk + 16, number)];
                let action = |key: &Key| TransactAction {
                    write: append(&table, *key, number),
                    check_only: false,
                };
                let transaction =
                    TransactWrite { actions: keys.iter().map(action).collect(), token: None };
                (keys, node.transactions.transact_write(&transaction, deadline).await.is_ok())
            } else {
                let write = append(&table, (pk, number), number);
                (vec![(pk, number)], node.items.write(&write, deadline).await.is_ok())
            };
            if is_acknowledged {
                self.record.lock().acknowledged.extend(keys);
            }
            sleep(self.nodes.random.jitter(PAUSE)).await;
        }
    }

    async fn reshape(&self) {
        while Instant::now() < self.until {
            self.nodes.reshape_at_random(NAME).await;
            sleep(self.nodes.random.jitter(PAUSE * 2)).await;
        }
    }

    /// Polls any node, with some pauses that are long enough for several reshapes. Returns the writes that a mark has skipped.
    async fn subscribe(&self) -> (Vec<Key>, Counts) {
        let (mut subscriber, mut skipped, mut counts) =
            (Subscriber::default(), Vec::new(), Counts::new());
        let tables = vec![(self.table.row.table_id.0.to_be_bytes(), NAME.to_owned())];
        while Instant::now() < self.until {
            let is_long = self.nodes.random.below(10) == 0;
            sleep(self.nodes.random.jitter(PAUSE * if is_long { 40 } else { 2 })).await;
            let node = self.nodes.any_node().await;
            let due = self.record.lock().acknowledged.len();
            let poll = Poll { position: subscriber.position.clone(), tables: tables.clone() };
            let Ok(mut batch) = node.feed.poll(&poll, |_| Ok(())).await else { continue };
            let changes = batch.tables.pop().unwrap();
            subscriber.position = batch.position;
            subscriber.reported.extend(changes.items.into_iter().map(|(key, _)| key));
            match changes.progress {
                Progress::Current => {
                    let mut due = Vec::from_iter(self.record.lock().acknowledged.drain(..due));
                    due.retain(|(_, number)| *number >= subscriber.first_owed);
                    *counts.entry("checked writes").or_default() += due.len() as u64;
                    due.retain(|key| !subscriber.reported.contains(&self.cache_key(*key)));
                    skipped.extend(due);
                }
                Progress::Reset => {
                    subscriber.first_owed = self.record.lock().begun + 1;
                    *counts.entry("resets").or_default() += 1;
                }
                Progress::Behind => *counts.entry("polls without a mark").or_default() += 1,
                Progress::Gone | Progress::Denied(_) => panic!("{:?}", changes.progress),
            }
        }
        (skipped, counts)
    }

    fn cache_key(&self, key: Key) -> Vec<u8> {
        item_key(self.table.storage_id(), &primary(&self.table, key)).split_off(PREFIX_LEN)
    }
}

/// The bits of the seed choose: nodes are cut off, there is a local index, there is a stream.
async fn run(seed: u64, fault: Option<Fault>) -> (Vec<Key>, Counts) {
    let nodes = TestNodes::start_at(level_of(seed), seed, Upkeep::default()).await;
    let table = create(&nodes, seed & 2 != 0, seed & 4 != 0).await;
    let until = Instant::now() + HISTORY;
    let history = History { nodes, table, until, record: Mutex::default() };
    faults::set(fault);
    let disturbed = async {
        if seed & 1 != 0 {
            join(history.nodes.disturb(until), history.nodes.disturb_calls(until)).await;
        }
    };
    let writers = join_all((0..WRITERS).map(|_| history.write()));
    let (found, ..) =
        Box::pin(join4(history.subscribe(), writers, history.reshape(), disturbed)).await;
    faults::set(None);
    history.nodes.stop().await;
    found
}

#[test]
fn one_history_has_no_mark_that_skips_a_write() {
    let (skipped, counts) = simulate(run(0, None));
    assert_eq!(skipped, []);
    assert!(counts["checked writes"] > 100, "{counts:?}");
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn no_mark_skips_a_write_while_partitions_move_and_nodes_are_cut_off() {
    let mut all = Counts::new();
    for seed in seeds(1..SEEDS + 1, 33) {
        let (skipped, counts) = simulate(run(seed, None));
        assert_eq!(skipped, [], "seed {seed}");
        counts.into_iter().for_each(|(what, count)| *all.entry(what).or_default() += count);
    }
    println!("{all:?}");
    assert_eq!(all.len(), 3, "too little has happened: {all:?}");
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_mark_from_a_replica_that_lags_is_caught() {
    let is_caught = |seed| !simulate(run(seed, Some(Fault::FeedNotConfirmed))).0.is_empty();
    assert_caught(2, 0..SEEDS_WITH_BUG, is_caught);
}

/// Between two polls, all partitions of a table move into one group, lose an item there, and move on. Returns the second answer.
///
/// A put would not show a gap, because the next group's log has its copy.
async fn after_two_moves(fault: Option<Fault>) -> (Progress, usize) {
    let nodes = TestNodes::start_at(FormatLevel::NEWEST, 0, Upkeep::default()).await;
    let table = create(&nodes, false, false).await;
    let drop_index = json!({"TableName": NAME, "GlobalSecondaryIndexUpdates": [{"Delete": {"IndexName": "by-g"}}]});
    control(&nodes, ControlOperation::UpdateTable, drop_index).await;
    let node = &nodes.nodes[0];
    let has_no_index = || node.cluster.catalog.table(NAME).unwrap().global_indexes.is_empty();
    nodes.eventually("without its index", has_no_index).await;
    let gather_in = async |group| {
        for at in 0..table.row.partitions.len() {
            if nodes.table(NAME).await.row.partitions[at].group_id != group {
                nodes.reshape(NAME, at, Shape::Move(group)).await;
            }
        }
    };
    let tables = vec![(table.row.table_id.0.to_be_bytes(), NAME.to_owned())];
    node.items.write(&append(&table, (0, 0), 0), soon()).await.unwrap();
    let mut poll = Poll { position: Vec::new(), tables };
    poll.position = node.feed.poll(&poll, |_| Ok(())).await.unwrap().position;
    gather_in(GroupId(1)).await;
    node.items.write(&delete(&nodes.table(NAME).await, (0, 0)), soon()).await.unwrap();
    gather_in(GroupId(2)).await;
    faults::set(fault);
    let changes = node.feed.poll(&poll, |_| Ok(())).await.unwrap().tables.remove(0);
    faults::set(None);
    nodes.stop().await;
    (changes.progress, changes.items.len())
}

#[test]
fn a_deletion_in_a_group_that_the_table_has_only_passed_through_is_reported() {
    assert_eq!(simulate(after_two_moves(None)), (Progress::Current, 1));
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_feed_that_forgets_where_a_partition_was_is_caught() {
    let fault = Some(Fault::FeedSkipsFormerGroups);
    assert_eq!(simulate(after_two_moves(fault)), (Progress::Current, 0));
}
