//! Collects the reports of the nodes, and builds the status of the cluster from them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use stator_admin_api::{
    ClusterStatus, GroupStatus, NodeCause, NodeState, NodeStatus, Rollback, VoterStatus,
};
use stator_catalog::message::report::NodeReport;
use stator_catalog::message::{DataAnswer, DataRequest};
use stator_kit::task::boxed;
use stator_replication::{GroupId, NodeId};
use stator_volume::identity::bootstrap::{
    Details, DetailsAnswer, Standing, details_of, hex_id, standing_or_problem,
};
use tokio::time::Instant;

use super::Cluster;

/// How long another node may take to report.
const ASK_TIMEOUT: Duration = Duration::from_secs(2);
/// The replicas that placement gives to each group, once the cluster has as many nodes.
const REPLICAS: usize = 3;

/// What a node without a report says of itself. If it does not answer at all: what is wrong with TLS, if anything.
type Unreported = Result<(Standing, Details), Option<String>>;

impl Cluster {
    /// A group with fewer voters is under-replicated. A growing cluster adds replicas to a few groups at a time.
    pub fn replicas_min(&self) -> usize {
        let staying = self.nodes().iter().filter(|node| !node.extras.is_leaving).count();
        if staying >= REPLICAS { REPLICAS } else { 1 }
    }

    /// The cluster's status, put together from the reports of all nodes. A group without a leader counts as
    /// under-replicated.
    #[boxed]
    pub async fn cluster_status(&self) -> ClusterStatus {
        let founding = &self.identity.founding;
        let known = self.nodes();
        let reports = known.iter().map(|node| self.report_or_standing(node.node_id));
        let reports = futures::future::join_all(reports).await;
        let wanted = self.voters_of_groups();
        let mut groups: BTreeMap<GroupId, GroupStatus> =
            wanted.iter().map(|(id, voters)| (*id, self.leaderless(*id, voters))).collect();
        let state = self.catalog.current();
        let (mut voters, mut master_keys) = (BTreeMap::new(), Vec::new());
        let (mut nodes, mut moves) = (Vec::new(), Vec::new());
        let mut silent = Vec::new();
        let mut stalled = BTreeSet::new();
        for (node, report) in known.iter().zip(reports) {
            match report {
                Ok(report) => {
                    if report.node.rollback.is_some() {
                        silent.push(node.name.as_str());
                    }
                    stalled.extend(report.stalled.iter().map(|group| (*group, node.name.as_str())));
                    nodes.push(report.node);
                    moves.extend(report.moves);
                    master_keys.push((node.name.as_str(), report.master_keys));
                    let led = report.led.into_iter().map(|group| (GroupId(group.group_id), group));
                    groups.extend(led.filter(|(id, _)| !state.has_ended(*id)));
                    voters.extend(report.voters);
                }
                Err(standing) => {
                    silent.push(node.name.as_str());
                    let status = NodeStatus {
                        name: node.name.clone(),
                        node_id: node.node_id.0,
                        incarnation: node.incarnation,
                        rack: node.rack.clone(),
                        ..NodeStatus::default()
                    };
                    nodes.push(without_report(status, standing, founding.cluster_id));
                }
            }
        }
        for (node, status) in known.iter().zip(&mut nodes) {
            status.is_leaving = node.extras.is_leaving;
            status.replicas = replicas_of(node.node_id, &wanted, &voters);
        }
        // A leader knows how far a follower was when it last answered. A node that answers nobody, or came back with an
        // empty or old volume, has not caught up however short the log is.
        let replicas_min = self.replicas_min();
        for group in groups.values_mut() {
            for voter in &mut group.voters {
                let name = voter.name.as_str();
                voter.caught_up &=
                    !silent.contains(&name) && !stalled.contains(&(GroupId(group.group_id), name));
            }
            group.under_replicated |= group.voters.len() < replicas_min;
            group.under_replicated |= group.voters.iter().any(|voter| !voter.caught_up);
        }
        // While the members of a group change, it may lack a replica that it should have.
        for (id, wanted) in &wanted {
            let is_other = |voters: &BTreeSet<NodeId>| {
                *voters != wanted.iter().copied().collect::<BTreeSet<NodeId>>()
            };
            if let Some(group) = groups.get_mut(id) {
                group.under_replicated |= voters.get(id).is_some_and(is_other);
            }
        }
        let under_replicated = groups.values().filter(|group| group.under_replicated).count();
        let leaderless = groups.values().filter(|group| group.leader.is_none()).count();
        let groups: Vec<GroupStatus> = groups.into_values().collect();
        ClusterStatus {
            needs_state_choice: needs_state_choice(&nodes, &groups),
            leaderless_groups: u32::try_from(leaderless).unwrap_or(u32::MAX),
            cluster_id: hex_id(founding.cluster_id),
            region: founding.region.clone(),
            account_id: founding.account_id.clone(),
            nodes,
            groups,
            moves,
            format_level: self.format_level().number(),
            // See `Backups::backup_store_status`.
            backup_store: None,
            encryption: Some(super::keys::encryption_status(&state, &master_keys)),
            table_prefixes: state.prefixes.all.iter().cloned().map(Into::into).collect(),
            findings: None,
            under_replicated_groups: u32::try_from(under_replicated).unwrap_or(u32::MAX),
        }
    }

