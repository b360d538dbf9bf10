//! Writing to a group: a command goes into the log, and its outcome comes back.
//!
//! Callers queue their commands. One task for each busy group turns them into entries, as [`super::proposals`] decides.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::errors::{ClientWriteError, ForwardReason, ForwardToLeader};
use openraft::impls::ProgressResponder;
use smallvec::SmallVec;
use stator_types::EngineWrite;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until};

use super::proposals::{ENTRY_COMMANDS_MAX, Next, Queued};
use super::{GroupHandle, Inner};
use crate::LogCommand;
use crate::ids::NodeId;
use crate::raft::{Command, RaftLeaderTerm, Reply, Types};
use crate::{Applied, ProposeError, Work};

/// The pause before a proposal is tried again that a leader refused. A new leader's lease arrives within one round trip
/// and one sync.
const RETRY_PAUSE: Duration = Duration::from_millis(2);

/// How long commands wait for an entry in flight. It may have no majority, and they must then be refused in time.
const ROUND_WAIT_MAX: Duration = Duration::from_millis(100);

/// How long a busy group waits for the commands that it expects. The timer rounds this up to its next millisecond.
const LINGER: Duration = Duration::from_micros(500);

/// One command, or several of one term. The lone one needs no allocation.
type Commands = SmallVec<[LogCommand; 1]>;

/// Commands for one entry, and the caller that waits for their outcome.
pub(super) struct Proposal {
    commands: Commands,
    size_bytes: usize,
    started: Instant,
    /// It ends the attempts to get the command into the log, and not the wait for its outcome.
    deadline: Instant,
    /// See [`GroupHandle::propose_holding`].
    guard: Box<dyn Send>,
    outcome: oneshot::Sender<Result<Applied, ProposeError>>,
}

impl Queued for Proposal {
    fn term(&self) -> u64 {
        self.commands.first().map_or(0, |first| first.evaluation_term)
    }

    fn commands(&self) -> usize {
        self.commands.len()
    }

    fn size_bytes(&self) -> usize {
        self.size_bytes
    }
}

impl GroupHandle {
    /// Whether a command may add to counters ([`stator_types::counter`]).
    #[must_use]
    pub fn has_counters(&self) -> bool {
        self.inner.levels.has_counters()
    }

    /// Returns what this replica has done since it started.
    #[must_use]
    pub fn work(&self) -> Work {
        self.inner.progress.work.read()
    }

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
        let settled =
            self.inner.submit(Commands::from_buf([command]), deadline, Box::new(guard))?;
        // After the deadline the proposal goes on without the caller.
        let settled = tokio::time::timeout_at(deadline, settled).await;
        settled.ok().and_then(Result::ok).unwrap_or(Err(ProposeError::Unknown))
    }

    /// Whether a log entry may have several commands.
    #[must_use]
    pub fn shares_entries(&self) -> bool {
        self.inner.levels.shares_entries()
    }

    /// Proposes commands that depend on each other. They get into one entry in their order, or none gets into the log.
    ///
    /// The group must not remember any of their requests, and no other command may bring one of them meanwhile. Then all take effect or none.
    /// The call itself queues them. The future only waits for the outcome, and has no deadline.
    ///
    /// # Errors
    /// As [`GroupHandle::propose`].
    ///
    /// # Panics
    /// Unless the commands have one term and fit into one entry.
    pub fn propose_together(
        &self,
        commands: Vec<LogCommand>,
        deadline: Instant,
        guard: Box<dyn Send>,
    ) -> impl Future<Output = Result<(), ProposeError>> + use<> {
        let commands_max = if self.shares_entries() { ENTRY_COMMANDS_MAX } else { 1 };
        assert!(
            (1..=commands_max).contains(&commands.len()),
            "the commands must fit into an entry"
        );
        let has_one_term = commands.is_sorted_by(|a, b| a.evaluation_term == b.evaluation_term);
        assert!(has_one_term, "replicas must skip all commands or none");
        let settled = self.inner.submit(commands.into(), deadline, guard);
        async move {
            match settled?.await.unwrap_or(Err(ProposeError::Unknown))?.repeated {
                None => Ok(()),
                Some(_) => Err(ProposeError::Unknown),
            }
        }
    }
}

/// The task that serves a group's queue. If the node stops before it has ended, the waiting commands are dropped with it.
struct Server(Option<Arc<Inner>>);

impl Drop for Server {
    fn drop(&mut self) {
        if let Some(inner) = &self.0 {
            let abandoned = std::mem::take(&mut *inner.proposals.lock());
            drop(abandoned);
        }
    }
}

impl Server {
    async fn run(mut self) {
        if let Some(inner) = &self.0 {
            inner.serve().await;
        }
        self.0 = None;
    }
}

/// How one attempt to propose ended.
enum Attempt {
    /// The index of the entry, and what became of each command.
    Settled(Result<(u64, Vec<Reply>), ProposeError>),
    /// A leader that may accept the entry soon has refused it before it reached the log.
    Refused,
}

impl Inner {
    /// Queues a proposal, and returns the channel of its outcome.
    fn submit(
        self: &Arc<Self>,
        commands: Commands,
        deadline: Instant,
        guard: Box<dyn Send>,
    ) -> Result<oneshot::Receiver<Result<Applied, ProposeError>>, ProposeError> {
        if !commands.iter().flat_map(|command| &command.writes).all(EngineWrite::is_allowed) {
            tracing::error!(group = %self.group, "a command with a key that no command may write");
            return Err(ProposeError::NotExecuted);
        }
        let (outcome, settled) = oneshot::channel();
        let size_bytes = commands.iter().map(LogCommand::size_bytes).sum();
        let started = Instant::now();
        self.queue(Proposal { commands, size_bytes, started, deadline, guard, outcome });
        Ok(settled)
    }

