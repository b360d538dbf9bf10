//! The caches, with all that fills and invalidates them.

use std::sync::Arc;

use tokio::sync::Semaphore;

use super::{Base, CacheOptions, CoherenceOptions, Options, UpstreamKey};
use crate::access::{Auditor, Policies, SnapshotFollower, State, may_have_snapshot};
use crate::answer::Failure;
use crate::cache::store::MokaStore;
use crate::cache::{ItemCache, Observer, QueryCache};
use crate::cluster::{Cluster, ReplicaSessions};
use crate::metrics::{SidecarCollector, UsageCollector};
use crate::node::ChangePublisher;
use crate::operations::Proxy;
use crate::sidecar::{Feed, FeedReader};
use crate::stream_invalidation::{StreamInvalidation, streams_endpoint};
use crate::upstream::{OwnKey, TablePeers, Tables, Upstream, UpstreamOptions, UpstreamStartError};

/// Transactions whose items are read again at once, up to 100 items of 400 KB each.
const REFRESHES_MAX: usize = 8;

/// The endpoints behind the caches.
pub(super) struct Stores {
    pub(super) store: Arc<Upstream>,
    /// Only in the coherent mode.
    streams: Option<Upstream>,
}

impl Stores {
    pub(super) fn new(
        options: &Options,
        region: &str,
        base: &mut Base,
    ) -> Result<Self, UpstreamStartError> {
        let upstream = UpstreamOptions {
            endpoint: options.upstream.clone(),
            key: match &options.upstream_key {
                UpstreamKey::Static(key) => OwnKey::fixed(key.clone(), region),
                UpstreamKey::Role(_) => Arc::default(),
            },
            authorities: options.upstream_ca_file.clone(),
        };
        let streams = match &options.coherence {
            Some(CoherenceOptions { streams }) => {
                let endpoint = streams.clone();
                let endpoint = endpoint.unwrap_or_else(|| streams_endpoint(&upstream.endpoint));
                let options = UpstreamOptions { endpoint, ..upstream.clone() };
                let registry = base.registry.sub_registry_with_prefix("streams");
                Some(Upstream::new(options, Arc::clone(&base.clock), registry, &base.tasks)?)
            }
            None => None,
        };
        let clock = Arc::clone(&base.clock);
        let store = Upstream::new(upstream, clock, &mut base.registry, &base.tasks)?;
        Ok(Self { store: Arc::new(store), streams })
    }
}

pub(super) struct Caches {
    pub(super) items: Arc<ItemCache<Failure>>,
    queries: Option<Arc<QueryCache<Failure>>>,
    pub(super) tables: Arc<Tables>,
    pub(super) publisher: Arc<ChangePublisher>,
    pub(super) feed: Arc<Feed>,
    /// Only in a sidecar.
    feed_reader: Option<Arc<FeedReader>>,
    stream_invalidation: Option<Arc<StreamInvalidation>>,
    store: Arc<Upstream>,
}

impl Caches {
    pub(super) fn new(options: &Options, stores: Stores, base: &mut Base) -> Self {
        let Stores { store, streams } = stores;
        #[expect(clippy::cast_possible_truncation, reason = "any 64 random bits will do")]
        let feed = Arc::new(Feed::new(base.random.next_u128() as u64));
        let publisher =
            ChangePublisher::new(Arc::new(ReplicaSessions::default()), Arc::clone(&feed));
        let observer = Arc::clone(&publisher) as Arc<dyn Observer>;
        let (items, queries) = item_and_query_cache(&options.cache, observer);
        base.registry.register_collector(Box::new(UsageCollector {
            items: Arc::clone(&items),
            queries: queries.clone(),
            capacity_bytes: options.cache.size_bytes,
        }));
        let peers = Arc::clone(&publisher) as Arc<dyn TablePeers>;
        let tables = Tables::with_peers(Some(peers), Arc::clone(&store), base.tasks.clone());
        let feed_reader = options.sidecar.then(|| {
            Arc::new(FeedReader::new(
                Arc::clone(&store),
                Arc::clone(&items),
                Arc::clone(&tables),
                Arc::clone(&base.metrics),
            ))
        });
        let stream_invalidation = streams.map(|streams| {
            StreamInvalidation::new(
                streams,
                Arc::clone(&tables),
                Arc::clone(&items),
                Arc::clone(&base.metrics),
                base.tasks.clone(),
            )
        });
        Self { items, queries, tables, publisher, feed, feed_reader, stream_invalidation, store }
    }

