//! Which node to ask about a group that has no replica on this node.
//!
//! A router remembers which node led the group last, and which nodes did not answer. A wrong guess costs one attempt.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use stator_replication::{GroupId, NodeId};
use tokio::time::Instant;

use crate::addresses::Addresses;
use crate::routing::stamps::Stamps;
use crate::strangers::Strangers;

/// What a router has learned from its calls: who leads each group, which nodes do not answer, and
/// what their clocks read.
pub struct Reach {
    /// The addresses of the nodes, from the catalog and from the flags.
    pub addresses: Addresses,
    /// The processes that use a member's name but do not answer at its address.
    pub strangers: Strangers,
    /// Stamps the requests to other nodes, and checks the stamps of theirs.
    pub stamps: Stamps,
    /// The last node that answered as the leader of a group.
    leaders: Mutex<BTreeMap<GroupId, NodeId>>,
    /// Nodes that did not answer the last call, and since when they have answered none.
    silent: Mutex<BTreeMap<NodeId, Instant>>,
    /// Number of the next read that any replica may answer.
    turn: AtomicUsize,
}

impl Reach {
    /// Returns the initial state, before any call.
    pub fn new(addresses: Addresses, stamps: Stamps) -> Self {
        Self {
            addresses,
            strangers: Strangers::default(),
            stamps,
            leaders: Mutex::default(),
            silent: Mutex::default(),
            turn: AtomicUsize::default(),
        }
    }

    /// Notes whether `node` answered a call. A refusal is an answer, too.
    pub(crate) fn note(&self, node: NodeId, has_answered: bool) {
        let mut silent = self.silent.lock();
        if has_answered {
            silent.remove(&node);
        } else {
            silent.entry(node).or_insert_with(Instant::now);
        }
    }

    /// Whether `node` failed to answer the last call.
    pub fn is_silent(&self, node: NodeId) -> bool {
        self.silent.lock().contains_key(&node)
    }

    /// The nodes that have answered no call for `limit` or longer.
    pub fn silent_for(&self, limit: Duration) -> BTreeSet<NodeId> {
        let silent = self.silent.lock();
        silent.iter().filter(|(_, since)| since.elapsed() >= limit).map(|(node, _)| *node).collect()
    }

    /// Notes who leads `group`. `None` if the last known leader does not lead any more.
    pub(crate) fn note_leader(&self, group: GroupId, leader: Option<NodeId>) {
        let mut leaders = self.leaders.lock();
        match leader {
            Some(leader) => leaders.insert(group, leader),
            None => leaders.remove(&group),
        };
    }

    /// The node to ask after `tried` attempts: first the last known leader, then the voters in turn. Reads that any replica may
    /// answer are spread over all voters.
    pub(crate) fn whom(
        &self,
        group: GroupId,
        voters: &[NodeId],
        any_replica: bool,
        tried: usize,
    ) -> Option<NodeId> {
        let silent: BTreeSet<NodeId> = self.silent.lock().keys().copied().collect();
        let first = if any_replica {
            self.turn.fetch_add(1, Ordering::Relaxed)
        } else {
            let leader = self.leaders.lock().get(&group).copied();
            if let Some(leader) = leader.filter(|leader| tried == 0 && !silent.contains(leader)) {
                return Some(leader);
            }
            0
        };
        next_of(voters, &silent, first.wrapping_add(tried))
    }
}

/// The next voter among those that answer, or among all if none does.
fn next_of(voters: &[NodeId], silent: &BTreeSet<NodeId>, turn: usize) -> Option<NodeId> {
    let all = || voters.iter().copied();
    let heard: Vec<NodeId> = all().filter(|voter| !silent.contains(voter)).collect();
    let of: Vec<NodeId> = if heard.is_empty() { all().collect() } else { heard };
    of.get(turn % of.len().max(1)).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    const GROUP: GroupId = GroupId(3);
    const VOTERS: &[NodeId] = &[NodeId(4), NodeId(5), NodeId(6)];

    #[test]
    fn a_known_leader_is_asked_first_until_it_falls_silent() {
        let reach = Reach::new(Addresses::default(), Stamps::new(1));
        let first = || reach.whom(GROUP, VOTERS, false, 0);
        assert_eq!(first(), Some(NodeId(4)), "the preferred leader");
        reach.note_leader(GROUP, Some(NodeId(6)));
        assert_eq!(first(), Some(NodeId(6)));
        reach.note(NodeId(6), false);
        assert_eq!(first(), Some(NodeId(4)));
        reach.note(NodeId(6), true);
        assert_eq!(first(), Some(NodeId(6)));
        reach.note_leader(GROUP, None);
        assert_eq!(first(), Some(NodeId(4)));
    }

    #[test]
    fn every_voter_has_its_turn_and_silent_ones_only_when_all_are() {
        let reach = Reach::new(Addresses::default(), Stamps::new(1));
        let asked = |tried| reach.whom(GROUP, VOTERS, false, tried).map(|node| node.0);
        assert_eq!([asked(1), asked(2), asked(3)], [Some(5), Some(6), Some(4)]);
        reach.note(NodeId(5), false);
        assert_eq!([asked(0), asked(1), asked(2)], [Some(4), Some(6), Some(4)]);
        reach.note(NodeId(4), false);
        reach.note(NodeId(6), false);
        assert_eq!([asked(0), asked(1), asked(2)], [Some(4), Some(5), Some(6)]);
        assert_eq!(reach.whom(GROUP, &[], false, 0), None);
    }

    #[test]
    fn reads_of_any_replica_are_spread() {
        let reach = Reach::new(Addresses::default(), Stamps::new(1));
        reach.note_leader(GROUP, Some(NodeId(4)));
        let asked: BTreeSet<_> = (0..3).map(|_| reach.whom(GROUP, VOTERS, true, 0)).collect();
        assert_eq!(asked.len(), 3);
    }
}
