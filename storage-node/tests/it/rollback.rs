//! Nodes that start from old copies of their data directories.

use std::ops::Range;
use std::path::PathBuf;
use std::process::Command;

use http::StatusCode;
use serde_json::{Value, json};

use crate::harness::{
    Client, Cluster, KEY_ID, PROGRAM, SECRET, copy_files, eventually, loopback, pk,
};

/// Copies the data directory of a node, which may be running.
fn copy(cluster: &Cluster, at: usize, is_running: bool) -> PathBuf {
    let copy = cluster.data_dir(100 + at);
    let signal = |name| is_running.then(|| cluster.nodes[at].signal(name));
    signal("STOP");
    copy_files(&cluster.data_dir(at), &copy);
    signal("CONT");
    copy
}

fn put_back(cluster: &mut Cluster, at: usize, copy: PathBuf) {
    cluster.nodes[at].kill();
    std::fs::remove_dir_all(cluster.data_dir(at)).unwrap();
    std::fs::rename(copy, cluster.data_dir(at)).unwrap();
}

/// The generation of the volume of node `of`, as the volume of node `at` has it.
fn generation(cluster: &Cluster, at: usize, of: usize) -> Option<u64> {
    let file = std::fs::read(cluster.data_dir(at).join("lineage")).ok()?;
    let file: Value = serde_json::from_slice(&file).unwrap();
    file["record"]["knowledge"]["lineages"][(of + 1).to_string()]["generation"].as_u64()
}

/// Writes items through node 0, until `witness` has saved a later version of the volume of node `of` than there was before.
async fn put(cluster: &Cluster, client: &Client, items: Range<u32>, (witness, of): (usize, usize)) {
    let before = generation(cluster, of, of);
    for item in items {
        let put = json!({"TableName": "orders", "Item": pk(item)});
        eventually("written", || async {
            let answer = client.try_call(cluster.nodes[0].api, "PutItem", &put).await;
            matches!(answer, Some((StatusCode::OK, _)))
        })
        .await;
    }
    eventually("known", || async { generation(cluster, witness, of) > before }).await;
}

async fn wait_out(cluster: &Cluster, client: &Client, at: usize, reason: &str) {
    eventually(reason, || async {
        cluster.nodes[at].ready(client).await.is_err_and(|why| why.contains(reason))
    })
    .await;
}

fn choose_state(cluster: &Cluster, args: &[&str]) -> Result<String, String> {
    let ended = Command::new(PROGRAM)
        .args(["choose-state", &format!("--admin=http://{}", loopback(cluster.nodes[0].admin))])
        .args(args)
        .env_clear()
        .envs([("AWS_ACCESS_KEY_ID", KEY_ID), ("AWS_SECRET_ACCESS_KEY", SECRET)])
        .output()
        .unwrap();
    let said = String::from_utf8([ended.stdout, ended.stderr].concat()).unwrap();
    if ended.status.success() { Ok(said) } else { Err(said) }
}

/// Waits until node 2 is refilled, and checks that it makes a majority with node 1.
async fn check_refill(mut cluster: Cluster, client: &Client, items: u32) {
    eventually("refilled", || async {
        let node = cluster.seen(client, 0, "node-2").await;
        node["incarnation"] == 2 && node["state"] == "Ready"
    })
    .await;
    cluster.wait_replicated(client, 0).await;
    let node = cluster.seen(client, 0, "node-2").await;
    assert!(node["scrub"]["repaired"]["description"].to_string().contains("rolled back"), "{node}");
    cluster.nodes[0].kill();
    assert_eq!(client.count_items(cluster.nodes[2].api, "orders").await, items);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "cargo xtask test --extended"]
async fn a_node_with_an_old_copy_of_its_volume_is_refilled() {
    let (mut cluster, client) = Cluster::with_orders().await;
    let old = copy(&cluster, 2, true);
    put(&cluster, &client, 0..20, (1, 2)).await;
    put_back(&mut cluster, 2, old);
    cluster.nodes[2].start();
    wait_out(&cluster, &client, 2, "this volume was rolled back").await;
    check_refill(cluster, &client, 20).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "cargo xtask test --long"]
