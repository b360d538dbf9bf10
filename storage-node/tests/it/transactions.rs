//! Transactions over the groups of real nodes, also through a crash.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use http::StatusCode;
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::harness::{Client, Cluster, dev, eventually, pk};

fn add_one(keys: &[String]) -> Value {
    let update = |key: &String| {
        json!({"Update": {
            "TableName": "orders",
            "Key": pk(key),
            "UpdateExpression": "ADD n :one",
            "ExpressionAttributeValues": {":one": {"N": "1"}},
        }})
    };
    json!({"TransactItems": keys.iter().map(update).collect::<Vec<_>>()})
}

fn reads(keys: &[String]) -> Value {
    let get = |key: &String| json!({"Get": {"TableName": "orders", "Key": pk(key)}});
    json!({"TransactItems": keys.iter().map(get).collect::<Vec<_>>()})
}

fn counters(answer: &Value) -> Vec<String> {
    let responses = answer["Responses"].as_array().unwrap();
    let counter = |response: &Value| response["Item"]["n"]["N"].as_str().unwrap_or("0").to_owned();
    responses.iter().map(counter).collect()
}

/// The counters of all keys at one moment, once no transaction is running.
async fn settled_counters(client: &Client, port: u16, keys: &[String]) -> Vec<String> {
    let deadline = Instant::now() + crate::harness::SOON;
    loop {
        let answer = client.try_call(port, "TransactGetItems", &reads(keys)).await;
        match answer {
            Some((StatusCode::OK, body)) => return counters(&body),
            other => assert!(Instant::now() < deadline, "{other:?}"),
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

fn names(prefix: &str, count: usize) -> Vec<String> {
    (0..count).map(|at| format!("{prefix}-{at}")).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_is_known_after_a_restart() {
    let (_dir, mut node, client) = dev().await;
    client.create_table(node.api, "orders").await;
    let keys = names("a", 4);
    let mut body = add_one(&keys);
    body["ClientRequestToken"] = json!("one token");
    body["ReturnConsumedCapacity"] = json!("TOTAL");
    let first = client.call(node.api, "TransactWriteItems", body.clone()).await;
    assert_eq!(first["ConsumedCapacity"][0]["WriteCapacityUnits"], 8.0);
    node.kill();
    node.start();
    node.wait_ready(&client).await;
    let again = client.call(node.api, "TransactWriteItems", body.clone()).await;
    assert_eq!(again["ConsumedCapacity"][0]["ReadCapacityUnits"], 8.0);
    let got = client.call(node.api, "TransactGetItems", reads(&keys)).await;
    assert_eq!(counters(&got), ["1"; 4]);
    body["TransactItems"].as_array_mut().unwrap().pop();
    let refused = client.refused(node.api, "TransactWriteItems", body).await;
    assert_eq!(refused, "IdempotentParameterMismatchException");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_takes_transactions_over_all_groups() {
    let (cluster, client) = Cluster::with_orders().await;
    let keys = names("b", 20);
    for round in 1..=6_usize {
        let writer = cluster.nodes[round % 3].api;
        let mut body = add_one(&keys);
        if round > 3 {
            body["ClientRequestToken"] = json!(format!("round {round}"));
        }
        client.call(writer, "TransactWriteItems", body).await;
        let reader = cluster.nodes[(round + 1) % 3].api;
        let got = client.call(reader, "TransactGetItems", reads(&keys)).await;
        assert_eq!(counters(&got), vec![round.to_string(); 20]);
    }
    // A transaction with a single key takes one command where the group coordinates it.
    let one = names("c", 1);
    client.call(cluster.nodes[1].api, "TransactWriteItems", add_one(&one)).await;
    let item = client.get_item(cluster.nodes[2].api, "orders", &pk("c-0")).await;
    assert_eq!(item["n"]["N"], "1");
}

/// The engine has a new lock a moment before the leader's list of locks has it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_read_also_waits_for_a_lock_that_is_just_being_taken() {
    let (cluster, client) = Cluster::with_orders().await;
    let (keys, is_written) = (names("d", 20), AtomicBool::new(false));
    let write = async {
        for _ in 0..60 {
            client.call(cluster.nodes[0].api, "TransactWriteItems", add_one(&keys)).await;
        }
        is_written.store(true, Ordering::Relaxed);
    };
    let read = async |at: usize| {
        while !is_written.load(Ordering::Relaxed) {
            client.call(cluster.nodes[at % 3].api, "TransactGetItems", reads(&keys[at..=at])).await;
        }
    };
    tokio::join!(write, futures::future::join_all((0..9).map(read)));
}

/// Clients that each send one transaction after another.
#[derive(Default)]
struct Load {
    /// The number of transactions that were acknowledged to any of them.
    acknowledged: AtomicUsize,
    stop: AtomicBool,
}

impl Load {
    /// Adds one to all `keys` again and again, until `stop` or the first transaction that is not acknowledged. Returns how many
    /// were acknowledged, and how many were not: one or none.
    async fn run(&self, client: &Client, port: u16, keys: &[String]) -> (u32, u32) {
        let mut acknowledged = 0;
        let body = add_one(keys);
        while !self.stop.load(Ordering::Relaxed) {
            let answer = client.try_call(port, "TransactWriteItems", &body).await;
            if !matches!(answer, Some((StatusCode::OK, _))) {
                return (acknowledged, 1);
            }
            acknowledged += 1;
            self.acknowledged.fetch_add(1, Ordering::Relaxed);
        }
        (acknowledged, 0)
    }
}

/// Waits until every item of `sets` can be written.
async fn wait_until_free(client: &Client, port: u16, sets: &[Vec<String>]) {
    for key in sets.iter().flatten() {
        let touch = json!({
            "TableName": "orders",
            "Key": pk(key),
            "UpdateExpression": "SET touched = :yes",
            "ExpressionAttributeValues": {":yes": {"BOOL": true}},
        });
        eventually("free", || async {
            let answer = client.try_call(port, "UpdateItem", &touch).await;
            matches!(answer, Some((StatusCode::OK, _)))
        })
        .await;
    }
}

/// A dead coordinator's locks last for five seconds (`docs/reference/limits.md`). This leaves time for the test's own requests on a slow
/// machine. Locks that no leader frees last for ever.
const FREE_WITHIN: Duration = Duration::from_secs(20);

/// A node is killed in the middle of transactions: it coordinates some, and holds items of others. Soon afterwards every item
/// can be written again, and each transaction has taken effect as a whole or not at all.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "cargo xtask test --extended"]
async fn a_killed_coordinator_leaves_nothing_locked_and_nothing_half_done() {
    let (mut cluster, client) = Cluster::with_orders().await;
    for round in 0..4_usize {
        let sets: Vec<Vec<String>> =
            (0..20).map(|set| names(&format!("{round}-{set}"), 3)).collect();
        let victim = cluster.leader_of(&client, (round + 1) % 3, 1).await.unwrap();
        let port = cluster.nodes[(victim + 1) % 3].api;
        let load = Arc::new(Load::default());
        let mut running = JoinSet::new();
        for (at, keys) in sets.iter().cloned().enumerate() {
            // A node that lives on repeats the transactions that it has sent to the victim, and each repetition takes over the
            // locks. Nobody repeats what clients have sent to the victim itself. The next leaders have to free those locks.
            let asked = if at % 5 == 0 { port } else { cluster.nodes[victim].api };
            let (load, client) = (Arc::clone(&load), Arc::clone(&client));
            running.spawn(async move { (at, load.run(&client, asked, &keys).await) });
        }
        let is_busy = || load.acknowledged.load(Ordering::Relaxed) >= sets.len();
        eventually("busy", || async { is_busy() }).await;
        let killed = Instant::now();
        cluster.nodes[victim].kill();
        load.stop.store(true, Ordering::Relaxed);
        let mut answered = running.join_all().await;
        answered.sort_unstable();
        wait_until_free(&client, port, &sets).await;
        let locked_for = killed.elapsed();
        println!("round {round}: all items free {locked_for:?} after the kill");
        assert!(locked_for < FREE_WITHIN, "items were locked for {locked_for:?}");
        for (keys, (_, (acknowledged, unknown))) in sets.iter().zip(answered) {
            let counters = settled_counters(&client, port, keys).await;
            let first = &counters[0];
            assert!(
                counters.iter().all(|counter| counter == first),
                "half a transaction: {counters:?}"
            );
            let counted: u32 = first.parse().unwrap();
            assert!(
                (acknowledged..=acknowledged + unknown).contains(&counted),
                "{acknowledged} acknowledged, {unknown} not, {counted} counted"
            );
        }
        cluster.nodes[victim].start();
        cluster.nodes[victim].wait_ready(&client).await;
        let asked = (victim + 1) % 3;
        cluster.wait_replicated(&client, asked).await;
    }
}
