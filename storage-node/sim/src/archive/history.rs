//! Random histories with transactions and faults. Whenever a group says that its changes are in the store up to a timestamp, they are,
//! and none with such a timestamp follows.
//!
//! The test was seen failing with each of the bugs in [`faults`], which stay here to show that it still would.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::{join_all, join3};
use parking_lot::Mutex;
use stator_catalog::Table;
use stator_core::options::Upkeep;
use stator_group::faults;
use stator_group::faults::Fault;
use stator_kit::rng::RandomSource as _;
use stator_kit::testing::assert_caught;
use stator_replication::GroupId;
use stator_transactions::{TransactAction, TransactWrite};
use stator_types::Hlc;
use tokio::time::{Instant, sleep};

use super::contents::{Files, Line, merged, stored};
use super::write;
use stator_harness::{GROUPS, TestNodes, assert_repeats, simulate};

const CLIENTS: u64 = 4;
const KEYS: u64 = 24;
/// Items of a transaction.
const IN_TRANSACTION: usize = 3;
const HISTORY: Duration = Duration::from_secs(12);
const REQUEST: Duration = Duration::from_secs(3);
/// A history needs more closed timestamps than this. One whose store was mostly cut off runs longer to get them.
const STAMPS: usize = 20;

/// A group has said until when its changes are in the store, and these were there.
struct Claim {
    group: GroupId,
    through: Hlc,
    changes: BTreeSet<Line>,
}

struct History {
    nodes: TestNodes,
    table: Arc<Table>,
    files: Files,
    until: Instant,
    /// The values of acknowledged writes.
    acknowledged: Mutex<BTreeSet<String>>,
    /// The timestamps that groups have claimed.
    stamps: Mutex<BTreeSet<Hlc>>,
}

impl History {
    fn random(&self, bound: u64) -> u64 {
        self.nodes.random.below(bound)
    }

    fn goes_on(&self) -> bool {
        let overtime = if self.stamps.lock().len() > STAMPS { Duration::ZERO } else { HISTORY };
        Instant::now() < self.until + overtime
    }

    async fn client(&self, client: u64) {
        for turn in 0.. {
            if !self.goes_on() {
                return;
            }
            let value = format!("{client}-{turn}");
            if self.act(&value).await {
                self.acknowledged.lock().insert(value);
            }
            sleep(Duration::from_millis(self.random(80))).await;
        }
    }

    /// One write or transaction. Returns whether `value` was written for sure.
    async fn act(&self, value: &str) -> bool {
        let node = &self.nodes.nodes[usize::try_from(self.random(3)).unwrap()];
        let deadline = Instant::now() + REQUEST;
        let key = || format!("k{}", self.random(KEYS));
        match self.random(4) {
            0 => {
                let _deleted = node.items.write(&write(&self.table, &key(), None), deadline).await;
                false
            }
            1 | 2 => {
                let put = write(&self.table, &key(), Some(&[("v", value)]));
                node.items.write(&put, deadline).await.is_ok()
            }
            _ => {
                let mut keys = BTreeSet::new();
                while keys.len() < IN_TRANSACTION {
                    keys.insert(key());
                }
                let texts = [("v", value), ("transaction", value)];
                let action = |key: &String| TransactAction {
                    write: write(&self.table, key, Some(&texts)),
                    check_only: false,
                };
                let actions = keys.iter().map(action).collect();
                node.transactions
                    .transact_write(&TransactWrite { actions, token: None }, deadline)
                    .await
                    .is_ok()
            }
        }
    }

    /// Cuts nodes and the store off for a while, one after another.
    async fn disturb(&self) {
        while self.goes_on() {
            sleep(Duration::from_millis(300 + self.random(700))).await;
            let pause = Duration::from_millis(500 + self.random(1_500));
            let victim = usize::try_from(self.random(4)).unwrap();
            let cut = |is_cut| match victim {
                3 => self.nodes.cut_store_off(is_cut),
                node => self.nodes.cut_off(node, is_cut),
            };
            cut(true);
            sleep(pause).await;
            cut(false);
        }
    }

    /// Asks a group again and again until when its changes are in the store, and notes what is there.
    async fn ask(&self, group: GroupId) -> Vec<Claim> {
        let mut claims = Vec::new();
        while self.goes_on() {
            let node = &self.nodes.nodes[usize::try_from(self.random(3)).unwrap()];
            let now = Hlc(node.cluster.now_millis() << 16);
            let answer = node.archive.archived_through(group, now, Instant::now() + REQUEST).await;
            if let Ok(through) = answer {
                self.stamps.lock().insert(through);
                claims.push(Claim { group, through, changes: self.files.changes().await });
            }
            sleep(Duration::from_millis(self.random(300))).await;
        }
        claims
    }

    /// Waits until everything is in the store, and returns it.
    async fn everything(&self) -> BTreeSet<Line> {
        // Then no request is on its way any more. The groups wait for the transactions that were left open.
        sleep(Duration::from_secs(1)).await;
        let node = &self.nodes.nodes[0];
        let now = Hlc(node.cluster.now_millis() << 16);
        for group in GROUPS {
            let deadline = Instant::now() + Duration::from_secs(60);
            let through = node.archive.archived_through(group, now, deadline).await.unwrap();
            assert!(through >= now, "{group} is not archived up to now");
        }
        self.files.changes().await
    }

