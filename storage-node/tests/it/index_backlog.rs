//! Single writes, transactions and expiry refuse or wait while too many changes wait for an index.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::Request;
use serde_json::{Value, json};
use stator_core::options::Upkeep;
use stator_formats::FormatLevel;
use stator_group::backlog::WAITING_MAX;
use stator_indexes::outbox::RETRY_AFTER;
use stator_kit::clock::{SystemWallClock, WallClock as _};
use stator_kit::http::{ClientOptions, HttpClient};
use stator_kit::rng::OsRandom;
use stator_kit::sigv4::{AccessKey, sign};
use stator_kit::task::TaskOwner;
use stator_kit::telemetry::LogFilterHandle;
use stator_replication::PartitionId;
use stator_storage_node::config::Peer;
use stator_storage_node::node::{BackupPlace, DataDir, Node, NodeOptions, Seams, Security};
use stator_tables::unsupported::UnsupportedSettings;
use stator_throttle::Throttling;
use tokio::time::{Instant, sleep};

pub(super) async fn start() -> Node {
    let name = "dev".to_owned();
    let options = NodeOptions {
        data: DataDir::Memory,
        rack: name.clone(),
        peers: vec![Peer { name: name.clone(), address: "127.0.0.1:0".to_owned() }],
        address: None,
        name,
        newest_level: FormatLevel::NEWEST,
        region: "us-east-1".to_owned(),
        account_id: "000000000000".to_owned(),
        groups: Some(2),
        regions: stator_storage_node::node::Regions::Own,
        shared_db: false,
        credentials_file: None,
        access: Default::default(),
        security: Security::Insecure,
        api_listen: Some(([127, 0, 0, 1], 0).into()),
        replication_listen: None,
        rpc_listen: None,
        admin_listen: None,
        ops_listen: Some(([127, 0, 0, 1], 0).into()),
        cache_metrics: Vec::new(),
        request_memory_bytes: None,
        connections_max: stator_storage_node::config::CONNECTIONS_MAX,
        engine: Default::default(),
        read_leases: true,
        throttling: Throttling::Off,
        unsupported_settings: UnsupportedSettings::Store,
        index_wait: Duration::ZERO,
        keys: Arc::default(),
        backups: BackupPlace::None,
        recovery_days: None,
        backup_schedule: None,
        upkeep: Upkeep { expiry_scan: Duration::from_millis(50), ..Upkeep::default() },
    };
    let seams = Seams {
        clock: Arc::new(SystemWallClock),
        random: Arc::new(OsRandom),
        log_filter: LogFilterHandle::detached("info"),
    };
    let node = Node::start(options, seams).await.unwrap();
    while !node.readiness().is_ready() {
        sleep(Duration::from_millis(10)).await;
    }
    node
}

