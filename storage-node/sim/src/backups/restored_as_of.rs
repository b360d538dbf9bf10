//! Invariant 7: a table that is restored to T has exactly the writes with timestamps up to T, and transactions whole.
//!
//! Source: ARCHITECTURE.md, "Invariants"; ADR 0025.
//!
//! Clients write, delete and run transactions over all partitions of a table. Meanwhile the table is read from the store as it was
//! at the latest possible moment, again and again: only then does it show if a moment was closed too early. Afterwards the table is
//! read as it was just before and at many changes, and as each backup has it. Once it is restored the way clients do it.
//!
//! The model knows every version of every item by its timestamp, from what the engines of the nodes were given.
//!
//! There are two kinds of histories, in turn. [`Kind`] says what they are good for.
//!
//! In every other pair of histories, the partitions of the table split and move meanwhile.
//!
//! A switch puts a bug in: [`Fault`]. The last three tests expect that it is noticed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::{join_all, join5};
use serde_json::{Value, json};
use stator_backup_files::merge::{Merge, Row};
use stator_backup_files::names;
use stator_backups::describe::table_uuid;
use stator_backups::reading::Rows;
use stator_backups::retry::Failure;
use stator_backups::source::{Source, last_of};
use stator_catalog::Table;
use stator_catalog::message::ControlOperation;
use stator_catalog::rows::BackupStateRow;
use stator_core::options::Upkeep;
use stator_database::Database;
use stator_engine::Keyspace;
use stator_formats::FormatLevel;
use stator_group::faults;
use stator_group::faults::Fault;
use stator_kit::rng::RandomSource as _;
use stator_kit::testing::assert_caught;
use stator_kit::testing::seeds;
use stator_model::operations::{JobId, RestoreTableToPointInTimeRequest};
use stator_model::value::{AttributeValue, Item};
use stator_table::StoredItem;
use stator_table::change_log::change_partition;
use stator_table::change_record::ChangeRecord;
use stator_table::codec::decode_attributes;
use stator_table::keys::{FIRST_EPOCH, storage_id_of};
use stator_transactions::{TransactAction, TransactWrite};
use stator_types::Hlc;
use tokio::time::{Instant, sleep};

use super::moments::switch_recovery_on;
use stator_harness::{GROUPS, Surroundings, TestNodes, assert_repeats, simulate, write};

const SEEDS: u64 = 6;
/// A bug has to be noticed within so many dense histories.
const SEEDS_WITH_BUG: usize = 15;
const CLIENTS: u64 = 6;
const KEYS: u64 = 24;
/// Items of a transaction.
const IN_TRANSACTION: usize = 3;
/// A history also lasts until the table was read as it was at so many moments.
const HISTORY: Duration = Duration::from_secs(2);
const MOMENTS: usize = 6;
/// A client that is cut off from a leader soon tries something else.
const WRITE: Duration = Duration::from_secs(1);
const REQUEST: Duration = Duration::from_secs(3);
const SOON: Duration = Duration::from_secs(120);
/// Changes at which the table is restored afterwards.
const CHANGES: usize = 8;

/// Items by their `pk`, and their `sk` if they have one.
pub(crate) type Items = BTreeMap<String, Item>;
/// The versions of each item by their timestamps. `None`: it was removed.
pub(super) type Versions = BTreeMap<String, BTreeMap<Hlc, Option<Item>>>;

fn name(item: &Item) -> String {
    match (&item["pk"], item.get("sk")) {
        (AttributeValue::S(name), None) => name.clone(),
        (AttributeValue::S(name), Some(AttributeValue::S(sort))) => format!("{name}/{sort}"),
        other => panic!("{other:?} is no name"),
    }
}

/// All versions of a table's items that any node has had. Of removals only those that were recorded.
pub(crate) fn versions_of(nodes: &TestNodes, table: &Table) -> Versions {
    let is_item = |key: &[u8]| {
        storage_id_of(key).is_some_and(|id| id.in_epoch(FIRST_EPOCH) == table.storage_id())
    };
    // Successors have greater ids, and no later table is archived.
    let first = table.row.partitions.iter().map(|partition| partition.partition_id).min();
    let mut versions = Versions::new();
    for (keyspace, key, value) in nodes.written.lock().iter() {
        let is_change = change_partition(key) >= first.map(|id| id.0);
        let (keys, hlc, item) = if *keyspace == Keyspace::Items && is_item(key) {
            let stored = StoredItem::open(value.clone()).unwrap();
            let item = stored.item().unwrap();
            (item.clone(), stored.hlc, Some(item))
        } else if *keyspace == Keyspace::Changes && is_change {
            let change = ChangeRecord::decode(value).unwrap();
            if change.new_image.is_some() {
                continue;
            }
            (decode_attributes(&change.keys).unwrap(), change.hlc, None)
        } else {
            continue;
        };
        versions.entry(name(&keys)).or_default().insert(hlc, item);
    }
    versions
}

