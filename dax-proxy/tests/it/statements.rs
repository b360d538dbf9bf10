//! PartiQL through the cache.

use serde_json::{Value, json};

use crate::client::{Proxy, item};
use crate::fake_upstream::{Behaviour, Gate};

/// A proxy that has cached `a`. The upstream has a newer one.
async fn with_old_entry() -> Proxy {
    let proxy = Proxy::start().await;
    proxy.upstream.put("orders", item("a", "1"));
    assert_eq!(proxy.get("a").await.cache(), "miss");
    proxy.upstream.put("orders", item("a", "2"));
    assert_eq!(proxy.get("a").await.body, json!({"Item": item("a", "1")}));
    proxy
}

async fn call(proxy: &Proxy, operation: &'static str, body: Value) {
    let done = json!({"Items": []});
    proxy.upstream.next(operation, Behaviour::Answer(200, done.clone()));
    let reply = proxy.call(operation, body.clone()).await;
    assert_eq!((reply.status.as_u16(), reply.cache()), (200, "bypass"));
    assert_eq!(reply.body, done);
    assert_eq!(proxy.upstream.last(operation).body, body);
}

#[tokio::test]
async fn a_statement_that_writes_drops_its_item_and_no_other() {
    let update = "UPDATE \"orders\" SET v = '2' WHERE pk = 'a'";
    for (operation, body) in [
        ("ExecuteStatement", json!({"Statement": update})),
        ("BatchExecuteStatement", json!({"Statements": [{"Statement": update}]})),
        ("ExecuteTransaction", json!({"TransactStatements": [{"Statement": update}]})),
    ] {
        let proxy = with_old_entry().await;
        proxy.put("other", "1").await;
        call(&proxy, operation, body).await;
        assert_eq!(proxy.get("other").await.cache(), "hit", "{operation}");
        let read = proxy.get("a").await;
        assert_eq!(
            (read.cache(), read.body),
            ("miss", json!({"Item": item("a", "2")})),
            "{operation}"
        );
    }
}

/// Invariant 6: a reader that comes after a statement must not get the result of an earlier read.
#[tokio::test]
async fn a_reader_after_a_statement_does_not_join_a_fill_from_before_it() {
    let proxy = Proxy::start().await;
    proxy.upstream.put("orders", item("a", "1"));
    proxy.get("other").await;
    let gate = Gate::new();
    proxy.upstream.next("GetItem", Behaviour::HoldReply(gate.clone()));
    let slow = proxy.get("a");
    let after = async {
        gate.reached().await;
        proxy.upstream.put("orders", item("a", "2"));
        let update = "UPDATE \"orders\" SET v = '2' WHERE pk = 'a'";
        call(&proxy, "ExecuteStatement", json!({"Statement": update})).await;
        let read = proxy.get("a").await;
        gate.open();
        read
    };
    let (slow, read) = tokio::join!(slow, after);
    assert_eq!(slow.body, json!({"Item": item("a", "1")}));
    assert_eq!(read.body, json!({"Item": item("a", "2")}));
    assert_eq!(proxy.get("a").await.body, json!({"Item": item("a", "2")}));
}

#[tokio::test]
async fn a_statement_that_cannot_be_read_drops_everything() {
    let proxy = with_old_entry().await;
    let body = json!({"Statement": "UPSERT INTO \"orders\" VALUE {'pk': 'a'}"});
    call(&proxy, "ExecuteStatement", body).await;
    assert_eq!(proxy.get("a").await.cache(), "miss");
}

/// Else one client's typing error would cost the hits of all.
#[tokio::test]
async fn a_statement_that_the_upstream_refuses_drops_nothing() {
    let proxy = with_old_entry().await;
    for statement in [
        "UPSERT INTO \"orders\" VALUE {'pk': 'a'}",
        "DELETE FROM \"no such table\" WHERE pk = 'a'",
        "DELETE FROM \"orders\" WHERE v = 'a'",
    ] {
        let refusal = json!({"__type": "com.amazonaws.dynamodb.v20120810#ValidationException"});
        proxy.upstream.next("ExecuteStatement", Behaviour::Answer(400, refusal));
        let body = json!({"Statement": statement});
        let reply = proxy.call("ExecuteStatement", body).await;
        assert_eq!(reply.error(), "ValidationException");
        assert_eq!(proxy.get("a").await.cache(), "hit", "{statement}");
    }
}

/// The upstream may refuse to describe a table, and execute a statement on it all the same.
#[tokio::test]
async fn a_statement_on_a_table_that_is_not_known_by_that_name_drops_what_is_held_of_it() {
    let proxy = with_old_entry().await;
    let arn = "arn:aws:dynamodb:us-east-1:000000000000:table/orders";
    proxy.upstream.create_table(arn, "00000000-0000-4000-8000-000000000001");
    let refusal = json!({"__type": "com.amazonaws.dynamodb.v20120810#ThrottlingException"});
    proxy.upstream.next("DescribeTable", Behaviour::Answer(400, refusal));
    let body = json!({"Statement": format!("DELETE FROM \"{arn}\" WHERE pk = 'a'")});
    call(&proxy, "ExecuteStatement", body).await;
    assert_eq!(proxy.get("a").await.cache(), "miss");
}

#[tokio::test]
async fn a_statement_that_reads_or_writes_elsewhere_leaves_the_entry() {
    let proxy = with_old_entry().await;
    let body = json!({"Statement": "SELECT * FROM \"orders\" WHERE pk = 'a'"});
    call(&proxy, "ExecuteStatement", body).await;
    proxy.upstream.create_table("other", "00000000-0000-4000-8000-000000000002");
    let body = json!({"Statement": "DELETE FROM \"other\" WHERE pk = 'a'"});
    call(&proxy, "ExecuteStatement", body).await;
    assert_eq!(proxy.get("a").await.cache(), "hit");
}

#[tokio::test]
async fn a_request_that_is_none_is_not_sent() {
    let proxy = Proxy::start().await;
    let reply = proxy.call("ExecuteStatement", json!({})).await;
    assert_eq!((reply.status.as_u16(), reply.error()), (400, "ValidationException"));
    assert_eq!(proxy.upstream.count("ExecuteStatement"), 0);
}

#[tokio::test]
async fn a_statement_whose_key_is_unclear_drops_its_table() {
    let proxy = with_old_entry().await;
    let body = json!({"Statement": "DELETE FROM \"orders\" WHERE v = '1'"});
    call(&proxy, "ExecuteStatement", body).await;
    assert_eq!(proxy.get("a").await.cache(), "miss");
}