/// Calls one operation; the name of the error, and the whole answer.
pub(super) async fn call(
    http: &HttpClient,
    node: &Node,
    operation: &str,
    body: &Value,
) -> (Option<String>, Value) {
    let body = Bytes::from(body.to_string());
    let request = Request::post(format!("http://{}/", node.addresses().api.unwrap()))
        .header("x-amz-target", format!("DynamoDB_20120810.{operation}"))
        .header("content-type", "application/x-amz-json-1.0")
        .body(())
        .unwrap();
    let (mut parts, ()) = request.into_parts();
    let (key, now) = (AccessKey::new("any", "any"), SystemWallClock.now());
    sign(&mut parts, &body, &key, "us-east-1", "dynamodb", now).unwrap();
    let request = Request::from_parts(parts, body);
    let deadline = Instant::now() + Duration::from_secs(30);
    let answer = http.send(request, deadline).await.unwrap().into_body();
    let answer: Value = serde_json::from_slice(&answer).unwrap();
    let error = answer["__type"].as_str();
    let error = error.and_then(|name| name.rsplit('#').next());
    (error.map(str::to_owned), answer)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn single_writes_transactions_and_expiry_wait_for_an_index_that_is_behind() {
    let node = start().await;
    let database = node.database().unwrap();
    let tasks = TaskOwner::new("test client");
    let http = HttpClient::new(ClientOptions::default(), &tasks);
    let definition = json!({
        "TableName": "orders",
        "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
        "AttributeDefinitions": [
            {"AttributeName": "pk", "AttributeType": "S"}, {"AttributeName": "g", "AttributeType": "S"},
        ],
        "BillingMode": "PAY_PER_REQUEST",
        "GlobalSecondaryIndexes": [{
            "IndexName": "by-g",
            "KeySchema": [{"AttributeName": "g", "KeyType": "HASH"}],
            "Projection": {"ProjectionType": "ALL"},
        }],
    });
    assert_eq!(call(&http, &node, "CreateTable", &definition).await.0, None);
    let until = (SystemWallClock.now_unix_millis() / 1_000 - 60).to_string();
    let item = |pk: &str| json!({"pk": {"S": pk}, "g": {"S": "1"}, "until": {"N": until}});
    let put = |pk: &str| json!({"TableName": "orders", "Item": item(pk)});
    while call(&http, &node, "PutItem", &put("old")).await.0.is_some() {
        sleep(Duration::from_millis(10)).await;
    }

    // From now on too many changes wait in each partition.
    let fill = || {
        let table = database.cluster.catalog().table("orders").unwrap();
        let partitions = table.row.partitions.iter();
        let waiting: BTreeMap<PartitionId, u64> =
            partitions.map(|partition| (partition.partition_id, WAITING_MAX + 1)).collect();
        for local in database.cluster.groups.all().values() {
            local.backlog.set(waiting.clone());
        }
    };
    // The pump corrects the count when it has delivered the record of the first write.
    loop {
        fill();
        sleep(RETRY_AFTER).await;
        let table = database.cluster.catalog().table("orders").unwrap();
        let first = table.row.partitions.first().unwrap();
        let local = database.cluster.groups.get(first.group_id).unwrap();
        if local.backlog.waiting(first.partition_id) > WAITING_MAX {
            break;
        }
    }
    fill();
    let (single, _) = call(&http, &node, "PutItem", &put("new")).await;
    assert_eq!(single.as_deref(), Some("ThrottlingException"));
    let write = |action: &str, body: Value| json!({"TransactItems": [{action: body}]});
    let (error, answer) = call(&http, &node, "TransactWriteItems", &write("Put", put("new"))).await;
    assert_eq!(error.as_deref(), Some("TransactionCanceledException"), "{answer}");
    assert_eq!(answer["CancellationReasons"][0]["Code"], "ThrottlingError");
    let check = json!({
        "TableName": "orders", "Key": {"pk": {"S": "new"}},
        "ConditionExpression": "attribute_not_exists(pk)",
    });
    let checked = call(&http, &node, "TransactWriteItems", &write("ConditionCheck", check)).await;
    assert_eq!(checked.0, None, "a check adds no record: {}", checked.1);

    let ttl = json!({"AttributeName": "until", "Enabled": true});
    let ttl = json!({"TableName": "orders", "TimeToLiveSpecification": ttl});
    assert_eq!(call(&http, &node, "UpdateTimeToLive", &ttl).await.0, None);
    let get = json!({"TableName": "orders", "Key": {"pk": {"S": "old"}}, "ConsistentRead": true});
    for _ in 0..10 {
        sleep(Duration::from_millis(50)).await;
        let (_, got) = call(&http, &node, "GetItem", &get).await;
        assert_eq!(got["Item"]["g"]["S"], "1", "it has expired and its index is behind");
    }
    for local in database.cluster.groups.all().values() {
        local.backlog.set(BTreeMap::new());
    }
    while call(&http, &node, "GetItem", &get).await.1 != json!({}) {
        sleep(Duration::from_millis(10)).await;
    }
    drop(database);
    node.shutdown().await;
}
