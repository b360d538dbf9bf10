//! Reading and writing items.
//!
//! - [`mod@write`] sends a write to the leader of the item's partition, which carries it out. `write_many` does so for a batch.
//! - [`decide`] is the pure part of that: may the write happen, and what does it change? Transactions and expiry use it, too.
//! - [`known`] is what the decision asks the leader.
//! - [`read`] reads items by key, [`page`] the pages of Query and Scan.
//! - [`collections`] limits and reports the sizes of item collections.

pub mod collections;
pub mod decide;
mod known;
pub mod page;
mod read;
pub mod write;
mod write_many;
pub mod write_message;

use std::sync::Arc;

use stator_core::Cluster;
use stator_throughput::Throughput;

use self::collections::CollectionLimit;

/// The room that reads and writes single items, and reads the pages of Query and Scan.
pub struct Items {
    cluster: Arc<Cluster>,
    throughput: Arc<Throughput>,
    collections: CollectionLimit,
}

impl Items {
    /// Creates the room. `collections` limits the item collections of tables with local indexes.
    pub fn new(
        cluster: &Arc<Cluster>,
        throughput: &Arc<Throughput>,
        collections: CollectionLimit,
    ) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(cluster),
            throughput: Arc::clone(throughput),
            collections,
        })
    }
}
