//! Three Regions in a slow and wrong world, whose replicas are removed, deleted, created, restored and rolled back in any order.
//!
//! An item disappears only by a client's deletion, by an expiry that was due, or with the last table that had it when a restore
//! replaces that. In the end an administrator does what the status says, and all Regions must be equal.

use std::collections::BTreeSet;
use std::sync::Arc;

use stator_admin_api::{LocalReplicaState, ReplicationChange};
use stator_catalog::life::Life;
use stator_global::soon;
use stator_group::faults::{self, Fault};
use stator_kit::rng::{RandomSource as _, SeededRandom};
use stator_kit::testing::assert_caught;
use stator_kit::testing::seeds;
use tokio::time::sleep;

use super::world::{NAMES, PAST_SECONDS, SECOND, TABLE, World};
use stator_harness::{Network, TestNodes, simulate, write};

type Outcome = Result<(), String>;

struct History {
    world: Arc<World>,
    random: SeededRandom,
    next_key: u32,
    /// The keys that some Region must have.
    kept: BTreeSet<String>,
    /// The keys that may disappear, because a client has deleted them or their time is over.
    released: BTreeSet<String>,
    backups: [Option<String>; 3],
    snapshots: [Option<TestNodes>; 3],
    events: Vec<String>,
}

impl History {
    fn draw<T: Copy>(&self, choices: &[T]) -> T {
        choices[usize::try_from(self.random.below(choices.len() as u64)).unwrap()]
    }

    async fn life(&self, at: usize) -> Option<Life> {
        Some(self.world.table(at).await?.1.row.global()?.life())
    }

    /// Returns the keys that any Region has.
    async fn union(&self) -> BTreeSet<String> {
        let mut keys = BTreeSet::new();
        // Twice, because the last holder of an item may hand it to a Region that was read before, and go.
        for at in self.world.all().chain(self.world.all()) {
            loop {
                if let Some(items) = self.world.items(at).await {
                    keys.extend(items.into_keys());
                    break;
                }
                let node = self.world.node(at).await;
                if node.cluster.barrier(soon()).await.is_ok()
                    && node.cluster.catalog.table(TABLE).is_none()
                {
                    break;
                }
                sleep(SECOND / 4).await;
            }
        }
        keys
    }

    async fn check(&self) -> Outcome {
        let lost = &(&self.kept - &self.released) - &self.union().await;
        if lost.is_empty() { Ok(()) } else { Err(format!("{lost:?} are lost")) }
    }

    /// Each Region puts an item that lives for an hour and one that is due, and deletes an earlier one.
    async fn write(&mut self) {
        for at in self.world.all() {
            let (key, due) =
                (format!("{} of {at}", self.next_key), format!("due {} of {at}", self.next_key));
            if self.world.put_until(at, &key, self.world.in_an_hour(at).await).await.is_ok() {
                self.kept.insert(key);
            }
            drop(self.world.put_until(at, &due, PAST_SECONDS).await);
            let deleted =
                format!("{} of {at}", self.random.below(u64::from(self.next_key) * 3 + 1));
            if let Some((node, table)) = self.world.table(at).await {
                drop(node.items.write(&write(&table, &deleted, None), soon()).await);
            }
            self.released.extend([due, deleted]);
        }
        self.next_key += 1;
    }

    /// Changes the networks, and lets the clock of a Region be wrong for some seconds.
    async fn disturb(&mut self) {
        *self.world.network.lock() =
            Network::new(self.draw(&[50, 50, 500]), self.draw(&[None, Some(2)]));
        let (at, other) = (self.draw(&[0, 1, 2]), self.draw(&[0, 1, 2]));
        match self.draw(&[0, 1, 2, 3, 4]) {
            0 => self.world.isolate(at),
            1 => self.world.cut(at, other),
            2 => {
                // A Region deletes by its own clock what only it has.
                let mut elsewhere = BTreeSet::new();
                for other in self.world.all().filter(|other| *other != at) {
                    elsewhere.extend(self.world.items(other).await.unwrap_or_default().into_keys());
                }
                self.released.extend(&self.kept - &elsewhere);
                self.world.set_clock(at, self.draw(&[-7_200_000, 5_000, 7_200_000])).await;
                let key = format!("timeless {} of {at}", self.next_key);
                if self.world.put_until(at, &key, i64::MAX).await.is_ok() {
                    self.kept.insert(key);
                }
                sleep(3 * SECOND).await;
                self.world.set_clock(at, 0).await;
            }
            _ => self.world.heal(),
        }
    }