    fn violations(&self, claims: &[Claim], all: &BTreeSet<Line>) -> Vec<String> {
        let partitions = self.table.row.partitions.iter();
        let groups: BTreeMap<u64, u32> =
            partitions.map(|partition| (partition.partition_id.0, partition.group_id.0)).collect();
        let mut found = Vec::new();
        for claim in claims {
            let Claim { group, through, changes } = claim;
            let late = all.difference(changes);
            let late =
                late.filter(|line| groups[&line.partition.0] == group.0 && line.stamp <= through.0);
            found.extend(late.map(|line| format!("{group} closed {through} before {line:?}")));
            let cut = changes.iter().filter(|line| line.stamp <= through.0);
            found.extend(
                cut.filter(|line| !all.contains(line)).map(|line| format!("lost {line:?}")),
            );
        }
        found.extend(half_transactions(claims, &groups));
        let values: BTreeSet<&str> = all.iter().filter_map(value).collect();
        let acknowledged = self.acknowledged.lock();
        let missing = acknowledged.iter().filter(|value| !values.contains(value.as_str()));
        found.extend(missing.map(|value| format!("{value} was never archived")));
        if merged(all.iter(), u64::MAX) != stored(&self.nodes, &self.table) {
            found.push("the changes do not give the table".to_owned());
        }
        found
    }
}

fn value(line: &Line) -> Option<&str> {
    let item = line.item.as_deref()?;
    let (_, rest) = item.split_once(r#""v":{"S":""#)?;
    rest.split('"').next()
}

/// Transactions of which a restore would have a part. It ends at the lowest of three timestamps that the groups said one after another.
fn half_transactions(claims: &[Claim], groups: &BTreeMap<u64, u32>) -> Vec<String> {
    let mut found = Vec::new();
    let of = |group: GroupId| claims.iter().filter(move |claim| claim.group == group);
    let [first, second, third] = GROUPS;
    for ((first, second), third) in of(first).zip(of(second)).zip(of(third)) {
        let claims = [first, second, third];
        let cut = claims.iter().map(|claim| claim.through.0).min().unwrap();
        let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
        for claim in claims {
            let own = claim.changes.iter().filter(|line| {
                groups[&line.partition.0] == claim.group.0
                    && line.stamp <= cut
                    && line.item.as_deref().is_some_and(|item| item.contains("transaction"))
            });
            own.filter_map(value).for_each(|value| *counts.entry(value).or_default() += 1);
        }
        let half = counts.iter().filter(|(_, count)| **count != IN_TRANSACTION);
        found.extend(half.map(|(value, count)| format!("{count} items of transaction {value}")));
    }
    found
}

async fn run(seed: u64, fault: Option<Fault>) -> Vec<String> {
    let upkeep = Upkeep { archive_every: Duration::from_millis(200), ..Upkeep::default() };
    let nodes = TestNodes::start(seed, upkeep).await;
    nodes.create_table("orders").await;
    let table = nodes.archive("orders", Some(1)).await;
    faults::set(fault);
    let files = Files::of(&nodes);
    let until = Instant::now() + HISTORY;
    let (acknowledged, stamps) = Default::default();
    let history = History { nodes, table, files, until, acknowledged, stamps };
    let clients = join_all((0..CLIENTS).map(|client| history.client(client)));
    let asked = join_all(GROUPS.map(|group| history.ask(group)));
    let (_, (), claims) = join3(clients, history.disturb(), asked).await;
    faults::set(None);
    let claims: Vec<Claim> = claims.into_iter().flatten().collect();
    let all = history.everything().await;
    let are_led = || GROUPS.iter().all(|group| history.nodes.leader_of(*group).is_some());
    history.nodes.eventually("led", are_led).await;
    let violations = history.violations(&claims, &all);
    let stamps = history.stamps.lock().len();
    println!("seed {seed}, {fault:?}: {} changes, {stamps} stamps", all.len());
    // A quiet history with a planted bug only makes the search go on.
    assert!(fault.is_some() || all.len() > 100 && stamps > STAMPS, "too little has happened");
    history.nodes.stop().await;
    violations
}

#[test]
fn what_a_group_has_closed_is_in_the_store_and_nothing_follows() {
    for seed in 0..2 {
        let violations = simulate(run(seed, None));
        assert!(violations.is_empty(), "seed {seed}:\n{}", violations.join("\n"));
    }
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_history_repeats_from_its_seed() {
    assert_repeats(|| simulate(run(1, None)));
}

fn is_caught(fault: Fault, pinned: u64) {
    // One history in three shows the rarest fault.
    let seeds = 0..24;
    assert_caught(pinned, seeds, |seed| !simulate(run(seed, Some(fault))).is_empty());
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_leader_that_does_not_wait_for_writes_is_caught() {
    is_caught(Fault::LatchesIgnored, 0);
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_leader_that_closes_over_a_transaction_is_caught() {
    is_caught(Fault::LocksIgnored, 1);
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_leader_that_tells_its_successors_nothing_is_caught() {
    is_caught(Fault::NothingLogged, 1);
}