    /// Starts to poll the upstream for its policies, unless it surely shares none.
    pub(super) fn follow_policies(
        &self,
        options: &Options,
        region: &str,
        base: &Base,
    ) -> Arc<Policies> {
        let is_polled = !options.sidecar
            && matches!(&options.upstream_key, UpstreamKey::Static(key) if may_have_snapshot(&options.upstream, key));
        if !is_polled {
            if !options.sidecar && self.store.key.is_issued() {
                tracing::warn!(
                    "the cache's key is not an administrator's, so the cache refuses the store's users and roles"
                );
            }
            return Policies::new(State::Absent, Arc::clone(&base.clock));
        }
        self.store.key.set_names_callers(true);
        let policies = Policies::new(State::Unknown, Arc::clone(&base.clock));
        let follower = SnapshotFollower {
            policies: Arc::clone(&policies),
            upstream: Arc::clone(&self.store),
            tables: Arc::clone(&self.tables),
            region: region.to_owned(),
            random: Arc::clone(&base.random),
            tasks: base.tasks.clone(),
        };
        base.spawn_until_stopped("access snapshot", follower.run());
        policies
    }

    /// The operations over these caches.
    pub(super) fn proxy(
        &self,
        options: &CacheOptions,
        policies: Arc<Policies>,
        auditor: Auditor,
        cluster: Option<Arc<Cluster>>,
        base: &Base,
    ) -> Arc<Proxy> {
        // A node of a cluster executes the others' writes beside those of its own clients.
        let writes_max = match &cluster {
            Some(_) => options.requests_max * 2,
            None => options.requests_max,
        };
        Arc::new(Proxy {
            upstream: Arc::clone(&self.store),
            tables: Arc::clone(&self.tables),
            items: Arc::clone(&self.items),
            queries: self.queries.clone(),
            metrics: Arc::clone(&base.metrics),
            stream_invalidation: self.stream_invalidation.clone(),
            cluster,
            feed_reader: self.feed_reader.clone(),
            strong_fills: options.strong_fills,
            policies,
            auditor,
            tasks: base.tasks.clone(),
            writes: Arc::new(Semaphore::new(writes_max)),
            refreshes: Arc::new(Semaphore::new(REFRESHES_MAX)),
        })
    }

    /// The feed for sidecars; `None` in a sidecar, because sidecars ask the cluster and never each other.
    pub(super) fn feed_for_sidecars(&self) -> Option<Arc<Feed>> {
        self.feed_reader.is_none().then(|| Arc::clone(&self.feed))
    }

    /// In a sidecar, starts to ask the cluster what has changed.
    pub(super) fn start_feed_reader(&self, base: &mut Base) {
        let Some(feed_reader) = self.feed_reader.clone() else {
            return;
        };
        base.registry.register_collector(Box::new(SidecarCollector(Arc::clone(&feed_reader))));
        base.spawn_until_stopped("feed reader", async move { feed_reader.run().await });
    }
}

type ItemAndQueryCache = (Arc<ItemCache<Failure>>, Option<Arc<QueryCache<Failure>>>);

/// The two caches have separate room: else a scan of a big table would empty the item cache.
fn item_and_query_cache(options: &CacheOptions, observer: Arc<dyn Observer>) -> ItemAndQueryCache {
    let page_bytes = if options.query_ttl.is_some() { options.size_bytes / 4 } else { 0 };
    let items = ItemCache::observed(
        Box::new(MokaStore::new(options.size_bytes - page_bytes)),
        options.item_ttl,
        Some(observer),
    );
    let queries =
        options.query_ttl.map(|ttl| QueryCache::new(Box::new(MokaStore::new(page_bytes)), ttl));
    (items, queries)
}
