//! Counting the items of tables and indexes, for DescribeTable.
//!
//! From format level 4 on they are sums of replicated counters (`tallies.rs`). This file counts below that level.
//!
//! There, as in DynamoDB, the figures are those of the last count (docs/internals/dynamodb.md, "Control plane"). Each node slowly
//! reads its own replicas and estimates the partitions that lie elsewhere. For tables without any partition on this node it
//! takes over the figures of a node that has one.

mod tallies;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use stator_catalog::message::{DataAnswer, DataRequest, Refusal, TableSize};
use stator_catalog::rows::{LoadId, PartitionRow};
use stator_catalog::sizes::{Size, Sizes};
use stator_catalog::{CatalogState, Table};
use stator_core::Cluster;
use stator_core::options::Upkeep;
use stator_core::room::Room;
use stator_formats::FormatLevel;
use stator_replication::{GroupId, NodeId, PartitionId};
use stator_reshape::Reshaper;
use stator_reshape::measure::Pace;
use stator_table::keys::StorageId;
use tokio::time::{Instant, sleep, timeout_at};

/// How often other nodes are asked between two counts.
const ASKS_PER_COUNT: u32 = 6;
/// How long another node may take to report its figures.
const ASK_WITHIN: Duration = Duration::from_secs(2);

/// The room that counts the items and bytes of tables and indexes.
pub struct SizeCounter {
    cluster: Arc<Cluster>,
    reshape: Arc<Reshaper>,
    upkeep: Upkeep,
}

impl Room for SizeCounter {
    fn start(self: Arc<Self>) {
        self.cluster.run("measure tables", &self, async |room| room.measure_tables().await);
    }
}

impl SizeCounter {
    /// Creates the room. `upkeep` says how often it counts.
    pub fn new(cluster: &Arc<Cluster>, reshape: &Arc<Reshaper>, upkeep: Upkeep) -> Arc<Self> {
        Arc::new(Self { cluster: Arc::clone(cluster), reshape: Arc::clone(reshape), upkeep })
    }

    /// The last figures, for a node without partitions of some tables.
    pub fn table_sizes(&self) -> Vec<TableSize> {
        let sizes = self.cluster.sizes();
        let all = sizes.all();
        all.map(|(storage_id, Size { items, bytes })| TableSize { storage_id, items, bytes })
            .collect()
    }

    /// Counts from time to time, until the node stops.
    pub(crate) async fn measure_tables(&self) {
        let token = self.cluster.tasks.token();
        let scanning = async {
            loop {
                self.measure_once().await;
            }
        };
        let counting = async {
            let mut versions = self.cluster.catalog.versions();
            tokio::select! {
                biased;
                _ = versions.wait_for(|_| self.cluster.format_level() >= FormatLevel::TALLIES) => {}
                () = scanning => {}
            }
            self.follow_tallies().await;
        };
        token.run_until_cancelled(counting).await;
    }

    /// Counts, and then waits for the next count. Meanwhile other nodes finish theirs, so they are asked several times.
    async fn measure_once(&self) {
        let (counted, by_partition) = match self.count_items().await {
            Ok(counted) => counted,
            Err(refusal) => {
                tracing::warn!(?refusal, "cannot measure table sizes; will retry");
                return sleep(self.upkeep.table_sizes).await;
            }
        };
        for _ in 0..ASKS_PER_COUNT {
            let mut sizes = counted.clone();
            self.add_reported(&mut sizes).await;
            self.sum_up_reshaped(&mut sizes, &by_partition).await;
            *self.cluster.catalog.sizes.lock() = Arc::new(sizes);
            if self.table_was_filled_within(self.upkeep.table_sizes / ASKS_PER_COUNT).await {
                return;
            }
        }
    }

    /// Waits for `pause`. Returns `true` early when a restore or import has filled a table, because
    /// its user will check the count.
    async fn table_was_filled_within(&self, pause: Duration) -> bool {
        let until = Instant::now() + pause;
        let mut versions = self.cluster.catalog.paced_versions();
        let mut before = self.cluster.catalog.current();
        while timeout_at(until, versions.changed()).await.is_ok() {
            let now = self.cluster.catalog.current();
            // A table may have been made and filled between two versions that this loop sees.
            let is_filled = |(name, table): (&Arc<str>, &Arc<Table>)| {
                let was_loading = match before.tables.get(name) {
                    Some(before) => before.row.extras.loading.is_some(),
                    None => now.jobs.contains_key(&LoadId::of_restore(table.row.table_id)),
                };
                was_loading && table.is_active()
            };
            if now.tables.iter().any(is_filled) {
                return true;
            }
            before = now;
        }
        false
    }

    /// Counts the local replicas. Returns the estimated table and index sizes, and the size of each
    /// local partition.
    async fn count_items(&self) -> Result<(Sizes, BTreeMap<PartitionId, Size>), Refusal> {
        let mut by_partition = BTreeMap::new();
        let mut sizes = Sizes::default();
        let mut pace = Pace::default();
        let names: Vec<_> = self.cluster.catalog.current().tables.keys().cloned().collect();
        let mut counted = BTreeMap::new();
        // Look up each table's current row, because counting is slow and partitions move.
        for table in names.iter().filter_map(|name| self.cluster.catalog.table(name)) {
            for (owner, partition) in table.all_partitions().filter(|(_, row)| self.is_here(row)) {
                let size =
                    self.reshape.count_and_measure(&table, owner, partition, &mut pace).await?;
                sizes.add(owner, size);
                by_partition.insert(partition.partition_id, size);
                for index in table.local_indexes.iter().filter(|_| owner == table.storage_id()) {
                    let entries = self.reshape.count_range(
                        None,
                        partition.stored_range(index.storage_id),
                        &mut pace,
                    );
                    sizes.add(index.storage_id, entries.await?.0);
                }
            }
            counted.insert(Arc::from(table.row.name.as_str()), table);
        }
        let counted = CatalogState { tables: Arc::new(counted), ..CatalogState::default() };
        sizes.extrapolate(&counted, |partition| self.is_here(partition));
        Ok((sizes, by_partition))
    }