    fn queue(self: &Arc<Self>, proposal: Proposal) {
        let (mut proposals, may_share) = (self.proposals.lock(), self.levels.shares_entries());
        let before = proposals.next(may_share);
        proposals.push(proposal);
        let has_news = proposals.next(may_share) != before;
        let is_served = std::mem::replace(&mut proposals.is_served, true);
        drop(proposals);
        if !is_served {
            self.owner.spawn("proposals", Server(Some(Arc::clone(self))).run());
        } else if has_news {
            self.proposed.notify_one();
        }
    }

    /// Logs the queued commands, until none waits and none is in flight.
    async fn serve(&self) {
        let mut in_flight = FuturesUnordered::new();
        // Since when commands have waited, or since when a busy group has had none.
        let (mut since, mut is_overdue) = (Instant::now(), false);
        loop {
            let wait_max = {
                let (mut proposals, may_share) =
                    (self.proposals.lock(), self.levels.shares_entries());
                if is_overdue && proposals.next(may_share) == Next::Nothing {
                    proposals.rested();
                }
                while proposals.next(may_share) == Next::Send
                    || std::mem::take(&mut is_overdue) && proposals.next(may_share) != Next::Nothing
                {
                    let entry = proposals.take(may_share);
                    self.progress.work.note_entry(proposals.fill_of(&entry));
                    in_flight.push(self.run_entry(entry));
                    (since, is_overdue) = (Instant::now(), false);
                }
                match proposals.next(may_share) {
                    Next::Linger => Some(LINGER),
                    Next::AwaitRound => Some(ROUND_WAIT_MAX),
                    _ if !in_flight.is_empty() => None,
                    _ if proposals.is_busy() => Some(LINGER),
                    _ => {
                        proposals.is_served = false;
                        return;
                    }
                }
            };
            tokio::select! {
                biased;
                Some(()) = in_flight.next() => since = Instant::now(),
                () = self.proposed.notified() => {}
                () = sleep_until(since + wait_max.unwrap_or_default()), if wait_max.is_some() => is_overdue = true,
            }
            if self.proposals.lock().is_busy() {
                // The callers that have arrived in this turn of the runtime queue their commands first.
                tokio::task::yield_now().await;
            }
        }
    }

    /// Runs the proposals of one entry to their end.
    async fn run_entry(&self, mut entry: Vec<Proposal>) {
        let count = entry.len();
        let mut outcome = loop {
            let began = Instant::now();
            let Some(term) = entry.first().map(Proposal::term) else {
                break Err(ProposeError::NotExecuted);
            };
            let bytes = LogCommand::encode_entry(entry.iter().flat_map(|one| one.commands.iter()));
            let size_bytes = bytes.len();
            if let Attempt::Settled(outcome) = self.attempt(term, bytes).await {
                self.links.note_batch(size_bytes, began.elapsed(), outcome.is_ok());
                break outcome.map(|(log_index, replies)| (log_index, replies.into_iter()));
            }
            let again = Instant::now() + RETRY_PAUSE;
            for late in entry.extract_if(.., |proposal| again >= proposal.deadline) {
                self.settle(late, Err(ProposeError::NotExecuted), began);
            }
            sleep_until(again).await;
        };
        self.proposals.lock().settled(count);
        let now = Instant::now();
        for proposal in entry {
            let own = match &mut outcome {
                Ok((log_index, replies)) => {
                    outcome_of(*log_index, replies.by_ref().take(proposal.commands()))
                }
                Err(error) => Err(error.clone()),
            };
            self.settle(proposal, own, now);
        }
    }

    fn settle(&self, proposal: Proposal, outcome: Result<Applied, ProposeError>, now: Instant) {
        drop(proposal.guard);
        self.metrics.proposal_seconds.observe((now - proposal.started).as_secs_f64());
        // The caller may have given up.
        drop(proposal.outcome.send(outcome));
    }

    async fn attempt(&self, term: u64, command: Bytes) -> Attempt {
        if self.log.has_failed() {
            return Attempt::Settled(Err(ProposeError::StorageFailed));
        }
        if self.progress.has_ended() {
            return Attempt::Settled(Err(ProposeError::NotLeader { hint: None }));
        }
        // Refuse early, so the caller knows that the command was not executed. Once it is in the log, its outcome is unknown.
        if self.check_quorum.is_lost() {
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
            Ok(response) => Attempt::Settled(Ok((response.log_id.index, response.data))),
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

/// Returns the outcome of a proposal from the replies to its commands. It takes all of `replies`.
fn outcome_of(
    log_index: u64,
    mut replies: impl Iterator<Item = Reply>,
) -> Result<Applied, ProposeError> {
    let first = replies.next().ok_or(ProposeError::Unknown)?;
    if replies.filter(|reply| *reply != first).count() > 0 {
        tracing::error!(log_index, "only some commands of a proposal have taken effect");
        return Err(ProposeError::Unknown);
    }
    match first {
        Reply::Applied => Ok(Applied { log_index, repeated: None }),
        Reply::Repeated(first) => Ok(Applied { log_index, repeated: Some(first) }),
        Reply::NotExecuted => Err(ProposeError::NotExecuted),
    }
}
