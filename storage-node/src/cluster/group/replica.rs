//! This node's replica of a group, as every room may use it. It cannot write: only [`super::leader`] proposes to the log.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::cluster::message::Refusal;
use crate::replication::{GroupHandle, GroupId, GroupMembers, GroupStatus, NodeId, ReadError};
use crate::types::Hlc;

/// A [`GroupHandle`] without the right to propose. Each method is that of the handle.
pub(in crate::cluster) struct Replica {
    /// Visible in this room alone.
    pub(super) handle: GroupHandle,
}

impl Replica {
    pub(super) fn new(handle: GroupHandle) -> Self {
        Self { handle }
    }

    pub(in crate::cluster) fn id(&self) -> GroupId {
        self.handle.id()
    }

    pub(in crate::cluster) fn leader(&self) -> Option<NodeId> {
        self.handle.leader()
    }

    pub(in crate::cluster) fn is_led(&self) -> bool {
        self.handle.is_led()
    }

    /// Whether this node leads the group and may evaluate requests.
    pub(in crate::cluster) fn leads(&self) -> bool {
        self.handle.leadership().is_some()
    }

    pub(in crate::cluster) fn leadership_changed(&self) -> impl Future<Output = ()> + use<> {
        self.handle.leadership_changed()
    }

    pub(in crate::cluster) fn is_voter(&self) -> bool {
        self.handle.is_voter()
    }

    pub(in crate::cluster) fn has_failed(&self) -> bool {
        self.handle.has_failed()
    }

    pub(in crate::cluster) fn is_readable(&self) -> bool {
        self.handle.is_readable()
    }

    pub(in crate::cluster) fn hold_back(&self, held_back: bool) {
        self.handle.hold_back(held_back);
    }

    pub(in crate::cluster) fn set_eager(&self, is_eager: bool) {
        self.handle.set_eager(is_eager);
    }

    pub(in crate::cluster) fn allow_lease(&self, is_allowed: bool) {
        self.handle.allow_lease(is_allowed);
    }

    pub(in crate::cluster) fn status(&self) -> GroupStatus {
        self.handle.status()
    }

    pub(in crate::cluster) async fn transfer_leader(&self, to: NodeId) -> Result<(), ReadError> {
        self.handle.transfer_leader(to).await
    }

    /// Waits until a read of the engine sees every write of the group that was acknowledged before the call.
    pub(in crate::cluster) async fn read_index(&self, deadline: Instant) -> Result<(), Refusal> {
        Ok(self.handle.read_index(deadline).await?)
    }

    pub(in crate::cluster) async fn follower_read_index(&self, deadline: Instant) -> bool {
        self.handle.follower_read_index(deadline).await
    }

    pub(in crate::cluster) async fn settled_members(&self) -> Option<BTreeSet<NodeId>> {
        self.handle.settled_members().await
    }

    pub(in crate::cluster) fn has_members(&self, wanted: &GroupMembers) -> bool {
        self.handle.has_members(wanted)
    }

    pub(in crate::cluster) async fn change_members(&self, wanted: &GroupMembers) {
        self.handle.change_members(wanted).await;
    }

    pub(in crate::cluster) fn applied(&self) -> watch::Receiver<u64> {
        self.handle.applied()
    }

    pub(in crate::cluster) fn next_hlc(&self) -> Hlc {
        self.handle.next_hlc()
    }

    pub(in crate::cluster) fn observe_hlc(&self, hlc: Hlc) {
        self.handle.observe_hlc(hlc);
    }

    pub(in crate::cluster) fn take_appended(&self) -> BTreeMap<Bytes, u64> {
        self.handle.take_appended()
    }

    pub(in crate::cluster) async fn appended(&self) {
        self.handle.appended().await;
    }
}
