//! Sends what happens to the caches to others.

use std::borrow::Cow;
use std::sync::{Arc, OnceLock, Weak};

use futures::future::BoxFuture;
use http::StatusCode;
use stator_dax_cache::{CacheKey, CachedItem, Observer, TableId};
use stator_dax_cluster::{CacheChange, Cluster, ReplicaSessions, TableIdentity};
use stator_dax_upstream::{Described, TableError, TablePeers, UpstreamAnswer};
use stator_model::{KeyAttribute, KeySchema, ScalarType};
use tokio::time::Instant;

use crate::sidecar::{Feed, Image, Invalidation};

/// Sends every change of the caches to the replicas, while this node is the primary, and to sidecars.
pub(crate) struct ChangePublisher {
    sessions: Arc<ReplicaSessions>,
    feed: Arc<Feed>,
    cluster: OnceLock<Weak<Cluster>>,
}

impl ChangePublisher {
    pub(crate) fn new(sessions: Arc<ReplicaSessions>, feed: Arc<Feed>) -> Arc<Self> {
        Arc::new(Self { sessions, feed, cluster: OnceLock::new() })
    }

    pub(crate) fn sessions(&self) -> Arc<ReplicaSessions> {
        Arc::clone(&self.sessions)
    }

    /// The caches, which need the publisher, are made before the cluster.
    pub(crate) fn set_cluster(&self, cluster: &Arc<Cluster>) {
        // It is called once.
        drop(self.cluster.set(Arc::downgrade(cluster)));
    }
}

impl Observer for ChangePublisher {
    fn changed(&self, key: &CacheKey, item: Option<&CachedItem>, now: Instant) {
        let invalidation = || Invalidation::Key {
            key: key.as_bytes().to_vec(),
            image: item.map_or(Image::Unknown, Image::of),
        };
        self.feed.publish(invalidation, now);
        if !self.sessions.any() {
            return;
        }
        let key = key.as_bytes().to_vec();
        let change = match item {
            Some(item) => CacheChange::Store {
                key,
                item: item.item_json().map(Cow::into_owned),
                age_millis: 0,
            },
            None => CacheChange::Drop { key },
        };
        self.sessions.publish(&change, now);
    }

    /// Every replica gets what the primary has read, so that a takeover loses no entry.
    fn filled(&self, key: &CacheKey) {
        self.sessions.note_fill(key);
    }
}

impl TablePeers for ChangePublisher {
    fn identify(&self, name: String) -> BoxFuture<'_, Option<Result<Described, TableError>>> {
        Box::pin(async move {
            let cluster = self.cluster.get().and_then(Weak::upgrade)?;
            match cluster.identify(name).await? {
                TableIdentity::Refused { status, body } => {
                    let answer = UpstreamAnswer {
                        status: StatusCode::from_u16(status).ok()?,
                        body: body.into(),
                        request_id: None,
                        is_repeated: false,
                        versions: None,
                    };
                    Some(Err(TableError::Refused(answer)))
                }
                TableIdentity::Known { id, key, stream_arn } => Some(Ok(Described {
                    id: TableId::from_bytes(id),
                    key_schema: key_schema(&key)?,
                    stream_arn,
                })),
                TableIdentity::Unknown => None,
            }
        })
    }

    fn table_dropped(&self, table: Option<TableId>) {
        let now = Instant::now();
        self.feed.publish(|| Invalidation::of_table(table), now);
        let change = match table {
            Some(id) => CacheChange::of_table(id),
            None => CacheChange::DropAll,
        };
        self.sessions.publish(&change, now);
    }
}

fn key_schema(key: &[(String, String)]) -> Option<KeySchema> {
    let attribute = |(name, scalar_type): &(String, String)| {
        Some(KeyAttribute { name: name.clone(), scalar_type: ScalarType::from_name(scalar_type)? })
    };
    let (partition_key, sort_key) = match key {
        [partition] => (partition, None),
        [partition, sort] => (partition, Some(attribute(sort)?)),
        _ => return None,
    };
    Some(KeySchema { partition_key: attribute(partition_key)?, sort_key })
}
