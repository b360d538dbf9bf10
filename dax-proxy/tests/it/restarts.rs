//! The upstream restarts. The clients of these tests never retry.

use futures::future::join_all;
use serde_json::json;

use crate::client::{Native, Proxy, cache_options, eventually, item, query};
use crate::fake_upstream::FakeUpstream;

async fn proxy() -> Proxy {
    let proxy = Proxy::start_before(FakeUpstream::start_stoppable().await, cache_options()).await;
    assert_eq!(proxy.put("known", "1").await.status, 200);
    proxy
}

/// Waits until the proxy has failed to send this many more requests.
async fn not_sent(proxy: &Proxy, more: i64) {
    let count = async || proxy.metric("stator_dax_upstream_not_sent_total").await;
    let before = count().await;
    eventually("failed attempts", async || count().await >= before + more).await;
}

/// There are more clients than an SDK's quota has retries.
#[tokio::test]
async fn no_client_of_either_protocol_sees_a_restart_of_the_upstream() {
    const CLIENTS: usize = 20;
    let proxy = proxy().await;
    let names = Vec::from_iter((0..CLIENTS).map(|number| number.to_string()));
    let mut connections = join_all(names.iter().map(|_| Native::connect(&proxy))).await;
    proxy.upstream.create_table("unknown", "00000000-0000-4000-8000-000000000002");
    proxy.upstream.stop().await;
    let writes = join_all(names.iter().map(|name| proxy.put(name, "1")));
    let pages = join_all(names.iter().map(|name| proxy.call("Query", query(name))));
    let scan = proxy.call("Scan", json!({"TableName": "unknown"}));
    let native = connections.iter_mut().zip(&names);
    let native = join_all(native.map(async |(it, name)| it.get(&format!("native {name}")).await));
    let restart = async {
        not_sent(&proxy, (3 * CLIENTS).try_into().unwrap()).await;
        proxy.upstream.start_again().await;
    };
    let (writes, pages, scan, native, ()) = tokio::join!(writes, pages, scan, native, restart);
    for reply in writes.iter().chain(&pages).chain([&scan]) {
        assert_eq!(reply.status, 200, "{}", reply.body);
    }
    assert_eq!(native, vec![Ok(()); CLIENTS]);
    assert_eq!(proxy.upstream.count("PutItem"), 1 + CLIENTS, "each write is sent once");
}

/// A retry could undo a newer write of the client that has given up.
#[tokio::test]
async fn a_write_whose_client_has_left_is_not_retried() {
    let proxy = proxy().await;
    let connections = async || proxy.metric("stator_dax_client_connections ").await;
    let mut native = Native::connect(&proxy).await;
    native.get("known").await.unwrap();
    let open = connections().await;
    proxy.upstream.stop().await;
    let deletion = native.delete_at_once("known");
    not_sent(&proxy, 2).await;
    tokio::select! {
        reply = proxy.put("known", "given up") => panic!("{}", reply.body),
        () = not_sent(&proxy, 4) => drop(deletion),
    }
    eventually("the end of both connections", async || connections().await == open - 2).await;
    let restart = async {
        not_sent(&proxy, 1).await;
        proxy.upstream.start_again().await;
    };
    let (read, ()) = tokio::join!(proxy.get("other"), restart);
    assert_eq!(read.status, 200, "the upstream is back while requests are still retried");
    // A shutdown waits for the writes that have lost their clients.
    let Proxy { running, upstream, .. } = proxy;
    running.shutdown(std::time::Duration::from_secs(20)).await;
    assert_eq!(upstream.item("orders", "known"), Some(item("known", "1")));
}

#[tokio::test]
async fn an_upstream_that_stays_away_is_503_with_a_time_to_wait_and_hits_go_on() {
    let proxy = proxy().await;
    proxy.upstream.stop().await;
    let missing = proxy.get("b").await;
    assert_eq!((missing.status.as_u16(), missing.error()), (503, "ServiceUnavailable"));
    assert_eq!(missing.headers["x-amz-retry-after"], "1000");
    let held = proxy.get("known").await;
    assert!(!held.headers.contains_key("x-amz-retry-after"));
    assert_eq!((held.cache(), held.body), ("hit", json!({"Item": item("known", "1")})));
}
