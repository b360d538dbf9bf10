//! Opens a replica when the catalog makes this node a voter of a group, and closes it when the
//! catalog removes the node.
//!
//! A new replica is empty, and the group's leader fills it ([`super::members`]). A departing
//! replica may be the last to hold some data while the group still relies on it. So the node
//! removes it only when
//!
//! 1. this node's catalog, brought up to date, does not want it here, and
//! 2. the group's leader confirms its leadership and reports a committed membership without this
//!    node.
//!
//! Both conditions may change while the replica closes. So the node checks again after its Raft has
//! stopped and can no longer report its log position. If the group may still rely on the replica,
//! the node restarts it. An ended group relies on no replica ([`super::ending`]).
//!
//! One node begins each data group of the founding plan. If that node is lost before the others have the group's first entry, they do
//! not know the members and cannot elect a leader. So each voter writes that entry itself when it is overdue.
//!
//! The leader of the meta group does not give a group to a node that still holds a replica or remains of one
//! (`NodeReport::holds`). So what is not wanted here stays unwanted until it is gone.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use stator_catalog::CatalogState;
use stator_catalog::message::Refusal;
use stator_core::routing::calls::Members;
use stator_core::routing::{REQUEST_TIMEOUT, deadline_in};
use stator_group::faults;
use stator_group::faults::Fault;
use stator_kit::task::boxed;
use stator_replication::{GroupConfig, GroupHandle, GroupId, NodeId};
use tokio::time::{Instant, sleep, timeout_at};

use super::Membership;

/// Pause before a move is retried that was not possible yet.
const NOT_YET: Duration = Duration::from_secs(1);
/// Pause after the storage has failed.
const FAILED: Duration = Duration::from_secs(30);
/// How long after the founding of the cluster a voter waits for the first entry of a group.
const FIRST_ENTRY_WITHIN: Duration = Duration::from_secs(3);

/// What this node does with its replica of a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Move {
    /// Starts a replica that the catalog wants on this node.
    Open,
    /// Stops and removes a replica that the catalog no longer wants on this node.
    Close,
    /// Makes sure that a replica of the founding plan gets its first entry.
    Begin,
}

impl Membership {
    /// Opens and closes replicas until the node stops.
    pub(super) async fn host_groups(self: &Arc<Self>) {
        let token = self.cluster.tasks.token();
        let mut versions = self.cluster.catalog.versions();
        let mut under_way = BTreeSet::new();
        let mut running = FuturesUnordered::new();
        loop {
            let state = self.cluster.catalog.current();
            let open: BTreeSet<GroupId> = self.cluster.groups.all().keys().copied().collect();
            let held = self.cluster.replication.held_groups();
            let unbegun = open.iter().filter(|group| {
                state.cluster.is_some()
                    && **group != GroupId::META
                    && self.cluster.replication.lacks_first_entry(**group)
            });
            let unbegun = unbegun.map(|group| (*group, Move::Begin));
            for (group, next) in
                moves(&state, self.cluster.node_id(), &open, &held).into_iter().chain(unbegun)
            {
                // Run moves concurrently: removing the data of a large group is slow.
                if under_way.insert(group) {
                    running.push(async move {
                        self.take(next, group).await;
                        group
                    });
                }
            }
            tokio::select! {
                biased;
                () = token.cancelled() => return,
                Some(group) = running.next() => { under_way.remove(&group); }
                changed = versions.changed() => if changed.is_err() { return },
            }
        }
    }

    /// Makes one move, or waits until it is time to try it again.
    async fn take(self: &Arc<Self>, next: Move, group: GroupId) {
        let taken = match next {
            Move::Open => self.open_replica(group).await,
            Move::Close => self.close_replica(group).await,
            Move::Begin => self.begin_replica(group).await,
        };
        let pause = match taken {
            Ok(()) => return,
            Err(Refusal::StorageFailed) => FAILED,
            Err(refusal) => {
                tracing::debug!(%group, ?next, ?refusal, "cannot add or remove a replica; will retry");
                NOT_YET
            }
        };
        sleep(pause).await;
    }

    async fn open_replica(self: &Arc<Self>, group: GroupId) -> Result<(), Refusal> {
        // The group was initialized elsewhere, and its leader sends the membership.
        let config = GroupConfig { id: group, voters: Vec::new(), learners: Vec::new() };
        let opened = self.cluster.replication.open_group(config).await.map_err(|problem| {
            tracing::error!(%group, %problem, "cannot open a new replica");
            Refusal::StorageFailed
        });
        self.take_part(opened?);
        Ok(())
    }