pub(crate) fn as_of(versions: &Versions, cut: Hlc) -> Items {
    let newest = versions.iter().filter_map(|(name, versions)| {
        let (_, item) = versions.range(..=cut).next_back()?;
        Some((name.clone(), item.clone()?))
    });
    newest.collect()
}

/// Transactions whose changes have several timestamps. No moment has them whole.
fn parted_transactions(versions: &Versions) -> Vec<String> {
    let mut stamps: BTreeMap<&str, Vec<Hlc>> = BTreeMap::new();
    for (hlc, item) in versions.values().flatten() {
        let transaction = item.as_ref().and_then(|item| item.get("transaction"));
        if let Some(AttributeValue::S(transaction)) = transaction {
            stamps.entry(transaction).or_default().push(*hlc);
        }
    }
    stamps.retain(|_, all| all.len() != IN_TRANSACTION || all.iter().any(|one| *one != all[0]));
    stamps.iter().map(|(name, all)| format!("transaction {name} has stamps {all:?}")).collect()
}

/// A table as it came back.
pub(super) struct Restored {
    pub(super) cut: Hlc,
    pub(super) items: Result<Items, Failure>,
}

impl Restored {
    pub(super) fn violation(&self, versions: &Versions) -> Option<String> {
        let cut = self.cut;
        let found = match &self.items {
            Ok(items) => items,
            Err(problem) => return Some(format!("not restored to {cut}: {problem}")),
        };
        let expected = as_of(versions, cut);
        let mut names = expected.keys().chain(found.keys());
        let name = names.find(|name| expected.get(*name) != found.get(*name))?;
        let (expected, found) = (expected.get(name), found.get(name));
        Some(format!("{name} restored to {cut} is {found:?} instead of {expected:?}"))
    }
}

/// Takes what a restore would put into the new table.
#[derive(Default)]
struct Taken(Items);

impl Rows for Taken {
    type Output = Items;

    fn take(&mut self, row: Row) -> Result<(), Failure> {
        self.0.extend(row.new.map(|item| (name(&item), item)));
        Ok(())
    }

    fn end(self) -> Result<Items, Failure> {
        Ok(self.0)
    }
}

/// What the nodes have to cope with.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// Messages are slow, so whenever a group closes a moment, writes and transactions are under way. The clocks agree: otherwise the
    /// table could only be read as it was long before, by the clocks that are ahead, and a moment that was closed too early would
    /// seldom show.
    Dense,
    /// Nodes and the store are cut off, and the clocks differ. The first copy is made while clients write.
    Disturbed,
}

impl Kind {
    const fn of(seed: u64) -> Self {
        if seed.is_multiple_of(2) { Self::Dense } else { Self::Disturbed }
    }

    fn surroundings(self) -> Surroundings {
        match self {
            Self::Dense => Surroundings {
                travel: Duration::from_millis(4),
                clocks_differ: false,
                ..Surroundings::default()
            },
            Self::Disturbed => Surroundings::default(),
        }
    }
}

/// Reads a table from files.
pub(crate) async fn read(
    nodes: &TestNodes,
    table: &Table,
    source: &Source,
) -> Result<Items, Failure> {
    let keys = &table.key_schema;
    let mut items = Items::new();
    for files in &source.partitions {
        let merge = |scratch| Merge::until(keys.clone(), source.cut, scratch);
        let node = nodes.running().remove(0);
        let read = node.backups.read_partition(source, files, merge, Taken::default());
        for (key, item) in read.await.map_err(|obstacle| Failure(format!("{obstacle:?}")))? {
            if items.insert(key, item).is_some() {
                return Err(Failure("two partitions yield the same item".to_owned()));
            }
        }
    }
    Ok(items)
}

/// The histories from this seed on have the newest format level, at which archived partitions merge.
const FIRST_MERGING_SEED: u64 = 10_000;

