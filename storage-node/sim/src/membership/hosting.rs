//! A group moves from node to node while clients write.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use stator_catalog::rows::{ClusterRow, GroupRow};
use stator_catalog::{CatalogState, Table};
use stator_core::options::Upkeep;
use stator_core::routing::REQUEST_TIMEOUT;
use stator_formats::FormatLevel;
use stator_membership::hosting::{Move, moves};
use stator_replication::{GroupId, NodeId};
use tokio::time::{Instant, sleep};

use stator_harness::{GROUPS, Surroundings, TestNodes, simulate, write};

const SOON: Duration = Duration::from_secs(30);
/// Items that every replica has before the group moves.
const OLD_ITEMS: u32 = 30;

#[test]
fn only_what_the_catalog_wants_stays_here() {
    let row =
        |group_id, voters: &[NodeId]| (group_id, GroupRow { group_id, voters: voters.to_vec() });
    let groups = [
        row(GroupId(0), &[NodeId(1), NodeId(2), NodeId(3)]),
        row(GroupId(1), &[NodeId(1), NodeId(2), NodeId(9)]),
        row(GroupId(2), &[NodeId(1), NodeId(2), NodeId(3)]),
        row(GroupId(3), &[NodeId(9)]),
    ];
    let cluster = ClusterRow {
        cluster_id: 1,
        region: String::new(),
        account_id: String::new(),
        created_millis: 1,
    };
    let state = CatalogState {
        cluster: Some(Arc::new(cluster)),
        groups: Arc::new(groups.into()),
        ..CatalogState::default()
    };
    let check = |open: &[u32], remains: &[u32], expected: &[(u32, Move)]| {
        let open: BTreeSet<GroupId> = open.iter().copied().map(GroupId).collect();
        let held = open.iter().copied().chain(remains.iter().copied().map(GroupId)).collect();
        let expected = expected.iter().map(|(group, next)| (GroupId(*group), *next));
        assert_eq!(moves(&state, NodeId(9), &open, &held), expected.collect());
    };
    check(&[0, 1, 3], &[], &[]);
    check(&[0, 1], &[], &[(3, Move::Open)]);
    check(&[0, 1, 2, 3], &[], &[(2, Move::Close)]);
    check(&[0, 1, 3], &[2], &[(2, Move::Close)]);
    // What is left of the earlier replica goes first.
    check(&[0, 1], &[3], &[(3, Move::Open)]);
    // Before the catalog has arrived, nothing is known to be unwanted.
    let held = BTreeSet::from([GroupId(1)]);
    assert!(moves(&CatalogState::default(), NodeId(9), &held, &held).is_empty());
}

/// Writes a new item through every node in turn, and reads an old one there, until `until`. Returns how many items there are.
async fn use_table(nodes: &TestNodes, table: &Arc<Table>, first: u32, until: &Cell<bool>) -> u32 {
    let mut next = first;
    while !until.get() {
        for (at, node) in nodes.nodes.iter().enumerate() {
            let item = write(table, &format!("k{next}"), Some(&[("v", "1")]));
            node.items.write(&item, Instant::now() + REQUEST_TIMEOUT).await.unwrap();
            next += 1;
            check_item(nodes, table, next % OLD_ITEMS, at, next.is_multiple_of(3)).await;
        }
    }
    next
}

async fn check_item(nodes: &TestNodes, table: &Arc<Table>, number: u32, at: usize, strongly: bool) {
    let item = write(table, &format!("k{number}"), None);
    let read =
        nodes.nodes[at].items.get(table, &item.key, strongly, Instant::now() + REQUEST_TIMEOUT);
    assert!(read.await.unwrap().is_some(), "no k{number} at node {}, strongly: {strongly}", at + 1);
}

/// Waits until the node `from` has nothing left of `group`, and the node `to` has everything.
async fn wait_moved(nodes: &TestNodes, group: GroupId, from: usize, to: usize) {
    let is_moved = || {
        let local = nodes.nodes[to].cluster.groups.get(group);
        let is_there =
            local.is_some_and(|local| local.replica.is_voter() && local.replica.is_readable());
        is_there && !nodes.nodes[from].cluster.replication.held_groups().contains(&group)
    };
    nodes.eventually("moved", is_moved).await;
}

