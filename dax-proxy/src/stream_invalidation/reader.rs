//! Reads the stream of one table, and applies its records to the caches.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use parking_lot::Mutex;
use stator_dax_cache::lifetimes::BRIEF;
use stator_dax_cache::{CacheKey, CachedItem, TableHandle, item_key};
use stator_dax_cluster::Covers;
use stator_dax_codec::wire::parse_item_bytes;
use stator_dax_upstream::Table;
use stator_model::value::items_data_equal;
use stator_model::{KeySchema, Operation};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tracing::{debug, info, warn};

use super::streams_api::{self, ItemChange, Position, Positions, Records, Shards};
use super::{COVER_TIMEOUT, READ_EVERY, SILENCE_MAX, StreamError, StreamInvalidation};

/// Pause between two searches for new shards. The children of a shard that has ended are searched for at once.
const LOOK_EVERY: Duration = Duration::from_secs(5);
/// Time for a replica or an index of the upstream to learn of a change.
const SETTLES_AFTER: Duration = Duration::from_secs(1);
/// Keys whose pages wait to be ended again. With more of them, all pages of the table are ended instead.
const SETTLING_MAX: usize = 65_536;
/// Shards of one table that are read at the same time.
const SHARDS_AT_ONCE: usize = 16;
/// Pages of one shard that are read in a row, so that a shard far behind does not hold up the others.
const PAGES_IN_A_ROW: usize = 10;
/// A shorter answer shows the end of a shard. A full one has 1,000 records, or close to a megabyte.
const SHORT_ANSWER_BYTES: usize = 64 * 1024;

/// Reads one stream.
pub(super) struct StreamReader {
    invalidation: Arc<StreamInvalidation>,
    arn: String,
    handle: TableHandle,
    key_schema: KeySchema,
    positions: Positions,
    /// When all shards were last read.
    heard: Instant,
    /// Every record from before this moment is applied.
    progress: watch::Sender<Option<Instant>>,
    /// The keys whose pages are ended once more, and when, in that order.
    settling: Mutex<VecDeque<(Instant, CacheKey)>>,
}

impl StreamReader {
    pub(super) fn new(
        invalidation: Arc<StreamInvalidation>,
        table: &Table,
        arn: String,
        progress: watch::Sender<Option<Instant>>,
    ) -> Self {
        Self {
            invalidation,
            arn,
            handle: table.handle.clone(),
            key_schema: table.key_schema.clone(),
            positions: Positions::default(),
            heard: Instant::now(),
            progress,
            settling: Mutex::default(),
        }
    }

    pub(super) async fn run(mut self) {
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
        // If the upstream describes a stream but cannot find it, the proxy must not ask for it more often than for others.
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
        self.handle.set_suspended(false);
    }

    fn is_wanted(&self) -> bool {
        self.invalidation.is_wanted(self.handle.id(), &self.arn)
    }

    fn drop_all(&self) {
        self.invalidation.tables.drop_id(self.handle.id());
    }

    /// Finds the ends of all open shards, and drops what was cached before, unless the primary covers it.
    async fn open(&mut self) -> Result<(), StreamError> {
        self.positions = Positions::default();
        let shards = self.shards().await?;
        for shard in self.positions.begin(&shards) {
            self.place(&shard).await?;
        }
        if !self.is_covered().await {
            self.drop_all();
        }
        self.heard = Instant::now();
        self.handle.set_suspended(false);
        Ok(())
    }

    /// Whether the primary has applied every record up to now, and this node what followed from them.
    async fn is_covered(&self) -> bool {
        let Some(cluster) = self.invalidation.as_replica() else { return false };
        let covers = Covers { stream_arn: self.arn.clone() };
        cluster.ask_primary(&covers, COVER_TIMEOUT + SILENCE_MAX).await == Some(true)
    }

    /// Reads all shards until an error ends it.
    async fn read_until_error(&mut self) -> StreamError {
        let mut looked = Instant::now();
        loop {
            sleep(READ_EVERY).await;
            if !self.is_wanted() {
                return StreamError::Gone;
            }
            let began = Instant::now();
            let read = self.read_all().await;
            let ended = self.positions.has_ended();
            let looks = ended || looked.elapsed() >= LOOK_EVERY;
            let result = match read {
                Ok(is_at_end) if looks => {
                    looked = Instant::now();
                    self.look().await.map(|has_new| is_at_end && !has_new)
                }
                result => result,
            };
            match result {
                // No shard follows: the table was deleted, or its stream disabled.
                Ok(_) if ended && self.positions.places().is_empty() => return StreamError::Gone,
                Ok(is_at_end) => {
                    self.heard = Instant::now();
                    if is_at_end {
                        self.handle.set_suspended(false);
                        self.progress.send_replace(Some(began));
                    }
                }
                Err(StreamError::Temporary) => self.silence(),
                Err(error) => return error,
            }
            let (mut settling, now) = (self.settling.lock(), Instant::now());
            while let Some((_, key)) = settling.pop_front_if(|(due, _)| *due <= now) {
                self.handle.end_pages_of(&key);
            }
        }
    }

