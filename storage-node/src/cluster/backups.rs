//! Backups, recovery to past seconds, and restores (ADR 0025).
//!
//! The catalog says what there shall be: a backup, an archive of a table's changes, a job. The leader of the meta group makes it so.
//!
//! | file | job |
//! |---|---|
//! | [`due`], `driver` | what there is to do by the catalog, and one task for each piece of it |
//! | `backup`, `held`, `copying`, [`assemble`] | make a backup |
//! | `archives`, `recovery` | keep the archives of tables: spans and copies |
//! | `history` | keep the cluster the only writer of its folder in the store |
//! | `check`, `warnings` | find the files that a restore would miss, and tell people |
//! | `removal` | delete files, a day after a note |
//! | `lineage` | how an archive goes on when partitions split and move |
//! | [`window`] | between which times a table can be restored |
//! | [`source`], `changes`, [`reading`] | find and merge the files that make a table at a moment |
//! | `restore`, [`load`] | fill a new table |
//! | `comparison` | whether a restored table has what its files have |
//! | `request` | what clients ask for |
//! | `disaster` | all tables of a cluster that is gone |
//! | `stores` | whether all nodes see the same object store |
//! | `second_store` | copies of backups in another store |
//! | `transfers` | exports, imports and bulk puts |
//! | [`patience`] | when a job tries again, and when it gives up |

mod describe;
pub(in crate::cluster) mod load;
pub(super) mod metrics;
pub(in crate::cluster) mod reading;
mod restore_cluster;
mod retry;
pub(in crate::cluster) mod source;
mod store_work;

mod archives;
mod backup;
mod changes;
mod check;
mod comparison;
mod copying;
mod driver;
mod due;
mod history;
mod lineage;
mod recovery;
mod removal;
mod request;
mod restore;
pub(super) mod second_store;
mod stores;
mod transfers;
mod warnings;
mod window;

use std::path::PathBuf;
use std::sync::Arc;

use self::metrics::BackupMetrics;
use self::second_store::state::{SecondStore, SecondStoreOptions};
use self::store_work::StoreWork;
use crate::cluster::archive::Archive;
use crate::cluster::core::Cluster;
use crate::cluster::core::room::Room;
use crate::cluster::items::Items;
use crate::cluster::options::StoreTiming;

pub struct Backups {
    cluster: Arc<Cluster>,
    items: Arc<Items>,
    archive: Arc<Archive>,
    timing: StoreTiming,
    store_work: StoreWork,
    second: SecondStore,
    /// Days of recovery for tables that never set it.
    recovery_days: Option<u32>,
    /// A directory for temporary files.
    scratch: PathBuf,
    metrics: BackupMetrics,
}

pub(super) struct BackupsOptions {
    pub(super) timing: StoreTiming,
    pub(super) second_store: SecondStoreOptions,
    pub(super) recovery_days: Option<u32>,
    pub(super) scratch: PathBuf,
}

impl Room for Backups {
    fn start(self: Arc<Self>) {
        self.cluster.run("tend backups", &self, async |room| room.tend_backups().await);
        self.cluster.run("watch backup store", &self, async |room| room.watch_backup_store().await);
        self.cluster.run("watch second store", &self, async |room| room.watch_second_store().await);
    }
}

impl Backups {
    pub(super) fn new(
        cluster: &Arc<Cluster>,
        items: &Arc<Items>,
        archive: &Arc<Archive>,
        options: BackupsOptions,
        metrics: BackupMetrics,
    ) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(cluster),
            items: Arc::clone(items),
            archive: Arc::clone(archive),
            timing: options.timing,
            store_work: StoreWork::default(),
            second: SecondStore::new(options.second_store),
            recovery_days: options.recovery_days,
            scratch: options.scratch,
            metrics,
        })
    }
}

#[cfg(test)]
pub(super) mod tests;
