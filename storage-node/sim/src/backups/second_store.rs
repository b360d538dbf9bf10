//! Mirrors of backups in the second store, and restores from them.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde_json::{Value, json};
use stator_backup_files::check::Depth;
use stator_backup_files::second::deleted_folders;
use stator_backup_files::{BackupStore, check, names};
use stator_backups::second_store::SOON;
use stator_catalog::message::ControlOperation;
use stator_catalog::rows::{BackupRow, BackupStateRow, MirrorRow};
use stator_core::options::{StoreTiming, Upkeep};
use stator_database::Database;
use stator_formats::FormatLevel;
use stator_model::operations::{JobId, RestoreTableFromBackupRequest};
use stator_replication::GroupId;
use tokio::time::{Instant, sleep, timeout};

use stator_harness::{TestNodes, simulate, write};

const LIMIT: Duration = Duration::from_secs(60);
const MISSING_FOR: Duration = Duration::from_secs(20);

/// Makes a backup of a table with one item. Returns its ARN.
async fn back_up(nodes: &TestNodes) -> String {
    let (node, deadline) = (&nodes.nodes[0], Instant::now() + LIMIT);
    let table = nodes.create_table("orders").await;
    node.items.write(&write(&table, "a", Some(&[("v", "1")])), deadline).await.unwrap();
    let body = Bytes::from(json!({"TableName": "orders", "BackupName": "first"}).to_string());
    // There are no backups before the nodes know that they see the same store.
    let answer = loop {
        let asked =
            node.cluster.control(ControlOperation::CreateBackup, body.clone(), deadline).await;
        match asked {
            Ok(answer) => break answer,
            Err(refusal) => assert!(Instant::now() < deadline, "{refusal}"),
        }
        sleep(Duration::from_millis(100)).await;
    };
    let answer: Value = serde_json::from_slice(&answer).unwrap();
    answer["BackupDetails"]["BackupArn"].as_str().unwrap().to_owned()
}

fn row(node: &Database) -> Arc<BackupRow> {
    node.cluster.catalog.current().backups.values().next().cloned().unwrap()
}

#[test]
fn a_backup_is_restored_from_its_copy_when_the_first_store_is_lost() {
    simulate(async {
        let upkeep = Upkeep { archive_every: Duration::from_millis(300), ..Upkeep::default() };
        let nodes = TestNodes::start_at(FormatLevel::BACKUPS, 1, upkeep).await;
        let arn = back_up(&nodes).await;
        let (node, deadline) = (&nodes.nodes[0], Instant::now() + LIMIT);
        let id = JobId::parse(arn.rsplit('/').next().unwrap()).unwrap();
        let is_copied =
            || node.backups.backup_copy(id).is_some_and(|copy| copy.copied_date_time.is_some());
        nodes.eventually("copied", is_copied).await;
        let location = node.backups.backup_copy(id).unwrap().location.unwrap();
        assert!(location.ends_with(&format!("/backups/{id}")), "{location}");

        nodes.store.delete_folder("backups").await.unwrap();
        let body = json!({"TargetTableName": "again", "BackupArn": arn}).to_string();
        let request = RestoreTableFromBackupRequest::parse(body.as_bytes()).unwrap();
        node.backups.restore_from_backup(&request, deadline).await.unwrap();
        let is_active =
            || node.cluster.catalog.table("again").is_some_and(|table| table.is_active());
        nodes.eventually("restored", is_active).await;

        let leader = nodes.leader_of(GroupId::META).unwrap();
        let row = row(&leader);
        let removed = BackupStateRow::Removed { since_millis: 5, failure: None };
        let deleted = BackupRow { state: removed, ..(*row).clone() };
        assert!(leader.backups.tombstone_in_second_store(&deleted, 5).await);
        let manifest = format!("backups/{id}/backup.json");
        assert!(nodes.second_store.get(&manifest).await.is_ok());
        // The nodes of tests keep no copies of deleted backups. After its work, the call waits for a change.
        assert!(timeout(SOON, leader.backups.maintain_second_store()).await.is_err());
        assert!(nodes.second_store.get(&manifest).await.is_err());
        nodes.stop().await;
    });
}

#[test]
fn the_first_store_under_another_name_is_no_second_one() {
    simulate(async {
        let nodes = TestNodes::start_at(FormatLevel::BACKUPS, 1, Upkeep::default()).await;
        let node = &nodes.nodes[0];
        nodes.eventually("seen", || node.backups.second.mark().is_some()).await;
        let claimed = nodes.store.get("cluster.json").await.unwrap();
        nodes.second_store.put("cluster.json", claimed).await.unwrap();
        node.backups.look_at_second_store().await;
        assert_eq!(node.backups.second.mark(), None);
        let problem = node.backups.second.problem().unwrap();
        assert!(problem.contains("the same place as the first"), "{problem}");
        nodes.stop().await;
    });
}

