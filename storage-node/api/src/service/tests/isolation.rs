//! What one table's load does to other tables, and what the status says about it (invariants 13 and 15).

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use serde_json::{Value, json};
use stator_admin_api::Severity;
use stator_catalog::Table;
use stator_core::options::Upkeep;
use stator_database::Database;
use stator_formats::FormatLevel;
use stator_harness::{GROUPS, TestNodes, simulate, write};
use tokio::time::sleep;

use super::call;

const SECOND: Duration = Duration::from_secs(1);

fn put(table: &str, key: usize, value_bytes: usize) -> Value {
    let item = json!({"pk": {"S": key.to_string()}, "text": {"S": "x".repeat(value_bytes)}});
    json!({"TableName": table, "Item": item})
}

/// Returns the warnings that name `table`, each with its remedy.
async fn warnings(node: &Arc<Database>, table: &str) -> Vec<String> {
    let findings = node.cluster.cluster_status().await.with_findings().findings.unwrap_or_default();
    let warnings = findings.iter().filter(|it| it.severity == Severity::Warning);
    let texts = warnings.map(|it| format!("{}: {}", it.what, it.remedy));
    texts.filter(|text| text.contains(&format!("table {table} "))).collect()
}

/// Creates the table `orders`, with a global index on `text`.
async fn indexed_orders(nodes: &TestNodes) -> Arc<Table> {
    let hash = |name| json!([{"AttributeName": name, "KeyType": "HASH"}]);
    let definition = json!({
        "TableName": "orders",
        "KeySchema": hash("pk"),
        "AttributeDefinitions": (["pk", "text"].map(|name| json!({"AttributeName": name, "AttributeType": "S"}))),
        "GlobalSecondaryIndexes": [{"IndexName": "by-text", "KeySchema": hash("text"), "Projection": {"ProjectionType": "ALL"}}],
        "BillingMode": "PAY_PER_REQUEST",
    });
    call(&nodes.nodes[0], "CreateTable", &definition).await.unwrap();
    sleep(2 * SECOND).await;
    nodes.table("orders").await
}

#[test]
fn a_small_write_passes_the_waiting_writes_of_a_bulk_load() {
    const WRITES: usize = 600;
    simulate(async {
        let nodes = TestNodes::start_at(FormatLevel::NEWEST, 1, Upkeep::default()).await;
        nodes.create_table("loud").await;
        nodes.create_table("quiet").await;
        let node = &nodes.nodes[0];
        let loaded = Cell::new(0);
        let load = async |key| {
            call(node, "PutItem", &put("loud", key, 100_000)).await.unwrap();
            loaded.set(loaded.get() + 1);
        };
        let small = async |key| {
            sleep(Duration::from_millis(20)).await;
            call(node, "PutItem", &put("quiet", key, 1)).await.unwrap();
            loaded.get()
        };
        let (_, ahead) = tokio::join!(join_all((0..WRITES).map(load)), join_all((0..8).map(small)));
        assert!(ahead.iter().all(|ahead| *ahead < WRITES / 3), "{ahead:?}");
        nodes.stop().await;
    });
}

#[test]
fn the_status_names_a_table_whose_indexes_lag() {
    simulate(async {
        let nodes = TestNodes::start_at(FormatLevel::NEWEST, 1, Upkeep::default()).await;
        let node = &nodes.nodes[0];
        let table = indexed_orders(&nodes).await;
        // While their latches are taken, the other groups take no delivery.
        let of_index = table.row.global_indexes[0].partitions[0].group_id;
        let own =
            table.row.partitions.iter().map(|it| it.group_id).find(|it| *it != of_index).unwrap();
        let mut latches = Vec::new();
        for group in GROUPS.into_iter().filter(|group| *group != own) {
            for local in nodes.nodes.iter().map(|node| node.cluster.groups.get(group).unwrap()) {
                latches.extend(
                    (0..50_000_u32).filter_map(|it| local.latches.try_lock(&it.to_be_bytes())),
                );
            }
        }
        let is_own = |key: &usize| {
            let key = write(&table, &key.to_string(), None).key;
            table.partition_for(&key).unwrap().group_id == own
        };
        for key in (1..).filter(is_own).take(10) {
            call(node, "PutItem", &put("orders", key, key)).await.unwrap();
        }
        // A new leader counts the age from its election, and the leaders of a new cluster still move.
        sleep(20 * SECOND).await;
        let found = warnings(node, "orders").await;
        assert!(matches!(&found[..], [one] if one.contains("behind")), "{found:?}");
        drop(latches);
        sleep(5 * SECOND).await;
        assert_eq!(warnings(node, "orders").await, [""; 0]);
        nodes.stop().await;
    });
}

#[test]
fn a_busy_partition_delivers_several_rounds_of_writes_to_its_index_at_once() {
    const ROUNDS: usize = 40;
    simulate(async {
        let nodes = TestNodes::start_at(FormatLevel::NEWEST, 1, Upkeep::default()).await;
        let table = indexed_orders(&nodes).await;
        let source = &table.row.partitions[0];
        let leader = nodes.leader_of(source.group_id).unwrap();
        let is_own = |key: &usize| {
            table.partition_for(&write(&table, &key.to_string(), None).key).unwrap() == source
        };
        // Only deliveries reach this group.
        let other = GROUPS.into_iter().find(|group| *group != source.group_id).unwrap();
        let entries = || *leader.cluster.replication.group(other).unwrap().applied().borrow();
        let before = entries();
        let client = async |key| {
            for round in 1..=ROUNDS {
                call(&leader, "PutItem", &put("orders", key, key + round)).await.unwrap();
            }
        };
        join_all((0..).filter(is_own).take(16).map(client)).await;
        let deliveries = usize::try_from(entries() - before).unwrap();
        assert!((1..ROUNDS * 2 / 3).contains(&deliveries), "{deliveries} entries");
        nodes.stop().await;
    });
}