    /// The status of a group that no node reports to lead.
    fn leaderless(&self, group_id: GroupId, voters: &[NodeId]) -> GroupStatus {
        let voter = |node: &NodeId| VoterStatus {
            name: self.name_of(*node),
            caught_up: false,
            lag_entries: 0,
        };
        let voters = voters.iter().map(voter).collect();
        GroupStatus { group_id: group_id.0, leader: None, voters, under_replicated: true }
    }

    /// The report of a node. One that is no member now has at least a [`Standing`], if it runs.
    async fn report_or_standing(&self, node: NodeId) -> Result<NodeReport, Unreported> {
        let deadline = Instant::now() + self.time_for(node, ASK_TIMEOUT);
        if let Some(report) = self.report_of(node).await {
            return Ok(report);
        }
        let (standing, details) = tokio::join!(
            standing_or_problem(&*self.transport, node, deadline),
            details_of(&*self.transport, node, deadline)
        );
        let details = match details {
            DetailsAnswer::Said(details) => details,
            DetailsAnswer::OlderRelease | DetailsAnswer::Silent => Details::default(),
        };
        Err(standing.map(|standing| (standing, details)))
    }

    /// Returns the report of any node, this one included. `None` if the node does not report within two seconds.
    #[boxed]
    pub async fn report_of(&self, node: NodeId) -> Option<NodeReport> {
        if node == self.node_id() {
            return Some(self.rooms.upgrade()?.report());
        }
        self.report_within(node, ASK_TIMEOUT).await
    }

    /// The report of another node, if it comes within `limit` and two round trips. Also notes the round trip and the node's sync time.
    #[boxed]
    pub async fn report_within(&self, node: NodeId, limit: Duration) -> Option<NodeReport> {
        self.report_until(node, Instant::now() + self.time_for(node, limit)).await
    }

    /// As [`Self::report_within`], with a deadline. Also notes the node's clock for stamps.
    #[boxed]
    pub(crate) async fn report_until(&self, node: NodeId, deadline: Instant) -> Option<NodeReport> {
        let sent = Instant::now();
        match self.call(node, &DataRequest::NodeInfo, deadline).await {
            Ok(DataAnswer::NodeInfo(json)) => {
                let link = self.replication.links().to(node);
                link.note_round_trip(sent.elapsed());
                let report: NodeReport = serde_json::from_slice(&json).ok()?;
                self.reach.stamps.note(node, report.stamp_clock);
                if let Some(millis) = report.vitals.as_ref().and_then(|vitals| vitals.sync_millis) {
                    link.note_sync_time(Duration::from_millis(millis));
                }
                Some(report)
            }
            _ => None,
        }
    }
}

