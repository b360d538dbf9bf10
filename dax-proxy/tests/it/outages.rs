//! A failed request ends no more than it may have changed, and ended entries free their memory.

use std::time::Duration;

use serde_json::{Value, json};
use stator_dax_proxy::run::CacheOptions;

use crate::client::{Proxy, cache_options, eventually, item, key, query};
use crate::cluster::nodes::{Election, Nodes};
use crate::fake_upstream::Behaviour;
use crate::fresh_queries::fresh;

fn fault() -> Behaviour {
    Behaviour::Answer(500, json!({"__type": "a#InternalServerError"}))
}

fn failed_condition() -> Behaviour {
    Behaviour::Answer(400, json!({"__type": "a#ConditionalCheckFailedException"}))
}

#[tokio::test]
async fn a_request_that_fails_in_an_outage_keeps_the_entries_of_other_tables() {
    let proxy = Proxy::start().await;
    proxy.put("a", "1").await;
    for (operation, body) in [
        ("CreateTable", json!({"TableName": "other"})),
        ("CreateTable", json!({"TableName": "orders"})),
        ("DeleteTable", json!({"TableName": "other"})),
        ("PutItem", json!({"TableName": "other", "Item": item("a", "1")})),
        ("ExecuteStatement", json!({"Statement": "DELETE FROM other WHERE pk = 'a'"})),
    ] {
        (0..4).for_each(|_| proxy.upstream.next("DescribeTable", fault()));
        proxy.upstream.next(operation, fault());
        assert_eq!(proxy.call(operation, body.clone()).await.status, 500, "{body}");
        assert_eq!(proxy.get("a").await.cache(), "hit", "after {operation} {body}");
    }

    proxy.upstream.next("DeleteTable", fault());
    proxy.call("DeleteTable", json!({"TableName": "orders"})).await;
    assert_ne!(proxy.get("a").await.cache(), "hit", "its own table may be gone");
}

async fn page(cluster: &Nodes, node: usize, pk: &str) -> (Value, String) {
    let reply = cluster.try_call(node, "Query", query(pk)).await.unwrap();
    (reply.body["Items"][0]["v"]["S"].clone(), reply.cache)
}

#[tokio::test]
async fn a_page_that_was_read_before_a_late_write_ends_soon_on_every_node() {
    let cluster = Nodes::start_with(3, Election::Lease, fresh()).await;
    cluster.ready(&[0, 1, 2]).await;
    cluster.put(0, "a", "old").await;
    cluster.upstream.next("PutItem", fault());
    assert_eq!(cluster.put(cluster.primary(), "a", "late").await.status, 500);
    for node in 0..3 {
        assert_eq!(page(&cluster, node, "a").await.0, "old");
        page(&cluster, node, "b").await;
    }

    cluster.upstream.put("orders", item("a", "late"));
    for node in 0..3 {
        eventually("the late write", async || page(&cluster, node, "a").await.0 == "late").await;
        assert_eq!(
            page(&cluster, node, "b").await.0,
            "old",
            "another partition key keeps its page"
        );
    }
}

#[tokio::test]
async fn a_failed_condition_that_the_entry_explains_ends_no_page_on_any_node() {
    let cluster = Nodes::start_with(3, Election::Lease, fresh()).await;
    cluster.ready(&[0, 1, 2]).await;
    cluster.put(0, "a", "1").await;
    for node in 0..3 {
        page(&cluster, node, "a").await;
    }
    cluster.upstream.next("PutItem", failed_condition());
    let put = json!({"TableName": "orders", "Item": item("a", "2"), "ConditionExpression": "attribute_not_exists(pk)"});
    assert_eq!(cluster.try_call(0, "PutItem", put).await.unwrap().status, 400);
    for node in 0..3 {
        assert_eq!(page(&cluster, node, "a").await, ("1".into(), "hit".to_owned()));
    }
}

#[tokio::test]
async fn expired_entries_and_those_of_a_dropped_table_free_their_memory_without_any_request() {
    let held = async |proxy: &Proxy| proxy.metric("stator_dax_item_cache_size_bytes").await;
    let keys = Vec::from_iter((0..100).map(|number| key(&number.to_string())));
    let batch = json!({"RequestItems": {"orders": {"Keys": keys}}});

    let item_ttl = Some(Duration::from_millis(100));
    let brief = Proxy::start_with(CacheOptions { item_ttl, ..cache_options() }).await;
    assert_eq!(brief.call("BatchGetItem", batch.clone()).await.cache(), "miss");
    eventually("the expiry", async || held(&brief).await == 0).await;

    let lasting = Proxy::start_with(CacheOptions { item_ttl: None, ..cache_options() }).await;
    lasting.call("BatchGetItem", batch).await;
    assert!(held(&lasting).await > 0);
    lasting.upstream.next("DeleteTable", Behaviour::Answer(200, json!({})));
    lasting.call("DeleteTable", json!({"TableName": "orders"})).await;
    eventually("the sweep", async || held(&lasting).await == 0).await;
}
