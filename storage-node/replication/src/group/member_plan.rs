//! The next step that brings the members of a group closer to what they should be. Pure.
//!
//! A new member first follows without a vote, until it has nearly the whole log. Then one change gives it the vote of a node that
//! leaves. So no majority ever counts on a copy that is not there.
//!
//! A group that grows from one voter to three waits until both new ones have the log. One change makes them voters, because a group
//! of two would stop with either of them. A leader that leaves hands the group over first, and the next leader takes it out.

use std::collections::BTreeSet;

use crate::entry::Members;
use crate::ids::NodeId;

/// The members that a group should have.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct GroupMembers {
    /// The nodes whose majority commits.
    pub voters: BTreeSet<NodeId>,
    /// The nodes that follow without a vote.
    pub learners: BTreeSet<NodeId>,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) enum Step {
    /// End a change of voters that another leader has begun.
    EndChange,
    /// Let this voter lead the group.
    HandOver(NodeId),
    /// Let these nodes follow without a vote.
    Add(BTreeSet<NodeId>),
    /// Forget these nodes, which have no vote.
    Remove(BTreeSet<NodeId>),
    /// Make these the voters: one node is in the place of another, one has left, or the group has all its voters at last.
    Vote(BTreeSet<NodeId>),
}

/// Whether the group has exactly these members.
pub(crate) fn is_as_wanted(present: &Members, wanted: &GroupMembers) -> bool {
    let nodes: BTreeSet<NodeId> = present.nodes.iter().copied().collect();
    present.voters.len() == 1
        && present.voters.iter().flatten().copied().collect::<BTreeSet<_>>() == wanted.voters
        && nodes == wanted.all()
}

/// The step that the leader `me` takes next, if any. `is_close` tells whether a node has nearly all entries.
///
/// The number of voters falls only from three to two, which keeps the size of the majority.
pub(crate) fn next_step(
    me: NodeId,
    present: &Members,
    wanted: &GroupMembers,
    is_close: impl Fn(NodeId) -> bool,
) -> Option<Step> {
    let [voters] = present.voters.as_slice() else {
        // A group without members has not begun, and has no leader either.
        return (!present.voters.is_empty()).then_some(Step::EndChange);
    };
    let mut voters: BTreeSet<NodeId> = voters.iter().copied().collect();
    if !voters.contains(&me) {
        // This node has just given the only vote away. Raft itself lets the new voter lead.
        return None;
    }
    let nodes: BTreeSet<NodeId> = present.nodes.iter().copied().collect();
    let all = wanted.all();
    let missing: BTreeSet<NodeId> = all.difference(&nodes).copied().collect();
    if !missing.is_empty() {
        return Some(Step::Add(missing));
    }
    let gone = nodes.iter().filter(|node| !all.contains(node) && !voters.contains(node));
    let gone: BTreeSet<NodeId> = gone.copied().collect();
    if !gone.is_empty() {
        return Some(Step::Remove(gone));
    }
    if (voters.len(), wanted.voters.len()) == (3, 2) && wanted.voters.is_subset(&voters) {
        // The two are the only replicas from then on, so both must have the log.
        let mut others = wanted.voters.iter().copied().filter(|node| *node != me);
        return match wanted.voters.contains(&me) {
            true => others.all(is_close).then(|| Step::Vote(wanted.voters.clone())),
            false => others.find(|node| is_close(*node)).map(Step::HandOver),
        };
    }
    let mut comers = wanted.voters.difference(&voters).copied().filter(|node| is_close(*node));
    let lacking = wanted.voters.len().saturating_sub(voters.len());
    if lacking > 0 {
        let comers: BTreeSet<NodeId> = comers.take(lacking).collect();
        return (comers.len() == lacking).then(|| Step::Vote(&voters | &comers));
    }
    let comer = comers.next()?;
    let others = voters.difference(&wanted.voters).copied().filter(|node| *node != me);
    // A node that lacks entries, or is gone, is the first to leave.
    let leaver = match others.min_by_key(|node| is_close(*node)) {
        Some(other) => other,
        None if voters.len() == 1 => me,
        None => {
            let mut heirs = voters.intersection(&wanted.voters).copied();
            return heirs.find(|node| is_close(*node)).map(Step::HandOver);
        }
    };
    voters.remove(&leaver);
    voters.insert(comer);
    Some(Step::Vote(voters))
}

