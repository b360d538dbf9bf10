//! Answers Raft's calls from other nodes.

use std::sync::Arc;

use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::errors::Fatal;
use openraft::raft::{
    AppendEntriesRequest, AppendError, TransferLeaderError, TransferLeaderRequest, VoteRequest,
    VoteResponse,
};
use openraft::{EntryPayload, ServerState};
use tokio::time::Instant;

use super::inbox::Inbox;
use crate::LogCommand;
use crate::check_quorum::CheckQuorum;
use crate::entry::{LogEntry, LogPosition, Vote};
use crate::gate::{Gate, LogFinding};
use crate::group::last_in;
use crate::ids::{GroupId, NodeId};
use crate::log::GroupLogStorage;
use crate::peers::network::{raft_log_id, raft_vote};
use crate::peers::screen::{Rejected, Screen, is_candidacy};
use crate::peers::wire::{Answer, Ask, WireEntry, WirePosition, WireVote};
use crate::raft::{
    RaftEntry, RaftVote, Types, from_log_id, from_vote, to_entry, to_log_id, to_vote,
};
use crate::read_lease::Lease;
use crate::state::progress::Progress;
use crate::state_machine::Raft;

/// Answers the calls to one group.
pub(crate) struct GroupServer {
    pub(crate) group: GroupId,
    pub(crate) gate: Arc<Gate>,
    pub(crate) screen: Screen,
    pub(crate) raft: Raft,
    pub(crate) inbox: Inbox,
    pub(crate) progress: Arc<Progress>,
    pub(crate) lease: Arc<Lease>,
    pub(crate) check_quorum: Arc<CheckQuorum>,
    pub(crate) log: GroupLogStorage,
}

fn fatal(error: &Fatal<Types>) -> Answer {
    Answer::Unavailable(error.to_string())
}

impl GroupServer {
    pub(crate) async fn answer(&self, ask: Ask) -> Answer {
        if self.gate.is_closed() || ask.sender().is_some_and(|sender| self.gate.is_blocked(sender))
        {
            return Answer::Unavailable(
                "the volume of this node is not confirmed to be current".to_owned(),
            );
        }
        let answered = match ask {
            Ask::Append { vote, previous, entries, committed } => {
                self.append(
                    vote.into(),
                    previous.map(Into::into),
                    entries,
                    committed.map(Into::into),
                )
                .await
            }
            Ask::Vote { vote, last, is_handover } => {
                self.vote(vote_request(vote, last), is_handover, false).await
            }
            Ask::PreVote { vote, last, is_handover } => {
                self.vote(vote_request(vote, last), is_handover, true).await
            }
            Ask::TransferLeader { to, .. } if to == *self.raft.node_id() && !self.may_stand() => {
                Err("the node lacks entries that it had".to_owned())
            }
            Ask::TransferLeader { from, .. } if Vote::from(from).node == self.node() => {
                Err("a node does not hand a group over to itself".to_owned())
            }
            Ask::TransferLeader { from, to, last } => {
                let request = TransferLeaderRequest::new(raft_vote(from), to, raft_log_id(last));
                let response = self.raft.handle_transfer_leader(request).await;
                return match response {
                    Ok(Ok(())) => Answer::TransferAccepted,
                    Ok(Err(TransferLeaderError::VoteChanged { expected, actual })) => {
                        Answer::TransferVoteChanged {
                            expected: from_vote(&expected).into(),
                            actual: from_vote(&actual).into(),
                        }
                    }
                    Ok(Err(TransferLeaderError::LogNotFlushed { expected, actual })) => {
                        Answer::TransferNotFlushed {
                            expected: expected.map(|log_id| from_log_id(&log_id).into()),
                            actual: actual.map(|log_id| from_log_id(&log_id).into()),
                        }
                    }
                    Err(error) => fatal(&error),
                };
            }
            Ask::SnapshotBlock { snapshot_id, offset, block } => {
                let taken = self.inbox.take_block(snapshot_id, offset, block).await;
                taken.map(|()| Answer::BlockTaken).map_err(|error| error.to_string())
            }
            Ask::SnapshotEnd { vote, snapshot_id, length } => {
                self.install(raft_vote(vote), snapshot_id, length).await
            }
            Ask::Probe { .. } => Err("a probe is not meant for one group".to_owned()),
        };
        answered.unwrap_or_else(Answer::Unavailable)
    }

    fn node(&self) -> NodeId {
        NodeId(*self.raft.node_id())
    }

    fn may_stand(&self) -> bool {
        self.log.may_stand() && self.gate.allows_candidate(self.group, last_in(&self.log))
    }

