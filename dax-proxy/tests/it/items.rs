//! The item cache as a client sees it.

use std::time::Duration;

use serde_json::json;
use stator_dax_proxy::run::CacheOptions;

use crate::client::{Proxy, cache_options, eventually, item, key};
use crate::fake_upstream::Behaviour;

#[tokio::test]
async fn the_second_read_is_a_hit_and_the_upstream_is_read_once_and_consistently() {
    let proxy = Proxy::start().await;
    proxy.upstream.put("orders", item("a", "1"));
    let first = proxy.get("a").await;
    assert_eq!((first.status.as_u16(), first.cache()), (200, "miss"));
    assert_eq!(first.body, json!({"Item": item("a", "1")}));
    let second = proxy.get("a").await;
    assert_eq!((second.cache(), second.body), ("hit", first.body));
    assert_eq!(proxy.upstream.count("GetItem"), 1);
    let fill = proxy.upstream.last("GetItem");
    assert_eq!(fill.body["ConsistentRead"], true);
    let authorization = fill.headers["authorization"].to_str().unwrap();
    assert!(authorization.contains("Credential=PROXY/"), "signed anew: {authorization}");
}

#[tokio::test]
async fn an_item_that_is_not_there_is_a_hit_too() {
    let proxy = Proxy::start().await;
    assert_eq!(proxy.get("none").await.body, json!({}));
    let second = proxy.get("none").await;
    assert_eq!((second.cache(), second.body), ("hit", json!({})));
    assert_eq!(proxy.upstream.count("GetItem"), 1);
}

#[tokio::test]
async fn writes_go_through_and_are_read_from_the_cache() {
    let proxy = Proxy::start().await;
    let put = proxy.put("a", "1").await;
    assert_eq!((put.status.as_u16(), put.cache(), &put.body), (200, "bypass", &json!({})));
    let read = proxy.get("a").await;
    assert_eq!((read.cache(), read.body), ("hit", json!({"Item": item("a", "1")})));
    proxy.delete("a").await;
    let read = proxy.get("a").await;
    assert_eq!((read.cache(), read.body), ("hit", json!({})));
    assert_eq!(proxy.upstream.count("GetItem"), 0);
}

/// New items evict old ones, even those that were read often.
#[tokio::test]
async fn after_a_put_a_get_hits_on_a_full_cache_too() {
    let proxy = Proxy::start_with(CacheOptions {
        size_bytes: 256 * 1024,
        query_ttl: None,
        ..cache_options()
    })
    .await;
    let large = "x".repeat(4_000);
    for number in 0..200 {
        let name = number.to_string();
        proxy.put(&name, &large).await;
        assert_eq!(proxy.get(&name).await.cache(), "hit", "{name}");
    }
    assert_eq!(proxy.get("0").await.cache(), "miss");
}

#[tokio::test]
async fn a_number_is_cached_as_the_upstream_would_have_it() {
    let proxy = Proxy::start().await;
    let item = json!({"pk": {"S": "a"}, "n": {"N": "1.50"}});
    proxy.call("PutItem", json!({"TableName": "orders", "Item": item})).await;
    let read = proxy.get("a").await;
    assert_eq!(read.body["Item"]["n"]["N"], "1.5");
}

#[tokio::test]
async fn a_write_that_the_upstream_refuses_leaves_the_entry_and_passes_the_error_on_unchanged() {
    let proxy = Proxy::start().await;
    proxy.put("a", "1").await;
    let refusal = json!({
        "__type": "com.amazonaws.dynamodb.v20120810#ConditionalCheckFailedException",
        "message": "The conditional request failed",
        "Item": item("a", "1"),
    });
    proxy.upstream.next("PutItem", Behaviour::Answer(400, refusal.clone()));
    let put = proxy.put("a", "2").await;
    assert_eq!((put.status.as_u16(), put.body), (400, refusal));
    assert_eq!(put.headers["x-amzn-requestid"], "STORE");
    let read = proxy.get("a").await;
    assert_eq!((read.cache(), read.body), ("hit", json!({"Item": item("a", "1")})));
}

#[tokio::test]
async fn a_write_whose_reply_is_lost_is_answered_500_and_drops_the_entry() {
    let proxy = Proxy::start().await;
    proxy.put("a", "1").await;
    proxy.upstream.next("PutItem", Behaviour::LoseReply);
    let put = proxy.put("a", "2").await;
    assert_eq!((put.status.as_u16(), put.error()), (500, "InternalServerError"));
    let read = proxy.get("a").await;
    assert_eq!((read.cache(), read.body), ("miss", json!({"Item": item("a", "2")})));
}

