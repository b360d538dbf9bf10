//! Invariant 1: an acknowledged write is on a quorum of disks.
//!
//! Source: ARCHITECTURE.md, "Invariants"; Ongaro, "Consensus: Bridging Theory and Practice", section 3.6.2.
//!
//! The check runs at the moment of each acknowledgement, on copies of the disks as they would be after a crash that loses
//! everything unsynced. No stronger form is true: a follower outside of the quorum may lack the entry for a long time, and the
//! leader's own disk need not be in the quorum.
//!
//! Seen failing with its bug put in: `Bug::LyingDisks`, in `scenario::disks_that_lie_are_caught`.

use std::sync::atomic::Ordering;

use stator_storage_node_replication::{NodeId, inspect_log};

use crate::counter::GROUP;
use crate::world::World;

/// Counts the disks of `voters` that hold the entry of `log_index` that the leader of `term` wrote. While one voter replaces
/// another, `voters` has both.
pub(crate) fn check(world: &World, voters: &[NodeId], term: u64, log_index: u64) {
    let holds = |disk: &stator_storage_node_replication::testing::LossyDirectory| {
        let Ok(groups) = inspect_log(&disk.durable_copy()) else {
            return false;
        };
        let last = groups.get(&GROUP).and_then(|extent| extent.last);
        // A log that ends in a later term holds all that was committed before that term began.
        last.is_some_and(|(last_term, last_index)| {
            last_term > term || (last_term == term && last_index >= log_index)
        })
    };
    let disks = voters.iter().filter(|voter| holds(&world.machines[voter].disk)).count();
    let wanted = world.members.lock().voters.len();
    // Until a group of one has its other members, one disk is all that it has.
    let is_grown = world.has_members.load(Ordering::SeqCst);
    let voters = if is_grown { wanted } else { wanted.min(world.first_members.len()) };
    let quorum = voters / 2 + 1;
    if disks < quorum {
        world.violation(format!(
            "invariant 1: entry {log_index} of term {term} was acknowledged from {disks} disks"
        ));
    }
}