    async fn append(
        &self,
        vote: Vote,
        previous: Option<LogPosition>,
        entries: Vec<WireEntry>,
        committed: Option<LogPosition>,
    ) -> Result<Answer, String> {
        if !entries.is_empty() && self.progress.is_paused() {
            return Err("the replica is paused, because its disk is low on space".to_owned());
        }
        let entries = raft_entries(entries).ok_or("damaged entries")?;
        if previous.is_none() && entries.first().is_some_and(|first| first.log_id.index != 0) {
            return Err("entries without a predecessor".to_owned());
        }
        if !entries.is_empty() && previous > last_in(&self.log) {
            // The append before this one may have arrived in the same read. Its task goes first.
            tokio::task::yield_now().await;
        }
        let positions =
            previous.into_iter().chain(entries.iter().map(|entry| from_log_id(&entry.log_id)));
        let positions: Vec<LogPosition> = positions.collect();
        match self.screen.check(vote, &positions, committed).await {
            Ok(()) => {}
            Err(Rejected::Deposed(higher)) => return Ok(Answer::HigherVote(higher.into())),
            Err(Rejected::Invalid(reason)) => return Err(reason.to_owned()),
        }
        if let Some(committed) = committed {
            self.progress.lag.note_committed(committed, Instant::now());
        }
        // Record the contact before Raft accepts the message, so that any vote that Raft handles afterwards sees it.
        if self.log.vote().is_none_or(|own| own.term <= vote.term) {
            self.progress.heard_leader();
        }
        // A message without entries names the last entry that this node has acknowledged. A replica that has ended here and come back
        // may lack that entry until it reaches its floor.
        let is_acknowledged = entries.is_empty() && self.log.may_stand();
        let request = AppendEntriesRequest {
            vote: to_vote(vote),
            prev_log_id: previous.map(to_log_id),
            entries,
            leader_commit: committed.map(to_log_id),
        };
        let response =
            self.raft.append_entries(request).await.map_err(|error| error.to_string())?;
        let answer = match response {
            Ok(_) => {
                self.screen.note_accepted(vote, positions.last().copied());
                Answer::Appended
            }
            Err(AppendError::Conflict { .. }) => {
                if is_acknowledged {
                    self.gate.report(LogFinding::Reverted { group: self.group, leader: vote.node });
                }
                Answer::Conflict
            }
            Err(AppendError::HigherVote(higher)) => {
                return Ok(Answer::HigherVote(from_vote(&higher).into()));
            }
        };
        self.progress.heard_leader();
        Ok(answer)
    }

    /// Answers whether this node votes for a candidate. A pre-vote only asks.
    async fn vote(
        &self,
        request: VoteRequest<Types>,
        is_handover: bool,
        is_pre: bool,
    ) -> Result<Answer, String> {
        let Vote { term, node: candidate, .. } = from_vote(&request.vote);
        if !is_candidacy(from_vote(&request.vote), self.node()) {
            return Err("no candidate sends such a vote".to_owned());
        }
        self.check_quorum.resume_sending();
        let last = request.last_log_id.as_ref().map(from_log_id);
        // In a handover the leader itself has asked for the election, and has given up its lease before.
        let is_free = || is_handover || !self.is_bound(candidate);
        let may_grant =
            is_free() && self.log.allows_vote(last) && self.gate.allows_candidate(self.group, last);
        let response = if may_grant && !is_pre {
            // Raft ignores its own, much longer leader lease if the leader that it follows has handed over.
            let followed = self.raft.with_raft_state(|state| *state.vote_ref()).await;
            let leadership_transfer_from = Some(followed.map_err(|error| error.to_string())?);
            self.raft.vote(VoteRequest { leadership_transfer_from, ..request }).await
        } else {
            // This changes nothing, and tells the candidate how far this node is.
            self.raft.pre_vote(request).await
        };
        let mut response = response.map_err(|error| error.to_string())?;
        if is_pre {
            let (own, own_last) = (from_vote(&response.vote), response.last_log_id.as_ref());
            response.vote_granted |= own.term < term && last >= own_last.map(from_log_id);
        } else if may_grant && response.vote_granted {
            // If this node led until now, some thread may not know yet that this is over.
            self.lease.give_up(term.saturating_sub(1));
        }
        // Check again: a leader's message may have arrived meanwhile, and the response to it has renewed that leader's lease.
        response.vote_granted &= may_grant && is_free();
        Ok(vote_answer(response))
    }

    /// Whether this node must refuse `candidate` its vote: it is bound by its promise to a leader, or itself leads with a majority.
    fn is_bound(&self, candidate: NodeId) -> bool {
        let (promise, now) = (&self.lease.promise, Instant::now());
        let led_term = {
            let metrics = self.raft.server_metrics();
            let metrics = metrics.borrow_watched();
            (metrics.state == ServerState::Leader).then_some(metrics.vote.leader_id.term)
        };
        led_term.is_some_and(|term| !self.check_quorum.is_lost() && !self.lease.is_given_up(term))
            || !promise.allows(candidate, now)
            || promise.keeps_leader(self.progress.leader_heard(), now)
    }

    /// Installs a received snapshot.
    ///
    /// The leader may ask again because an answer was lost. It takes the answer as proof that this node follows it *now*, and not
    /// when the snapshot was installed. So this node looks at its vote once more, as for a heartbeat.
    async fn install(
        &self,
        vote: RaftVote,
        snapshot_id: u64,
        length: u64,
    ) -> Result<Answer, String> {
        let installed = self.inbox.install(vote, snapshot_id, length).await?;
        let vote = match self.append(from_vote(&vote), None, Vec::new(), None).await? {
            Answer::HigherVote(higher) => higher,
            _ => from_vote(&installed).into(),
        };
        Ok(Answer::Installed { vote })
    }
}

/// `None` if an entry would stop the group when it takes effect.
fn raft_entries(entries: Vec<WireEntry>) -> Option<Vec<RaftEntry>> {
    let is_usable = |entry: &RaftEntry| match &entry.payload {
        EntryPayload::Membership(members) => {
            let sets = members.get_joint_config();
            !sets.is_empty() && sets.iter().all(|voters| !voters.is_empty())
        }
        EntryPayload::Normal(command) => LogCommand::decode_entry(&command.0).is_ok(),
        EntryPayload::Blank => true,
    };
    let convert = |entry| to_entry(LogEntry::try_from(entry).ok()?).ok().filter(is_usable);
    entries.into_iter().map(convert).collect()
}

fn vote_request(vote: WireVote, last: Option<WirePosition>) -> VoteRequest<Types> {
    VoteRequest::new(raft_vote(vote), raft_log_id(last))
}

fn vote_answer(response: VoteResponse<Types>) -> Answer {
    Answer::Vote {
        vote: from_vote(&response.vote).into(),
        granted: response.vote_granted,
        last: response.last_log_id.map(|log_id| from_log_id(&log_id).into()),
    }
}
