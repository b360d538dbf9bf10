//! Puts the core and all rooms of a node together.
//!
//! [`Database`] builds and starts the rooms, and hands each message of another node to the room that does its work.

mod control;
mod options;
mod serve;

use std::sync::{Arc, Weak};

use futures::future::BoxFuture;
use stator_archive::Archive;
use stator_auto_scaling::AutoScaler;
use stator_backups::{Backups, BackupsOptions};
use stator_catalog::keyring::Keyring;
use stator_catalog::message::report::NodeReport;
use stator_catalog::message::{DataAnswer, DataRequest, Refusal};
use stator_catalog::{Catalog, CatalogError};
use stator_core::clocks::Clocks;
use stator_core::clocks::watch::ClockWatch;
use stator_core::disks::Disks;
use stator_core::reach::Reach;
use stator_core::room::{Room, Rooms};
use stator_core::routing::stamps::Stamps;
use stator_core::{Cluster, Levels};
use stator_encryption::Encryption;
use stator_expiry::Expiry;
use stator_feed::Feed;
use stator_format_level::Formats;
use stator_global::GlobalTables;
use stator_health::Health;
use stator_identities::Identities;
use stator_indexes::Indexes;
use stator_items::Items;
use stator_items::collections::CollectionLimit;
use stator_membership::Membership;
use stator_reshape::Reshaper;
use stator_rollback::Rollbacks;
use stator_scrub::Scrubber;
use stator_sizes::SizeCounter;
use stator_status::Status;
use stator_streams::Streams;
use stator_tables::Tables;
use stator_throttle::Throttling;
use stator_throughput::Throughput;
use stator_transactions::Transactions;
use stator_transfers::Transfers;
use stator_usage::UsageMeter;
use stator_vectors::Vectors;

use self::control::Control;
pub use self::options::{DatabaseMetrics, DatabaseOptions};

/// A node's handle to the database. The APIs call its rooms.
pub struct Database {
    /// The core that all rooms share: catalog, groups, routing, clock and tasks.
    pub cluster: Arc<Cluster>,
    /// Decodes, confirms and changes IAM identities.
    pub identities: Arc<Identities>,
    /// Admits and charges requests, measures the traffic of partitions, and counts hot keys.
    pub throughput: Arc<Throughput>,
    /// Books the units and bytes of each table and day.
    pub usage: Arc<UsageMeter>,
    /// Writes and reads single items, and reads the pages of Query and Scan.
    pub items: Arc<Items>,
    /// Writes or reads several items, all or none.
    pub transactions: Arc<Transactions>,
    /// Serves DynamoDB Streams.
    pub streams: Arc<Streams>,
    /// Tells caches which keys have changed.
    pub feed: Arc<Feed>,
    /// Uploads the changes and items of partitions to the backup store.
    pub archive: Arc<Archive>,
    /// Creates, changes, describes and deletes tables.
    pub tables: Arc<Tables>,
    /// Measures consumption, and changes the capacity of tables.
    pub auto_scaler: Arc<AutoScaler>,
    /// Delivers changes to global indexes, and backfills new ones.
    pub indexes: Arc<Indexes>,
    /// Searches vector indexes.
    pub vectors: Arc<Vectors>,
    /// Fetches the changes of global tables from other Regions, and answers their calls.
    pub global: Arc<GlobalTables>,
    /// Runs backups, point-in-time recovery and restores.
    pub backups: Arc<Backups>,
    /// Runs exports, imports and bulk puts.
    pub transfers: Arc<Transfers>,
    /// Splits, moves and merges partitions.
    pub reshape: Arc<Reshaper>,
    /// Counts the items and bytes of tables.
    pub sizes: Arc<SizeCounter>,
    /// Raises the format level.
    pub formats: Arc<Formats>,
    /// Adds and removes nodes and groups, and places replicas.
    pub membership: Arc<Membership>,
    /// Watches clocks, disks and gray failures, and moves leaderships.
    pub health: Arc<Health>,
    /// Finds damaged data, and repairs it.
    pub scrubber: Arc<Scrubber>,
    /// Notices volumes that were rolled back.
    pub rollbacks: Arc<Rollbacks>,
    /// Builds this node's report, readiness and gauges.
    pub status: Arc<Status>,
    /// Hands each change of the catalog to the room that plans it.
    pub control: Arc<Control>,
    /// Manages the data keys.
    pub encryption: Arc<Encryption>,
    /// The rooms that have hooks, in the order in which they start.
    started: Vec<Arc<dyn Room>>,
}