struct History {
    kind: Kind,
    nodes: TestNodes,
    table: Arc<Table>,
    is_over: AtomicBool,
    reshapes: bool,
}

impl History {
    /// Makes a table with some items and with recovery.
    async fn begin(seed: u64) -> Self {
        let kind = Kind::of(seed);
        let level =
            if seed >= FIRST_MERGING_SEED { FormatLevel::NEWEST } else { FormatLevel::BACKUPS };
        let upkeep = Upkeep { archive_every: Duration::from_millis(200), ..Upkeep::default() };
        let nodes = TestNodes::start_in(kind.surroundings(), level, seed, upkeep).await;
        let (first, soon) = (&nodes.nodes[0], Instant::now() + SOON);
        let table = nodes.create_table("orders").await;
        for key in 0..KEYS / 2 {
            first.items.write(&write(&table, &format!("k{key}"), Some(&[])), soon).await.unwrap();
        }
        switch_recovery_on(&nodes, "orders").await;
        let table = nodes.table("orders").await;
        let history = Self {
            kind,
            nodes,
            table,
            is_over: AtomicBool::new(false),
            reshapes: seed % 4 >= 2 || seed >= FIRST_MERGING_SEED,
        };
        while kind == Kind::Dense && history.restore(None).await.is_err() {
            assert!(Instant::now() < soon, "there is no first copy");
            sleep(Duration::from_millis(100)).await;
        }
        history
    }

    fn goes_on(&self) -> bool {
        !self.is_over.load(Ordering::Relaxed)
    }

    fn random(&self, bound: u64) -> u64 {
        self.nodes.random.below(bound)
    }

    fn node(&self) -> &Arc<Database> {
        &self.nodes.nodes[usize::try_from(self.random(3)).unwrap()]
    }

    async fn client(&self, client: u64) {
        for turn in 0.. {
            if !self.goes_on() {
                return;
            }
            self.act(&format!("{client}-{turn}")).await;
            sleep(Duration::from_millis(self.random(30))).await;
        }
    }

    /// Cuts nodes and the store off until the history is over.
    async fn disturb(&self) {
        if self.kind == Kind::Dense {
            return;
        }
        let over = async {
            while self.goes_on() {
                sleep(Duration::from_millis(50)).await;
            }
        };
        tokio::select! {
            () = self.nodes.disturb(Instant::now() + SOON * 2) => {}
            () = over => {}
        }
        (0..3).for_each(|node| self.nodes.cut_off(node, false));
        self.nodes.cut_store_off(false);
    }

    async fn reshape(&self) {
        while self.reshapes && self.goes_on() {
            self.nodes.reshape_at_random("orders").await;
            sleep(Duration::from_millis(50)).await;
        }
    }

    fn lacks_reshapes(&self) -> bool {
        let nodes = &self.nodes.nodes;
        let lacks_merge = nodes[0].cluster.format_level() >= FormatLevel::PARTITION_ROWS
            && nodes.iter().all(|node| node.reshape.metrics.reshapes("merge") == 0);
        self.reshapes && (lacks_merge || !self.nodes.has_split_and_moved("orders"))
    }

    /// Waits until all is in the store that clients have asked for.
    async fn settle(&self) {
        // Then no request is on its way any more, and the second of the last moment is over.
        sleep(Duration::from_secs(1)).await;
        let node = &self.nodes.nodes[0];
        let now = Hlc(node.cluster.now_millis() << 16);
        for group in GROUPS {
            // The groups wait for the transactions that were left open.
            let through =
                node.archive.archived_through(group, now, Instant::now() + SOON).await.unwrap();
            assert!(through >= now, "{group} is archived until {through} and not until {now}");
        }
    }

    /// One write or transaction. The model learns from the engines whether it took effect.
    async fn act(&self, value: &str) {
        let (node, deadline) = (self.node(), Instant::now() + WRITE);
        let key = || format!("k{}", self.random(KEYS));
        match self.random(4) {
            0 => {
                let _outcome = node.items.write(&write(&self.table, &key(), None), deadline).await;
            }
            1 | 2 => {
                let put = write(&self.table, &key(), Some(&[("v", value)]));
                let _outcome = node.items.write(&put, deadline).await;
            }
            _ => {
                let mut keys = BTreeSet::new();
                while keys.len() < IN_TRANSACTION {
                    keys.insert(key());
                }
                let action = |key: &String| TransactAction {
                    write: write(&self.table, key, Some(&[("transaction", value)])),
                    check_only: false,
                };
                let actions = keys.iter().map(action).collect();
                let transaction = TransactWrite { actions, token: None };
                let _outcome = node.transactions.transact_write(&transaction, deadline).await;
            }
        }
    }

