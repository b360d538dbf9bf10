//! An outdated entry must not block an optimistic lock: a client would read it, and fail its condition, until it expires.

use serde_json::{Value, json};

use crate::client::{Proxy, eventually, item, key};
use crate::cluster::nodes::{Election, Nodes};
use crate::fake_upstream::Behaviour;

/// A write of `a` on condition that `v` has this value. `member` is `Item` or `Key`.
fn conditional(member: &str, v: &str) -> Value {
    json!({
        "TableName": "orders", member: key("a"), "ConditionExpression": "#v = :v",
        "ExpressionAttributeNames": {"#v": "v"}, "ExpressionAttributeValues": {":v": {"S": v}},
    })
}

fn refusal(name: &str) -> Behaviour {
    let name = format!("com.amazonaws.dynamodb.v20120810#{name}");
    let reasons = json!([{"Code": "ConditionalCheckFailed"}]);
    Behaviour::Answer(400, json!({"__type": name, "CancellationReasons": reasons}))
}

/// Each kind of conditional write, with the error for its failed condition.
fn writes(v: &str) -> [(&'static str, Value, &'static str); 5] {
    let (failed, cancelled) = ("ConditionalCheckFailedException", "TransactionCanceledException");
    let transaction = |action: &str| json!({"TransactItems": [{action: conditional("Key", v)}]});
    [
        ("PutItem", conditional("Item", v), failed),
        ("UpdateItem", conditional("Key", v), failed),
        ("DeleteItem", conditional("Key", v), failed),
        ("TransactWriteItems", transaction("Delete"), cancelled),
        ("TransactWriteItems", transaction("ConditionCheck"), cancelled),
    ]
}

#[tokio::test]
async fn a_failed_condition_drops_the_entry_that_satisfies_it() {
    let proxy = Proxy::start().await;
    let statement = json!({"Statement": "DELETE FROM orders WHERE pk = 'a' AND v = '1'"});
    let statement = ("ExecuteStatement", statement, "ConditionalCheckFailedException");
    for (operation, body, error) in writes("1").into_iter().chain([statement]) {
        proxy.put("a", "1").await;
        proxy.upstream.put("orders", item("a", "2"));
        proxy.upstream.next(operation, refusal(error));
        assert_eq!(proxy.call(operation, body.clone()).await.error(), error);
        assert_eq!(proxy.get("a").await.body, json!({"Item": item("a", "2")}), "{body}");
    }
}

#[tokio::test]
async fn a_failed_condition_keeps_the_entry_that_fails_it_too() {
    let proxy = Proxy::start().await;
    proxy.put("a", "1").await;
    for (operation, body, error) in writes("0") {
        proxy.upstream.next(operation, refusal(error));
        assert_eq!(proxy.call(operation, body.clone()).await.error(), error);
        assert_eq!(proxy.get("a").await.cache(), "hit", "{body}");
    }
}

#[tokio::test]
async fn a_failed_condition_drops_the_entry_on_every_node() {
    let cluster = Nodes::start(3, Election::Lease).await;
    cluster.ready(&[0, 1, 2]).await;
    cluster.put(0, "a", "1").await;
    cluster.upstream.put("orders", item("a", "2"));
    cluster.upstream.next("PutItem", refusal("ConditionalCheckFailedException"));
    let reply = cluster.try_call(cluster.replica(), "PutItem", conditional("Item", "1")).await;
    assert_eq!(reply.unwrap().status, 400);
    for node in 0..3 {
        assert_eq!(cluster.get(node, "a").await.v(), Some("2"), "node {node}");
    }
}

#[tokio::test]
async fn a_write_that_lands_after_its_connection_broke_is_soon_seen_on_every_node() {
    let cluster = Nodes::start(2, Election::Lease).await;
    cluster.ready(&[0, 1]).await;
    cluster.put(0, "a", "1").await;
    cluster.upstream.next("PutItem", Behaviour::Answer(502, json!({})));
    assert_eq!(cluster.put(0, "a", "2").await.status, 502);
    for node in 0..2 {
        assert_eq!(cluster.get(node, "a").await.v(), Some("1"));
    }
    cluster.upstream.put("orders", item("a", "2"));
    for node in 0..2 {
        eventually("the late write", async || cluster.get(node, "a").await.v() == Some("2")).await;
    }
}
