//! Transactions through the cache.

use serde_json::{Value, json};

use crate::client::{Proxy, item};
use crate::fake_upstream::{Behaviour, Gate};

/// A proxy that has cached `a` and `b`. The upstream has newer ones.
async fn with_old_entries() -> Proxy {
    let proxy = Proxy::start().await;
    for key in ["a", "b"] {
        proxy.upstream.put("orders", item(key, "1"));
        assert_eq!(proxy.get(key).await.cache(), "miss");
        proxy.upstream.put("orders", item(key, "2"));
        assert_eq!(proxy.get(key).await.cache(), "hit");
    }
    proxy
}

fn writes_a_and_checks_b() -> Value {
    json!({"TransactItems": [
        {"Update": {
            "TableName": "orders", "Key": {"pk": {"S": "a"}}, "UpdateExpression": "SET v = :v",
            "ExpressionAttributeValues": {":v": {"S": "2"}},
        }},
        {"ConditionCheck": {
            "TableName": "orders", "Key": {"pk": {"S": "b"}},
            "ConditionExpression": "attribute_exists(pk)",
        }},
    ]})
}

#[tokio::test]
async fn what_a_transaction_writes_is_dropped_and_read_again() {
    let proxy = with_old_entries().await;
    proxy.upstream.next("TransactWriteItems", Behaviour::Answer(200, json!({})));
    let reply = proxy.call("TransactWriteItems", writes_a_and_checks_b()).await;
    assert_eq!((reply.status.as_u16(), reply.cache()), (200, "bypass"));
    let sent = proxy.upstream.last("TransactWriteItems").body;
    assert_eq!(sent["TransactItems"].as_array().unwrap().len(), 2);
    assert_eq!(proxy.get("a").await.body, json!({"Item": item("a", "2")}));
    assert_eq!(proxy.get("a").await.cache(), "hit");
    assert_eq!(proxy.get("b").await.cache(), "hit", "it was only checked");
}

/// The upstream may execute it on the recreated table, of which the cache holds nothing until then.
#[tokio::test]
async fn a_transaction_in_flight_while_its_table_is_made_anew() {
    let proxy = with_old_entries().await;
    let gate = Gate::new();
    proxy.upstream.next("TransactWriteItems", Behaviour::HoldReply(gate.clone()));
    let transaction = proxy.call("TransactWriteItems", writes_a_and_checks_b());
    let meanwhile = async {
        gate.reached().await;
        let orders = json!({"TableName": "orders"});
        proxy.call("DeleteTable", orders).await;
        proxy.upstream.create_table("orders", "00000000-0000-4000-8000-000000000002");
        for _ in 0..2 {
            assert_eq!(proxy.get("a").await.cache(), "miss");
        }
        proxy.upstream.put("orders", item("a", "3"));
        gate.open();
    };
    let (reply, ()) = tokio::join!(transaction, meanwhile);
    assert_eq!(reply.status.as_u16(), 200);
    assert_eq!(proxy.get("a").await.body, json!({"Item": item("a", "3")}));
    assert_eq!(proxy.get("a").await.cache(), "hit");
}

#[tokio::test]
async fn a_cancelled_transaction_changes_nothing_here() {
    let proxy = with_old_entries().await;
    let cancelled = json!({
        "__type": "com.amazonaws.dynamodb.v20120810#TransactionCanceledException",
        "Message": "Transaction cancelled",
        "CancellationReasons": [{"Code": "None"}, {"Code": "ConditionalCheckFailed"}],
    });
    let answer = Behaviour::Answer(400, cancelled.clone());
    proxy.upstream.next("TransactWriteItems", answer);
    let reply = proxy.call("TransactWriteItems", writes_a_and_checks_b()).await;
    assert_eq!((reply.status.as_u16(), &reply.body), (400, &cancelled));
    assert_eq!(proxy.get("a").await.cache(), "hit");
}

#[tokio::test]
async fn after_an_unknown_outcome_the_items_are_read_again() {
    let proxy = with_old_entries().await;
    let failed = json!({"__type": "com.amazonaws.dynamodb.v20120810#InternalServerError"});
    proxy.upstream.next("TransactWriteItems", Behaviour::Answer(500, failed));
    proxy.call("TransactWriteItems", writes_a_and_checks_b()).await;
    assert_eq!(proxy.get("a").await.cache(), "miss");
}

#[tokio::test]
async fn reads_of_a_transaction_pass_by_the_cache() {
    let proxy = with_old_entries().await;
    let answer = json!({"Responses": [{"Item": item("a", "2")}]});
    proxy.upstream.next("TransactGetItems", Behaviour::Answer(200, answer.clone()));
    let body = json!({"TransactItems": [
        {"Get": {"TableName": "orders", "Key": {"pk": {"S": "a"}}}},
    ]});
    let reply = proxy.call("TransactGetItems", body).await;
    assert_eq!((reply.cache(), &reply.body), ("bypass", &answer));
    assert_eq!(proxy.get("a").await.cache(), "hit", "and upstream nothing");
}