    async fn read(&self, source: &Source) -> Result<Items, Failure> {
        read(&self.nodes, &self.table, source).await
    }

    /// Reads the table as it was at `cut`, or at the latest possible moment.
    async fn restore(&self, cut: Option<Hlc>) -> Result<Restored, Failure> {
        let table_id = table_uuid(self.table.row.table_id);
        let found = Source::of_archive(&self.nodes.store, &table_id, cut).await;
        let source = found.map_err(|obstacle| Failure(format!("{obstacle:?}")))?;
        Ok(Restored { cut: source.cut, items: self.read(&source).await })
    }

    async fn restore_again_and_again(&self) -> Vec<Restored> {
        let (mut restored, mut moments) = (Vec::<Restored>::new(), BTreeSet::new());
        let began = Instant::now();
        while began.elapsed() < HISTORY || moments.len() < MOMENTS || self.lacks_reshapes() {
            assert!(began.elapsed() < SOON, "only {moments:?} can be restored");
            match self.restore(None).await {
                Ok(latest) => restored.push(latest),
                // There is no such moment before the first copy is complete.
                Err(_) if restored.is_empty() => {}
                Err(problem) => restored.push(Restored { cut: Hlc::ZERO, items: Err(problem) }),
            }
            moments.extend(restored.last().map(|latest| latest.cut));
            sleep(Duration::from_millis(80 + self.random(80))).await;
        }
        self.is_over.store(true, Ordering::Relaxed);
        restored
    }

    /// Restores the table to moments just before and at changes between two timestamps.
    async fn restore_to_the_past(
        &self,
        versions: &Versions,
        (first, last): (Hlc, Hlc),
    ) -> Vec<Restored> {
        let stamps = versions.values().flat_map(BTreeMap::keys).copied();
        let stamps: BTreeSet<Hlc> =
            stamps.filter(|stamp| first < *stamp && *stamp <= last).collect();
        let step = (stamps.len() / CHANGES).max(1);
        let mut restored = Vec::new();
        for stamp in stamps.into_iter().step_by(step) {
            for cut in [Hlc(stamp.0 - 1), stamp] {
                let outcome = self.restore(Some(cut)).await;
                restored
                    .push(outcome.unwrap_or_else(|problem| Restored { cut, items: Err(problem) }));
            }
        }
        restored
    }

    /// Restores the table to the second of `time` as clients do, into a new one.
    async fn restore_as_clients_do(&self, time: Hlc) -> Restored {
        let (seconds, millis) = (time.millis() / 1_000, time.millis() % 1_000);
        let body = format!(
            r#"{{"SourceTableName":"orders","TargetTableName":"again","RestoreDateTime":{seconds}.{millis:03}}}"#
        );
        let request = RestoreTableToPointInTimeRequest::parse(body.as_bytes()).unwrap();
        let node = self.node();
        node.backups.restore_to_point_in_time(&request, Instant::now() + REQUEST).await.unwrap();
        let is_active =
            || node.cluster.catalog.table("again").is_some_and(|table| table.is_active());
        self.nodes.eventually("restored", is_active).await;
        let table = self.nodes.table("again").await;
        let items = as_of(&versions_of(&self.nodes, &table), Hlc(u64::MAX));
        // A restore has everything of its second.
        Restored { cut: last_of(seconds * 1_000 + 999), items: Ok(items) }
    }

    /// Asks for backups, and returns their ids.
    async fn back_up(&self) -> Vec<String> {
        let body = json!({"TableName": "orders", "BackupName": "meanwhile"});
        let body = Bytes::from(body.to_string());
        let mut ids = Vec::new();
        while self.goes_on() || ids.is_empty() {
            // Partitions stay as they are while a backup is made.
            sleep(if self.reshapes { HISTORY } else { HISTORY / 4 }).await;
            let (operation, deadline) = (ControlOperation::CreateBackup, Instant::now() + REQUEST);
            let asked = self.node().cluster.control(operation, body.clone(), deadline).await;
            // The node may be cut off.
            let Ok(answer) = asked else { continue };
            let answer: Value = serde_json::from_slice(&answer).unwrap();
            let arn = answer["BackupDetails"]["BackupArn"].as_str().unwrap();
            ids.extend(arn.rsplit('/').next().map(str::to_owned));
        }
        ids
    }