impl GroupMembers {
    fn all(&self) -> BTreeSet<NodeId> {
        self.voters.union(&self.learners).copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(nodes: &[u64]) -> BTreeSet<NodeId> {
        nodes.iter().copied().map(NodeId).collect()
    }

    /// The voter sets and all nodes of a group.
    fn present(voters: &[&[u64]], nodes: &[u64]) -> Members {
        let list = |nodes: &[u64]| nodes.iter().copied().map(NodeId).collect();
        Members { voters: voters.iter().map(|set| list(set)).collect(), nodes: list(nodes) }
    }

    fn wanted(voters: &[u64], learners: &[u64]) -> GroupMembers {
        GroupMembers { voters: set(voters), learners: set(learners) }
    }

    /// The step of leader 1. The nodes in `close` have nearly the whole log.
    fn step(present: &Members, wanted: &GroupMembers, close: &[u64]) -> Option<Step> {
        next_step(NodeId(1), present, wanted, |node| close.contains(&node.0))
    }

    #[test]
    fn a_new_node_follows_first_and_votes_when_it_has_the_log() {
        let wanted = wanted(&[1, 2, 4], &[]);
        let before = present(&[&[1, 2, 3]], &[1, 2, 3]);
        assert!(!is_as_wanted(&before, &wanted));
        assert_eq!(step(&before, &wanted, &[2, 4]), Some(Step::Add(set(&[4]))));
        let follows = present(&[&[1, 2, 3]], &[1, 2, 3, 4]);
        assert_eq!(step(&follows, &wanted, &[2]), None, "it lacks entries");
        assert_eq!(step(&follows, &wanted, &[2, 4]), Some(Step::Vote(set(&[1, 2, 4]))));
        let joint = present(&[&[1, 2, 3], &[1, 2, 4]], &[1, 2, 3, 4]);
        assert!(!is_as_wanted(&joint, &wanted));
        assert_eq!(step(&joint, &wanted, &[]), Some(Step::EndChange));
        let after = present(&[&[1, 2, 4]], &[1, 2, 4]);
        assert!(is_as_wanted(&after, &wanted));
        assert_eq!(step(&after, &wanted, &[2, 4]), None);
    }

    #[test]
    fn a_node_that_loses_its_volume_again_before_it_votes_is_replaced_as_well() {
        let wanted = wanted(&[1, 2, 5], &[]);
        let follows = present(&[&[1, 2, 3]], &[1, 2, 3, 4]);
        assert_eq!(step(&follows, &wanted, &[2, 4]), Some(Step::Add(set(&[5]))));
        let both = present(&[&[1, 2, 3]], &[1, 2, 3, 4, 5]);
        assert_eq!(step(&both, &wanted, &[2, 4]), Some(Step::Remove(set(&[4]))));
        let one = present(&[&[1, 2, 3]], &[1, 2, 3, 5]);
        assert_eq!(step(&one, &wanted, &[2, 5]), Some(Step::Vote(set(&[1, 2, 5]))));
    }

    #[test]
    fn a_third_voter_leaves_only_when_the_other_two_have_the_log() {
        let all = present(&[&[1, 2, 3]], &[1, 2, 3]);
        assert_eq!(step(&all, &wanted(&[1, 2], &[]), &[3]), None);
        assert_eq!(step(&all, &wanted(&[1, 2], &[]), &[2]), Some(Step::Vote(set(&[1, 2]))));
        assert_eq!(step(&all, &wanted(&[2, 3], &[]), &[3]), Some(Step::HandOver(NodeId(3))));
    }

    #[test]
    fn a_group_never_falls_to_one_voter_and_changes_one_at_a_time() {
        let all = present(&[&[1, 2, 3]], &[1, 2, 3]);
        assert_eq!(step(&all, &wanted(&[1], &[]), &[2, 3]), None);
        assert_eq!(step(&present(&[&[1, 2]], &[1, 2]), &wanted(&[1], &[]), &[2]), None);
        let two = present(&[&[1, 2, 3]], &[1, 2, 3, 4, 5]);
        let next = step(&two, &wanted(&[1, 4, 5], &[]), &[4, 5]);
        assert_eq!(next, Some(Step::Vote(set(&[1, 3, 4]))));
    }

    #[test]
    fn a_group_grows_to_three_voters_at_once() {
        let wanted = wanted(&[1, 2, 3], &[]);
        let alone = present(&[&[1]], &[1]);
        assert_eq!(step(&alone, &wanted, &[]), Some(Step::Add(set(&[2, 3]))));
        let followed = present(&[&[1]], &[1, 2, 3]);
        assert_eq!(step(&followed, &wanted, &[2]), None, "a group of two would be weaker than one");
        assert_eq!(step(&followed, &wanted, &[2, 3]), Some(Step::Vote(set(&[1, 2, 3]))));
        assert!(is_as_wanted(&present(&[&[1, 2, 3]], &[1, 2, 3]), &wanted));
    }

    #[test]
    fn a_leader_that_leaves_hands_over_when_its_successor_in_the_group_has_the_log() {
        let wanted = wanted(&[2, 3, 4], &[]);
        let own = present(&[&[1, 2, 3]], &[1, 2, 3, 4]);
        assert_eq!(step(&own, &wanted, &[2, 3]), None);
        assert_eq!(step(&own, &wanted, &[2, 3, 4]), Some(Step::HandOver(NodeId(2))));
        assert_eq!(step(&own, &wanted, &[3, 4]), Some(Step::HandOver(NodeId(3))));
        // The next leader.
        let close = |node: NodeId| [1, 3, 4].contains(&node.0);
        let next = next_step(NodeId(2), &own, &wanted, close);
        assert_eq!(next, Some(Step::Vote(set(&[2, 3, 4]))));
    }

    #[test]
    fn the_only_voter_gives_its_vote_away_and_does_nothing_more() {
        let wanted = wanted(&[2], &[1]);
        let alone = present(&[&[1]], &[1, 2]);
        assert_eq!(step(&alone, &wanted, &[]), None);
        assert_eq!(step(&alone, &wanted, &[2]), Some(Step::Vote(set(&[2]))));
        let given = present(&[&[2]], &[2]);
        assert_eq!(step(&given, &wanted, &[2]), None);
        let next = next_step(NodeId(2), &given, &wanted, |_| false);
        assert_eq!(next, Some(Step::Add(set(&[1]))));
    }

    #[test]
    fn a_dead_voter_leaves_before_a_living_one() {
        let two = present(&[&[1, 2, 3]], &[1, 2, 3, 4, 5]);
        let next = step(&two, &wanted(&[1, 4, 5], &[]), &[2, 4, 5]);
        assert_eq!(next, Some(Step::Vote(set(&[1, 2, 4]))));
    }

    #[test]
    fn nodes_without_a_vote_come_and_go() {
        let wanted = wanted(&[1, 2, 3], &[4, 6]);
        let before = present(&[&[1, 2, 3]], &[1, 2, 3, 4, 5]);
        assert_eq!(step(&before, &wanted, &[]), Some(Step::Add(set(&[6]))));
        let added = present(&[&[1, 2, 3]], &[1, 2, 3, 4, 5, 6]);
        assert_eq!(step(&added, &wanted, &[]), Some(Step::Remove(set(&[5]))));
        assert!(is_as_wanted(&present(&[&[1, 2, 3]], &[1, 2, 3, 4, 6]), &wanted));
        assert_eq!(step(&present(&[], &[]), &wanted, &[]), None, "the group has not begun");
    }
}
