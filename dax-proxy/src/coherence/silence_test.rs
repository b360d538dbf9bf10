//! A stream that does not answer, or that the upstream cannot find. The test plays the upstream, and time stands still until
//! every task waits.

use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use http::{Request, Response, StatusCode};
use serde_json::json;
use stator_dax_cache::store::MokaStore;
use stator_dax_cache::{CachedItem, WriteOutcome};
use stator_dax_upstream::Exchange;
use stator_kit::clock::SystemWallClock;
use stator_kit::http::ClientError;
use stator_kit::task::TaskOwner;

use super::*;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mood {
    Answers,
    Hangs,
    /// The next call cannot find the stream; later ones can.
    IsNotThere,
}

struct Store {
    mood: Mutex<Mood>,
    /// How often the reader has begun again.
    described: Mutex<usize>,
}

impl Exchange for Store {
    fn exchange(
        &self,
        request: Request<Bytes>,
        _: Instant,
    ) -> BoxFuture<'_, Result<Response<Bytes>, ClientError>> {
        let target = request.headers()["x-amz-target"].to_str().unwrap();
        let operation = target.split_once('.').unwrap().1.to_owned();
        Box::pin(async move {
            let mood = *self.mood.lock();
            let (status, body) = match operation.as_str() {
                "DescribeTable" => (
                    200,
                    json!({"Table": {
                        "TableName": "t", "TableId": "00000000-0000-4000-8000-000000000001",
                        "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
                        "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
                        "LatestStreamArn": "arn:stream", "StreamSpecification": {"StreamEnabled": true},
                    }}),
                ),
                _ if mood == Mood::Hangs => std::future::pending().await,
                _ if mood == Mood::IsNotThere => {
                    *self.mood.lock() = Mood::Answers;
                    (400, json!({"__type": "x#ResourceNotFoundException"}))
                }
                "DescribeStream" => {
                    *self.described.lock() += 1;
                    let range = json!({"StartingSequenceNumber": "1"});
                    let shard = json!({"ShardId": "shard-1", "SequenceNumberRange": range});
                    let described = json!({"StreamStatus": "ENABLED", "Shards": [shard]});
                    (200, json!({"StreamDescription": described}))
                }
                "GetShardIterator" => (200, json!({"ShardIterator": "here"})),
                _ => (200, json!({"Records": [], "NextShardIterator": "here"})),
            };
            let mut response = Response::new(body.to_string().into());
            *response.status_mut() = StatusCode::from_u16(status).unwrap();
            Ok(response)
        })
    }
}

struct World {
    store: Arc<Store>,
    tables: Arc<Tables>,
    items: Arc<ItemCache<Failure>>,
    coherence: Arc<Coherence>,
}

impl World {
    fn new() -> Self {
        let store =
            Arc::new(Store { mood: Mutex::new(Mood::Answers), described: Mutex::default() });
        let tasks = TaskOwner::new("test");
        let upstream = || {
            let exchange = Arc::clone(&store) as Arc<dyn Exchange>;
            Upstream::over(exchange, Arc::new(SystemWallClock))
        };
        let tables = Tables::new(Arc::new(upstream()), tasks.clone());
        let items = ItemCache::new(Box::new(MokaStore::new(1 << 20, None)), None);
        let coherence = Coherence::new(CoherenceParts {
            feed: None,
            streams: Arc::new(upstream()),
            tables: Arc::clone(&tables),
            items: Arc::clone(&items),
            sidecars: Arc::new(Feed::new(0)),
            metrics: Arc::default(),
        });
        tasks.spawn_background("coherence", Arc::clone(&coherence).run(None));
        Self { store, tables, items, coherence }
    }

    /// What a request does first.
    async fn table(&self) -> Arc<Table> {
        let table = self.tables.get("t", Instant::now()).await.unwrap();
        self.coherence.await_first_mark(&table).await;
        table
    }

    fn key(table: &Table) -> CacheKey {
        CacheKey::new(table.handle.id(), |out| out.push(1))
    }

    async fn hold_an_item(&self) {
        let table = self.table().await;
        let ticket = self.items.start_write(&table.handle, Self::key(&table));
        ticket.finish(WriteOutcome::Image(CachedItem::Absent), Instant::now());
    }

    async fn holds_it(&self) -> bool {
        let table = self.table().await;
        let key = Self::key(&table);
        let held = self.items.lookup(&table.handle, key.as_bytes(), Instant::now());
        held.is_some()
    }
}

#[tokio::test(start_paused = true)]
async fn hits_pause_while_the_stream_hangs_and_resume_with_the_same_entries() {
    let world = World::new();
    world.table().await;
    sleep(Duration::from_secs(1)).await;
    world.hold_an_item().await;
    sleep(Duration::from_secs(20)).await;
    assert!(world.holds_it().await);
    *world.store.mood.lock() = Mood::Hangs;
    sleep(Duration::from_secs(2)).await;
    assert!(!world.holds_it().await);
    assert_eq!(world.coherence.warning(), None);
    sleep(Duration::from_secs(6)).await;
    assert!(
        world.coherence.warning().unwrap().ends_with("the endpoint of streams does not answer")
    );
    *world.store.mood.lock() = Mood::Answers;
    sleep(Duration::from_secs(4)).await;
    assert!(world.holds_it().await);
    assert_eq!(world.coherence.warning(), None);
}

/// A name server, or a node that has just started, may fail to find a stream that exists.
#[tokio::test(start_paused = true)]
async fn a_stream_that_was_not_there_once_is_followed_again() {
    let world = World::new();
    world.table().await;
    sleep(Duration::from_secs(1)).await;
    world.hold_an_item().await;
    assert!(world.holds_it().await);
    let described = *world.store.described.lock();
    *world.store.mood.lock() = Mood::IsNotThere;
    let followed_again = async {
        while *world.store.described.lock() == described {
            sleep(ROLE_EVERY).await;
            world.table().await;
        }
    };
    timeout(Duration::from_secs(4), followed_again).await.unwrap();
    assert!(!world.holds_it().await);
}
