//! Removing nodes.
//!
//! 1. The catalog marks the node (`leave_plan.rs`).
//! 2. Its replicas go to other nodes, one after the other (`placement.rs`, `members.rs`).
//! 3. When it has none left, its row is deleted. The process notices and stops participating
//!    (`storage-node/src/node/seats.rs`).
//!
//! A node that is down can leave too. Its replicas are then rebuilt from the remaining ones.

use stator_admin_api::{ClusterStatus, GroupStatus, NodeState, RemoveNodeResponse};
use stator_catalog::message::{ControlOperation, encode};
use stator_kit::task::boxed;
use stator_model::error::ApiError;
use tokio::time::Instant;

use super::Membership;
use super::leave_plan::{LeaveOrder, unknown};

impl Membership {
    /// Begins to remove the node `name`. Returns when the catalog has marked it.
    ///
    /// # Errors
    /// A human-readable reason. Nothing has changed, unless the deadline passed.
    #[boxed]
    pub async fn remove_node(
        &self,
        name: &str,
        deadline: Instant,
    ) -> Result<RemoveNodeResponse, ApiError> {
        self.cluster.barrier(deadline).await?;
        if self.cluster.node_named(name).is_none() {
            return Err(unknown(name));
        }
        check_replicas(&self.cluster.cluster_status().await, name).map_err(ApiError::validation)?;
        self.set_leaving(name, true, deadline).await
    }

    /// Cancels a node's removal. The node may have lost replicas meanwhile, and gets new ones.
    ///
    /// # Errors
    /// As [`Self::remove_node`].
    #[boxed]
    pub async fn keep_node(
        &self,
        name: &str,
        deadline: Instant,
    ) -> Result<RemoveNodeResponse, ApiError> {
        self.set_leaving(name, false, deadline).await
    }

    async fn set_leaving(
        &self,
        name: &str,
        is_leaving: bool,
        deadline: Instant,
    ) -> Result<RemoveNodeResponse, ApiError> {
        let order = LeaveOrder { name: name.to_owned(), is_leaving };
        let answer =
            self.cluster.control(ControlOperation::SetLeaving, encode(&order), deadline).await?;
        tracing::info!(name, is_leaving, "recorded whether a node is leaving");
        // So that this node shows the new state at once.
        if self.cluster.barrier(deadline).await.is_err() {
            tracing::debug!("the local catalog does not show the change yet");
        }
        serde_json::from_slice(&answer)
            .map_err(|problem| ApiError::internal(format!("unreadable answer: {problem}")))
    }
}

/// Refuses to remove a node that is down if a group has no majority without it. Such a group cannot
/// add a replica, and the node may have data that the others lack.
fn check_replicas(status: &ClusterStatus, name: &str) -> Result<(), String> {
    let is_away = |name: &str| {
        let node = status.nodes.iter().find(|node| node.name == name);
        node.is_none_or(|node| matches!(node.state, NodeState::Unreachable | NodeState::NotVoting))
    };
    if !is_away(name) {
        return Ok(());
    }
    let needs_it = |group: &&GroupStatus| {
        let others = group.voters.iter().filter(|voter| !is_away(&voter.name)).count();
        group.voters.iter().any(|voter| voter.name == name) && others <= group.voters.len() / 2
    };
    let groups: Vec<String> =
        status.groups.iter().filter(needs_it).map(|group| group.group_id.to_string()).collect();
    if groups.is_empty() {
        return Ok(());
    }
    Err(format!(
        "{name} is down, and these replica groups have no majority without it: {}. Start it or the other nodes that are down, \
             then remove it",
        groups.join(", ")
    ))
}

#[cfg(test)]
mod tests {
    use stator_admin_api::{NodeStatus, VoterStatus};

    use super::*;

    /// Whether `a` may be removed from a cluster with a group of these voters, while some nodes are away.
    fn check(voters: &[&str], away: &[(&str, NodeState)], expected: bool) {
        let node = |name: &&str| {
            let state = away.iter().find(|(away, _)| away == name);
            let state = state.map_or(NodeState::Ready, |(_, state)| *state);
            NodeStatus { name: (*name).to_owned(), state, ..NodeStatus::default() }
        };
        let voter =
            |name: &&str| VoterStatus { name: (*name).to_owned(), ..VoterStatus::default() };
        let status = ClusterStatus {
            nodes: ["a", "b", "c", "d"].iter().map(node).collect(),
            groups: vec![GroupStatus {
                group_id: 3,
                voters: voters.iter().map(voter).collect(),
                ..GroupStatus::default()
            }],
            ..ClusterStatus::default()
        };
        let checked = check_replicas(&status, "a");
        assert_eq!(checked.is_ok(), expected, "{voters:?} {away:?}: {checked:?}");
    }

    #[test]
    fn a_dead_node_can_leave_if_every_group_has_a_majority_without_it() {
        use NodeState::{NotVoting, Unreachable};
        let all = &["a", "b", "c"];
        check(all, &[], true);
        check(all, &[("a", Unreachable)], true);
        check(all, &[("a", NotVoting)], true);
        check(all, &[("a", Unreachable), ("b", Unreachable)], false);
        check(&["b", "c", "d"], &[("a", Unreachable), ("b", Unreachable)], true);
        // Its group waits, and is given away when b is back.
        check(all, &[("b", Unreachable)], true);
        check(&["a"], &[("a", Unreachable)], false);
        check(&["a"], &[], true);
    }
}
