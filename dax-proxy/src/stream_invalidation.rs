//! Coherent mode: reads the streams of tables, and drops items that others than this cache have changed.
//!
//! This is off by default, and DAX does not have it: DAX serves an entry to its TTL, even if the item was written past
//! the cache. With `--coherent` the proxy reads the stream of every table that has one, from the first request to the
//! table until nobody has used the table for [`UNUSED_AFTER`].
//!
//! # Promise
//!
//! As long as the store answers, a hit is at most a second older than the newest change of its item, whoever made it:
//!
//! - A record drops its item, unless the cache holds exactly what the record says, as it does after its own writes. For
//!   the fences a record is a write of unknown outcome, so that fills in flight are not stored either.
//! - A record drops all pages of its table, and drops them again a second later: a page may have been read from a
//!   replica or an index that did not know of the change yet.
//! - When the proxy begins to read a stream, it drops everything that it has cached of the table before.
//! - If a stream cannot be read for [`SILENCE_MAX`], every further attempt drops the whole table, so that hits are as
//!   fresh as if they had just been read.
//!
//! The records of a shard are read before those of its children, though the order does not matter for dropping.

#[cfg(test)]
mod silence_test;
mod streams_api;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use http::Uri;
use parking_lot::Mutex;
use stator_kit::task::TaskOwner;
use stator_model::value::items_data_equal;
use stator_model::{KeySchema, Operation};
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, info, warn};

use self::streams_api::{ItemChange, Position, Positions, Records, Shards};
use crate::answer::Failure;
use crate::cache::{CachedItem, ItemCache, TableHandle, TableId};
use crate::metrics::Metrics;
use crate::operations::item_key;
use crate::upstream::{Table, Tables, Upstream};
use crate::wire::parse_item_bytes;

/// Pause between two reads of a shard. DynamoDB allows five reads a second.
const READ_EVERY: Duration = Duration::from_millis(250);
/// Pause between two searches for new shards. The children of a shard that has ended are searched for at once.
const LOOK_EVERY: Duration = Duration::from_secs(5);
/// A stream that cannot be read for this long counts as lost.
const SILENCE_MAX: Duration = Duration::from_millis(500);
/// Time for a replica or an index of the store to learn of a change.
const SETTLES_AFTER: Duration = Duration::from_secs(1);
/// How long the stream of a table is read that nobody uses.
const UNUSED_AFTER: Duration = Duration::from_secs(600);
/// Shards of one table that are read at the same time.
const SHARDS_AT_ONCE: usize = 16;
/// Pages of one shard that are read in a row, so that a shard far behind does not hold up the others.
const PAGES_IN_A_ROW: usize = 10;

/// Amazon has an endpoint of its own for streams. Any other store has them at the same endpoint.
pub(crate) fn streams_endpoint(store: &Uri) -> Uri {
    let amazons = store.authority().filter(|authority| {
        let host = authority.host();
        host.starts_with("dynamodb.")
            && (host.ends_with(".amazonaws.com") || host.ends_with(".amazonaws.com.cn"))
    });
    let moved = amazons.and_then(|authority| {
        let scheme = store.scheme_str()?;
        format!("{scheme}://streams.{authority}").parse().ok()
    });
    moved.unwrap_or_else(|| store.clone())
}

/// All streams that are read.
pub(crate) struct StreamInvalidation {
    streams: Upstream,
    tables: Arc<Tables>,
    items: Arc<ItemCache<Failure>>,
    metrics: Arc<Metrics>,
    tasks: TaskOwner,
    watched: Mutex<BTreeMap<TableId, WatchedTable>>,
}

struct WatchedTable {
    arn: String,
    /// When the table was last used, as far as its refreshes show.
    used: Instant,
}

impl StreamInvalidation {
    pub(crate) fn new(
        streams: Upstream,
        tables: Arc<Tables>,
        items: Arc<ItemCache<Failure>>,
        metrics: Arc<Metrics>,
        tasks: TaskOwner,
    ) -> Arc<Self> {
        Arc::new(Self { streams, tables, items, metrics, tasks, watched: Mutex::default() })
    }

