//! [`Cluster`]: a node's handle to the database, and all that the node holds in memory.
//!
//! The files below know nothing of the rooms that use them. [`nodes`] says which nodes there are, and [`reach`], [`clocks`],
//! [`disks`] and [`fitness`] hold what this node has learnt about them. [`running`] has the transactions that it coordinates,
//! [`archive`] how far the archive is, [`backups`] whether the cluster can back up, and [`second_store`] whether backups can be
//! copied.

pub mod load;
pub mod metrics;
pub mod nodes;
pub mod obstacle;
pub mod rollback;
pub mod scrub;
pub mod second_store;
pub mod store_work;
pub mod unbacked;

pub(in crate::cluster) mod archive;
pub(in crate::cluster) mod backups;
pub(in crate::cluster) mod clocks;
pub(in crate::cluster) mod disks;
pub(in crate::cluster) mod fitness;
pub(in crate::cluster) mod groups;
pub(in crate::cluster) mod reach;
pub(in crate::cluster) mod running;

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use prometheus_client::registry::Registry;
use stator_kit::clock::WallClock;
use stator_kit::rng::RandomSource;
use stator_kit::task::TaskOwner;
use tokio::sync::Mutex;

use self::archive::Archive;
use self::backups::StoreKnowledge;
use self::clocks::Clocks;
use self::disks::ShortDisks;
use self::fitness::judge::Judge;
use self::groups::Groups;
use self::load::{Loads, PartitionLimits};
use self::metrics::ClusterMetrics;
use self::reach::Reach;
use self::rollback::RollbackGuard;
use self::running::Running;
use self::scrub::{Scrub, ScrubOptions};
use self::second_store::{SecondStore, SecondStoreOptions};
use self::store_work::{StoreTiming, StoreWork};
use self::unbacked::UnbackedSettings;
use crate::backup_files::BackupStore;
use crate::checked_clock::CheckedClock;
use crate::cluster::catalog::sizes::Sizes;
use crate::cluster::catalog::{Catalog, CatalogError};
use crate::disk::Disk;
use crate::engine::Engine;
use crate::formats::FormatLevel;
use crate::identity::VolumeIdentity;
use crate::replication::{NodeId, Replication};
use crate::rpc::Transport;
use crate::throttle::{Throttle, Throttling};

/// How often a node does its background work, and how long it keeps records of streams.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Upkeep {
    /// How long records of streams are kept.
    pub stream_retention: Duration,
    /// How long a shard of a stream stays open before a child continues it.
    pub stream_shard: Duration,
    /// Pause between two searches for expired items.
    pub expiry_scan: Duration,
    /// Pause between two counts of the items of all tables.
    pub table_sizes: Duration,
    /// After a node has been away for this long, other nodes get its replicas.
    pub rebuild_after: Duration,
    /// How often changes go to the backup store, for tables with recovery or a running backup.
    pub archive_every: Duration,
    /// Bytes of changes that wait at most for the backup store in the groups that a node leads. Beyond it the largest are
    /// dropped.
    pub archive_waiting_bytes_max: u64,
    pub store: StoreTiming,
    pub scrub: ScrubOptions,
    pub partitions: PartitionLimits,
}

impl Default for Upkeep {
    fn default() -> Self {
        Self {
            stream_retention: Duration::from_secs(24 * 60 * 60),
            stream_shard: Duration::from_secs(4 * 60 * 60),
            expiry_scan: Duration::from_secs(60),
            table_sizes: Duration::from_secs(6 * 60 * 60),
            rebuild_after: Duration::from_secs(15 * 60),
            archive_every: Duration::from_secs(10),
            // An hour of one megabyte a second.
            archive_waiting_bytes_max: 4 << 30,
            store: StoreTiming::default(),
            scrub: ScrubOptions::default(),
            partitions: PartitionLimits::default(),
        }
    }
}

