//! The addresses of nodes by their ids. Raft's membership knows ids only.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::RwLock;

use super::NodeId;

/// The addresses of nodes as `host:port`. Clones share the entries. Each connect resolves the name again, so that a pod
/// that has moved is found under its old name.
#[derive(Clone, Debug, Default)]
pub struct AddressBook {
    addresses: Arc<RwLock<BTreeMap<NodeId, String>>>,
    cluster: Arc<OnceLock<u128>>,
    has_streams: Arc<AtomicBool>,
}

impl AddressBook {
    /// Creates an empty address book.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Notes the cluster whose nodes these are. It never changes.
    pub fn set_cluster(&self, cluster: u128) {
        let _first = self.cluster.set(cluster);
    }

    /// The cluster whose nodes these are, once it is known.
    #[must_use]
    pub fn cluster(&self) -> Option<u128> {
        self.cluster.get().copied()
    }

    /// Notes that all nodes accept streams, as they do from format level 3 on.
    pub fn enable_streams(&self) {
        self.has_streams.store(true, Ordering::Relaxed);
    }

    pub(super) fn has_streams(&self) -> bool {
        self.has_streams.load(Ordering::Relaxed)
    }

    /// Adds or replaces the address of a node.
    pub fn set(&self, node: NodeId, address: impl Into<String>) {
        self.addresses.write().insert(node, address.into());
    }

    /// Returns the address of `node`. `None` if the book has none.
    #[must_use]
    pub fn get(&self, node: NodeId) -> Option<String> {
        self.addresses.read().get(&node).cloned()
    }

    /// All entries, by id.
    #[must_use]
    pub fn all(&self) -> Vec<(NodeId, String)> {
        self.addresses.read().iter().map(|(node, address)| (*node, address.clone())).collect()
    }
}
