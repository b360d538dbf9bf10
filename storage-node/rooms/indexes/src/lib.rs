//! Carrying changes to global secondary indexes.
//!
//! 1. A change of an item appends a record for each index whose entry changes to the *outbox* of the item's partition.
//! 2. [`outbox`]: the leader of the partition's group sends the records to the partitions of the index, and removes them.
//! 3. [`delivery`]: the leader of an index partition writes the entries, each change once.
//!
//! [`backfill`] puts the items that are older than a new index into the same outboxes. `lifecycle.rs` drives it.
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
        self.cluster.run("tend indexes", &self, async |room| room.tend_indexes().await);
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
