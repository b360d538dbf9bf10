//! What a full cache keeps.

use serde_json::{Value, json};
use stator_dax_proxy::run::CacheOptions;

use crate::client::{Proxy, cache_options, eventually, item, key, query};

const SIZE_BYTES: usize = 1024 * 1024;
const ITEM_BYTES: usize = 16 * 1024;

#[tokio::test]
async fn a_batch_job_does_not_evict_the_hot_items_or_pages() {
    let options = CacheOptions { size_bytes: SIZE_BYTES as u64, ..cache_options() };
    let proxy = Proxy::start_with(options).await;
    let payload = "x".repeat(ITEM_BYTES);
    proxy.put("hot", &payload).await;
    proxy.call("Query", query("hot")).await;
    let is_hot = async || {
        let page = proxy.call("Query", query("hot")).await;
        (proxy.get("hot").await.cache(), page.cache()) == ("hit", "hit")
    };
    assert!(is_hot().await);
    // moka evicts in batches.
    let evicted = async || proxy.metric("stator_dax_evicted_bytes_total").await;
    let settle = async |before| eventually("evictions", async || evicted().await > before).await;
    for page in 0..SIZE_BYTES / 2 / ITEM_BYTES {
        proxy.call("Scan", json!({"TableName": "orders", "Limit": page + 1})).await;
    }
    let names: Vec<String> = (0..SIZE_BYTES * 3 / 2 / ITEM_BYTES).map(|n| n.to_string()).collect();
    for name in &names {
        proxy.upstream.put("orders", item(name, &payload));
    }
    let keys: Vec<Value> = names.iter().map(|name| key(name)).collect();
    proxy.call("BatchGetItem", json!({"RequestItems": {"orders": {"Keys": keys}}})).await;
    settle(0).await;
    assert!(is_hot().await);

    let before = evicted().await;
    proxy.put("new", &payload).await;
    settle(before).await;
    assert_eq!(proxy.get("new").await.cache(), "hit", "a full cache takes a new item");
}
