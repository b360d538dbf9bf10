//! The caches, with all that fills and invalidates them.

use std::sync::Arc;

use stator_dax_cache::store::MokaStore;
use stator_dax_cache::{ItemCache, Observer, QueryCache};
use stator_dax_cluster::{Cluster, PageRules, ReplicaSessions};
use stator_dax_upstream::answer::Failure;
use stator_dax_upstream::stalls::Stalls;
use stator_dax_upstream::{
    Endpoints, OwnKey, TablePeers, Tables, Upstream, UpstreamOptions, UpstreamStartError,
};

use super::reclaim::reclaim;
use super::{Base, CacheOptions, CoherenceOptions, Options, PrimaryOptions, UpstreamKey};
use crate::access::{Auditor, Policies, SnapshotFollower, State, is_amazon, may_have_snapshot};
use crate::coherence::{Coherence, CoherenceParts, streams_endpoint};
use crate::metrics::{SidecarCollector, UsageCollector};
use crate::mode::Mode;
use crate::node::ChangePublisher;
use crate::operations::{Limits, Proxy, TableSettings};
use crate::sidecar::{Feed, FeedReader};

/// The endpoints behind the caches.
pub(super) struct Upstreams {
    pub(super) upstream: Arc<Upstream>,
    /// Only in the coherent mode.
    streams: Option<Upstream>,
}

impl Upstreams {
    pub(super) fn new(
        options: &Options,
        region: &str,
        base: &mut Base,
    ) -> Result<Self, UpstreamStartError> {
        let shared = UpstreamOptions {
            endpoints: Arc::new(Endpoints::new(
                options.upstream.clone(),
                options.other_upstreams.clone(),
            )),
            key: match &options.upstream_key {
                UpstreamKey::Static(key) => OwnKey::fixed(key.clone(), region),
                UpstreamKey::Chain { .. } | UpstreamKey::Role(_) => Arc::default(),
            },
            authorities: options.upstream_ca_file.clone(),
        };
        let streams = match &options.coherence {
            Some(CoherenceOptions { streams, .. }) => {
                let endpoint = streams.clone();
                let endpoint = endpoint.unwrap_or_else(|| streams_endpoint(&options.upstream));
                let endpoints = match endpoint == options.upstream {
                    true => Arc::clone(&shared.endpoints),
                    false => Arc::new(Endpoints::new(endpoint, Vec::new())),
                };
                let options = UpstreamOptions { endpoints, ..shared.clone() };
                let registry = base.registry.sub_registry_with_prefix("streams");
                Some(Upstream::new(options, Arc::clone(&base.clock), registry, &base.tasks)?)
            }
            None => None,
        };
        let clock = Arc::clone(&base.clock);
        let upstream = Upstream::new(shared, clock, &mut base.registry, &base.tasks)?;
        Ok(Self { upstream: Arc::new(upstream), streams })
    }
}

pub(super) struct Caches {
    pub(super) items: Arc<ItemCache<Failure>>,
    pub(super) queries: Option<Arc<QueryCache<Failure>>>,
    pub(super) page_rules: PageRules,
    lease_table: Option<String>,
    pub(super) tables: Arc<Tables>,
    pub(super) publisher: Arc<ChangePublisher>,
    pub(super) feed: Arc<Feed>,
    /// Only in a sidecar.
    feed_reader: Option<Arc<FeedReader>>,
    pub(super) coherence: Option<Arc<Coherence>>,
    /// Whether the item TTL and the query TTL are only defaults.
    has_default_ttls: (bool, bool),
    upstream: Arc<Upstream>,
}

