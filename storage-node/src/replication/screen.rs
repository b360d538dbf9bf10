//! Checks the messages of peers before openraft sees them.
//!
//! Openraft trusts its peers. It panics on a message that no correct peer sends, and a peer whose volume was rolled back is not
//! correct. So a message has to be consistent in itself, with the earlier messages of its leader, and with the committed log.

use std::cmp::Ordering;
use std::sync::Arc;

use openraft::async_runtime::watch::WatchReceiver as _;
use parking_lot::Mutex;

use super::gate::{Gate, LogFinding};
use super::group::Raft;
use super::ids::{GroupId, NodeId};
use super::log::{LogPosition, Vote};
use super::raft::{from_log_id, from_vote};

/// No cluster reaches this term or index, and openraft can add to it without an overflow.
const NUMBER_MAX: u64 = 1 << 62;

/// Screens the messages that leaders send to one replica. Clones share what they have seen.
#[derive(Clone)]
pub(super) struct Screen {
    group: GroupId,
    raft: Raft,
    gate: Arc<Gate>,
    latest: Arc<Mutex<Option<LeaderLog>>>,
}

/// What the messages of one leader have shown of its log.
#[derive(Clone, Copy)]
struct LeaderLog {
    vote: Vote,
    /// The last position that it has sent as part of its log.
    sent: Option<LogPosition>,
    committed: Option<LogPosition>,
}

#[derive(Debug, Eq, PartialEq)]
pub(super) enum Rejected {
    /// The sender is no longer the leader.
    Deposed(Vote),
    Invalid(&'static str),
}

impl Screen {
    pub(super) fn new(group: GroupId, raft: Raft, gate: Arc<Gate>) -> Self {
        Self { group, raft, gate, latest: Arc::default() }
    }

    /// Checks a message with consecutive `positions` of the leader's log.
    pub(super) async fn check(
        &self,
        vote: Vote,
        positions: &[LogPosition],
        committed: Option<LogPosition>,
    ) -> Result<(), Rejected> {
        let me = NodeId(*self.raft.node_id());
        if !is_well_formed(vote, me, positions, committed) {
            return Err(Rejected::Invalid("no leader sends such a message"));
        }
        let agrees_with = |known: Option<LogPosition>| {
            let mut all = positions.iter().chain(&committed);
            known.is_none_or(|known| all.all(|position| fit_one_log(*position, known)))
        };
        let local = self.raft.metrics().borrow_watched().local_committed;
        if !agrees_with(local.as_ref().map(from_log_id)) {
            // A deposed leader may well lack committed entries. The metrics may not show yet that it is deposed.
            let own = self.raft.with_raft_state(|state| from_vote(state.vote_ref())).await;
            let own = own.map_err(|_| Rejected::Invalid("the group has stopped"))?;
            if own.term > vote.term {
                return Err(Rejected::Deposed(own));
            }
            self.gate.report(LogFinding::Diverged { group: self.group, leader: vote.node });
            return Err(Rejected::Invalid("the leader's log contradicts committed entries"));
        }
        let mut latest = self.latest.lock();
        let known = match *latest {
            Some(known) if known.vote.term > vote.term => {
                return Err(Rejected::Deposed(known.vote));
            }
            Some(known) if known.vote.term == vote.term => known,
            _ => LeaderLog { vote, sent: None, committed: None },
        };
        if known.vote != vote {
            return Err(Rejected::Invalid("the term has another leader"));
        }
        if !agrees_with(known.sent) || !agrees_with(known.committed) {
            return Err(Rejected::Invalid("the leader contradicts its earlier messages"));
        }
        let sent = known.sent.max(positions.last().copied());
        *latest = Some(LeaderLog { vote, sent, committed: known.committed.max(committed) });
        Ok(())
    }
}

/// Whether a candidate may send this vote to `me`.
pub(super) fn is_candidacy(vote: Vote, me: NodeId) -> bool {
    !vote.committed && vote.node != me && vote.term <= NUMBER_MAX
}

/// The vote that openraft may see, if `peer` has answered with `answered` to a node whose vote is `own`.
///
/// A peer may know a later vote for this very node, from before a rollback. Openraft would lead in that term without the entries that
/// it had. So the node learns only the term.
pub(super) fn answered_vote(answered: Vote, own: Vote, peer: NodeId) -> Option<Vote> {
    let is_own_future = answered.node == own.node && answered.term > own.term;
    let only_term = Vote { term: answered.term, node: peer, committed: false };
    (answered.term <= NUMBER_MAX).then_some(if is_own_future { only_term } else { answered })
}

fn is_well_formed(
    vote: Vote,
    me: NodeId,
    positions: &[LogPosition],
    committed: Option<LogPosition>,
) -> bool {
    let is_leader = vote.committed && vote.node != me && (1..=NUMBER_MAX).contains(&vote.term);
    let is_in_range =
        |position: &LogPosition| position.term <= vote.term && position.log_index <= NUMBER_MAX;
    let follows = |(before, after): (&LogPosition, &LogPosition)| {
        after.log_index == before.log_index + 1 && after.term >= before.term
    };
    is_leader
        && positions.iter().chain(&committed).all(is_in_range)
        && positions.iter().zip(positions.iter().skip(1)).all(follows)
        && committed.is_none_or(|end| positions.iter().all(|position| fit_one_log(*position, end)))
}

/// Terms never decrease along a log.
fn fit_one_log(one: LogPosition, other: LogPosition) -> bool {
    match one.log_index.cmp(&other.log_index) {
        Ordering::Less => one.term <= other.term,
        Ordering::Equal => one.term == other.term,
        Ordering::Greater => one.term >= other.term,
    }
}

#[cfg(test)]
mod tests;
