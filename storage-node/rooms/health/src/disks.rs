//! Asks the other nodes about their disks, and adapts this node's replicas to its own ([`stator_core::disks`]).

mod stranded;

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::{join, join_all};
use stator_admin_api::{GroupStatus, NodeState};
use stator_catalog::CatalogState;
use stator_catalog::message::report::NodeReport;
use stator_core::disks::{PeerDisk, Survey};
use stator_replication::{GroupId, NodeId};
use tokio::time::Instant;

use self::stranded::{Look, Stranded};
use super::Health;
use super::leaders::LAG_ENTRIES_MAX;

/// The interval for polling peers. A node sees its own disk without delay.
const ASK_EVERY: Duration = Duration::from_secs(2);

impl Health {
    /// Follows the disks until the node stops.
    pub(super) async fn follow_disks(&self) {
        let token = self.cluster.tasks.token();
        token.run_until_cancelled(join(self.follow_peer_disks(), self.follow_own_disk())).await;
    }

    /// Returns the paused replica that this node wants to give up, if any.
    pub fn gives_up(&self) -> Option<GroupId> {
        *self.gives_up.lock()
    }

    async fn follow_own_disk(&self) {
        let disk = &self.cluster.disks.own;
        loop {
            disk.updated().await;
            self.cluster.adapt_to_disk(&disk.status());
        }
    }

    async fn follow_peer_disks(&self) {
        let mut stranded = Stranded::default();
        loop {
            if self.cluster.is_alone() {
                self.cluster.disks.set_survey(Survey::default());
                self.cluster.has_company().await;
            }
            // Before the reports, so that no replica in it is newer than the report of its disk.
            let state = self.cluster.catalog.current();
            let others: Vec<NodeId> = self.cluster.other_nodes().collect();
            let asked = others
                .iter()
                .map(|node| async { Some((*node, self.cluster.report_of(*node).await?)) });
            let reports = Vec::from_iter(join_all(asked).await.into_iter().flatten());
            self.cluster.disks.set_survey(self.survey(&state, &reports));
            *self.gives_up.lock() = stranded.look(self.look(&reports), Instant::now());
            self.cluster.tick(ASK_EVERY).await;
        }
    }

    fn survey(&self, state: &CatalogState, reports: &[(NodeId, NodeReport)]) -> Survey {
        let mut survey = Survey::default();
        for (node, report) in reports {
            let disk = report.node.disk.clone().unwrap_or_default();
            let paused = groups_not_stored(state, *node, &report.node.paused_groups);
            survey
                .peers
                .insert(*node, PeerDisk { disk, paused, is_reclaiming: report.is_reclaiming });
            let is_ready = report.node.state == NodeState::Ready;
            survey.loads.extend(report.load.clone().filter(|_| is_ready).map(|load| (*node, load)));
            let unable = if is_ready { &report.stalled } else { &report.holds };
            survey.behind.extend(unable.iter().map(|group| (*group, *node)));
            for group in &report.led {
                let nodes = left_behind(group).filter_map(|name| self.cluster.node_named(name));
                survey.behind.extend(nodes.map(|node| (GroupId(group.group_id), node)));
            }
        }
        survey
    }

    fn look(&self, reports: &[(NodeId, NodeReport)]) -> Look {
        let disk = self.cluster.disks.own.status();
        let (state, me) = (self.cluster.catalog.current(), self.cluster.node_id());
        let is_voter =
            |group: &GroupId| state.groups.get(group).is_some_and(|row| row.voters.contains(&me));
        let mut paused = self.cluster.adapt_to_disk(&disk);
        // An install has to end before its replica can.
        paused.retain(|group| {
            is_voter(group)
                && self.cluster.groups.get(*group).is_some_and(|it| !it.replica.is_installing())
        });
        let replicas = state.groups.keys().filter(|group| is_voter(group)).count() as u64;
        let scaled = |(_, report): &(NodeId, NodeReport)| {
            report.engine_bytes?.saturating_mul(replicas).checked_div(report.node.replicas.into())
        };
        // A leader of release 0.4 would never remove the voter.
        let is_one_release =
            reports.iter().all(|(_, report)| report.node.version == env!("CARGO_PKG_VERSION"));
        let led = reports.iter().flat_map(|(_, report)| &report.voters);
        let joining = led.filter(|(_, voters)| !voters.contains(&me)).map(|(group, _)| *group);
        Look {
            disk,
            engine_bytes: self.cluster.engine.size_bytes().unwrap_or(0),
            current_bytes: reports.iter().filter_map(scaled).max().filter(|_| is_one_release),
            paused,
            joining: joining.collect(),
        }
    }
}

/// Returns the groups whose entries `node` does not store: those it has `paused`, and those in
/// which it is no voter.
///
/// Placement gives a node a replica only when it has space. So a shortage that the node reported
/// before must not stop the writes of that group until the next poll.
fn groups_not_stored(state: &CatalogState, node: NodeId, paused: &[u32]) -> BTreeSet<GroupId> {
    let elsewhere = state.groups.values().filter(|row| !row.voters.contains(&node));
    elsewhere.map(|row| row.group_id).chain(paused.iter().copied().map(GroupId)).collect()
}

/// Returns the voters that are far behind the majority of their group. So a majority is never left behind.
fn left_behind(group: &GroupStatus) -> impl Iterator<Item = &str> {
    let mut lags = Vec::from_iter(group.voters.iter().map(|voter| voter.lag_entries));
    lags.sort_unstable();
    let lag_max = lags.get(lags.len() / 2).map_or(0, |lag| lag.saturating_add(LAG_ENTRIES_MAX));
    let behind = group.voters.iter().filter(move |voter| voter.lag_entries > lag_max);
    behind.map(|voter| voter.name.as_str())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use stator_admin_api::VoterStatus;
    use stator_catalog::rows::GroupRow;

    use super::*;

    #[test]
    fn a_shortage_does_not_count_for_a_replica_that_the_node_gets_later() {
        let row = |id, voters: &[u64]| {
            let voters = voters.iter().copied().map(NodeId).collect();
            (GroupId(id), GroupRow { group_id: GroupId(id), voters })
        };
        let groups = [row(1, &[1, 2, 3]), row(2, &[1, 2, 3]), row(3, &[1, 2])];
        let state = CatalogState { groups: Arc::new(groups.into()), ..CatalogState::default() };
        assert_eq!(groups_not_stored(&state, NodeId(3), &[2]), [GroupId(2), GroupId(3)].into());
    }

    #[test]
    fn entries_that_no_majority_has_leave_nobody_behind() {
        let behind = |lags: [u64; 3]| {
            let voter = |lag: u64| VoterStatus {
                name: lag.to_string(),
                lag_entries: lag,
                caught_up: false,
            };
            let group = GroupStatus { voters: lags.map(voter).into(), ..GroupStatus::default() };
            Vec::from_iter(left_behind(&group)).join(" ")
        };
        assert_eq!(behind([0, 65, 0]), "65");
        assert_eq!(behind([0, 500, 564]), "");
        assert_eq!(behind([0, 500, 565]), "565");
    }
}
