//! A process that is a cache node: all of it but the sockets, put together as `run` does.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use stator_dax_cache::driven_store::DrivenStore;
use stator_dax_cache::store::{MokaStore, Scan};
use stator_dax_cache::{CacheKey, EntryCopy, ItemCache, Observer, QueryCache};
use stator_dax_cluster::election::Electorate;
use stator_dax_cluster::peer::Peer;
use stator_dax_cluster::peer_server::PeerServer;
use stator_dax_cluster::{
    CacheChange, Caches, Cluster, ClusterParts, Member, PageRules, ReplicaSessions, Settings,
};
use stator_dax_upstream::answer::Failure;
use stator_dax_upstream::{TablePeers, Tables, Upstream};
use stator_kit::clock::SystemWallClock;
use stator_kit::rng::{RandomSource as _, SeededRandom};
use stator_kit::task::TaskOwner;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::network::{Link, Network, Process, Release};
use super::upstream::{ModelUpstream, UpstreamLink};
use super::{Mistake, NAMES, NOBODY, TTL};
use crate::access::{Auditor, Policies, State};
use crate::attribute_lists::ListRegistry;
use crate::metrics::Metrics;
use crate::mode::Mode;
use crate::node::{ChangePublisher, LocalCaches, PeerRequests};
use crate::operations::{Limits, Proxy, TableSettings};
use crate::sidecar::Feed;

pub(super) struct Node {
    pub(super) proxy: Arc<Proxy>,
    pub(super) held: Arc<DrivenStore>,
    pub(super) peers: Arc<PeerServer>,
    lives: Arc<AtomicBool>,
    tasks: TaskOwner,
}

impl Node {
    /// Starts a process of that name, with empty caches. It elects by the lease, unless its primary is `fixed`.
    pub(super) fn start(
        name: &str,
        (release, fixed): (Release, Option<&str>),
        network: &Arc<Network>,
        upstream: &Arc<ModelUpstream>,
    ) -> Arc<Self> {
        let tasks = TaskOwner::new("node");
        let (lives, held) = (Arc::new(AtomicBool::new(true)), Arc::<DrivenStore>::default());
        let link =
            Link { network: Arc::clone(network), name: name.to_owned(), lives: Arc::clone(&lives) };
        let upstream = UpstreamLink { upstream: Arc::clone(upstream), lives: Arc::clone(&lives) };
        let upstream = Arc::new(Upstream::over(Arc::new(upstream), Arc::new(SystemWallClock)));
        let feed = Arc::new(Feed::new(0));
        let publisher =
            ChangePublisher::new(Arc::new(ReplicaSessions::default()), Arc::clone(&feed));
        let observer = Arc::clone(&publisher) as Arc<dyn Observer>;
        let items: Arc<ItemCache<Failure>> =
            ItemCache::observed(Box::new(Arc::clone(&held)), Some(TTL), Some(observer));
        let peers = Arc::clone(&publisher) as Arc<dyn TablePeers>;
        let tables = Tables::with_peers(Some(peers), Arc::clone(&upstream), tasks.clone());
        let queries = Some(QueryCache::new(Box::new(MokaStore::new(1 << 20, None))));
        let is_fresh = network.mistake != Some(Mistake::WritesEndNoPages);
        let rules = PageRules { is_fresh, is_coherent: false };
        let caches = LocalCaches::new(
            Arc::clone(&items),
            queries.clone(),
            rules,
            Arc::clone(&tables),
            feed,
            None,
        );
        let caches: Arc<dyn Caches> = match network.mistake {
            Some(Mistake::SessionsBeginWithWhatWasHeld) => Arc::new(NothingDropped(caches)),
            _ => Arc::new(caches),
        };
        let seed = match network.mistake {
            Some(Mistake::NamesAreProcesses) => name.bytes().map(u64::from).sum(),
            _ => network.random.next_u64(),
        };
        let cluster = Cluster::new(ClusterParts {
            me: member(name),
            peers: NAMES.into_iter().chain([NOBODY]).map(peer).collect(),
            settings: Settings { election: format!("{fixed:?}"), ..Settings::default() },
            sessions: publisher.sessions(),
            caches,
            transport: Arc::new(link.clone()),
            random: Arc::new(SeededRandom::new(seed)),
            tasks: tasks.clone(),
        });
        publisher.set_cluster(&cluster);
        let proxy = Arc::new(Proxy {
            upstream,
            tables,
            items,
            queries,
            metrics: Arc::new(Metrics::default()),
            coherence: None,
            mode: Mode::Member { cluster: Arc::clone(&cluster), lease_table: None },
            strong_fills: network.mistake != Some(Mistake::FillsReadAnyReplica),
            policies: Policies::new(State::Absent, Arc::new(SystemWallClock)),
            auditor: Auditor::off(),
            tasks: tasks.clone(),
            settings: TableSettings {
                item_ttl: Some(TTL),
                query_ttl: Some(TTL),
                fresh_queries: rules.is_fresh,
                ..TableSettings::default()
            },
            limits: Limits::new(1_024, true, Default::default()),
            stalls: Arc::default(),
            projections: Default::default(),
        });
        let handler = PeerRequests {
            proxy: Arc::clone(&proxy),
            lists: Arc::new(ListRegistry::in_memory(tasks.clone())),
            permits: Arc::new(Semaphore::new(1_024)),
        };
        let peers =
            Arc::new(PeerServer { cluster: Arc::clone(&cluster), handler: Arc::new(handler) });
        let process = Process { peers: Arc::clone(&peers), release, lives: Arc::clone(&lives) };
        network.attach(name, process);
        cluster.start(match fixed {
            Some(primary) => Electorate::Fixed(primary.to_owned()),
            None => Electorate::Lease(Box::new(link)),
        });
        Arc::new(Self { proxy, held, peers, lives, tasks })
    }