async fn a_copy_waits_for_the_only_peer_that_knows_a_later_state() {
    let (mut cluster, client) = Cluster::with_orders().await;
    put(&cluster, &client, 0..5, (1, 2)).await;
    if std::fs::metadata(cluster.data_dir(2)).unwrap().created().is_err() {
        // On this file system a copy looks like a snapshot of the block device, which the simulation covers.
        return;
    }
    cluster.nodes[1].kill();
    cluster.nodes[2].kill();
    let old = copy(&cluster, 2, false);
    cluster.nodes[2].start();
    put(&cluster, &client, 5..20, (0, 2)).await;
    cluster.nodes[0].kill();
    put_back(&mut cluster, 2, old);
    cluster.nodes[1].start();
    cluster.nodes[2].start();
    wait_out(&cluster, &client, 2, "this volume is a copy, and waits for node-0 to").await;
    let get = json!({"TableName": "orders", "Key": pk(19), "ConsistentRead": true});
    let answer = client.try_call(cluster.nodes[1].api, "GetItem", &get).await;
    assert!(!matches!(answer, Some((StatusCode::OK, _))), "{answer:?}");
    cluster.nodes[0].start();
    check_refill(cluster, &client, 20).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "cargo xtask test --extended"]
async fn copies_of_all_volumes_wait_for_one_command() {
    let (mut cluster, client) = Cluster::with_orders().await;
    let mut copies = Vec::new();
    for (at, items) in [(0, 0..10), (1, 10..20), (2, 20..30)] {
        cluster.wait_replicated(&client, 0).await;
        copies.push(copy(&cluster, at, true));
        put(&cluster, &client, items, ((at + 1) % 3, at)).await;
    }
    for (at, copy) in copies.into_iter().enumerate() {
        put_back(&mut cluster, at, copy);
    }
    cluster.nodes.iter_mut().for_each(|node| node.start());
    for at in [0, 1] {
        wait_out(&cluster, &client, at, "nothing was erased, and `choose-state`").await;
    }
    let status = client.admin(cluster.nodes[0].admin, "GET", "/v1/cluster").await.unwrap();
    assert!(status["needsStateChoice"] == true && status["leaderlessGroups"] != 0, "{status}");

    let said = choose_state(&cluster, &[]).unwrap();
    assert!(said.contains("on node-0, node-1, node-2."), "{said}");
    cluster.wait_ready(&client).await;
    cluster.wait_replicated(&client, 0).await;
    assert_eq!(client.count_items(cluster.nodes[0].api, "orders").await, 20);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "cargo xtask test --long"]
async fn the_only_witness_returns_too_late_and_the_others_give_up_their_history() {
    let (mut cluster, client) = Cluster::with_orders().await;
    put(&cluster, &client, 0..5, (1, 2)).await;
    cluster.nodes[1].kill();
    cluster.nodes[2].kill();
    let old = copy(&cluster, 2, false);
    // As in a snapshot of the block device, nothing shows that this is a copy.
    let lineage = old.join("lineage");
    let mut file: Value = serde_json::from_slice(&std::fs::read(&lineage).unwrap()).unwrap();
    file["created"].take();
    std::fs::write(lineage, file.to_string()).unwrap();
    cluster.nodes[2].start();
    put(&cluster, &client, 5..10, (0, 2)).await;
    cluster.nodes[0].kill();
    put_back(&mut cluster, 2, old);
    let before = generation(&cluster, 2, 2);
    cluster.nodes[1].start();
    cluster.nodes[2].start();
    cluster.nodes[1].wait_ready(&client).await;
    eventually("known", || async { generation(&cluster, 1, 2) > before }).await;

    cluster.nodes[0].start();
    for at in 0..3 {
        wait_out(&cluster, &client, at, "have different histories").await;
    }
    let said = choose_state(&cluster, &["node-0"]).unwrap_err();
    assert!(said.contains("The data of node-1, node-2 conflicts"), "{said}");
    choose_state(&cluster, &["node-0", "--discard"]).unwrap();
    cluster.wait_ready(&client).await;
    cluster.wait_replicated(&client, 0).await;
    cluster.nodes[0].kill();
    assert_eq!(client.count_items(cluster.nodes[1].api, "orders").await, 10);
}
