//! This node's replica of a group, as every room may use it. It cannot write: only [`super::leader`] proposes to the log.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use stator_catalog::message::Refusal;
use stator_kit::task::boxed;
use stator_replication::{
    GroupHandle, GroupId, GroupMembers, GroupStatus, NodeId, ReadError, Tail, TailPosition, Work,
};
use stator_types::Hlc;
use tokio::sync::watch;
use tokio::time::Instant;

/// A [`GroupHandle`] without the right to propose. Each method is that of the handle.
pub struct Replica {
    /// Visible in this crate alone.
    pub(super) handle: GroupHandle,
}

impl Replica {
    pub(super) fn new(handle: GroupHandle) -> Self {
        Self { handle }
    }

    /// Returns the id of the group.
    pub fn id(&self) -> GroupId {
        self.handle.id()
    }

    /// Returns the leader as far as this node knows. `None` if the node has not heard from it for as long as an election takes.
    pub fn leader(&self) -> Option<NodeId> {
        self.handle.leader()
    }

    /// Whether the group has a leader that can decide. If that is this node, a majority must have followed it lately.
    pub fn is_led(&self) -> bool {
        self.handle.is_led()
    }

    /// Whether this node leads the group and may evaluate requests.
    pub fn leads(&self) -> bool {
        self.handle.leadership().is_some()
    }

    /// Whether a log entry may have several commands, as a round of writes needs.
    pub fn shares_entries(&self) -> bool {
        self.handle.shares_entries()
    }

    /// Returns what this replica has done since it started.
    pub fn work(&self) -> Work {
        self.handle.work()
    }

    /// Waits until the leader may have changed. Call it before checking the leader and await it afterwards, to miss no change.
    pub fn leadership_changed(&self) -> impl Future<Output = ()> + use<> {
        self.handle.leadership_changed()
    }

    /// Whether this node votes in the group, and does not only follow it.
    pub fn is_voter(&self) -> bool {
        self.handle.is_voter()
    }

    /// Whether the replica's storage or a task of Raft has failed, so that it serves nothing until a restart.
    pub fn has_failed(&self) -> bool {
        self.handle.has_failed()
    }

    /// Whether the replica's data may be read. Ask again after a read: it counts only if the data was readable to its end.
    ///
    /// A replica that is behind leaves reads to the others, also during an election. Once it hears no leader, it cannot
    /// catch up and no other replica may be within reach, so it serves what it has.
    pub fn is_readable(&self) -> bool {
        let can_catch_up = || self.handle.hears_leader() || self.leader().is_some();
        self.is_in_service() && !(self.is_behind() && can_catch_up())
    }

    /// Whether the replica has whole data and takes new entries, whatever its lag.
    pub fn is_in_service(&self) -> bool {
        self.handle.is_readable() && !self.handle.is_paused()
    }

    /// Returns the time since the replica last had all that its leader called committed.
    /// It is zero while the replica knows of no committed entry that it lacks.
    pub fn lag(&self) -> Duration {
        self.handle.lag()
    }

    /// Whether [`Self::lag`] exceeds a second (ADR 0093).
    pub fn is_behind(&self) -> bool {
        self.handle.is_behind()
    }

    /// Makes the replica refuse new log entries, or accept them again.
    pub fn set_paused(&self, is_paused: bool) {
        self.handle.set_paused(is_paused);
    }

    /// Whether the replica refuses new log entries.
    pub fn is_paused(&self) -> bool {
        self.handle.is_paused()
    }

    /// Whether a snapshot is replacing the replica's data.
    pub fn is_installing(&self) -> bool {
        self.handle.is_installing()
    }

    /// Keeps this node from evaluating requests even while it leads, until it knows whether its clock is right.
    pub fn hold_back(&self, held_back: bool) {
        self.handle.hold_back(held_back);
    }

    /// Sets whether this node tries to be the first candidate when the leader is gone. By default it does.
    pub fn set_eager(&self, is_eager: bool) {
        self.handle.set_eager(is_eager);
    }

    /// Sets whether this node may rely on leases while it leads. By default it may not.
    pub fn allow_lease(&self, is_allowed: bool) {
        self.handle.allow_lease(is_allowed);
    }

    /// Returns the members that this leader is sending a snapshot, each with the bytes and the time so far.
    pub fn snapshots_in_flight(&self) -> Vec<(NodeId, (u64, Duration))> {
        self.handle.snapshots_in_flight()
    }

    /// Returns where the group stands, as this node sees it.
    pub fn status(&self) -> GroupStatus {
        self.handle.status()
    }

    /// Asks this leader to hand the group over to `to`. Returns before the handover has ended; watch [`Self::leader`].
    #[boxed]
    pub async fn transfer_leader(&self, to: NodeId) -> Result<(), ReadError> {
        self.handle.transfer_leader(to).await
    }

    /// Waits until a read of the engine sees every write of the group that was acknowledged before the call.
    pub async fn read_index(&self, deadline: Instant) -> Result<(), Refusal> {
        Ok(self.handle.read_index(deadline).await?)
    }

    /// On a follower, waits until it has applied every write that was acknowledged or read before the call.
    ///
    /// Returns `false` if this node leads, lags, or cannot confirm the leader. The caller then asks the leader.
    pub async fn follower_read_index(&self, deadline: Instant) -> bool {
        self.handle.follower_read_index(deadline).await
    }

    /// Returns all members, also those without a vote. `None` while they change, or when the group has stopped.
    #[boxed]
    pub async fn settled_members(&self) -> Option<BTreeSet<NodeId>> {
        self.handle.settled_members().await
    }

    /// Whether the group has exactly the `wanted` members, as far as this node knows, and no change of them is under way.
    pub fn has_members(&self, wanted: &GroupMembers) -> bool {
        self.handle.has_members(wanted)
    }

    /// Changes the group's members towards `wanted`. Call it again until [`Self::has_members`].
    #[boxed]
    pub async fn change_members(&self, wanted: &GroupMembers) {
        self.handle.change_members(wanted).await;
    }

    /// Returns a watch on the index of the last entry that this node has applied, 0 before the first.
    pub fn applied(&self) -> watch::Receiver<u64> {
        self.handle.applied()
    }

    /// Returns the last entry that this node has applied.
    pub fn tail_position(&self) -> TailPosition {
        self.handle.tail_position()
    }

    /// Returns the next applied entries after `after`. `None` if this node's log does not continue that position.
    pub fn tail(&self, after: TailPosition) -> std::io::Result<Option<Tail>> {
        self.handle.tail(after)
    }

    /// Returns a timestamp after every one that this group has applied or issued, and not before the wall clock.
    pub fn next_hlc(&self) -> Hlc {
        self.handle.next_hlc()
    }

    /// Makes all further timestamps of this group later than `hlc`, which another group has issued.
    pub fn observe_hlc(&self, hlc: Hlc) {
        self.handle.observe_hlc(hlc);
    }

    /// Returns how many records were appended under each prefix since the last call. Only one reader may call it.
    pub fn take_appended(&self) -> BTreeMap<Bytes, u64> {
        self.handle.take_appended()
    }

    /// Waits until [`Self::take_appended`] may return something.
    #[boxed]
    pub async fn appended(&self) {
        self.handle.appended().await;
    }
}
