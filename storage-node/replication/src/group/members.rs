//! Changing the members of a group, as its leader.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::{ChangeMembers, EmptyNode, Precondition, ServerState};
use stator_kit::task::boxed;

use super::GroupHandle;
use super::member_plan::{GroupMembers, Step, is_as_wanted, next_step};
use crate::ReadError;
use crate::ids::NodeId;
use crate::planted::{self, Bug};
use crate::raft::{RaftLogId, from_membership};

/// How long a change may take. Without a majority it would take for ever.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a successor may take to acknowledge the leader's log before a handover, beyond two round trips.
const CATCH_UP_TIME: Duration = Duration::from_secs(1);
/// A node that lacks no more entries than this gets them with its next message, also under load.
const LAG_ENTRIES_MAX: u64 = 1024;

impl GroupHandle {
    /// Returns the members that this leader is sending a snapshot, each with the bytes and the time so far.
    #[must_use]
    pub fn snapshots_in_flight(&self) -> Vec<(NodeId, (u64, Duration))> {
        self.inner.outbox.progress()
    }

    /// Whether the group has exactly these members, as far as this node knows, and no change of them is under way.
    #[must_use]
    pub fn has_members(&self, wanted: &GroupMembers) -> bool {
        let metrics = self.inner.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let members = &metrics.membership_config;
        let is_settled = members.log_id() == metrics.committed_membership_config.log_id();
        is_settled && is_as_wanted(&from_membership(members.membership()), wanted)
    }

    /// All members of the group, also those without a vote. `None` while a change of them is under way, or when the group has stopped.
    /// On a leader they are the newest after [`GroupHandle::read_index`].
    #[boxed]
    pub async fn settled_members(&self) -> Option<BTreeSet<NodeId>> {
        // Asks Raft itself. The metrics may be a moment old, and a new member may have answered this leader by then.
        let members = self.inner.raft.with_raft_state(|state| {
            let (newest, committed) =
                (state.membership_state.effective(), state.membership_state.committed());
            let is_settled = newest.log_id() == committed.log_id();
            is_settled
                .then(|| newest.nodes().map(|(node, _)| NodeId(*node)).collect::<BTreeSet<_>>())
        });
        members.await.ok().flatten()
    }

    /// Takes the next step towards the `wanted` members, if this node leads the group and a step is possible now. Call it
    /// again until [`GroupHandle::has_members`].
    ///
    /// # Cancel safety
    /// A change that has begun may end without the caller. A later call ends one that has stopped half-way.
    #[boxed]
    pub async fn change_members(&self, wanted: &GroupMembers) {
        let Some((step, based_on)) = self.next_member_step(wanted) else { return };
        let group = self.inner.group;
        tracing::info!(%group, ?step, "changing the members of a group");
        let with_nodes = |nodes: BTreeSet<NodeId>| -> BTreeMap<u64, EmptyNode> {
            nodes.into_iter().map(|node| (node.0, EmptyNode::new())).collect()
        };
        let ids = |nodes: BTreeSet<NodeId>| nodes.into_iter().map(|node| node.0).collect();
        let change = match step {
            Step::HandOver(to) => return self.hand_over(to).await,
            // Any change ends the one before.
            Step::EndChange => ChangeMembers::AddVoterIds(BTreeSet::new()),
            Step::Add(nodes) => ChangeMembers::AddNodes(with_nodes(nodes)),
            Step::Remove(nodes) => ChangeMembers::RemoveNodes(ids(nodes)),
            Step::Vote(voters) => ChangeMembers::ReplaceAllVoters(ids(voters)),
        };
        // Voters that leave do not go on as learners.
        let keeps_leavers = false;
        let condition = Precondition::LastMembershipLogId { last_membership_log_id: based_on };
        let change = self.inner.raft.change_membership_if(change, keeps_leavers, [condition]);
        match tokio::time::timeout(CHANGE_TIMEOUT, Box::pin(change)).await {
            Ok(Ok(_)) => {}
            Ok(Err(problem)) => {
                tracing::debug!(%group, %problem, "cannot change the members; will retry")
            }
            Err(_) => tracing::debug!(%group, "changing the members timed out"),
        }
    }

    /// Asks this leader to hand the group over to `to`. Returns once it was asked; watch [`GroupHandle::leader`].
    ///
    /// A handover stops the group's writes until `to` has the whole log, and a few large entries take long on a slow link. So the
    /// leader goes on serving until `to` has acknowledged the present end of the log, and gives up if that is late.
    ///
    /// # Errors
    /// [`ReadError::Timeout`] if `to` is too far behind; another [`ReadError`] if this node does not lead or has stopped.
    #[boxed]
    pub async fn transfer_leader(&self, to: NodeId) -> Result<(), ReadError> {
        if self.leadership().is_none() {
            return Err(ReadError::NotLeader { hint: self.leader() });
        }
        let mut metrics = self.inner.raft.metrics();
        let end =
            metrics.borrow_watched().last_log_index.filter(|_| !planted::has(Bug::EarlyHandover));
        let caught_up = async {
            while !self.members().iter().any(|member| member.node == to && member.matched >= end) {
                metrics.changed().await.map_err(|_| ReadError::StorageFailed)?;
            }
            Ok(())
        };
        let limit = CATCH_UP_TIME + self.inner.links.round_trip(to) * 2;
        tokio::time::timeout(limit, caught_up).await.unwrap_or(Err(ReadError::Timeout))?;
        let asked = self.inner.raft.trigger().transfer_leader(to.0).await;
        asked.map_err(|_| ReadError::StorageFailed)
    }

    /// Asks `to` to lead the group, and waits until this node does not lead it any more.
    async fn hand_over(&self, to: NodeId) {
        let mut servers = self.inner.raft.server_metrics();
        let handed_over = async {
            self.transfer_leader(to).await?;
            while servers.borrow_and_update().state == ServerState::Leader {
                servers.changed().await.map_err(|_| ReadError::StorageFailed)?;
            }
            Ok::<_, ReadError>(())
        };
        let group = self.inner.group;
        match tokio::time::timeout(CHANGE_TIMEOUT, handed_over).await {
            Ok(Ok(())) => {}
            Ok(Err(problem)) => {
                tracing::debug!(%group, %problem, "leadership handover failed; will retry")
            }
            Err(_) => tracing::debug!(%group, "leadership handover timed out"),
        }
    }

    /// The next step, and the entry with the members that it was decided from.
    fn next_member_step(&self, wanted: &GroupMembers) -> Option<(Step, Option<RaftLogId>)> {
        let (members, last_log) = {
            let metrics = self.inner.raft.metrics();
            let metrics = metrics.borrow_watched();
            // One change at a time. Until the last one is committed, another leader may undo it.
            let members = metrics.membership_config.clone();
            let is_settled = members.log_id() == metrics.committed_membership_config.log_id();
            if metrics.state != ServerState::Leader || !is_settled {
                return None;
            }
            (members, metrics.last_log_index.unwrap_or(0))
        };
        let others = self.members();
        let is_close = |node: NodeId| {
            let member = others.iter().find(|member| member.node == node);
            member.is_some_and(|member| {
                member.receives.is_none()
                    && member.silent.is_some_and(|silent| silent <= self.inner.silence_max)
                    && member
                        .matched
                        .is_some_and(|has| last_log.saturating_sub(has) <= LAG_ENTRIES_MAX)
            })
        };
        let present = from_membership(members.membership());
        let step = next_step(self.inner.node, &present, wanted, is_close)?;
        Some((step, *members.log_id()))
    }
}
