//! The whole proxy: [`Running::start`] lists the steps of the start, in their order.

mod caches;
mod client_ports;
mod cluster_node;
mod credentials;
mod memory;
mod options;
mod ports;
mod readiness;
mod reclaim;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use prometheus_client::registry::Registry;
use stator_audit::{AuditLog, AuditWriter, Process};
use stator_dax_cluster::Cluster;
use stator_dax_cluster::election::LeaseError;
use stator_dax_upstream::{KeyRenewal, Upstream, UpstreamStartError, region_of};
use stator_front::Front;
use stator_kit::access::CredentialsError;
use stator_kit::clock::SharedClock;
use stator_kit::memory::{Budget, cgroup_limit_bytes};
use stator_kit::ops::{self, Readiness};
use stator_kit::rng::SharedRandom;
use stator_kit::task::{ShutdownReport, TaskOwner};
use stator_kit::telemetry::LogFilterHandle;
use stator_kit::tls::TlsError;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tracing::info;
use uuid::Uuid;

use self::caches::{Caches, Upstreams};
use self::client_ports::ClientPorts;
use self::cluster_node::ClusterNode;
use self::credentials::Credentials;
pub use self::options::{
    AccessOptions, CacheOptions, ClusterOptions, CoherenceOptions, Options, PrimaryOptions,
    TlsOptions, UpstreamKey,
};
use self::ports::Ports;
use self::readiness::Dependencies;
use crate::access::{Auditor, may_have_snapshot, wait_until_upstream_encrypts};
use crate::attribute_lists::{ListRegistry, ListTable};
use crate::clients::{Clients, LameDuck};
use crate::identity::{Identity, IdentityError};
use crate::metrics::Metrics;
use crate::node::PeerRequests;
pub use crate::operations::TableTtls;
pub use crate::sidecar::Role;

/// How often the proxy looks for changes of the credentials file and of certificates. Kubernetes takes up to a minute to
/// bring a changed Secret to the volume, so looking more often would find nothing earlier.
const FILES_INTERVAL: Duration = Duration::from_secs(10);

