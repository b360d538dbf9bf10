//! Restored items keep the versions that they had in a global table.

use std::time::Duration;

use bytes::Bytes;
use serde_json::{Value, json};
use stator_backup_files::manifest::BackupManifest;
use stator_backup_files::{manifest, names};
use stator_backups::describe::{backup_by_arn, table_uuid};
use stator_backups::source::Source;
use stator_catalog::message::ControlOperation;
use stator_catalog::rows::global::GlobalRow;
use stator_catalog::rows::{BackupStateRow, Row as _, table_key};
use stator_core::change::Change;
use stator_core::options::Upkeep;
use stator_formats::FormatLevel;
use stator_model::operations::{RestoreTableFromBackupRequest, RestoreTableToPointInTimeRequest};
use stator_replication::GroupId;
use stator_table::StoredItem;
use stator_table::version::{RegionId, Version};
use stator_types::Hlc;
use tokio::time::{Instant, sleep};

use super::moments::{restorable, switch_recovery_on};
use stator_harness::{TestNodes, simulate, write};

const REGION: &str = "us-east-1";

#[test]
#[ignore = "cargo xtask test --extended"]
fn restored_items_keep_their_versions() {
    simulate(async {
        let nodes = start(FormatLevel::GLOBAL_TABLES).await;
        let before = put(&nodes, "before").await;
        let early = back_up(&nodes, "orders").await;
        restore(&nodes, json!({"BackupArn": early, "TargetTableName": "plain"})).await;
        let version = before.version(RegionId::of(nodes.nodes[0].cluster.region()));
        assert_eq!(origins(&nodes, "plain", &["before"]).await, [Some(version)]);

        // The archive's copy is from before the table is global. The other items are in change files.
        switch_recovery_on(&nodes, "orders").await;
        let table = nodes.table("orders").await;
        restorable(&nodes, &table, before.hlc).await;
        make_global(&nodes, 0).await;
        let implied = put(&nodes, "implied").await;
        // A write below the horizon gets a version that differs from its commit timestamp.
        make_global(&nodes, implied.hlc.millis() + 3_600_000).await;
        let explicit = put(&nodes, "explicit").await;
        assert!(implied.origin().is_none() && explicit.origin().is_some());
        let second = explicit.hlc.millis() / 1_000 + 2;
        let versions =
            [before, implied, explicit].map(|item| Some(item.version(RegionId::of(REGION))));
        let keys = ["before", "implied", "explicit"];

        // An idle cluster publishes no progress, so write once more.
        sleep(Duration::from_secs(10)).await;
        put(&nodes, "later").await;
        restorable(&nodes, &table, Hlc::of_millis((second + 1) * 1_000)).await;
        let body = json!({"SourceTableName": "orders", "TargetTableName": "past", "RestoreDateTime": second});
        let request = RestoreTableToPointInTimeRequest::parse(body.to_string().as_bytes()).unwrap();
        nodes.nodes[0].backups.restore_to_point_in_time(&request, soon()).await.unwrap();
        assert_eq!(origins(&nodes, "past", &keys).await, versions);

        let arn = back_up(&nodes, "orders").await;
        restore(&nodes, json!({"BackupArn": arn, "TargetTableName": "again"})).await;
        assert_eq!(origins(&nodes, "again", &keys).await, versions);

        // Another cluster has only the manifests.
        let backup: BackupManifest =
            manifest::load(&nodes.store, &manifest_path(&arn)).await.unwrap();
        let table_id = table_uuid(table.row.table_id);
        let archive = Source::of_archive(&nodes.store, &table_id, None).await.unwrap();
        for record in [backup.table, archive.table] {
            assert_eq!(record.global_region.as_deref(), Some(REGION));
        }

        let arn = back_up(&nodes, "again").await;
        // Without an index, the leader loads the items by another path.
        let body = json!({
            "BackupArn": arn,
            "TargetTableName": "twice",
            "GlobalSecondaryIndexOverride": [],
        });
        restore(&nodes, body).await;
        assert_eq!(origins(&nodes, "twice", &keys).await, versions);

        restore(&nodes, json!({"BackupArn": early, "TargetTableName": "early"})).await;
        assert_eq!(origins(&nodes, "early", &["before"]).await, versions[..1]);
        nodes.stop().await;
    });
}

#[test]
fn the_region_in_a_manifest_gives_versions_only_from_level_3() {
    for (level, is_kept) in [(FormatLevel::BACKUPS, false), (FormatLevel::GLOBAL_TABLES, true)] {
        simulate(async move {
            let nodes = start(level).await;
            let version = put(&nodes, "a").await.version(RegionId::of("eu-west-1"));
            let arn = back_up(&nodes, "orders").await;
            let path = manifest_path(&arn);
            let mut backup: BackupManifest = manifest::load(&nodes.store, &path).await.unwrap();
            backup.table.global_region = Some("eu-west-1".to_owned());
            nodes.store.put(&path, manifest::write(&backup)).await.unwrap();
            restore(&nodes, json!({"BackupArn": arn, "TargetTableName": "again"})).await;
            assert_eq!(origins(&nodes, "again", &["a"]).await, [is_kept.then_some(version)]);
            nodes.stop().await;
        });
    }
}

