//! What the cache answers over HTTP beside items: the same as a storage node, by either of its two paths.

use bytes::Bytes;
use http::{Method, Request, Response};
use serde_json::json;
use stator_kit::clock::{SystemWallClock, WallClock as _};
use stator_kit::sigv4::{AccessKey, Signer};
use tokio::time::{Duration, Instant};

use crate::client::{Proxy, key, query};
use crate::fake_upstream::Behaviour;

/// Sends a request that `secret` has signed, with one more header.
async fn send(
    proxy: &Proxy,
    method: Method,
    (operation, body): (&str, String),
    header: (&str, &str),
    secret: &str,
) -> Response<Bytes> {
    let request = Request::builder()
        .method(method)
        .uri(format!("http://{}/", proxy.running.address))
        .header("x-amz-target", format!("DynamoDB_20120810.{operation}"))
        .header("content-type", "application/x-amz-json-1.0");
    let (mut parts, body) = request.body(Bytes::from(body)).unwrap().into_parts();
    let signer = Signer::new(AccessKey::new("APP", secret), "us-east-1", "dynamodb");
    signer.sign(&mut parts, &body, SystemWallClock.now()).unwrap();
    parts.headers.insert(http::HeaderName::try_from(header.0).unwrap(), header.1.parse().unwrap());
    let deadline = Instant::now() + Duration::from_secs(20);
    proxy.http.send(Request::from_parts(parts, body), deadline).await.unwrap()
}

#[tokio::test]
async fn the_shortcut_and_the_handler_give_the_same_hit_and_count_it_once() {
    let proxy = Proxy::start().await;
    proxy.put("a", "1").await;
    let reads = [
        ("GetItem", json!({"TableName": "orders", "Key": key("a")})),
        (
            "GetItem",
            json!({"TableName": "orders", "Key": key("a"), "ProjectionExpression": "v", "ReturnConsumedCapacity": "TOTAL"}),
        ),
        ("BatchGetItem", json!({"RequestItems": {"orders": {"Keys": [key("a")]}}})),
        ("Query", query("a")),
    ];
    proxy.call("Query", query("a")).await;
    for (operation, body) in reads {
        let mut answers = Vec::new();
        // The shortcut leaves every request with a header of ours to the handler.
        for header in ["x-other", "x-other", "x-stator-other"] {
            let call = (operation, body.to_string());
            let (mut parts, body) =
                send(&proxy, Method::POST, call, (header, "1"), "app-secret").await.into_parts();
            assert_eq!(parts.headers["x-stator-cache"], "hit");
            assert_eq!(parts.headers.remove("x-amzn-requestid").unwrap().len(), 52);
            assert_eq!(parts.headers.remove("date").unwrap().len(), 29);
            answers.push((parts.status, parts.headers, body));
        }
        assert!(answers.iter().all(|answer| *answer == answers[0]), "{answers:#?}");
    }
    assert_eq!(proxy.metric("stator_dax_item_cache_hits_total").await, 9);
    assert_eq!(proxy.metric("stator_dax_query_cache_hits_total").await, 3);
}

#[tokio::test]
async fn a_connection_that_has_had_hits_gets_none_with_a_wrong_signature() {
    let proxy = Proxy::start().await;
    proxy.put("a", "1").await;
    let read = || ("GetItem", json!({"TableName": "orders", "Key": key("a")}).to_string());
    for (secret, status) in
        [("app-secret", 200), ("app-secret", 200), ("guess", 400), ("app-secret", 200)]
    {
        assert_eq!(
            send(&proxy, Method::POST, read(), ("x-other", "1"), secret).await.status(),
            status
        );
    }
}

#[tokio::test]
async fn a_page_of_another_site_may_call_and_read_hits() {
    let proxy = Proxy::start().await;
    proxy.put("a", "1").await;
    let read = json!({"TableName": "orders", "Key": key("a")}).to_string();
    for (method, body) in [(Method::OPTIONS, String::new()), (Method::POST, read)] {
        let answer = send(
            &proxy,
            method,
            ("GetItem", body),
            ("origin", "https://shop.example"),
            "app-secret",
        )
        .await;
        assert_eq!(answer.status(), 200);
        assert_eq!(answer.headers()["access-control-allow-origin"], "*");
    }
}

#[tokio::test]
async fn endpoint_discovery_leads_to_the_cache() {
    let proxy = Proxy::start().await;
    let upstream =
        json!({"Endpoints": [{"Address": "upstream:8000", "CachePeriodInMinutes": 1440}]});
    proxy.upstream.next("DescribeEndpoints", Behaviour::Answer(200, upstream));
    let described = proxy.call("DescribeEndpoints", json!({})).await;
    assert_eq!(described.body["Endpoints"][0]["Address"], proxy.running.address.to_string());
}
