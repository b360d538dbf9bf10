//! The handle to one group on this node: who leads it, what it has applied, and how to read from it.
//!
//! [`propose`] writes through it, [`members`] changes who is in the group, [`succession`] replaces a silent leader,
//! and [`upkeep`] holds what only `upkeep.rs` asks of a group.

mod back_off;
mod compare;
mod confirm;
pub(crate) mod learners;
mod majority;
pub(crate) mod member_plan;
mod members;
pub(crate) mod proposals;
mod propose;
mod read_index;
mod succession;
pub(crate) mod tail;
mod upkeep;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::storage::RaftLogStorage as _;
use openraft::{Instant as _, ServerState};
use parking_lot::Mutex;
use stator_engine::Engine;
use stator_kit::clock::WallClock;
use stator_kit::task::TaskOwner;
use stator_kit::task::boxed;
use stator_types::Hlc;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use self::proposals::Proposals;
use self::propose::Proposal;
use self::read_index::ReadIndex;
use crate::check_quorum::CheckQuorum;
use crate::entry::LogPosition;
use crate::gate::Gate;
use crate::ids::{GroupId, NodeId, RequestId};
use crate::levels::Levels;
use crate::log::GroupLogStorage;
use crate::metrics::ReplicationMetrics;
use crate::peers::prober::Prober;
use crate::peers::timeouts::slow_disk_time;
use crate::planted::{self, Bug};
use crate::raft::from_log_id;
use crate::read_lease::Lease;
use crate::resources::Resources;
use crate::rpc::Links;
use crate::snapshot::outbox::Outbox;
use crate::state::index_snapshots::Meetings;
use crate::state::outcomes::RecentOutcomes;
use crate::state::progress::Progress;
use crate::state::remembered::outcome_at;
use crate::state_machine::Raft;
use crate::{GroupData, GroupStatus, Leadership, ReadError, VoterStatus};

/// The last entry of a log, or its purge point.
pub(crate) fn last_in(log: &GroupLogStorage) -> Option<LogPosition> {
    // The state is in memory, so the future is ready.
    let state = log.clone().get_log_state().now_or_never()?.ok()?;
    state.last_log_id.as_ref().map(from_log_id)
}

/// A handle to one group of this node. Clones are the same group.
#[derive(Clone)]
pub struct GroupHandle {
    inner: Arc<Inner>,
}

struct Inner {
    group: GroupId,
    node: NodeId,
    raft: Raft,
    engine: Arc<dyn Engine>,
    data: Arc<dyn GroupData>,
    meetings: Arc<Meetings>,
    outcomes: Arc<RecentOutcomes>,
    progress: Arc<Progress>,
    log: GroupLogStorage,
    outbox: Arc<Outbox>,
    read_index: ReadIndex,
    proposals: Mutex<Proposals<Proposal>>,
    /// Tells the task that serves `proposals` of a new one.
    proposed: Notify,
    levels: Arc<Levels>,
    prober: Arc<Prober>,
    lease: Arc<Lease>,
    check_quorum: Arc<CheckQuorum>,
    links: Arc<Links>,
    gate: Arc<Gate>,
    clock: Arc<dyn WallClock>,
    owner: TaskOwner,
    metrics: ReplicationMetrics,
    /// After this time without a word, a leader counts as gone, and so does the majority behind a leader. By then the
    /// group has usually elected a successor.
    silence_max: Duration,
    /// See [`GroupHandle::hold_back`].
    held_back: AtomicBool,
    /// See [`GroupHandle::set_eager`].
    is_eager: AtomicBool,
    /// See [`GroupHandle::distrust`].
    distrusted: AtomicBool,
    /// Whether a remembered request could not be read. The node ends then, and evaluates nothing until it has.
    has_forgotten: AtomicBool,
}

