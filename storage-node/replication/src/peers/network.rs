//! Raft's calls to other nodes, over the node's transport.

use std::future::Future;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::Stream;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::errors::{
    ErrorSource as _, NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable,
};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, StreamAppendResult,
    TransferLeaderError, TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::type_config::alias::WatchReceiverOf;
use openraft::{EmptyNode, OptionalSend, RaftMetrics, RaftNetworkFactory, RaftNetworkV2};
use stator_kit::task::TaskOwner;
use tokio::time::Instant;

use super::pipeline::{self, Follower};
use super::prober::Prober;
use super::screen::answered_vote;
use super::wire::{self, Answer, Ask, Request, WireEntry, WirePosition, WireVote};
use crate::Execution;
use crate::entry::{LogPosition, Vote};
use crate::gate::Gate;
use crate::ids::{GroupId, NodeId};
use crate::metrics::ReplicationMetrics;
use crate::raft::{
    RaftLogId, RaftSnapshot, RaftVote, Types, from_entry, from_log_id, from_vote, to_log_id,
    to_vote,
};
use crate::read_lease::Lease;
use crate::rpc::{Service, Transport, TransportError};
use crate::snapshot::outbox::Outbox;
use crate::snapshot::{SnapshotData, SnapshotView};
use crate::state::progress::Progress;

/// How long a follower may take to write and sync entries. Openraft would allow the heartbeat interval, which is too short
/// for a slow disk. A second is still less than it takes to notice that a follower is gone.
const APPEND_TIMEOUT: Duration = Duration::from_secs(1);
/// How long one block of a snapshot may take before it is sent again.
const BLOCK_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a member may take to make a received snapshot durable before the sender asks again.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(600);

type Acknowledgements<'s> = BoxStream<'s, Result<StreamAppendResult<Types>, RPCError<Types>>>;

/// Makes the connections of one group.
#[derive(Clone)]
pub(crate) struct Network {
    pub(crate) group: GroupId,
    /// Set once Raft has started.
    pub(crate) raft_metrics: Arc<OnceLock<WatchReceiverOf<Types, RaftMetrics<Types>>>>,
    pub(crate) progress: Arc<Progress>,
    pub(crate) prober: Arc<Prober>,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) gate: Arc<Gate>,
    /// Numbers the transfers of snapshots from this process, from a random number on.
    pub(crate) snapshot_ids: Arc<AtomicU64>,
    pub(crate) outbox: Arc<Outbox>,
    pub(crate) lease: Arc<Lease>,
    pub(crate) metrics: ReplicationMetrics,
    pub(crate) execution: Execution,
    pub(crate) owner: TaskOwner,
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, _node: &EmptyNode) -> Peer {
        Peer { network: self.clone(), target: NodeId(target) }
    }
}

/// One other node, as a group sees it.
pub(crate) struct Peer {
    network: Network,
    target: NodeId,
}

fn wire_position(log_id: Option<&RaftLogId>) -> Option<WirePosition> {
    log_id.map(|log_id| from_log_id(log_id).into())
}

fn wire_vote(vote: &RaftVote) -> WireVote {
    from_vote(vote).into()
}

pub(crate) fn raft_log_id(position: Option<WirePosition>) -> Option<RaftLogId> {
    position.map(|position| to_log_id(LogPosition::from(position)))
}

pub(crate) fn raft_vote(vote: WireVote) -> RaftVote {
    to_vote(vote.into())
}

fn unexpected(answer: &Answer) -> RPCError<Types> {
    match answer {
        // Raft waits before it tries an unreachable node again.
        Answer::Unavailable(reason) => RPCError::Unreachable(Unreachable::from_string(reason)),
        _ => RPCError::Unreachable(Unreachable::from_string(
            "the response does not match the request",
        )),
    }
}

impl Peer {
    fn pass_gate(&self) -> Result<(), RPCError<Types>> {
        if self.network.gate.admits(self.target) {
            return Ok(());
        }
        Err(RPCError::Unreachable(Unreachable::from_string(
            "the volumes are not confirmed to be current",
        )))
    }

    fn screened(&self, answered: WireVote, own: Vote) -> Result<RaftVote, RPCError<Types>> {
        let vote = answered_vote(answered.into(), own, self.target).map(to_vote);
        vote.ok_or_else(|| RPCError::Unreachable(Unreachable::from_string("an impossible term")))
    }