    /// `None` if the catalog does not have the backup.
    fn state_of_backup(&self, id: &str) -> Option<BackupStateRow> {
        let state = self.nodes.nodes[0].cluster.catalog.current();
        let row = state.backups.values().find(|row| JobId::from(row.id).to_string() == id)?;
        Some(row.state.clone())
    }

    /// Waits for a backup, and reads it.
    async fn restore_backup(&self, id: &str) -> Restored {
        let folder = self.nodes.store.folder(&names::backup(id)).unwrap();
        let deadline = Instant::now() + SOON;
        loop {
            match Source::of_backup(folder.clone()).await {
                Ok(source) => return Restored { cut: source.cut, items: self.read(&source).await },
                // The manifest is written last.
                Err(problem) => {
                    let state = self.state_of_backup(id);
                    let is_over = matches!(state, None | Some(BackupStateRow::Removed { .. }));
                    let is_late = Instant::now() >= deadline;
                    assert!(!is_over && !is_late, "backup {id} is {state:?}: {problem}");
                }
            }
            sleep(Duration::from_millis(100)).await;
        }
    }
}

async fn run(seed: u64, fault: Option<Fault>) -> Vec<String> {
    let history = History::begin(seed).await;
    faults::set(fault);
    let clients = join_all((0..CLIENTS).map(|client| history.client(client)));
    let restored = history.restore_again_and_again();
    let (_, (), (), mut restored, backups) =
        Box::pin(join5(clients, history.disturb(), history.reshape(), restored, history.back_up()))
            .await;
    history.settle().await;
    faults::set(fault.filter(|fault| *fault == Fault::SuccessorsIgnored));
    let versions = versions_of(&history.nodes, &history.table);
    let mut found = parted_transactions(&versions);
    let cuts: BTreeSet<Hlc> = restored.iter().map(|restored| restored.cut).collect();
    if matches!(fault, None | Some(Fault::SuccessorsIgnored)) {
        let changes: usize = versions.values().map(BTreeMap::len).sum();
        println!(
            "seed {seed}: {changes} changes, {} moments, {} backups",
            cuts.len(),
            backups.len()
        );
        assert!(changes > 50, "too little has happened");
        let cuts: Vec<Hlc> = cuts.into_iter().collect();
        let period = (cuts[0], cuts[cuts.len() - 1]);
        restored.extend(history.restore_to_the_past(&versions, period).await);
        restored.push(history.restore_as_clients_do(cuts[cuts.len() / 2]).await);
        for backup in &backups {
            restored.push(history.restore_backup(backup).await);
        }
    }
    found.extend(restored.iter().filter_map(|restored| restored.violation(&versions)));
    faults::set(None);
    history.nodes.stop().await;
    found
}

#[test]
fn one_history_keeps_the_invariants() {
    let violations = simulate(run(2, None));
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_table_restored_to_a_moment_has_exactly_the_writes_up_to_it() {
    let merging = FIRST_MERGING_SEED;
    let merging = seeds(merging..merging + SEEDS / 2, merging + 12);
    for seed in BTreeSet::from_iter(seeds(0..SEEDS, 24).chain(merging)) {
        let violations = simulate(run(seed, None));
        assert!(violations.is_empty(), "seed {seed}:\n{}", violations.join("\n"));
    }
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_history_repeats_from_its_seed() {
    assert_repeats(|| simulate(run(3, None)));
}

fn is_caught(fault: Fault, pinned: u64) {
    let first = if fault == Fault::SuccessorsIgnored { 2 } else { 0 };
    let seeds = (first..).step_by(4).take(SEEDS_WITH_BUG);
    assert_caught(pinned, seeds, |seed| !simulate(run(seed, Some(fault))).is_empty());
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_moment_that_was_closed_before_its_last_write_is_caught() {
    is_caught(Fault::LatchesIgnored, 0);
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_moment_that_was_closed_over_a_transaction_is_caught() {
    is_caught(Fault::LocksIgnored, 4);
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_restore_without_the_changes_of_successors_is_caught() {
    is_caught(Fault::SuccessorsIgnored, 2);
}
