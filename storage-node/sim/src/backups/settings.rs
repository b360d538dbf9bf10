//! What the cluster believes about the files in the store that it replaces: `table.json` of an archive, and `tables.json`.

use std::time::Duration;

use bytes::Bytes;
use serde_json::json;
use stator_backup_files::manifest::{GroupManifest, load, write};
use stator_backup_files::names;
use stator_backups::describe::table_uuid;
use stator_backups::source::{Source, last_of};
use stator_catalog::message::ControlOperation;
use stator_core::options::Upkeep;
use stator_core::room::ArchiveLineage as _;
use stator_formats::FormatLevel;
use stator_reshape::plan::Shape;
use tokio::time::{Instant, sleep};

use stator_harness::{GROUPS, TestNodes, simulate};

async fn set_recovery_days(nodes: &TestNodes, days: u32) {
    let recovery = json!({"PointInTimeRecoveryEnabled": true, "RecoveryPeriodInDays": days});
    let body = json!({"TableName": "orders", "PointInTimeRecoverySpecification": recovery});
    let (body, soon) = (Bytes::from(body.to_string()), Instant::now() + Duration::from_secs(60));
    let operation = ControlOperation::UpdateContinuousBackups;
    // There is no recovery before the nodes know that they see the same store.
    while let Err(refusal) = nodes.nodes[0].cluster.control(operation, body.clone(), soon).await {
        assert!(Instant::now() < soon, "{refusal}");
        sleep(Duration::from_millis(100)).await;
    }
    sleep(Duration::from_secs(5)).await;
}

/// A write that seems to fail may have happened. A partition would then move to a group that the file does not name, and a restore
/// would lack its last changes.
#[test]
fn settings_that_change_back_are_written_again() {
    simulate(async {
        let nodes = TestNodes::start_at(FormatLevel::BACKUPS, 1, Upkeep::default()).await;
        nodes.create_table("orders").await;
        let is_known = || {
            let catalog = &nodes.nodes[0].cluster.catalog;
            let table = catalog.table("orders").unwrap();
            table.row.extras.archive.is_some()
                && nodes.nodes[0].backups.store_knows_groups(&catalog.current(), &table)
        };
        set_recovery_days(&nodes, 35).await;
        nodes.eventually("written", is_known).await;

        nodes.cut_store_off(true);
        set_recovery_days(&nodes, 7).await;
        set_recovery_days(&nodes, 35).await;
        assert!(!is_known(), "the catalog trusts a file that it has tried to replace");

        nodes.cut_store_off(false);
        nodes.eventually("written again", is_known).await;
        nodes.stop().await;
    });
}

/// Otherwise `stator recover` would bring a deleted table back, or miss one.
#[test]
#[ignore = "cargo xtask test --extended"]
fn names_of_tables_that_change_back_are_written_again() {
    simulate(async {
        let nodes = TestNodes::start_at(FormatLevel::BACKUPS, 1, Upkeep::default()).await;
        nodes.create_table("orders").await;
        set_recovery_days(&nodes, 35).await;
        let store = &nodes.store;
        let listed = store.get("tables.json").await.unwrap();

        nodes.cut_store_off(true);
        nodes.create_table("brief").await;
        sleep(Duration::from_secs(5)).await;
        store.put("tables.json", Bytes::from("a write that seemed to fail")).await.unwrap();
        let body = Bytes::from(json!({"TableName": "brief"}).to_string());
        let soon = Instant::now() + Duration::from_secs(60);
        nodes.nodes[0].cluster.control(ControlOperation::DeleteTable, body, soon).await.unwrap();
        sleep(Duration::from_secs(30)).await;

        nodes.cut_store_off(false);
        sleep(Duration::from_secs(60)).await;
        assert_eq!(store.get("tables.json").await.unwrap(), listed);
        nodes.stop().await;
    });
}

/// The old group has archived further than the new one. A restore that trusted the stale file would claim a time whose changes it lacks.
#[test]
#[ignore = "cargo xtask test --extended"]
fn a_stale_table_manifest_hides_no_group_from_a_restore() {
    simulate(async {
        let nodes = TestNodes::start_at(FormatLevel::NEWEST, 1, Upkeep::default()).await;
        let [old, _, new] = GROUPS;
        for (at, row) in nodes.create_table("orders").await.row.partitions.iter().enumerate() {
            if row.group_id != old {
                nodes.reshape("orders", at, Shape::Move(old)).await;
            }
        }
        set_recovery_days(&nodes, 35).await;
        sleep(Duration::from_secs(30)).await;
        let (store, table) = (nodes.store.clone(), nodes.table("orders").await);
        let id = table_uuid(table.row.table_id);
        let span = names::span(&id, table.row.extras.archive.unwrap().span_millis);
        let path = names::within(&span, "table.json");
        let stale = store.get(&path).await.unwrap();

        nodes.reshape("orders", 0, Shape::Move(new)).await;
        sleep(Duration::from_secs(30)).await;
        nodes.stop().await;

        store.put(&path, stale).await.unwrap();
        let closed = load::<GroupManifest>(&store, &names::group(new.0)).await.unwrap().closed;
        let ahead = GroupManifest { closed: last_of(closed.millis() + 60_000), partitions: vec![] };
        store.put(&names::group(old.0), write(&ahead)).await.unwrap();
        let cut = Source::of_archive(&store, &id, None).await.unwrap().cut;
        assert_eq!(cut, closed);
    });
}
