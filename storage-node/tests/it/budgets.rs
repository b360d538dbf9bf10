//! What a request at one connection may cost three nodes, in allocations and in messages between them.
//!
//! A change that exceeds a budget needs a reason. One that stays well below lowers it. `cargo xtask bench etcd` prints these counts.

use futures::future::join_all;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::harness::{Client, Cluster, Process, add_hit, pk};

const ROUNDS: u32 = 5;
/// A multiple of the number of nodes, which are asked in turn.
const REQUESTS: u32 = 45;

const COSTS: [&str; 2] = ["stator_allocations_total ", "stator_rpc_calls_total "];
const APPLIED: [&str; 2] = ["stator_applied_commands_total ", "stator_applied_entries_total "];

/// The sums of two counters over all nodes.
async fn totals(client: &Client, cluster: &Cluster, names: [&str; 2]) -> [f64; 2] {
    let mut pages = String::new();
    for node in &cluster.nodes {
        pages += &client.get(node.ops, "/metrics").await.unwrap().1;
    }
    names.map(|name| {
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
        let (before, began) = (totals(client, cluster, COSTS).await, Instant::now());
        for (number, node) in (0..REQUESTS).zip(cluster.nodes.iter().cycle()) {
            client.call(node.api, operation, body(round * REQUESTS + number)).await;
        }
        let (took, after) = (began.elapsed(), totals(client, cluster, COSTS).await);
        sleep(took).await;
        let rested = totals(client, cluster, COSTS).await;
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
    let (cluster, client) = Cluster::start_with_default_groups(3, &[]).ready_with_orders().await;
    let put: fn(u32) -> Value = |number| json!({"TableName": "orders", "Item": pk(number)});
    let get: fn(u32) -> Value = |number| json!({"TableName": "orders", "Key": pk(number)});
    let strong: fn(u32) -> Value =
        |number| json!({"TableName": "orders", "Key": pk(number), "ConsistentRead": true});
    let batch: fn(u32) -> Value = |number| {
        let put = |at| json!({"PutRequest": {"Item": pk(format!("{number}-{at}"))}});
        json!({"RequestItems": {"orders": (0..25).map(put).collect::<Vec<_>>()}})
    };
    let budgets = [
        ("PutItem", put, [320.0, 5.0]),
        ("GetItem", get, [24.0, 0.5]),
        ("GetItem", strong, [65.0, 2.0]),
        ("BatchWriteItem", batch, [1_600.0, 8.0]),
    ];
    assert!(
        totals(&client, &cluster, COSTS).await.iter().all(|total| *total > 0.0),
        "nothing is counted"
    );
    let mut exceeded = Vec::new();
    for (operation, body, budget) in budgets {
        let cost = cost(&client, &cluster, operation, body).await;
        println!("{operation}: {cost:.2?} of {budget:?}");
        exceeded.extend((cost[0] > budget[0] || cost[1] > budget[1]).then_some((operation, cost)));
    }
    assert_eq!(exceeded, []);
}

/// Returns the commands for each request and in each log entry, while 32 clients at all nodes send `REQUESTS` each.
async fn sharing(operation: &str, body: fn(String) -> Value) -> [f64; 2] {
    let (cluster, client) = Cluster::start_with_default_groups(3, &[]).ready_with_orders().await;
    let before = totals(&client, &cluster, APPLIED).await;
    let send = async |(number, node): (u32, &Process)| {
        for request in 0..REQUESTS {
            client.call(node.api, operation, body(format!("{number}-{request}"))).await;
        }
    };
    join_all((0..32).zip(cluster.nodes.iter().cycle()).map(send)).await;
    let after = totals(&client, &cluster, APPLIED).await;
    let [commands, entries] = [0, 1].map(|at| (after[at] - before[at]) / 3.0);
    [commands / f64::from(32 * REQUESTS), commands / entries]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "cargo xtask test --extended"]
async fn with_default_settings_writes_and_transactions_are_one_command_and_share_entries() {
    let put: fn(String) -> Value = |name| json!({"TableName": "orders", "Item": pk(name)});
    let order: fn(String) -> Value = |name| {
        let put = json!({"Put": {"TableName": "orders", "Item": pk(&name)}});
        let count = json!({"Update": add_hit("orders", &pk("stock"))});
        json!({"TransactItems": [put, count], "ClientRequestToken": name})
    };
    for (operation, body) in [("PutItem", put), ("TransactWriteItems", order)] {
        let [commands, in_entry] = sharing(operation, body).await;
        println!("{operation}: {commands:.2} commands, {in_entry:.1} in an entry");
        assert!(commands < 1.05 && in_entry >= 6.0, "{operation}: {commands}, {in_entry}");
    }
}
