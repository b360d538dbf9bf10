//! Reading and writing items.
//!
//! - `write_router` sends a write to the leader of the item's partition, and `write_many` does so
//!   for a batch. The leader carries it out ([`mod@write`]).
//!   In `write_round`, the writes that wait for one item share a log entry.
//! - [`decide`] is the pure part of that: may the write happen, and what does it change? Transactions and expiry use it, too.
//! - [`known`] is what the decision asks the leader.
//! - [`read`] reads items by key, [`page`] the pages of Query and Scan.
//! - [`collections`] limits and reports the sizes of item collections.
//!
//! # The walk of one GetItem
//!
//! 1. The node that the client asked answers an eventually consistent read, if it has a replica of
//!    the item's partition that is not behind (`read.rs`, ADR 0093).
//! 2. For a strongly consistent read, that replica first confirms the group's leader. It asks its
//!    peers for their votes, and the reads of all groups share that request
//!    (`storage-node/replication/src/group/confirm.rs`, ADR 0044).
//! 3. With `--read-leases`, a leader skips that request while it holds a lease: a majority answered
//!    it within the last half second, and does not yet vote for another node
//!    (`storage-node/replication/src/read_lease.rs`, ADR 0027).
//! 4. The replica waits until it has applied the leader's read index, and reads its own engine.
//! 5. A node that lags, or has no replica, forwards the read to the leader, as it does a write
//!    (`storage-node/core/src/routing`).
//!
//! `ARCHITECTURE.md` has the walk of one PutItem.

pub mod collections;
pub mod decide;
mod known;
pub mod page;
mod read;
pub mod write;
mod write_many;
pub mod write_message;
mod write_round;
mod write_router;

use std::sync::{Arc, Weak};

use stator_core::Cluster;
use stator_throughput::Throughput;

use self::collections::CollectionLimit;

/// The room that reads and writes single items, and reads the pages of Query and Scan.
pub struct Items {
    cluster: Arc<Cluster>,
    throughput: Arc<Throughput>,
    collections: CollectionLimit,
    /// For writes that another task evaluates.
    this: Weak<Self>,
}

impl Items {
    /// Creates the room. `collections` limits the item collections of tables with local indexes.
    pub fn new(
        cluster: &Arc<Cluster>,
        throughput: &Arc<Throughput>,
        collections: CollectionLimit,
    ) -> Arc<Self> {
        Arc::new_cyclic(|this| Self {
            cluster: Arc::clone(cluster),
            throughput: Arc::clone(throughput),
            collections,
            this: Weak::clone(this),
        })
    }
}
