//! [`Database`]: the core and all rooms of a node, put together.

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
use stator_core::disks::Disks;
use stator_core::room::{Room, Rooms};
use stator_core::{Cluster, Levels};
use stator_encryption::Encryption;
use stator_expiry::Expiry;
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

use self::control::Control;
pub use self::options::{DatabaseMetrics, DatabaseOptions};

/// A node's handle to the database. The APIs call its rooms.
pub struct Database {
    pub cluster: Arc<Cluster>,
    pub identities: Arc<Identities>,
    pub throughput: Arc<Throughput>,
    pub usage: Arc<UsageMeter>,
    pub items: Arc<Items>,
    pub transactions: Arc<Transactions>,
    pub streams: Arc<Streams>,
    pub archive: Arc<Archive>,
    pub tables: Arc<Tables>,
    pub auto_scaler: Arc<AutoScaler>,
    pub indexes: Arc<Indexes>,
    pub global: Arc<GlobalTables>,
    pub backups: Arc<Backups>,
    pub transfers: Arc<Transfers>,
    pub reshape: Arc<Reshaper>,
    pub sizes: Arc<SizeCounter>,
    pub formats: Arc<Formats>,
    pub membership: Arc<Membership>,
    pub health: Arc<Health>,
    pub scrubber: Arc<Scrubber>,
    pub rollbacks: Arc<Rollbacks>,
    pub status: Arc<Status>,
    pub control: Arc<Control>,
    encryption: Arc<Encryption>,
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

    pub fn start(&self) {
        let cluster = &self.cluster;
        cluster.run("follow catalog", cluster, async |cluster| cluster.follow_catalog().await);
        // Before the rooms: `Membership` starts the groups that it opens.
        cluster.groups.all().values().for_each(|local| cluster.start_group(local));
        self.started.iter().for_each(|room| Arc::clone(room).start());
    }

    /// A room gets only the rooms that it calls, so the order of these lines is the order of the layers.
    #[expect(clippy::too_many_lines, reason = "one list of all rooms")]
    fn assemble(cluster: Arc<Cluster>, options: DatabaseOptions) -> Self {
        let DatabaseOptions { upkeep, metrics, second_store, recovery_days, scratch, .. } = options;
        let (store, problem) = (options.backup_store, options.backup_store_problem);
        let schedule = options.backup_schedule;
        let of_backups =
            BackupsOptions { timing: upkeep.store, second_store, recovery_days, schedule, scratch };
        let (core, limits, mut rooms) = (&cluster, upkeep.partitions, Started::default());

        let identities = rooms.add(Identities::new(core));
        let throughput = rooms.add(Throughput::new(core, options.throttling, limits));
        let usage = rooms.add(UsageMeter::new(core));
        let is_enforced = options.throttling == Throttling::Full;
        let collections = CollectionLimit { bytes: upkeep.item_collection_bytes, is_enforced };
        let items = Items::new(core, &throughput, collections);
        let transactions = rooms.add(Transactions::new(core, &throughput, &items));
        let streams = rooms.add(Streams::new(core, upkeep));
        let archive = rooms.add(Archive::new(core, upkeep, store, problem, metrics.archive));
        let tables = rooms.add(Tables::new(core, &streams));
        rooms.add(Expiry::new(core, &items, upkeep));
        let auto_scaler = rooms.add(AutoScaler::new(core, upkeep, options.unsupported_settings));
        let wait = options.index_wait;
        let indexes = rooms.add(Indexes::new(core, &throughput, &tables, wait, metrics.indexes));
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
            limits,
            metrics.reshape,
        ));
        let sizes = rooms.add(SizeCounter::new(core, &reshape, upkeep));
        let formats = rooms.add(Formats::new(core));
        let membership = rooms.add(Membership::new(core, &reshape, options.rack, upkeep));
        let health = rooms.add(Health::new(core, metrics.health));
        let scrubber = Scrubber::new(core, &health);
        let rollbacks = Rollbacks::new(core, &health, &scrubber);
        let encryption = rooms.add(Encryption::new(core, metrics.encryption));
        let control =
            Control::new(core, &archive, &encryption, &global, options.unsupported_settings);
        let status = rooms.add(Arc::new(Status {
            cluster: Arc::clone(core),
            archive: Arc::clone(&archive),
            indexes: Arc::clone(&indexes),
            backups: Arc::clone(&backups),
            membership: Arc::clone(&membership),
            health: Arc::clone(&health),
            scrubber: Arc::clone(&scrubber),
            rollbacks: Arc::clone(&rollbacks),
            surveyed: metrics.surveyed,
            registry: options.registry,
        }));
        Self {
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

#[derive(Default)]
struct Started(Vec<Arc<dyn Room>>);

impl Started {
    fn add<R: Room + 'static>(&mut self, room: Arc<R>) -> Arc<R> {
        self.0.push(room.clone());
        room
    }
}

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
        reach: Default::default(),
        clock: Arc::clone(&options.clock),
        clocks: Default::default(),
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
