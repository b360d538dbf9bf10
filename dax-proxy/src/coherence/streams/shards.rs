//! Reads all open shards of one stream, and applies their records to the caches.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{StreamExt as _, TryStreamExt as _};
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::value::RawValue;
use stator_client::CallError;
use stator_client::streams::{IteratorType, POLL_EVERY, Pace, Place, Record, Stream};
use stator_dax_cache::{CachedItem, TableHandle, item_key};
use stator_dax_cluster::Trouble;
use stator_dax_codec::wire::{parse_item, parse_item_bytes};
use stator_dax_upstream::Table;
use stator_model::value::items_data_equal;
use stator_model::{ErrorCode, KeySchema};
use tokio::time::{Instant, sleep, sleep_until};
use tracing::{info, warn};

use super::StreamPosition;
use super::endpoint::StreamsEndpoint;
use crate::coherence::{Coherence, Lead, MARK_LASTS};

/// The iterators that a reader asks for at the same time.
const ITERATORS_AT_ONCE: usize = 16;
/// The pause after a refusal of the cache's key, which only an administrator can end.
const DENIED_PAUSE: Duration = Duration::from_secs(1);

/// The iterator of each shard, by its id.
type Iterators = BTreeMap<String, String>;

/// The stream is gone, or the reader has lost its position.
struct Ended;

/// Reads one stream.
pub(super) struct StreamReader<'a> {
    coherence: &'a Coherence,
    lead: Lead<'a>,
    stream: Stream,
    table: TableHandle,
    key_schema: KeySchema,
    /// For each shard that is read: the moment up to which its records are applied.
    read_until: Mutex<BTreeMap<String, Option<Instant>>>,
}

impl<'a> StreamReader<'a> {
    pub(super) fn new(coherence: &'a Coherence, lead: Lead<'a>, table: &Table, arn: &str) -> Self {
        let endpoint = Arc::new(StreamsEndpoint(Arc::clone(&coherence.parts.streams)));
        Self {
            coherence,
            lead,
            stream: Stream::new(&endpoint, arn, None),
            table: table.handle.clone(),
            key_schema: table.key_schema.clone(),
            read_until: Mutex::default(),
        }
    }

    /// Reads until the stream is gone, or the position is lost.
    pub(super) async fn run(self) {
        let Err(Ended) = self.read_shards().await;
        self.table.end_mark();
        warn!(stream = self.stream.arn, "the stream has ended, or its position is lost");
    }

    async fn read_shards(&self) -> Result<std::convert::Infallible, Ended> {
        let mut new = match self.change_position(|position| position.iterators.clone()) {
            Some(iterators) => iterators,
            None => self.open().await?,
        };
        let mut shards = FuturesUnordered::new();
        loop {
            for (shard, iterator) in new {
                self.read_until.lock().insert(shard.clone(), None);
                shards.push(self.read_shard(shard, iterator));
            }
            let (parent, children) = shards.next().await.ok_or(Ended)??;
            self.read_until.lock().remove(&parent);
            self.change_position(|position| {
                position.iterators.remove(&parent);
                position.iterators.extend(children.clone());
            });
            new = children;
        }
    }

    /// Finds the end of each shard without a child, and then drops what was cached before.
    async fn open(&self) -> Result<Iterators, Ended> {
        self.table.end_mark();
        let description = self.retry(|| self.stream.describe(None, 1)).await?;
        let shards = &description.shards;
        let parents: BTreeSet<_> =
            shards.iter().filter_map(|it| it.parent_shard_id.as_ref()).collect();
        let last = shards.iter().filter(|shard| !parents.contains(&shard.shard_id));
        let last = last.map(|shard| shard.shard_id.clone()).collect();
        let iterators = self.iterators(last, IteratorType::Latest).await?;
        let (coherence, arn) = (self.coherence, self.stream.arn.clone());
        coherence.parts.tables.drop_id(self.table.id());
        if self.lead.lasts() {
            let position = StreamPosition { arn, iterators: iterators.clone() };
            coherence.set_stream_position(self.table.id(), Some(position));
        }
        info!(stream = self.stream.arn, "reading the stream of a table");
        Ok(iterators)
    }

    /// Reads a shard to its end. Returns its id, and the iterators at the beginnings of its children.
    async fn read_shard(
        &self,
        shard: String,
        mut iterator: String,
    ) -> Result<(String, Iterators), Ended> {
        let mut pace = Pace::new(self.stream.now());
        loop {
            let (asked, began) = (self.stream.now(), Instant::now());
            let page = self.retry(|| self.stream.records(&iterator, false)).await?;
            for record in &page.records {
                self.apply(record);
                tokio::task::consume_budget().await;
            }
            let place = pace.judge(&page, (asked, began), false, false);
            let Some(next) = page.next_iterator else { break };
            iterator = next;
            self.advance(&shard, &iterator, (place != Place::Behind).then_some(began));
            sleep_until(pace.next_call().min(began + POLL_EVERY)).await;
        }
        let children = self.iterators(self.children_of(&shard).await?, IteratorType::TrimHorizon);
        Ok((shard, children.await?))
    }

    /// Waits for the children of a closed shard. Amazon lists them some time after it has closed their parent.
    async fn children_of(&self, parent: &str) -> Result<Vec<String>, Ended> {
        loop {
            let description = self.retry(|| self.stream.describe(Some(parent), 1)).await?;
            // Some endpoints ignore the filter.
            let shards = description.shards.into_iter();
            let children = shards.filter(|shard| shard.parent_shard_id.as_deref() == Some(parent));
            let children: Vec<_> = children.map(|shard| shard.shard_id).collect();
            if !children.is_empty() {
                return Ok(children);
            }
            if description.is_disabled {
                return Err(Ended);
            }
        }
    }

