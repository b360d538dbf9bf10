//! Exports, imports and bulk puts as a whole, over three nodes.
//!
//! Simulated time stands still while a thread waits for the rest of the program. So all files are small enough to be read ahead.

use std::collections::BTreeSet;
use std::ops::RangeBounds as _;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde_json::{Value, json};
use stator_catalog::message::ControlOperation;
use stator_core::options::Upkeep;
use stator_database::Database;
use stator_engine::Keyspace;
use stator_formats::FormatLevel;
use stator_model::error::ApiError;
use stator_model::operations::{
    BulkOperationStatus, ExportStatus, ExportTableToPointInTimeRequest, ImportStatus,
    ImportTableRequest, StartBulkPutItemsRequest,
};
use stator_replication::GroupId;
use stator_table::keys::hash_range;
use tokio::time::{Instant, sleep};

use stator_harness::{TestNodes, simulate, write};

const ITEMS: usize = 40;

fn soon() -> Instant {
    Instant::now() + Duration::from_secs(60)
}

fn bytes(body: &Value) -> Bytes {
    Bytes::from(body.to_string())
}

/// Repeats a request until it is accepted. There are no backups while the nodes find out whether they see the same store.
async fn accepted<F>(request: impl Fn(Instant) -> F) -> Bytes
where
    F: Future<Output = Result<Bytes, ApiError>>,
{
    let deadline = soon();
    loop {
        match request(Instant::now() + Duration::from_secs(3)).await {
            Ok(answer) => return answer,
            Err(refusal) => assert!(Instant::now() < deadline, "{refusal}"),
        }
        sleep(Duration::from_millis(100)).await;
    }
}

/// Three nodes with the table `orders`, which has items and recovery.
async fn begin(seed: u64) -> TestNodes {
    let upkeep = Upkeep { archive_every: Duration::from_millis(300), ..Upkeep::default() };
    let nodes = TestNodes::start_at(FormatLevel::BACKUPS, seed, upkeep).await;
    let table = nodes.create_table("orders").await;
    for number in 0..ITEMS {
        let put = write(&table, &format!("k{number}"), Some(&[("v", "1")]));
        nodes.nodes[0].items.write(&put, soon()).await.unwrap();
    }
    let body = bytes(&json!({
        "TableName": "orders",
        "PointInTimeRecoverySpecification": {"PointInTimeRecoveryEnabled": true},
    }));
    let operation = ControlOperation::UpdateContinuousBackups;
    accepted(|deadline| nodes.nodes[0].cluster.control(operation, body.clone(), deadline)).await;
    nodes
}

/// Cuts the leader of the meta group off, which does the work. Returns its place, and a node that is still connected.
fn cut_worker_off(nodes: &TestNodes) -> (usize, &Arc<Database>) {
    let leader = nodes.leader_of(GroupId::META).unwrap();
    let at = nodes.nodes.iter().position(|node| Arc::ptr_eq(node, &leader)).unwrap();
    nodes.cut_off(at, true);
    (at, &nodes.nodes[(at + 1) % 3])
}

/// The number of different items that a table has ever had.
async fn count(nodes: &TestNodes, name: &str) -> usize {
    let table = nodes.table(name).await;
    let range = hash_range(table.storage_id(), 0, u64::MAX);
    let written = nodes.written.lock();
    let items = written
        .iter()
        .filter(|(keyspace, key, _)| *keyspace == Keyspace::Items && range.contains(&key.to_vec()));
    items.map(|(_, key, _)| key.to_vec()).collect::<BTreeSet<_>>().len()
}

fn text<'a>(answer: &'a Value, path: &str) -> &'a str {
    answer.pointer(path).and_then(Value::as_str).unwrap_or_else(|| panic!("{path} in {answer}"))
}

/// Exports `orders`, and returns the folder of its data.
async fn export(nodes: &TestNodes) -> String {
    let arn = nodes.table("orders").await.arn.clone();
    let request = json!({"TableArn": arn, "S3Bucket": "bucket"});
    let request = ExportTableToPointInTimeRequest::parse(&bytes(&request)).unwrap();
    let answer =
        accepted(|deadline| nodes.nodes[0].transfers.export_table(&request, deadline)).await;
    let answer: Value = serde_json::from_slice(&answer).unwrap();
    let arn = text(&answer, "/ExportDescription/ExportArn").to_owned();
    let (cut, node) = cut_worker_off(nodes);
    // The node may not know of it yet.
    let described = || node.transfers.describe_export(&arn).ok();
    let has_ended = || described().is_some_and(|it| it.export_status != ExportStatus::InProgress);
    nodes.eventually("exported", has_ended).await;
    nodes.cut_off(cut, false);
    let done = described().unwrap();
    assert_eq!(done.export_status, ExportStatus::Completed, "{done:?}");
    assert_eq!(done.item_count, Some(ITEMS as u64));
    done.export_manifest.unwrap().replace("manifest-summary.json", "data/")
}

