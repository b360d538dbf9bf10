//! Writing to a group: a command goes into the log, and its outcome comes back.

use std::time::Duration;

use bytes::Bytes;
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::errors::{ClientWriteError, ForwardReason, ForwardToLeader};
use openraft::impls::ProgressResponder;
use stator_types::EngineWrite;
use tokio::time::Instant;

use super::{GroupHandle, Inner};
use crate::command::LogCommand;
use crate::ids::NodeId;
use crate::raft::{Command, RaftLeaderTerm, Reply, Types};
use crate::{Applied, ProposeError};

/// The pause before a proposal is tried again that a leader refused. A new leader's lease arrives within one round trip
/// and one sync.
const RETRY_PAUSE: Duration = Duration::from_millis(2);

impl GroupHandle {
    /// Writes a command to the group's log, and waits until this node has applied it or until `deadline`.
    ///
    /// # Cancel safety
    /// The command runs to its end even when the future is dropped.
    ///
    /// # Errors
    /// [`ProposeError`]; only [`ProposeError::Unknown`] leaves open whether the command takes effect.
    pub async fn propose(
        &self,
        command: LogCommand,
        deadline: Instant,
    ) -> Result<Applied, ProposeError> {
        self.propose_holding(command, deadline, ()).await
    }

    /// As [`GroupHandle::propose`], and keeps `guard` until the outcome is settled. That is when the command was applied,
    /// when it surely never will be, or when it can no longer take effect before what this node evaluates in a later term.
    ///
    /// Hold an item's latch in the guard. The command may still be applied after a timeout, and whoever evaluates the item
    /// before that would not see it.
    ///
    /// # Errors
    /// As [`GroupHandle::propose`].
    pub async fn propose_holding<G: Send + 'static>(
        &self,
        command: LogCommand,
        deadline: Instant,
        guard: G,
    ) -> Result<Applied, ProposeError> {
        if !command.writes.iter().all(EngineWrite::is_allowed) {
            tracing::error!(group = %self.inner.group, "a command with a key that no command may write");
            return Err(ProposeError::NotExecuted);
        }
        let inner = self.inner.clone();
        let started = Instant::now();
        let outcome = self.inner.owner.see_through("proposal", async move {
            let outcome = inner.run_proposal(command, deadline).await;
            drop(guard);
            let elapsed = started.elapsed().as_secs_f64();
            inner.metrics.proposal_seconds.observe(elapsed);
            outcome
        });
        // After the deadline the proposal goes on without the caller.
        tokio::time::timeout_at(deadline, outcome).await.unwrap_or(Err(ProposeError::Unknown))
    }
}

/// How one attempt to propose ended.
enum Attempt {
    Settled(Result<Applied, ProposeError>),
    /// A leader that may accept the command soon has refused it before it reached the log.
    Refused,
}

impl Inner {
    /// Runs a proposal to its end. `deadline` ends the attempts to get it into the log, and not the wait for its outcome.
    async fn run_proposal(
        &self,
        command: LogCommand,
        deadline: Instant,
    ) -> Result<Applied, ProposeError> {
        let term = command.evaluation_term;
        let bytes = command.encode();
        loop {
            let began = Instant::now();
            if self.log.has_failed() {
                return Err(ProposeError::StorageFailed);
            }
            if self.progress.has_ended() {
                return Err(ProposeError::NotLeader { hint: None });
            }
            match self.attempt(term, bytes.clone()).await {
                Attempt::Settled(outcome) => {
                    self.links.note_batch(bytes.len(), began.elapsed(), outcome.is_ok());
                    return outcome;
                }
                Attempt::Refused if Instant::now() + RETRY_PAUSE < deadline => {
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                Attempt::Refused => return Err(ProposeError::NotExecuted),
            }
        }
    }

    async fn attempt(&self, term: u64, command: Bytes) -> Attempt {
        // Refuse early, so the caller knows that the command was not executed. Once it is in the log, its outcome is unknown.
        if self.backing.is_lacking() {
            return Attempt::Refused;
        }
        let (responder, outcome) = ProgressResponder::complete_only();
        let submitted = self
            .raft
            .write(Command(command))
            // Raft refuses the command here when the term is over. The state machine checks the term again.
            .with_leader(RaftLeaderTerm::new(term))
            .responder(responder)
            .await;
        if submitted.is_err() {
            // The group has stopped and did not take the command.
            return Attempt::Settled(Err(if self.progress.has_ended() {
                ProposeError::NotLeader { hint: None }
            } else {
                ProposeError::StorageFailed
            }));
        }
        // Without an answer the group stopped on the way, and the entry may be in other nodes' logs.
        let Ok(written) = outcome.await else {
            return Attempt::Settled(Err(ProposeError::Unknown));
        };
        match written {
            Ok(response) => {
                let log_index = response.log_id.index;
                Attempt::Settled(match response.data {
                    Reply::Applied => Ok(Applied { log_index, repeated: None }),
                    Reply::Repeated(outcome) => Ok(Applied { log_index, repeated: Some(outcome) }),
                    Reply::NotExecuted => Err(ProposeError::NotExecuted),
                })
            }
            Err(ClientWriteError::ForwardToLeader(forward)) => self.forwarded(term, &forward),
            // Another leader's entries took the place, or this node received a snapshot instead.
            Err(ClientWriteError::LogEntryDiscarded(_)) => {
                Attempt::Settled(Err(ProposeError::Unknown))
            }
            Err(
                ClientWriteError::ChangeMembershipError(_)
                | ClientWriteError::PreconditionFailed(_),
            ) => Attempt::Settled(Err(ProposeError::NotExecuted)),
        }
    }

    fn forwarded(&self, term: u64, forward: &ForwardToLeader<Types>) -> Attempt {
        let still_leads = {
            let metrics = self.raft.server_metrics();
            let metrics = metrics.borrow_watched();
            metrics.state == ServerState::Leader && metrics.vote.leader_id.term == term
        };
        match forward.reason {
            // A new leader waits for a majority before it accepts, a cut-off one for ever.
            ForwardReason::LeaseExpired if still_leads => Attempt::Refused,
            // A handover that fails gives the leadership back.
            ForwardReason::LeadershipTransfer if still_leads => Attempt::Refused,
            _ => {
                let hint = forward.leader_id.filter(|leader| *leader != self.node.0).map(NodeId);
                Attempt::Settled(Err(ProposeError::NotLeader { hint }))
            }
        }
    }
}
