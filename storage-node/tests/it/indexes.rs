//! A new index ends with exactly the items of its table, although clients write and leaders change while the partitions learn
//! of the index.

use serde_json::{Value, json};

use crate::harness::{Client, Cluster, eventually, pk};
use crate::streams::{TABLE, Unrest, describe};

/// All items in the order of their keys. Two entries of one item count as two.
async fn sorted_scan(client: &Client, port: u16, scan: Value) -> Vec<Value> {
    let scanned = client.call(port, "Scan", scan).await;
    let mut items = scanned["Items"].as_array().unwrap().clone();
    items.sort_by_key(|item| item["pk"].to_string());
    items
}

/// Gives an item a value that no item had before. So an entry that the index forgets to remove stays for ever.
fn move_item(writer: usize, count: u64) -> (&'static str, Value) {
    let update = json!({
        "TableName": TABLE,
        "Key": pk((writer as u64 + count) % 3),
        "UpdateExpression": "SET hits = :hits",
        "ExpressionAttributeValues": {":hits": {"N": format!("{count}.{writer}")}},
    });
    ("UpdateItem", update)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "cargo xtask test --extended"]
async fn an_index_that_is_added_under_load_ends_as_its_table() {
    let (cluster, client) = Cluster::with_orders().await;
    let port = cluster.nodes[1].api;
    for round in 0..3 {
        let name = format!("by-hits-{round}");
        let unrest = Unrest::start(&cluster, &client, move_item);
        let create = json!({
            "TableName": TABLE,
            "AttributeDefinitions": [
                {"AttributeName": "pk", "AttributeType": "S"},
                {"AttributeName": "hits", "AttributeType": "N"},
            ],
            "GlobalSecondaryIndexUpdates": [{"Create": {
                "IndexName": name,
                "KeySchema": [{"AttributeName": "hits", "KeyType": "HASH"}],
                "Projection": {"ProjectionType": "ALL"},
            }}],
        });
        client.call(port, "UpdateTable", create).await;
        eventually("index ACTIVE", || async {
            let table = describe(&client, port).await;
            let indexes = table["GlobalSecondaryIndexes"].as_array();
            let active =
                indexes.into_iter().flatten().filter(|index| index["IndexStatus"] == "ACTIVE");
            active.count() == round + 1
        })
        .await;
        unrest.end().await;
        let scan = json!({"TableName": TABLE, "ConsistentRead": true});
        let table = sorted_scan(&client, port, scan).await;
        assert!(!table.is_empty());
        eventually("what the table holds", || async {
            let scan = json!({"TableName": TABLE, "IndexName": name});
            sorted_scan(&client, port, scan).await == table
        })
        .await;
    }
}
