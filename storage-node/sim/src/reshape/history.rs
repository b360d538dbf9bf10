//! Invariants 1 to 4 while partitions split, move and merge, and nodes are cut off.
//!
//! Source: ARCHITECTURE.md, "Invariants"; ADR 0032.
//!
//! Each write appends its own number to the lists of one item, or of three in a transaction. So the last lists show every write that
//! was lost, made twice or made in part, and every read must be a beginning of them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{join, join_all, join3};
use parking_lot::Mutex;
use stator_catalog::Table;
use stator_catalog::message::StreamPlace;
use stator_catalog::sizes::{Size, Sizes};
use stator_core::options::Upkeep;
use stator_database::Database;
use stator_engine::{Direction, Keyspace};
use stator_formats::FormatLevel;
use stator_group::faults;
use stator_group::faults::Fault;
use stator_items::page::PageQuery;
use stator_kit::rng::RandomSource as _;
use stator_kit::testing::assert_caught;
use stator_kit::testing::seeds;
use stator_replication::GroupId;
use stator_table::ItemHeader;
use stator_table::change_log::StreamRecord;
use stator_table::codec::decode_attributes;
use stator_table::keys::storage_id_of;
use stator_transactions::{TransactAction, TransactWrite};
use tokio::time::{Instant, sleep};

use super::clients::{
    Key, NAME, append, create, delete, list_of, primary, query, scan, soon, source,
};
use stator_harness::churn::Counts;
use stator_harness::{TestNodes, assert_repeats, simulate};

const SEEDS: u64 = 8;
/// About one history in eight shows a hand-over with locks.
const SEEDS_WITH_BUG: u64 = 120;
const CLIENTS: u64 = 4;
const PARTITION_KEYS: u64 = 4;
const SORT_KEYS: u64 = 4;
/// The item with this partition key comes and goes.
const FLEETING: Key = (99, 0);
const HISTORY: Duration = Duration::from_secs(3);
const REQUEST: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(10);

type Lists = BTreeMap<Key, Vec<u64>>;

#[derive(Default)]
struct Record {
    /// The items of each write, by its number.
    writes: Vec<Vec<Key>>,
    acknowledged: BTreeMap<Key, BTreeSet<u64>>,
    reads: Vec<(Key, Vec<u64>)>,
    violations: Vec<String>,
}

pub(super) struct History {
    pub(super) nodes: TestNodes,
    /// As it was made, so every request of a client first meets partitions that are gone.
    pub(super) first_table: Arc<Table>,
    pub(super) until: Instant,
    /// Whether the clients use only two items, so that their writes share rounds.
    is_hot: bool,
    record: Mutex<Record>,
}

impl History {
    /// Makes the table, and gives all its items to every replica. Two bits of the seed choose a local index and a stream.
    pub(super) async fn begin(nodes: TestNodes, seed: u64) -> Self {
        let first_table = create(&nodes, seed & 2 != 0, seed & 4 != 0).await;
        let (until, record) = (Instant::now(), Mutex::default());
        let history = Self { nodes, first_table, until, is_hot: false, record };
        let keys = (0..PARTITION_KEYS).flat_map(|pk| (0..SORT_KEYS).map(move |sk| (pk, sk)));
        let (node, table) = (&history.nodes.nodes[0], &history.first_table);
        join_all(keys.map(|key| history.write(node, table, vec![key], soon()))).await;
        sleep(Duration::from_millis(300)).await;
        history
    }

    async fn node(&self) -> (Arc<Database>, Arc<Table>) {
        let node = self.nodes.any_node().await;
        let newest = node.cluster.catalog.table(NAME).filter(|_| self.random(4) != 0);
        (node, newest.unwrap_or_else(|| Arc::clone(&self.first_table)))
    }

    fn random(&self, bound: u64) -> u64 {
        self.nodes.random.below(bound)
    }

    fn key(&self) -> Key {
        if self.is_hot {
            return (0, self.random(2));
        }
        (self.random(PARTITION_KEYS), self.random(SORT_KEYS))
    }

    fn violation(&self, what: String) {
        self.record.lock().violations.push(what);
    }

    pub(super) async fn client(&self, pause_max: Duration) {
        while Instant::now() < self.until {
            let ((node, table), deadline) = (self.node().await, Instant::now() + REQUEST);
            let request = async {
                match self.random(8) {
                    0..3 => self.write(&node, &table, vec![self.key()], deadline).await,
                    3..5 => {
                        let keys: BTreeSet<Key> = (0..3).map(|_| self.key()).collect();
                        self.write(&node, &table, keys.into_iter().collect(), deadline).await;
                    }
                    5 => self.get(&node, &table, deadline).await,
                    _ => self.query(&node, &table, deadline).await,
                }
            };
            let crashed = node.cluster.tasks.token();
            tokio::select! {
                biased;
                () = crashed.cancelled() => {}
                () = request => {}
            }
            sleep(self.nodes.random.jitter(pause_max)).await;
        }
    }

