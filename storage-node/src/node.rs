//! One node, put together from its volume, identity, engine, groups, cluster and ports.
//!
//! Start: the node validates everything and binds every port first. Then it answers its peers' questions about bootstrap.
//! Once the volume has an identity, the engine, the groups and the cluster start, and the API begins to serve.
//! Stop: the node says that it is not ready, hands its leaderships away, drains, flushes.
//! If the cluster cannot go on without it, it keeps its leaderships and completes the archive.

mod access;
mod backups;
mod first_elections;
mod join;
mod listeners;
mod memory;
mod options;
mod ports;
mod ready;
mod regions;
mod replication_port;
mod rpc_handler;
mod seats;
mod transport;
mod volume;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::registry::Registry;
use stator_api::ApiMetrics;
use stator_audit::AuditWriter;
use stator_backups::stop::{Outlook, Shortfall};
use stator_core::addresses::OwnAddress;
use stator_database::{Database, DatabaseMetrics};
use stator_engine::Engine;
use stator_global::RegionTransport;
use stator_kit::http::ServerMetrics;
use stator_kit::ops::Readiness;
use stator_kit::task::{TaskFailure, TaskOwner};
use stator_replication::ReplicationMetrics;
use stator_replication::rpc::AddressBook;
use stator_scrub::startup::Repair;
use stator_scrub::state::Scrub;
use stator_volume::checked_clock::CheckedClock;
use stator_volume::disk::DiskMetrics;
use stator_volume::identity::Bootstrap;
use stator_volume::identity::bootstrap::BootstrapOptions;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use self::access::Access;
pub use self::backups::BackupPlace;
use self::join::Joining;
pub use self::listeners::Addresses;
use self::listeners::Listeners;
use self::memory::Budgets;
pub use self::options::{DataDir, NodeOptions, Seams, Security};
use self::ports::Ports;
pub use self::regions::Regions;
use self::regions::keep_recorded;
use self::rpc_handler::NodeRpc;
use self::transport::Ways;
use self::volume::Volume;
use crate::error::StartError;

/// How long requests in flight may take to end after the node has stopped accepting.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);
/// How long after the start of its stop a node tries to complete the archive. The operator and the
/// systemd unit kill a node after 60 seconds.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(30);
/// The same for another Region of `dev`, whose whole stop has to fit into [`DRAIN_TIMEOUT`].
const REGION_UPLOAD_TIMEOUT: Duration = Duration::from_secs(7);
const AUDIT_FLUSH_TIMEOUT: Duration = Duration::from_secs(3);
const ENGINE_RELEASE_TIMEOUT: Duration = Duration::from_secs(3);
const USAGE_SAVE_TIMEOUT: Duration = Duration::from_secs(1);

/// A running node.
pub struct Node {
    addresses: Addresses,
    readiness: Readiness,
    /// Cancelled when the node begins to stop.
    stopping: CancellationToken,
    /// Empty until it is open.
    engine: Arc<OnceLock<Arc<dyn Engine>>>,
    repair: Repair,
    /// Keeps the volume locked, and a temporary one in place, for as long as the node runs.
    _volume: Arc<Volume>,
    /// Empty until the node is part of its cluster.
    database: Arc<OnceLock<Arc<Database>>>,
    rpc: Arc<NodeRpc>,
    audit: AuditWriter,
    tasks: Tasks,
}

/// The owners of a node's tasks, in the order in which they drain.
struct Tasks {
    /// Connections of clients.
    clients: TaskOwner,
    /// RPC and background work.
    node: TaskOwner,
    /// The groups and their log.
    groups: TaskOwner,
    /// The ops port. It stops last, so that it still answers while the node drains.
    ops: TaskOwner,
}

impl Node {
    /// Starts a node. Returns when its ports are bound and its volume is locked. The node becomes ready by itself.
    ///
    /// # Errors
    /// [`StartError`].
    pub async fn start(options: NodeOptions, seams: Seams) -> Result<Self, StartError> {
        Self::start_beside(options, seams, None).await
    }