#[test]
fn items_leave_a_table_and_come_back_although_leaders_are_cut_off() {
    simulate(async {
        let nodes = begin(1).await;
        let folder = export(&nodes).await;

        let request = json!({
            "S3BucketSource": {"S3Bucket": "bucket", "S3KeyPrefix": folder},
            "InputFormat": "DYNAMODB_JSON", "InputCompressionType": "GZIP",
            "TableCreationParameters": {
                "TableName": "again", "BillingMode": "PAY_PER_REQUEST",
                "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
                "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
            },
        });
        let request = ImportTableRequest::parse(&bytes(&request)).unwrap();
        let answer =
            accepted(|deadline| nodes.nodes[0].transfers.import_table(&request, deadline)).await;
        let answer: Value = serde_json::from_slice(&answer).unwrap();
        let arn = text(&answer, "/ImportTableDescription/ImportArn").to_owned();
        let (cut, node) = cut_worker_off(&nodes);
        let described = || node.transfers.describe_import(&arn).ok();
        let has_ended =
            || described().is_some_and(|it| it.import_status != ImportStatus::InProgress);
        nodes.eventually("imported", has_ended).await;
        nodes.cut_off(cut, false);
        let done = described().unwrap();
        assert_eq!(done.import_status, ImportStatus::Completed, "{done:?}");
        assert_eq!((done.imported_item_count, done.error_count), (ITEMS as u64, 0));
        assert_eq!(count(&nodes, "again").await, ITEMS);
        assert!(nodes.table("again").await.is_active());
        nodes.stop().await;
    });
}

#[test]
fn a_bulk_put_ends_under_the_next_leader() {
    simulate(async {
        const RECORDS: usize = 600;
        let nodes = begin(2).await;
        let line = |number| format!("{{\"Item\":{{\"pk\":{{\"S\":\"n{number}\"}}}}}}\n");
        let is_new =
            r#"{"Item":{"pk":{"S":"k1"}},"ConditionExpression":"attribute_not_exists(pk)"}"#;
        let file = (0..RECORDS).map(line).collect::<String>() + is_new + "\nbad\n";
        nodes.store.put("bucket/in/a", Bytes::from(file)).await.unwrap();
        let request = json!({
            "TableName": "orders", "MaxWriteRequestUnits": 1_024,
            "InputS3Configuration": {"S3Bucket": "bucket", "InputFormat": "DYNAMODB_JSON", "S3KeyPrefix": "in/"},
            "OutputS3Configuration": {"S3Bucket": "bucket", "S3KeyPrefix": "out", "OutputType": ["ERROR", "CONDITION_CHECK_FAILURE"]},
        });
        let request = StartBulkPutItemsRequest::parse(&bytes(&request)).unwrap();
        let answer =
            accepted(|deadline| nodes.nodes[0].transfers.start_bulk_put(&request, deadline)).await;
        let answer: Value = serde_json::from_slice(&answer).unwrap();
        let arn = text(&answer, "/BulkOperationDescription/BulkOperationArn").to_owned();
        let (cut, node) = cut_worker_off(&nodes);
        let described = || node.transfers.describe_bulk_put(&arn).ok();
        let has_ended = || described().is_some_and(|it| it.bulk_operation_status.is_final());
        nodes.eventually("put", has_ended).await;
        nodes.cut_off(cut, false);
        let done = described().unwrap();
        assert_eq!(
            done.bulk_operation_status,
            BulkOperationStatus::CompletedWithErrors,
            "{done:?}"
        );
        assert_eq!((done.processed_item_count, done.failed_item_count), (RECORDS as u64 + 2, 1));
        assert_eq!(count(&nodes, "orders").await, ITEMS + RECORDS);
        let reports = nodes.store.list("bucket/out").await.unwrap();
        for kind in ["/errors/", "/condition-check-failures/", "/manifest-files.json"] {
            assert!(reports.iter().any(|file| file.path.contains(kind)), "{kind} in {reports:?}");
        }
        nodes.stop().await;
    });
}
