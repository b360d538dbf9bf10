//! What a node knows about the versions of all volumes, and what it concludes from a peer's knowledge. Pure.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use stator_replication::{NodeId, TermAndIndex};

use super::lineage::Lineage;

/// Node ids are never reused, so the lineages of former nodes must eventually be evicted.
const LINEAGES_MAX: usize = 512;

/// The contents of the file `lineage`, in JSON.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Record {
    /// The versions of volumes that this node knows, and the last choice.
    pub knowledge: Knowledge,
    /// Why the node stays out. Only a refill or a choice ends that.
    pub verdict: Option<Verdict>,
    /// The volume is a clone, and the node has not heard from enough peers since.
    pub is_unconfirmed: bool,
    /// The id of the choice for which the node has stopped.
    pub paused_for: Option<u64>,
    /// The next start removes the engine and the log.
    pub must_discard: bool,
    /// The node has adopted a choice, which takes effect at its next start.
    #[serde(skip)]
    pub must_restart: bool,
}

/// What nodes tell each other.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Knowledge {
    /// The node that has this knowledge.
    pub node_id: NodeId,
    /// The latest known version of each volume since `choice`, by node id. Each was synced on its volume before anybody heard of it.
    pub lineages: BTreeMap<NodeId, Lineage>,
    pub(crate) choice: Choice,
}

/// The state from which `choose-state` has continued the cluster. The default stands for no choice.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Choice {
    /// Counts the choices from 1.
    pub(crate) number: u64,
    /// Random.
    pub(crate) id: u64,
    /// All nodes that anybody knew of. Those that are neither kept nor discarded have missed the choice.
    pub(crate) known: BTreeSet<NodeId>,
    pub(crate) kept: BTreeSet<NodeId>,
    pub(crate) discarded: BTreeSet<NodeId>,
    /// By group: the end of its newest kept log, which a candidate has to reach.
    pub(crate) floors: BTreeMap<u32, TermAndIndex>,
}

/// Why a node stays out of Raft, and when it found that out.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Verdict {
    pub(crate) cause: Cause,
    /// Milliseconds since 1970.
    pub(crate) found_at_millis: u64,
}

/// What shows that a volume is not current. Numbers are node ids, except for `group`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Cause {
    /// `witness` knows a later state of this volume.
    RolledBack { witness: NodeId },
    /// The cluster has continued from a state that was chosen without this volume.
    MissedChoice,
    /// This node and `peer` know different continuations of one state of the volume of `node`.
    Forked { node: NodeId, peer: NodeId },
    /// `leader` lacks entries of `group` that this node knows to be committed.
    Diverged { group: u32, leader: NodeId },
}

impl Cause {
    /// Whether the volume has nothing that the others lack, provided that they are healthy.
    pub(crate) fn allows_refill(self) -> bool {
        matches!(self, Self::RolledBack { .. } | Self::MissedChoice)
    }
}

impl Choice {
    /// Returns the key that orders choices. The later choice has the greater one.
    pub(crate) fn rank(&self) -> (u64, u64) {
        (self.number, self.id)
    }
}

impl Knowledge {
    /// Returns a node whose lineage has forked between `self` and `other`.
    pub(crate) fn fork_with(&self, other: &Self) -> Option<NodeId> {
        let is_forked = |(node, ours): &(&NodeId, &Lineage)| {
            other.lineages.get(node).is_some_and(|theirs| ours.compare(theirs).is_none())
        };
        self.lineages.iter().find(is_forked).map(|(node, _)| *node)
    }

    /// Whether the volume of `peer` counts as current: nothing known here shows that it is outdated or has another history.
    pub(crate) fn takes_for_current(&self, peer: &Self) -> bool {
        match peer.choice.rank().cmp(&self.choice.rank()) {
            Ordering::Equal => {
                self.fork_with(peer).is_none() && !self.is_ahead_of(peer, peer.node_id)
            }
            order => order == Ordering::Greater,
        }
    }

    /// Whether this has a later state of the volume of `node` than `other`.
    pub fn is_ahead_of(&self, other: &Self, node: NodeId) -> bool {
        let none = Lineage::default();
        let [ours, theirs] = [self, other].map(|side| side.lineages.get(&node).unwrap_or(&none));
        ours.compare(theirs) == Some(Ordering::Greater)
    }
}

impl Record {
    pub(crate) fn new(node_id: NodeId) -> Self {
        Self { knowledge: Knowledge { node_id, ..Knowledge::default() }, ..Self::default() }
    }

    pub(crate) fn stays_out(&self) -> bool {
        self.verdict.is_some() || self.paused_for.is_some() || self.must_restart
    }

    /// Records why the node must stay out. A missed choice overrides all other causes. A fork or
    /// divergence overrides a rollback, because it forbids a refill. Otherwise the first cause
    /// stays.
    pub(crate) fn convict(&mut self, cause: Cause, now_millis: u64) {
        let weight = |cause| match cause {
            Cause::RolledBack { .. } => 0,
            Cause::Forked { .. } | Cause::Diverged { .. } => 1,
            Cause::MissedChoice => 2,
        };
        let is_worse = |known: &Verdict| weight(cause) > weight(known.cause);
        if !self.must_restart && self.verdict.as_ref().is_none_or(is_worse) {
            self.verdict = Some(Verdict { cause, found_at_millis: now_millis });
        }
    }