    /// Starts a node like [`Self::start`]. `regions` connects a Region of `dev` with the others in its process.
    async fn start_beside(
        mut options: NodeOptions,
        seams: Seams,
        regions: Option<Arc<dyn RegionTransport>>,
    ) -> Result<Self, StartError> {
        let tasks = Tasks::new();
        let (mut registry, database) = (Registry::with_prefix("stator"), Arc::default());
        let (access, audit) =
            Access::start(&options, &seams, &database, &mut registry, &tasks.node)?;
        let volume = Arc::new(Volume::open(&options.data)?);
        let regions_are_apart = options.regions != Regions::Own
            && keep_recorded(&mut options, &volume)?
            && !options.shared_db;
        let nodes = AddressBook::new();
        let bootstrap = Bootstrap::open(bootstrap_options(&options, &volume, &nodes))?;
        let Ways { transport, server_tls, mut cut_off } =
            transport::ways(&options, &nodes, &tasks.node)?;
        let listeners = Listeners::bind(&options, &mut cut_off).await?;
        let addresses = listeners.addresses(&options)?;

        let metrics = Metrics::register(&mut registry);
        let servers = [("api", access.tls.as_ref()), ("peer", server_tls.as_ref())];
        stator_kit::tls::register_validity(&mut registry, &servers);
        let scrub = Scrub::open(volume.path(), options.upkeep.scrub, &mut registry);
        let engine = options.engine.options();
        let budgets = Budgets::register(options.request_memory_bytes, &engine, &mut registry);
        let registry = Arc::new(registry);
        let clock = Arc::new(CheckedClock::new(Arc::clone(&seams.clock)));
        let node = Self {
            addresses,
            readiness: Readiness::new(),
            stopping: CancellationToken::new(),
            engine: Arc::default(),
            repair: Repair {
                scrub,
                bootstrap: Arc::clone(&bootstrap),
                clock: Arc::<CheckedClock>::clone(&clock),
            },
            _volume: Arc::clone(&volume),
            database,
            audit,
            rpc: Arc::new(NodeRpc::new(Arc::clone(&bootstrap), metrics.rpc_calls)),
            tasks,
        };
        let credentials = access.credentials.clone();
        let ports = Ports {
            node: &node,
            options: &options,
            seams: &seams,
            clock: &clock,
            bootstrap: &bootstrap,
            access,
            regions_are_apart,
            server_tls,
            budgets,
        };
        let paired = ports.serve(listeners, Arc::clone(&registry), metrics.api, &metrics.http);
        let joining = Joining {
            disk: volume.disk(metrics.disk),
            options,
            seams,
            clock,
            volume,
            bootstrap,
            transport,
            regions: regions.unwrap_or(paired),
            addresses: nodes,
            cut_off,
            metrics: metrics.replication,
            cluster_metrics: metrics.database,
            registry,
            credentials,
            client_port: metrics.http,
            readiness: node.readiness.clone(),
            stopping: node.stopping.clone(),
            database: Arc::clone(&node.database),
            rpc: Arc::clone(&node.rpc),
            repair: node.repair.clone(),
            engine: Arc::clone(&node.engine),
            tasks: node.tasks.node.clone(),
            groups: node.tasks.groups.clone(),
        };
        joining.begin();
        Ok(node)
    }

    /// The addresses at which the node listens.
    pub fn addresses(&self) -> Addresses {
        self.addresses
    }

    /// Whether the node is ready, and why not.
    pub fn readiness(&self) -> &Readiness {
        &self.readiness
    }

    /// The database, once the node is part of it.
    pub fn database(&self) -> Option<Arc<Database>> {
        self.database.get().cloned()
    }

    /// Resolves when a task of the node has failed and the process has to end.
    pub async fn failed(&self) -> TaskFailure {
        let Tasks { clients, node, groups, ops } = &self.tasks;
        tokio::select! {
            failure = clients.failed() => failure,
            failure = node.failed() => failure,
            failure = groups.failed() => failure,
            failure = ops.failed() => failure,
        }
    }

    /// Resolves when the node has damaged data, and a new start would repair it.
    pub async fn repair_is_due(&self) {
        self.repair.scrub.repair_is_due.cancelled().await;
    }

    /// Drains and stops. The node says that it is not ready, hands its leaderships away, accepts no more connections, ends
    /// the requests in flight, and flushes everything.
    ///
    /// Returns what the archive may lack, if the cluster stops and could not complete it.
    pub async fn shutdown(self) -> Option<Shortfall> {
        self.shutdown_within(UPLOAD_TIMEOUT).await
    }

    /// Stops like [`Self::shutdown`], and gives up on the archive after `upload_timeout`.
    async fn shutdown_within(self, upload_timeout: Duration) -> Option<Shortfall> {
        let shortfall = self.stop_serving(Some(Instant::now() + upload_timeout)).await.err();
        self.close(false).await;
        shortfall
    }

    /// Stops a node that has [`Node::failed`]. Returns whether damaged data was the cause, and a new start may repair it.
    pub async fn shutdown_after_failure(self) -> bool {
        // A full disk fails the engine, too, and the node should be back soon then.
        let disk = self.database.get().and_then(|database| database.status.node_status().disk);
        let is_suspect = !disk.is_some_and(|disk| disk.is_short);
        let _uploads_nothing = self.stop_serving(None).await;
        self.close(is_suspect).await
    }

