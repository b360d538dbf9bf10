//! Shows what a hit costs inside the process, from the request's body to the finished answer.

use std::path::PathBuf;
use std::time::Duration;

use prometheus_client::registry::Registry;
use stator_access::Requester;
use stator_dax_cache::store::MokaStore;
use stator_dax_cache::{CachedItem, TableId, WriteOutcome, item_key};
use stator_dax_codec::wire::item_json;
use stator_dax_upstream::{Endpoints, OwnKey, UpstreamOptions};
use stator_kit::clock::SystemWallClock;
use stator_kit::sigv4::AccessKey;
use stator_model::{AttributeValue, Item, KeyAttribute, KeySchema, ScalarType};

use super::*;
use crate::access::State;
use crate::mode::Mode;

fn proxy(listener: &std::net::TcpListener) -> Arc<Proxy> {
    let tasks = TaskOwner::new("test");
    let options = UpstreamOptions {
        // It accepts connections and never answers: a hit needs no upstream.
        endpoints: Arc::new(Endpoints::new(
            format!("http://{}", listener.local_addr().unwrap()).parse().unwrap(),
            Vec::new(),
        )),
        key: OwnKey::fixed(AccessKey::new("a", "b"), "us-east-1"),
        authorities: PathBuf::new(),
    };
    let clock = Arc::new(SystemWallClock);
    let upstream = Upstream::new(options, clock, &mut Registry::default(), &tasks).unwrap();
    let upstream = Arc::new(upstream);
    Arc::new(Proxy {
        coherence: None,
        mode: Mode::Single,
        tables: Tables::new(Arc::clone(&upstream), tasks.clone()),
        upstream,
        items: ItemCache::new(
            Box::new(MokaStore::new(256 << 20, None)),
            Some(Duration::from_secs(300)),
        ),
        queries: None,
        metrics: Arc::new(Metrics::default()),
        strong_fills: true,
        policies: Policies::new(State::Absent, Arc::new(SystemWallClock)),
        auditor: Auditor::off(),
        tasks,
        settings: TableSettings::default(),
        limits: Limits::new(1, false, Default::default()),
        stalls: Arc::default(),
        projections: Default::default(),
    })
}

#[tokio::test]
async fn a_hit_asks_nobody_and_its_cost_is_shown() {
    const KEYS: usize = 10_000;
    const ROUNDS: usize = 5;
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let proxy = proxy(&listener);
    let attribute = KeyAttribute { name: "pk".to_owned(), scalar_type: ScalarType::S };
    let schema = KeySchema { partition_key: attribute, sort_key: None };
    let table = proxy.tables.know("orders", TableId::from_text("orders"), schema, Instant::now());
    for n in 0..KEYS {
        let mut item = Item::new();
        item.insert("pk".to_owned(), AttributeValue::string(format!("customer-{n}")));
        let key = table.key_schema.key_of_item(&item).unwrap();
        item.insert("payload".to_owned(), AttributeValue::string("x".repeat(1_000)));
        let ticket = proxy.items.start_write(&table.handle, item_key(table.handle.id(), &key));
        let image = CachedItem::from_item_json(&item_json(&item));
        ticket.finish(WriteOutcome::Image(image), Instant::now());
    }
    let sender = Sender::Client(Requester::unverified(&http::Request::new(()).into_parts().0));
    let bodies: Vec<Bytes> = (0..KEYS)
        .map(|n| {
            let body = format!(r#"{{"TableName":"orders","Key":{{"pk":{{"S":"customer-{n}"}}}}}}"#);
            Bytes::from(body)
        })
        .collect();
    let budget = stator_kit::memory::Budget::new(64 << 20);
    let mut best = Duration::MAX;
    for _ in 0..ROUNDS {
        let started = Instant::now();
        for body in &bodies {
            let call = Call {
                sender: sender.clone(),
                operation: Operation::GetItem,
                body: body.clone(),
                memory: budget.reservation(),
                received: started,
                invocation: None,
            };
            let answer = proxy.call(call).await;
            assert_eq!(answer.outcome, CacheOutcome::Hit);
        }
        best = best.min(started.elapsed());
    }
    // The time is printed and not asserted, because a busy machine would fail the test by chance.
    println!("a hit of a 1 KB item costs {:?}", best / u32::try_from(KEYS).unwrap());
    assert_eq!(proxy.metrics.item_hits.get(), (KEYS * ROUNDS) as u64);
}
