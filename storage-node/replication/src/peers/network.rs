//! Raft's calls to other nodes, over the node's transport.

use std::future::Future;
use std::ops::Range;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{BoxStream, FuturesOrdered};
use futures::{FutureExt as _, Stream, StreamExt as _};
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::errors::{
    ErrorSource as _, NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable,
};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderError,
    TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::type_config::alias::WatchReceiverOf;
use openraft::{
    EmptyNode, EntryPayload, OptionalSend, RaftMetrics, RaftNetworkFactory, RaftNetworkV2,
};
use stator_engine::Budget;
use stator_kit::task::TaskOwner;
use tokio::time::Instant;

use super::pipeline::{self, Acknowledgement, Follower, Response};
use super::prober::Prober;
use super::screen::answered_vote;
use super::timeouts;
use super::wire::{self, Answer, Ask, Request, WireEntry, WirePosition, WireVote};
use crate::Execution;
use crate::check_quorum::CheckQuorum;
use crate::entry::{LogPosition, Vote};
use crate::gate::Gate;
use crate::ids::{GroupId, NodeId};
use crate::metrics::ReplicationMetrics;
use crate::planted::{self, Bug};
use crate::raft::{
    RaftEntry, RaftLogId, RaftSnapshot, RaftVote, Types, from_entry, from_log_id, from_vote,
    to_log_id, to_vote,
};
use crate::read_lease::Lease;
use crate::rpc::{
    Flight, Link, Links, SMALL_BYTES_MAX, Service, Transport, TransportError, transfer_time,
};
use crate::snapshot::outbox::Outbox;
use crate::snapshot::{SnapshotData, SnapshotView};
use crate::state::progress::Progress;

/// The timeout for the response to a heartbeat or a vote request.
pub(crate) const LATE_ANSWER_MAX: Duration = Duration::from_secs(3);
/// How long a member may take to write one block of a snapshot, beyond the time on the link.
const BLOCK_TIME: Duration = Duration::from_secs(5);
/// The longest pause after a block. The group lacks a replica meanwhile, and the snapshot must outrun the log.
const BLOCK_PAUSE_MAX: Duration = Duration::from_millis(10);
/// How long a member may take to make a received snapshot durable before the sender asks again.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(600);

type Acknowledgements<'s> = BoxStream<'s, Acknowledgement>;

/// Makes the connections of one group.
#[derive(Clone)]
pub(crate) struct Network {
    pub(crate) group: GroupId,
    /// Set once Raft has started.
    pub(crate) raft_metrics: Arc<OnceLock<WatchReceiverOf<Types, RaftMetrics<Types>>>>,
    pub(crate) progress: Arc<Progress>,
    pub(crate) prober: Arc<Prober>,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) links: Arc<Links>,
    pub(crate) check_quorum: Arc<CheckQuorum>,
    pub(crate) heartbeat_interval: Duration,
    pub(crate) gate: Arc<Gate>,
    /// Numbers the transfers of snapshots from this process, from a random number on.
    pub(crate) snapshot_ids: Arc<AtomicU64>,
    pub(crate) outbox: Arc<Outbox>,
    pub(crate) lease: Arc<Lease>,
    pub(crate) metrics: ReplicationMetrics,
    pub(crate) budget: Budget,
    pub(crate) execution: Execution,
    pub(crate) owner: TaskOwner,
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, _node: &EmptyNode) -> Peer {
        let target = NodeId(target);
        Peer {
            network: self.clone(),
            target,
            link: self.links.to(target),
            is_behind: AtomicBool::new(false),
        }
    }
}