/// Why the proxy does not start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The data directory cannot be used.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The credentials file cannot be read.
    #[error(transparent)]
    Credentials(#[from] CredentialsError),
    /// A certificate or its private key cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The client of the upstream cannot be set up.
    #[error(transparent)]
    Upstream(#[from] UpstreamStartError),
    /// The lease that elects the primary cannot be used.
    #[error(transparent)]
    Lease(#[from] LeaseError),
    /// The audit log cannot be started.
    #[error(transparent)]
    Audit(#[from] stator_audit::StartError),
    /// A port cannot be opened.
    #[error("cannot listen on {address}: {source}; choose another address with {flag}")]
    Listen {
        /// The flag that sets the address.
        flag: &'static str,
        /// The address that could not be bound.
        address: SocketAddr,
        /// The error of the operating system.
        source: std::io::Error,
    },
}

/// A running proxy.
pub struct Running {
    /// Where clients connect.
    pub address: SocketAddr,
    /// Where clients connect under TLS.
    pub tls_address: Option<SocketAddr>,
    /// Where peers connect.
    pub peer_address: Option<SocketAddr>,
    /// Where the proxy serves liveness, readiness and metrics.
    pub ops_address: SocketAddr,
    /// Ready once the upstream has answered, and the node has joined its primary.
    pub readiness: Readiness,
    /// Cancelled when the proxy begins to stop, so that it does not become ready afterwards.
    serving: CancellationToken,
    lame_duck: Arc<LameDuck>,
    tasks: TaskOwner,
    ops_tasks: TaskOwner,
    audit: AuditWriter,
    cluster: Option<Arc<Cluster>>,
    /// Keeps the data directory locked.
    _identity: Option<Identity>,
}

/// What every step of the start uses.
struct Base {
    clock: SharedClock,
    random: SharedRandom,
    tasks: TaskOwner,
    registry: Registry,
    metrics: Arc<Metrics>,
    /// The memory budget of the requests in flight, on all ports except the ops port.
    memory: Budget,
}

/// What clients of the native protocol remember of this node.
struct NativeState {
    node_id: i64,
    lists: Arc<ListRegistry>,
}

impl Running {
    /// Opens, binds and starts everything.
    ///
    /// # Errors
    /// See [`StartError`]; nothing is left running then.
    pub async fn start(
        mut options: Options,
        clock: SharedClock,
        random: SharedRandom,
        log_filter: LogFilterHandle,
    ) -> Result<Self, StartError> {
        let memory = memory::divide(&mut options.cache, cgroup_limit_bytes());
        let mut base = Base::new(clock, random, memory);
        let renewal = first_key(&mut options, &base).await?;
        let identity = open_identity(&options, &base)?;
        let credentials = Credentials::load(&options)?;
        let region = find_region(&options, &base).await?;
        log_start(&options, &region, identity.as_ref());

        let upstreams = Upstreams::new(&options, &region, &mut base)?;
        let upstream = Arc::clone(&upstreams.upstream);
        keep_renewed(renewal, &upstream, &region, &base);
        let native = NativeState::open(&options, identity.as_ref(), &upstream, &base)?;
        let mut ports = Ports::bind(&options).await?;
        let addresses = ports.addresses;
        let (auditor, audit) = start_audit(&options, &region, &mut base)?;

        let caches = Caches::new(&options, upstreams, &mut base);
        let node = match (options.cluster.take(), ports.peers.take()) {
            (Some(cluster), Some(listener)) => {
                let me = cluster_node::member(&cluster, native.node_id, addresses);
                Some(ClusterNode::prepare(cluster, me, &options, listener, &caches, &base)?)
            }
            _ => None,
        };
        cluster_node::register_validity(&ports, node.as_ref(), &mut base);
        let cluster = node.as_ref().map(|node| Arc::clone(&node.cluster));
        let policies = caches.follow_policies(&options, &region, &base);
        let proxy =
            caches.proxy(&options.cache, Arc::clone(&policies), auditor, cluster.clone(), &base);
        if let Some(node) = node {
            let requests = PeerRequests {
                proxy: Arc::clone(&proxy),
                lists: Arc::clone(&native.lists),
                permits: Arc::new(Semaphore::new(options.cache.requests_max)),
            };
            node.start(requests, &mut base).await?;
        }
        caches.start_feed_reader(&mut base);
        native.follow_primary(cluster.clone(), &base);
        base.spawn_until_stopped("lists for the table", Arc::clone(&native.lists).backfill());
        native.follow_encryption(&options, Arc::clone(&upstream), &base);

        let dependencies = Dependencies {
            policies,
            upstream,
            cluster: cluster.clone(),
            coherence: caches.coherence.clone(),
            credentials: credentials.store(),
            lease_table_denied: base.metrics.lease_table_denied.clone(),
        };
        let lame_duck = Arc::<LameDuck>::default();
        let clients = Clients {
            gate: credentials.into_gate(&options, &region, &proxy, &base),
            requires_tls: options.tls.as_ref().is_some_and(|tls| tls.is_required),
            proxy,
            front: Front::new(Arc::clone(&base.random)),
            region,
            memory: base.memory.clone(),
            lame_duck: Arc::clone(&lame_duck),
        };
        let client_ports =
            ClientPorts::new(clients, native, &caches, options.cache.connections_max, &mut base);
        client_ports.serve(ports.clients, ports.tls);

        let (readiness, ops_tasks) = (Readiness::new(), TaskOwner::new("ops"));
        let registry = Arc::new(std::mem::take(&mut base.registry));
        ops::serve(ports.ops, registry, readiness.clone(), log_filter, &ops_tasks);
        let serving = dependencies.start(readiness.clone(), &base.tasks);
        Ok(Self {
            address: addresses.clients,
            tls_address: addresses.tls,
            peer_address: addresses.peers,
            ops_address: addresses.ops,
            readiness,
            serving,
            lame_duck,
            tasks: base.tasks,
            ops_tasks,
            audit,
            cluster,
            _identity: identity,
        })
    }

    /// Waits until a task fails, which nothing here does by design.
    pub async fn failed(&self) -> stator_kit::task::TaskFailure {
        self.tasks.failed().await
    }

    /// Whether this node is a replica that is still copying the primary's entries.
    pub fn is_warming(&self) -> bool {
        self.cluster.as_ref().is_some_and(|cluster| cluster.is_warming())
    }

    /// The tasks that end with the proxy.
    pub fn tasks(&self) -> &TaskOwner {
        &self.tasks
    }

    /// Stops being ready and tells clients and peers to go elsewhere, but serves on for `lame_duck`: not all of them hear it
    /// at once.
    pub async fn serve_on(&self, lame_duck: Duration) {
        self.serving.cancel();
        self.lame_duck.begin();
        self.readiness.set_not_ready("shutting down".to_owned());
        if let Some(cluster) = self.cluster.as_ref().filter(|_| !lame_duck.is_zero()) {
            cluster.retire();
        }
        tokio::time::sleep(lame_duck).await;
    }

    /// Stops accepting, lets requests in flight end within `grace`, and stops.
    pub async fn shutdown(self, grace: Duration) -> ShutdownReport {
        self.readiness.set_not_ready("shutting down".to_owned());
        let report = self.tasks.shutdown(grace).await;
        self.audit.shutdown(Duration::from_secs(3)).await;
        self.ops_tasks.shutdown(Duration::from_secs(1)).await;
        report
    }
}

impl Base {
    fn new(clock: SharedClock, random: SharedRandom, memory: Budget) -> Self {
        let mut registry = Registry::with_prefix("stator_dax");
        let metrics = Arc::new(Metrics::register(&mut registry));
        stator_kit::allocator::register(&mut registry);
        memory.register(registry.sub_registry_with_prefix("client"));
        Self { clock, random, tasks: TaskOwner::new("dax-proxy"), registry, metrics, memory }
    }

    /// Runs a task until it ends or the proxy stops.
    fn spawn_until_stopped(
        &self,
        name: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) {
        let token = self.tasks.token();
        self.tasks.spawn(name, async move {
            tokio::select! {
                biased;
                () = token.cancelled() => {}
                () = task => {}
            }
        });
    }
}

fn start_audit(
    options: &Options,
    region: &str,
    base: &mut Base,
) -> Result<(Auditor, AuditWriter), StartError> {
    let name = match &options.cluster {
        Some(cluster) => &cluster.name,
        None if options.sidecar => "sidecar",
        None => "cache",
    };
    let process = Process {
        name: name.to_owned(),
        clock: Arc::clone(&base.clock),
        random: Arc::clone(&base.random),
        store: None,
    };
    let (log, writer) = AuditLog::start(&options.audit, process, &mut base.registry)?;
    let auditor = Auditor {
        log,
        region: region.to_owned(),
        account_id: options.account_id.clone(),
        random: Arc::clone(&base.random),
    };
    Ok((auditor, writer))
}

/// Replaces the credential chain in `options` by its first key, and returns what renews that key.
async fn first_key(
    options: &mut Options,
    base: &Base,
) -> Result<Option<KeyRenewal>, UpstreamStartError> {
    let UpstreamKey::Chain { profile } = &options.upstream_key else {
        return Ok(None);
    };
    let (clock, authorities) = (Arc::clone(&base.clock), &options.upstream_ca_file);
    let (renewal, key) =
        KeyRenewal::start(profile.as_deref(), &options.upstream, authorities, clock, &base.tasks)
            .await?;
    options.upstream_key = key.into();
    Ok(Some(renewal))
}

fn keep_renewed(renewal: Option<KeyRenewal>, upstream: &Upstream, region: &str, base: &Base) {
    if let Some(renewal) = renewal {
        base.spawn_until_stopped(
            "key renewal",
            renewal.run(Arc::clone(&upstream.key), region.to_owned()),
        );
    }
}

fn open_identity(options: &Options, base: &Base) -> Result<Option<Identity>, IdentityError> {
    let directory = options.data_dir.as_deref();
    directory.map(|directory| Identity::open(directory, base.random.as_ref())).transpose()
}

async fn find_region(options: &Options, base: &Base) -> Result<String, UpstreamStartError> {
    match &options.region {
        Some(region) => Ok(region.clone()),
        None => region_of(&options.upstream, &options.upstream_ca_file, &base.tasks).await,
    }
}

fn log_start(options: &Options, region: &str, identity: Option<&Identity>) {
    let key = match &options.upstream_key {
        UpstreamKey::Static(key) => Some(&key.id),
        UpstreamKey::Chain { profile } => profile.as_ref(),
        UpstreamKey::Role(role) => Some(&role.arn),
    };
    info!(
        node_id = identity.map(|identity| identity.node_id().to_string()),
        upstream = %options.upstream,
        upstream_key = key,
        region,
        account_id = options.account_id,
        access = ?options.access,
        data_dir = ?options.data_dir,
        cache = ?options.cache,
        coherent = options.coherence.is_some(),
        "starting"
    );
}

impl NativeState {
    fn open(
        options: &Options,
        identity: Option<&Identity>,
        upstream: &Arc<Upstream>,
        base: &Base,
    ) -> Result<Self, IdentityError> {
        let lists = match &options.data_dir {
            Some(directory) => ListRegistry::open(
                directory,
                base.random.next_u128().to_be_bytes(),
                base.tasks.clone(),
            )?,
            None => ListRegistry::in_memory(base.tasks.clone()),
        };
        let lists = lists.with_table(
            options.list_table.clone().map(|table| ListTable::new(Arc::clone(upstream), table)),
        );
        let id = match identity {
            Some(identity) => identity.node_id(),
            None => {
                let random = base.random.next_u128();
                uuid::Builder::from_random_bytes(random.to_be_bytes()).into_uuid()
            }
        };
        Ok(Self { node_id: native_node_id(id), lists: Arc::new(lists) })
    }

    /// In a cluster, copies the lists of each primary.
    fn follow_primary(&self, cluster: Option<Arc<Cluster>>, base: &Base) {
        if let Some(cluster) = cluster {
            base.spawn_until_stopped(
                "lists of the primary",
                Arc::clone(&self.lists).follow_primary(cluster),
            );
        }
    }

    /// Encrypts the lists once the upstream encrypts. With an issued key it does so at once, because a node then gets no snapshot.
    /// Either implies format level 3.
    fn follow_encryption(&self, options: &Options, upstream: Arc<Upstream>, base: &Base) {
        let (lists, random) = (Arc::clone(&self.lists), Arc::clone(&base.random));
        let may_poll = options.data_dir.is_some()
            && matches!(&options.upstream_key, UpstreamKey::Static(key) if may_have_snapshot(&options.upstream, key));
        base.spawn_until_stopped("encrypt attribute lists", async move {
            if !upstream.key.is_issued() {
                tokio::select! {
                    biased;
                    () = upstream.encrypts.notified() => {}
                    () = wait_until_upstream_encrypts(&upstream, &random), if may_poll => {}
                }
            }
            lists.encrypt().await;
        });
    }
}

/// A node's id for native clients: below 2^53, the integers of JavaScript.
fn native_node_id(id: Uuid) -> i64 {
    let (high, _) = id.as_u64_pair();
    (high >> 12).cast_signed()
}