    async fn ask(&self, ask: Ask, timeout: Duration) -> Result<Answer, RPCError<Types>> {
        self.pass_gate()?;
        let request = Request { group: self.network.group.0, ask };
        let payload =
            wire::encode(&request).map_err(|error| RPCError::Network(NetworkError::new(&error)))?;
        let deadline = Instant::now() + timeout;
        let transport = &self.network.transport;
        let call = transport.call(self.target, Service::Raft, payload, deadline);
        // For a transport that does not keep the deadline itself.
        let answer = match tokio::time::timeout_at(deadline, call).await {
            Ok(answer) => answer,
            Err(_) => {
                let reason = "deadline".to_owned();
                Err(TransportError::Lost { to: self.target, reason })
            }
        };
        self.pass_gate()?;
        match answer {
            Ok(answer) => wire::decode(answer)
                .map_err(|error| RPCError::Unreachable(Unreachable::new(&error))),
            Err(error @ (TransportError::NotSent { .. } | TransportError::Tls { .. })) => {
                Err(RPCError::Unreachable(Unreachable::new(&error)))
            }
            Err(error) => Err(RPCError::Network(NetworkError::new(&error))),
        }
    }

    async fn vote_with(
        &self,
        request: VoteRequest<Types>,
        pre: bool,
        timeout: Duration,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let vote = wire_vote(&request.vote);
        let last = wire_position(request.last_log_id.as_ref());
        let is_handover = request.leadership_transfer;
        let ask = if pre {
            Ask::PreVote { vote, last, is_handover }
        } else {
            Ask::Vote { vote, last, is_handover }
        };
        match self.ask(ask, timeout).await? {
            Answer::Vote { vote, granted, last } => {
                // A pre-vote names the term after this node's.
                let sent = from_vote(&request.vote);
                let own = Vote { term: sent.term.saturating_sub(u64::from(pre)), ..sent };
                Ok(VoteResponse::new(self.screened(vote, own)?, raft_log_id(last), granted))
            }
            other => Err(unexpected(&other)),
        }
    }

    async fn send_snapshot(
        &self,
        vote: &RaftVote,
        snapshot: &Arc<SnapshotView>,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let (outbox, to) = (&self.network.outbox, self.target);
        let Network { execution, owner, metrics, .. } = &self.network;
        let number = self.network.snapshot_ids.fetch_add(1, Ordering::Relaxed);
        let mut outgoing = outbox.begin(to, snapshot, number);
        let snapshot_id = outgoing.number;
        loop {
            let (snapshot, mut next) = (snapshot.clone(), outgoing.cursor.clone());
            let read = move || (snapshot.block(&mut next), next);
            let read = execution.run_blocking(owner, "read snapshot", read).await;
            let Some((block, next)) = read else {
                let error = ReplicationClosed::new("the node is stopping");
                return Err(StreamingError::Closed(error));
            };
            let block = block.map_err(|error| {
                openraft::StorageError::read_snapshot(
                    None,
                    openraft::impls::BoxedErrorSource::from_error(&error),
                )
            })?;
            let Some(block) = block else { break };
            let (offset, length) = (outgoing.offset, block.len() as u64);
            let ask = Ask::SnapshotBlock { snapshot_id, offset, block };
            match self.ask(ask, BLOCK_TIMEOUT).await? {
                Answer::BlockTaken => outgoing.taken(next, length),
                other => {
                    // The member has lost the blocks before, for example by a restart.
                    outbox.end(to);
                    return Err(unexpected(&other).into());
                }
            }
            if offset == 0 {
                tracing::info!(group = %self.network.group, %to, snapshot_id, "sending a snapshot");
                metrics.snapshots_sent.inc();
            }
            outbox.note(to, &outgoing);
        }
        let ask = Ask::SnapshotEnd { vote: wire_vote(vote), snapshot_id, length: outgoing.offset };
        let answer = self.ask(ask, INSTALL_TIMEOUT).await?;
        outbox.end(to);
        match answer {
            Answer::Installed { vote: theirs } => {
                Ok(SnapshotResponse::new(self.screened(theirs, from_vote(vote))?))
            }
            other => Err(unexpected(&other).into()),
        }
    }
}