impl Caches {
    pub(super) fn new(options: &Options, upstreams: Upstreams, base: &mut Base) -> Self {
        let Upstreams { upstream, streams } = upstreams;
        #[expect(clippy::cast_possible_truncation, reason = "any 64 random bits will do")]
        let feed = Arc::new(Feed::new(base.random.next_u128() as u64));
        let publisher =
            ChangePublisher::new(Arc::new(ReplicaSessions::default()), Arc::clone(&feed));
        let observer = Arc::clone(&publisher) as Arc<dyn Observer>;
        let has_default_ttls =
            options.coherence.as_ref().map(|it| (it.is_item_ttl_default, it.is_query_ttl_default));
        let has_default_ttls = has_default_ttls.unwrap_or_default();
        let (items, queries) = item_and_query_cache(&options.cache, has_default_ttls, observer);
        base.registry.register_collector(Box::new(UsageCollector {
            items: Arc::clone(&items),
            queries: queries.clone(),
            capacity_bytes: options.cache.size_bytes,
        }));
        let peers = Arc::clone(&publisher) as Arc<dyn TablePeers>;
        let tables = Tables::with_peers(Some(peers), Arc::clone(&upstream), base.tasks.clone());
        let reclaiming = reclaim(
            Arc::clone(&items),
            queries.clone(),
            Arc::clone(tables.generations()),
            base.tasks.clone(),
        );
        base.spawn_until_stopped("reclaim", reclaiming);
        base.spawn_until_stopped("probes", Arc::clone(&upstream).probe_endpoints());
        let feed_reader = options.sidecar.then(|| {
            Arc::new(FeedReader::new(
                Arc::clone(&upstream),
                Arc::clone(&items),
                Arc::clone(&tables),
                Arc::clone(&base.metrics),
            ))
        });
        let coherence = streams.map(|streams| {
            Coherence::new(CoherenceParts {
                feed: (!is_amazon(&options.upstream)).then(|| Arc::clone(&upstream)),
                streams: Arc::new(streams),
                tables: Arc::clone(&tables),
                items: Arc::clone(&items),
                sidecars: Arc::clone(&feed),
                metrics: Arc::clone(&base.metrics),
            })
        });
        let page_rules =
            PageRules { is_fresh: options.cache.fresh_queries, is_coherent: coherence.is_some() };
        let lease_table = match options.cluster.as_ref().map(|cluster| &cluster.primary) {
            Some(PrimaryOptions::Table { table, .. }) => Some(table.clone()),
            _ => None,
        };
        Self {
            lease_table,
            items,
            queries,
            page_rules,
            tables,
            publisher,
            feed,
            feed_reader,
            coherence,
            has_default_ttls,
            upstream,
        }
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
            if !options.sidecar && self.upstream.key.is_issued() {
                tracing::warn!(
                    "the cache's key is not an administrator's, so the cache refuses the upstream's users and roles"
                );
            }
            return Policies::new(State::Absent, Arc::clone(&base.clock));
        }
        self.upstream.key.set_names_callers(true);
        let policies = Policies::new(State::Unknown, Arc::clone(&base.clock));
        let follower = SnapshotFollower {
            policies: Arc::clone(&policies),
            upstream: Arc::clone(&self.upstream),
            tables: Arc::clone(&self.tables),
            region: region.to_owned(),
            random: Arc::clone(&base.random),
            tasks: base.tasks.clone(),
        };
        base.spawn_until_stopped("access snapshot", follower.run());
        policies
    }

    /// Returns the operations over these caches, and starts their background tasks.
    pub(super) fn proxy(
        &self,
        options: &CacheOptions,
        policies: Arc<Policies>,
        auditor: Auditor,
        cluster: Option<Arc<Cluster>>,
        base: &Base,
    ) -> Arc<Proxy> {
        let stalls = Arc::<Stalls>::default();
        base.spawn_until_stopped("stalls", Arc::clone(&stalls).watch(base.tasks.clone()));
        if let Some(coherence) = self.coherence.clone() {
            base.spawn_until_stopped("coherence", coherence.run(cluster.clone()));
        }
        let limits =
            Limits::new(options.requests_max, cluster.is_some(), base.metrics.admission.clone());
        let mode = match (cluster, self.feed_reader.clone()) {
            (Some(cluster), None) => {
                Mode::Member { cluster, lease_table: self.lease_table.clone() }
            }
            (None, Some(feed_reader)) => Mode::Sidecar(feed_reader),
            (None, None) => Mode::Single,
            (Some(_), Some(_)) => unreachable!("the command `sidecar` has no flag for peers"),
        };
        Arc::new(Proxy {
            upstream: Arc::clone(&self.upstream),
            tables: Arc::clone(&self.tables),
            items: Arc::clone(&self.items),
            queries: self.queries.clone(),
            metrics: Arc::clone(&base.metrics),
            coherence: self.coherence.clone(),
            mode,
            strong_fills: options.strong_fills,
            policies,
            auditor,
            tasks: base.tasks.clone(),
            projections: Default::default(),
            settings: TableSettings {
                item_ttl: options.item_ttl,
                query_ttl: options.query_ttl,
                item_ttls: options.item_ttls.clone(),
                query_ttls: options.query_ttls.clone(),
                is_item_ttl_default: self.has_default_ttls.0,
                is_query_ttl_default: self.has_default_ttls.1,
                fresh_queries: options.fresh_queries,
            },
            limits,
            stalls,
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
fn item_and_query_cache(
    options: &CacheOptions,
    (items_may_last, pages_may_last): (bool, bool),
    observer: Arc<dyn Observer>,
) -> ItemAndQueryCache {
    // A replica holds entries of tables whose names it does not know yet. Until it does, they get the longest TTL.
    let item_ttls: Option<Vec<_>> =
        options.item_ttls.values().chain([&options.item_ttl]).copied().collect();
    let item_ttl = item_ttls.and_then(|ttls| ttls.into_iter().max()).filter(|_| !items_may_last);
    let page_ttl = options.query_ttls.values().chain([&options.query_ttl]).flatten().max().copied();
    let page_bytes = if page_ttl.is_some() { options.size_bytes / 4 } else { 0 };
    let store = MokaStore::new(options.size_bytes - page_bytes, item_ttl);
    let items = ItemCache::observed(Box::new(store), item_ttl, Some(observer));
    let pages = |ttl| MokaStore::new(page_bytes, Some(ttl).filter(|_| !pages_may_last));
    let queries = page_ttl.map(|ttl| QueryCache::new(Box::new(pages(ttl))));
    (items, queries)
}
