//! Invariant 11 in seeded histories: three Regions with skewed clocks, cuts, restarts, splits, moves and a rollback.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use stator_admin_api::LocalReplicaState;
use stator_global::soon;
use stator_group::faults;
use stator_group::faults::Fault;
use stator_kit::rng::{RandomSource, SeededRandom};
use stator_kit::testing::assert_caught;
use stator_kit::testing::seeds;
use stator_replication::NodeId;
use stator_transactions::{TransactAction, TransactWrite};
use tokio::time::{Instant, sleep, timeout};

use super::world::{SECOND, TABLE, World, holds_soon};
use stator_harness::{assert_repeats, simulate, write};

const AHEAD_MILLIS: [u64; 3] = [0, 700, 300];
/// A write that begins so long after the end of another has the greater timestamp.
const SKEW: Duration = Duration::from_millis(710);

#[derive(Debug)]
struct Write {
    region: usize,
    value: Option<String>,
    began: Instant,
    /// `None` if the outcome is unknown, or if a rollback may have lost the write.
    acknowledged: Option<Instant>,
}

struct History {
    world: Arc<World>,
    random: SeededRandom,
    began: Instant,
    until: Instant,
    journal: RefCell<BTreeMap<String, Vec<Write>>>,
}

impl History {
    fn below(&self, count: usize) -> usize {
        usize::try_from(self.random.below(count as u64)).unwrap()
    }

    async fn pause(&self, millis_max: u64) {
        sleep(Duration::from_millis(self.random.below(millis_max))).await;
    }

    /// The keys drift, so that the final table shows what happened at every time.
    async fn client(&self, region: usize) {
        while Instant::now() < self.until {
            self.pause(400).await;
            let Ok(node) = timeout(SECOND, self.world.node(region)).await else { continue };
            let Some(table) = node.cluster.catalog.table(TABLE) else { continue };
            let first = self.began.elapsed().as_secs() * 2 + self.random.below(10);
            let keys: Vec<String> =
                (first..).take(1 + self.below(5) / 4).map(|key| key.to_string()).collect();
            let value = (self.below(3) > 0).then(|| self.random.next_u64().to_string());
            let texts = value.as_deref().map(|value| [("v", value)]);
            let writes: Vec<_> = keys
                .iter()
                .map(|key| write(&table, key, texts.as_ref().map(|texts| &texts[..])))
                .collect();
            let began = Instant::now();
            let is_done = match &writes[..] {
                [write] => node.items.write(write, soon()).await.is_ok(),
                _ => {
                    let actions = writes
                        .into_iter()
                        .map(|write| TransactAction { write, check_only: false })
                        .collect();
                    node.transactions
                        .transact_write(&TransactWrite { actions, token: None }, soon())
                        .await
                        .is_ok()
                }
            };
            for key in keys {
                let write = Write {
                    region,
                    value: value.clone(),
                    began,
                    acknowledged: is_done.then(Instant::now),
                };
                self.journal.borrow_mut().entry(key).or_default().push(write);
            }
        }
    }

    async fn cut_networks(&self) {
        while Instant::now() < self.until {
            self.pause(4_000).await;
            match self.below(2) {
                0 => self.world.isolate(self.below(3)),
                _ => self.world.cut(self.below(3), self.below(3)),
            }
            // Some cuts outlast the change log.
            self.pause([3_000, 12_000, 40_000][self.below(3)]).await;
            self.world.heal();
        }
    }

    async fn disturb(&self, at: usize, may_roll_back: bool) {
        let mut snapshot = None;
        while Instant::now() < self.until {
            self.pause(4_000).await;
            let nodes = self.world.region(at);
            match self.below(5) {
                0 => {
                    let node = NodeId(1 + self.random.below(3));
                    nodes.crash(&[node]).await;
                    self.pause(3_000).await;
                    nodes.restart(node).await;
                    self.world.connect(at, &nodes);
                }
                1 if may_roll_back => match snapshot.take() {
                    None => snapshot = Some((nodes.copy(), Instant::now())),
                    Some((volumes, taken)) => {
                        self.world.roll_back(at, volumes).await;
                        for write in self
                            .journal
                            .borrow_mut()
                            .values_mut()
                            .flatten()
                            .filter(|write| write.region == at)
                        {
                            write.acknowledged =
                                write.acknowledged.filter(|acknowledged| *acknowledged < taken);
                        }
                    }
                },
                _ => nodes.reshape_at_random(TABLE).await,
            }
            self.rejoin_if_asked(at, may_roll_back).await;
        }
    }

    async fn rejoin_if_asked(&self, at: usize, may_be: bool) {
        if self.world.status(at).await.state == LocalReplicaState::Outdated {
            assert!(may_be, "Region {at} was never rolled back");
            self.world.rejoin(at).await;
        }
    }

    /// Each key has the value of a write that no acknowledged write clearly follows.
    fn check(&self, items: &BTreeMap<String, String>) -> Result<(), String> {
        for (key, writes) in &*self.journal.borrow() {
            let acknowledged = || writes.iter().filter(|write| write.acknowledged.is_some());
            let has_lost = |write: &Write| {
                write.acknowledged.is_some_and(|end| {
                    acknowledged().any(|later| {
                        later.began > if later.region == write.region { end } else { end + SKEW }
                    })
                })
            };
            let is_explained = writes
                .iter()
                .any(|write| write.value.as_ref() == items.get(key) && !has_lost(write));
            if !is_explained && (items.contains_key(key) || acknowledged().next().is_some()) {
                return Err(format!("key {key} has {:?} after {writes:#?}", items.get(key)));
            }
        }
        Ok(())
    }
}

/// Returns the final items.
fn run(seed: u64, seconds: u32) -> Result<BTreeMap<String, String>, String> {
    simulate(async {
        let world = World::with_table(seed, &AHEAD_MILLIS).await;
        let (began, random) = (Instant::now(), SeededRandom::new(seed));
        let history = History {
            world: Arc::clone(&world),
            random,
            began,
            until: began + seconds * SECOND,
            journal: RefCell::default(),
        };
        let victim = history.below(3);
        tokio::join!(
            join_all(world.all().map(|at| history.client(at))),
            join_all(world.all().map(|at| history.disturb(at, at == victim))),
            history.cut_networks()
        );
        let items = RefCell::new(Vec::new());
        let converges = holds_soon(async || {
            history.rejoin_if_asked(victim, true).await;
            let is_active = world.are_active().await;
            let all = join_all(world.all().map(|at| world.items(at))).await;
            let are_equal = all[0].is_some() && all.iter().all(|items| *items == all[0]);
            items.replace(all);
            is_active && are_equal
        })
        .await;
        let (statuses, mut items) = (world.statuses().await, items.take());
        world.stop().await;
        if !converges {
            return Err(format!("no convergence: {statuses:#?}\n{items:?}"));
        }
        let items = items.remove(0).unwrap();
        history.check(&items).map(|()| items)
    })
}

#[test]
fn regions_converge_and_no_acknowledged_write_is_lost() {
    for seed in seeds(1..2, 13) {
        println!("seed {seed}");
        let items = run(seed, 50).unwrap_or_else(|problem| panic!("seed {seed}: {problem}"));
        assert!(items.len() > 30, "seed {seed} has written too little");
    }
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_write_that_revives_a_deleted_item_is_caught() {
    faults::set(Some(Fault::TombstonesIgnored));
    assert_caught(1, 1..12, |seed| run(seed, 12).is_err());
    faults::set(None);
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_history_of_three_regions_repeats_from_its_seed() {
    assert_repeats(|| run(2, 4));
}