impl Database {
    /// Opens the catalog. Background work starts with [`Self::start`].
    ///
    /// # Errors
    /// [`CatalogError`].
    pub fn open(options: DatabaseOptions) -> Result<Arc<Self>, CatalogError> {
        let keyring = Keyring::new(Arc::clone(&options.keys), Arc::clone(&options.random));
        let catalog = Catalog::open(Arc::clone(&options.engine), keyring)?;
        Ok(Arc::new_cyclic(|this: &Weak<Self>| {
            Self::assemble(open_core(&options, catalog, this.clone()), options)
        }))
    }

    /// Starts the background work: the task that follows the catalog, the loops of each group, and those of the rooms.
    pub fn start(&self) {
        let cluster = &self.cluster;
        cluster.run("follow catalog", cluster, async |cluster| cluster.follow_catalog().await);
        cluster.run("age idle groups", cluster, async |cluster| cluster.age_idle_groups().await);
        // Before the rooms: `Membership` starts the groups that it opens.
        cluster.groups.all().values().for_each(|local| cluster.start_group(local));
        self.started.iter().for_each(|room| Arc::clone(room).start());
    }

    /// Builds all rooms. A room gets only the rooms that it calls, so the order of these lines is the order of the layers.
    #[expect(clippy::too_many_lines, reason = "one list of all rooms")]
    fn assemble(cluster: Arc<Cluster>, options: DatabaseOptions) -> Self {
        let DatabaseOptions { upkeep, metrics, second_store, recovery_days, scratch, .. } = options;
        let (store, problem) = (options.backup_store, options.backup_store_problem);
        let schedule = options.backup_schedule;
        let of_backups =
            BackupsOptions { timing: upkeep.store, second_store, recovery_days, schedule, scratch };
        let (core, limits, mut rooms) = (&cluster, upkeep.partitions, Started::default());

        let identities = rooms.add(Identities::new(core));
        let throughput =
            rooms.add(Throughput::new(core, options.throttling, limits, metrics.admission));
        let usage = rooms.add(UsageMeter::new(core));
        let is_enforced = options.throttling == Throttling::Full;
        let collections = CollectionLimit { bytes: upkeep.item_collection_bytes, is_enforced };
        let items = Items::new(core, &throughput, collections);
        let transactions = rooms.add(Transactions::new(core, &throughput, &items, upkeep.spread));
        let streams = rooms.add(Streams::new(core, upkeep));
        let archive = rooms.add(Archive::new(core, upkeep, store, problem, metrics.archive));
        let tables = rooms.add(Tables::new(core, &streams));
        rooms.add(Expiry::new(core, &items, upkeep));
        let auto_scaler = rooms.add(AutoScaler::new(core, upkeep, options.unsupported_settings));
        let wait = options.index_wait;
        let indexes = rooms.add(Indexes::new(core, &throughput, &tables, wait, metrics.indexes));
        let vectors =
            rooms.add(Vectors::new(core, &throughput, options.vector_cache_bytes, metrics.vectors));
        let global = rooms.add(GlobalTables::new(
            core,
            &throughput,
            &streams,
            &auto_scaler,
            upkeep.global,
            metrics.global,
        ));
        let backups =
            rooms.add(Backups::new(core, &identities, &archive, of_backups, metrics.backups));
        let transfers = Transfers::new(core, &items, &archive, &backups);
        let reshape = rooms.add(Reshaper::new(
            core,
            &throughput,
            &transactions,
            &tables,
            backups.clone(),
            upkeep,
            metrics.reshape,
        ));
        let sizes = rooms.add(SizeCounter::new(core, &reshape, upkeep));
        let formats = rooms.add(Formats::new(core));
        let membership = rooms.add(Membership::new(core, &reshape, options.rack, upkeep));
        let health = rooms.add(Health::new(core, metrics.health));
        let scrubber = Scrubber::new(core, &health);
        let rollbacks = Rollbacks::new(core, &health, &scrubber, &membership);
        let encryption = rooms.add(Encryption::new(core, upkeep, metrics.encryption));
        let control = Control::new(
            core,
            &archive,
            &encryption,
            &global,
            &reshape,
            options.unsupported_settings,
            upkeep.quotas,
        );
        let status = rooms.add(Arc::new(Status {
            cluster: Arc::clone(core),
            throughput: Arc::clone(&throughput),
            archive: Arc::clone(&archive),
            indexes: Arc::clone(&indexes),
            backups: Arc::clone(&backups),
            membership: Arc::clone(&membership),
            health: Arc::clone(&health),
            scrubber: Arc::clone(&scrubber),
            rollbacks: Arc::clone(&rollbacks),
            credentials: std::sync::OnceLock::new(),
            client_port: std::sync::OnceLock::new(),
            surveyed: metrics.surveyed,
            space: stator_status::Space::default(),
            registry: options.registry,
        }));
        Self {
            feed: Feed::new(core),
            cluster,
            identities,
            throughput,
            usage,
            items,
            transactions,
            streams,
            archive,
            tables,
            auto_scaler,
            indexes,
            vectors,
            global,
            backups,
            transfers,
            reshape,
            sizes,
            formats,
            membership,
            health,
            scrubber,
            rollbacks,
            status,
            control,
            encryption,
            started: rooms.0,
        }
    }
}

