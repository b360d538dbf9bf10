//! Three nodes with the timing of production, in simulated time, while a client writes through each healthy node.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use stator_core::options::Upkeep;
use stator_database::Database;
use stator_formats::FormatLevel;
use stator_health::fitness::judge::UnfitReason;
use stator_replication::GroupId;
use tokio::time::{Instant, sleep};

use stator_harness::{GROUPS, Surroundings, TestNodes, simulate, write};

const FIVE_SECONDS: Duration = Duration::from_secs(5);

async fn settled_nodes(seed: u64) -> TestNodes {
    settled_nodes_at(FormatLevel::FIRST, seed).await
}

async fn settled_nodes_at(level: FormatLevel, seed: u64) -> TestNodes {
    let surroundings = Surroundings { has_real_timing: true, ..Surroundings::default() };
    let nodes = TestNodes::start_in(surroundings, level, seed, Upkeep::default()).await;
    nodes.create_table("orders").await;
    let spread = || (0..3).all(|at| leads(&nodes, at, GROUPS[at]));
    nodes.eventually("spread", spread).await;
    nodes
}

fn leads(nodes: &TestNodes, at: usize, group: GroupId) -> bool {
    nodes.nodes[at].cluster.groups.get(group).unwrap().replica.leads()
}

fn others_lead_all(nodes: &TestNodes) -> bool {
    let mut groups = [GroupId::META].into_iter().chain(GROUPS);
    groups.all(|group| leads(nodes, 1, group) || leads(nodes, 2, group))
}

/// Runs `scenario` while clients write to all groups through the second and third node. Returns the time of the slowest write.
async fn while_clients_write(nodes: &TestNodes, scenario: impl Future<Output = ()>) -> Duration {
    let (table, is_over) = (nodes.table("orders").await, Cell::new(false));
    let key_in = |group: GroupId| {
        let is_there = |key: &String| {
            table.partition_for(&write(&table, key, None).key).unwrap().group_id == group
        };
        (0..1_000).map(|number| format!("key {number}")).find(is_there).unwrap()
    };
    let client = async |(node, key): (&Arc<Database>, String)| {
        let mut slowest = Duration::ZERO;
        while !is_over.get() {
            let (value, began) = (node.cluster.request_id().to_string(), Instant::now());
            let put = write(&table, &key, Some(&[("v", &value)]));
            node.items.write(&put, began + FIVE_SECONDS * 2).await.unwrap();
            slowest = slowest.max(began.elapsed());
            sleep(Duration::from_millis(300)).await;
        }
        slowest
    };
    let clients =
        nodes.nodes[1..].iter().flat_map(|node| GROUPS.map(|group| (node, key_in(group))));
    let scenario = async {
        scenario.await;
        is_over.set(true);
    };
    let ((), slowest) = tokio::join!(scenario, join_all(clients.map(&client)));
    slowest.into_iter().max().unwrap()
}