    /// An attempt has failed: see [`SILENCE_MAX`].
    fn silence(&self) {
        if self.heard.elapsed() >= SILENCE_MAX {
            self.invalidation.metrics.streams_lost.inc();
            self.handle.set_suspended(true);
        }
    }

    /// Searches for new shards, to read them from their beginning. Returns whether there are any.
    async fn look(&mut self) -> Result<bool, StreamError> {
        let shards = self.shards().await?;
        let new = self.positions.renew(&shards);
        for shard in &new {
            self.place(shard).await?;
        }
        Ok(!new.is_empty())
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

    /// Reads on in every shard. Returns whether it has reached the end of each.
    async fn read_all(&mut self) -> Result<bool, StreamError> {
        let places = self.positions.places();
        let this = &*self;
        let read = places
            .into_iter()
            .map(|(shard, iterator)| async move { (shard, this.read(iterator).await) });
        let read: Vec<_> =
            futures::stream::iter(read).buffer_unordered(SHARDS_AT_ONCE).collect().await;
        let mut result = Ok(true);
        for (shard, outcome) in read {
            match outcome {
                Ok(place) => {
                    result = result.map(|is_at_end| is_at_end && place.is_at_end);
                    self.positions.moved(&shard, place.next);
                }
                Err(error) => result = Err(error),
            }
        }
        result
    }

    /// Reads one shard on, and drops the items of its records.
    async fn read(&self, mut iterator: String) -> Result<ShardProgress, StreamError> {
        let mut is_at_end = false;
        for _ in 0..PAGES_IN_A_ROW {
            let body = streams_api::get_records(&iterator);
            let answer = self.invalidation.call(Operation::GetRecords, body).await?;
            let Records { changes, next } = Records::parse(&answer).ok_or(StreamError::Lost)?;
            let is_empty = changes.is_empty();
            is_at_end = answer.len() < SHORT_ANSWER_BYTES;
            self.apply(&changes);
            match next {
                Some(next) if !is_empty => iterator = next,
                next => return Ok(ShardProgress { next, is_at_end: true }),
            }
        }
        Ok(ShardProgress { next: Some(iterator), is_at_end })
    }

    fn apply(&self, changes: &[ItemChange]) {
        let StreamInvalidation { items, metrics, .. } = &*self.invalidation;
        let (is_replica, now) = (self.invalidation.as_replica().is_some(), Instant::now());
        for change in changes {
            metrics.changes_seen.inc();
            let Ok(key) = self.key_schema.key_from_map(&change.keys) else {
                // The key is not one of the table as it was described, so nobody knows what has changed.
                self.drop_all();
                continue;
            };
            let key = item_key(self.handle.id(), &key);
            self.end_pages_again(key.clone(), now);
            match items
                .held(&self.handle, &key, now)
                .is_some_and(|held| says_the_same(&held, change))
            {
                true if items.is_written(&self.handle, &key) => self.handle.end_pages_of(&key),
                // This node has read the new item, but its replicas and sidecars may hold an older one.
                true => items.end_copies(&self.handle, &key, now),
                false => {
                    metrics.changes_dropped.inc();
                    if is_replica {
                        // The next fill may copy the old item from the primary, which may fail before it reads this record.
                        self.handle.doubt(Some(&key), BRIEF, now);
                    }
                    items.changed_elsewhere(&self.handle, key, now);
                }
            }
        }
    }

    fn end_pages_again(&self, key: CacheKey, now: Instant) {
        let (mut settling, due) = (self.settling.lock(), now + SETTLES_AFTER);
        if settling.len() >= SETTLING_MAX {
            // Both now and later, so that a flood of records does not postpone it for ever.
            let all = CacheKey::of_description(self.handle.id());
            self.handle.end_pages_of(&all);
            *settling = VecDeque::from([(due, all)]);
        }
        settling.push_back((due, key));
    }
}

struct ShardProgress {
    /// `None`: the shard has ended.
    next: Option<String>,
    is_at_end: bool,
}

/// Whether the cache holds the item as it is after the change.
fn says_the_same(held: &CachedItem, change: &ItemChange) -> bool {
    match (held.item_json(), &change.image) {
        (None, None) => change.removed,
        (Some(held), Some(image)) => {
            parse_item_bytes(&held).is_ok_and(|held| items_data_equal(&held, image))
        }
        (None, Some(_)) | (Some(_), None) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
