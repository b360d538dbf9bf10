//! Adding a replica group to a running cluster, when all groups are busy and there are nodes for more (`reshape/balance.rs`).
//!
//! 1. The leader of the meta group writes the group's row, and a `FormingRow` with the same three voters.
//! 2. These nodes open their replicas as for any group ([`super::hosting`]). While the `FormingRow` is there, each may begin the
//!    group. They all write the same first entry, so it does not matter who does.
//! 3. When the group has a leader, the `FormingRow` goes. Only then does any group get other voters, and only then does this one
//!    get partitions.
//!
//! If a founder is away before that, the group ends at once ([`super::ending`]). The others may have voted for that founder without
//! getting its first entry. Then they can neither begin the group nor stand for election, and no repair would ever go on.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, sleep};

use super::Membership;
use super::placement::plan::founders;
use crate::cluster::catalog::CatalogState;
use crate::cluster::catalog::rows::{
    EndingRow, FORMING_KEY, FormingRow, GroupRow, Row as _, ending_key, group_key,
};
use crate::cluster::core::change::Change;
use crate::cluster::core::routing::REQUEST_TIMEOUT;
use crate::cluster::message::Refusal;

/// Each founder waits so long for the one before it, so that they seldom compete in the first election.
const STAGGER: Duration = Duration::from_secs(2);

impl Membership {
    /// Takes the first step if a group is wanted. The caller leads the meta group.
    pub(in crate::cluster) async fn add_group_if_wanted(
        &self,
        state: &CatalogState,
    ) -> Result<(), Refusal> {
        if *self.reshape.wants_group_beside.lock() != Some(state.groups.len()) {
            return Ok(());
        }
        let Some(founders) = founders(state, &self.observe(state).await) else { return Ok(()) };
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
            tracing::info!(
                group = group_id.0,
                voters = names.join(", "),
                "the cluster gets another group"
            );
        }
        Ok(())
    }

    /// Takes the third step if it is time for that, or gives the group up. The caller leads the meta group.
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

    /// Takes the second step whenever the catalog asks this node for it, until the node stops.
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
        // A node that was away must not begin a group that has had other members since.
        self.cluster.catch_up(Instant::now() + REQUEST_TIMEOUT).await?;
        if self.cluster.catalog.current().forming.as_ref() != Some(row) {
            return Ok(());
        }
        let voters = row.founders.iter().copied();
        let begun = self.cluster.replication.initialize_new_group(row.group_id, voters).await;
        begun.map_err(|_| Refusal::NotExecuted)
    }
}
