//! Replacing a node that has lost its volume.
//!
//! 1. The node runs with its empty volume, and tells the token of its process
//!    (`storage-node/volume/src/identity/bootstrap/seats.rs`).
//! 2. The catalog gives its name to a new node with that token (`replace_plan.rs`).
//! 3. The process finds itself in the catalog, and starts as the new node.
//! 4. Each group adds it as a learner, and gives it its predecessor's vote once it has caught up
//!    (`members.rs`).
//!
//! A crash may come between any two steps. If the process ends before the third, the request has to be made again.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use stator_admin_api::{ClusterStatus, GroupStatus, NodeState, ReplaceNodeResponse};
use stator_catalog::CatalogState;
use stator_catalog::message::ControlOperation;
use stator_core::routing::REQUEST_TIMEOUT;
use stator_formats::{FormatLevel, needs_level};
use stator_kit::task::boxed;
use stator_model::error::ApiError;
use stator_replication::{GroupId, NodeId};
use stator_volume::identity::bootstrap::{DetailsAnswer, Standing, details_of, standing_of};
use tokio::time::Instant;

use super::Membership;
use super::replace_plan::{ReplaceOrder, finished_replacement};

/// How long the node may take to tell its token.
const ASK_TIMEOUT: Duration = Duration::from_secs(3);

impl Membership {
    /// Replaces the node `name`, whose volume is lost, by a new one of that name. Returns when the catalog has it. The new node
    /// then gets its replicas. It runs at `address`, or else at the address of its predecessor.
    ///
    /// # Errors
    /// A human-readable reason. Nothing has changed, unless the deadline passed.
    #[boxed]
    pub async fn replace_node(
        &self,
        name: &str,
        address: Option<&str>,
        deadline: Instant,
    ) -> Result<ReplaceNodeResponse, ApiError> {
        let Some(node) = self.cluster.node_named(name) else {
            return Err(ApiError::validation(format!("This cluster has no node {name}")));
        };
        if self.cluster.is_alone() {
            return Err(ApiError::validation(format!(
                "{name} is the only node of its cluster, so its data has no other replica"
            )));
        }
        let level = self.cluster.format_level();
        if level < FormatLevel::REPLACEMENTS {
            return Err(needs_level("replacing a node", FormatLevel::REPLACEMENTS, level));
        }
        let standing = match node == self.cluster.node_id() {
            true => None,
            false => Some(
                standing_of(&*self.cluster.transport, node, Instant::now() + ASK_TIMEOUT).await,
            ),
        };
        let token = match (address, standing, self.cluster.reach.strangers.applicant_for(name)) {
            (Some(address), Some(None), _) => self.token_at(name, address).await?,
            (None, Some(None), Some(address)) => {
                return Err(ApiError::validation(format!(
                    "{name} does not answer at its address. A process with an empty volume asks for that name from {address}; if that \
                     is its new machine, add --address {address}"
                )));
            }
            (Some(address), Some(Some(_)), _)
                if self.cluster.reach.addresses.book.get(node).as_deref() != Some(address) =>
            {
                return Err(ApiError::validation(format!(
                    "A process still answers at the present address of {name}. Stop it first, or leave out --address"
                )));
            }
            (_, standing, _) => token_of(name, standing).map_err(ApiError::validation)?,
        };
        let status = self.cluster.cluster_status().await;
        let unfinished = unfinished(&self.cluster.catalog.current()).map(|(_, name)| name);
        check_replicas(&status, unfinished.as_deref()).map_err(ApiError::validation)?;
        if let Some(address) = address {
            self.record_address(node, address).await?;
        }
        let order = ReplaceOrder { name: name.to_owned(), token };
        let answer =
            self.cluster.control(ControlOperation::ReplaceNode, order.body(node), deadline).await?;
        let answer: ReplaceNodeResponse = serde_json::from_slice(&answer)
            .map_err(|problem| ApiError::internal(format!("unreadable answer: {problem}")))?;
        tracing::info!(name, node_id = answer.node_id, "a node with an empty volume was replaced");
        // So that this node shows the new state at once.
        if self.cluster.barrier(deadline).await.is_err() {
            tracing::debug!("the local catalog does not show the new node yet");
        }
        Ok(answer)
    }