/// What a [`Cluster`] is made of.
pub struct ClusterOptions {
    pub identity: VolumeIdentity,
    /// This node's failure domain, as configured.
    pub rack: String,
    pub engine: Arc<dyn Engine>,
    /// The disk that holds the engine.
    pub disk: Disk,
    /// The groups that live on this node.
    pub replication: Replication,
    pub transport: Arc<dyn Transport>,
    /// The clock that the groups take their stamps from.
    pub clock: Arc<CheckedClock>,
    /// For ids and jitter.
    pub random: Arc<dyn RandomSource>,
    /// Owner of background work.
    pub tasks: TaskOwner,
    pub throttling: Throttling,
    /// Whether settings that this version does not act on are refused or stored.
    pub unbacked: UnbackedSettings,
    /// How long a read of a global index waits at most for changes that were acknowledged before it.
    pub index_wait: Duration,
    pub upkeep: Upkeep,
    /// The newest level of formats that this program knows.
    pub newest_level: FormatLevel,
    /// Where backups go. Without it they are refused.
    pub backup_store: Option<BackupStore>,
    /// Why the node cannot use the store that it was given.
    pub backup_store_problem: Option<String>,
    /// Where backups are copied.
    pub second_store: SecondStoreOptions,
    /// Days of recovery for tables that never set it.
    pub recovery_days: Option<u32>,
    /// An existing directory for data that does not fit into memory for a while.
    pub scratch: PathBuf,
    pub metrics: ClusterMetrics,
    /// All metrics of the node.
    pub registry: Arc<Registry>,
}

/// A node's handle to the database: everything that the rooms of [`crate::cluster`] share. Each room adds its own methods.
pub struct Cluster {
    pub(super) identity: VolumeIdentity,
    pub(super) rack: String,
    pub(super) engine: Arc<dyn Engine>,
    pub(super) disk: Disk,
    pub(super) short_disks: ShortDisks,
    pub(super) replication: Replication,
    pub(super) groups: Groups,
    pub(super) transport: Arc<dyn Transport>,
    pub(super) reach: Reach,
    pub(super) clock: Arc<CheckedClock>,
    pub(super) clocks: Clocks,
    pub(super) fitness: parking_lot::Mutex<Judge>,
    pub(super) random: Arc<dyn RandomSource>,
    pub(super) tasks: TaskOwner,
    pub(super) throttle: Throttle,
    /// Zero of the throttle's clock.
    pub(super) opened_at: tokio::time::Instant,
    pub(super) unbacked: UnbackedSettings,
    pub(super) index_wait: Duration,
    pub(super) upkeep: Upkeep,
    pub(super) newest_level: FormatLevel,
    /// Number of the [`FormatLevel`] that the volume demands of its program.
    pub(super) volume_level: AtomicU8,
    pub(super) metrics: ClusterMetrics,
    pub(super) registry: Arc<Registry>,
    pub(super) catalog: Catalog,
    /// For tasks that run on after the request that started them.
    pub(super) this: Weak<Self>,
    /// The transactions that this node coordinates.
    pub(super) running: Arc<Running>,
    /// Copies and changes of tables on their way to the backup store.
    pub(super) archive: Archive,
    pub(super) store_seen: StoreKnowledge,
    pub(super) store_work: StoreWork,
    pub(super) second: SecondStore,
    /// Empty until [`Cluster::start_scrub`].
    pub(super) scrub: OnceLock<Arc<Scrub>>,
    /// Empty until [`Cluster::start_rollback_guard`].
    pub(super) rollback: OnceLock<Arc<RollbackGuard>>,
    /// Days of recovery for tables that never set it.
    pub(super) recovery_days: Option<u32>,
    /// A directory for data that does not fit into memory for a while.
    pub(super) scratch: PathBuf,
    /// Number and bytes of the items of all tables, as last counted.
    pub(super) sizes: parking_lot::Mutex<Arc<Sizes>>,
    pub(super) loads: Loads,
    /// Set by the leader of the meta group when the cluster needs another group: how many groups it has then.
    pub(super) wants_group_beside: parking_lot::Mutex<Option<usize>>,
    /// The leader of the meta group holds it while it changes the catalog.
    pub(super) catalog_latch: Arc<Mutex<()>>,
    /// Set while this node hands its leaderships away and takes no new ones.
    pub(super) draining: AtomicBool,
    pub(super) drained_at: parking_lot::Mutex<Option<tokio::time::Instant>>,
}