    /// Learns from a peer. Returns whether the peer's volume is current, as far as this node knows.
    pub(crate) fn meet(&mut self, peer: &Knowledge, now_millis: u64) -> bool {
        let me = self.knowledge.node_id;
        match peer.choice.rank().cmp(&self.knowledge.choice.rank()) {
            Ordering::Less => return false,
            Ordering::Greater if !self.adopt(&peer.choice) => {
                self.paused_for = None;
                self.convict(Cause::MissedChoice, now_millis);
                return false;
            }
            Ordering::Greater | Ordering::Equal => {}
        }
        // Neither side learns from the other, so that a choice can tell them apart.
        if let Some(node) = self.knowledge.fork_with(peer) {
            self.convict(Cause::Forked { node, peer: peer.node_id }, now_millis);
            return false;
        }
        if peer.is_ahead_of(&self.knowledge, me) {
            self.convict(Cause::RolledBack { witness: peer.node_id }, now_millis);
        }
        for (node, lineage) in peer.lineages.iter().filter(|(node, _)| **node != me) {
            if peer.is_ahead_of(&self.knowledge, *node) {
                self.knowledge.lineages.insert(*node, lineage.clone());
            }
        }
        let lineages = &mut self.knowledge.lineages;
        while lineages.len() > LINEAGES_MAX
            && let Some(oldest) = lineages.keys().copied().find(|node| *node != me)
        {
            lineages.remove(&oldest);
        }
        !self.knowledge.is_ahead_of(peer, peer.node_id)
    }

    /// Follows a later choice, unless it was made without this state of the volume.
    pub(crate) fn adopt(&mut self, choice: &Choice) -> bool {
        let me = self.knowledge.node_id;
        if choice.known.contains(&me) {
            let is_discarded = choice.discarded.contains(&me);
            if self.paused_for != Some(choice.id) || !(is_discarded || choice.kept.contains(&me)) {
                return false;
            }
            let knowledge = std::mem::take(&mut self.knowledge);
            *self = Self {
                knowledge,
                must_discard: is_discarded,
                must_restart: true,
                ..Self::default()
            };
        }
        self.knowledge.lineages.retain(|node, _| *node == me);
        self.knowledge.choice = choice.clone();
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The record of `node`, which knows these runs of the volume of node 3.
    fn knows(node: u64, runs: &[u64]) -> Record {
        let mut record = Record::new(NodeId(node));
        record.knowledge.lineages.insert(NodeId(3), Lineage::of(runs));
        record
    }

    fn cause(record: &Record) -> Option<Cause> {
        record.verdict.as_ref().map(|verdict| verdict.cause)
    }

    #[test]
    fn any_peer_that_has_heard_of_a_later_state_convicts_a_volume() {
        let (mut follower, mut old) = (knows(2, &[1]), knows(3, &[1]));
        assert!(follower.meet(&old.knowledge, 0) && old.meet(&follower.knowledge, 0));
        assert_eq!(cause(&old), None);
        assert!(follower.meet(&knows(1, &[1, 1]).knowledge, 0));
        assert!(!follower.meet(&old.knowledge, 0) && old.meet(&follower.knowledge, 0));
        assert_eq!(cause(&old), Some(Cause::RolledBack { witness: NodeId(2) }));
        assert_eq!((cause(&follower), old.knowledge), (None, knows(3, &[1]).knowledge));
    }

    #[test]
    fn a_fork_stops_both_sides_and_forbids_a_refill() {
        let (mut one, mut other) = (knows(1, &[1, 1, 1]), knows(2, &[1, 2]));
        one.convict(Cause::RolledBack { witness: NodeId(4) }, 0);
        assert!(!one.meet(&other.knowledge, 0) && !other.meet(&one.knowledge, 0));
        one.convict(Cause::RolledBack { witness: NodeId(4) }, 0);
        assert_eq!(cause(&one), Some(Cause::Forked { node: NodeId(3), peer: NodeId(2) }));
        assert!(other.stays_out() && other.knowledge == knows(2, &[1, 2]).knowledge);
    }

    #[test]
    fn only_a_node_that_has_paused_for_a_choice_or_is_newer_adopts_it() {
        let (known, kept, discarded) =
            ([1, 2, 3, 4].map(NodeId).into(), [1, 3].map(NodeId).into(), [NodeId(2)].into());
        let choice = Choice { number: 1, id: 7, known, kept, discarded, floors: BTreeMap::new() };
        let peer = Knowledge { node_id: NodeId(1), choice, ..Knowledge::default() };
        let after = |node, paused_for| {
            let mut record = Record { paused_for, ..knows(node, &[1]) };
            record.meet(&peer, 0);
            (cause(&record), record.must_restart, record.must_discard)
        };
        assert_eq!(after(3, Some(7)), (None, true, false));
        assert_eq!(after(2, Some(7)), (None, true, true));
        assert_eq!(after(5, None), (None, false, false), "it has joined since");
        let missed = (Some(Cause::MissedChoice), false, false);
        assert_eq!(after(3, None), missed, "it is back at a state before the choice");
        assert_eq!(after(4, Some(7)), missed, "its answer came too late");
    }

    #[test]
    fn the_file_of_this_release_stays_readable() {
        let json = r#"{"knowledge":{"nodeId":3,"lineages":{"3":{"generation":2,"runs":[[1,9]]}},"choice":{"number":1,"id":7,
            "known":[3],"kept":[3],"discarded":[],"floors":{"0":[2,5]}}},"verdict":{"cause":{"rolledBack":{"witness":2}},
            "foundAtMillis":1},"isUnconfirmed":true,"pausedFor":8,"mustDiscard":true}"#;
        let record: Record = serde_json::from_str(json).unwrap();
        let written = serde_json::to_value(&record).unwrap();
        assert_eq!(written, serde_json::from_str::<serde_json::Value>(json).unwrap());
    }
}
