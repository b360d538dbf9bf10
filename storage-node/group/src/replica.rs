//! This node's replica of a group, as every room may use it. It cannot write: only [`super::leader`] proposes to the log.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use stator_catalog::message::Refusal;
use stator_kit::task::boxed;
use stator_replication::{GroupHandle, GroupId, GroupMembers, GroupStatus, NodeId, ReadError};
use stator_types::Hlc;
use tokio::sync::watch;
use tokio::time::Instant;

/// A [`GroupHandle`] without the right to propose. Each method is that of the handle.
pub struct Replica {
    /// Visible in this room alone.
    pub(super) handle: GroupHandle,
}

impl Replica {
    pub(super) fn new(handle: GroupHandle) -> Self {
        Self { handle }
    }

    pub fn id(&self) -> GroupId {
        self.handle.id()
    }

    pub fn leader(&self) -> Option<NodeId> {
        self.handle.leader()
    }

    pub fn is_led(&self) -> bool {
        self.handle.is_led()
    }

    /// Whether this node leads the group and may evaluate requests.
    pub fn leads(&self) -> bool {
        self.handle.leadership().is_some()
    }

    pub fn leadership_changed(&self) -> impl Future<Output = ()> + use<> {
        self.handle.leadership_changed()
    }

    pub fn is_voter(&self) -> bool {
        self.handle.is_voter()
    }

    pub fn has_failed(&self) -> bool {
        self.handle.has_failed()
    }

    pub fn is_readable(&self) -> bool {
        self.handle.is_readable()
    }

    pub fn hold_back(&self, held_back: bool) {
        self.handle.hold_back(held_back);
    }

    pub fn set_eager(&self, is_eager: bool) {
        self.handle.set_eager(is_eager);
    }

    pub fn allow_lease(&self, is_allowed: bool) {
        self.handle.allow_lease(is_allowed);
    }

    pub fn status(&self) -> GroupStatus {
        self.handle.status()
    }

    #[boxed]
    pub async fn transfer_leader(&self, to: NodeId) -> Result<(), ReadError> {
        self.handle.transfer_leader(to).await
    }

    /// Waits until a read of the engine sees every write of the group that was acknowledged before the call.
    pub async fn read_index(&self, deadline: Instant) -> Result<(), Refusal> {
        Ok(self.handle.read_index(deadline).await?)
    }

    pub async fn follower_read_index(&self, deadline: Instant) -> bool {
        self.handle.follower_read_index(deadline).await
    }

    #[boxed]
    pub async fn settled_members(&self) -> Option<BTreeSet<NodeId>> {
        self.handle.settled_members().await
    }

    pub fn has_members(&self, wanted: &GroupMembers) -> bool {
        self.handle.has_members(wanted)
    }

    #[boxed]
    pub async fn change_members(&self, wanted: &GroupMembers) {
        self.handle.change_members(wanted).await;
    }

    pub fn applied(&self) -> watch::Receiver<u64> {
        self.handle.applied()
    }

    pub fn next_hlc(&self) -> Hlc {
        self.handle.next_hlc()
    }

    pub fn observe_hlc(&self, hlc: Hlc) {
        self.handle.observe_hlc(hlc);
    }

    pub fn take_appended(&self) -> BTreeMap<Bytes, u64> {
        self.handle.take_appended()
    }

    #[boxed]
    pub async fn appended(&self) {
        self.handle.appended().await;
    }
}