fn soon() -> Instant {
    Instant::now() + Duration::from_secs(60)
}

async fn start(level: FormatLevel) -> TestNodes {
    let upkeep = Upkeep { archive_every: Duration::from_millis(200), ..Upkeep::default() };
    let nodes = TestNodes::start_at(level, 1, upkeep).await;
    let keys = json!([{"AttributeName": "pk", "KeyType": "HASH"}]);
    let body = json!({
        "TableName": "orders",
        "KeySchema": keys,
        "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
        "BillingMode": "PAY_PER_REQUEST",
        "GlobalSecondaryIndexes": [
            {"IndexName": "all", "KeySchema": keys, "Projection": {"ProjectionType": "ALL"}},
        ],
    });
    let body = Bytes::from(body.to_string());
    nodes.nodes[0].cluster.control(ControlOperation::CreateTable, body, soon()).await.unwrap();
    until_settled(&nodes, "orders").await;
    nodes
}

async fn until_settled(nodes: &TestNodes, name: &str) {
    nodes.table(name).await;
    let is_settled = || {
        let table = nodes.nodes[0].cluster.catalog.table(name).unwrap();
        table.is_active() && table.row.readers_settled
    };
    nodes.eventually("settled", is_settled).await;
}

async fn make_global(nodes: &TestNodes, horizon_millis: u64) {
    let meta = nodes.leader_of(GroupId::META).unwrap();
    let changed = meta.backups.change_for_backups(|state, counters| {
        let mut row = state.tables["orders"].row.clone();
        let global =
            GlobalRow { region: REGION.to_owned(), horizon_millis, ..GlobalRow::default() };
        row.extras.global = Some(Box::new(global));
        row.unsettle_readers(counters.version + 1);
        Change::of_rows(vec![(table_key("orders"), Some(row.encode()))], Vec::new())
    });
    changed.await.unwrap();
    until_settled(nodes, "orders").await;
}

async fn put(nodes: &TestNodes, key: &str) -> StoredItem {
    let table = nodes.table("orders").await;
    nodes.nodes[0].items.write(&write(&table, key, Some(&[])), soon()).await.unwrap();
    stored(nodes, "orders", key).await
}

async fn stored(nodes: &TestNodes, name: &str, key: &str) -> StoredItem {
    let table = nodes.table(name).await;
    let key = write(&table, key, None).key;
    let key = table.stored_key(table.partition_for(&key).unwrap(), &key);
    let read = || nodes.nodes[0].cluster.engine.get(stator_engine::Keyspace::Items, &key).unwrap();
    nodes.eventually("applied", || read().is_some()).await;
    StoredItem::open(read().unwrap()).unwrap()
}

/// Waits for the restore of the table.
async fn origins(nodes: &TestNodes, name: &str, keys: &[&str]) -> Vec<Option<Version>> {
    until_settled(nodes, name).await;
    assert_eq!(nodes.table(name).await.row.global(), None);
    let mut origins = Vec::new();
    for key in keys {
        origins.push(stored(nodes, name, key).await.origin());
    }
    origins
}

/// Returns the ARN of the complete backup.
pub(crate) async fn back_up(nodes: &TestNodes, name: &str) -> String {
    let node = nodes.any_node().await;
    let (cluster, deadline) = (&node.cluster, soon());
    let body = Bytes::from(json!({"TableName": name, "BackupName": "nightly"}).to_string());
    // There are no backups before the nodes know that they see the same store.
    let answer: Value = loop {
        match cluster.control(ControlOperation::CreateBackup, body.clone(), deadline).await {
            Ok(answer) => break serde_json::from_slice(&answer).unwrap(),
            Err(refusal) => assert!(Instant::now() < deadline, "{refusal}"),
        }
        sleep(Duration::from_millis(100)).await;
    };
    let arn = answer["BackupDetails"]["BackupArn"].as_str().unwrap();
    let is_available = || {
        backup_by_arn(&cluster.catalog.current(), arn)
            .is_some_and(|row| row.state == BackupStateRow::Available)
    };
    nodes.eventually("backed up", is_available).await;
    arn.to_owned()
}

fn manifest_path(arn: &str) -> String {
    names::within(&names::backup(arn.rsplit('/').next().unwrap()), "backup.json")
}

pub(crate) async fn restore(nodes: &TestNodes, body: Value) {
    let request = RestoreTableFromBackupRequest::parse(body.to_string().as_bytes()).unwrap();
    nodes.any_node().await.backups.restore_from_backup(&request, soon()).await.unwrap();
}
