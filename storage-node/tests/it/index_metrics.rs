//! The gauges of global indexes, while the test holds up what they measure.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use http::Request;
use serde_json::{Value, json};
use stator_catalog::rows::PartitionRow;
use stator_group::state::delivery_mark_key;
use stator_kit::http::{ClientOptions, HttpClient};
use stator_kit::task::TaskOwner;
use stator_replication::GroupId;
use stator_storage_node::node::Node;
use tokio::time::{Instant, sleep};

use crate::index_backlog::{call, start};

const WITHIN: Duration = Duration::from_secs(60);

/// A node with the table `orders`.
struct Scene {
    node: Node,
    http: HttpClient,
    _tasks: TaskOwner,
}

impl Scene {
    async fn new() -> Self {
        let tasks = TaskOwner::new("test client");
        let http = HttpClient::new(ClientOptions::default(), &tasks);
        let scene = Self { node: start().await, http, _tasks: tasks };
        let definition = json!({
            "TableName": "orders",
            "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
            "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
            "BillingMode": "PAY_PER_REQUEST",
        });
        scene.must("CreateTable", definition).await;
        scene
    }

    /// Repeats the call while the table is not ready for it.
    async fn must(&self, operation: &str, body: Value) {
        let deadline = Instant::now() + WITHIN;
        while let (Some(_), answer) = call(&self.http, &self.node, operation, &body).await {
            assert!(Instant::now() < deadline, "{operation}: {answer}");
            sleep(Duration::from_millis(10)).await;
        }
    }

    async fn put(&self, pk: &str) {
        let item = json!({"pk": {"S": pk}, "g": {"S": "1"}});
        self.must("PutItem", json!({"TableName": "orders", "Item": item})).await;
    }

    async fn add_index(&self) {
        let update = json!({
            "TableName": "orders",
            "AttributeDefinitions": [{"AttributeName": "g", "AttributeType": "S"}],
            "GlobalSecondaryIndexUpdates": [{"Create": {
                "IndexName": "by-g",
                "KeySchema": [{"AttributeName": "g", "KeyType": "HASH"}],
                "Projection": {"ProjectionType": "ALL"},
            }}],
        });
        self.must("UpdateTable", update).await;
    }

    /// Waits until the value of a series, or its absence, is as `expected`.
    async fn until(&self, series: &str, expected: impl Fn(Option<f64>) -> bool) {
        let deadline = Instant::now() + WITHIN;
        let url = format!("http://{}/metrics", self.node.addresses().ops.unwrap());
        loop {
            let request = Request::get(&url).body(Bytes::new()).unwrap();
            let body = self.http.send(request, deadline + WITHIN).await.unwrap().into_body();
            let text = String::from_utf8_lossy(&body).into_owned();
            let value = text.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
            if expected(value.map(|value| value.parse().unwrap())) {
                return;
            }
            assert!(Instant::now() < deadline, "{series} is {value:?}");
            sleep(Duration::from_millis(50)).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn metrics_show_how_far_an_index_is_filled_and_how_far_it_is_behind() {
    const PROGRESS: &str = r#"stator_index_backfill_ratio{table="orders",index="by-g"}"#;
    const WAITING: &str = r#"stator_index_waiting_changes{table="orders"}"#;
    const LAG: &str = r#"stator_index_lag_seconds{table="orders"}"#;
    const DELIVERED: &str = "stator_index_delivery_seconds_count";
    let scene = Scene::new().await;
    let database = scene.node.database().unwrap();
    let local = |partition: &PartitionRow| database.cluster.groups.get(partition.group_id).unwrap();
    scene.put("old").await;

    // The backfill does not enter a partition whose outbox seems full.
    let partitions = database.cluster.catalog().table("orders").unwrap().row.partitions.clone();
    let (held, free) = partitions.split_first().unwrap();
    local(held).backlog.add(held.partition_id, 10_000);
    scene.add_index().await;
    let expected = free.len() as f64 / partitions.len() as f64;
    scene.until(PROGRESS, |part| part.is_some_and(|part| (part - expected).abs() < 0.001)).await;
    local(held).backlog.remove(held.partition_id, u64::MAX);
    scene.until(PROGRESS, |part| part.is_none()).await;
    scene.until(DELIVERED, |count| count == Some(0.0)).await;

    // A partition of the index takes no index batch while its marks are latched.
    let table = database.cluster.catalog().table("orders").unwrap();
    let mut marks: BTreeMap<u32, Vec<Bytes>> = BTreeMap::new();
    for target in &table.row.global_indexes[0].partitions {
        let mark =
            |source: &PartitionRow| delivery_mark_key(target.partition_id, source.partition_id);
        marks.entry(target.group_id.0).or_default().extend(partitions.iter().map(mark));
    }
    let mut latches = Vec::new();
    for (group, keys) in &marks {
        let (local, keys) = (database.cluster.groups.get(GroupId(*group)).unwrap(), keys.iter());
        let latched = local.latch_all(keys.map(|key| &**key), Instant::now() + WITHIN).await;
        latches.push(latched.unwrap());
    }
    scene.put("new").await;
    scene.until(WAITING, |count| count == Some(1.0)).await;
    scene.until(LAG, |seconds| seconds >= Some(1.0)).await;
    drop(latches);
    scene.until(WAITING, |count| count == Some(0.0)).await;
    scene.until(LAG, |seconds| seconds == Some(0.0)).await;
    scene.until(DELIVERED, |count| count >= Some(1.0)).await;
    scene.until("stator_index_delivery_seconds_sum", |seconds| seconds >= Some(0.9)).await;

    // With too many changes in its outbox, a partition throttles writes.
    partitions.iter().for_each(|full| local(full).backlog.add(full.partition_id, 60_000));
    let put = json!({"TableName": "orders", "Item": {"pk": {"S": "old"}, "g": {"S": "2"}}});
    assert!(call(&scene.http, &scene.node, "PutItem", &put).await.0.is_some());
    let throttles = r#"stator_throttle_events_total{table="orders",index="by-g",reason="IndexWriteKeyRangeThroughputExceeded"}"#;
    scene.until(throttles, |count| count == Some(1.0)).await;
    drop(database);
    scene.node.shutdown().await;
}