    /// Returns the token of the process `name` that runs with an empty volume at `address`.
    async fn token_at(&self, name: &str, address: &str) -> Result<u128, ApiError> {
        let (at, transport) =
            (self.cluster.reach.addresses.book.contact(address), &*self.cluster.transport);
        let deadline = Instant::now() + ASK_TIMEOUT;
        let (standing, details) =
            tokio::join!(standing_of(transport, at, deadline), details_of(transport, at, deadline));
        match details {
            DetailsAnswer::Said(details) if details.name != name => {
                Err(format!("The process at {address} is {}, not {name}", details.name))
            }
            DetailsAnswer::Silent => Err(format!("No node answers at {address}")),
            _ => token_of(name, Some(standing)),
        }
        .map_err(ApiError::validation)
    }

    /// Marks a replacement finished once the new node votes in all groups of its predecessor. The
    /// caller leads the meta group.
    pub(super) async fn maintain_replacement(&self) {
        let state = self.cluster.catalog.current();
        let Some((node_id, name)) = unfinished(&state) else { return };
        let nodes = self.cluster.nodes();
        let reports = nodes.iter().map(|node| self.cluster.report_of(node.node_id));
        let reports = join_all(reports).await.into_iter().flatten();
        let voters: BTreeMap<GroupId, BTreeSet<NodeId>> =
            reports.flat_map(|report| report.voters).collect();
        if !votes_everywhere(&state, node_id, &voters) {
            return;
        }
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let request_id = self.cluster.request_id();
        let noted = self.cluster.change_catalog(request_id, deadline, move |state, _| {
            Ok(finished_replacement(state, node_id))
        });
        match noted.await {
            Ok(_) => {
                tracing::info!(
                    name,
                    node_id = node_id.0,
                    "the new node has all replicas of its predecessor"
                )
            }
            Err(refusal) => {
                tracing::debug!(?refusal, "cannot record the end of a replacement; will retry")
            }
        }
    }
}

/// Returns the id and name of the node whose replacement is still in progress.
pub fn unfinished(state: &CatalogState) -> Option<(NodeId, String)> {
    let row = state.replacements.values().find(|row| !row.is_finished)?;
    Some((row.node_id, row.name.clone()))
}

/// Whether every group that lists `node_id` has the catalog's voters. `voters` holds each group's
/// voters as its leader reports them.
fn votes_everywhere(
    state: &CatalogState,
    node_id: NodeId,
    voters: &BTreeMap<GroupId, BTreeSet<NodeId>>,
) -> bool {
    let mut groups = state.groups.values().filter(|row| row.voters.contains(&node_id));
    groups.all(|row| {
        let wanted: BTreeSet<NodeId> = row.voters.iter().copied().collect();
        voters.get(&row.group_id) == Some(&wanted)
    })
}

/// Returns the token of the node to replace. `standing` is that node's own report: `None` if it is
/// this node, and `Some(None)` if it did not answer.
///
/// # Errors
/// Why the node cannot be replaced.
fn token_of(name: &str, standing: Option<Option<Standing>>) -> Result<u128, String> {
    let is_there = || format!("{name} still has its volume, so there is nothing to replace");
    let standing = standing.ok_or_else(is_there)?.ok_or_else(|| {
        format!(
            "{name} does not answer. Start it with an empty volume first: its replacement uses that volume"
        )
    })?;
    match (standing.token, standing.reason) {
        (Some(token), _) => Ok(token),
        (None, Some(reason)) => Err(format!("{name} cannot be replaced now: {reason}")),
        (None, None) => Err(is_there()),
    }
}

