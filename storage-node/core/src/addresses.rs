//! Where this node reaches the others, and where its flags say that they are.

use std::collections::BTreeMap;

use stator_catalog::CatalogState;
use stator_replication::NodeId;
use stator_replication::rpc::AddressBook;

/// What a node's flags say about where others reach it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OwnAddress {
    /// The explicitly advertised address.
    pub advertised: Option<String>,
    /// Its own entry in `--peers`. It may be one that only this machine can use, so it counts only for a node that has joined with it.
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
    /// The name of this machine, by which a status names a stranger.
    pub host: Option<String>,
}

impl Addresses {
    /// Enters each node of the catalog into the book, with its address from there or else from `--peers`. Returns the nodes that
    /// the book still lacks.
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