    async fn write(&self, node: &Database, table: &Arc<Table>, keys: Vec<Key>, deadline: Instant) {
        let number = {
            let mut record = self.record.lock();
            record.writes.push(keys.clone());
            record.writes.len() as u64 - 1
        };
        let is_acknowledged = if let [key] = *keys {
            node.items.write(&append(table, key, number), deadline).await.is_ok()
        } else {
            let action = |key: &Key| TransactAction {
                write: append(table, *key, number),
                check_only: false,
            };
            let transaction =
                TransactWrite { actions: keys.iter().map(action).collect(), token: None };
            node.transactions.transact_write(&transaction, deadline).await.is_ok()
        };
        for key in keys.into_iter().filter(|_| is_acknowledged) {
            self.record.lock().acknowledged.entry(key).or_default().insert(number);
        }
    }

    async fn get(&self, node: &Database, table: &Arc<Table>, deadline: Instant) {
        let (key, consistent) = (self.key(), self.random(2) == 0);
        let before = self.record.lock().acknowledged.clone();
        match node.items.get(table, &primary(table, key), consistent, deadline).await {
            Ok(Some(item)) => {
                self.read(list_of(&item.item().unwrap()), consistent.then_some(&before))
            }
            Ok(None) => self.violation(format!("{key:?} is missing")),
            Err(_) => {}
        }
    }

    async fn query(&self, node: &Database, table: &Table, deadline: Instant) {
        let pk = self.random(PARTITION_KEYS);
        let (consistent, backward) = (self.random(2) == 0, self.random(2) == 0);
        let index = Some("by-x").filter(|_| !table.local_indexes.is_empty() && self.random(2) == 0);
        let before = self.record.lock().acknowledged.clone();
        let asked = PageQuery { consistent, backward, ..PageQuery::default() };
        let lists = match query(node, source(table, index), pk, &asked, deadline).await {
            Ok(lists) => lists,
            Err(error) if error.http_status() >= 500 => return,
            Err(error) => return self.violation(format!("a Query gave {error}")),
        };
        let mut keys: Vec<Key> = lists.iter().map(|(key, _)| *key).collect();
        match index {
            Some(_) => keys.sort_unstable(),
            None if backward => keys.reverse(),
            None => {}
        }
        if !keys.iter().copied().eq((0..SORT_KEYS).map(|sk| (pk, sk))) {
            self.violation(format!("a Query of {index:?} gave {keys:?}"));
        }
        lists.into_iter().for_each(|list| self.read(list, consistent.then_some(&before)));
    }

    fn read(&self, (key, list): (Key, Vec<u64>), before: Option<&BTreeMap<Key, BTreeSet<u64>>>) {
        let mut known = before.and_then(|before| before.get(&key)).into_iter().flatten();
        if let Some(missing) = known.find(|number| !list.contains(number)) {
            self.violation(format!("a consistent read of {key:?} lacks {missing}"));
        }
        self.record.lock().reads.push((key, list));
    }

    /// Puts and deletes one item in turn. It has to be gone in the end.
    async fn come_and_go(&self) {
        while Instant::now() < self.until {
            let (node, table) = self.node().await;
            for write in [append(&table, FLEETING, 0), delete(&table, FLEETING)] {
                // It is one request, so it takes effect before the next one or never.
                node.items.write(&write, soon()).await.unwrap();
                sleep(Duration::from_millis(self.random(60))).await;
            }
        }
    }

    pub(super) async fn reshape(&self, pause_max: Duration) {
        while Instant::now() < self.until {
            self.nodes.reshape_at_random(NAME).await;
            sleep(self.nodes.random.jitter(pause_max)).await;
        }
    }

    /// Waits until nothing is under way, and returns all that was found wrong. With a `fault`, locks may stay.
    pub(super) async fn judge(&self, fault: Option<Fault>) -> Vec<String> {
        let nodes = &self.nodes;
        let has_no_lock = |group: &GroupId| {
            let leader = nodes.leader_of(*group);
            let leader = leader.and_then(|node| node.cluster.groups.get(*group)?.lead().ok());
            leader.is_some_and(|leader| leader.oldest_lock() == Ok(None))
        };
        let is_open = || !nodes.nodes[0].cluster.catalog.current().groups.keys().all(has_no_lock);
        sleep(Duration::from_secs(1)).await;
        nodes.eventually("at rest", || nodes.rests(NAME) && (fault.is_some() || !is_open())).await;
        faults::set(None);
        let table = nodes.table(NAME).await;
        let lists = Lists::from_iter(scan(&nodes.nodes[0], source(&table, None)).await);
        self.check_lists(&lists);
        if fault.is_none() {
            self.check_replicas(&lists).await;
            self.check_stream(&lists).await;
            self.check_sizes().await;
        }
        std::mem::take(&mut self.record.lock().violations)
    }

