//! Invariant 12: a connected majority serves, and every connected replica catches up.
//!
//! As in TigerBeetle's liveness mode, a time of arbitrary faults comes first. Then two nodes get a network that the manual supports,
//! and the third keeps its fault for good.

use std::time::Duration;

use futures::future::{join, join_all};
use stator_admin_api::{Action, NodeCause};
use stator_kit::testing::assert_caught;
use stator_replication::planted::{self, Bug};
use stator_reshape::plan::Shape;
use tokio::time::sleep;

use super::{NAMES, Outcome, SECOND, World, seeds};
use stator_harness::{Network, assert_repeats, simulate};

/// After the last change of the world, requests succeed again within this time (docs/explanation/guarantees.md).
pub(super) const SERVES_AFTER: Duration = Duration::from_secs(30);
const ITEM_BYTES: usize = 100_000;

impl World {
    /// Writes `megabytes` while the node `name` is stopped.
    async fn leave_behind(&self, name: &str, megabytes: u32) {
        self.stop_node(name).await;
        sleep(SECOND * 3).await;
        let other = self.nodes.any_node().await;
        for _ in 0..megabytes * 10 {
            self.put(&other, ITEM_BYTES).await.unwrap();
        }
    }

    pub(super) fn set_disk(&self, name: &str, millis: u64) {
        self.node(name)
            .cluster
            .replication
            .sync_times()
            .simulate_delay(Duration::from_millis(millis));
    }

    fn draw_network(&self) -> Network {
        let fault = self.draw(&[0, 0, 0, 1, 2, 3]);
        Network {
            drops_incoming_calls: fault == 1,
            drops_outgoing_calls: fault == 2,
            drops_incoming_answers: fault == 3,
            ..Network::new(
                self.draw(&[0, 200, 600, 1_000]),
                self.draw(&[None, Some(20), Some(2), Some(1)]),
            )
        }
    }
}

async fn history(seed: u64) -> Outcome {
    let world = World::begin(seed).await;
    let victim = world.draw(&NAMES);
    let majority: Vec<&str> = NAMES.into_iter().filter(|name| *name != victim).collect();
    let megabytes = world.draw(&[0, 2, 4]);
    world.leave_behind(victim, megabytes).await;
    world.nodes.set_network(victim, Network::new(0, Some(1)));
    world.start_node(victim).await;
    for _ in 0..world.draw(&[0, 2, 4]) {
        NAMES.iter().for_each(|name| world.nodes.set_network(name, world.draw_network()));
        drop(world.put(&*world.nodes.any_node().await, 100).await);
        sleep(SECOND * world.draw(&[1, 3, 7])).await;
    }

    let supported =
        Network::new(world.draw(&[0, 0, 130, 500]), world.draw(&[None, Some(20), Some(2)]));
    let (network, disk_millis) = (world.draw_network(), world.draw(&[0, 0, 300]));
    world.set_networks(supported);
    world.nodes.set_network(victim, network);
    world.set_disk(victim, disk_millis);
    sleep(SERVES_AFTER).await;
    let checked = async {
        world.serves(&majority).await?;
        if network.is_connected() {
            // At one megabit, a megabyte takes eight seconds.
            world.catches_up(majority[0], SECOND * (60 + 16 * megabytes)).await?;
        }
        world.set_networks(Network::default());
        sleep(SECOND * 5).await;
        world.is_whole().await
    };
    let outcome = checked.await;
    world.nodes.stop().await;
    outcome.map_err(|problem| {
        format!("{problem}; the majority has {supported:?}, and {victim} {network:?}")
    })
}

#[test]
fn a_connected_majority_serves_in_every_world() {
    let failed = seeds(4).filter_map(|seed| Some((seed, simulate(history(seed)).err()?)));
    let failed = Vec::from_iter(failed);
    assert!(failed.is_empty(), "{failed:#?}");
}

