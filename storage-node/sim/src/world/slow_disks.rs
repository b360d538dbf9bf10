//! Invariant 12 on disks whose syncs take a second.

use stator_kit::testing::assert_caught;
use stator_replication::planted::{self, Bug};
use tokio::time::{Instant, sleep};

use super::liveness::SERVES_AFTER;
use super::{NAMES, Outcome, SECOND, World, seeds};
use stator_harness::{GROUPS, simulate};

const SYNC_MILLIS: u64 = 1_000;

impl World {
    /// Writes through `name` for `seconds`, so that the disks have something to sync.
    async fn keep_busy(&self, name: &str, seconds: u32) {
        let (node, until) = (self.node(name), Instant::now() + SECOND * seconds);
        let client = async |_: u32| {
            while Instant::now() < until {
                drop(self.put(&node, 100).await);
                sleep(SECOND / 2).await;
            }
        };
        drop(tokio::time::timeout_at(until, futures::future::join_all((0..3).map(&client))).await);
    }

    /// Returns the sum of the terms of all groups, as `name` knows them.
    fn terms(&self, name: &str) -> u64 {
        let groups = self.node(name).cluster.groups.all();
        groups.values().map(|local| local.replica.status().term).sum()
    }
}

/// The bits of the seed choose: all disks are slow or only one, and the first node dies or hands its groups over.
async fn history(seed: u64) -> Outcome {
    let world = World::begin(seed).await;
    let slow = if seed & 1 == 0 { &NAMES[2..] } else { &NAMES[..] };
    slow.iter().for_each(|name| world.set_disk(name, SYNC_MILLIS));
    world.keep_busy(NAMES[1], world.draw(&[0, 2, 10])).await;
    if seed & 2 == 0 {
        world.stop_node(NAMES[0]).await;
    } else {
        world.node(NAMES[0]).health.drain_leaders().await;
    }
    world.keep_busy(NAMES[1], SERVES_AFTER.as_secs().try_into().unwrap()).await;
    let checked = async {
        let before = world.terms(NAMES[1]);
        world.serves(&NAMES[1..]).await?;
        match world.terms(NAMES[1]) - before {
            0 => world.is_whole().await,
            elections => Err(format!("{elections} further elections")),
        }
    };
    let outcome = checked.await;
    world.nodes.stop().await;
    outcome
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_majority_with_slow_disks_serves() {
    let failed = seeds(4).filter_map(|seed| Some((seed, simulate(history(seed)).err()?)));
    let failed = Vec::from_iter(failed);
    assert!(failed.is_empty(), "{failed:#?}");
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn fixed_timers_are_caught() {
    planted::set(Some(Bug::FixedElectionTimers));
    assert_caught(3, 0..8, |seed| simulate(history(seed)).is_err());
}

/// Returns the number of elections while all disks are slow and busy.
async fn elections_without_a_fault() -> u64 {
    let world = World::begin(1).await;
    let before = world.terms(NAMES[0]);
    NAMES.iter().for_each(|name| world.set_disk(name, SYNC_MILLIS));
    world.keep_busy(NAMES[0], 30).await;
    let elections = world.terms(NAMES[0]) - before;
    world.nodes.stop().await;
    elections
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn busy_leaders_keep_their_groups_when_all_disks_become_slow() {
    assert_eq!(simulate(elections_without_a_fault()), 0);
}

/// The time is simulated, so it depends only on the seed.
#[test]
#[ignore = "cargo xtask test --extended"]
fn a_slow_minority_does_not_delay_a_failover() {
    simulate(async {
        let world = World::begin(1).await;
        let failover = async |name: &str, group| {
            let began = Instant::now();
            world.stop_node(name).await;
            world.nodes.eventually("led", || world.nodes.leader_of(group).is_some()).await;
            began.elapsed()
        };
        assert!(failover(NAMES[0], GROUPS[0]).await < SECOND * 3 / 2);
        world.start_node(NAMES[0]).await;
        sleep(SERVES_AFTER).await;
        // The leader's disk hangs just before its node dies.
        world.set_disk(NAMES[1], 60 * SYNC_MILLIS);
        world.keep_busy(NAMES[0], 2).await;
        assert!(failover(NAMES[1], GROUPS[1]).await < SECOND * 3 / 2);
        world.nodes.stop().await;
    });
}
