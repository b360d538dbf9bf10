//! The archive: a change-log reader that uploads table changes to the object store, for backups and
//! recovery (ADR 0025).
//!
//! # The walk of one change to the backup store
//!
//! A table is archived while it has point-in-time recovery, or while a backup of it begins
//! (`TableRow::set_archive`). The archive is then a reader of its partitions: the command that
//! changes an item also appends a `ChangeRecord` to the partition's change log
//! (`storage-node/table/src/changes.rs`). The leader of each group runs one task (`recorder.rs`),
//! which starts a round every few seconds (`round.rs`):
//!
//! 1. It begins to close a timestamp (`storage-node/group/src/close.rs`). It waits for the writes
//!    that are being evaluated, and stays below the oldest lock of a transaction. Every change at
//!    or below that timestamp is in the change logs, or never comes.
//! 2. It gets a permit, which shows that the cluster is the only writer of its folder
//!    (`permit.rs`). It uploads the records of each partition as files.
//! 3. It removes them from the change logs, by commands of the group. The last one closes the timestamp, and says that all changes up to
//!    there are in the store.
//! 4. It records the same in the group's file in the store, for recovery without the cluster. A
//!    deposed leader may overwrite a newer file with an older one. The older file is still true,
//!    because stored changes stay in the store.
//!
//! No later leader writes at or below a closed timestamp. So once every group has closed a moment,
//! a restore to it needs only a copy of the items and the changes up to there.
//!
//! Since format level 3 a group without changes takes only the first step, unless another group has written or somebody asks. So an
//! idle cluster sends no requests to the store.
//!
//! After a crash, or on another leader, a round restarts with what is left in the change logs. A change may then be in two files,
//! which does not matter. A leader that was deposed can still put files, with committed changes, but remove nothing.
//!
//! While the store is unavailable, records wait on disk, and a full disk refuses writes. With `--archive-drop-changes` they wait only
//! up to a limit. Beyond it the leader drops those of the largest partitions ([`overflow`]) and notes the *gap*: the timestamp up to
//! which the partition's changes are in the store. The table's *span* ends there. The archive heals when the table begins another span.
//! A table that has lost its customer key gets a gap too, if a record or a lock waits for that key (`stranded.rs`).
//!
//! Before a planned stop takes the majority from a group, the cluster pauses its writes and uploads
//! what waits (`stop.rs`, and `storage-node/rooms/backups/src/stop.rs`).
//!
//! [`progress`] reports archive progress to other rooms. [`partition_copy`] and [`copier`] copy the items of
//! a partition.

mod clock;
mod copier;
mod keys;
pub mod metrics;
mod overflow;
mod partition_copy;
mod permit;
mod progress;
mod quiet;
mod read;
mod recorder;
mod round;
mod rows;
mod running_copies;
mod stop;
pub mod store_state;
mod stranded;
mod uploads;

pub use self::quiet::give_way;

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use stator_backup_files::BackupStore;
use stator_core::Cluster;
use stator_core::options::Upkeep;
use stator_core::room::Room;
use stator_group::LocalGroup;
use stator_replication::GroupId;
use stator_table::keys::StorageId;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use self::metrics::ArchiveMetrics;
pub use self::partition_copy::{CopyPartition, CopyProgress, PartitionCopy};
pub use self::progress::TableArchived;
use self::running_copies::RunningCopies;
use self::store_state::StoreState;
use self::uploads::Waiting;

/// Files of changes that a node makes at the same time. Each takes a few MiB of memory.
const FILES_AT_ONCE: usize = 8;

/// The room that uploads the changes and items of partitions, and through which other rooms reach the backup store.
pub struct Archive {
    cluster: Arc<Cluster>,
    upkeep: Upkeep,
    /// `None` if the node has no usable store.
    store: Option<BackupStore>,
    /// Whether the store is usable, as this node knows it.
    pub store_state: StoreState,
    /// The upload backlog of each group that this node leads.
    waiting: Mutex<BTreeMap<GroupId, Waiting>>,
    /// Since when this node has lacked the data keys of tables whose changes wait.
    keyless_since: Mutex<BTreeMap<StorageId, Instant>>,
    /// A permit for each file of changes in memory.
    files: Semaphore,
    /// The copies of partitions that this node makes as their leader.
    pub copies: RunningCopies,
    /// The metrics of the upload backlog and of the store.
    pub metrics: ArchiveMetrics,
    /// For tasks that outlive their request.
    this: Weak<Self>,
    /// Set by tests: the store cannot be reached.
    #[cfg(any(test, feature = "testing"))]
    pub is_cut_off: std::sync::atomic::AtomicBool,
}

impl Room for Archive {
    fn start_group(self: Arc<Self>, local: &LocalGroup) {
        let (group, tasks) = (local.replica.id(), self.cluster.tasks.clone());
        if group != GroupId::META {
            local
                .tasks
                .spawn(&tasks, "archive changes", async move { self.archive_changes(group).await });
        }
    }

    fn group_stopped(&self, group: GroupId) {
        self.not_led(group, self.cluster.now_millis());
    }
}

impl Archive {
    /// Creates the room. `store_problem` is why the node cannot use the store that it was given.
    pub fn new(
        cluster: &Arc<Cluster>,
        upkeep: Upkeep,
        store: Option<BackupStore>,
        store_problem: Option<String>,
        metrics: ArchiveMetrics,
    ) -> Arc<Self> {
        let store_state = StoreState::new(store.is_some(), store_problem);
        Arc::new_cyclic(|this| Self {
            cluster: Arc::clone(cluster),
            upkeep,
            store: store.map(|store| store.with_keys(cluster.catalog.key_source())),
            store_state,
            keyless_since: Mutex::default(),
            waiting: Mutex::default(),
            files: Semaphore::new(FILES_AT_ONCE),
            copies: RunningCopies::default(),
            metrics,
            this: Weak::clone(this),
            #[cfg(any(test, feature = "testing"))]
            is_cut_off: false.into(),
        })
    }
}
