//! Decides whether the cluster goes on without a stopping node. Pure.

use stator_catalog::message::report::StopPhase;
use stator_replication::{GroupId, NodeId};

use super::Phases;

/// What the stop of a node means for the archive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outlook {
    /// The archive does not need the node: each of its groups has a majority that does not stop.
    Continues,
    /// One of its groups is about to lose its majority. All groups still have one, and can upload.
    Ends,
    /// A group has lost its majority already.
    Ended,
}

impl Outlook {
    /// Returns the outlook for the stopping node `me`. `groups` has the voters of each group.
    pub(super) fn of(me: NodeId, groups: &[(GroupId, Vec<NodeId>)], phases: &Phases) -> Self {
        let stays = |node: &NodeId| phases.get(node) == Some(&StopPhase::Running);
        let answers = |node: &NodeId| phases.contains_key(node);
        let mut own = groups.iter().filter(|(_, voters)| voters.contains(&me));
        if own.all(|(_, voters)| has_majority(voters, stays)) {
            Self::Continues
        } else if groups.iter().all(|(_, voters)| has_majority(voters, answers)) {
            Self::Ends
        } else {
            Self::Ended
        }
    }
}

fn has_majority(voters: &[NodeId], counts: impl Fn(&NodeId) -> bool) -> bool {
    voters.iter().filter(|voter| counts(voter)).count() > voters.len() / 2
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Node 1 stops. `others` has a letter for each node from 2 on: running, stopping, exiting or gone.
    fn outlook(groups: &[&[u64]], others: &str) -> Outlook {
        let voters = groups.iter().map(|voters| voters.iter().copied().map(NodeId).collect());
        let groups: Vec<_> = (0..).map(GroupId).zip(voters).collect();
        let phase = |letter| match letter {
            'r' => Some(StopPhase::Running),
            's' => Some(StopPhase::Stopping),
            'e' => Some(StopPhase::Exiting),
            _ => None,
        };
        let letters = (1..).map(NodeId).zip("s".chars().chain(others.chars()));
        let phases = letters.filter_map(|(node, letter)| Some((node, phase(letter)?))).collect();
        Outlook::of(NodeId(1), &groups, &phases)
    }

    #[test]
    fn the_node_that_takes_a_majority_away_completes_the_archive() {
        assert_eq!(outlook(&[&[1]], ""), Outlook::Ends);
        let three: &[&[u64]] = &[&[1, 2, 3]];
        assert_eq!(outlook(three, "rr"), Outlook::Continues);
        for others in ["rs", "re", "rg", "ss", "eg"] {
            assert_eq!(outlook(three, others), Outlook::Ends, "{others}");
        }
        assert_eq!(outlook(three, "gg"), Outlook::Ended);

        let five: &[&[u64]] = &[&[1, 2, 3], &[3, 4, 5]];
        assert_eq!(outlook(five, "rrss"), Outlook::Continues, "nodes 4 and 5 upload");
        assert_eq!(outlook(five, "rrgg"), Outlook::Continues);
        assert_eq!(outlook(five, "srrg"), Outlook::Ends);
        assert_eq!(outlook(five, "srgg"), Outlook::Ended);
    }
}
