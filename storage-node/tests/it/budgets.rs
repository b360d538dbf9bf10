//! What a request at one connection may cost three nodes, in allocations and in messages between them.
//!
//! A change that exceeds a budget needs a reason. One that stays well below lowers it. `cargo xtask bench etcd` prints these counts.

use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::harness::{Client, Cluster, pk};

const ROUNDS: u32 = 5;
/// A multiple of the number of nodes, which are asked in turn.
const REQUESTS: u32 = 45;

/// The allocations and the calls between nodes so far.
async fn totals(client: &Client, cluster: &Cluster) -> [f64; 2] {
    let mut pages = String::new();
    for node in &cluster.nodes {
        pages += &client.get(node.ops, "/metrics").await.unwrap().1;
    }
    ["stator_allocations_total ", "stator_rpc_calls_total "].map(|name| {
        let values = pages.lines().filter_map(|line| line.strip_prefix(name));
        values.map(|value| value.parse::<f64>().unwrap()).sum()
    })
}

/// The allocations and calls of one request, in the cheapest round.
///
/// Heartbeats and other upkeep count, too, and more of them the slower the machine is. So each round subtracts as long a rest.
async fn cost(
    client: &Client,
    cluster: &Cluster,
    operation: &str,
    body: fn(u32) -> Value,
) -> [f64; 2] {
    let mut rounds = Vec::new();
    for round in 0..ROUNDS {
        let (before, began) = (totals(client, cluster).await, Instant::now());
        for (number, node) in (0..REQUESTS).zip(cluster.nodes.iter().cycle()) {
            client.call(node.api, operation, body(round * REQUESTS + number)).await;
        }
        let (took, after) = (began.elapsed(), totals(client, cluster).await);
        sleep(took).await;
        let rested = totals(client, cluster).await;
        rounds.push(
            [0, 1].map(|at| {
                (after[at] - before[at] - (rested[at] - after[at])) / f64::from(REQUESTS)
            }),
        );
    }
    [0, 1].map(|at| rounds.iter().map(|round| round[at]).fold(f64::MAX, f64::min))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "cargo xtask test --extended"]
async fn requests_stay_within_their_budgets() {
    let (cluster, client) = Cluster::with_orders().await;
    let put: fn(u32) -> Value = |number| json!({"TableName": "orders", "Item": pk(number)});
    let get: fn(u32) -> Value = |number| json!({"TableName": "orders", "Key": pk(number)});
    let strong: fn(u32) -> Value =
        |number| json!({"TableName": "orders", "Key": pk(number), "ConsistentRead": true});
    let batch: fn(u32) -> Value = |number| {
        let put = |at| json!({"PutRequest": {"Item": pk(format!("{number}-{at}"))}});
        json!({"RequestItems": {"orders": (0..25).map(put).collect::<Vec<_>>()}})
    };
    let budgets = [
        ("PutItem", put, [360.0, 5.5]),
        ("GetItem", get, [24.0, 0.5]),
        ("GetItem", strong, [65.0, 2.0]),
        ("BatchWriteItem", batch, [2_400.0, 24.0]),
    ];
    assert!(totals(&client, &cluster).await.iter().all(|total| *total > 0.0), "nothing is counted");
    let mut exceeded = Vec::new();
    for (operation, body, budget) in budgets {
        let cost = cost(&client, &cluster, operation, body).await;
        println!("{operation}: {cost:.2?} of {budget:?}");
        exceeded.extend((cost[0] > budget[0] || cost[1] > budget[1]).then_some((operation, cost)));
    }
    assert_eq!(exceeded, []);
}
