//! Invariants 12 and 13 between Regions: changes cross any network that works, and the status says when they do not.

use serde_json::json;
use stator_admin_api::{LinkState, ReplicationChange};
use stator_replication::{GroupId, NodeId};
use tokio::time::sleep;

use super::world::{NAMES, SECOND, World, holds_soon};
use stator_harness::{Network, simulate};

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_backlog_crosses_a_thin_network_and_the_link_is_not_active_before() {
    simulate(async {
        let world = World::with_table(1, &[0, 0]).await;
        world.isolate(1);
        for key in 0..40 {
            world.write(0, &key.to_string(), Some(&"v".repeat(100_000))).await;
        }
        *world.network.lock() = Network::new(500, Some(2));
        world.heal();
        for state in [LinkState::CatchingUp, LinkState::Active] {
            assert!(
                holds_soon(async || world.status(1).await.replicas[0].state == state).await,
                "{state:?}"
            );
        }
        assert_eq!(world.items(1).await.unwrap().len(), 40);
        world.stop().await;
    });
}

#[test]
fn a_leader_that_alone_cannot_reach_the_other_region_calls_through_a_peer() {
    simulate(async {
        let world = World::with_table(2, &[0, 0]).await;
        let leader = world.region(1).leader_of(GroupId::META).unwrap().cluster.node_id();
        world.walled_in.lock().insert((1, leader));
        world.write(0, "key", Some("a")).await;
        assert!(world.reach(&[1], &[("key", "a")]).await);
        world.await_active().await;
        world.stop().await;
    });
}

#[test]
fn a_region_whose_writes_cannot_leave_says_so_within_seconds() {
    simulate(async {
        let world = World::with_table(3, &[0, 0]).await;
        world.cut(0, 1);
        sleep(7 * SECOND).await;
        let problem = "a-1 does not receive the changes of this Region: b-1 is unreachable: cut";
        assert_eq!(world.status(1).await.replicas[0].problem.as_deref(), Some(problem));
        let replica = world.described(1).await["Replicas"][0].take();
        assert_eq!(
            [&replica["ReplicaStatus"], &replica["ReplicaStatusDescription"]],
            ["UPDATING", problem]
        );
        world.heal();
        world.await_described(1, "/Replicas/0/ReplicaStatus", json!("ACTIVE")).await;
        world.stop().await;
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn the_last_writes_of_a_removed_region_are_relayed_at_once() {
    simulate(async {
        let world = World::with_table(4, &[0, 0, 0]).await;
        world.cut(1, 2);
        world.write(2, "last", Some("c")).await;
        assert!(world.reach(&[0], &[("last", "c")]).await);
        world.isolate(2);
        world.change(0, ReplicationChange::Remove { region: NAMES[2].to_owned() }).await;
        sleep(3 * SECOND).await;
        assert_eq!(world.items(1).await.unwrap().len(), 1);
        world.stop().await;
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn the_lag_of_a_cut_link_survives_a_restart() {
    simulate(async {
        let world = World::with_table(5, &[0, 0]).await;
        sleep(10 * SECOND).await;
        let lag = async || world.status(1).await.replicas.pop().and_then(|link| link.lag_seconds);
        world.isolate(1);
        sleep(10 * SECOND).await;
        let (before, restarted, nodes) =
            (lag().await.unwrap(), tokio::time::Instant::now(), world.region(1));
        nodes.crash(&[1, 2, 3].map(NodeId)).await;
        for node in [1, 2, 3].map(NodeId) {
            nodes.restart(node).await;
        }
        assert!(holds_soon(async || lag().await.is_some()).await);
        let expected = before + restarted.elapsed().as_secs_f64();
        assert!(
            (lag().await.unwrap() - expected).abs() < 0.2,
            "{:?} is not {expected}",
            lag().await
        );
        world.stop().await;
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn all_nodes_carry_the_changes_of_a_busy_link_and_a_lost_delegate_loses_none() {
    simulate(async {
        let (world, value) = (World::with_table(3, &[0, 0]).await, "v".repeat(70_000));
        let region = world.region(1);
        let follower = region.nodes.iter().position(|node| !node.cluster.leads_meta()).unwrap();
        let delegate = (1, region.nodes[follower].cluster.node_id());
        let writing = async {
            for key in 0..80 {
                world.write(0, &key.to_string(), Some(&value)).await;
                sleep(SECOND / 10).await;
            }
        };
        let cutting = async {
            region.eventually("spread", || world.fetchers.lock().len() == 3).await;
            world.fetchers.lock().clear();
            region.eventually("fetched", || world.fetchers.lock().contains(&delegate)).await;
            region.cut_off(follower, true);
            sleep(SECOND * 12).await;
            region.cut_off(follower, false);
        };
        Box::pin(futures::future::join(writing, cutting)).await;
        assert!(
            holds_soon(async || world.items(1).await.is_some_and(|items| items.len() == 80)).await
        );
        drop(region);
        world.stop().await;
    });
}