impl Rooms for Database {
    fn all(&self) -> &[Arc<dyn Room>] {
        &self.started
    }

    fn answer(&self, request: DataRequest) -> BoxFuture<'_, Result<DataAnswer, Refusal>> {
        Box::pin(self.dispatch(request))
    }

    fn report(&self) -> NodeReport {
        self.status.node_report()
    }
}

/// Collects the rooms that have hooks, in the order in which they are built.
#[derive(Default)]
struct Started(Vec<Arc<dyn Room>>);

impl Started {
    fn add<R: Room + 'static>(&mut self, room: Arc<R>) -> Arc<R> {
        self.0.push(room.clone());
        room
    }
}

/// Builds the core, and hosts the groups that are already running.
fn open_core(options: &DatabaseOptions, catalog: Catalog, rooms: Weak<dyn Rooms>) -> Arc<Cluster> {
    let volume = options.identity.level.number().into();
    let cluster = Arc::new(Cluster {
        identity: options.identity.clone(),
        levels: Levels { newest: options.newest_level, volume },
        catalog,
        engine: Arc::clone(&options.engine),
        disks: Disks::new(options.disk.clone()),
        replication: options.replication.clone(),
        groups: Default::default(),
        transport: Arc::clone(&options.transport),
        reach: Reach::new(options.addresses.clone(), Stamps::new(options.random.below(u64::MAX))),
        clock: Arc::clone(&options.clock),
        clocks: Clocks::new(ClockWatch::start(
            options.clock.wall_millis(),
            options.clock_file.clone(),
            options.upkeep.after_clock_jump,
        )),
        random: Arc::clone(&options.random),
        tasks: options.tasks.clone(),
        metrics: options.metrics.tables.clone(),
        rooms,
    });
    for group in cluster.replication.groups() {
        cluster.host(group);
    }
    cluster
}
