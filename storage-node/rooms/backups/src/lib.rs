//! Backups, point-in-time recovery, and restores (ADR 0025).
//!
//! The catalog holds the desired state: backups, archives and jobs. The leader of the meta group does the work.
//!
//! # The walk of one CreateBackup
//!
//! 1. `storage-node/api/src/backups.rs` sends the request to the leader of the meta group. There
//!    `storage-node/database` hands it to `backup/plan.rs`, which plans a catalog row in the state
//!    `Creating`. The client gets its answer.
//! 2. `due.rs` derives work from that row, and `driver.rs` starts a task for it. A new leader does
//!    the same.
//! 3. The task is `backup.rs`. It asks the leader of each partition to upload its items
//!    (`storage-node/rooms/archive/src/partition_copy.rs`).
//! 4. `backup/assemble.rs` lists the files for `backup.json`. Once the task has read that file
//!    back, the backup is `AVAILABLE`.
//!
//! # Modules
//!
//! | file | job |
//! |---|---|
//! | [`due`], `driver` | derive the pending work from the catalog, and run it as tasks |
//! | `backup`, `table_copy` | make a backup |
//! | `schedule` | request and expire the backups of `--backup-schedule` |
//! | `archives`, `recovery` | keep the archives of tables: spans and copies |
//! | `history` | keep the cluster the only writer of its folder in the store |
//! | `check`, `warnings` | find and report missing files |
//! | `store_work` | queue requests for `history` and `check` |
//! | `removal` | delete files a day after their deletion note |
//! | `lineage` | continue an archive when partitions split and move |
//! | [`window`] | between which times a table can be restored |
//! | [`source`], `changes`, [`reading`] | find and merge the files that hold a table as of a timestamp |
//! | `versions` | list the versions of items, for `stator history` and `stator undo` |
//! | `restore`, [`load`] | fill a new table |
//! | [`delegation`] | spread the parts of a restore or import over the nodes |
//! | `comparison` | verify a restored table against its source files |
//! | `request`, `describe` | handle client requests, and describe backups |
//! | [`stop`] | complete the archive before a planned stop |
//! | `restore_cluster` | restore all tables of a lost cluster |
//! | [`origin`] | record whose folder this is, and list the folders of other clusters |
//! | `identities` | save users, roles and policies for `restore_cluster` |
//! | `stores` | whether all nodes see the same object store |
//! | `second_store` | mirror backups into another store |
//! | `retry` | when a job retries, and when it fails |

pub mod archives;
pub mod backup;
mod changes;
mod check;
mod comparison;
pub mod delegation;
pub mod describe;
pub mod driver;
pub mod due;
mod future;
pub mod history;
mod identities;
pub mod lineage;
pub mod load;
pub mod metrics;
pub mod origin;
pub mod reading;
pub mod recovery;
mod removal;
mod request;
pub mod restore;
pub mod restore_cluster;
pub mod retry;
pub mod schedule;
pub mod second_store;
pub mod source;
pub mod stop;
mod store_work;
mod stores;
mod table_copy;
mod versions;
mod warnings;
pub mod window;

use std::path::PathBuf;
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::Mutex;
use stator_archive::Archive;
use stator_catalog::message::report::StopPhase;
use stator_core::Cluster;
use stator_core::options::StoreTiming;
use stator_core::room::Room;
use stator_identities::Identities;

use self::driver::TransferJobs;
use self::metrics::BackupMetrics;
use self::schedule::BackupSchedule;
use self::second_store::state::{SecondStore, SecondStoreOptions};
use self::store_work::StoreWork;

/// The room of backups, point-in-time recovery and restores.
pub struct Backups {
    cluster: Arc<Cluster>,
    identities: Arc<Identities>,
    archive: Arc<Archive>,
    timing: StoreTiming,
    store_work: StoreWork,
    pins: table_copy::Pins,
    delegated: delegation::Delegated,
    listings: versions::Listings,
    /// This node's view of the second store, to which backups are mirrored.
    pub second: SecondStore,
    /// Days of recovery for tables that never set it.
    recovery_days: Option<u32>,
    schedule: Option<BackupSchedule>,
    /// A directory for temporary files.
    scratch: PathBuf,
    stop_phase: Mutex<StopPhase>,
    /// The room that runs exports, imports and bulk puts. The reference is weak, because that room holds this one.
    transfers: OnceLock<Weak<dyn TransferJobs>>,
    /// The metrics of backups, mirrors and transfers.
    pub metrics: BackupMetrics,
}

/// The node's settings for [`Backups`].
pub struct BackupsOptions {
    /// The intervals and delays of the work on the backup store.
    pub timing: StoreTiming,
    /// The store to which backups are mirrored, if any.
    pub second_store: SecondStoreOptions,
    /// Days of point-in-time recovery for tables that never set it. `None` leaves their recovery off.
    pub recovery_days: Option<u32>,
    /// When to back up all tables. `None` if the node has no schedule.
    pub schedule: Option<BackupSchedule>,
    /// A directory for temporary files.
    pub scratch: PathBuf,
}

impl Room for Backups {
    fn start(self: Arc<Self>) {
        self.cluster.run("maintain backups", &self, async |room| room.maintain_backups().await);
        self.cluster.run("watch backup store", &self, async |room| room.watch_backup_store().await);
        self.cluster.run("watch second store", &self, async |room| room.watch_second_store().await);
        if self.schedule.is_some() {
            self.cluster.run_as_meta_leader("schedule backups", &self, Self::follow_schedule);
        }
    }
}

impl Backups {
    /// Creates the room. Its tasks begin when the room is started.
    pub fn new(
        cluster: &Arc<Cluster>,
        identities: &Arc<Identities>,
        archive: &Arc<Archive>,
        options: BackupsOptions,
        metrics: BackupMetrics,
    ) -> Arc<Self> {
        let (mut second, keys) = (options.second_store, cluster.catalog.key_source());
        second.store = second.store.map(|opened| opened.map(|store| store.with_keys(keys)));
        Arc::new(Self {
            cluster: Arc::clone(cluster),
            identities: Arc::clone(identities),
            archive: Arc::clone(archive),
            timing: options.timing,
            store_work: StoreWork::default(),
            pins: Default::default(),
            delegated: Default::default(),
            listings: Default::default(),
            second: SecondStore::new(second),
            recovery_days: options.recovery_days,
            schedule: options.schedule,
            scratch: options.scratch,
            stop_phase: Mutex::default(),
            transfers: OnceLock::new(),
            metrics,
        })
    }
}
