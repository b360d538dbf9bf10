//! Ending a replica group, when the cluster has shrunk or the balancer no longer needs it (ADR 0033).
//!
//! 1. The leader of the meta group writes an `EndingRow`. From then on the group gets no partition.
//! 2. Its partitions move to other groups (`storage-node/rooms/reshape/src/balance.rs`). What they leave behind
//!    stays as long as streams and the
//!    archive need it (`storage-node/rooms/reshape/src/ended_partitions.rs`).
//! 3. Once it is vacated, the group begins no transaction (`storage-node/rooms/transactions/src/coordinate.rs`).
//!    The leader of the meta group waits until
//!    the group runs none, and then until no other group has a lock that waits for its decision.
//!    A group that coordinates tokens also waits until others have taken them over (`storage-node/rooms/transactions/src/tokens.rs`).
//! 4. The group's row is deleted. The `EndingRow` stays, and tells every node to remove its replica
//!    ([`super::hosting`]), however long the node was down.

use futures::future::try_join_all;
use stator_catalog::CatalogState;
use stator_catalog::message::Refusal;
use stator_catalog::message::reshape::{ReshapeAnswer, ReshapeAsk};
use stator_catalog::rows::{EndingRow, Row as _, ending_key, group_key};
use stator_core::change::Change;
use stator_core::routing::REQUEST_TIMEOUT;
use stator_replication::GroupId;
use stator_reshape::balance::GroupChange;
use tokio::time::Instant;

use super::Membership;

impl Membership {
    /// Starts ending a surplus group, or removes a vacated one. The caller leads the meta group.
    pub(super) async fn maintain_endings(&self) {
        let state = self.cluster.catalog.current();
        if state.forming.is_some() {
            return;
        }
        let mut present = state.ending.iter().filter(|group| state.groups.contains_key(group));
        let unneeded = match self.reshape.group_change(&state) {
            Some(GroupChange::End(group)) if !state.ending.contains(&group) => Some(group),
            _ => state.surplus_group(self.cluster.identity.founding.groups.len()),
        };
        let may_end = |group: &&GroupId| state.is_vacated(**group) && !state.keeps_tokens(**group);
        let done = if let Some(group) = unneeded {
            self.begin_ending(&state, group).await
        } else if let Some(group) = present.find(may_end) {
            self.end_group(&state, *group).await
        } else {
            Ok(())
        };
        if let Err(refusal) = done {
            tracing::debug!(?refusal, "cannot remove a group; will retry");
        }
    }

    async fn begin_ending(&self, state: &CatalogState, group_id: GroupId) -> Result<(), Refusal> {
        let rows = vec![(ending_key(group_id), Some(EndingRow { group_id }.encode()))];
        if self.change_placement(state, Change::of_rows(rows, Vec::new())).await? {
            tracing::info!(group = group_id.0, "draining a group: the cluster has too many");
        }
        Ok(())
    }

    async fn end_group(&self, state: &CatalogState, group: GroupId) -> Result<(), Refusal> {
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let needs_it_no_more = async |asked: GroupId| {
            let ask = ReshapeAsk::AwaitsCoordinator(group);
            match self.reshape.ask_group(asked, ask, deadline).await? {
                ReshapeAnswer::Done => Ok(()),
                _ => Err(Refusal::NotExecuted),
            }
        };
        // In this order: a transaction that still runs may take further locks.
        needs_it_no_more(group).await?;
        let others = state.groups.keys().filter(|id| ![GroupId::META, group].contains(id));
        try_join_all(others.map(|other| needs_it_no_more(*other))).await?;
        let rows = vec![(group_key(group), None)];
        if self.change_placement(state, Change::of_rows(rows, Vec::new())).await? {
            tracing::info!(group = group.0, "removed a drained group");
        }
        Ok(())
    }
}