    pub(super) fn lives(&self) -> bool {
        self.lives.load(Ordering::Relaxed)
    }

    /// Tells the process that it will be ended soon.
    pub(super) fn retire(&self) {
        if let Some(cluster) = self.proxy.mode.cluster() {
            cluster.retire();
        }
    }

    /// Ends the process as SIGTERM does.
    pub(super) async fn stop(&self) {
        self.tasks.clone().shutdown(Duration::from_secs(5)).await;
        self.lives.store(false, Ordering::Relaxed);
    }

    /// Kills the process. Nothing that it still does reaches anybody.
    pub(super) async fn kill(&self) {
        self.lives.store(false, Ordering::Relaxed);
        self.tasks.clone().shutdown(Duration::ZERO).await;
    }
}

fn member(name: &str) -> Member {
    let address = "127.0.0.1:8111".parse().unwrap();
    Member { name: name.to_owned(), node_id: 1, address, tls_port: None, leader: false }
}

fn peer(name: &str) -> Peer {
    Peer { name: name.to_owned(), address: format!("{name}:8112") }
}

/// [`Mistake::SessionsBeginWithWhatWasHeld`].
struct NothingDropped(LocalCaches);

impl Caches for NothingDropped {
    fn apply(&self, change: &CacheChange, now: Instant) {
        if *change != CacheChange::DropAll {
            self.0.apply(change, now);
        }
    }

    fn scan_items(&self) -> Scan<CacheKey> {
        self.0.scan_items()
    }

    fn identify_again(&self) {
        self.0.identify_again();
    }

    fn tell(&self, key: &CacheKey, now: Instant, tell: &dyn Fn(&EntryCopy<'_>)) {
        self.0.tell(key, now, tell);
    }

    fn doubt(&self, change: &CacheChange, now: Instant) {
        self.0.doubt(change, now);
    }

    fn page_rules(&self) -> PageRules {
        self.0.page_rules()
    }

    fn scan_pages(&self) -> Scan<CacheKey> {
        self.0.scan_pages()
    }

    fn page(&self, key: &CacheKey, takes_native: bool, now: Instant) -> Option<CacheChange> {
        self.0.page(key, takes_native, now)
    }
}