impl GroupHandle {
    pub(crate) fn new(
        group: GroupId,
        raft: Raft,
        log: GroupLogStorage,
        progress: Arc<Progress>,
        (outbox, meetings): (Arc<Outbox>, Arc<Meetings>),
        (lease, check_quorum): (Arc<Lease>, Arc<CheckQuorum>),
        resources: &Resources,
    ) -> Self {
        let owner = resources.owner.clone();
        let inner = Inner {
            group,
            node: resources.node,
            read_index: ReadIndex::new(raft.clone(), owner.clone()),
            proposals: Mutex::default(),
            proposed: Notify::new(),
            levels: resources.levels.clone(),
            prober: resources.prober.clone(),
            raft,
            engine: resources.engine.clone(),
            data: resources.data.clone(),
            meetings,
            outcomes: resources.outcomes.clone(),
            progress,
            log,
            outbox,
            lease,
            check_quorum,
            links: resources.links.clone(),
            gate: resources.gate.clone(),
            clock: resources.clock.clone(),
            owner,
            metrics: resources.metrics.clone(),
            silence_max: resources.timing.election_timeout_max * 2,
            held_back: AtomicBool::new(false),
            is_eager: AtomicBool::new(true),
            distrusted: AtomicBool::new(false),
            has_forgotten: AtomicBool::new(false),
        };
        Self { inner: Arc::new(inner) }
    }

    /// Returns the id of the group.
    #[must_use]
    pub fn id(&self) -> GroupId {
        self.inner.group
    }

    pub(crate) fn progress(&self) -> &Progress {
        &self.inner.progress
    }

    pub(crate) fn raft(&self) -> &Raft {
        &self.inner.raft
    }

    /// The leader as far as this node knows; `None` when the node has not heard from it for as long as an election takes.
    /// Raft itself names the last leader until there is another.
    #[must_use]
    pub fn leader(&self) -> Option<NodeId> {
        let (leader, leads) = {
            let servers = self.inner.raft.server_metrics();
            let servers = servers.borrow_watched();
            (servers.current_leader.map(NodeId)?, servers.state == ServerState::Leader)
        };
        // A replica that comes back to a group that this node has led finds the node itself in its last vote.
        let is_known = if leader == self.inner.node { leads } else { self.hears_leader() };
        (is_known && !self.inner.gate.is_closed()).then_some(leader)
    }

    /// Whether this node has lately heard a leader. Unlike [`GroupHandle::leader`], this lasts through a change of leader.
    #[must_use]
    pub fn hears_leader(&self) -> bool {
        self.inner.progress.hears_leader(self.inner.silence_max)
    }

    /// Whether the group has a leader who can decide. If that is this node, a majority must have followed it lately.
    #[must_use]
    pub fn is_led(&self) -> bool {
        match self.leader() {
            None => false,
            Some(leader) if leader != self.inner.node => true,
            Some(_) => self.leads_alone() || self.is_followed_within(self.inner.silence_max),
        }
    }

    /// Whether this node's storage of the group or a task of Raft has failed, so that it serves nothing until restarted. A replica that has ended has
    /// not failed.
    #[must_use]
    pub fn has_failed(&self) -> bool {
        let metrics = self.inner.raft.metrics();
        let has_stopped = metrics.borrow_watched().running_state.is_err();
        has_stopped && !self.inner.progress.has_ended()
            || self.inner.log.has_failed()
            || self.inner.progress.has_panicked()
    }

    /// Whether this node votes in the group, and does not only follow it.
    #[must_use]
    pub fn is_voter(&self) -> bool {
        let metrics = self.inner.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        // `voter_ids` would allocate seven times.
        let mut voters = metrics.membership_config.get_joint_config().iter();
        voters.any(|voters| voters.contains(&self.inner.node.0))
    }

    /// Keeps this node from evaluating in the group, even while it leads: [`GroupHandle::leadership`] is `None` then. For
    /// the time until the node knows whether its clock is right.
    pub fn hold_back(&self, held_back: bool) {
        self.inner.held_back.store(held_back, Ordering::Release);
    }

    /// Whether this node may rely on leases, as long as it leads: then [`GroupHandle::read_index`] mostly asks nobody. It may not
    /// until this is called. The caller knows whether the node's clock is right, and whether all members keep the promise that
    /// leases rest on.
    pub fn allow_lease(&self, is_allowed: bool) {
        self.inner.lease.allow(is_allowed);
    }

