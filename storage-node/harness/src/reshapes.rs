//! Reshapes on request, for tests.

use std::time::Duration;

use bytes::Bytes;
use stator_catalog::Table;
use stator_catalog::rows::PartitionRow;
use stator_database::Database;
use stator_engine::{Direction, Keyspace};
use stator_kit::rng::RandomSource as _;
use stator_replication::{Epoch, GroupId};
use stator_reshape::plan::{DesiredReshape, Shape, may_merge};
use stator_table::keys::{StorageId, borrowed, position_of_key};
use tokio::time::{sleep, timeout};

use super::TestNodes;

impl TestNodes {
    /// Begins a split, move or merge in the table or one of its global indexes, unless one is under way or nobody leads.
    pub async fn reshape_at_random(&self, name: &str) {
        let Some(meta) = self.leader_of(GroupId::META) else { return };
        let table = meta.cluster.catalog.table(name).unwrap();
        let groups: Vec<GroupId> = meta.cluster.catalog.current().receiving_groups().collect();
        let all: Vec<_> = table.all_partitions().collect();
        let pick = |count: usize| usize::try_from(self.random.below(count as u64)).unwrap();
        let (owner, row) = all[pick(all.len())];
        let may_merge =
            owner == table.storage_id() && may_merge(&table.row, meta.cluster.format_level(), 0);
        let shape = match self.random.below(if may_merge { 4 } else { 2 }) {
            0 => {
                let cuts = cuts(&meta, &table, owner, row);
                Shape::Split(cuts[pick(cuts.len())].clone())
            }
            1 => Shape::Move(groups[pick(groups.len())]),
            _ => Shape::Merge,
        };
        let desired = DesiredReshape {
            storage_id: owner,
            partition_id: row.partition_id,
            shape,
            reason: "test",
        };
        // The node may have been cut off.
        let _begun =
            timeout(Duration::from_millis(300), meta.reshape.begin_reshape(&table, &desired)).await;
    }

    /// Reshapes the partition of the table itself at the place `at`, and waits until all nodes know the successors.
    pub async fn reshape(&self, name: &str, at: usize, shape: Shape) {
        self.begin_reshape(name, at, shape).await;
        self.eventually("reshaped", || self.rests(name)).await;
    }

    pub async fn begin_reshape(&self, name: &str, at: usize, shape: Shape) {
        let table = self.table(name).await;
        let (storage_id, partition_id) =
            (table.row.storage_id, table.row.partitions[at].partition_id);
        let desired = DesiredReshape { storage_id, partition_id, shape, reason: "test" };
        while self.leader_of(GroupId::META).is_none() {
            sleep(Duration::from_millis(10)).await;
        }
        assert_eq!(
            self.leader_of(GroupId::META).unwrap().reshape.begin_reshape(&table, &desired).await,
            Ok(true)
        );
    }

    /// Whether no node knows of a reshape in the table.
    pub fn rests(&self, name: &str) -> bool {
        let mut tables = self.nodes.iter().map(|node| node.cluster.catalog.table(name).unwrap());
        tables.all(|table| table.row.extras.layout.reshapes.is_empty())
    }

    pub fn has_split_and_moved(&self, name: &str) -> bool {
        let row = &self.nodes[0].cluster.catalog.table(name).unwrap().row;
        row.extras.layout.split_millis > 0 && row.partitions.iter().any(|row| row.epoch > Epoch(1))
    }
}

/// The positions of the items that `node` has in a partition, and the middle of its hashes.
fn cuts(node: &Database, table: &Table, owner: StorageId, row: &PartitionRow) -> Vec<Bytes> {
    let range = row.stored_range(owner);
    let (lower, upper) = borrowed(&range);
    let within_key = owner != table.storage_id() || table.local_indexes.is_empty();
    let position = |(key, _): (Bytes, Bytes)| {
        let position = position_of_key(&key);
        Bytes::copy_from_slice(if within_key { position } else { &position[..8] })
    };
    let keys =
        node.cluster.engine.scan(Keyspace::Items, lower, upper, Direction::Forward).flatten();
    keys.map(position).chain([row.middle().unwrap_or_default()]).collect()
}
