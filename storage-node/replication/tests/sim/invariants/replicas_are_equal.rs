//! Invariant 4: a follower's state equals the leader's at the same log index, byte for byte.
//!
//! Source: ARCHITECTURE.md, "Invariants"; Schneider, "Implementing fault-tolerant services using the state machine
//! approach", 1990.
//!
//! At each log index, the check compares digests of all rows that a group replicates: between all nodes, and between a node
//! before and after a crash. It cannot compare every index: nodes reach an index at different times, and entries that are
//! applied in one batch have no state in between.
//!
//! Seen failing with its bug put in: `Bug::ForgetfulEngine`, in `scenario::a_replica_that_differs_is_caught`.

use std::collections::BTreeMap;
use std::ops::Bound;

use stator_engine::{Direction, Engine, Keyspace};
use stator_storage_node_replication::NodeId;

use crate::machine::LEARNER;
use crate::world::World;

/// The digest at each log index, and the node that had it first.
#[derive(Default)]
pub(crate) struct Digests {
    by_index: BTreeMap<u64, (u64, NodeId)>,
    pub(crate) compared: u64,
    /// How many of them were the learner's.
    pub(crate) compared_of_learner: u64,
}

/// Compares one index in so many, because a digest reads all rows.
const EVERY: u64 = 3;

/// Items whose keys begin with this byte only make a snapshot large. Nobody writes them later, and comparing them takes long.
pub(crate) const BALLAST: u8 = 200;

/// The tags of the rows that each node has for itself: one marks an install, the other says whether the group lives on the node.
const OWN_TAGS: [u8; 2] = [4, 5];

/// Compares the state of `node` at `index` with what others had there.
pub(crate) fn check(world: &World, node: NodeId, index: u64, engine: &dyn Engine) {
    if index == 0 || !index.is_multiple_of(EVERY) {
        return;
    }
    let view = engine.snapshot();
    let mut hasher = xxhash_rust::xxh3::Xxh3::new();
    for keyspace in Keyspace::ALL {
        let rows = view.scan(keyspace, Bound::Unbounded, Bound::Unbounded, Direction::Forward);
        for row in rows {
            let (key, value) = row.unwrap();
            let is_own = keyspace == Keyspace::System
                && key.get(5).is_some_and(|tag| OWN_TAGS.contains(tag));
            if is_own || keyspace == Keyspace::Items && key.first() == Some(&BALLAST) {
                continue;
            }
            hasher.update(&[keyspace.code()]);
            hasher.update(&(key.len() as u64).to_be_bytes());
            hasher.update(&key);
            hasher.update(&(value.len() as u64).to_be_bytes());
            hasher.update(&value);
        }
    }
    let digest = hasher.digest();
    let mut digests = world.digests.lock();
    let (first, by) = *digests.by_index.entry(index).or_insert((digest, node));
    if by != node {
        digests.compared += 1;
        digests.compared_of_learner += u64::from(node == LEARNER || by == LEARNER);
    }
    if first != digest {
        world.violation(format!("invariant 4: nodes {by} and {node} differ at log index {index}"));
    }
}