    /// Replaces the estimates for split tables with sums, if every partition's count is known
    /// locally or from its leader. Split partitions differ in size, so extrapolation is unreliable.
    async fn sum_up_reshaped(&self, sizes: &mut Sizes, own: &BTreeMap<PartitionId, Size>) {
        let state = self.cluster.catalog.current();
        let split = state.tables.values().filter(|table| table.row.extras.layout.split_millis > 0);
        let all: Vec<_> = split.flat_map(|table| table.all_partitions()).collect();
        let others = all.iter().filter(|(_, row)| !own.contains_key(&row.partition_id));
        let groups: BTreeSet<GroupId> = others.map(|(_, row)| row.group_id).collect();
        let measures = self.reshape.measure_groups(groups.into_iter()).await;
        let measures: BTreeMap<_, _> = measures.into_values().flatten().collect();
        let size_of = |row: &PartitionRow| {
            own.get(&row.partition_id).copied().or_else(|| {
                let measure = measures.get(&row.partition_id)?;
                Some(Size { items: measure.items?, bytes: measure.size_bytes? })
            })
        };
        for of_one in all.chunk_by(|(one, _), (other, _)| one == other) {
            let parts: Option<Vec<Size>> = of_one.iter().map(|(_, row)| size_of(row)).collect();
            if let Some(((owner, _), parts)) = of_one.first().zip(parts) {
                sizes.set(*owner, Size::default());
                parts.into_iter().for_each(|part| sizes.add(*owner, part));
            }
        }
    }

    fn is_here(&self, partition: &PartitionRow) -> bool {
        self.cluster.groups.get(partition.group_id).is_some()
    }

    /// Fetches the sizes of tables and indexes that have no partition here, trying each voter in
    /// turn. Older versions do not answer, so the size stays zero, as it did with those versions.
    async fn add_reported(&self, sizes: &mut Sizes) {
        let before = self.cluster.sizes();
        let mut missing =
            elsewhere(&self.cluster.catalog.current(), |partition| self.is_here(partition));
        while !missing.is_empty() {
            let mut by_node: BTreeMap<NodeId, Vec<Elsewhere>> = BTreeMap::new();
            for mut part in std::mem::take(&mut missing) {
                match part.voters.pop() {
                    Some(node) => by_node.entry(node).or_default().push(part),
                    None => sizes.set(part.storage_id, before.of(part.storage_id)),
                }
            }
            let asked = by_node.into_iter().map(|(node, parts)| async move {
                let deadline = Instant::now() + ASK_WITHIN;
                (parts, self.cluster.call(node, &DataRequest::TableSizes, deadline).await)
            });
            for (parts, answer) in join_all(asked).await {
                let Ok(DataAnswer::TableSizes(reported)) = answer else {
                    missing.extend(parts);
                    continue;
                };
                for TableSize { storage_id, items, bytes } in reported {
                    if parts.iter().any(|part| part.storage_id == storage_id) {
                        sizes.set(storage_id, Size { items, bytes });
                    }
                }
            }
        }
    }
}

/// A table or index that has no partition on this node.
#[derive(Debug, PartialEq)]
struct Elsewhere {
    storage_id: StorageId,
    /// Nodes that hold its first partition and have not been asked.
    voters: Vec<NodeId>,
}

fn elsewhere(state: &CatalogState, is_here: impl Fn(&PartitionRow) -> bool) -> Vec<Elsewhere> {
    let parts = state.parts();
    parts
        .filter(|(_, partitions)| !partitions.iter().any(&is_here))
        .filter_map(|(storage_id, partitions)| {
            let group = state.groups.get(&partitions.first()?.group_id)?;
            Some(Elsewhere { storage_id, voters: group.voters.clone() })
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use stator_catalog::rows::GroupRow;
    use stator_catalog::table::example::orders;

    use super::*;

    #[test]
    fn only_what_has_no_partition_here_is_asked_of_others() {
        let groups = [(1, [1, 2, 3]), (2, [4, 5, 6])].map(|(group_id, voters)| {
            (
                GroupId(group_id),
                GroupRow { group_id: GroupId(group_id), voters: voters.map(NodeId).into() },
            )
        });
        let state = CatalogState {
            tables: Arc::new([(Arc::from("orders"), Arc::new(orders(2)))].into()),
            groups: Arc::new(groups.into()),
            ..Default::default()
        };
        let asked = |here: &[u32]| -> Vec<(u64, Vec<u64>)> {
            elsewhere(&state, |partition| here.contains(&partition.group_id.0))
                .into_iter()
                .map(|part| (part.storage_id.0, part.voters.iter().map(|node| node.0).collect()))
                .collect()
        };
        assert!(asked(&[1, 2]).is_empty());
        assert_eq!(asked(&[1]), [(8, vec![4, 5, 6])]);
        assert_eq!(asked(&[]), [(7, vec![1, 2, 3]), (8, vec![4, 5, 6])]);
    }
}
