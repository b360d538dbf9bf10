//! The command that packs a large table into as few groups as its nodes need (ADR 0098).

use stator_admin_api::PackResponse;
use stator_catalog::message::Refusal;
use stator_catalog::message::reshape::{ReshapeAnswer, ReshapeAsk};
use stator_core::options::Spread;
use stator_formats::FormatLevel;
use stator_kit::task::boxed;
use stator_model::error::ApiError;
use stator_replication::GroupId;
use stator_table::keys::StorageId;
use tokio::time::Instant;

use super::Reshaper;

impl Reshaper {
    /// Has the balancer pack a table, and returns how far that is.
    ///
    /// Only the leader of the meta group remembers the command, so the caller repeats it until it is complete.
    ///
    /// # Errors
    /// The table does not exist, or the cluster cannot pack now.
    #[boxed]
    pub async fn pack_table(
        &self,
        name: &str,
        deadline: Instant,
    ) -> Result<PackResponse, ApiError> {
        self.cluster.barrier(deadline).await?;
        let find =
            || self.cluster.catalog.table(name).ok_or_else(|| ApiError::table_not_found(name));
        let storage_id = find()?.storage_id();
        if let Some(obstacle) = self.obstacle_to_packing() {
            return Err(ApiError::validation(obstacle));
        }
        let answer = self.ask_group(GroupId::META, ReshapeAsk::Pack(storage_id), deadline).await;
        let answer = answer.map_err(|_| ApiError::internal("The catalog has no leader"))?;
        self.cluster.barrier(deadline).await?;
        let table = find()?;
        let mut groups = Vec::from_iter(table.all_partitions().map(|(_, row)| row.group_id.0));
        groups.sort_unstable();
        groups.dedup();
        Ok(PackResponse { groups, is_complete: answer == ReshapeAnswer::Done })
    }

    /// Notes the command, as the leader of the meta group. Answers whether the table is packed.
    pub(super) fn pack_as_leader(&self, table: StorageId) -> Result<ReshapeAnswer, Refusal> {
        let state = self.cluster.catalog.current();
        let found = state.tables.values().find(|found| found.storage_id() == table);
        let found = found.ok_or(Refusal::StaleRoute)?;
        let mut memory = self.memory.lock();
        let is_packed = self.is_packed(&state, &memory, found);
        if is_packed {
            memory.commanded.remove(&table);
            return Ok(ReshapeAnswer::Done);
        }
        memory.commanded.insert(table);
        Ok(ReshapeAnswer::NotYet)
    }

    /// Returns why the balancer packs nothing now, not even on a command.
    pub(super) fn obstacle_to_packing(&self) -> Option<String> {
        if self.spread == Spread::Evenly {
            return Some(
                "With --groups, tables use all groups. Restart the nodes without it".into(),
            );
        }
        if self.cluster.format_level() < FormatLevel::RESHAPES {
            return Some(
                "Partitions move from format level 2 on. Run `stator raise-formats`".into(),
            );
        }
        // A balancer of release 0.5 would undo each move. Such a node reports no load.
        let survey = self.cluster.disks.survey();
        let unknown = self.cluster.other_nodes().find(|node| !survey.loads.contains_key(node))?;
        let name = self.cluster.name_of(unknown);
        Some(format!(
            "{name} is not ready, or runs a release before 0.6. Try again when it is updated and ready"
        ))
    }
}
