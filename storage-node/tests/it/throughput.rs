//! Three nodes that serve one table enforce its throughput together.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use http::StatusCode;
use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::harness::{Client, Cluster, SOON, pk};

/// Units a second for reads and for writes. A table saves the units of one second.
const RATE: u32 = 20;

/// Keeps asking the nodes on `ports` until `units` were consumed, and returns how long that took.
async fn consume(
    client: &Arc<Client>,
    ports: &[u16],
    operation: &'static str,
    units: u32,
) -> Duration {
    let began = Instant::now();
    let consumed = Arc::new(AtomicU32::new(0));
    let mut callers = JoinSet::new();
    // Two callers for each node, so that it always has more requests than units.
    for (at, port) in ports.iter().chain(ports).copied().enumerate() {
        let (client, consumed) = (Arc::clone(client), Arc::clone(&consumed));
        callers.spawn(async move {
            let mut key = at;
            while consumed.load(Ordering::Relaxed) < units {
                assert!(began.elapsed() < SOON, "{consumed:?} of {units}");
                key += 7;
                let item = pk(key);
                let body = match operation {
                    "PutItem" => json!({"TableName": "slow", "Item": item}),
                    _ => json!({"TableName": "slow", "Key": item, "ConsistentRead": true}),
                };
                match client.try_call(port, operation, &body).await {
                    Some((StatusCode::OK, _)) => _ = consumed.fetch_add(1, Ordering::Relaxed),
                    Some((StatusCode::BAD_REQUEST, _)) => sleep(Duration::from_millis(10)).await,
                    other => panic!("{operation}: {other:?}"),
                }
            }
        });
    }
    callers.join_all().await;
    began.elapsed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "cargo xtask test --extended"]
async fn a_table_has_its_throughput_once_and_any_node_can_use_it() {
    let cluster = Cluster::start();
    let client = Arc::new(Client::signed());
    cluster.wait_ready(&client).await;
    let ports: Vec<u16> = cluster.nodes.iter().map(|node| node.api).collect();
    let table = json!({
        "TableName": "slow",
        "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
        "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
        "BillingMode": "PAY_PER_REQUEST",
        "OnDemandThroughput": {"MaxReadRequestUnits": RATE, "MaxWriteRequestUnits": RATE},
    });
    client.call(ports[0], "CreateTable", table).await;

    // After the saved units, this takes five seconds at the table's rate. It would take one if each node allowed the whole rate.
    let least = Duration::from_secs(3);
    for operation in ["PutItem", "GetItem"] {
        let took = consume(&client, &ports, operation, 6 * RATE).await;
        assert!(took > least, "{operation} through all nodes: {took:?}");
    }
    // This takes four seconds at the table's rate, and would take twelve at a third of it.
    let took = consume(&client, &ports[1..2], "GetItem", 4 * RATE).await;
    assert!(took < Duration::from_secs(9), "through one node: {took:?}");
}