/// Gives the first node a fault, and takes it away again.
async fn check(expected: UnfitReason, set_fault: impl Fn(&TestNodes, bool)) {
    let nodes = settled_nodes(1).await;
    let scenario = async {
        sleep(Duration::from_secs(1)).await;
        set_fault(&nodes, true);
        sleep(FIVE_SECONDS).await;
        assert!(others_lead_all(&nodes), "the node still leads");
        assert_eq!(nodes.nodes[0].health.trouble(), Some(expected));
        set_fault(&nodes, false);
    };
    while_clients_write(&nodes, scenario).await;
    sleep(FIVE_SECONDS * 4).await;
    assert!(others_lead_all(&nodes), "the node has won a leadership back at once");
    nodes.eventually("led by the node again", || leads(&nodes, 0, GROUPS[0])).await;
    nodes.stop().await;
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_node_with_a_slow_disk_gives_way() {
    simulate(async {
        check(UnfitReason::Disk, |nodes, is_slow| {
            let delay = Duration::from_millis(if is_slow { 300 } else { 0 });
            nodes.nodes[0].cluster.replication.sync_times().simulate_delay(delay);
        })
        .await;
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_node_whose_disk_hangs_gives_way() {
    simulate(async {
        check(UnfitReason::Disk, |nodes, hangs| {
            let node = &nodes.nodes[0];
            node.cluster
                .replication
                .sync_times()
                .simulate_delay(FIVE_SECONDS * 2 * u32::from(hangs));
        })
        .await;
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_node_that_nobody_can_call_gives_way() {
    simulate(async {
        check(UnfitReason::Network, |nodes, is_cut| {
            nodes.cut_calls(1, 0, is_cut);
            nodes.cut_calls(2, 0, is_cut);
        })
        .await;
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_node_that_one_other_cannot_reach_gives_way() {
    simulate(async {
        check(UnfitReason::Network, |nodes, is_cut| {
            nodes.cut_calls(1, 0, is_cut);
            nodes.cut_calls(0, 1, is_cut);
        })
        .await;
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn no_write_waits_two_seconds_when_a_leader_falls_silent() {
    simulate(async {
        for seed in 0..6 {
            let nodes = settled_nodes(seed).await;
            let scenario = async {
                sleep(Duration::from_millis(1_000 + seed * 70)).await;
                nodes.cut_off(0, true);
                sleep(FIVE_SECONDS).await;
            };
            let slowest = while_clients_write(&nodes, scenario).await;
            assert!(
                slowest > Duration::from_secs(1),
                "seed {seed}: no write went to the silent node"
            );
            assert!(slowest < Duration::from_secs(2), "seed {seed}: {slowest:?}");
            nodes.stop().await;
        }
    });
}

/// The time from a leader's last write until another node leads its group.
async fn failover(level: FormatLevel, is_killed: bool) -> Duration {
    let nodes = settled_nodes_at(level, 1).await;
    let table = nodes.table("orders").await;
    let puts = (0..1_000).map(|number| write(&table, &format!("key {number}"), Some(&[])));
    let mut puts = puts.filter(|put| table.partition_for(&put.key).unwrap().group_id == GROUPS[0]);
    let leader = &nodes.nodes[0];
    leader.items.write(&puts.next().unwrap(), Instant::now() + FIVE_SECONDS).await.unwrap();
    let began = Instant::now();
    if is_killed {
        nodes.crash(&[leader.cluster.node_id()]).await;
    } else {
        nodes.cut_off(0, true);
    }
    let is_replaced = || leads(&nodes, 1, GROUPS[0]) || leads(&nodes, 2, GROUPS[0]);
    nodes.eventually("replaced", is_replaced).await;
    let took = began.elapsed();
    nodes.stop().await;
    took
}

#[test]
fn a_leader_whose_port_is_closed_is_replaced_early_from_level_3_on() {
    simulate(async {
        for (level, is_killed, expected) in [
            (FormatLevel::NEWEST, true, 1_000..1_400),
            (FormatLevel::NEWEST, false, 1_400..1_800),
            (FormatLevel::LEASES, true, 1_400..1_800),
        ] {
            let millis = failover(level, is_killed).await.as_millis();
            assert!(expected.contains(&millis), "{level:?}, killed {is_killed}: {millis} ms");
        }
    });
}

#[test]
fn idle_groups_send_half_the_heartbeats_from_level_3_on() {
    simulate(async {
        // Four groups with two followers each, and 20 intervals. A few more calls belong to background writes.
        for (level, expected) in [(FormatLevel::LEASES, 152..200), (FormatLevel::NEWEST, 72..120)] {
            let nodes = settled_nodes_at(level, 1).await;
            sleep(FIVE_SECONDS).await;
            let before = nodes.raft_calls();
            sleep(Duration::from_secs(3)).await;
            let calls = nodes.raft_calls() - before;
            assert!(expected.contains(&calls), "{level:?}: {calls} calls");
            nodes.stop().await;
        }
    });
}

#[test]
fn other_nodes_answer_what_a_leader_cannot_read() {
    simulate(async {
        let surroundings = Surroundings { has_real_timing: true, ..Surroundings::default() };
        let nodes =
            TestNodes::start_in(surroundings, FormatLevel::NEWEST, 1, Upkeep::default()).await;
        let table = nodes.create_table("orders").await;
        let (put, soon) = (write(&table, "k", Some(&[])), || Instant::now() + FIVE_SECONDS);
        nodes.nodes[0].items.write(&put, soon()).await.unwrap();
        sleep(Duration::from_secs(1)).await;
        let leader = nodes.leader_of(table.partition_for(&put.key).unwrap().group_id).unwrap();
        nodes.damage(leader.cluster.node_id());

        let began = Instant::now();
        assert!(leader.items.get(&table, &put.key, false, soon()).await.unwrap().is_some());
        assert!(began.elapsed() < Duration::from_millis(50), "any replica will do");
        assert!(leader.items.get(&table, &put.key, true, soon()).await.unwrap().is_some());
        leader.items.write(&write(&table, "k", None), soon()).await.unwrap();
        assert_eq!(leader.health.trouble(), Some(UnfitReason::Damage));
        nodes.stop().await;
    });
}

#[test]
fn a_drained_node_gets_no_leadership_from_another_one() {
    for (first, second) in [(1, 2), (2, 1), (0, 1)] {
        simulate(async move {
            let nodes = settled_nodes(1).await;
            nodes.nodes[first].health.drain_leaders().await;
            // Long enough for the others to hear of it, and to know the lag of their followers.
            sleep(Duration::from_secs(3)).await;
            nodes.nodes[second].health.drain_leaders().await;
            let mut groups = [GroupId::META].into_iter().chain(GROUPS);
            assert_eq!(groups.find(|group| leads(&nodes, first, *group)), None);
            nodes.stop().await;
        });
    }
}
