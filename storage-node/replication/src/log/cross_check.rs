//! Compares the log with the engine at a start. This notices a whole directory that is missing or older than the other (ADR 0034).

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use stator_engine::EngineSnapshot;

use super::group_log::GroupLog;
use crate::ids::{GroupId, NodeId};
use crate::state::presence::Presence;
use crate::state::rows::AppliedState;

/// Checks the groups that are `here`, and all others that the log knows.
///
/// # Errors
/// [`io::ErrorKind::InvalidData`] if the log or the engine has lost durable state.
pub(super) fn check(
    me: NodeId,
    here: Vec<GroupId>,
    logs: &BTreeMap<GroupId, GroupLog>,
    engine: &dyn EngineSnapshot,
) -> io::Result<()> {
    let empty = GroupLog::default();
    for group in here.into_iter().chain(logs.keys().copied()).collect::<BTreeSet<_>>() {
        // The log and the rows of a replica that has ended are removed one after the other.
        let presence = Presence::read(engine, group).map_err(io::Error::other)?;
        if matches!(presence, Some(Presence::Ending(_) | Presence::Gone)) {
            continue;
        }
        let state = AppliedState::read(engine, group).map_err(io::Error::other)?;
        let log = logs.get(&group).unwrap_or(&empty);
        if let Some(loss) = loss(me, log, &state.unwrap_or_default()) {
            let message = format!("in replica group {group}, {loss}");
            return Err(io::Error::new(io::ErrorKind::InvalidData, message));
        }
    }
    Ok(())
}

fn loss(me: NodeId, log: &GroupLog, state: &AppliedState) -> Option<String> {
    let applied = state.applied.map(|applied| applied.log_index);
    if let Some(purged) = log.purged().filter(|purged| Some(purged.log_index) > applied) {
        return Some(format!(
            "the directory engine has lost what it had persisted: it needs the log from entry {} on, and the log begins at entry {}",
            applied.map_or(0, |index| index + 1),
            purged.log_index + 1
        ));
    }
    let applied = state.applied?;
    // A node syncs its vote before it accepts anything of that term.
    let lacks_vote = log.vote.map_or(0, |vote| vote.term) < applied.term;
    // With other voters the engine may be ahead of the log: after a snapshot, or when the others commit an entry first.
    let lacks_entry = state.members.voters == [[me]] && log.last() < Some(applied);
    (lacks_vote || lacks_entry).then(|| {
        format!(
            "the directory log has lost what it had synced: it ends before entry {} of term {}, which the engine has applied",
            applied.log_index, applied.term
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::{LogPosition, Members, Vote};

    /// What node 1 has lost if it has voted in `term`, its empty log begins after `purged`, and it has applied entry 5 of term 2.
    fn lost(voters: &[u64], term: Option<u64>, purged: u64) -> Option<&'static str> {
        let at = |log_index| Some(LogPosition { term: 2, log_index });
        let vote = term.map(|term| Vote { term, node: NodeId(1), committed: true });
        let log = GroupLog::recovered(vote, at(purged), None, std::iter::empty()).unwrap();
        let nodes: Vec<NodeId> = voters.iter().copied().map(NodeId).collect();
        let members = Members { voters: vec![nodes.clone()], nodes };
        let state = AppliedState { applied: at(5), members, ..AppliedState::default() };
        let loss = loss(NodeId(1), &log, &state)?;
        ["engine", "log"].into_iter().find(|name| loss.contains(&format!("directory {name}")))
    }

    #[test]
    fn only_states_that_no_crash_explains_are_a_loss() {
        assert_eq!(lost(&[1], Some(2), 5), None);
        assert_eq!(lost(&[1, 2, 3], Some(2), 6), Some("engine"));
        assert_eq!(lost(&[1, 2, 3], Some(1), 5), Some("log"));
        assert_eq!(lost(&[1, 2, 3], None, 5), Some("log"));
        assert_eq!(lost(&[1], Some(2), 4), Some("log"));
        // The node has crashed right after it had installed a snapshot, as a voter and as a learner.
        assert_eq!(lost(&[1, 2, 3], Some(2), 4), None);
        assert_eq!(lost(&[2], Some(2), 4), None);
    }
}