/// In how many groups a node votes: as far as their leaders have `reported` that, and else as the catalog wants it.
pub fn replicas_of(
    node: NodeId,
    wanted: &[(GroupId, Vec<NodeId>)],
    reported: &BTreeMap<GroupId, BTreeSet<NodeId>>,
) -> u32 {
    let votes = |(group, wanted): &&(GroupId, Vec<NodeId>)| match reported.get(group) {
        Some(voters) => voters.contains(&node),
        None => wanted.contains(&node),
    };
    u32::try_from(wanted.iter().filter(votes).count()).unwrap_or(u32::MAX)
}

/// Whether the cluster has two histories, or an outdated volume that cannot be refilled: that takes two other current replicas in each
/// of its groups.
fn needs_state_choice(nodes: &[NodeStatus], groups: &[GroupStatus]) -> bool {
    let is_outdated = |voter: &&VoterStatus| {
        nodes
            .iter()
            .any(|node| node.name == voter.name && node.rollback == Some(Rollback::Outdated))
    };
    let lacks_sources = |group: &GroupStatus| {
        let outdated = group.voters.iter().filter(is_outdated).count();
        outdated > 0 && group.voters.len() - outdated < 2
    };
    nodes.iter().any(|node| matches!(node.rollback, Some(Rollback::Diverged | Rollback::Paused)))
        || groups.iter().any(lacks_sources)
}

/// Completes the status of a node that sent no report, from its standing or from the reason for its silence.
fn without_report(status: NodeStatus, unreported: Unreported, cluster_id: u128) -> NodeStatus {
    let (Standing { is_out, reason, version, newest_level, .. }, details) = match unreported {
        Ok(answers) => answers,
        Err(problem) => {
            let cause =
                Some(problem.as_ref().map_or(NodeCause::Other, |_| NodeCause::TlsHandshake));
            let reason = Some(problem.unwrap_or_else(|| "no answer".to_owned()));
            return NodeStatus { state: NodeState::Unreachable, reason, cause, ..status };
        }
    };
    if let Some(other) = details.cluster_id.filter(|id| *id != cluster_id) {
        let reason =
            format!("the process at its address has a volume of cluster {}", hex_id(other));
        let (state, cause) = (NodeState::Bootstrapping, Some(NodeCause::OtherCluster));
        return NodeStatus { state, reason: Some(reason), cause, ..status };
    }
    let cause = match details {
        Details { renewal_token: Some(_), .. } => NodeCause::Damaged,
        Details { cluster_id: Some(_), .. } if !is_out => NodeCause::Starting,
        _ => NodeCause::Other,
    };
    NodeStatus {
        state: if is_out { NodeState::NotVoting } else { NodeState::Bootstrapping },
        reason: Some(reason.unwrap_or_else(|| "starting".to_owned())),
        cause: Some(cause),
        format_level: details.level.map_or(0, stator_formats::FormatLevel::number),
        version,
        newest_format_level: newest_level.number(),
        ..status
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_has_a_replica_until_the_leader_of_the_group_says_otherwise() {
        let wanted = [
            (GroupId(1), vec![NodeId(1), NodeId(2), NodeId(3)]),
            (GroupId(2), vec![NodeId(1), NodeId(2), NodeId(3)]),
            (GroupId(3), vec![NodeId(4)]),
        ];
        let reported = [
            (GroupId(1), [NodeId(1), NodeId(2), NodeId(4)].into()),
            (GroupId(2), [NodeId(1), NodeId(2), NodeId(3), NodeId(4)].into()),
        ]
        .into();
        let replicas = |node| replicas_of(NodeId(node), &wanted, &reported);
        assert_eq!([1, 2, 3, 4, 5].map(replicas), [2, 2, 1, 3, 0]);
    }
}