    /// Ends the requests of clients, while this node still votes and answers its peers.
    /// If the cluster stops, completes the archive by `upload_by`. A failed node passes `None`.
    async fn stop_serving(&self, mut upload_by: Option<Instant>) -> Result<(), Shortfall> {
        self.stopping.cancel();
        self.readiness.set_not_ready("shutting down".to_owned());
        let drain_clients = async || {
            report("clients", self.tasks.clients.clone().shutdown(DRAIN_TIMEOUT).await.overdue);
        };
        let Some(database) = self.database.get() else {
            drain_clients().await;
            return Ok(());
        };
        // Now, because all nodes may be stopping, and again after the last request.
        let mut save_within = USAGE_SAVE_TIMEOUT;
        if !database.usage.save(Instant::now() + save_within).await {
            save_within /= 5;
        }
        if upload_by.is_none() || database.backups.begin_stop().await == Outlook::Continues {
            upload_by = None;
            database.backups.end_stop();
            let moved = database.health.drain_leaders().await;
            tracing::info!(moved, "leaderships handed over");
        }
        drain_clients().await;
        if !database.usage.save(Instant::now() + save_within).await {
            tracing::warn!("the latest usage of tables is lost, because the catalog has no leader");
        }
        database.cluster.engine.budget().lift();
        match upload_by {
            Some(deadline) => database.backups.complete_archive(deadline).await,
            None => Ok(()),
        }
    }

    /// Ends the background work and the groups, and flushes. Returns whether a new start may repair
    /// damaged data. With `is_suspect`, it first examines the engine for damage.
    async fn close(self, is_suspect: bool) -> bool {
        let Self { _volume, engine, repair, database, rpc, audit, tasks, .. } = self;
        report("node", tasks.node.shutdown(DRAIN_TIMEOUT).await.overdue);
        audit.shutdown(AUDIT_FLUSH_TIMEOUT).await;
        if let Some(replication) = rpc.stop() {
            replication.shutdown().await;
        }
        // The log's writer ends with the last handle to its groups.
        drop((database, rpc));
        report("groups", tasks.groups.shutdown(DRAIN_TIMEOUT).await.overdue);
        if let Some(engine) = engine.get().filter(|_| is_suspect).cloned() {
            let repair = repair.clone();
            drop(tasks.ops.spawn_blocking("examine", move || repair.examine(&*engine)).await);
        }
        report("ops", tasks.ops.shutdown(Duration::from_secs(1)).await.overdue);
        close_engine(engine).await;
        tracing::info!("stopped");
        repair.needs_new_start()
    }
}

impl Tasks {
    fn new() -> Self {
        Self {
            clients: TaskOwner::new("clients"),
            node: TaskOwner::new("node"),
            groups: TaskOwner::new("groups"),
            ops: TaskOwner::new("ops"),
        }
    }
}

/// Drops the last handle to the engine, so that the engine is closed before the volume is unlocked.
///
/// openraft's tasks have no owner of ours, and may keep a handle for a moment after their group has stopped.
async fn close_engine(slot: Arc<OnceLock<Arc<dyn Engine>>>) {
    let Some(engine) = slot.get().cloned() else { return };
    drop(slot);
    let deadline = Instant::now() + ENGINE_RELEASE_TIMEOUT;
    while Arc::strong_count(&engine) > 1 {
        if Instant::now() >= deadline {
            return tracing::warn!("the engine is still in use, and closes with the process");
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

fn report(owner: &str, overdue: Vec<&'static str>) {
    if !overdue.is_empty() {
        tracing::warn!(owner, ?overdue, "tasks did not end in time");
    }
}

/// The metrics of all parts of a node, registered.
struct Metrics {
    replication: ReplicationMetrics,
    database: DatabaseMetrics,
    disk: DiskMetrics,
    api: ApiMetrics,
    http: ServerMetrics,
    rpc_calls: Counter,
}

impl Metrics {
    fn register(registry: &mut Registry) -> Self {
        let replication = ReplicationMetrics::default();
        replication.register(registry);
        stator_kit::allocator::register(registry);
        let rpc_calls = Counter::default();
        registry.register(
            "rpc_calls",
            "Calls that other nodes have made to this one",
            rpc_calls.clone(),
        );
        Self {
            replication,
            rpc_calls,
            database: DatabaseMetrics::register(registry),
            disk: DiskMetrics::register(registry),
            api: ApiMetrics::register(registry),
            http: ServerMetrics::register(registry.sub_registry_with_prefix("api")),
        }
    }
}

fn bootstrap_options(
    options: &NodeOptions,
    volume: &Volume,
    nodes: &AddressBook,
) -> BootstrapOptions {
    let newest_level = options.newest_level;
    let OwnAddress { advertised, listed } = options.own_address();
    BootstrapOptions {
        data_dir: volume.path().to_owned(),
        name: options.name.clone(),
        rack: options.rack.clone(),
        address: advertised.or(listed).filter(|_| options.rpc_listen.is_some()),
        addresses: nodes.clone(),
        peers: options.peers.iter().map(|peer| peer.name.clone()).collect(),
        region: options.region.clone(),
        account_id: options.account_id.clone(),
        groups: options.groups,
        newest_level,
        founding_level: match options.regions {
            Regions::Beside(level) => level.min(newest_level),
            Regions::Own | Regions::Every => newest_level,
        },
    }
}