impl Cluster {
    /// Opens the catalog. Background work starts with [`Cluster::start`].
    ///
    /// # Errors
    /// [`CatalogError`].
    pub fn open(options: ClusterOptions) -> Result<Arc<Self>, CatalogError> {
        let ClusterOptions {
            identity,
            rack,
            engine,
            disk,
            replication,
            transport,
            clock,
            random,
            tasks,
            throttling,
            unbacked,
            index_wait,
            upkeep,
            newest_level,
            backup_store,
            backup_store_problem,
            second_store,
            recovery_days,
            scratch,
            metrics,
            registry,
        } = options;
        let catalog = Catalog::open(Arc::clone(&engine))?;
        let volume_level = identity.level.number();
        let store_seen = StoreKnowledge::new(backup_store.is_some(), backup_store_problem);
        let archive = Archive::new(backup_store, metrics.archive.clone());
        let cluster = Arc::new_cyclic(|this| Self {
            fitness: parking_lot::Mutex::new(Judge::new(identity.node_id)),
            identity,
            rack,
            engine,
            disk,
            short_disks: ShortDisks::default(),
            replication,
            groups: Groups::default(),
            transport,
            reach: Reach::default(),
            clock,
            clocks: Clocks::default(),
            random,
            tasks,
            throttle: Throttle::new(throttling, 1),
            opened_at: tokio::time::Instant::now(),
            unbacked,
            index_wait,
            upkeep,
            newest_level,
            volume_level: AtomicU8::new(volume_level),
            metrics,
            registry,
            catalog,
            this: Weak::clone(this),
            running: Arc::default(),
            archive,
            store_seen,
            store_work: StoreWork::default(),
            second: SecondStore::new(second_store),
            scrub: OnceLock::new(),
            rollback: OnceLock::new(),
            recovery_days,
            scratch,
            sizes: parking_lot::Mutex::default(),
            loads: Loads::new(upkeep.partitions),
            wants_group_beside: parking_lot::Mutex::default(),
            catalog_latch: Arc::default(),
            draining: AtomicBool::new(false),
            drained_at: parking_lot::Mutex::default(),
        });
        cluster.throttle.set_nodes(cluster.node_count());
        for group in cluster.replication.groups() {
            cluster.host(group);
        }
        Ok(cluster)
    }

    pub fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    pub fn identity(&self) -> &VolumeIdentity {
        &self.identity
    }

    pub fn region(&self) -> &str {
        &self.identity.founding.region
    }

    pub fn account_id(&self) -> &str {
        &self.identity.founding.account_id
    }

    pub fn random(&self) -> &dyn RandomSource {
        &*self.random
    }

    /// Whether this node hands its leaderships away, because it is about to restart.
    pub fn is_draining(&self) -> bool {
        self.draining.load(Ordering::Relaxed)
    }

    pub(super) fn node_id(&self) -> NodeId {
        NodeId(self.identity.node_id)
    }

    /// Milliseconds since 1970.
    pub fn now_millis(&self) -> u64 {
        self.clock.now_unix_millis()
    }

    /// A fresh 128-bit request id.
    pub fn request_id(&self) -> u128 {
        self.random.next_u128()
    }

    /// The level of the formats to write. A node that learns late of a new level goes on writing the one before, which
    /// every node can read.
    #[must_use]
    pub fn format_level(&self) -> FormatLevel {
        self.catalog.current().formats.level
    }

    /// The level that the cluster demands of this node's volume.
    pub(crate) fn demanded_level(&self) -> FormatLevel {
        self.catalog.current().formats.demanded
    }

    /// The level that this node's volume demands of its program.
    pub(crate) fn volume_level(&self) -> FormatLevel {
        FormatLevel::of(self.volume_level.load(Ordering::Relaxed)).unwrap_or_default()
    }

    /// Notes that the volume demands `level` from now on, durably.
    pub(crate) fn volume_was_raised(&self, level: FormatLevel) {
        self.volume_level.store(level.number(), Ordering::Relaxed);
    }

    /// Number and bytes of the items of all tables, as last counted.
    pub(super) fn sizes(&self) -> Arc<Sizes> {
        Arc::clone(&self.sizes.lock())
    }
}
