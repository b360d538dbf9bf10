//! The partitions of a table, for the admin API.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use stator_catalog::rows::{Cuts, PartitionRow, ReshapeRow, StepRow};
use stator_kit::task::boxed;
use stator_model::error::ApiError;
use stator_replication::{GroupId, PartitionId};
use tokio::time::Instant;

use super::Reshaper;

/// The partitions of a table and its global indexes, with the reshapes that are under way.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct PartitionsReport {
    table_name: String,
    /// Those of the table and then those of each global index, in the order of their keys.
    partitions: Vec<PartitionReport>,
    /// The first of `changes`, for clients of release 0.3.
    #[serde(skip_serializing_if = "Option::is_none")]
    change: Option<ChangeReport>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    changes: Vec<ChangeReport>,
}

/// The place, size and traffic of one partition.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct PartitionReport {
    id: PartitionId,
    #[serde(skip_serializing_if = "Option::is_none")]
    index_name: Option<String>,
    group: GroupId,
    /// In hexadecimal, because many readers of JSON round large numbers.
    first_hash: String,
    last_hash: String,
    /// Whether it shares a partition key with a neighbour.
    shares_key: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    size_bytes: Option<u64>,
    /// Reads a second, of which a write counts as three.
    #[serde(skip_serializing_if = "Option::is_none")]
    heat: Option<u64>,
}

/// A reshape that is under way, with its sources and successors.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct ChangeReport {
    kind: &'static str,
    step: &'static str,
    from: Vec<PartitionId>,
    to: Vec<PartitionId>,
}

impl Reshaper {
    /// Reports a table's partitions. `None` if there is no such table. Size and traffic are missing where no leader knows them.
    ///
    /// # Errors
    /// The leader of the meta group does not answer.
    #[boxed]
    pub async fn partitions_of(
        &self,
        table_name: &str,
        deadline: Instant,
    ) -> Result<Option<PartitionsReport>, ApiError> {
        self.cluster.barrier(deadline).await?;
        let Some(table) = self.cluster.catalog.table(table_name) else { return Ok(None) };
        let groups: BTreeSet<GroupId> =
            table.all_partitions().map(|(_, row)| row.group_id).collect();
        let measures = self.measure_groups(groups.into_iter()).await;
        let measures: BTreeMap<_, _> = measures.into_values().flatten().collect();
        let partitions = table.all_partitions().map(|(owner, row)| {
            let measure = measures.get(&row.partition_id);
            PartitionReport {
                id: row.partition_id,
                index_name: table.global_index_row(owner).map(|index| index.name.clone()),
                group: row.group_id,
                first_hash: format!("{:016x}", row.first_hash),
                last_hash: format!("{:016x}", row.last_hash),
                shares_key: row.cuts != Cuts::default(),
                size_bytes: measure.and_then(|measure| measure.size_bytes),
                heat: measure.and_then(|measure| measure.heat),
            }
        });
        Ok(Some(PartitionsReport {
            table_name: table_name.to_owned(),
            partitions: partitions.collect(),
            change: table.row.extras.layout.reshapes.first().map(ChangeReport::of),
            changes: table.row.extras.layout.reshapes.iter().map(ChangeReport::of).collect(),
        }))
    }
}

impl ChangeReport {
    fn of(row: &ReshapeRow) -> Self {
        let ids = |rows: &[PartitionRow]| rows.iter().map(|row| row.partition_id).collect();
        let step = match row.step {
            StepRow::Preparing => "preparing",
            StepRow::HandingOver | StepRow::Withdrawing => "handingOver",
        };
        Self { kind: row.kind(), step, from: ids(&row.sources), to: ids(&row.successors) }
    }
}