    /// Reshapes count only if the process that led them still runs.
    pub(super) fn counts(&self) -> Counts {
        let reshapes =
            |kind| self.nodes.nodes.iter().map(|node| node.reshape.metrics.reshapes(kind)).sum();
        let record = self.record.lock();
        let writes: BTreeSet<&u64> = record.acknowledged.values().flatten().collect();
        Counts::from([
            ("acknowledged writes", writes.len() as u64),
            ("items read", record.reads.len() as u64),
            ("splits", reshapes("split")),
            ("moves", reshapes("move")),
            ("merges", reshapes("merge")),
        ])
    }

    fn check_lists(&self, lists: &Lists) {
        let mut record = self.record.lock();
        let mut found = Vec::new();
        for (number, keys) in (0..).zip(&record.writes) {
            let count =
                |key| lists.get(key).into_iter().flatten().filter(|held| **held == number).count();
            let counts: BTreeSet<usize> = keys.iter().map(count).collect();
            let is_acknowledged = record.acknowledged[&keys[0]].contains(&number);
            if counts != [1].into() && (is_acknowledged || counts != [0].into()) {
                found.push(format!("write {number} is {counts:?} times in {keys:?}"));
            }
        }
        let is_known = |(key, list): &&(Key, Vec<u64>)| {
            lists.get(key).is_some_and(|last| last.starts_with(list))
        };
        found.extend(
            record
                .reads
                .iter()
                .filter(|read| !is_known(read))
                .map(|read| format!("{read:?} was read")),
        );
        found.extend(lists.get(&FLEETING).map(|_| "a deleted item is back".to_owned()));
        record.violations.extend(found);
    }

    /// Reads parents before children. Each record must have one number more than the one before it.
    async fn check_stream(&self, lists: &Lists) {
        let node = &self.nodes.nodes[0];
        let Some(stream) = node.streams.streams(Some(NAME)).pop() else { return };
        let mut shards = node.streams.stream_shards(&stream, soon()).await.unwrap();
        // Successors have greater ids.
        shards.sort_by_key(|(partition, _)| *partition);
        let mut seen = Lists::new();
        for (partition, outcomes) in shards {
            let is_present = stream.partitions.iter().any(|row| row.partition_id == partition);
            assert_eq!(outcomes.len(), 1);
            assert_eq!(outcomes[0].ending.is_none(), is_present);
            let shard = (outcomes[0].start_millis, partition.0);
            let from = node
                .streams
                .stream_place(&stream, shard, StreamPlace::Horizon, soon())
                .await
                .unwrap();
            let page = node
                .streams
                .stream_records(&stream, shard, from, None, 1_000, soon())
                .await
                .unwrap();
            assert_eq!(page.at_end, !is_present);
            for (_, record) in page.records {
                let Some(image) = StreamRecord::decode(&record).unwrap().new_image else {
                    continue;
                };
                let (key, list) = list_of(&decode_attributes(&image).unwrap());
                let before = seen.insert(key, list.clone()).unwrap_or_default();
                if key != FLEETING && list[..list.len() - 1] != before {
                    self.violation(format!("the stream has {list:?} after {before:?}"));
                }
            }
        }
        seen.remove(&FLEETING);
        if seen != *lists {
            self.violation("the stream does not end with the last items".to_owned());
        }
    }

    /// Waits until every node reports the number and size of the items and index entries that the engines have.
    async fn check_sizes(&self) {
        let (nodes, all) = (&self.nodes.nodes, Bound::Unbounded);
        if nodes[0].cluster.format_level() < FormatLevel::TALLIES {
            return;
        }
        let rows = nodes.iter().flat_map(|node| {
            node.cluster.engine.scan(Keyspace::Items, all, all, Direction::Forward).flatten()
        });
        let mut stored = Sizes::default();
        for (key, value) in BTreeMap::from_iter(rows) {
            let bytes = ItemHeader::read(&value).unwrap().size_bytes as u64;
            stored.add(storage_id_of(&key).unwrap().owner(), Size { items: 1, bytes });
        }
        let is_right = |node: &Arc<Database>| {
            stored.all().all(|(id, size)| node.cluster.sizes().of(id) == size)
        };
        self.nodes.eventually("counted", || nodes.iter().all(is_right)).await;
    }

