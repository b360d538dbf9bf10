//! Reading and writing items.
//!
//! - [`mod@write`] sends a write to the leader of the item's partition, which carries it out.
//! - [`decide`] is the pure part of that: may the write happen, and what does it change? Transactions and expiry use it, too.
//! - [`known`] is what the decision asks the leader.
//! - [`read`] reads items by key, [`page`] the pages of Query and Scan.
//! - [`collections`] limits and reports the sizes of item collections.

pub(in crate::cluster) mod collections;
pub(in crate::cluster) mod decide;
pub(in crate::cluster) mod known;
pub mod page;
pub(in crate::cluster) mod read;
pub(in crate::cluster) mod write;
pub(in crate::cluster) mod write_message;

use std::sync::Arc;

use self::collections::CollectionLimit;
use crate::cluster::core::Cluster;
use crate::cluster::throughput::Throughput;

pub struct Items {
    cluster: Arc<Cluster>,
    throughput: Arc<Throughput>,
    collections: CollectionLimit,
}

impl Items {
    pub(super) fn new(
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
