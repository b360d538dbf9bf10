//! Coherent mode: reads the streams of tables, and drops items that others than this cache have changed.
//!
//! This is off by default, and DAX does not have it: DAX serves an entry to its TTL, even if the item was written past
//! the cache. With `--coherent` the proxy reads the stream of every table that has one, from the first request to the
//! table until nobody has used the table for [`UNUSED_AFTER`].
//!
//! # Promise
//!
//! As long as the upstream answers, a hit is at most a second older than the newest change of its item, whoever made it:
//!
//! - A record drops its item, unless the cache holds exactly what the record says, as it does after its own writes. For
//!   the fences a record is a write of unknown outcome, so that fills in flight are not stored either.
//! - A record ends the pages of its partition key, and those of Scan and of indexes. It ends them again a second later: a
//!   page may have been read from a replica or an index that did not know of the change yet.
//! - When the proxy begins to read a stream, it drops everything that it has cached of the table before. A replica keeps its
//!   entries if the primary has read the stream up to that point.
//! - If a stream cannot be read for half a second, hits of the table are suspended until the reader has caught up.
//!
//! The records of a shard are read before those of its children, though the order does not matter for dropping.

mod reader;
#[cfg(test)]
mod silence_test;
mod streams_api;

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use bytes::Bytes;
use http::Uri;
use parking_lot::Mutex;
use stator_dax_cache::{ItemCache, TableId};
use stator_dax_cluster::{Cluster, Streams};
use stator_dax_upstream::answer::Failure;
use stator_dax_upstream::{Table, Tables, Upstream};
use stator_kit::task::TaskOwner;
use stator_model::Operation;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tracing::debug;

use self::reader::StreamReader;
use crate::metrics::Metrics;

/// Pause between two reads of a shard. DynamoDB allows five reads a second.
const READ_EVERY: Duration = Duration::from_millis(250);
/// A stream that cannot be read for this long suspends the hits of its table.
const SILENCE_MAX: Duration = Duration::from_millis(500);
/// How long the stream of a table is read that nobody uses.
const UNUSED_AFTER: Duration = Duration::from_secs(600);
/// How long the primary may take to read a stream to its end for a replica.
const COVER_TIMEOUT: Duration = Duration::from_secs(2);
/// How often a replica asks which streams the primary reads, apart from the start of a session.
const LIST_EVERY: Duration = Duration::from_secs(10);

/// Amazon has an endpoint of its own for streams. Any other upstream has them at the same endpoint.
pub(crate) fn streams_endpoint(upstream: &Uri) -> Uri {
    let amazons = upstream.authority().filter(|authority| {
        let host = authority.host();
        host.starts_with("dynamodb.")
            && (host.ends_with(".amazonaws.com") || host.ends_with(".amazonaws.com.cn"))
    });
    let moved = amazons.and_then(|authority| {
        let scheme = upstream.scheme_str()?;
        format!("{scheme}://streams.{authority}").parse().ok()
    });
    moved.unwrap_or_else(|| upstream.clone())
}

/// All streams that are read.
pub(crate) struct StreamInvalidation {
    streams: Upstream,
    tables: Arc<Tables>,
    items: Arc<ItemCache<Failure>>,
    metrics: Arc<Metrics>,
    tasks: TaskOwner,
    watched: Mutex<BTreeMap<TableId, WatchedTable>>,
    /// Only with peers.
    cluster: OnceLock<Weak<Cluster>>,
}

struct WatchedTable {
    name: String,
    arn: String,
    /// When the table was last used, as far as its refreshes show.
    used: Instant,
    /// The reader has applied every record from before this moment.
    read_until: watch::Receiver<Option<Instant>>,
}

impl StreamInvalidation {
    pub(crate) fn new(
        streams: Upstream,
        tables: Arc<Tables>,
        items: Arc<ItemCache<Failure>>,
        metrics: Arc<Metrics>,
        tasks: TaskOwner,
    ) -> Arc<Self> {
        Arc::new(Self {
            streams,
            tables,
            items,
            metrics,
            tasks,
            watched: Mutex::default(),
            cluster: OnceLock::new(),
        })
    }

    /// While this node is a replica, it reads the streams that the primary reads. So it keeps the entries that the primary has
    /// sent, even if it takes over before a client has used their tables. This never returns.
    pub(crate) async fn follow_primary(self: Arc<Self>, cluster: Arc<Cluster>) {
        self.cluster.get_or_init(|| Arc::downgrade(&cluster));
        let mut listed: Option<(u64, Instant)> = None;
        loop {
            sleep(READ_EVERY).await;
            let Some(session) = cluster.session() else { continue };
            if listed.is_some_and(|(before, at)| before == session && at.elapsed() < LIST_EVERY) {
                continue;
            }
            listed = Some((session, Instant::now()));
            for name in cluster.ask_primary(&Streams, SILENCE_MAX).await.unwrap_or_default() {
                if let Ok(table) = self.tables.get(&name, Instant::now()).await {
                    self.watch(&table);
                }
            }
        }
    }

    /// Returns the names of the tables whose streams are read.
    pub(crate) fn table_names(&self) -> Vec<String> {
        self.watched.lock().values().map(|table| table.name.clone()).collect()
    }

    /// Waits until every record that the stream has now is applied. Returns `false` if it is not read, or not in time.
    pub(crate) async fn read_to_end(&self, arn: &str) -> bool {
        let asked = Some(Instant::now());
        let watched = self
            .watched
            .lock()
            .values()
            .find(|table| table.arn == arn)
            .map(|table| table.read_until.clone());
        let Some(mut read_until) = watched else { return false };
        matches!(
            timeout(COVER_TIMEOUT, read_until.wait_for(|until| *until >= asked)).await,
            Ok(Ok(_))
        )
    }

    /// Returns the cluster, if this node is a replica in it.
    fn as_replica(&self) -> Option<Arc<Cluster>> {
        self.cluster.get()?.upgrade().filter(|cluster| cluster.session().is_some())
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
        if let Some(known) = watched.get_mut(&id).filter(|known| known.arn == *arn) {
            known.used = used;
            return;
        }
        let (progress, read_until) = watch::channel(None);
        watched.insert(
            id,
            WatchedTable { name: table.name.clone(), arn: arn.clone(), used, read_until },
        );
        let reader = StreamReader::new(Arc::clone(self), table, arn.clone(), progress);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amazons_streams_have_an_endpoint_of_their_own() {
        for (upstream, streams) in [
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
            let found = streams_endpoint(&upstream.parse().unwrap());
            assert_eq!(found.to_string().trim_end_matches('/'), streams);
        }
    }
}
