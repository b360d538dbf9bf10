//! `--fresh-queries`: a Query sees every write that was acknowledged through the cache. The fake upstream answers every Query
//! with all items of the table.

use serde_json::{Value, json};
use stator_dax_proxy::run::CacheOptions;

use crate::client::{Proxy, cache_options, eventually, item, key, query};
use crate::cluster::nodes::{Election, Nodes};
use crate::fake_upstream::{Behaviour, Gate};

pub(crate) fn fresh() -> CacheOptions {
    CacheOptions { fresh_queries: true, ..cache_options() }
}

fn of_index(index: &str, pk: &str) -> Value {
    let mut query = query(pk);
    query["IndexName"] = index.into();
    query
}

/// The attribute `v` in each of four pages at a node: two of the partition key `a`, one of another, and a Scan.
async fn versions(cluster: &Nodes, node: usize) -> Vec<Value> {
    let mut versions = Vec::new();
    for (operation, body) in [
        ("Query", query("a")),
        ("Query", of_index("local", "a")),
        ("Query", query("b")),
        ("Scan", json!({"TableName": "orders"})),
    ] {
        let page = cluster.try_call(node, operation, body).await.unwrap().body;
        versions.push(page["Items"][0]["v"]["S"].clone());
    }
    versions
}

/// Each version of the item is in every page that the upstream answers, so a page shows its age.
#[tokio::test]
async fn every_kind_of_write_ends_the_pages_of_its_partition_key_and_of_scans_on_every_node_and_no_others()
 {
    let cluster = Nodes::start_with(3, Election::Lease, fresh()).await;
    cluster.ready(&[0, 1, 2]).await;
    cluster.upstream.put("orders", item("a", "first"));
    for node in 0..3 {
        assert_eq!(versions(&cluster, node).await, ["first"; 4]);
    }
    assert_eq!(cluster.upstream.last("Query").body["ConsistentRead"], true);
    assert_eq!(cluster.upstream.last("Scan").body["ConsistentRead"], true);
    let put = json!({"TableName": "orders", "Item": item("a", "1")});
    let by_key = json!({"TableName": "orders", "Key": key("a")});
    for (operation, body) in [
        ("PutItem", put.clone()),
        ("UpdateItem", by_key.clone()),
        ("DeleteItem", by_key),
        (
            "BatchWriteItem",
            json!({"RequestItems": {"orders": [{"PutRequest": {"Item": item("a", "2")}}]}}),
        ),
        ("TransactWriteItems", json!({"TransactItems": [{"Put": put}]})),
        ("ExecuteStatement", json!({"Statement": "DELETE FROM orders WHERE pk = 'a'"})),
    ] {
        // The fake upstream cannot execute every kind, so the test writes the new version itself.
        cluster.upstream.put("orders", item("a", operation));
        cluster.upstream.next(operation, Behaviour::Answer(200, json!({})));
        assert_eq!(cluster.try_call(1, operation, body).await.unwrap().status, 200);
        let expected = [operation, operation, "first", operation];
        for node in 0..3 {
            assert_eq!(versions(&cluster, node).await, expected, "at {node}");
        }
        // A fill of the item is no write, so no page shows what is written past the cache.
        cluster.upstream.put("orders", item("a", "past the cache"));
        for node in 0..3 {
            cluster.get(node, "a").await;
            assert_eq!(versions(&cluster, node).await, expected, "after a fill at {node}");
        }
    }
}

#[tokio::test]
async fn a_query_after_a_write_does_not_join_or_find_a_fill_from_before_it() {
    let proxy = Proxy::start_with(fresh()).await;
    proxy.put("a", "old").await;
    let gate = Gate::new();
    proxy.upstream.next("Query", Behaviour::HoldReply(gate.clone()));
    let items = async || proxy.call("Query", query("a")).await.body["Items"].clone();
    let after = async {
        gate.reached().await;
        proxy.put("a", "new").await;
        assert_eq!(items().await, json!([item("a", "new")]));
        gate.open();
    };
    let (slow, ()) = tokio::join!(items(), after);
    assert_eq!(slow, json!([item("a", "old")]));
    assert_eq!(items().await, json!([item("a", "new")]));
    assert_eq!(proxy.upstream.count("Query"), 2);
}

#[tokio::test]
async fn a_global_index_is_read_eventually_and_its_pages_end_soon_after_any_write() {
    let proxy = Proxy::start_with(fresh()).await;
    let refusal = json!({"__type": "com.amazon.coral.validate#ValidationException"});
    proxy.upstream.next("Query", Behaviour::Answer(400, refusal));
    for pk in ["a", "b"] {
        assert_eq!(proxy.call("Query", of_index("global", pk)).await.status, 200);
        assert_eq!(proxy.upstream.last("Query").body, of_index("global", pk));
    }
    assert_eq!(proxy.upstream.count("Query"), 3, "the refusal is remembered");
    proxy.put("c", "1").await;
    let count = async || proxy.call("Query", of_index("global", "a")).await.body["Count"].clone();
    eventually("the new item", async || count().await == 1).await;
}

#[tokio::test]
async fn a_query_is_fresh_also_if_its_page_is_not_cached() {
    let proxy = Proxy::start_with(CacheOptions { query_ttl: None, ..fresh() }).await;
    assert_eq!(proxy.call("Query", query("a")).await.cache(), "bypass");
    assert_eq!(proxy.upstream.last("Query").body["ConsistentRead"], true);
}
