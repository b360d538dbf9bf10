//! The addresses of the nodes: those that the transport calls, and those that this node's flags give.

use std::collections::BTreeMap;

use stator_catalog::CatalogState;
use stator_replication::NodeId;
use stator_replication::rpc::AddressBook;

/// This node's own address, according to its flags.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OwnAddress {
    /// The explicitly advertised address.
    pub advertised: Option<String>,
    /// This node's entry in `--peers`. It may work only locally, so it is used only to replace an address in the catalog.
    pub listed: Option<String>,
}

impl OwnAddress {
    /// Returns the address to store in the catalog. `held` is the one stored now.
    pub fn wanted(&self, held: Option<&String>) -> Option<String> {
        let listed = self.listed.as_ref().filter(|_| held.is_some());
        self.advertised.as_ref().or(listed).or(held).cloned()
    }
}

/// The addresses that a node knows.
#[derive(Debug, Clone, Default)]
pub struct Addresses {
    /// The addresses that the transport calls.
    pub book: AddressBook,
    /// The entries of `--peers`, by node name.
    pub listed: BTreeMap<String, String>,
    /// This node's own address, according to its flags.
    pub own: OwnAddress,
    /// This machine's host name. The status shows it if peers report this process as a stranger.
    pub host: Option<String>,
}

impl Addresses {
    /// Updates the address book with each node's address from the catalog, or else from `--peers`. Returns the nodes that still
    /// have no address.
    pub fn follow(&self, state: &CatalogState) -> Vec<NodeId> {
        let mut lacking = Vec::new();
        for node in state.nodes.values() {
            match node.extras.address.as_ref().or_else(|| self.listed.get(&node.name)) {
                Some(address) => self.book.set(node.node_id, address.clone()),
                None if self.book.get(node.node_id).is_some() => {}
                None => lacking.push(node.node_id),
            }
        }
        lacking
    }
}
