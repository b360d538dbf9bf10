//! The second half of invariant 9: a node serves from a volume only if the volume is not older than its peers know it to be.
//!
//! Source: ARCHITECTURE.md, "Invariants". No stronger form holds: if every peer that knew a later state is down, nothing tells a
//! snapshot of a block device from a crash.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use stator_admin_api::{ChooseStateRequest, ClusterStatus, NodeState, Rollback};
use stator_catalog::Table;
use stator_core::options::Upkeep;
use stator_database::Database;
use stator_formats::FormatLevel;
use stator_replication::{GroupId, NodeId, PieceStart, Sight};
use tokio::time::{Instant, sleep};

use stator_harness::{Guarding, Surroundings, TestNodes, simulate, write};

const ALL: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
const ONE: NodeId = ALL[0];
const TWO: NodeId = ALL[1];
const THREE: NodeId = ALL[2];
/// Long enough for elections, and for versions to spread and be saved.
const A_WHILE: Duration = Duration::from_secs(4);

struct World {
    nodes: TestNodes,
    table: Arc<Table>,
}

impl World {
    /// Three nodes with the items 0 to 9.
    async fn begin(guarding: Guarding) -> Self {
        let surroundings =
            Surroundings { guarding, clocks_differ: false, ..Surroundings::default() };
        let nodes =
            TestNodes::start_in(surroundings, FormatLevel::RESHAPES, 1, Upkeep::default()).await;
        let world = Self { table: nodes.create_table("orders").await, nodes };
        world.put(ONE, 0..10).await;
        world
    }

    fn node(&self, id: NodeId) -> Arc<Database> {
        self.nodes.running().into_iter().find(|node| node.cluster.node_id() == id).unwrap()
    }

    async fn put(&self, through: NodeId, items: Range<u32>) {
        for item in items {
            let put = write(&self.table, &item.to_string(), Some(&[]));
            self.node(through).items.write(&put, Instant::now() + A_WHILE * 4).await.unwrap();
        }
        sleep(A_WHILE / 2).await;
    }

    /// Which of the items 0 to 29 a node finds. `None` if it does not answer.
    async fn read(&self, through: NodeId, is_consistent: bool) -> Option<Vec<u32>> {
        let mut found = Vec::new();
        for item in 0..30 {
            let (key, node) = (write(&self.table, &item.to_string(), None).key, self.node(through));
            let stored = node
                .items
                .get(&self.table, &key, is_consistent, Instant::now() + A_WHILE)
                .await
                .ok()?;
            found.extend(stored.map(|_| item));
        }
        Some(found)
    }

    async fn start(&self, nodes: &[NodeId]) {
        for node in nodes {
            self.nodes.restart(*node).await;
        }
        sleep(A_WHILE).await;
    }

    fn rollbacks(&self) -> Vec<Option<Rollback>> {
        self.nodes.running().iter().map(|node| node.status.node_status().rollback).collect()
    }

    /// Restarts the nodes that ask for it until the cluster is healthy. Then each replica must have exactly `items`.
    async fn recovers_with(self, items: impl Iterator<Item = u32>) -> ClusterStatus {
        let (deadline, items) = (Instant::now() + A_WHILE * 15, items.collect());
        let status = loop {
            sleep(Duration::from_millis(300)).await;
            for node in self.nodes.running() {
                self.nodes.restart_if_asked(&node).await;
            }
            let status = self.nodes.running()[0].cluster.cluster_status().await;
            if status.under_replicated_groups == 0
                && status.nodes.iter().all(|node| node.state == NodeState::Ready)
            {
                break status;
            }
            assert!(Instant::now() < deadline, "{status:?}");
        };
        sleep(A_WHILE / 2).await;
        assert_eq!(self.rollbacks(), [None; 3]);
        for node in self.nodes.running() {
            self.put(node.cluster.node_id(), 99..100).await;
            for is_consistent in [true, false] {
                assert_eq!(
                    self.read(node.cluster.node_id(), is_consistent).await.as_ref(),
                    Some(&items)
                );
            }
        }
        self.nodes.stop().await;
        status
    }

    async fn choose(&self, node: Option<&str>, discard: bool) -> Result<Vec<String>, String> {
        let request = ChooseStateRequest { node: node.map(str::to_owned), discard };
        let chosen = self.node(TWO).rollbacks.choose_state(&request).await;
        chosen.map(|chosen| chosen.discarded).map_err(|refused| refused.to_string())
    }
}

fn ids(status: &ClusterStatus) -> Vec<u64> {
    status.nodes.iter().map(|node| node.node_id).collect()
}

