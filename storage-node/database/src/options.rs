//! What a node passes to [`Database::open`](super::Database::open).

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use prometheus_client::registry::Registry;
use stator_archive::metrics::ArchiveMetrics;
use stator_backup_files::BackupStore;
use stator_backups::metrics::BackupMetrics;
use stator_backups::schedule::BackupSchedule;
use stator_backups::second_store::state::SecondStoreOptions;
use stator_core::addresses::Addresses;
use stator_core::metrics::TableMetrics;
use stator_core::options::Upkeep;
use stator_encryption::metrics::EncryptionMetrics;
use stator_engine::Engine;
use stator_formats::FormatLevel;
use stator_global::metrics::GlobalMetrics;
use stator_health::metrics::HealthMetrics;
use stator_indexes::metrics::IndexMetrics;
use stator_keys::KeySource;
use stator_kit::rng::RandomSource;
use stator_kit::task::TaskOwner;
use stator_replication::Replication;
use stator_replication::rpc::Transport;
use stator_reshape::metrics::ReshapeMetrics;
use stator_status::metrics::Surveyed;
use stator_tables::unsupported::UnsupportedSettings;
use stator_throttle::Throttling;
use stator_throughput::admission::AdmissionMetrics;
use stator_vectors::VectorMetrics;
use stator_volume::checked_clock::CheckedClock;
use stator_volume::clock_file::ClockFile;
use stator_volume::disk::Disk;
use stator_volume::identity::VolumeIdentity;

/// The parts and settings from which a node builds its database.
pub struct DatabaseOptions {
    /// Who this node is, as its volume says.
    pub identity: VolumeIdentity,
    /// This node's failure domain, as configured.
    pub rack: String,
    /// The open storage engine, which all groups share.
    pub engine: Arc<dyn Engine>,
    /// The disk that holds the engine.
    pub disk: Disk,
    /// The groups that live on this node.
    pub replication: Replication,
    /// Sends messages to other nodes.
    pub transport: Arc<dyn Transport>,
    /// Where `transport` reaches other nodes, and what the flags say about that.
    pub addresses: Addresses,
    /// Keeps the node's steady time across restarts.
    pub clock_file: ClockFile,
    /// The clock that the groups take their timestamps from.
    pub clock: Arc<CheckedClock>,
    /// For ids and jitter.
    pub random: Arc<dyn RandomSource>,
    /// Owner of background work.
    pub tasks: TaskOwner,
    /// Which throughput limits the node enforces.
    pub throttling: Throttling,
    /// Whether settings that this version does not act on are refused or stored.
    pub unsupported_settings: UnsupportedSettings,
    /// How long a read of a global index waits at most for changes that were acknowledged before it.
    pub index_wait: Duration,
    /// The memory for the codes of vector indexes.
    pub vector_cache_bytes: usize,
    /// The master keys and the key service.
    pub keys: Arc<KeySource>,
    /// The intervals and limits of background work.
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
    /// When to back up all tables, and which of these backups to keep. `None` for no scheduled backups.
    pub backup_schedule: Option<BackupSchedule>,
    /// An existing directory for data that does not fit into memory for a while.
    pub scratch: PathBuf,
    /// The metrics of the rooms, already registered.
    pub metrics: DatabaseMetrics,
    /// All metrics of the node.
    pub registry: Arc<Registry>,
}

/// The metrics of the rooms. A node registers them at its start, before it has a database.
#[derive(Clone, Default)]
pub struct DatabaseMetrics {
    pub(super) tables: TableMetrics,
    pub(super) admission: AdmissionMetrics,
    pub(super) archive: ArchiveMetrics,
    pub(super) indexes: IndexMetrics,
    pub(super) vectors: VectorMetrics,
    pub(super) encryption: EncryptionMetrics,
    pub(super) global: GlobalMetrics,
    pub(super) backups: BackupMetrics,
    pub(super) reshape: ReshapeMetrics,
    pub(super) health: HealthMetrics,
    pub(super) surveyed: Surveyed,
}

impl DatabaseMetrics {
    /// Creates the metrics of all rooms, and registers them with the node's registry.
    pub fn register(registry: &mut Registry) -> Self {
        let surveyed = Surveyed::default();
        registry.register_collector(Box::new(surveyed.clone()));
        Self {
            tables: TableMetrics::register(registry),
            admission: AdmissionMetrics::register(registry),
            archive: ArchiveMetrics::register(registry),
            indexes: IndexMetrics::register(registry),
            vectors: VectorMetrics::register(registry),
            encryption: EncryptionMetrics::register(registry),
            global: GlobalMetrics::register(registry),
            backups: BackupMetrics::register(registry),
            reshape: ReshapeMetrics::register(registry),
            health: HealthMetrics::register(registry),
            surveyed,
        }
    }
}
