//! Number and bytes of the items of each table and index, as DescribeTable reports them.
//! `storage-node/rooms/sizes` counts them.

use std::collections::BTreeMap;

use stator_model::error::{ApiError, ErrorCode};
use stator_table::keys::StorageId;

use super::rows::PartitionRow;
use super::{CatalogState, Table};

/// The items of a table, or the entries of an index.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Size {
    /// Number of items or entries.
    pub items: u64,
    /// DynamoDB's size of all of them (docs/internals/dynamodb.md, "Item size").
    pub bytes: u64,
}

impl Size {
    /// An estimate for `all` partitions from those that were counted. Hashes spread items evenly.
    fn extrapolated(self, counted: usize, all: usize) -> Self {
        if counted == 0 || counted == all {
            return self;
        }
        let scale = |value: u64| {
            let scaled = u128::from(value) * all as u128 / counted as u128;
            u64::try_from(scaled).unwrap_or(u64::MAX)
        };
        Self { items: scale(self.items), bytes: scale(self.bytes) }
    }
}

/// The sizes of tables and indexes, as last counted.
#[derive(Clone, Debug, Default)]
pub struct Sizes {
    parts: BTreeMap<StorageId, Size>,
    /// The bytes of all tables and indexes of each table prefix.
    prefixes: BTreeMap<String, u64>,
}

impl Sizes {
    /// The sizes before any count, for tests.
    #[cfg(any(test, feature = "testing"))]
    pub const EMPTY: Self = Self { parts: BTreeMap::new(), prefixes: BTreeMap::new() };

    /// Returns the size of a table or index. Zero if it is younger than the last count.
    pub fn of(&self, storage_id: StorageId) -> Size {
        self.parts.get(&storage_id).copied().unwrap_or_default()
    }

    /// Replaces the size of a table or index.
    pub fn set(&mut self, storage_id: StorageId, size: Size) {
        self.parts.insert(storage_id, size);
    }

    /// Returns every counted table and index with its size, in the order of storage ids.
    pub fn all(&self) -> impl Iterator<Item = (StorageId, Size)> {
        self.parts.iter().map(|(storage_id, size)| (*storage_id, *size))
    }

    /// Counts more items.
    pub fn add(&mut self, storage_id: StorageId, more: Size) {
        let size = self.parts.entry(storage_id).or_default();
        size.items = size.items.saturating_add(more.items);
        size.bytes = size.bytes.saturating_add(more.bytes);
    }

    /// Adds up the bytes of each table prefix, so that a write need not.
    pub fn sum_prefixes(&mut self, state: &CatalogState) {
        let sum = |prefix: &str| {
            let parts = state.tables_with(prefix).flat_map(|table| parts_of(table));
            parts.fold(0, |sum: u64, (id, _)| sum.saturating_add(self.of(id).bytes))
        };
        let sums = state.prefixes.all.iter().map(|row| (row.prefix.clone(), sum(&row.prefix)));
        self.prefixes = sums.collect();
    }

    /// Checks that the prefix of a table, if it has one, is below its quota of bytes.
    ///
    /// # Errors
    /// LimitExceededException.
    pub fn check_quota(&self, state: &CatalogState, table_name: &str) -> Result<(), ApiError> {
        let Some(row) = state.prefixes.of(table_name) else { return Ok(()) };
        let (prefix, used) = (&row.prefix, self.prefixes.get(&row.prefix).copied().unwrap_or(0));
        let Some(max) = row.max_size_bytes.filter(|max| used >= *max) else { return Ok(()) };
        let message = format!(
            "The tables with the prefix {prefix} have {used} bytes, and their quota is {max}. \
             Delete items, indexes or tables, or ask an administrator to raise the quota"
        );
        Err(ApiError::new(ErrorCode::LimitExceededException, message))
    }

    /// Completes the count of a node with estimates for the partitions that it does not hold.
    pub fn extrapolate(&mut self, state: &CatalogState, is_here: impl Fn(&PartitionRow) -> bool) {
        for (storage_id, partitions) in state.parts() {
            let here = partitions.iter().filter(|partition| is_here(partition)).count();
            if let Some(size) = self.parts.get_mut(&storage_id) {
                *size = size.extrapolated(here, partitions.len());
            }
        }
    }
}

impl CatalogState {
    /// Storage id and partitions of each table and index. Entries of a local index lie in the partitions of its table.
    pub fn parts(&self) -> impl Iterator<Item = (StorageId, &[PartitionRow])> {
        self.tables.values().flat_map(|table| parts_of(table))
    }
}

fn parts_of(table: &Table) -> impl Iterator<Item = (StorageId, &[PartitionRow])> {
    let row = &table.row;
    let local = row.local_indexes.iter().map(move |index| (index.storage_id, &*row.partitions));
    let global = row.global_indexes.iter().map(|index| (index.storage_id, &*index.partitions));
    std::iter::once((row.storage_id, &*row.partitions)).chain(local).chain(global)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_on_other_nodes_are_taken_to_be_like_those_here() {
        let size = Size { items: 10, bytes: 1_001 };
        assert_eq!(size.extrapolated(4, 4), size);
        assert_eq!(size.extrapolated(0, 4), size);
        let twice = Size { items: 20, bytes: 2_002 };
        assert_eq!(size.extrapolated(2, 4), twice);
    }
}