#[tokio::test]
async fn a_strongly_consistent_read_passes_by_and_stores_nothing() {
    let proxy = Proxy::start().await;
    proxy.put("a", "1").await;
    proxy.upstream.put("orders", item("a", "behind the cache"));
    let strong = json!({"TableName": "orders", "Key": key("a"), "ConsistentRead": true});
    let read = proxy.call("GetItem", strong).await;
    assert_eq!(
        (read.cache(), read.body),
        ("bypass", json!({"Item": item("a", "behind the cache")}))
    );
    let read = proxy.get("a").await;
    assert_eq!((read.cache(), read.body), ("hit", json!({"Item": item("a", "1")})));
}

#[tokio::test]
async fn a_projection_is_taken_from_the_whole_item() {
    let proxy = Proxy::start().await;
    proxy
        .upstream
        .put("orders", json!({"pk": {"S": "a"}, "x": {"S": "1"}, "y": {"L": [{"N": "2"}]}}));
    let projected = json!({
        "TableName": "orders", "Key": key("a"), "ProjectionExpression": "#y[0]",
        "ExpressionAttributeNames": {"#y": "y"},
    });
    let first = proxy.call("GetItem", projected.clone()).await;
    assert_eq!(
        (first.cache(), &first.body),
        ("miss", &json!({"Item": {"y": {"L": [{"N": "2"}]}}}))
    );
    let second = proxy.call("GetItem", projected).await;
    assert_eq!((second.cache(), second.body), ("hit", first.body));
    assert_eq!(proxy.get("a").await.cache(), "hit");
    assert_eq!(proxy.upstream.last("GetItem").body.get("ProjectionExpression"), None);
}

#[tokio::test]
async fn a_miss_costs_what_the_clients_own_read_would_and_a_hit_costs_nothing() {
    let proxy = Proxy::start().await;
    proxy.upstream.put("orders", item("a", &"x".repeat(4_200)));
    let read = json!({"TableName": "orders", "Key": key("a"), "ReturnConsumedCapacity": "TOTAL"});
    let miss = proxy.call("GetItem", read.clone()).await;
    assert_eq!(miss.body["ConsumedCapacity"], json!({"TableName": "orders", "CapacityUnits": 1.0}));
    let hit = proxy.call("GetItem", read).await;
    assert_eq!(hit.body["ConsumedCapacity"], json!({"TableName": "orders", "CapacityUnits": 0.0}));
}

#[tokio::test]
async fn what_the_cache_cannot_honour_is_left_to_the_upstream() {
    let proxy = Proxy::start().await;
    proxy.put("a", "1").await;
    let legacy = json!({"TableName": "orders", "Key": key("a"), "AttributesToGet": ["v"]});
    assert_eq!(proxy.call("GetItem", legacy).await.cache(), "bypass");
    assert_eq!(proxy.upstream.last("GetItem").body["AttributesToGet"], json!(["v"]));
}

#[tokio::test]
async fn an_entry_ends_with_its_ttl() {
    let ttl = Duration::from_millis(50);
    let proxy = Proxy::start_with(stator_dax_proxy::run::CacheOptions {
        item_ttl: Some(ttl),
        ..cache_options()
    })
    .await;
    proxy.put("a", "1").await;
    proxy.upstream.put("orders", item("a", "2"));
    // These tests wait only here, because this one is about time.
    tokio::time::sleep(ttl * 2).await;
    let read = proxy.get("a").await;
    assert_eq!((read.cache(), read.body), ("miss", json!({"Item": item("a", "2")})));
}

#[tokio::test]
async fn an_entry_ends_when_its_ttl_attribute_has_passed() {
    use stator_kit::clock::{SystemWallClock, WallClock as _};
    let proxy = Proxy::start().await;
    let enabled = json!({"TimeToLiveStatus": "ENABLED", "AttributeName": "until"});
    let described = json!({"TimeToLiveDescription": enabled});
    proxy.upstream.next("DescribeTimeToLive", Behaviour::Answer(200, described));
    let now = SystemWallClock.now().duration_since(std::time::UNIX_EPOCH).unwrap().as_secs();
    // DynamoDB ignores a timestamp that is more than five years old.
    for (pk, until) in [("later", now + 3_600), ("ancient", 1), ("due", now)] {
        let item = json!({"pk": {"S": pk}, "until": {"N": until.to_string()}});
        proxy.call("PutItem", json!({"TableName": "orders", "Item": item})).await;
    }
    eventually("a miss", async || proxy.get("due").await.cache() == "miss").await;
    for pk in ["later", "ancient"] {
        assert_eq!(proxy.get(pk).await.cache(), "hit", "{pk}");
    }
}

#[tokio::test]
async fn a_lame_duck_serves_hits_and_closes_each_connection_with_its_answer() {
    let proxy = Proxy::start().await;
    proxy.get("a").await;
    assert_eq!(proxy.get("a").await.headers["connection"], "keep-alive");
    proxy.running.serve_on(std::time::Duration::ZERO).await;
    for _ in 0..3 {
        let hit = proxy.get("a").await;
        assert_eq!(hit.cache(), "hit");
        assert_eq!(hit.headers["connection"], "close");
    }
}
