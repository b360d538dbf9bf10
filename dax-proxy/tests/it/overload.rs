//! Ten times as many requests as the proxy takes at once, over both protocols.
//!
//! `STATOR_OVERLOAD_SECONDS=60 cargo test -p stator-dax-proxy --test it overload` runs it for a minute.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::future::join_all;
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};

use crate::client::{Native, PREAMBLE, Proxy, cache_options, eventually, item, key};
use crate::fake_upstream::{Behaviour, Gate};

/// Requests in flight that the proxy takes.
const TAKEN: usize = 16;
/// Clients of each protocol, which always have one request in flight.
const CLIENTS: usize = 10 * TAKEN;
/// Connections of the native protocol that have not authorised, and send requests all the time.
const STRANGERS: usize = TAKEN;
/// The requests that each client sends, however slow the machine is.
const REQUESTS_MIN: usize = 3;
/// How long the upstream takes for each request.
const PACE: Duration = Duration::from_millis(20);
/// Far longer than an answer or a refusal may take.
const DEADLINE: Duration = Duration::from_secs(10);

#[derive(Default)]
struct Counts {
    served: AtomicUsize,
    refused: AtomicUsize,
    /// Of `served` and `refused`, those over the native protocol.
    native: AtomicUsize,
    strangers: AtomicUsize,
}

/// Each client asks for new items, so that every request that the proxy takes goes to the upstream.
async fn ask(proxy: &Proxy, counts: &Counts, client: usize, end: Instant) {
    let mut number = 0;
    while Instant::now() < end || number < REQUESTS_MIN {
        number += 1;
        let name = format!("{client}-{number}");
        let call = proxy.call("GetItem", json!({"TableName": "orders", "Key": key(&name)}));
        let reply = timeout(DEADLINE, call).await.unwrap();
        match reply.status.as_u16() {
            200 => counts.served.fetch_add(1, Ordering::Relaxed),
            400 if reply.error() == "ThrottlingException" => {
                counts.refused.fetch_add(1, Ordering::Relaxed)
            }
            status => panic!("{status}: {}", reply.body),
        };
    }
}

/// The same over the native protocol.
async fn ask_natively(proxy: &Proxy, counts: &Counts, client: usize, end: Instant) {
    let mut connection = Native::connect(proxy).await;
    let mut number = 0;
    while Instant::now() < end || number < REQUESTS_MIN {
        number += 1;
        let name = format!("native {client}-{number}");
        let answer = timeout(DEADLINE, connection.get(&name)).await.unwrap();
        match answer {
            Ok(()) => counts.served.fetch_add(1, Ordering::Relaxed),
            // 4, 37 and 50 are a ThrottlingException
            // (docs/internals/dax-protocol.md, "Code paths and what applications see").
            Err(codes) if codes.ends_with(&[50]) => counts.refused.fetch_add(1, Ordering::Relaxed),
            Err(codes) => panic!("{codes:?}"),
        };
        counts.native.fetch_add(1, Ordering::Relaxed);
    }
}

/// A native client that has not authorised. Each of its requests is refused, whatever else goes on.
async fn ask_unauthorized(proxy: &Proxy, counts: &Counts, end: Instant) {
    const ENDPOINTS: &[u8] = b"\x01\x1a\x1b\x2b\xcf\x02";
    let mut stream = TcpStream::connect(proxy.running.address).await.unwrap();
    stream.write_all(PREAMBLE).await.unwrap();
    let mut number = 0;
    while Instant::now() < end || number < REQUESTS_MIN {
        number += 1;
        stream.write_all(ENDPOINTS).await.unwrap();
        let mut answer = [0; 64];
        let read = timeout(DEADLINE, stream.read(&mut answer)).await.unwrap();
        assert!(read.unwrap() > 0);
        counts.strangers.fetch_add(1, Ordering::Relaxed);
        tokio::time::sleep(PACE).await;
    }
}

/// A write runs to its end without its client, and is counted until then.
#[tokio::test]
async fn writes_that_their_clients_have_left_take_their_places_with_them() {
    let proxy = Proxy::start_with(stator_dax_proxy::run::CacheOptions {
        requests_max: TAKEN,
        ..cache_options()
    })
    .await;
    proxy.put("held", "1").await;
    let gate = Gate::new();
    for number in 0..TAKEN {
        proxy.upstream.next("PutItem", Behaviour::HoldReply(gate.clone()));
        let name = number.to_string();
        let left = proxy.put(&name, "1");
        tokio::select! {
            biased;
            () = gate.reached() => {}
            _ = left => panic!("it was answered"),
        }
    }
    // The write itself finds no place. The places of the clients are free again.
    eventually("a refused write", async || {
        let body = json!({"TableName": "orders", "Item": item("more", "1")});
        proxy.call("PutItem", body).await.status == 400 && proxy.get("held").await.cache() == "hit"
    })
    .await;
    for _ in 0..TAKEN {
        gate.open();
    }
    eventually("a place", async || {
        let body = json!({"TableName": "orders", "Item": item("more", "1")});
        proxy.call("PutItem", body).await.status == 200
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ten_times_what_it_takes_is_answered_or_refused_and_the_upstream_is_spared() {
    let seconds = std::env::var("STATOR_OVERLOAD_SECONDS")
        .ok()
        .and_then(|text| text.parse().ok())
        .unwrap_or(2);
    let proxy = Proxy::start_with(stator_dax_proxy::run::CacheOptions {
        requests_max: TAKEN,
        ..cache_options()
    })
    .await;
    // The table is known, and one item is held.
    proxy.put("held", "1").await;
    proxy.upstream.pace(PACE);

    let counts = Counts::default();
    let end = Instant::now() + Duration::from_secs(seconds);
    let asking = join_all((0..CLIENTS).map(|client| ask(&proxy, &counts, client, end)));
    let natively = join_all((0..CLIENTS).map(|client| ask_natively(&proxy, &counts, client, end)));
    let strangers = join_all((0..STRANGERS).map(|_| ask_unauthorized(&proxy, &counts, end)));
    tokio::join!(asking, natively, strangers);

    let count = |counter: &AtomicUsize| counter.load(Ordering::Relaxed);
    let (served, refused) = (count(&counts.served), count(&counts.refused));
    assert!(served > 0 && refused > served, "{served} served, {refused} refused");
    assert!(count(&counts.native) > CLIENTS);
    assert!(count(&counts.strangers) > STRANGERS);
    // One request to the upstream for each that the proxy takes, and those about tables and readiness.
    let most = proxy.upstream.most_at_once();
    assert!(most <= TAKEN + 2, "{most} requests at the upstream at once");
    let (_, metrics) = proxy.ops("/metrics").await;
    let throttled = format!("stator_dax_throttled_total {refused}");
    assert!(metrics.contains(&throttled), "{throttled} in {metrics}");

    // The proxy has recovered: nothing is in flight, and all places are free.
    proxy.upstream.pace(Duration::ZERO);
    assert!(metrics.contains("stator_dax_keys_in_flight 0"), "{metrics}");
    let replies = join_all((0..TAKEN).map(|_| proxy.get("held"))).await;
    for reply in replies {
        assert_eq!((reply.status.as_u16(), reply.cache()), (200, "hit"));
    }
}