    async fn begin_replica(self: &Arc<Self>, group: GroupId) -> Result<(), Refusal> {
        sleep(FIRST_ENTRY_WITHIN).await;
        if !self.cluster.replication.lacks_first_entry(group) {
            return Ok(());
        }
        tracing::info!(%group, "the first entry of a group has not arrived; this node writes it");
        self.cluster.stop_serving(group).await;
        let restarted =
            self.cluster.replication.write_first_entry(group).await.map_err(|problem| {
                tracing::error!(%group, %problem, "the replica of a group did not restart");
                Refusal::StorageFailed
            });
        self.take_part(restarted?.ok_or(Refusal::NotExecuted)?);
        Ok(())
    }

    /// Serves requests with a replica that has started, and does the group's work when it leads.
    fn take_part(self: &Arc<Self>, replica: GroupHandle) {
        let local = self.cluster.host(replica);
        self.cluster.start_group(&local);
    }

    async fn close_replica(self: &Arc<Self>, group: GroupId) -> Result<(), Refusal> {
        if self.cluster.groups.get(group).is_some() && !self.is_left_out(group).await? {
            return Err(Refusal::NotExecuted);
        }
        self.cluster.stop_serving(group).await;
        let node = Arc::clone(self);
        // Keep the replica if the check fails.
        let is_left_out = Box::pin(async move { node.is_left_out(group).await.unwrap_or(false) });
        let closed = self.cluster.replication.close_group(group, is_left_out).await.map_err(|problem| {
            tracing::error!(%group, %problem, "cannot remove an unassigned replica; will retry");
            Refusal::StorageFailed
        });
        match closed? {
            None => Ok(()),
            Some(replica) => {
                self.take_part(replica);
                Err(Refusal::NotExecuted)
            }
        }
    }

    /// Whether neither the catalog nor the group counts on this node's replica.
    async fn is_left_out(&self, group: GroupId) -> Result<bool, Refusal> {
        let (deadline, me) = (Instant::now() + REQUEST_TIMEOUT, self.cluster.node_id());
        let is_wanted = || is_wanted(&self.cluster.catalog.current(), me, group);
        if self.cluster.catalog.current().has_ended(group) {
            return Ok(true);
        }
        self.cluster.catch_up(deadline).await?;
        if is_wanted() {
            return Ok(false);
        }
        if faults::has(Fault::MembersNotAsked) {
            return Ok(true);
        }
        let members = self.cluster.route(&Members(group), deadline).await?;
        // The catalog may have changed meanwhile.
        Ok(!members.contains(&me) && !is_wanted())
    }

    /// Answers another node's router.
    #[boxed]
    pub async fn members_for_router(
        &self,
        group: GroupId,
        deadline_millis: u32,
    ) -> Result<Vec<NodeId>, Refusal> {
        self.members_as_leader(group, deadline_in(deadline_millis)).await
    }

    /// Names the members of a group, as its leader.
    ///
    /// # Errors
    /// Also fails during a membership change.
    async fn members_as_leader(
        &self,
        group: GroupId,
        deadline: Instant,
    ) -> Result<Vec<NodeId>, Refusal> {
        let local = self.cluster.local_group(group)?;
        local.replica.read_index(deadline).await?;
        let members = timeout_at(deadline, local.replica.settled_members()).await;
        let members = members.ok().flatten().ok_or(Refusal::NotExecuted)?;
        local.lead()?;
        Ok(members.into_iter().collect())
    }
}

/// Whether the node `me` is to have a replica of `group`. Every node follows the meta group.
fn is_wanted(state: &CatalogState, me: NodeId, group: GroupId) -> bool {
    group == GroupId::META || state.groups.get(&group).is_some_and(|row| row.voters.contains(&me))
}

/// What the node `me` has to do. It takes part in the groups `open`, and has at least remains of the groups `held`.
pub fn moves(
    state: &CatalogState,
    me: NodeId,
    open: &BTreeSet<GroupId>,
    held: &BTreeSet<GroupId>,
) -> BTreeMap<GroupId, Move> {
    let groups = state.groups.keys().chain(state.ending.iter()).copied();
    let next = |group: GroupId| match is_wanted(state, me, group) {
        true => (!open.contains(&group)).then_some(Move::Open),
        false => held.contains(&group).then_some(Move::Close),
    };
    groups.filter_map(|group| Some((group, next(group)?))).collect()
}