    async fn administer(&mut self) -> Outcome {
        let (at, event) = (
            self.draw(&[0, 1, 2]),
            self.draw(&["remove", "repair", "repair", "delete", "restore", "roll back"]),
        );
        let (world, other) = (Arc::clone(&self.world), (at + 1) % 3);
        let lives = [self.life(0).await, self.life(1).await, self.life(2).await];
        let is_leaving = lives.iter().any(|life| matches!(life, Some(Life::Leaving(_))));
        let is_settled = lives[at].is_some_and(Life::is_settled);
        self.events.push(format!("{event} {at} {lives:?}"));
        match event {
            "repair" => self.repair().await,
            // A replica that another Region has removed goes without draining.
            _ if is_leaving => {}
            "remove" if lives[other].is_some() => {
                let removal = ReplicationChange::Remove { region: NAMES[at].to_owned() };
                drop(world.node(other).await.global.change_replication(TABLE, removal).await);
            }
            "delete" if is_settled && self.is_listed_by_all(at).await => {
                drop(world.delete_table(at).await)
            }
            "restore" if self.backups[at].is_none() && is_settled => {
                self.backups[at] = Some(world.back_up(at).await)
            }
            "roll back" if self.snapshots[at].is_none() => {
                self.snapshots[at] = Some(world.region(at).copy())
            }
            "restore" | "roll back" => {
                self.check().await?;
                match (event, self.backups[at].clone()) {
                    ("restore", Some(arn)) => world.restore(at, &arn).await,
                    ("restore", None) => {}
                    _ => {
                        world.roll_back(at, self.snapshots[at].take().unwrap()).await;
                        self.backups[at] = None;
                    }
                }
                self.kept = self.union().await;
            }
            _ => {}
        }
        Ok(())
    }

    /// Whether all Regions list each other, so that no removal is on its way, and `at` has admitted them.
    async fn is_listed_by_all(&self, at: usize) -> bool {
        let (_, table) = self.world.table(at).await.unwrap();
        table.row.global().unwrap().replicas().all(|(_, member)| member.incarnation > 0)
            && self.world.statuses().await.iter().all(|status| status.replicas.len() == 2)
    }

    /// Does once what the statuses say, to get an active replica in each Region.
    async fn repair(&self) {
        let (world, statuses) = (&self.world, self.world.statuses().await);
        let regions = Vec::from(NAMES.map(str::to_owned));
        let mut reference =
            statuses.iter().position(|status| status.state == LocalReplicaState::Replicating);
        let is_leaving = statuses.iter().any(|status| status.state == LocalReplicaState::Leaving);
        for (at, status) in statuses.iter().enumerate() {
            let problems =
                Vec::from_iter(status.replicas.iter().filter_map(|link| link.problem.as_ref()));
            let is_asked = problems.iter().any(|problem| {
                problem.starts_with(&format!("the table in {} was restored", NAMES[at]))
            });
            let regions = regions.clone();
            let change = match status.state {
                LocalReplicaState::Unknown => {
                    if let Some(source) = reference {
                        self.create(source, at).await;
                    }
                    continue;
                }
                LocalReplicaState::Leaving | LocalReplicaState::Copying => continue,
                _ if reference.is_none() && !is_leaving => {
                    reference = Some(at);
                    ReplicationChange::Rejoin { regions, keep_items: true }
                }
                LocalReplicaState::Outdated | LocalReplicaState::Detached => {
                    ReplicationChange::Rejoin { regions, keep_items: false }
                }
                _ if is_asked => ReplicationChange::Rejoin { regions, keep_items: false },
                _ => ReplicationChange::Join { regions, merge: false },
            };
            drop(world.node(at).await.global.change_replication(TABLE, change).await);
        }
    }

    /// Joins an empty table in `at` with the one in `source`.
    async fn create(&self, source: usize, at: usize) {
        if self.world.table(at).await.is_some() {
            return;
        }
        self.world.create_table(at).await;
        if self.world.table(source).await.is_some_and(|(_, table)| table.row.ttl.is_some()) {
            self.world.set_ttl(at, true).await;
        }
        self.world.join(at, true).await;
    }

    async fn converge(&self) -> Outcome {
        self.world.heal();
        *self.world.network.lock() = Network::new(50, None);
        for _ in 0..12 {
            self.repair().await;
            sleep(8 * SECOND).await;
            let all =
                [self.world.items(0).await, self.world.items(1).await, self.world.items(2).await];
            if self.world.are_active().await
                && all.iter().all(|items| items.is_some() && *items == all[0])
            {
                return self.check().await;
            }
        }
        Err(format!("no convergence: {:#?}", self.world.statuses().await))
    }
}

fn run(seed: u64, events: u32) -> Outcome {
    simulate(async {
        let world = World::start(seed, &[0, 0, 0]).await;
        for at in world.all() {
            world.create_table(at).await;
            world.set_ttl(at, true).await;
            world.join(at, false).await;
        }
        world.await_active().await;
        let mut history = History {
            world: Arc::clone(&world),
            random: SeededRandom::new(seed),
            next_key: 0,
            kept: BTreeSet::new(),
            released: BTreeSet::new(),
            backups: Default::default(),
            snapshots: Default::default(),
            events: Vec::new(),
        };
        let outcome = async {
            for _ in 0..events {
                history.disturb().await;
                history.write().await;
                history.administer().await?;
                sleep(history.draw(&[0, 1, 3, 15]) * SECOND).await;
            }
            history.converge().await
        };
        let outcome = outcome.await;
        world.stop().await;
        outcome.map_err(|problem| format!("{problem} after {:#?}", history.events))
    })
}

#[test]
fn no_item_disappears_when_replicas_come_and_go_in_any_order() {
    for seed in seeds(1..2, 13) {
        println!("seed {seed}");
        run(seed, 14).unwrap_or_else(|problem| panic!("seed {seed}: {problem}"));
    }
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn an_expiry_by_a_wrong_clock_that_spreads_is_caught() {
    faults::set(Some(Fault::ExpiriesTrusted));
    assert_caught(2, 1..12, |seed| run(seed, 8).is_err_and(|problem| problem.contains("are lost")));
    faults::set(None);
}
