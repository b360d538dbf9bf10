//! Searches vector indexes (ADR 0059). The room `indexes` writes their entries, as it does for global indexes.
//!
//! 1. `search` checks a request against its index.
//! 2. `routed` asks a replica of each partition, and merges the answers.
//! 3. `scan` is that replica's work. It estimates all scores from one-bit `codes`, and computes the promising ones by `distance`.
//!
//! The codes exist only in memory. A `segment` has those of one key range and follows its writes, and the `cache` bounds their size.

mod cache;
mod codes;
mod distance;
mod metrics;
mod routed;
mod scan;
mod search;
mod segment;
#[cfg(test)]
mod tests;
mod turns;

use std::sync::Arc;

use stator_core::Cluster;
use stator_core::room::Room;
use stator_replication::GroupId;
use stator_throughput::Throughput;

use self::cache::Cache;
pub use self::metrics::VectorMetrics;
pub use self::routed::SEARCH_TIMEOUT;
pub use self::search::Search;
use self::turns::Turns;

/// The room that answers SearchVectors.
pub struct Vectors {
    cluster: Arc<Cluster>,
    throughput: Arc<Throughput>,
    cache: Arc<Cache>,
    turns: Turns,
}

impl Vectors {
    /// Creates the room. Its codes take at most about `cache_bytes` of memory.
    pub fn new(
        cluster: &Arc<Cluster>,
        throughput: &Arc<Throughput>,
        cache_bytes: usize,
        metrics: VectorMetrics,
    ) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(cluster),
            throughput: Arc::clone(throughput),
            cache: Arc::new(Cache::new(cache_bytes, metrics)),
            turns: Turns::new(std::thread::available_parallelism().map_or(1, usize::from)),
        })
    }
}

impl Room for Vectors {
    fn group_stopped(&self, group: GroupId) {
        self.cache.retain(|_, route| route.group_id != group);
    }

    /// Drops the codes of partitions that have ended, and of tables whose key was revoked.
    fn catalog_changed(&self) {
        let state = self.cluster.catalog.current();
        self.cache.retain(|table, route| {
            state.tables.get(table).is_some_and(|table| {
                table.partition_at(route).is_some()
                    && state.check_accessible(table.storage_id()).is_ok()
            })
        });
    }
}