/// Node 2 has heard of a later state of node 3, but lacks the items 15 to 19. It restarts beside the old volume of node 3.
async fn a_lagging_witness_and_an_old_volume(guarding: Guarding) -> World {
    let world = World::begin(guarding).await;
    let snapshot = world.nodes.snapshot(THREE);
    world.put(ONE, 10..15).await;
    world.nodes.crash(&[TWO]).await;
    world.put(ONE, 15..20).await;
    world.nodes.crash(&[ONE]).await;
    world.nodes.roll_back(snapshot).await;
    world.start(&[TWO, THREE]).await;
    world
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_peer_that_has_restarted_keeps_an_old_volume_out_until_it_is_refilled() {
    simulate(async {
        let world = a_lagging_witness_and_an_old_volume(Guarding::On).await;
        assert_eq!(world.rollbacks(), [None, Some(Rollback::Outdated)]);
        assert_eq!((world.read(TWO, true).await, world.read(THREE, false).await), (None, None));
        let status = world.node(TWO).cluster.cluster_status().await;
        assert_eq!((status.leaderless_groups, status.needs_state_choice), (4, false));
        assert!(world.nodes.restart_if_asked(&world.node(THREE)).await.is_none());
        world.start(&[ONE]).await;
        assert_eq!(ids(&world.recovers_with(0..20).await), [1, 2, 4]);
    });
}

/// The refill waits for the peers' scrubs, and these ask every voter about every piece.
#[test]
fn an_old_volume_does_not_keep_a_scrub_waiting() {
    simulate(async {
        let world = a_lagging_witness_and_an_old_volume(Guarding::On).await;
        let replica = world.node(THREE).cluster.replication.group(GroupId::META).unwrap();
        let deadline = Instant::now() + Duration::from_secs(1);
        let sight = replica.piece_at(u64::MAX, PieceStart::default(), deadline).now_or_never();
        assert_eq!(sight.map(Result::unwrap), Some(Sight::Missed));
        drop(replica);
        world.nodes.stop().await;
    });
}

#[test]
fn a_peer_that_forgets_what_it_knew_is_caught() {
    simulate(async {
        let world = a_lagging_witness_and_an_old_volume(Guarding::Forgetful).await;
        assert_eq!(
            world.read(TWO, true).await,
            Some((0..15).collect()),
            "acknowledged items are missing"
        );
        world.nodes.stop().await;
    });
}

/// The snapshots of the nodes have 10, 15 and 20 items. After the choice, only the two older ones run.
async fn a_choice_and_a_crash_of_the_newest_node() -> World {
    let world = World::begin(Guarding::On).await;
    assert!(world.choose(None, true).await.unwrap_err().contains("nothing to choose"));
    let mut snapshots = Vec::new();
    for (node, items) in [(ONE, 10..15), (TWO, 15..20), (THREE, 20..30)] {
        snapshots.push(world.nodes.snapshot(node));
        world.put(ONE, items).await;
    }
    world.nodes.crash(&ALL).await;
    for snapshot in snapshots {
        world.nodes.roll_back(snapshot).await;
    }
    world.start(&[ONE, TWO]).await;
    assert!(world.choose(None, false).await.unwrap_err().contains("No answer from node-3"));
    world.start(&[THREE]).await;
    sleep(A_WHILE * 2).await;
    assert_eq!(world.rollbacks(), [Some(Rollback::Outdated), Some(Rollback::Outdated), None]);
    for node in world.nodes.running() {
        assert!(node.cluster.cluster_status().await.needs_state_choice);
        assert!(world.nodes.restart_if_asked(&node).await.is_none());
    }
    assert_eq!(world.choose(None, false).await, Ok(Vec::new()));
    // The two older volumes are a majority, and must not elect one of them.
    sleep(A_WHILE / 4).await;
    world.nodes.crash(&ALL).await;
    world.start(&[ONE, TWO]).await;
    assert_eq!(world.read(ONE, true).await, None);
    world
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn snapshots_of_all_volumes_erase_nothing_and_continue_from_the_newest() {
    simulate(async {
        let world = a_choice_and_a_crash_of_the_newest_node().await;
        world.start(&[THREE]).await;
        assert_eq!(ids(&world.recovers_with(0..20).await), [1, 2, 3]);
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_cluster_that_loses_the_chosen_state_says_so_and_can_choose_again() {
    simulate(async {
        let world = a_choice_and_a_crash_of_the_newest_node().await;
        assert!(world.node(TWO).status.node_status().lacks_chosen_state);
        assert!(world.choose(None, false).await.unwrap_err().contains("--discard"));
        assert_eq!(world.choose(None, true).await.unwrap(), ["node-3"]);
        world.start(&[THREE]).await;
        let status = world.recovers_with(0..15).await;
        assert!(status.nodes.iter().all(|node| !node.lacks_chosen_state));
    });
}

/// Only node 1 has the items 10 to 19, and only it knows that node 3 had them. The others serve without it, and get 20 to 29.
async fn two_histories() -> World {
    let world = World::begin(Guarding::On).await;
    world.nodes.crash(&[TWO]).await;
    let snapshot = world.nodes.snapshot(THREE);
    world.put(ONE, 10..20).await;
    world.nodes.crash(&[ONE]).await;
    world.nodes.roll_back(snapshot).await;
    world.start(&[TWO, THREE]).await;
    world.put(TWO, 20..30).await;
    world.start(&[ONE]).await;
    assert_eq!(world.rollbacks(), [Some(Rollback::Diverged); 3]);
    assert_eq!(world.read(TWO, true).await, None);
    assert!(
        world
            .choose(None, true)
            .await
            .unwrap_err()
            .contains("that of node-1, and that of node-2, node-3")
    );
    assert!(world.choose(Some("node-1"), false).await.unwrap_err().contains("--discard"));
    world
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn the_only_witness_returns_and_its_history_is_chosen() {
    simulate(async {
        let world = two_histories().await;
        assert_eq!(world.choose(Some("node-1"), true).await.unwrap(), ["node-2", "node-3"]);
        world.recovers_with(0..20).await;
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_node_that_misses_the_choice_of_the_other_history_is_refilled() {
    simulate(async {
        let world = two_histories().await;
        world.nodes.crash(&[ONE]).await;
        assert_eq!(world.choose(Some("node-3"), true).await.unwrap(), ["node-1"]);
        world.start(&[ONE]).await;
        assert_eq!(ids(&world.recovers_with((0..10).chain(20..30)).await), [4, 2, 3]);
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_leader_finds_a_rollback_between_two_versions() {
    simulate(async {
        let world = World::begin(Guarding::On).await;
        world.node(THREE).health.drain_leaders().await;
        let mut items = 10;
        // A version may be published just after the write. Each attempt is at another point of that interval.
        let snapshot = loop {
            sleep(A_WHILE + Duration::from_millis(70)).await;
            let snapshot = world.nodes.snapshot(THREE);
            let put = write(&world.table, &items.to_string(), Some(&[]));
            world.node(ONE).items.write(&put, Instant::now() + A_WHILE).await.unwrap();
            sleep(Duration::from_millis(30)).await;
            items += 1;
            if !world.nodes.has_seen_past(THREE, &snapshot) {
                break snapshot;
            }
            assert!(items < 30, "no write falls between two versions");
        };
        world.nodes.roll_back(snapshot).await;
        world.nodes.restart(THREE).await;
        world.nodes.eventually("found", || world.rollbacks()[2] == Some(Rollback::Outdated)).await;
        world.recovers_with(0..items).await;
    });
}

#[test]
fn a_node_behind_its_gate_names_the_cause() {
    simulate(async {
        let world = World::begin(Guarding::On).await;
        let node = world.node(THREE);
        node.rollbacks.guard.get().unwrap().gate().close();
        world.nodes.crash(&[ONE, TWO]).await;
        let key = write(&world.table, "0", None).key;
        let read = node.items.get(&world.table, &key, true, Instant::now() + A_WHILE).await;
        let error = read.unwrap_err().to_string();
        assert!(error.contains("a volume may be outdated"), "{error}");
        world.nodes.stop().await;
    });
}

#[test]
fn a_replica_that_does_not_advance_is_behind_although_its_node_answers() {
    simulate(async {
        let world = World::begin(Guarding::On).await;
        world.node(THREE).rollbacks.guard.get().unwrap().gate().close();
        sleep(A_WHILE * 2).await;
        let status = world.node(ONE).cluster.cluster_status().await;
        assert_eq!(
            (status.under_replicated_groups, status.leaderless_groups),
            (4, 0),
            "{status:#?}"
        );
        world.nodes.stop().await;
    });
}

#[test]
fn a_late_request_of_choose_state_pauses_no_node() {
    simulate(async {
        let world = World::begin(Guarding::On).await;
        let node = world.node(ONE);
        let pause = async |expires| {
            let stamp = serde_json::json!({"expires": expires, "call": 1, "attempt": 0});
            let survey = serde_json::json!({"Survey": {"pause_for": 1, "stamp": stamp}});
            let question = format!(r#"{{"cluster_id": 7, "question": {survey}}}"#);
            node.rollbacks.answer_about_volumes(&question).await;
            node.status.node_status().rollback
        };
        let long_ago = node.cluster.reach.stamps.reading();
        sleep(A_WHILE).await;
        assert_eq!(pause(long_ago).await, None);
        assert_eq!(pause(node.cluster.reach.stamps.reading()).await, Some(Rollback::Paused));
        world.nodes.stop().await;
    });
}