impl Follower for Peer {
    async fn append(
        &self,
        request: &AppendEntriesRequest<Types>,
        heartbeat_timeout: Duration,
    ) -> Result<AppendEntriesResponse<Types>, RPCError<Types>> {
        let has = request.prev_log_id.as_ref().map_or(0, |last| last.index);
        if !request.entries.is_empty() && !self.network.outbox.reaches(has) {
            // Raft purges no entries that it is sending to a member. After this error it does, and sends a snapshot.
            let reason = "the member is too far behind for the log";
            return Err(RPCError::Unreachable(Unreachable::from_string(reason)));
        }
        if let Some(committed) = &request.leader_commit {
            self.network.lease.tell(committed.index);
        }
        let timeout = if request.entries.is_empty() { heartbeat_timeout } else { APPEND_TIMEOUT };
        let (sent, previous) = (from_vote(&request.vote), request.prev_log_id);
        let ask = Ask::Append {
            vote: wire_vote(&request.vote),
            previous: wire_position(request.prev_log_id.as_ref()),
            committed: wire_position(request.leader_commit.as_ref()),
            entries: request
                .entries
                .iter()
                .map(|entry| WireEntry::from(from_entry(entry.clone())))
                .collect(),
        };
        match self.ask(ask, timeout).await? {
            Answer::Appended => Ok(AppendEntriesResponse::Success),
            // No log conflicts with the empty one. `AppendedUpTo` is refused, because no release takes only a part of the entries.
            Answer::Conflict if previous.is_some() => Ok(AppendEntriesResponse::Conflict),
            Answer::HigherVote(vote) => {
                Ok(AppendEntriesResponse::HigherVote(self.screened(vote, sent)?))
            }
            other => Err(unexpected(&other)),
        }
    }

    fn is_pipelined(&self) -> bool {
        self.network.prober.has_level_3()
    }

    async fn log_passes(&self, log_index: u64) {
        if let Some(mut metrics) = self.network.raft_metrics.get().cloned() {
            loop {
                if metrics.borrow_and_update().last_log_index > Some(log_index) {
                    return;
                }
                if metrics.changed().await.is_err() {
                    break;
                }
            }
        }
        std::future::pending().await
    }

    async fn probed(&self) {
        self.network.progress.probed().await;
    }
}

impl RaftNetworkV2<Types> for Peer {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<Types>, RPCError<Types>> {
        self.append(&request, option.soft_ttl()).await
    }

    fn stream_append<'s, S>(
        &'s mut self,
        appends: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<Acknowledgements<'s>, RPCError<Types>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
    {
        let acknowledgements = pipeline::send(&*self, appends, option.soft_ttl());
        Box::pin(async { Ok(Box::pin(acknowledgements) as Acknowledgements<'s>) })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.vote_with(request, false, option.soft_ttl()).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.vote_with(request, true, option.soft_ttl()).await
    }

    async fn full_snapshot(
        &mut self,
        vote: RaftVote,
        snapshot: RaftSnapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let SnapshotData::View(view) = snapshot.snapshot else {
            let error = ReplicationClosed::new("a received snapshot cannot be forwarded");
            return Err(StreamingError::Closed(error));
        };
        let send = self.send_snapshot(&vote, &view);
        tokio::select! {
            biased;
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = send => sent,
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        // Who gets this message votes at once for the node that takes over.
        self.network.lease.give_up(request.from_leader().leader_id.term);
        let ask = Ask::TransferLeader {
            from: wire_vote(request.from_leader()),
            to: *request.to_node_id(),
            last: wire_position(request.last_log_id()),
        };
        match self.ask(ask, option.soft_ttl()).await? {
            Answer::TransferAccepted => Ok(Ok(())),
            Answer::TransferVoteChanged { expected, actual } => {
                let (expected, actual) = (raft_vote(expected), raft_vote(actual));
                Ok(Err(TransferLeaderError::VoteChanged { expected, actual }))
            }
            Answer::TransferNotFlushed { expected, actual } => {
                let (expected, actual) = (raft_log_id(expected), raft_log_id(actual));
                Ok(Err(TransferLeaderError::LogNotFlushed { expected, actual }))
            }
            other => Err(unexpected(&other)),
        }
    }
}