    /// Waits until three nodes have each item and each entry of an index, byte for byte, and no node has anything else.
    async fn check_replicas(&self, lists: &Lists) {
        let rows = |node: &Arc<Database>| -> Vec<_> {
            let all = Bound::Unbounded;
            node.cluster
                .engine
                .scan(Keyspace::Items, all, all, Direction::Forward)
                .flatten()
                .collect()
        };
        let (table, until) = (self.nodes.table(NAME).await, soon());
        let expected = lists.len() * (2 + table.local_indexes.len());
        loop {
            let mut replicas = BTreeMap::<_, usize>::new();
            for row in self.nodes.nodes.iter().flat_map(rows) {
                *replicas.entry(row).or_default() += 1;
            }
            let index = scan(&self.nodes.nodes[0], source(&table, Some("by-g"))).await;
            let is_indexed = index.len() == lists.len() && Lists::from_iter(index) == *lists;
            if is_indexed
                && replicas.len() == expected
                && replicas.values().all(|count| *count == 3)
            {
                return;
            }
            if Instant::now() >= until {
                let counts: Vec<usize> = replicas.into_values().collect();
                return self.violation(format!(
                    "rows with {counts:?} copies instead of {expected} with 3; indexed: {is_indexed}"
                ));
            }
            sleep(Duration::from_millis(500)).await;
        }
    }
}

/// The format level of a history. Half of the seeds get the newest, whose entries are shared, whatever their single bits choose.
pub(super) fn level_of(seed: u64) -> FormatLevel {
    if seed.count_ones().is_multiple_of(2) { FormatLevel::NEWEST } else { FormatLevel::RESHAPES }
}

/// The bits of the seed choose: nodes are cut off, there is a local index, there is a stream. Without one, partitions merge, too.
async fn run(seed: u64, fault: Option<Fault>) -> (Vec<String>, Counts) {
    let nodes = TestNodes::start_at(level_of(seed), seed, Upkeep::default()).await;
    let mut history = History::begin(nodes, seed).await;
    let is_cut = seed & 1 != 0;
    history.until = Instant::now() + HISTORY * if is_cut { 2 } else { 1 };
    let nodes = &history.nodes;
    faults::set(fault);
    let disturbed = async {
        if is_cut {
            join(nodes.disturb(history.until), nodes.disturb_calls(history.until)).await;
        }
    };
    let clients =
        join(join_all((0..CLIENTS).map(|_| history.client(PAUSE))), history.come_and_go());
    Box::pin(join3(clients, history.reshape(PAUSE * 2), disturbed)).await;
    let found = (Box::pin(history.judge(fault)).await, history.counts());
    history.nodes.stop().await;
    found
}

#[test]
fn one_history_keeps_the_invariants() {
    let (violations, _) = simulate(run(0, None));
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn no_write_is_lost_or_made_twice_while_partitions_split_move_and_merge() {
    let mut all = Counts::new();
    for seed in seeds(0..SEEDS, 32) {
        let (violations, counts) = simulate(run(seed, None));
        assert!(violations.is_empty(), "seed {seed}:\n{}", violations.join("\n"));
        counts.into_iter().for_each(|(what, count)| *all.entry(what).or_default() += count);
        println!("up to seed {seed}: {all:?}");
    }
    assert!(all.values().all(|count| *count > 0), "too little has happened: {all:?}");
}

/// Rounds of one item keep its entries in both indexes, its stream and the counters exact (ADR 0068).
#[test]
#[ignore = "cargo xtask test --extended"]
fn hot_items_stay_exact_while_their_partitions_split_and_move() {
    let hot = async |seed| {
        let nodes = TestNodes::start_at(FormatLevel::NEWEST, seed, Upkeep::default()).await;
        let mut history = History::begin(nodes, seed).await;
        (history.is_hot, history.until) = (true, Instant::now() + HISTORY / 2);
        let clients = join_all((0..3 * CLIENTS).map(|_| history.client(PAUSE)));
        let fleeting = join_all((0..2 * CLIENTS).map(|_| history.come_and_go()));
        Box::pin(join3(clients, fleeting, history.reshape(PAUSE * 40))).await;
        let violations = Box::pin(history.judge(None)).await;
        history.nodes.stop().await;
        violations
    };
    for seed in [2, 6] {
        assert_eq!(simulate(hot(seed)), [""; 0], "seed {seed}");
    }
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_history_repeats_from_its_seed() {
    assert_repeats(|| simulate(run(7, None)));
}

fn is_caught(fault: Fault, pinned: u64) {
    let seeds = (0..SEEDS_WITH_BUG).map(|number| number * 2);
    assert_caught(pinned, seeds, |seed| !simulate(run(seed, Some(fault))).0.is_empty());
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_copy_without_the_last_writes_is_caught() {
    is_caught(Fault::LastWritesNotMigrated, 0);
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_hand_over_in_the_middle_of_a_transaction_is_caught() {
    is_caught(Fault::HandedOverLocked, 4);
}