    /// Reads the table's stream from now on. Requests call this for every table that they use. After the first call it
    /// costs one atomic load.
    pub(crate) fn watch(self: &Arc<Self>, table: &Table) {
        if table.stream_watched.load(Ordering::Relaxed)
            || table.stream_watched.swap(true, Ordering::AcqRel)
        {
            return;
        }
        let id = table.handle.id();
        let mut watched = self.watched.lock();
        let Some(arn) = &table.stream_arn else {
            // If there is a reader, it notices that it is not wanted any more.
            watched.remove(&id);
            debug!(table = ?id, "the table has no stream: changes by other writers appear only when entries expire");
            return;
        };
        let used = Instant::now();
        let now = WatchedTable { arn: arn.clone(), used };
        if watched.insert(id, now).is_some_and(|before| before.arn == *arn) {
            return;
        }
        let reader = StreamReader {
            invalidation: Arc::clone(self),
            arn: arn.clone(),
            handle: table.handle.clone(),
            key_schema: table.key_schema.clone(),
            positions: Positions::default(),
            heard: used,
            settle: None,
        };
        let token = self.tasks.token();
        self.tasks.spawn("stream reader", async move {
            tokio::select! {
                biased;
                () = token.cancelled() => {}
                () = reader.run() => {}
            }
        });
    }

    /// Whether a reader of this stream is still wanted.
    fn is_wanted(&self, id: TableId, arn: &str) -> bool {
        let mut watched = self.watched.lock();
        let Some(entry) = watched.get(&id).filter(|entry| entry.arn == arn) else {
            return false;
        };
        if entry.used.elapsed() < UNUSED_AFTER {
            return true;
        }
        watched.remove(&id);
        false
    }