/// In this world the leader hears no answers, and its followers are 500 ms apart.
#[test]
#[ignore = "cargo xtask test --extended"]
fn a_deaf_leader_is_replaced_on_the_slowest_network() {
    simulate(async {
        let world = World::begin(1).await;
        world.set_networks(Network::new(500, None));
        sleep(SECOND * 10).await;
        world.nodes.set_network(
            NAMES[2],
            Network { drops_incoming_answers: true, ..Network::new(200, None) },
        );
        sleep(SERVES_AFTER).await;
        world.serves(&NAMES[..2]).await.unwrap();
        world.nodes.stop().await;
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_slow_world_depends_only_on_its_seed() {
    assert_repeats(|| simulate(history(1)));
}

fn is_caught(bug: Bug, seed: u64) -> bool {
    planted::set(Some(bug));
    simulate(history(seed)).is_err()
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_leader_that_drops_late_answers_is_caught() {
    assert_caught(0, 0..20, |seed| is_caught(Bug::LateAnswersDropped, seed));
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_fixed_deadline_for_appends_is_caught() {
    assert_caught(3, 0..20, |seed| is_caught(Bug::FixedDeadline, seed));
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn all_nodes_serve_on_the_slowest_supported_network_and_survive_a_kill() {
    simulate(async {
        let world = World::begin(1).await;
        world.set_networks(Network::new(500, Some(2)));
        sleep(SECOND * 5).await;
        world.serves(&NAMES).await.unwrap();
        assert_eq!(world.problems(&world.node(NAMES[0])).await, []);
        world.stop_node(NAMES[0]).await;
        sleep(SECOND * 8).await;
        world.serves(&NAMES[1..]).await.unwrap();
        world.nodes.stop().await;
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_far_node_lets_the_near_ones_lead() {
    simulate(async {
        let world = World::begin(1).await;
        world.nodes.set_network(NAMES[2], Network::new(1_000, None));
        sleep(SERVES_AFTER).await;
        let far = world.node(NAMES[2]);
        assert!(far.cluster.groups.all().values().all(|local| !local.replica.leads()));
        world.serves(&NAMES).await.unwrap();
        world.nodes.stop().await;
    });
}

#[test]
fn only_a_write_without_an_answer_has_an_unknown_outcome() {
    simulate(async {
        let world = World::begin(1).await;
        let node = world.node(NAMES[0]);
        let mut keys = Vec::new();
        for _ in 0..10 {
            keys.push(world.put(&node, 1).await.unwrap());
        }
        world.set_networks(Network { drops_incoming_answers: true, ..Network::default() });
        let reads = join_all(keys.iter().map(|key| world.has(&node, key)));
        let (reads, writes) = join(reads, join_all(keys.iter().map(|_| world.put(&node, 1)))).await;
        let (reads, writes) = (format!("{reads:?}"), format!("{writes:?}"));
        assert!(writes.contains("its outcome is unknown"), "{writes}");
        assert!(reads.contains("The read timed out") && !reads.contains("unknown"), "{reads}");
        world.nodes.stop().await;
    });
}

#[test]
fn a_leader_whose_answers_are_lost_gives_up() {
    simulate(async {
        let world = World::begin(1).await;
        world
            .nodes
            .set_network(NAMES[2], Network { drops_incoming_answers: true, ..Network::default() });
        sleep(SECOND * 6).await;
        world.serves(&NAMES[..2]).await.unwrap();
        world.nodes.stop().await;
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_backlog_crosses_a_thin_network_at_nearly_its_speed() {
    simulate(async {
        let world = World::begin(1).await;
        world.leave_behind(NAMES[2], 10).await;
        world.nodes.set_network(NAMES[2], Network::new(500, Some(2)));
        world.start_node(NAMES[2]).await;
        // Ten megabytes need 40 seconds.
        world.catches_up(NAMES[0], SECOND * 70).await.unwrap();
        world.nodes.stop().await;
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_preferred_node_that_lacks_few_but_large_entries_gets_no_leadership() {
    let longest_write = async || {
        let world = World::begin(1).await;
        world.leave_behind(NAMES[2], 10).await;
        world.nodes.set_network(NAMES[2], Network::new(0, Some(1)));
        world.start_node(NAMES[2]).await;
        let (node, mut longest) = (world.node(NAMES[0]), Duration::ZERO);
        for round in 1..400 {
            // A node that has just started does not ask before it has caught up. One that falls behind later does.
            if round % 100 == 0 {
                let (state, to) =
                    (node.cluster.catalog.current(), world.node(NAMES[2]).cluster.node_id());
                let preferred = state.groups.values().filter(|row| row.voters[0] == to);
                let others = [world.node(NAMES[0]), world.node(NAMES[1])];
                futures::future::join_all(preferred.flat_map(|row| {
                    others.iter().map(move |other| other.health.yield_leader(row.group_id, to))
                }))
                .await;
            }
            let began = tokio::time::Instant::now();
            let is_written = world.put(&node, 1).await.is_ok();
            longest = longest.max(if is_written { began.elapsed() } else { Duration::MAX });
            sleep(SECOND / 20).await;
        }
        world.nodes.stop().await;
        longest
    };
    assert!(simulate(longest_write()) < SECOND / 4);
    planted::set(Some(Bug::EarlyHandover));
    assert!(simulate(longest_write()) >= SECOND / 4, "the planted bug is not caught");
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_partition_moves_on_the_slowest_supported_network() {
    simulate(async {
        let world = World::begin(1).await;
        for _ in 0..60 {
            world.put(&world.node(NAMES[0]), ITEM_BYTES).await.unwrap();
        }
        world.set_networks(Network::new(500, Some(2)));
        sleep(SECOND * 5).await;
        let (rows, node) = (&world.table.row.partitions, world.node(NAMES[0]));
        world.nodes.begin_reshape("orders", 0, Shape::Move(rows[1].group_id)).await;
        for seconds in 0.. {
            sleep(SECOND).await;
            if world.nodes.rests("orders") {
                break;
            }
            assert!(seconds < 180, "the move does not end");
        }
        let moved = node.cluster.catalog.table("orders").unwrap();
        assert_eq!(moved.row.partitions[0].group_id, rows[1].group_id);
        world.set_networks(Network::default());
        world.is_whole().await.unwrap();
        world.nodes.stop().await;
    });
}

#[test]
fn after_a_cut_of_all_links_every_node_may_lead() {
    simulate(async {
        let world = World::begin(1).await;
        world.set_networks(Network { drops_incoming_calls: true, ..Network::default() });
        sleep(SECOND * 6).await;
        world.set_networks(Network::default());
        sleep(SECOND * 8).await;
        assert_eq!(world.problems(&world.node(NAMES[0])).await, []);
        world
            .nodes
            .set_network(NAMES[0], Network { drops_incoming_calls: true, ..Network::default() });
        sleep(SECOND * 5).await;
        world.serves(&NAMES[1..]).await.unwrap();
        world.nodes.stop().await;
    });
}

#[test]
fn a_node_that_cannot_call_out_says_so_and_is_not_ready() {
    simulate(async {
        let world = World::begin(1).await;
        world
            .nodes
            .set_network(NAMES[2], Network { drops_outgoing_calls: true, ..Network::default() });
        sleep(SECOND * 12).await;
        let cut_off = world.node(NAMES[2]);
        let obstacle = cut_off.status.obstacle().unwrap();
        assert_eq!(
            (obstacle.cause, obstacle.extent),
            (NodeCause::CutOff, stator_core::obstacle::Extent::Whole)
        );
        for asked in [cut_off, world.node(NAMES[0])] {
            let first = world.problems(&asked).await.remove(0);
            assert_eq!(first.action, Action::RepairNetwork, "{first:?}");
            assert!(first.what.starts_with(NAMES[2]), "{first:?}");
        }
        world.nodes.stop().await;
    });
}