/// Refuses if a group has lost a majority of its volumes: no new member can help it then. `unfinished` is a new node that has not
/// got all its replicas yet.
fn check_replicas(status: &ClusterStatus, unfinished: Option<&str>) -> Result<(), String> {
    let has_replica = |name: &str| {
        let node = status.nodes.iter().find(|node| node.name == name);
        let is_out = node.is_some_and(|node| node.state == NodeState::NotVoting);
        !is_out && unfinished != Some(name)
    };
    let is_lost = |group: &&GroupStatus| {
        let replicas = group.voters.iter().filter(|voter| has_replica(&voter.name)).count();
        group.leader.is_none() && replicas <= group.voters.len() / 2
    };
    let lost: Vec<String> =
        status.groups.iter().filter(is_lost).map(|group| group.group_id.to_string()).collect();
    if lost.is_empty() {
        return Ok(());
    }
    Err(format!(
        "A majority of the volumes of these replica groups is lost: {}. The remaining replica may be missing writes, so no node is \
         replaced. If one of the volumes still exists, start its node with it. Otherwise continue from the remaining \
         volume with `stator choose-state`, or restore the tables from the backup store into a new cluster: `stator recover`",
        lost.join(", ")
    ))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use stator_admin_api::{NodeStatus, VoterStatus};
    use stator_catalog::rows::GroupRow;

    use super::*;

    fn standing(token: Option<u128>, reason: Option<&str>) -> Standing {
        Standing {
            is_out: reason.is_some(),
            reason: reason.map(str::to_owned),
            token,
            version: String::new(),
            newest_level: FormatLevel::NEWEST,
        }
    }

    #[test]
    fn only_a_node_that_runs_with_an_empty_volume_is_replaced() {
        let token = |standing| token_of("a", standing);
        assert_eq!(token(Some(Some(standing(Some(7), Some("is empty"))))), Ok(7));
        let refused = |standing, part: &str| {
            let refused = token(standing).unwrap_err();
            assert!(refused.contains(part), "{refused}");
        };
        refused(None, "still has its volume");
        refused(Some(Some(standing(None, None))), "still has its volume");
        refused(Some(None), "does not answer. Start it");
        refused(Some(Some(standing(None, Some("waits for b")))), "waits for b");
    }

    /// A group of the nodes a, b and c, of which some are without their volumes.
    fn check(out: &[&str], leader: Option<&str>, unfinished: Option<&str>, is_lost: bool) {
        let node = |name: &&str| NodeStatus {
            name: (*name).to_owned(),
            state: if out.contains(name) { NodeState::NotVoting } else { NodeState::Ready },
            ..NodeStatus::default()
        };
        let voter =
            |name: &&str| VoterStatus { name: (*name).to_owned(), ..VoterStatus::default() };
        let names = ["a", "b", "c"];
        let group = GroupStatus {
            group_id: 5,
            leader: leader.map(str::to_owned),
            voters: names.iter().map(voter).collect(),
            under_replicated: true,
        };
        let status = ClusterStatus {
            nodes: names.iter().map(node).collect(),
            groups: vec![group],
            ..ClusterStatus::default()
        };
        let checked = check_replicas(&status, unfinished);
        assert_eq!(checked.is_err(), is_lost, "{out:?} {leader:?} {unfinished:?}: {checked:?}");
    }

    #[test]
    fn a_group_that_has_lost_two_of_three_volumes_needs_a_backup() {
        check(&["a"], Some("b"), None, false);
        // An election, or another node that only does not run.
        check(&["a"], None, None, false);
        check(&["a", "b"], None, None, true);
        // The new node b has no replica yet.
        check(&["a"], None, Some("b"), true);
        // It has one in this group, which has a leader and so a majority.
        check(&["a"], Some("c"), Some("b"), false);
    }

    #[test]
    fn a_replacement_is_finished_when_the_new_node_votes_in_every_group_of_its_predecessor() {
        let row = |id, voters: [u64; 3]| {
            (GroupId(id), GroupRow { group_id: GroupId(id), voters: voters.map(NodeId).into() })
        };
        let groups = [row(1, [4, 1, 2]), row(2, [1, 2, 4]), row(3, [1, 2, 5])];
        let state = CatalogState { groups: Arc::new(groups.into()), ..CatalogState::default() };
        let check = |voters: &[(u32, &[u64])], expected| {
            let voters = voters
                .iter()
                .map(|(id, set)| (GroupId(*id), set.iter().copied().map(NodeId).collect()));
            assert_eq!(votes_everywhere(&state, NodeId(4), &voters.collect()), expected);
        };
        check(&[(1, &[1, 2, 4]), (2, &[1, 2, 4])], true);
        check(&[(1, &[1, 2, 4]), (2, &[1, 2, 3, 4])], false);
        check(&[(1, &[1, 2, 4])], false);
    }
}