    /// `Some` while this node leads the group *and* has applied an entry of its own term. That entry comes after every
    /// entry of earlier terms, so only then may the node evaluate.
    #[must_use]
    pub fn leadership(&self) -> Option<Leadership> {
        let metrics = self.inner.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let is_leader = metrics.state == ServerState::Leader && metrics.vote.committed;
        let is_kept = self.inner.held_back.load(Ordering::Acquire)
            || self.inner.has_forgotten.load(Ordering::Acquire)
            || self.inner.gate.is_closed();
        if !is_leader || is_kept || self.inner.progress.has_ended() {
            return None;
        }
        let term = metrics.vote.leader_id.term;
        let applied = self.inner.progress.position()?;
        (applied.term == term).then_some(Leadership { term })
    }

    /// Waits until [`GroupHandle::leader`] or [`GroupHandle::leadership`] may have changed since this call. Call it before
    /// checking them and await it afterwards, or a change in between is missed.
    ///
    /// # Cancel safety
    /// Nothing is lost by dropping the future.
    pub fn leadership_changed(&self) -> impl Future<Output = ()> + use<> {
        let mut roles = self.inner.progress.roles();
        let mut term = self.inner.progress.applied_term();
        term.mark_unchanged();
        async move {
            tokio::select! {
                biased;
                _ = roles.changed() => {}
                _ = term.changed() => {}
            }
        }
    }

    /// Makes sure that this node leads, and waits until it has applied everything that was acknowledged by then. After it a read
    /// of the engine is linearizable. So is one before it, if the node has led in the same term since then.
    ///
    /// A leader with a lease knows that it leads. Others ask a majority, and callers that wait together share one round.
    ///
    /// # Errors
    /// [`ReadError`]; nothing may be read then.
    pub async fn read_index(&self, deadline: Instant) -> Result<(), ReadError> {
        if self.inner.log.has_failed() {
            return Err(ReadError::StorageFailed);
        }
        if self.inner.progress.has_ended() || self.inner.gate.is_closed() {
            return Err(ReadError::NotLeader { hint: None });
        }
        if self.leads_alone() {
            return self.apply_announced(deadline).await;
        }
        if self.holds_lease() {
            self.inner.metrics.reads_by_lease.inc();
            return self.apply_announced(deadline).await;
        }
        self.inner.metrics.reads_by_round.inc();
        if self.leadership().is_some() && self.confirm(self.inner.node, deadline).await.is_some() {
            return self.apply_announced(deadline).await;
        }
        // Raft's own round also waits for a new leader's first entry, and tells a deposed leader of its successor.
        let round = tokio::time::timeout_at(deadline, self.inner.read_index.confirm(deadline));
        Box::pin(round).await.unwrap_or(Err(ReadError::Timeout))
    }

    /// Whether this node surely leads at this moment, although it asks nobody.
    fn holds_lease(&self) -> bool {
        let Some(Leadership { term }) = self.leadership() else {
            return false;
        };
        let sent = {
            let metrics = self.inner.raft.metrics();
            let metrics = metrics.borrow_watched();
            let is_same =
                metrics.state == ServerState::Leader && metrics.vote.leader_id.term == term;
            // When the newest message was sent that a majority has answered, not when the answers came.
            metrics.last_quorum_acked.filter(|_| is_same)
        };
        sent.is_some_and(|sent| self.inner.lease.holds(term, sent.into_inner()))
    }

    /// Waits until this node has applied everything that it has told others is committed. They may have applied it earlier, and
    /// shown it to somebody who now reads here.
    async fn apply_announced(&self, deadline: Instant) -> Result<(), ReadError> {
        self.apply_up_to(self.inner.lease.told(), deadline).await
    }

