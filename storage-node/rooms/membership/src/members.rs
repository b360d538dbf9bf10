//! Reconciles each group's Raft membership with the catalog, as the group's leader.
//!
//! The catalog changes at once when a node is replaced ([`super::replacement`]) or a group gets other voters ([`super::placement`]).
//! The groups follow as their new members get the data. The next step follows from the catalog and the present members alone. So a new
//! leader simply goes on.

use std::time::Duration;

use stator_catalog::CatalogState;
use stator_core::routing::REQUEST_TIMEOUT;
use stator_group::replica::Replica;
use stator_replication::{GroupId, GroupMembers};
use tokio::time::{Instant, sleep};

use super::Membership;

/// How often a leader compares the members if nothing in the catalog changes.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// The pause between steps, and between checks of a new member's progress.
const STEP_EVERY: Duration = Duration::from_millis(300);

impl Membership {
    /// Changes the members of `group` whenever this node leads it and the catalog wants others, until the node stops.
    pub(super) async fn maintain_members(&self, group: GroupId) {
        let Some(local) = self.cluster.groups.get(group) else { return };
        let token = self.cluster.tasks.token();
        let mut versions = self.cluster.catalog.versions();
        loop {
            let is_done = !local.replica.leads() || self.approach_members(&local.replica).await;
            let pause = if is_done { self.cluster.tick(LOOK_EVERY) } else { sleep(STEP_EVERY) };
            tokio::select! {
                biased;
                () = token.cancelled() => return,
                changed = versions.changed(), if is_done => if changed.is_err() { return },
                () = pause => {}
            }
        }
    }

    /// Takes one step, if one is needed and possible. Returns whether the group has its members.
    async fn approach_members(&self, replica: &Replica) -> bool {
        let is_done =
            |wanted: Option<&GroupMembers>| wanted.is_none_or(|wanted| replica.has_members(wanted));
        if is_done(wanted(&self.cluster.catalog.current(), replica.id()).as_ref()) {
            return true;
        }
        // This node's catalog may be older than the members that another leader has given to the group.
        if self.cluster.barrier(Instant::now() + REQUEST_TIMEOUT).await.is_err() {
            return false;
        }
        let wanted = wanted(&self.cluster.catalog.current(), replica.id());
        if let Some(wanted) = wanted.as_ref().filter(|wanted| !is_done(Some(*wanted))) {
            replica.change_members(wanted).await;
        }
        is_done(wanted.as_ref())
    }
}

/// The members of a group by the catalog. Every node follows the meta group, with a vote or without. `None` before the cluster was
/// founded.
fn wanted(state: &CatalogState, group: GroupId) -> Option<GroupMembers> {
    let row = state.groups.get(&group)?;
    let voters = row.voters.iter().copied().collect();
    let nodes = state.nodes.keys().filter(|node| !row.voters.contains(node));
    let learners = nodes.filter(|_| group == GroupId::META).copied().collect();
    Some(GroupMembers { voters, learners })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use stator_catalog::rows::{GroupRow, NodeExtras, NodeRow};
    use stator_replication::NodeId;

    use super::*;

    #[test]
    fn every_node_follows_the_catalog_and_only_voters_hold_data() {
        let node = |node_id| NodeRow {
            node_id,
            name: node_id.to_string(),
            incarnation: 1,
            rack: String::new(),
            extras: NodeExtras::default(),
        };
        let group = |group_id| GroupRow { group_id, voters: vec![NodeId(1), NodeId(2), NodeId(5)] };
        let state = CatalogState {
            nodes: Arc::new([1, 2, 4, 5].map(|id| (NodeId(id), node(NodeId(id)))).into()),
            groups: Arc::new([0, 1].map(|id| (GroupId(id), group(GroupId(id)))).into()),
            ..CatalogState::default()
        };
        let voters = [1, 2, 5].map(NodeId).into();
        let learners = [NodeId(4)].into();
        assert_eq!(wanted(&state, GroupId(0)), Some(GroupMembers { voters, learners }));
        let voters = [1, 2, 5].map(NodeId).into();
        let learners = [].into();
        assert_eq!(wanted(&state, GroupId(1)), Some(GroupMembers { voters, learners }));
        assert_eq!(wanted(&CatalogState::default(), GroupId(0)), None);
    }
}