    async fn call(&self, operation: Operation, body: Bytes) -> Result<Bytes, StreamError> {
        let answered = self.streams.call_for_itself(operation, body);
        // An endpoint that hangs is as silent as one that is gone.
        match timeout(SILENCE_MAX, answered).await {
            Ok(Ok(answered)) if answered.is_success() => Ok(answered.body),
            Ok(Ok(answered)) => Err(streams_api::error_of(&answered)),
            Ok(Err(_)) | Err(_) => Err(StreamError::Temporary),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum StreamError {
    /// The reader tries again.
    Temporary,
    /// The position in a shard is not valid any more: the reader begins again.
    Lost,
    /// The stream does not exist any more.
    Gone,
}

/// Reads one stream.
struct StreamReader {
    invalidation: Arc<StreamInvalidation>,
    arn: String,
    handle: TableHandle,
    key_schema: KeySchema,
    positions: Positions,
    /// When all shards were last read.
    heard: Instant,
    /// When to drop the pages once more.
    settle: Option<Instant>,
}

impl StreamReader {
    async fn run(mut self) {
        loop {
            match self.open().await {
                Ok(()) => {
                    info!(stream = self.arn, "reading the stream of a table");
                    match self.read_until_error().await {
                        StreamError::Gone => break,
                        error => {
                            warn!(stream = self.arn, trouble = ?error, "reopening the stream at its latest position")
                        }
                    }
                }
                Err(StreamError::Gone) => break,
                Err(error) => {
                    debug!(stream = self.arn, trouble = ?error, "the stream cannot be read yet");
                    self.silence();
                }
            }
            if !self.is_wanted() {
                break;
            }
            sleep(READ_EVERY).await;
        }
        // If the store describes a stream but cannot find it, the proxy must not ask for it more often than for others.
        sleep(READ_EVERY).await;
        self.end();
        info!(stream = self.arn, "stopped reading the stream");
    }

    /// From here on nobody reports changes. The entries were right until now.
    fn end(&self) {
        let id = self.handle.id();
        let mut watched = self.invalidation.watched.lock();
        let was_wanted = watched.get(&id).is_some_and(|entry| entry.arn == self.arn);
        if was_wanted {
            watched.remove(&id);
        }
        drop(watched);
        if was_wanted {
            // The next request to the table asks which stream it has, and has that one read.
            self.invalidation.tables.forget_id(id);
        } else {
            self.drop_all();
        }
    }

    fn is_wanted(&self) -> bool {
        self.invalidation.is_wanted(self.handle.id(), &self.arn)
    }

    fn drop_all(&self) {
        self.invalidation.tables.drop_entries(&self.handle);
    }

    /// Finds the ends of all open shards, and drops what was cached before.
    async fn open(&mut self) -> Result<(), StreamError> {
        self.positions = Positions::default();
        let shards = self.shards().await?;
        for shard in self.positions.begin(&shards) {
            self.place(&shard).await?;
        }
        self.heard = Instant::now();
        self.drop_all();
        Ok(())
    }

    /// Reads all shards until an error ends it.
    async fn read_until_error(&mut self) -> StreamError {
        let mut looked = Instant::now();
        loop {
            sleep(READ_EVERY).await;
            if !self.is_wanted() {
                return StreamError::Gone;
            }
            let read = self.read_all().await;
            let ended = self.positions.has_ended();
            let looks = ended || looked.elapsed() >= LOOK_EVERY;
            let result = match read {
                Ok(()) if looks => {
                    looked = Instant::now();
                    self.look().await
                }
                result => result,
            };
            match result {
                // No shard follows: the table was deleted, or its stream disabled.
                Ok(()) if ended && self.positions.places().is_empty() => return StreamError::Gone,
                Ok(()) => self.heard = Instant::now(),
                Err(StreamError::Temporary) => self.silence(),
                Err(error) => return error,
            }
            if self.settle.is_some_and(|at| Instant::now() >= at) {
                self.settle = None;
                self.invalidation.tables.drop_pages(&self.handle);
            }
        }
    }

    /// An attempt has failed: see [`SILENCE_MAX`].
    fn silence(&self) {
        if self.heard.elapsed() >= SILENCE_MAX {
            self.invalidation.metrics.streams_lost.inc();
            self.drop_all();
        }
    }

    /// Searches for new shards, to read them from their beginning.
    async fn look(&mut self) -> Result<(), StreamError> {
        let shards = self.shards().await?;
        for shard in self.positions.renew(&shards) {
            self.place(&shard).await?;
        }
        Ok(())
    }

    async fn shards(&self) -> Result<Shards, StreamError> {
        let mut shards = Shards::default();
        loop {
            let body = streams_api::describe_stream(&self.arn, shards.next.as_deref());
            let answer = self.invalidation.call(Operation::DescribeStream, body).await?;
            shards.add(&answer).ok_or(StreamError::Temporary)?;
            if shards.next.is_none() {
                return Ok(shards);
            }
        }
    }

    async fn place(&mut self, position: &Position) -> Result<(), StreamError> {
        let body = streams_api::get_shard_iterator(&self.arn, position);
        let answer = self.invalidation.call(Operation::GetShardIterator, body).await?;
        let iterator = streams_api::shard_iterator(&answer).ok_or(StreamError::Temporary)?;
        self.positions.place(&position.shard, iterator);
        Ok(())
    }

    /// Reads every shard to its end.
    async fn read_all(&mut self) -> Result<(), StreamError> {
        let places = self.positions.places();
        let this = &*self;
        let read = places
            .into_iter()
            .map(|(shard, iterator)| async move { (shard, this.read(iterator).await) });
        let read: Vec<_> =
            futures::stream::iter(read).buffer_unordered(SHARDS_AT_ONCE).collect().await;
        let mut result = Ok(());
        for (shard, outcome) in read {
            match outcome {
                Ok(place) => {
                    if place.changed {
                        self.settle = Some(Instant::now() + SETTLES_AFTER);
                    }
                    self.positions.moved(&shard, place.next);
                }
                Err(error) => result = Err(error),
            }
        }
        result
    }

    /// Reads one shard on, and drops the items of its records.
    async fn read(&self, mut iterator: String) -> Result<ShardProgress, StreamError> {
        let mut changed = false;
        for _ in 0..PAGES_IN_A_ROW {
            let body = streams_api::get_records(&iterator);
            let answer = self.invalidation.call(Operation::GetRecords, body).await?;
            let Records { changes, next } = Records::parse(&answer).ok_or(StreamError::Lost)?;
            let is_empty = changes.is_empty();
            changed |= !is_empty;
            self.apply(&changes);
            match next {
                Some(next) if !is_empty => iterator = next,
                next => return Ok(ShardProgress { next, changed }),
            }
        }
        Ok(ShardProgress { next: Some(iterator), changed })
    }

    fn apply(&self, changes: &[ItemChange]) {
        if changes.is_empty() {
            return;
        }
        let metrics = &self.invalidation.metrics;
        let now = Instant::now();
        for change in changes {
            metrics.changes_seen.inc();
            let Ok(key) = self.key_schema.key_from_map(&change.keys) else {
                // The key is not one of the table as it was described, so nobody knows what has changed.
                self.drop_all();
                continue;
            };
            let key = item_key(self.handle.id(), &key);
            let held = self.invalidation.items.lookup(&self.handle, key.as_bytes(), now);
            if held.is_some_and(|held| says_the_same(&held, change)) {
                continue;
            }
            metrics.changes_dropped.inc();
            self.invalidation.items.changed_elsewhere(&self.handle, key, now);
        }
        self.invalidation.tables.drop_pages(&self.handle);
    }
}

struct ShardProgress {
    /// `None`: the shard has ended.
    next: Option<String>,
    changed: bool,
}

/// Whether the cache holds the item as it is after the change.
fn says_the_same(held: &CachedItem, change: &ItemChange) -> bool {
    match (held.item_json(), &change.image) {
        (None, None) => change.removed,
        (Some(held), Some(image)) => {
            parse_item_bytes(held).is_ok_and(|held| items_data_equal(&held, image))
        }
        (None, Some(_)) | (Some(_), None) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amazons_streams_have_an_endpoint_of_their_own() {
        for (store, streams) in [
            (
                "https://dynamodb.eu-west-1.amazonaws.com",
                "https://streams.dynamodb.eu-west-1.amazonaws.com",
            ),
            (
                "https://dynamodb.cn-north-1.amazonaws.com.cn",
                "https://streams.dynamodb.cn-north-1.amazonaws.com.cn",
            ),
            ("http://dynamodb.shop.svc:8000", "http://dynamodb.shop.svc:8000"),
        ] {
            let found = streams_endpoint(&store.parse().unwrap());
            assert_eq!(found.to_string().trim_end_matches('/'), streams);
        }
    }

    #[test]
    fn an_entry_that_says_the_same_stays() {
        let change = |image: Option<&str>, removed| ItemChange {
            keys: parse_item_bytes(br#"{"pk":{"S":"a"}}"#).unwrap(),
            image: image.map(|image| parse_item_bytes(image.as_bytes()).unwrap()),
            removed,
        };
        let held =
            CachedItem::from_item_json(br#"{"pk":{"S":"a"},"n":{"N":"1.0"},"s":{"SS":["x","y"]}}"#);
        let same = r#"{"s":{"SS":["y","x"]},"n":{"N":"1"},"pk":{"S":"a"}}"#;
        assert!(says_the_same(&held, &change(Some(same), false)));
        assert!(!says_the_same(&held, &change(Some(r#"{"pk":{"S":"a"}}"#), false)));
        assert!(!says_the_same(&held, &change(None, true)));
        assert!(says_the_same(&CachedItem::Absent, &change(None, true)));
        // A stream that has only keys does not say what the item is now.
        assert!(!says_the_same(&held, &change(None, false)));
        assert!(!says_the_same(&CachedItem::Absent, &change(None, false)));
    }
}