#[test]
fn a_second_store_that_fails_the_check_gets_no_copies_until_it_passes() {
    simulate(async {
        let nodes = TestNodes::start_at(FormatLevel::BACKUPS, 1, Upkeep::default()).await;
        let node = &nodes.nodes[0];
        nodes.eventually("seen", || node.backups.second.mark().is_some()).await;
        let wrong = format!("probe/{}/1", node.cluster.identity.name);
        nodes.second_store.put(&wrong, Bytes::from_static(b"other bytes")).await.unwrap();
        node.backups.second.note(Err("a write has failed".to_owned()));
        node.backups.look_at_second_store().await;
        assert_eq!(node.backups.second.mark(), None);
        let problem = node.backups.second.problem().unwrap();
        assert!(problem.contains("failed at reading a file"), "{problem}");
        nodes.second_store.delete(&[wrong]).await.unwrap();
        node.backups.look_at_second_store().await;
        assert!(node.backups.second.mark().is_some());
        nodes.stop().await;
    });
}

/// Three nodes with a backup of `orders` in both stores, and its ARN.
async fn with_copied_backup() -> (TestNodes, String) {
    let store = StoreTiming { missing_bucket: MISSING_FOR, ..StoreTiming::default() };
    let upkeep = Upkeep { archive_every: Duration::from_millis(300), store, ..Upkeep::default() };
    let nodes = TestNodes::start_at(FormatLevel::NEWEST, 1, upkeep).await;
    let arn = back_up(&nodes).await;
    let is_copied = || matches!(row(&nodes.nodes[0]).mirror, MirrorRow::Complete { .. });
    nodes.eventually("copied", is_copied).await;
    (nodes, arn)
}

async fn control(nodes: &TestNodes, operation: ControlOperation, body: Value) {
    let body = Bytes::from(body.to_string());
    nodes.nodes[0].cluster.control(operation, body, Instant::now() + LIMIT).await.unwrap();
}

async fn empty(store: &BackupStore) {
    let files = store.list("").await.unwrap();
    store.delete(&Vec::from_iter(files.into_iter().map(|file| file.path))).await.unwrap();
}

#[test]
fn a_check_refills_an_emptied_second_store_with_all_that_a_recovery_reads() {
    simulate(async {
        let (nodes, arn) = with_copied_backup().await;
        empty(&nodes.second_store).await;
        nodes.nodes[0].backups.check_backup_store(false, Instant::now() + LIMIT).await.unwrap();
        sleep(Duration::from_secs(5)).await;
        let manifest = format!("backups/{}/backup.json", arn.rsplit('/').next().unwrap());
        for path in ["cluster.json", "tables.json", &manifest] {
            assert!(nodes.second_store.get(path).await.is_ok(), "{path}");
        }
        nodes.stop().await;
    });
}

#[test]
fn a_copy_is_restored_while_the_first_store_is_unmounted() {
    simulate(async {
        let (nodes, arn) = with_copied_backup().await;
        let (node, deadline) = (&nodes.nodes[0], Instant::now() + LIMIT);
        empty(&nodes.store).await;
        node.archive.store_state.look_again();
        nodes
            .eventually("noticed", || node.cluster.catalog.current().store_fault().is_some())
            .await;
        let body = json!({"TargetTableName": "again", "BackupArn": arn}).to_string();
        let request = RestoreTableFromBackupRequest::parse(body.as_bytes()).unwrap();
        node.backups.restore_from_backup(&request, deadline).await.unwrap();
        let is_active =
            || node.cluster.catalog.table("again").is_some_and(|table| table.is_active());
        nodes.eventually("restored", is_active).await;
        let table = node.cluster.catalog.table("again").unwrap();
        let key = write(&table, "a", None).key;
        assert!(node.items.get(&table, &key, true, deadline).await.unwrap().is_some());
        assert!(node.cluster.catalog.current().store_fault().is_some());
        nodes.stop().await;
    });
}

#[test]
fn the_second_store_learns_of_deleted_backups_and_tables_within_seconds() {
    simulate(async {
        let (nodes, arn) = with_copied_backup().await;
        control(&nodes, ControlOperation::DeleteBackup, json!({"BackupArn": arn})).await;
        control(&nodes, ControlOperation::DeleteTable, json!({"TableName": "orders"})).await;
        sleep(Duration::from_secs(5)).await;
        let folder = format!("backups/{}", arn.rsplit('/').next().unwrap());
        assert!(nodes.second_store.get(&format!("{folder}/backup.json")).await.is_ok());
        assert_eq!(deleted_folders(&nodes.second_store).await.unwrap(), [folder].into());
        let list = nodes.second_store.get("tables.json").await.unwrap();
        assert!(!String::from_utf8_lossy(&list).contains("orders"), "{list:?}");
        nodes.stop().await;
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_new_history_leaves_the_old_folder_of_the_second_store_alone() {
    simulate(async {
        let (nodes, arn) = with_copied_backup().await;
        let (node, list) = (&nodes.nodes[0], nodes.second_store.get("tables.json").await.unwrap());
        // A copy of the volumes sees the same on a machine with a first store of its own.
        empty(&nodes.store).await;
        nodes.nodes.iter().for_each(|node| node.archive.store_state.look_again());
        sleep(MISSING_FOR + Duration::from_secs(20)).await;
        nodes.create_table("staging").await;
        sleep(Duration::from_secs(10)).await;
        assert_eq!(nodes.second_store.get("tables.json").await.unwrap(), list);
        let folder = names::backup(arn.rsplit('/').next().unwrap());
        check::backup(&nodes.second_store, &folder, Depth::Contents).await.unwrap();
        assert!(node.cluster.catalog.current().loss_of(&row(node)).is_none());
        assert_ne!(node.cluster.catalog.current().history_suffix(), "");
        nodes.stop().await;
    });
}
