//! Deciding which nodes vote in which group, as the leader of the meta group.
//!
//! `placement/plan.rs` has the rules. The catalog changes the voters of several groups, and each
//! group's leader applies its change ([`super::members`]). A group's next change waits
//! until it matches the catalog. A leaving node loses all its replicas this way, and then
//! its row. A node that stays unreachable also loses its replicas, but remains a member.

pub mod plan;

use std::sync::Arc;

use futures::future::join_all;
use stator_admin_api::NodeState;
use stator_catalog::CatalogState;
use stator_catalog::message::Refusal;
use stator_core::change::Change;
use stator_core::routing::REQUEST_TIMEOUT;
use stator_formats::FormatLevel;
use stator_replication::NodeId;
use tokio::time::Instant;

use self::plan::{Assignment, Observed, ObservedNode, assignments, has_left, next_assignment};
use super::Membership;
use super::leave_plan::gone;

impl Membership {
    /// Reassigns the voters of groups or completes a node's removal, if either is due. The caller
    /// leads the meta group.
    pub(super) async fn maintain_placement(&self) {
        let state = self.cluster.catalog.current();
        if state.formats.level < FormatLevel::MEMBERS {
            return;
        }
        if let Some(forming) = &state.forming {
            if let Err(refusal) = self.note_formed(&state, forming).await {
                tracing::debug!(?refusal, "cannot record a new group; will retry");
            }
            return;
        }
        let mut leavers = state.nodes.values().filter(|node| node.extras.is_leaving);
        let lost = self.cluster.reach.silent_for(self.upkeep.rebuild_after);
        let is_even = next_assignment(&state, &Observed::at_best(&state, lost)).is_none();
        if is_even && leavers.clone().next().is_none() && !self.cluster.disks.is_any_short() {
            if let Err(refusal) = self.add_group_if_wanted(&state).await {
                tracing::debug!(?refusal, "cannot add a group; will retry");
            }
            return;
        }
        let seen = self.observe(&state).await;
        let next = assignments(&state, &seen);
        let done = if !next.is_empty() {
            self.assign(&state, next).await
        } else if let Some(leaver) = leavers.find(|node| has_left(&state, &seen, node.node_id)) {
            self.forget(&state, leaver.node_id, &leaver.name).await
        } else {
            Ok(())
        };
        if let Err(refusal) = done {
            tracing::debug!(?refusal, "cannot change replica placement; will retry");
        }
    }

    /// Asks all nodes for their reports, and returns what the rules of placement need of them.
    pub(super) async fn observe(&self, state: &CatalogState) -> Observed {
        let reports =
            state.nodes.keys().map(|id| async { (*id, self.cluster.report_of(*id).await) });
        let mut seen = Observed::default();
        for (id, report) in join_all(reports).await {
            let Some(report) = report else { continue };
            if report.node.state == NodeState::Ready {
                let disk = report.node.disk.unwrap_or_default();
                // Other files may share the disk. A replica arrives as a file, so it takes twice its size for a while.
                let twice_the_engine =
                    report.engine_bytes.map_or(u64::MAX, |bytes| bytes.saturating_mul(2));
                let used_bytes =
                    disk.size_bytes.saturating_sub(disk.free_bytes).min(twice_the_engine);
                let node = ObservedNode {
                    has_space: !disk.is_short,
                    spare_bytes: disk.usable_bytes(),
                    replica_bytes: used_bytes / u64::from(report.node.replicas.max(1)),
                    holds: report.holds,
                };
                seen.nodes.insert(id, node);
            }
            seen.leaders.extend(report.voters.keys().map(|group| (*group, id)));
            seen.voters.extend(report.voters);
            seen.given_up.extend(report.gives_up.map(|group| (group, id)));
            seen.stalled.extend(report.stalled.iter().map(|group| (*group, id)));
        }
        // Read this after the reports, so that a node that has just answered does not count as
        // lost.
        seen.lost = self.cluster.reach.silent_for(self.upkeep.rebuild_after);
        seen
    }

    async fn assign(&self, before: &CatalogState, next: Vec<Assignment>) -> Result<(), Refusal> {
        if self.change_placement(before, Assignment::change(&next)).await? {
            for Assignment { group_id, voters, reason } in next {
                let names: Vec<String> =
                    voters.iter().map(|id| self.cluster.name_of(*id)).collect();
                tracing::info!(
                    group = group_id.0,
                    voters = names.join(", "),
                    reason,
                    "changing the voters of a group"
                );
            }
        }
        Ok(())
    }

    async fn forget(&self, before: &CatalogState, id: NodeId, name: &str) -> Result<(), Refusal> {
        if self.change_placement(before, gone(before, id)).await? {
            tracing::info!(name, node_id = id.0, "a node has left the cluster");
        }
        Ok(())
    }

    /// Applies `change` only if the groups and nodes are unchanged since `before`. Returns whether
    /// it was applied.
    pub(super) async fn change_placement(
        &self,
        before: &CatalogState,
        change: Change,
    ) -> Result<bool, Refusal> {
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let mut is_made = false;
        let made = self.cluster.change_catalog(self.cluster.request_id(), deadline, |state, _| {
            // Compare by pointer to rule out ABA: the reports may predate a change that was
            // reverted.
            is_made = Arc::ptr_eq(&state.groups, &before.groups)
                && Arc::ptr_eq(&state.nodes, &before.nodes)
                && state.forming == before.forming;
            Ok(if is_made { change } else { Change::default() })
        });
        made.await?;
        Ok(is_made)
    }
}