    async fn apply_up_to(&self, log_index: u64, deadline: Instant) -> Result<(), ReadError> {
        if self.inner.progress.position().map_or(0, |applied| applied.log_index) >= log_index {
            return Ok(());
        }
        let mut applied = self.inner.progress.applied();
        let applied = applied.wait_for(|index| *index >= log_index);
        match tokio::time::timeout_at(deadline, applied).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) => Err(ReadError::StorageFailed),
            Err(_) => Err(ReadError::Timeout),
        }
    }

    /// Whether this node leads a group without any other voter.
    ///
    /// Then it is the majority itself: nobody else can have been elected, and it has applied what it has acknowledged. Only a leader
    /// changes the members, so this node cannot miss a new one. But while the group gets more voters, what is seen here may be a moment
    /// old. The first change that has other voters also needs a majority of the old ones: whoever is elected after it has the vote of
    /// this node, and that was given up before. The second change follows only when everybody here sees the first.
    fn leads_alone(&self) -> bool {
        self.is_only_voter()
            && self
                .leadership()
                .is_some_and(|Leadership { term }| !self.inner.lease.is_given_up(term))
    }

    /// The outcome of a request that took effect, if the group still remembers it. A large outcome is empty once it has left the memory.
    /// Conclusive only on a leader, under the latch of the request's item.
    #[must_use]
    pub fn remembered(&self, request: RequestId) -> Option<Bytes> {
        let stored = self.remembered_in_row(request)?;
        Some(self.inner.outcomes.resolve(self.inner.group, request, stored))
    }

    /// As [`Self::remembered`], but a large outcome is always empty.
    #[must_use]
    pub fn remembered_in_row(&self, request: RequestId) -> Option<Bytes> {
        let place = self.inner.progress.remembered().find(request)?;
        match outcome_at(&*self.inner.engine, self.inner.group, place, request) {
            Ok(stored) => stored,
            Err(error) => {
                // The request would be evaluated again, and its condition could fail because of its own effect.
                self.inner.has_forgotten.store(true, Ordering::Release);
                let message = format!("a remembered request cannot be read: {error}");
                self.inner.owner.report_failure("remembered", &message);
                None
            }
        }
    }

    /// Returns the next requests that took effect within two minutes and that `is_wanted` selects,
    /// from the log index `from` on. It returns about `count_max` at most.
    pub fn recent_requests(
        &self,
        from: u64,
        count_max: usize,
        is_wanted: impl Fn(RequestId) -> bool,
    ) -> crate::RecentRequests {
        let applied = self.inner.progress.position().map_or(0, |applied| applied.log_index);
        self.inner.progress.remembered().recent(from, applied, count_max, is_wanted)
    }

    /// Whether the group is idle, and needs an entry with the present time to forget old requests.
    #[must_use]
    pub fn awaits_time(&self) -> bool {
        self.inner.progress.remembered().awaits_time()
    }

    /// A time after every time applied or issued in this group, and not before the wall clock.
    #[must_use]
    pub fn next_hlc(&self) -> Hlc {
        self.inner.progress.next_hlc(Hlc::at(self.inner.clock.now()))
    }

    /// Returns the time of this node's wall clock.
    #[must_use]
    pub fn wall_time(&self) -> Hlc {
        Hlc::at(self.inner.clock.now())
    }

    /// The greatest time applied or issued in this group. It lies in the future if a clock was ahead.
    #[must_use]
    pub fn last_hlc(&self) -> Hlc {
        self.inner.progress.last_hlc()
    }

    /// Makes all times of this group later than `hlc`, which another group gave. Several groups agree on the time of one
    /// change like this, before they propose it.
    pub fn observe_hlc(&self, hlc: Hlc) {
        self.inner.progress.observe(hlc);
    }

    /// The index of the last entry applied on this node, 0 before the first.
    #[must_use]
    pub fn applied(&self) -> watch::Receiver<u64> {
        self.inner.progress.applied()
    }

    /// The prefixes of the [`crate::Append`]s that this node has applied since the last call, and the number of records
    /// under each.
    ///
    /// For one reader, which looks at the data itself first: records that came before the node started, or in a snapshot,
    /// are not counted.
    #[must_use]
    pub fn take_appended(&self) -> BTreeMap<Bytes, u64> {
        self.inner.progress.take_appended()
    }

    /// Waits until [`GroupHandle::take_appended`] may return something.
    ///
    /// # Cancel safety
    /// Nothing is lost by dropping the future.
    pub async fn appended(&self) {
        self.inner.progress.appended().await;
    }

    /// Whether anybody may read this node's data of the group.
    ///
    /// Nobody may while a snapshot replaces the data, or once the replica ends. And nobody may from a start until the node has
    /// applied what a leader calls committed: the engine may have lost its last writes, and reads must not go back behind earlier
    /// reads.
    ///
    /// Ask again after the read: it counts only if the data was readable to its end.
    #[must_use]
    pub fn is_readable(&self) -> bool {
        self.inner.progress.is_readable()
            && !self.inner.distrusted.load(Ordering::Acquire)
            && !self.inner.gate.is_closed()
    }

    /// Returns the time since this replica last had all that its leader called committed.
    /// It is zero while the replica knows of no committed entry that it lacks.
    #[must_use]
    pub fn lag(&self) -> Duration {
        self.inner.progress.lag.get()
    }

    /// Whether [`GroupHandle::lag`] exceeds a second (ADR 0093).
    #[must_use]
    pub fn is_behind(&self) -> bool {
        self.inner.progress.lag.is_behind() && !planted::has(Bug::LagIgnored)
    }

    /// Makes this node stand for election now, unless it has promised its vote to somebody else, or has come back to the group and
    /// lacks entries that it had.
    ///
    /// # Errors
    /// [`ReadError::StorageFailed`] when the group has stopped.
    #[boxed]
    pub async fn elect(&self) -> Result<(), ReadError> {
        if !self.inner.lease.promise.may_stand(Instant::now()) || !self.has_all_entries() {
            return Ok(());
        }
        self.stand().await.map_err(|_| ReadError::StorageFailed)
    }

    /// Whether this node led the group when it stopped, as far as it knew. The others may vote for it at once.
    #[must_use]
    pub fn led_last(&self) -> bool {
        self.inner.lease.promise.led_last()
    }

    /// Where the group stands, as this node sees it.
    #[must_use]
    pub fn status(&self) -> GroupStatus {
        let storage_failed = self.has_failed();
        let metrics = self.inner.raft.metrics();
        let metrics = metrics.borrow_watched();
        let is_leader = metrics.state == ServerState::Leader;
        let last_log = metrics.last_log_index.unwrap_or(0);
        let voters = metrics
            .membership_config
            .voter_ids()
            .map(|voter| {
                let matched = if voter == self.inner.node.0 {
                    metrics.last_log_index
                } else {
                    let replication = metrics.replication.as_ref();
                    let progress = replication.and_then(|voters| voters.get(&voter));
                    progress.and_then(|matched| matched.as_ref().map(|log_id| log_id.index))
                };
                let lag_entries = if is_leader {
                    Some(matched.map_or(last_log, |matched| last_log.saturating_sub(matched)))
                } else {
                    None
                };
                let heard = metrics.heartbeat.as_ref().and_then(|heard| *heard.get(&voter)?);
                let is_heard = voter == self.inner.node.0
                    || heard.is_some_and(|heard| {
                        heard.elapsed()
                            <= self.inner.silence_max
                                + self.inner.links.round_trip(NodeId(voter)) * 2
                                + slow_disk_time(self.inner.links.to(NodeId(voter)).sync_time())
                    });
                VoterStatus { node: NodeId(voter), matched, lag_entries, is_heard }
            })
            .collect();
        GroupStatus {
            id: self.inner.group,
            term: metrics.current_term,
            leader: self.leader(),
            is_leader,
            last_log,
            committed: metrics.local_committed.as_ref().map_or(0, |log_id| log_id.index),
            applied: self.inner.progress.position().map_or(0, |applied| applied.log_index),
            purged: metrics.purged.as_ref().map_or(0, |log_id| log_id.index),
            voters,
            is_joint: [&metrics.membership_config, &metrics.committed_membership_config]
                .iter()
                .any(|members| members.membership().get_joint_config().len() > 1),
            storage_failed,
        }
    }
}
