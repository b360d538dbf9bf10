//! Carrying changes to global secondary indexes.
//!
//! # The walk of one index entry
//!
//! 1. The command that changes an item also appends records to the *outbox* of the item's
//!    partition, one for each index whose entry changes (`storage-node/table/src/changes.rs`). The
//!    answer counts the index's write units, but does not wait for the index.
//! 2. Applying the command tells the group's leader which outboxes grew (`outbox.rs`). The leader
//!    reads the records in order, and sends one batch to each affected partition of the index.
//! 3. The leader of an index partition keeps a high-water mark for each source. It skips the
//!    records that the mark covers, and writes entries and mark in one command (`delivery.rs`).
//! 4. When all index partitions have their batches, the source's leader removes the records by a
//!    command of its own group.
//!
//! After a crash the leader sends records again, and the mark deduplicates them. When too many
//! records wait, the leader refuses the table's writes with the throttling error of the index
//! (`storage-node/group/src/backlog.rs`).
//!
//! An index that is added later first becomes a reader of every partition
//! (`storage-node/rooms/tables/src/readers.rs`). Then `backfill.rs` appends the existing items to
//! the same outboxes. `lifecycle.rs` drives that.
//!
//! [`lag`] makes a read wait for changes that are still on their way.

mod backfill;
mod delivery;
mod lag;
mod lifecycle;
pub mod metrics;
pub mod outbox;

use std::sync::Arc;
use std::time::Duration;

use stator_core::Cluster;
use stator_core::room::Room;
use stator_group::LocalGroup;
use stator_replication::GroupId;
use stator_tables::Tables;
use stator_throughput::Throughput;

use self::metrics::IndexMetrics;

/// The room that delivers changes to global indexes, backfills new indexes and removes deleted ones.
pub struct Indexes {
    cluster: Arc<Cluster>,
    throughput: Arc<Throughput>,
    tables: Arc<Tables>,
    /// How long a read of a global index waits for earlier changes.
    index_wait: Duration,
    metrics: IndexMetrics,
}

impl Room for Indexes {
    fn start(self: Arc<Self>) {
        self.cluster.run("maintain indexes", &self, async |room| room.maintain_indexes().await);
    }

    fn start_group(self: Arc<Self>, local: &LocalGroup) {
        let (group, tasks) = (local.replica.id(), self.cluster.tasks.clone());
        if group != GroupId::META {
            local.tasks.spawn(
                &tasks,
                "pump outboxes",
                async move { self.pump_outboxes(group).await },
            );
        }
    }
}

impl Indexes {
    /// Creates the room. A read of a global index waits at most `index_wait` for earlier changes.
    pub fn new(
        cluster: &Arc<Cluster>,
        throughput: &Arc<Throughput>,
        tables: &Arc<Tables>,
        index_wait: Duration,
        metrics: IndexMetrics,
    ) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(cluster),
            throughput: Arc::clone(throughput),
            tables: Arc::clone(tables),
            index_wait,
            metrics,
        })
    }
}
