//! Start, readiness, overload, shutdown.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::json;
use tokio::net::TcpStream;

use crate::client::{Native, Proxy, cache_options, eventually, key};
use crate::fake_upstream::{Behaviour, Gate, until};

#[tokio::test]
async fn it_is_ready_when_the_upstream_has_answered_and_counts_what_it_does() {
    let proxy = Proxy::start().await;
    until("ready", || proxy.running.readiness.is_ready()).await;
    assert_eq!(proxy.ops("/readyz").await.0, 200);
    proxy.get("a").await;
    proxy.get("a").await;
    let (_, metrics) = proxy.ops("/metrics").await;
    for line in [
        "stator_dax_item_cache_hits_total 1",
        "stator_dax_item_cache_misses_total 1",
        "stator_dax_requests_total{operation=\"GetItem\"} 2",
        "stator_dax_item_cache_size_bytes",
        "stator_dax_evicted_bytes_total 0",
    ] {
        assert!(metrics.contains(line), "{line} in {metrics}");
    }
}

/// Compares each counter with what clients of both protocols have seen.
#[tokio::test]
async fn the_counters_are_what_clients_have_counted() {
    let proxy = Proxy::start().await;
    let mut seen: BTreeMap<&str, i64> = BTreeMap::new();
    let mut count = |name, by| *seen.entry(name).or_default() += by;
    for number in 0..30 {
        let pk = (number % 7).to_string();
        let values = json!({":pk": {"S": pk}});
        let by_key = json!({
            "TableName": "orders", "KeyConditionExpression": "pk = :pk", "ExpressionAttributeValues": values,
        });
        let (operation, body, hits, misses) = match number % 3 {
            0 => {
                let get = json!({"TableName": "orders", "Key": key(&pk)});
                ("GetItem", get, "item_cache_hits", "item_cache_misses")
            }
            1 => ("Query", by_key, "query_cache_hits", "query_cache_misses"),
            _ => {
                let scan = json!({"TableName": "orders", "Limit": number % 4 + 1});
                ("Scan", scan, "scan_cache_hits", "scan_cache_misses")
            }
        };
        let reply = proxy.call(operation, body).await;
        assert_eq!(reply.status, 200, "{}", reply.body);
        count(if reply.cache() == "hit" { hits } else { misses }, 1);
    }
    let mut native = Vec::new();
    for _ in 0..3 {
        let mut connection = Native::connect(&proxy).await;
        connection.get("0").await.unwrap();
        count("item_cache_hits", 1);
        native.push(connection);
    }
    let unknown = json!({"TableName": "nowhere", "Key": key("a")});
    assert_eq!(proxy.call("GetItem", unknown).await.status, 400);
    count("errors", 1);
    let failed = json!({"__type": "com.amazonaws.dynamodb.v20120810#InternalServerError"});
    proxy.upstream.next("PutItem", Behaviour::Answer(500, failed));
    assert_eq!(proxy.put("a", "1").await.status, 500);
    count("faults", 1);
    let metric = async |name: &str| proxy.metric(&format!("stator_dax_{name} ")).await;
    for (name, seen) in seen {
        assert_eq!(metric(&format!("{name}_total")).await, seen, "{name}");
    }
    // The HTTP client keeps its connections open.
    let with_native = metric("client_connections").await;
    drop(native);
    let are_closed = async || metric("client_connections").await <= with_native - 3;
    eventually("the end of the connections", are_closed).await;
    assert!(with_native > 3, "{with_native}");
}

#[tokio::test]
async fn more_than_it_takes_at_once_is_throttled_and_the_rest_goes_on() {
    let proxy = Proxy::start_with(stator_dax_proxy::run::CacheOptions {
        requests_max: 1,
        ..cache_options()
    })
    .await;
    let gate = Gate::new();
    proxy.upstream.next("PutItem", Behaviour::HoldReply(gate.clone()));
    let held = proxy.put("a", "1");
    let more = async {
        gate.reached().await;
        let reply = proxy.get("b").await;
        gate.open();
        reply
    };
    let (held, more) = tokio::join!(held, more);
    assert_eq!((more.status.as_u16(), more.error()), (400, "ThrottlingException"));
    assert_eq!(held.status.as_u16(), 200);
    assert_eq!(proxy.get("b").await.status.as_u16(), 200);
}

#[tokio::test]
async fn a_shutdown_lets_what_is_in_flight_end() {
    let proxy = Proxy::start().await;
    let gate = Gate::new();
    proxy.upstream.next("PutItem", Behaviour::HoldReply(gate.clone()));
    let Proxy { running, .. } = &proxy;
    let address = running.address;
    let put = proxy.put("a", "1");
    let draining = async {
        gate.reached().await;
        running.tasks().token().cancel();
        // The port takes no new connections, but requests in flight are not cut.
        let closed = async { while TcpStream::connect(address).await.is_ok() {} };
        tokio::time::timeout(Duration::from_secs(10), closed).await.unwrap();
        gate.open();
    };
    let (put, ()) = tokio::join!(put, draining);
    assert_eq!((put.status.as_u16(), put.body), (200, json!({})));
}

#[tokio::test]
async fn hits_are_served_while_the_upstream_holds_up_all_other_requests() {
    let options = stator_dax_proxy::run::CacheOptions { requests_max: 1, ..cache_options() };
    let proxy = Proxy::start_with(options).await;
    let batch = json!({"RequestItems": {"orders": {"Keys": [key("a")]}}});
    proxy.put("a", "1").await;
    proxy.call("Query", crate::client::query("a")).await;
    let gate = Gate::new();
    proxy.upstream.next("GetItem", Behaviour::HoldReply(gate.clone()));
    let meanwhile = async {
        gate.reached().await;
        assert_eq!(proxy.get("c").await.error(), "ThrottlingException");
        assert_eq!(proxy.get("a").await.cache(), "hit");
        assert_eq!(proxy.call("BatchGetItem", batch).await.cache(), "hit");
        assert_eq!(proxy.call("Query", crate::client::query("a")).await.cache(), "hit");
        assert_eq!(Native::connect(&proxy).await.get("a").await, Ok(()));
        gate.open();
    };
    tokio::join!(proxy.get("b"), meanwhile);
}
