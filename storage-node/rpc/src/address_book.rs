//! The addresses of nodes by their ids. Raft's membership knows ids only.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::RwLock;

use super::NodeId;

/// The ids that [`AddressBook::contact`] gives out. No node has one of them.
const CONTACTS: Range<u64> = (1 << 62)..(1 << 63);
/// The limit of contact ids. It exceeds the number of addresses that a node tries at once.
const CONTACTS_MAX: usize = 256;

/// The addresses of nodes as `host:port`. Clones share the entries. Each connect resolves the name again, so that a pod
/// that has moved is found under its old name.
#[derive(Clone, Debug, Default)]
pub struct AddressBook {
    addresses: Arc<RwLock<BTreeMap<NodeId, Entry>>>,
    cluster: Arc<OnceLock<u128>>,
    has_streams: Arc<AtomicBool>,
}

#[derive(Debug)]
struct Entry {
    /// The address according to the catalog or the flags.
    registered: Arc<str>,
    /// The address at which the node was found, which overrides `registered`.
    found: Option<Arc<str>>,
}

impl Entry {
    fn address(&self) -> &Arc<str> {
        self.found.as_ref().unwrap_or(&self.registered)
    }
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

    /// Registers the address of a node. A changed address also clears the override of [`Self::note_found`].
    pub fn set(&self, node: NodeId, address: impl Into<String>) {
        let (registered, mut addresses) = (Arc::from(address.into()), self.addresses.write());
        if addresses.get(&node).is_none_or(|entry| entry.registered != registered) {
            addresses.insert(node, Entry { registered, found: None });
        }
    }

    /// Overrides the address of `node`, until a different address is registered for it.
    pub fn note_found(&self, node: NodeId, address: &str) {
        let new = || Entry { registered: address.into(), found: None };
        self.addresses.write().entry(node).or_insert_with(new).found = Some(address.into());
    }

    /// Returns the address at which `node` is called. `None` if the book has none.
    #[must_use]
    pub fn get(&self, node: NodeId) -> Option<String> {
        self.shared(node).map(|address| address.to_string())
    }

    /// Returns the same address as [`Self::get`], without an allocation.
    pub(super) fn shared(&self, node: NodeId) -> Option<Arc<str>> {
        self.addresses.read().get(&node).map(Entry::address).cloned()
    }

    /// Returns the address of `node` that [`Self::set`] has registered.
    #[must_use]
    pub fn registered(&self, node: NodeId) -> Option<String> {
        self.addresses.read().get(&node).map(|entry| entry.registered.to_string())
    }

    /// Returns a placeholder id for calls of [`super::Service::Bootstrap`] to the unknown process at `address`.
    #[must_use]
    pub fn contact(&self, address: &str) -> NodeId {
        let mut addresses = self.addresses.write();
        let contacts = || addresses.range(NodeId(CONTACTS.start)..NodeId(CONTACTS.end));
        if let Some((known, _)) = contacts().find(|(_, entry)| *entry.registered == *address) {
            return *known;
        }
        let next = contacts().next_back().map_or(CONTACTS.start, |(last, _)| last.0 + 1);
        let oldest = contacts().next().map(|(oldest, _)| *oldest);
        if let Some(oldest) = oldest.filter(|_| contacts().count() >= CONTACTS_MAX) {
            addresses.remove(&oldest);
        }
        addresses.insert(NodeId(next), Entry { registered: address.into(), found: None });
        NodeId(next)
    }

    /// All entries, by id.
    #[must_use]
    pub fn all(&self) -> Vec<(NodeId, String)> {
        self.addresses
            .read()
            .iter()
            .map(|(node, entry)| (*node, entry.address().to_string()))
            .collect()
    }
}
