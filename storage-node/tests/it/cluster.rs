//! Three nodes on loopback.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use http::StatusCode;
use serde_json::json;
use tokio::time::Instant;

use crate::harness::{Client, Cluster, add_hit, eventually, hits, pk};

/// Every node takes any request; a strong read through one sees what another acknowledged.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_is_a_router() {
    let (cluster, client) = Cluster::with_orders().await;
    for at in 0..30 {
        let (writer, reader) = (&cluster.nodes[at % 3], &cluster.nodes[(at + 1) % 3]);
        let item = json!({"pk": {"S": at.to_string()}, "v": {"N": at.to_string()}});
        client.put_item(writer.api, "orders", &item).await;
        assert_eq!(client.get_item(reader.api, "orders", &pk(at)).await, item);
    }
    for node in &cluster.nodes {
        assert_eq!(client.count_items(node.api, "orders").await, 30);
    }
    let unsigned = Client::unsigned();
    let list = unsigned.refused(cluster.nodes[0].api, "ListTables", json!({})).await;
    assert_eq!(list, "MissingAuthenticationTokenException");
}

/// The third node, which leads some groups, is killed and comes back, while clients increment through the other two. All
/// acknowledged increments are counted, and writes resume within five seconds.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "cargo xtask test --extended"]
async fn writes_go_on_when_a_leader_is_killed() {
    let (mut cluster, client) = Cluster::with_orders().await;
    let victim = cluster.leader_of(&client, 0, 1).await.unwrap();
    let stay: Vec<u16> =
        (0..3).filter(|at| *at != victim).map(|at| cluster.nodes[at].api).collect();

    let stop = Arc::new(AtomicBool::new(false));
    let mut writers = tokio::task::JoinSet::new();
    for writer in 0..6_usize {
        let (client, stop, port) =
            (Arc::clone(&client), Arc::clone(&stop), stay[writer % stay.len()]);
        writers.spawn(async move {
            let (mut acknowledged, mut attempted) = (0_u32, 0_u32);
            let mut longest_gap = Duration::ZERO;
            let mut last = Instant::now();
            while !stop.load(Ordering::Relaxed) {
                attempted += 1;
                let add = add_hit("orders", &pk(writer));
                let answer = client.try_call(port, "UpdateItem", &add).await;
                if let Some((StatusCode::OK, _)) = answer {
                    acknowledged += 1;
                    longest_gap = longest_gap.max(last.elapsed());
                    last = Instant::now();
                }
            }
            (writer, acknowledged, attempted, longest_gap)
        });
    }
    tokio::time::sleep(Duration::from_millis(500)).await;
    cluster.nodes[victim].kill();
    tokio::time::sleep(Duration::from_secs(6)).await;
    cluster.nodes[victim].start();
    cluster.nodes[victim].wait_ready(&client).await;
    stop.store(true, Ordering::Relaxed);
    for (writer, acknowledged, attempted, longest_gap) in writers.join_all().await {
        let item = client.get_item(cluster.nodes[victim].api, "orders", &pk(writer)).await;
        let hits = hits(&item);
        assert!(
            item.is_object() && (acknowledged..=attempted).contains(&hits),
            "{hits} hits, {acknowledged} acknowledged, {attempted} attempted"
        );
        assert!(longest_gap < Duration::from_secs(5), "no write for {longest_gap:?}");
    }
    let asked = usize::from(victim == 0);
    cluster.wait_replicated(&client, asked).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn everything_is_there_after_all_three_are_killed_at_once() {
    let (mut cluster, client) = Cluster::with_orders().await;
    for at in 0..50 {
        client.put_item(cluster.nodes[at % 3].api, "orders", &pk(at)).await;
    }
    cluster.nodes.iter_mut().for_each(crate::harness::Process::kill);
    cluster.nodes.iter_mut().for_each(crate::harness::Process::start);
    cluster.wait_ready(&client).await;
    assert_eq!(client.count_items(cluster.nodes[1].api, "orders").await, 50);
}

/// Invariant 1 rests on it: an empty volume has forgotten its votes and its log.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wiped_volume_does_not_vote_and_says_why() {
    let (mut cluster, client) = Cluster::with_orders().await;
    cluster.nodes[0].kill();
    std::fs::remove_dir_all(cluster.data_dir(0)).unwrap();
    cluster.nodes[0].start();
    let wiped = &cluster.nodes[0];
    eventually("said why it does not vote", || async {
        let ready = wiped.ready(&client).await;
        ready.is_err_and(|reason| reason.contains("is empty, but cluster"))
    })
    .await;
    let node = client.admin(wiped.admin, "GET", "/v1/node").await.unwrap();
    assert_eq!(node["state"], "NotVoting");
    // The other two go on, and the wiped one is counted as missing.
    client.put_item(cluster.nodes[1].api, "orders", &pk("a")).await;
    let status = client.admin(cluster.nodes[1].admin, "GET", "/v1/cluster").await.unwrap();
    assert_ne!(status["underReplicatedGroups"], 0);
    // With a second one gone there is no majority: the wiped volume's vote is not made up.
    cluster.nodes[1].kill();
    let put = json!({"TableName": "orders", "Item": pk("b")});
    let (status, _) = client.try_call(cluster.nodes[2].api, "PutItem", &put).await.unwrap();
    assert_eq!(status, StatusCode::INTERNAL_SERVER_ERROR);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drained_node_leads_nothing_and_no_write_fails_meanwhile() {
    let (cluster, client) = Cluster::with_orders().await;
    let stop = Arc::new(AtomicBool::new(false));
    let (writer, port) = (Arc::clone(&client), cluster.nodes[1].api);
    let stopped = Arc::clone(&stop);
    let writes = tokio::task::JoinSet::from_iter([async move {
        let mut count = 0_u32;
        while !stopped.load(Ordering::Relaxed) {
            writer.put_item(port, "orders", &pk(count)).await;
            count += 1;
        }
        count
    }]);
    client.admin(cluster.nodes[2].admin, "POST", "/v1/nodes/node-0/drain-leaders").await.unwrap();
    // The other nodes hear of a new leader with its first message, and an election may need a second try.
    for group in 0..=6 {
        eventually("led by another node", || async {
            let leader = cluster.leader_of(&client, 1, group).await;
            leader.is_some_and(|leader| leader != 0)
        })
        .await;
    }
    stop.store(true, Ordering::Relaxed);
    let written: u32 = writes.join_all().await.into_iter().sum();
    assert_eq!(client.count_items(cluster.nodes[0].api, "orders").await, written);
}

/// A single node serves with a quorum of one, through the program, path and signatures of a larger cluster.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_node_is_a_cluster_too() {
    let (mut cluster, client) = Cluster::start_of(1).ready_with_orders().await;
    client.put_item(cluster.nodes[0].api, "orders", &pk("a")).await;
    cluster.nodes[0].kill();
    cluster.nodes[0].start();
    cluster.wait_ready(&client).await;
    assert_eq!(client.get_item(cluster.nodes[0].api, "orders", &pk("a")).await, pk("a"));
    cluster.wait_replicated(&client, 0).await;
}

#[tokio::test]
async fn a_node_that_was_paused_lets_others_lead_and_says_so() {
    let (cluster, client) = Cluster::with_orders().await;
    let paused = &cluster.nodes[0];
    let metrics = async || client.get(paused.ops, "/metrics").await.unwrap_or_default().1;
    eventually("judged", async || metrics().await.contains("stator_unfit_to_lead{")).await;
    paused.signal("STOP");
    tokio::time::sleep(Duration::from_secs(3)).await;
    paused.signal("CONT");
    let says = async || metrics().await.contains(r#"stator_unfit_to_lead{cause="pause"} 1"#);
    eventually("unfit", says).await;
    let seen = async || cluster.seen(&client, 1, "node-0").await["unfitToLead"].is_string();
    eventually("seen as unfit", seen).await;
}