    async fn iterators(
        &self,
        shards: Vec<String>,
        start: IteratorType<'static>,
    ) -> Result<Iterators, Ended> {
        let asked = shards.into_iter().map(async |shard| {
            let iterator = self.retry(|| self.stream.iterator(&shard, start)).await?;
            Ok((shard, iterator))
        });
        let asked: Vec<_> = asked.collect();
        futures::stream::iter(asked).buffer_unordered(ITERATORS_AT_ONCE).try_collect().await
    }

    /// Records a shard's new iterator. With `complete`, the shard had no further record at that moment.
    fn advance(&self, shard: &str, iterator: &str, complete: Option<Instant>) {
        if !self.lead.lasts() {
            return;
        }
        self.change_position(|position| position.iterators.insert(shard.into(), iterator.into()));
        let Some(complete) = complete else {
            return self.coherence.trouble(self.table.id(), Trouble::Behind);
        };
        let mut read_until = self.read_until.lock();
        read_until.insert(shard.to_owned(), Some(complete));
        let slowest = read_until.values().min().copied().flatten();
        if let Some(until) =
            slowest.map(|at| at + MARK_LASTS).filter(|until| Instant::now() < *until)
        {
            self.coherence.mark(self.table.id(), Some(until));
        }
    }

    /// Runs `change` on the table's position, if that is one in this stream.
    fn change_position<T>(&self, change: impl FnOnce(&mut StreamPosition) -> T) -> Option<T> {
        let mut state = self.coherence.state.lock();
        let position = state.followed.get_mut(&self.table.id())?.stream.as_mut()?;
        (position.arn == self.stream.arn).then(|| change(position))
    }

    /// Repeats a call until it succeeds, or shows that the reader cannot go on.
    async fn retry<T, F>(&self, call: impl Fn() -> F) -> Result<T, Ended>
    where
        F: Future<Output = Result<T, CallError>>,
    {
        const ENDINGS: [ErrorCode; 3] = [
            ErrorCode::ResourceNotFoundException,
            ErrorCode::ExpiredIteratorException,
            ErrorCode::TrimmedDataAccessException,
        ];
        loop {
            let error = match call().await {
                Ok(answer) => return Ok(answer),
                Err(error) => error,
            };
            let (trouble, pause) = trouble_of(&error);
            self.coherence.parts.metrics.streams_lost.inc();
            self.coherence.trouble(self.table.id(), trouble);
            if ENDINGS.into_iter().any(|code| error.has_code(code)) {
                return Err(Ended);
            }
            sleep(pause).await;
        }
    }

    /// Drops the item of a record, unless the cache holds exactly what the record says, as it does after its own writes.
    fn apply(&self, record: &Record) {
        let (parts, table, now) = (&self.coherence.parts, &self.table, Instant::now());
        parts.metrics.changes_seen.inc();
        let key = parse_item(record.keys.get()).and_then(|key| self.key_schema.key_from_map(&key));
        let Ok(key) = key.map(|key| item_key(table.id(), &key)) else {
            // The key is not one of the table as it was described, so nobody knows what has changed.
            return parts.tables.drop_id(table.id());
        };
        if !parts.items.held(table, &key, now).is_some_and(|held| says_the_same(&held, record)) {
            parts.metrics.changes_dropped.inc();
            parts.items.changed_elsewhere(table, key, now);
        } else if !parts.items.is_written(table, &key) {
            // This node has read the new item, but its replicas and sidecars may hold an older one.
            parts.items.end_copies(table, &key, now);
        }
    }
}

/// Returns what the administrator is told of a failed call, and the pause before the next one.
fn trouble_of(error: &CallError) -> (Trouble, Duration) {
    if error.has_code(ErrorCode::AccessDeniedException) {
        let remedy = "allow the cache's key DescribeStream, GetShardIterator and GetRecords";
        return (Trouble::Denied(format!("{error}; {remedy}")), DENIED_PAUSE);
    }
    let is_limit = error.has_code(ErrorCode::LimitExceededException);
    let hint = if is_limit { "; Amazon allows only two readers of a shard" } else { "" };
    (Trouble::Unreachable(format!("its stream cannot be read: {error}{hint}")), POLL_EVERY)
}

/// Whether the cache holds the item as it is after the change.
fn says_the_same(held: &CachedItem, record: &Record) -> bool {
    #[derive(Deserialize)]
    struct Outer<'a> {
        #[serde(rename = "eventName")]
        event_name: &'a str,
        #[serde(borrow)]
        dynamodb: Inner<'a>,
    }
    #[derive(Deserialize)]
    struct Inner<'a> {
        #[serde(borrow, rename = "NewImage")]
        new_image: Option<&'a RawValue>,
    }
    let Ok(change) = serde_json::from_str::<Outer<'_>>(record.json.get()) else { return false };
    match (held.item_json(), change.dynamodb.new_image) {
        (None, None) => change.event_name == "REMOVE",
        (Some(held), Some(image)) => {
            let both = parse_item_bytes(&held).ok().zip(parse_item(image.get()).ok());
            both.is_some_and(|(held, image)| items_data_equal(&held, &image))
        }
        (None, Some(_)) | (Some(_), None) => false,
    }
}
