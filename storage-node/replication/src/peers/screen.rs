//! Checks the messages of peers before openraft sees them.
//!
//! Openraft trusts its peers. It panics on a message that no correct peer sends, and a peer whose volume was rolled back is not
//! correct. So a message has to be consistent in itself, with the earlier messages of its leader, and with the committed log.

use std::cmp::Ordering;
use std::sync::Arc;

use openraft::async_runtime::watch::WatchReceiver as _;
use parking_lot::Mutex;

use crate::entry::{LogPosition, Vote};
use crate::gate::{Gate, LogFinding};
use crate::ids::{GroupId, NodeId};
use crate::log::GroupLogStorage;
use crate::raft::{from_log_id, from_vote};
use crate::state_machine::Raft;

/// No cluster reaches this term or index, and openraft can add to it without an overflow.
const NUMBER_MAX: u64 = 1 << 62;
const STOPPED: Rejected = Rejected::Invalid("the group has stopped");

/// Screens the messages that leaders send to one replica. Clones share what they have seen.
#[derive(Clone)]
pub(crate) struct Screen {
    group: GroupId,
    raft: Raft,
    log: GroupLogStorage,
    gate: Arc<Gate>,
    latest: Arc<Mutex<Option<LeaderLog>>>,
}

/// What the messages of one leader have shown of its log.
#[derive(Clone, Copy)]
struct LeaderLog {
    vote: Vote,
    /// The last position that it has sent as part of its log.
    sent: Option<LogPosition>,
    /// The last position that this replica has accepted from it. Both logs are equal up to there.
    accepted: Option<LogPosition>,
    committed: Option<LogPosition>,
}

#[derive(Debug, Eq, PartialEq)]
pub(crate) enum Rejected {
    /// The sender is no longer the leader.
    Deposed(Vote),
    Invalid(&'static str),
}

impl Screen {
    pub(crate) fn new(group: GroupId, raft: Raft, log: GroupLogStorage, gate: Arc<Gate>) -> Self {
        Self { group, raft, log, gate, latest: Arc::default() }
    }

    /// Checks a message with consecutive `positions` of the leader's log.
    pub(crate) async fn check(
        &self,
        vote: Vote,
        positions: &[LogPosition],
        committed: Option<LogPosition>,
    ) -> Result<(), Rejected> {
        let me = NodeId(*self.raft.node_id());
        if !is_well_formed(vote, me, positions, committed) {
            return Err(Rejected::Invalid("no leader sends such a message"));
        }
        let all = || positions.iter().chain(&committed).copied();
        let agrees_with = |known: Option<LogPosition>| {
            known.is_none_or(|known| all().all(|position| fit_one_log(position, known)))
        };
        let local = self.last_committed();
        if !agrees_with(local) || self.conflicts_up_to(local, all()).await? {
            self.refuse_if_deposed(vote).await?;
            self.gate.report(LogFinding::Diverged { group: self.group, leader: vote.node });
            return Err(Rejected::Invalid("the leader's log contradicts committed entries"));
        }
        if self.conflicts_up_to(self.last_shared(vote, positions.first()), all()).await? {
            self.refuse_if_deposed(vote).await?;
            return Err(Rejected::Invalid("the leader contradicts entries that both logs have"));
        }
        let mut latest = self.latest.lock();
        let known = match *latest {
            Some(known) if known.vote.term > vote.term => {
                return Err(Rejected::Deposed(known.vote));
            }
            Some(known) if known.vote.term == vote.term => known,
            _ => LeaderLog { vote, sent: None, accepted: None, committed: None },
        };
        if known.vote != vote {
            return Err(Rejected::Invalid("the term has another leader"));
        }
        if !agrees_with(known.sent) || !agrees_with(known.committed) {
            return Err(Rejected::Invalid("the leader contradicts its earlier messages"));
        }
        let sent = known.sent.max(positions.last().copied());
        *latest = Some(LeaderLog { sent, committed: known.committed.max(committed), ..known });
        Ok(())
    }

    /// Notes that the log matches that of the leader with `vote` up to `last`.
    pub(crate) fn note_accepted(&self, vote: Vote, last: Option<LogPosition>) {
        if let Some(known) = self.latest.lock().as_mut().filter(|known| known.vote == vote) {
            known.accepted = known.accepted.max(last);
        }
    }

    /// The last entry of the log that is known to be committed. A membership is committed once the log has a later one.
    fn last_committed(&self) -> Option<LogPosition> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let members = metrics.committed_membership_config.log_id();
        metrics.local_committed.iter().chain(members).map(from_log_id).max()
    }

    /// The last entry that the log is known to share with the leader that has `vote`, and whose message begins at `first`.
    fn last_shared(&self, vote: Vote, first: Option<&LogPosition>) -> Option<LogPosition> {
        let leader = self.latest.lock().filter(|known| known.vote == vote);
        let first = first.filter(|first| self.log.term_at(first.log_index) == Some(first.term));
        leader.and_then(|known| known.accepted).max(first.copied())
    }

    /// Whether the log has another term for one of the `positions` that are not after `end`.
    async fn conflicts_up_to(
        &self,
        end: Option<LogPosition>,
        mut positions: impl Iterator<Item = LogPosition>,
    ) -> Result<bool, Rejected> {
        let Some(suspect) = positions.find(|position| {
            end.is_some_and(|end| position.log_index <= end.log_index)
                && self.log.term_at(position.log_index).is_some_and(|term| term != position.term)
        }) else {
            return Ok(false);
        };
        // The stored log lags while a truncation is queued, so openraft's own state decides.
        let own = self.raft.with_raft_state(move |state| state.log_ids.get(suspect.log_index));
        let own = own.await.map_err(|_| STOPPED)?;
        Ok(own.is_some_and(|own| from_log_id(&own) != suspect))
    }

    /// A deposed leader may contradict anything. The metrics may not show yet that it is deposed.
    async fn refuse_if_deposed(&self, vote: Vote) -> Result<(), Rejected> {
        let own = self.raft.with_raft_state(|state| from_vote(state.vote_ref())).await;
        let own = own.map_err(|_| STOPPED)?;
        if own.term > vote.term { Err(Rejected::Deposed(own)) } else { Ok(()) }
    }
}

/// Whether a candidate may send this vote to `me`.
pub(crate) fn is_candidacy(vote: Vote, me: NodeId) -> bool {
    !vote.committed && vote.node != me && vote.term <= NUMBER_MAX
}

/// The vote that openraft may see, if `peer` has answered with `answered` to a node whose vote is `own`.
///
/// A peer may know a later vote for this very node, from before a rollback. Openraft would lead in that term without the entries that
/// it had. So the node learns only the term.
pub(crate) fn answered_vote(answered: Vote, own: Vote, peer: NodeId) -> Option<Vote> {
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
