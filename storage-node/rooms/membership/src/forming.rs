//! Adding a replica group to a running cluster, when the balancer needs one
//! (`storage-node/rooms/reshape/src/balance/groups.rs`).
//!
//! 1. The leader of the meta group writes the group's row, and a `FormingRow` with the same voters.
//! 2. These nodes open their replicas as for any group ([`super::hosting`]). While the `FormingRow` is there, each may begin the
//!    group. They all write the same first entry, so it does not matter who does.
//! 3. Once the group has a leader, the `FormingRow` is deleted. Until then no group changes its
//!    voters, and this group gets no partitions.
//!
//! If a founder is unavailable before that, the group ends at once ([`super::ending`]). The others
//! may have voted for that founder without receiving its first entry. They could then neither
//! initialize the group nor stand for election, which would block all repairs.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use stator_catalog::CatalogState;
use stator_catalog::message::Refusal;
use stator_catalog::rows::{
    EndingRow, FORMING_KEY, FormingRow, GroupRow, Row as _, ending_key, group_key,
};
use stator_core::change::Change;
use stator_core::routing::REQUEST_TIMEOUT;
use stator_kit::task::boxed;
use stator_reshape::balance::GroupChange;
use tokio::time::{Instant, sleep};

use super::Membership;
use super::placement::plan::founders;

/// The delay between consecutive founders, so that they rarely compete in the first election.
const STAGGER: Duration = Duration::from_secs(2);

impl Membership {
    /// Writes the rows of a new group if one is wanted (step 1). The caller leads the meta group.
    #[boxed]
    pub async fn add_group_if_wanted(&self, state: &CatalogState) -> Result<(), Refusal> {
        let Some(GroupChange::Add(new)) = self.reshape.group_change(state) else { return Ok(()) };
        let Some(founders) = founders(state, &self.observe(state).await, new) else {
            return Ok(());
        };
        let group_id = state.next_group_id();
        let group = GroupRow { group_id, voters: founders.clone() };
        let forming = FormingRow { group_id, founders };
        let rows = vec![
            (group_key(group_id), Some(group.encode())),
            (Bytes::from_static(FORMING_KEY), Some(forming.encode())),
        ];
        if self.change_placement(state, Change::of_rows(rows, Vec::new())).await? {
            let names: Vec<String> =
                group.voters.iter().map(|id| self.cluster.name_of(*id)).collect();
            tracing::info!(group = group_id.0, voters = names.join(", "), "adding a replica group");
        }
        Ok(())
    }

    /// Deletes the `FormingRow` once the group has a leader (step 3), or abandons the group. The
    /// caller leads the meta group.
    pub(super) async fn note_formed(
        &self,
        state: &CatalogState,
        forming: &FormingRow,
    ) -> Result<(), Refusal> {
        let (seen, group_id) = (self.observe(state).await, forming.group_id);
        let mut rows = vec![(Bytes::from_static(FORMING_KEY), None)];
        if seen.voters.contains_key(&group_id) {
            self.change_placement(state, Change::of_rows(rows, Vec::new())).await?;
        } else if forming.founders.iter().any(|founder| !seen.nodes.contains_key(founder))
            // Earlier builds gave partitions to a group that was forming.
            && !state.has_data_in(group_id)
        {
            rows.push((group_key(group_id), None));
            rows.push((ending_key(group_id), Some(EndingRow { group_id }.encode())));
            if self.change_placement(state, Change::of_rows(rows, Vec::new())).await? {
                tracing::info!(
                    group = group_id.0,
                    "abandoning a new group: a founding node is unreachable"
                );
            }
        }
        Ok(())
    }

    /// Initializes each forming group that has this node as a founder (step 2), until the node
    /// stops.
    pub(super) async fn begin_new_groups(self: &Arc<Self>) {
        let mut versions = self.cluster.catalog.versions();
        let beginning = async {
            loop {
                let forming = self.cluster.catalog.current().forming.clone();
                let me = self.cluster.node_id();
                let place = forming
                    .as_ref()
                    .and_then(|row| (0..).zip(&row.founders).find(|(_, id)| **id == me));
                match forming.as_ref().zip(place) {
                    Some((row, (place, _))) => {
                        sleep(STAGGER * place + STAGGER / 8).await;
                        if let Err(refusal) = self.begin_new_group(row).await {
                            tracing::debug!(
                                group = row.group_id.0,
                                ?refusal,
                                "cannot start a new group; will retry"
                            );
                        }
                    }
                    None if versions.changed().await.is_ok() => {}
                    None => return,
                }
            }
        };
        self.cluster.tasks.token().run_until_cancelled(beginning).await;
    }

    async fn begin_new_group(&self, row: &FormingRow) -> Result<(), Refusal> {
        // A node with a stale catalog must not initialize a group whose members have since changed.
        self.cluster.catch_up(Instant::now() + REQUEST_TIMEOUT).await?;
        if self.cluster.catalog.current().forming.as_ref() != Some(row) {
            return Ok(());
        }
        let begun =
            self.cluster.replication.initialize_new_group(row.group_id, &row.founders).await;
        begun.map_err(|_| Refusal::NotExecuted)
    }
}