async fn start(seed: u64) -> TestNodes {
    let surroundings = Surroundings { has_spare: true, ..Surroundings::default() };
    // At this level, only the test assigns voters (`rooms/membership/src/placement.rs`).
    TestNodes::start_in(surroundings, FormatLevel::FIRST, seed, Upkeep::default()).await
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_group_moves_to_another_node_and_back_while_clients_write() {
    simulate(async {
        let nodes = start(11).await;
        let table = nodes.create_table("orders").await;
        let [group, ..] = GROUPS;
        assert!(nodes.nodes[3].cluster.groups.get(group).is_none());

        let mut written = 0;
        while written < OLD_ITEMS {
            let item = write(&table, &format!("k{written}"), Some(&[("v", "1")]));
            nodes.nodes[0].items.write(&item, Instant::now() + SOON).await.unwrap();
            written += 1;
        }
        // Until every replica has them.
        sleep(Duration::from_secs(1)).await;
        for (voters, from, to) in [([1, 2, 4], 2, 3), ([1, 2, 3], 3, 2)] {
            let is_moved = Cell::new(false);
            let moving = async {
                nodes.assign(group, &voters.map(NodeId)).await;
                let asked = &nodes.nodes[0];
                asked.cluster.barrier(Instant::now() + SOON).await.unwrap();
                let status = asked.cluster.cluster_status().await;
                assert_eq!(status.under_replicated_groups, 1, "a copy is still missing");
                wait_moved(&nodes, group, from, to).await;
                // For requests that begin when everything has settled.
                sleep(Duration::from_secs(2)).await;
                is_moved.set(true);
            };
            let writing = use_table(&nodes, &table, written, &is_moved);
            (written, ()) = futures::future::join(writing, moving).await;
            assert!(nodes.nodes[from].cluster.groups.get(group).is_none());

            // The new replica has everything, and answers for itself. The node without one asks others.
            for at in [from, to] {
                for number in 0..written {
                    check_item(&nodes, &table, number, at, false).await;
                    check_item(&nodes, &table, number, at, true).await;
                }
            }
        }
        assert!(written > 100, "only {written} items were written meanwhile");
        let status = nodes.nodes[0].cluster.cluster_status().await;
        assert_eq!(status.under_replicated_groups, 0, "{:?}", status.groups);
        nodes.stop().await;
    });
}

#[test]
fn a_replica_stays_while_the_group_counts_on_it() {
    simulate(async {
        let nodes = start(12).await;
        let [group, ..] = GROUPS;
        nodes.cut_off(3, true);
        nodes.assign(group, &[NodeId(1), NodeId(2), NodeId(4)]).await;
        sleep(Duration::from_secs(20)).await;
        let old = nodes.nodes[2].cluster.groups.get(group);
        assert!(old.is_some_and(|local| local.replica.is_voter()), "the new node has no copy yet");
        nodes.cut_off(3, false);
        wait_moved(&nodes, group, 2, 3).await;
        nodes.stop().await;
    });
}

#[test]
fn a_node_that_was_away_learns_that_a_group_has_left_it() {
    simulate(async {
        let nodes = start(13).await;
        let table = nodes.create_table("orders").await;
        let [group, ..] = GROUPS;
        nodes.eventually("led by the first", || nodes.nodes[0].cluster.leads_meta()).await;
        nodes.cut_off(2, true);
        nodes.assign(group, &[NodeId(1), NodeId(2), NodeId(4)]).await;
        let votes = || {
            nodes.nodes[3].cluster.groups.get(group).is_some_and(|local| local.replica.is_voter())
        };
        nodes.eventually("with another member", votes).await;
        // Until it has given up the leaders that it knew.
        sleep(Duration::from_secs(5)).await;
        nodes.cut_off(2, false);
        // It still believes that it votes, and nobody in the group tells it otherwise.
        for number in 0..OLD_ITEMS {
            let item = write(&table, &format!("k{number}"), Some(&[("v", "1")]));
            nodes.nodes[2].items.write(&item, Instant::now() + REQUEST_TIMEOUT).await.unwrap();
        }
        wait_moved(&nodes, group, 2, 3).await;
        nodes.stop().await;
    });
}

/// The leader of a group may take a node back just when its replica ends.
#[test]
fn a_replica_that_has_stopped_starts_again_while_nobody_can_say_that_it_is_left_out() {
    simulate(async {
        let nodes = start(14).await;
        let [group, ..] = GROUPS;
        let leaver = &nodes.nodes[2];
        let old = leaver.cluster.groups.get(group).unwrap();
        nodes.assign(group, &[NodeId(1), NodeId(2), NodeId(4)]).await;
        let ends = async {
            while leaver.cluster.groups.get(group).is_some() {
                sleep(Duration::from_millis(1)).await;
            }
        };
        tokio::time::timeout(SOON * 2, ends).await.unwrap();
        // The node has made sure once, and has no answer yet to its second question.
        nodes.cut_off(2, true);
        nodes.eventually("here again", || leaver.cluster.groups.get(group).is_some()).await;
        let again = leaver.cluster.groups.get(group).unwrap();
        assert!(!Arc::ptr_eq(&again, &old));
        let (before, now) = (old.replica.status(), again.replica.status());
        assert!(before.applied > 0 && now.applied == before.applied, "{before:?} {now:?}");
        // It is still not wanted.
        nodes.cut_off(2, false);
        wait_moved(&nodes, group, 2, 3).await;
        nodes.stop().await;
    });
}

/// The founder is lost when the catalog has begun, and some data group has not. Returns whether the history came to that.
async fn lose_the_founder(seed: u64) -> bool {
    let (surroundings, level) = (Surroundings::default(), FormatLevel::NEWEST);
    let nodes = TestNodes::found_in(surroundings, level, seed, Upkeep::default()).await;
    let (founder, others) = nodes.nodes.split_first().unwrap();
    let is_unknown = |group: GroupId| {
        others.iter().all(|node| node.cluster.replication.lacks_first_entry(group))
    };
    while is_unknown(GroupId::META) {
        sleep(Duration::from_millis(1)).await;
    }
    // Messages that are on their way get lost, too.
    nodes.cut_off(0, true);
    nodes.crash(&[founder.cluster.node_id()]).await;
    sleep(Duration::from_secs(1)).await;
    let is_stranded = GROUPS.into_iter().any(is_unknown);
    if is_stranded {
        let successor = nodes.lose_volume(founder.cluster.node_id()).await;
        let is_replaced = || {
            let state = successor.cluster.catalog.current();
            state.replacements.values().any(|row| row.is_finished)
        };
        nodes.eventually("replaced", is_replaced).await;
    }
    nodes.stop().await;
    is_stranded
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_founder_that_is_lost_in_the_first_moments_is_replaced() {
    let stranded = (0..5).filter(|seed| simulate(lose_the_founder(*seed))).count();
    assert!(stranded > 0, "in every history all groups had begun");
}