/// One other node, as a group sees it.
pub(crate) struct Peer {
    network: Network,
    target: NodeId,
    link: Arc<Link>,
    /// Set once the peer is found to lack entries of earlier terms. [`Self::skip_known`] then stops probing.
    is_behind: AtomicBool,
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

/// Returns an append message with the range `entries` of the entries in `request`.
fn append_of(request: &AppendEntriesRequest<Types>, entries: Range<usize>) -> Ask {
    let before = request.entries.iter().take(entries.start).next_back().map(|entry| &entry.log_id);
    Ask::Append {
        vote: wire_vote(&request.vote),
        previous: wire_position(before.or(request.prev_log_id.as_ref())),
        committed: wire_position(request.leader_commit.as_ref()),
        entries: (request.entries.iter().take(entries.end).skip(entries.start))
            .map(|entry| WireEntry::from(from_entry(entry.clone())))
            .collect(),
    }
}

/// Returns about how many bytes an entry adds to a message.
fn size_bytes(entry: &RaftEntry) -> usize {
    const FRAMING_BYTES: usize = 16;
    match &entry.payload {
        EntryPayload::Normal(command) => FRAMING_BYTES + command.0.len(),
        EntryPayload::Blank | EntryPayload::Membership(_) => FRAMING_BYTES,
    }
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

    /// Makes a small call that the peer answers at once, and measures its round trip.
    async fn ask_and_measure(&self, ask: Ask) -> Result<Answer, RPCError<Types>> {
        let sent = Instant::now();
        let timeout = LATE_ANSWER_MAX + timeouts::slow_disk_time(self.link.sync_time());
        let answer = self.ask(ask, timeout).await?;
        self.link.note_round_trip(sent.elapsed());
        Ok(answer)
    }

    /// Sends bulk data. The timeout allows for 0.5 Mbit/s, but the call fails early if the peer falls silent.
    async fn ask_in_bulk(
        &self,
        ask: Ask,
        flight: Flight<'_>,
        work_time: Duration,
    ) -> Result<Answer, RPCError<Types>> {
        let answer = tokio::select! {
            biased;
            answer = self.ask(ask, work_time + flight.time_max()) => answer?,
            () = timeouts::silence(&self.link) => {
                return Err(RPCError::Network(NetworkError::from_string("the member is silent")));
            }
        };
        flight.arrived();
        Ok(answer)
    }

    /// Sends the entries of `request`. Returns the answer, and how many entries it acknowledges if it is a success.
    async fn send_append(
        &self,
        request: &AppendEntriesRequest<Types>,
    ) -> Result<(Answer, usize), RPCError<Types>> {
        let (count, bytes) = (request.entries.len(), request.entries.iter().map(size_bytes).sum());
        let ask = || append_of(request, 0..count);
        let answer = if count == 0 && planted::has(Bug::LateAnswersDropped) {
            self.ask(ask(), self.network.heartbeat_interval).await
        } else if count > 0 && planted::has(Bug::FixedDeadline) {
            self.ask(ask(), Duration::from_secs(1)).await
        } else if count == 0 {
            let call = || self.ask_and_measure(ask());
            timeouts::first_of_repeats(self.network.heartbeat_interval, call).await
        } else if bytes <= SMALL_BYTES_MAX {
            self.ask(ask(), timeouts::answer_time(&self.link) + transfer_time(bytes)).await
        } else if let Some(count) = self.skip_known(request).boxed().await? {
            return Ok((Answer::Appended, count));
        } else {
            return self.send_in_pieces(request).boxed().await;
        };
        Ok((answer?, count))
    }

    /// Probes how many entries of a large append the peer already has. Returns `None` if the entries must be sent.
    ///
    /// A new leader searches for the end of a follower's log by sending entries from the middle of its own. The follower usually has
    /// them, and on a slow link they would stall the group. By Raft's log matching, a follower that accepts an entry has all earlier
    /// ones. So this sends only the end of the append, then the end of its first half, and so on.
    async fn skip_known(
        &self,
        request: &AppendEntriesRequest<Types>,
    ) -> Result<Option<usize>, RPCError<Types>> {
        let (entries, term) = (&request.entries, from_vote(&request.vote).term);
        let is_old = entries.first().is_some_and(|first| from_log_id(&first.log_id).term < term);
        if !is_old || self.is_behind.load(Ordering::Relaxed) {
            return Ok(None);
        }
        let mut end = entries.len();
        while end > 1 {
            let sizes = entries.iter().take(end).rev().map(size_bytes);
            let (count, bytes) = timeouts::fitting(sizes, SMALL_BYTES_MAX);
            let ask = append_of(request, end - count..end);
            let flight = self.link.admit(|_| bytes).await;
            match self.ask_in_bulk(ask, flight, timeouts::answer_time(&self.link)).await? {
                Answer::Appended => return Ok(Some(end)),
                Answer::Conflict => end /= 2,
                _ => return Ok(None),
            }
        }
        self.is_behind.store(true, Ordering::Relaxed);
        Ok(None)
    }

    /// Sends a large append in pieces that fit the link's window. The pieces are pipelined, so the link stays full. If a piece
    /// fails, the earlier ones still count as acknowledged.
    async fn send_in_pieces(
        &self,
        request: &AppendEntriesRequest<Types>,
    ) -> Result<(Answer, usize), RPCError<Types>> {
        let (mut sent, mut acknowledged, mut in_flight) = (0, 0, FuturesOrdered::new());
        let admit = |from: usize| async move {
            let mut count = 0;
            let size = |limit| {
                let sizes = request.entries.iter().skip(from).map(size_bytes);
                let (fitting, bytes) = timeouts::fitting(sizes, limit);
                count = fitting;
                bytes
            };
            let flight = self.link.admit(size).await;
            (flight, from..from + count)
        };
        let mut admitted = pin!(admit(0));
        while acknowledged < request.entries.len() {
            tokio::select! {
                biased;
                Some((answer, end)) = in_flight.next() => match answer {
                    Ok(Answer::Appended) => acknowledged = end,
                    answer if acknowledged == 0 => return Ok((answer?, 0)),
                    _ => break,
                },
                (flight, piece) = &mut admitted, if sent < request.entries.len() => {
                    sent = piece.end;
                    let (ask, time) = (append_of(request, piece), timeouts::answer_time(&self.link));
                    in_flight.push_back(self.ask_in_bulk(ask, flight, time).map(move |answer| (answer, sent)));
                    admitted.set(admit(sent));
                }
            }
        }
        Ok((Answer::Appended, acknowledged))
    }

    async fn vote_with(
        &self,
        request: VoteRequest<Types>,
        pre: bool,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let vote = wire_vote(&request.vote);
        let last = wire_position(request.last_log_id.as_ref());
        let is_handover = request.leadership_transfer_from.is_some();
        let ask = if pre {
            Ask::PreVote { vote, last, is_handover }
        } else {
            Ask::Vote { vote, last, is_handover }
        };
        match self.ask_and_measure(ask).await? {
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
            let budget = self.network.budget.clone();
            let read = move || {
                let (began, block) = (Instant::now(), snapshot.block(&mut next));
                let bytes = block.iter().flatten().map(Bytes::len).sum();
                (block, next, budget.spend(began.elapsed(), bytes))
            };
            let read = execution.run_blocking(owner, "read snapshot", read).await;
            let Some((block, next, pause)) = read else {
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
            // Sending counts as a part of the pause.
            let next_read = Instant::now() + pause.min(BLOCK_PAUSE_MAX);
            let (offset, length) = (outgoing.offset, block.len() as u64);
            let flight = self.link.admit(|_| block.len()).await;
            let ask = Ask::SnapshotBlock { snapshot_id, offset, block };
            match self.ask_in_bulk(ask, flight, BLOCK_TIME).await? {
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
            if Instant::now() < next_read {
                tokio::time::sleep_until(next_read).await;
            }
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
    ) -> Result<Response, RPCError<Types>> {
        if self.network.check_quorum.is_silent() && !planted::has(Bug::LateAnswersDropped) {
            let reason = "the leader has no majority, and lets the others elect";
            return Err(RPCError::Unreachable(Unreachable::from_string(reason)));
        }
        let has = request.prev_log_id.as_ref().map_or(0, |last| last.index);
        if !request.entries.is_empty() && !self.network.outbox.reaches(has) {
            // Raft purges no entries that it is sending to a member. After this error it does, and sends a snapshot.
            let reason = "the member is too far behind for the log";
            return Err(RPCError::Unreachable(Unreachable::from_string(reason)));
        }
        if let Some(committed) = &request.leader_commit {
            self.network.lease.tell(committed.index);
        }
        let (sent, previous) = (from_vote(&request.vote), request.prev_log_id);
        let (answer, count) = self.send_append(request).await?;
        match answer {
            Answer::Appended if count < request.entries.len() => {
                let last = request.entries.iter().take(count).next_back();
                Ok(Response::PartialSuccess(last.map(|entry| entry.log_id)))
            }
            Answer::Appended => Ok(Response::Success),
            // No log conflicts with the empty one. `AppendedUpTo` is refused, because no release takes only a part of the entries.
            Answer::Conflict => previous.map(Response::Conflict).ok_or_else(|| unexpected(&answer)),
            Answer::HigherVote(vote) => Ok(Response::HigherVote(self.screened(vote, sent)?)),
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
        _option: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        Ok(self.append(&request).await?.into_result(&request))
    }

    fn stream_append<'s, S>(
        &'s mut self,
        appends: S,
        _option: RPCOption,
    ) -> BoxFuture<'s, Result<Acknowledgements<'s>, RPCError<Types>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
    {
        let acknowledgements = pipeline::send(&*self, appends);
        Box::pin(async { Ok(Box::pin(acknowledgements) as Acknowledgements<'s>) })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        _option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.vote_with(request, false).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types>,
        _option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.vote_with(request, true).await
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
        _option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        // Who gets this message votes at once for the node that takes over.
        self.network.lease.give_up(request.from_leader().leader_id.term);
        let ask = Ask::TransferLeader {
            from: wire_vote(request.from_leader()),
            to: *request.to_node_id(),
            last: wire_position(request.last_log_id()),
        };
        match self.ask(ask, LATE_ANSWER_MAX).await? {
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
