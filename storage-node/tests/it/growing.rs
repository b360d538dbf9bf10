//! Nodes join a running cluster, and are asked to leave it.

use std::net::TcpListener;
use std::process::Command;
use std::time::Duration;

use serde_json::json;
use tokio::time::{Instant, sleep};

use crate::harness::{
    Client, Cluster, KEY_ID, PROGRAM, Process, SECRET, SOON, eventually, free_port, loopback, pk,
};

/// Runs a command against the admin port of a node. Returns whether it has succeeded, and what it said.
pub(crate) fn run(args: &[&str], admin: u16) -> (bool, String) {
    let ended = Command::new(PROGRAM)
        .args(args)
        .arg(format!("--admin=http://{}", loopback(admin)))
        .env_clear()
        .envs([("AWS_ACCESS_KEY_ID", KEY_ID), ("AWS_SECRET_ACCESS_KEY", SECRET)])
        .output()
        .unwrap();
    let said = [ended.stdout, ended.stderr].concat();
    (ended.status.success(), String::from_utf8(said).unwrap())
}

fn refused(args: &[&str], admin: u16, reason: &str) {
    let (done, said) = run(args, admin);
    assert!(!done && said.contains(reason), "{args:?}: {said}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_joins_by_itself_answers_all_requests_and_keeps_its_id() {
    let (mut cluster, client) = Cluster::with_orders().await;
    client.put_item(cluster.nodes[0].api, "orders", &pk("old")).await;
    // It finds the other nodes through the one that it knows.
    let new = cluster.join(&[1]);
    cluster.nodes[new].wait_ready(&client).await;
    let api = cluster.nodes[new].api;
    assert_eq!(client.get_item(api, "orders", &pk("old")).await, pk("old"));
    for at in 0..8 {
        client.put_item(api, "orders", &pk(at)).await;
    }
    client.create_table(api, "more").await;
    assert_eq!(client.count_items(cluster.nodes[0].api, "orders").await, 9);
    let seen = cluster.seen(&client, 0, "node-3").await;
    assert!(seen["nodeId"] == 4 && seen["rack"] == "rack-3" && seen["state"] == "Ready", "{seen}");

    cluster.nodes[new].kill();
    cluster.nodes[new].start();
    cluster.nodes[new].wait_ready(&client).await;
    assert_eq!(cluster.seen(&client, 0, "node-3").await["nodeId"], 4);
    assert_eq!(client.count_items(api, "orders").await, 9);

    // Another process with the same name.
    let (rpc, known) = (free_port(), cluster.nodes[0].rpc);
    let peers = format!("node-0=127.0.0.1:{known},node-3=127.0.0.1:{rpc}");
    cluster.add("node-3", rpc, &peers, &["--insecure".to_owned()]);
    eventually("refused", || async {
        let reason = cluster.nodes[4].ready(&client).await.unwrap_err();
        reason.contains("give this one another name")
    })
    .await;
    assert_eq!(cluster.seen(&client, 0, "node-3").await["state"], "Ready");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_leaves_only_if_enough_others_stay_and_can_be_kept() {
    let (mut cluster, client) = Cluster::with_orders().await;
    let admin = cluster.nodes[1].admin;
    refused(&["remove-node", "node-7"], admin, "no node node-7");
    refused(&["remove-node", "node-0"], admin, "only 2 nodes would stay");
    refused(&["remove-node", "node-1"], admin, "cannot tell when it has left");
    let new = cluster.join(&[0, 1, 2]);
    cluster.nodes[new].wait_ready(&client).await;
    // While one of the others does not run, there is no place for all replicas of this one.
    cluster.nodes[new].kill();
    let (done, said) = run(&["remove-node", "node-0", "--no-wait"], admin);
    assert!(done && said.contains("node-0 is moving its replicas"), "{said}");
    assert_eq!(cluster.seen(&client, 1, "node-0").await["isLeaving"], true);
    refused(&["remove-node", "node-2"], admin, "only 2 nodes would stay");
    let (done, said) = run(&["keep-node", "node-0"], admin);
    assert!(done && said.contains("node-0 stays"), "{said}");
    assert_eq!(cluster.seen(&client, 1, "node-0").await["isLeaving"], false);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_directory_of_dev_becomes_a_cluster() {
    let mut cluster = Cluster::start_of(0);
    let client = Client::signed();
    let directory = cluster.data_dir(0);
    let mut dev = Process::dev(&directory);
    dev.wait_ready(&client).await;
    client.create_table(dev.api, "orders").await;
    client.put_item(dev.api, "orders", &pk("a")).await;
    assert!(dev.terminate());

    let rpc = free_port();
    let peers = format!("node-0=127.0.0.1:{rpc}");
    cluster.add("node-0", rpc, &peers, &["--insecure".to_owned()]);
    cluster.wait_ready(&client).await;
    let seen = cluster.seen(&client, 0, "node-0").await;
    assert!(seen["nodeId"] == 1 && seen["rack"] == "rack-0", "{seen}");
    // While it is alone, it can go back and forth.
    assert!(cluster.nodes[0].terminate());
    dev.start();
    dev.wait_ready(&client).await;
    assert!(dev.terminate());
    cluster.nodes[0].start();
    cluster.wait_ready(&client).await;

    let new = cluster.join(&[0]);
    cluster.nodes[new].wait_ready(&client).await;
    assert_eq!(client.get_item(cluster.nodes[new].api, "orders", &pk("a")).await, pk("a"));
    client.put_item(cluster.nodes[new].api, "orders", &pk("b")).await;
    assert_eq!(client.count_items(cluster.nodes[0].api, "orders").await, 2);
    // Now its name belongs to the cluster.
    assert!(cluster.nodes[0].terminate());
    let said = dev.refusal();
    assert!(said.contains("belongs to node node-0"), "{said}");
    cluster.nodes[0].start();
    cluster.wait_ready(&client).await;
}

/// A node that is alone did without a port for others until nodes could join it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_is_alone_serves_without_a_port_for_others() {
    let mut cluster = Cluster::start_of(0);
    let client = Client::signed();
    let taken = TcpListener::bind(loopback(0)).unwrap();
    let port = taken.local_addr().unwrap().port();
    let peers = format!("node-0=127.0.0.1:{port}");
    cluster.add("node-0", port, &peers, &["--insecure".to_owned()]);
    let nowhere = format!("--tls-dir={}", cluster.data_dir(7).display());
    let port = free_port();
    cluster.add("node-0", port, &format!("node-0=127.0.0.1:{port}"), &[nowhere]);
    cluster.wait_ready(&client).await;
    for node in &cluster.nodes {
        client.create_table(node.api, "orders").await;
        let listed = client.call(node.api, "ListTables", json!({})).await;
        assert_eq!(listed["TableNames"], json!(["orders"]));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "cargo xtask test --long"]
async fn a_node_that_has_left_stays_out_with_its_volume_and_joins_again_with_an_empty_one() {
    let (mut cluster, client) = Cluster::with_orders().await;
    for at in 0..20 {
        client.put_item(cluster.nodes[0].api, "orders", &pk(at)).await;
    }
    let new = cluster.join(&[0, 1, 2]);
    cluster.nodes[new].wait_ready(&client).await;
    let (done, said) = run(&["remove-node", "node-0"], cluster.nodes[1].admin);
    assert!(done && said.contains("node-0 has left the cluster"), "{said}");
    assert!(cluster.seen(&client, 1, "node-0").await.is_null());
    assert_eq!(client.count_items(cluster.nodes[new].api, "orders").await, 20);

    // Its process ends when it hears of that. A supervisor may start it again.
    assert_eq!(cluster.nodes[0].wait(), Some(0));
    cluster.nodes[0].start();
    let deadline = Instant::now() + SOON;
    let is_out = |ready: Result<(), String>| {
        ready.is_err_and(|reason| reason.contains("which has left the cluster"))
    };
    while !is_out(cluster.nodes[0].ready(&client).await) {
        assert!(Instant::now() < deadline, "not out within {SOON:?}");
        cluster.nodes[0].supervise();
        sleep(Duration::from_millis(100)).await;
    }
    cluster.nodes[0].kill();
    std::fs::remove_dir_all(cluster.data_dir(0)).unwrap();
    cluster.nodes[0].start();
    cluster.nodes[0].wait_ready(&client).await;
    let seen = cluster.seen(&client, 1, "node-0").await;
    assert!(seen["nodeId"] == 5 && seen["incarnation"] == 2, "{seen}");
    assert_eq!(client.count_items(cluster.nodes[0].api, "orders").await, 20);
}
