//! What the proxy knows about tables, and for how long.

use serde_json::json;

use crate::client::{Proxy, item, key, query};
use crate::fake_upstream::Behaviour;

#[tokio::test]
async fn a_table_that_is_deleted_and_made_again_is_another_table() {
    let proxy = Proxy::start().await;
    proxy.put("a", "of the first table").await;
    assert_eq!(proxy.get("a").await.cache(), "hit");
    proxy.call("DeleteTable", json!({"TableName": "orders"})).await;
    let gone = proxy.get("a").await;
    assert_eq!((gone.status.as_u16(), gone.error()), (400, "ResourceNotFoundException"));
    proxy.upstream.create_table("orders", "00000000-0000-4000-8000-000000000009");
    let read = proxy.get("a").await;
    assert_eq!((read.cache(), read.body), ("miss", json!({})));
}

#[tokio::test]
async fn a_table_operation_drops_what_is_held_of_its_table_and_of_no_other() {
    let proxy = Proxy::start().await;
    proxy.upstream.create_table("other", "00000000-0000-4000-8000-000000000002");
    let other = json!({"TableName": "other", "Key": key("a")});
    proxy.call("GetItem", other.clone()).await;
    proxy.put("a", "1").await;
    proxy.call("UpdateTable", json!({"TableName": "orders", "ReplicaUpdates": []})).await;
    assert_eq!(proxy.get("a").await.cache(), "miss");
    assert_eq!(proxy.call("GetItem", other).await.cache(), "hit");
}

#[tokio::test]
async fn a_table_is_described_once_however_many_ask() {
    let proxy = Proxy::start().await;
    futures::future::join_all((0..20).map(async |n| proxy.get(&n.to_string()).await)).await;
    assert_eq!(proxy.upstream.count("DescribeTable"), 1);
}

#[tokio::test]
async fn a_table_that_is_not_there_is_the_upstreams_to_report_and_is_asked_for_again() {
    let proxy = Proxy::start().await;
    let read = json!({"TableName": "later", "Key": key("a")});
    let missing = proxy.call("GetItem", read.clone()).await;
    assert_eq!((missing.status.as_u16(), missing.cache()), (400, "bypass"));
    assert_eq!(missing.headers["x-amzn-requestid"], "STORE");
    proxy.upstream.create_table("later", "00000000-0000-4000-8000-000000000003");
    proxy.upstream.put("later", item("a", "1"));
    assert_eq!(proxy.call("GetItem", read.clone()).await.body, json!({"Item": item("a", "1")}));
    assert_eq!(proxy.call("GetItem", read).await.cache(), "hit");
}

#[tokio::test]
async fn a_restore_or_an_import_of_another_table_drops_nothing() {
    let proxy = Proxy::start().await;
    proxy.put("a", "1").await;
    for (operation, body) in [
        ("RestoreTableFromBackup", json!({"TargetTableName": "new", "BackupArn": "arn"})),
        (
            "RestoreTableToPointInTime",
            json!({"TargetTableName": "new", "SourceTableName": "orders"}),
        ),
        ("ImportTable", json!({"TableCreationParameters": {"TableName": "new"}})),
        ("UpdateGlobalTable", json!({"GlobalTableName": "new"})),
    ] {
        proxy.upstream.next(operation, Behaviour::Answer(200, json!({})));
        assert_eq!(proxy.call(operation, body).await.status, 200);
        assert_eq!(proxy.get("a").await.cache(), "hit", "{operation}");
    }
}

#[tokio::test]
async fn new_settings_of_a_table_keep_its_items_and_new_indexes_end_only_its_pages() {
    let proxy = Proxy::start().await;
    proxy.put("a", "1").await;
    proxy.call("Query", query("a")).await;
    for (setting, value, page) in [
        ("DeletionProtectionEnabled", json!(true), "hit"),
        ("BillingMode", json!("PAY_PER_REQUEST"), "hit"),
        ("GlobalSecondaryIndexUpdates", json!([{"Delete": {"IndexName": "old"}}]), "miss"),
    ] {
        proxy.call("UpdateTable", json!({"TableName": "orders", setting: value})).await;
        assert_eq!(proxy.get("a").await.cache(), "hit", "{setting}");
        assert_eq!(proxy.call("Query", query("a")).await.cache(), page, "{setting}");
    }
}

#[tokio::test]
async fn a_table_has_its_own_ttls_and_its_own_counters() {
    let short = std::time::Duration::from_millis(1);
    let proxy = Proxy::start_with(stator_dax_proxy::run::CacheOptions {
        item_ttls: [("other".to_owned(), Some(short))].into(),
        query_ttls: [("other".to_owned(), None)].into(),
        ..crate::client::cache_options()
    })
    .await;
    let other = "arn:aws:dynamodb:us-east-1:000000000000:table/other";
    proxy.upstream.create_table(other, "00000000-0000-4000-8000-000000000002");
    for (table, items, pages) in
        [("orders", ["miss", "hit"], ["miss", "hit"]), (other, ["miss"; 2], ["bypass"; 2])]
    {
        for (item, page) in items.into_iter().zip(pages) {
            tokio::time::sleep(short).await;
            let get = json!({"TableName": table, "Key": key("a")});
            assert_eq!(proxy.call("GetItem", get).await.cache(), item, "{table}");
            assert_eq!(
                proxy.call("Scan", json!({"TableName": table})).await.cache(),
                page,
                "{table}"
            );
        }
    }
    let (_, metrics) = proxy.ops("/metrics").await;
    for line in [
        r#"stator_dax_table_hits_total{table="orders",cache="item"} 1"#,
        r#"stator_dax_table_hits_total{table="orders",cache="query"} 1"#,
        r#"stator_dax_table_misses_total{table="orders",cache="query"} 1"#,
        r#"stator_dax_table_misses_total{table="other",cache="item"} 2"#,
        r#"stator_dax_table_saved_read_units_total{table="orders",cache="item"} 0.5"#,
        r#"stator_dax_table_saved_read_units_total{table="orders",cache="query"} 0.5"#,
    ] {
        assert!(metrics.contains(line), "{line} in {metrics}");
    }
}
