//! A table as requests use it: its row, and everything that is derived from the row once.

#[cfg(any(test, feature = "testing"))]
pub mod example;

mod rules;

use std::sync::OnceLock;
use std::sync::atomic::AtomicU64;

use prometheus_client::metrics::counter::Counter;
use stator_access::TableRules;
use stator_model::error::ApiError;
use stator_model::expression::ConditionExpression;
use stator_model::key::{KeyAttribute, KeySchema, PrimaryKey, ScalarType};
use stator_model::operations::stream_label;
use stator_table::ItemRules;
use stator_table::VectorDefinition;
use stator_table::changes::{Readers, StreamView};
use stator_table::index::{IndexDefinition, Projection};
use stator_table::keys::{StorageId, item_key, position_of_key};

use super::bounds::{holder_of, holders_of};
use super::rows::{
    ClusterRow, GlobalIndexRow, KeyRow, KeyTypeRow, LocalIndexRow, PartitionRow, ProjectionRow,
    ReadersRow, StreamViewRow, TableRow, TableStatusRow,
};
use crate::message::Route;

/// Capacity units, which may be halves.
pub type Units = Counter<f64, AtomicU64>;

/// The counters of a table that every request needs. They stay with the table, so that no request looks up a label.
#[derive(Debug)]
pub struct TableCounters {
    /// Reads, writes.
    pub consumed: [Units; 2],
}

/// A table in the catalog.
#[derive(Debug)]
pub struct Table {
    /// The row from which the other fields are derived.
    pub row: TableRow,
    /// The partition key and the sort key, as requests are validated against them.
    pub key_schema: KeySchema,
    /// `TableArn`. It has the table's own name, even if the table is hidden.
    pub arn: String,
    /// In the order of the row.
    pub local_indexes: Vec<IndexDefinition>,
    /// In the order of the row.
    pub global_indexes: Vec<IndexDefinition>,
    /// Set by the first request.
    pub counters: OnceLock<TableCounters>,
    rules: OnceLock<TableRules>,
    /// The position of each partition in its list, sorted by id.
    positions: OnceLock<Vec<(crate::PartitionId, usize)>>,
}

impl Table {
    /// Derives the key schema, the ARN and the definitions of indexes from `row`.
    pub fn new(row: TableRow, cluster: &ClusterRow) -> Self {
        let key_schema = key_schema(&row.partition_key, row.sort_key.as_ref());
        let arn = table_arn(&cluster.region, &cluster.account_id, row.own_name());
        let local_indexes =
            row.local_indexes.iter().map(|index| local_index(index, &key_schema)).collect();
        let global_indexes =
            row.global_indexes.iter().map(|index| global_index(index, &key_schema)).collect();
        Self {
            row,
            key_schema,
            arn,
            local_indexes,
            global_indexes,
            counters: OnceLock::new(),
            rules: OnceLock::new(),
            positions: OnceLock::new(),
        }
    }

    /// Whether the table takes requests.
    pub fn is_active(&self) -> bool {
        matches!(self.row.status, TableStatusRow::Active | TableStatusRow::Updating)
    }

    /// The readers that `owed` names, with their definitions. An index that this catalog no longer has is being deleted and is
    /// left out.
    pub fn readers(&self, owed: &ReadersRow) -> Readers<'_> {
        Readers {
            local: &self.local_indexes,
            global: self
                .global_indexes
                .iter()
                .filter(|index| owed.indexes.contains(&index.storage_id))
                .collect(),
            stream: owed.stream.map(|stream| StreamView {
                enabled_millis: stream.enabled_millis,
                old_image: matches!(
                    stream.view,
                    StreamViewRow::OldImage | StreamViewRow::NewAndOldImages
                ),
                new_image: matches!(
                    stream.view,
                    StreamViewRow::NewImage | StreamViewRow::NewAndOldImages
                ),
            }),
            archive: owed.archive.is_some(),
        }
    }

    /// The rules that items have to fulfil.
    pub fn item_rules(&self) -> ItemRules<'_> {
        ItemRules {
            key: &self.key_schema,
            local: &self.local_indexes,
            global: &self.global_indexes,
        }
    }

    /// Returns the local or global index with this name, whatever its status.
    pub fn index(&self, name: &str) -> Option<&IndexDefinition> {
        self.local_indexes.iter().chain(&self.global_indexes).find(|index| index.name == name)
    }

    /// Whether the table has or had a stream with that label.
    pub fn has_stream(&self, label: &str) -> bool {
        let mut streams = self.row.streams.iter();
        streams.any(|stream| stream_label(stream.enabled_millis) == label)
    }

    /// The label of the table's stream that an ARN names, or an empty text if it names the table itself. `None` for any other
    /// ARN.
    pub fn part_named<'a>(&self, arn: &'a str) -> Option<&'a str> {
        let part = arn.strip_prefix(self.arn.as_str())?;
        if part.is_empty() {
            return Some(part);
        }
        let label = part.strip_prefix("/stream/")?;
        self.has_stream(label).then_some(label)
    }

    /// Whether this attribute is in the key of an index.
    pub fn is_index_key(&self, attribute: &str) -> bool {
        let indexes = self.local_indexes.iter().chain(&self.global_indexes);
        indexes.flat_map(IndexDefinition::key_attributes).any(|key| key.name == attribute)
    }

    /// Refuses a condition or filter that looks inside a key attribute of the table or of an index.
    ///
    /// # Errors
    /// A ValidationException that names the attribute.
    pub fn check_scalar_keys(&self, condition: &ConditionExpression) -> Result<(), ApiError> {
        condition.check_key_attributes_scalar(&self.key_schema)?;
        condition.check_index_keys_scalar(|name| self.is_index_key(name))
    }

    /// The row of a global index.
    pub fn global_index_row(&self, storage_id: StorageId) -> Option<&GlobalIndexRow> {
        self.row.global_indexes.iter().find(|index| index.storage_id == storage_id)
    }

    /// The partitions with the items of the table, or with the entries of `index`. The entries of a local index lie in the
    /// partitions of their items.
    pub fn partitions(&self, index: Option<&IndexDefinition>) -> &[PartitionRow] {
        match index.filter(|index| !index.is_local) {
            None => &self.row.partitions,
            Some(index) => {
                self.global_index_row(index.storage_id).map_or(&[], |row| row.partitions.as_slice())
            }
        }
    }

    /// The partition of the table or of a global index that `route` names. `None` if it is not there or has another epoch.
    pub fn partition_at(&self, route: Route) -> Option<&PartitionRow> {
        /// In a shorter list, a search is as fast as a lookup.
        const SEARCHED_MAX: usize = 32;
        let mut partitions = self.row.partitions_of(route.storage_id);
        if partitions.len() > SEARCHED_MAX {
            let positions = self.positions.get_or_init(|| {
                let lists = self.row.owners().map(|owner| self.row.partitions_of(owner));
                let mut positions = Vec::from_iter(
                    lists.flat_map(|list| list.iter().map(|row| row.partition_id).zip(0..)),
                );
                positions.sort_unstable();
                positions
            });
            let (_, at) =
                *positions.get(positions.partition_point(|(id, _)| *id < route.partition_id))?;
            partitions = partitions.get(at..=at)?;
        }
        partitions.iter().find(|partition| {
            partition.partition_id == route.partition_id
                && partition.group_id == route.group_id
                && partition.epoch == route.epoch
        })
    }

    /// Prefix of the table's keys.
    pub fn storage_id(&self) -> StorageId {
        self.row.storage_id
    }

    /// The partitions of the table and of its global indexes, each with the storage id of its owner.
    pub fn all_partitions(&self) -> impl Iterator<Item = (StorageId, &PartitionRow)> {
        let indexes = self.row.global_indexes.iter().map(|row| (row.storage_id, &row.partitions));
        let owners = std::iter::once((self.row.storage_id, &self.row.partitions)).chain(indexes);
        owners.flat_map(|(id, rows)| rows.iter().map(move |row| (id, row)))
    }

    /// The key of an item as it lies in `partition`.
    pub fn stored_key(&self, partition: &PartitionRow, key: &PrimaryKey) -> Vec<u8> {
        item_key(self.storage_id().in_epoch(partition.epoch.0), key)
    }

    /// The partition that holds the item with this key.
    ///
    /// # Errors
    /// An internal error. The partitions of a table cover all hashes.
    pub fn partition_for(&self, key: &PrimaryKey) -> Result<&PartitionRow, ApiError> {
        let hash = key.partition_hash();
        let holder = match holders_of(&self.row.partitions, (hash, hash)) {
            [only] => Some(only),
            several => holder_of(several, position_of_key(&item_key(self.storage_id(), key))),
        };
        holder.ok_or_else(|| ApiError::internal("the table has no partition for the key"))
    }

    /// Where `partition` is, for a message.
    pub fn route(&self, partition: &PartitionRow) -> Route {
        route_to(self.storage_id(), partition)
    }
}

/// Where a partition of a table or global index is, for a message.
pub fn route_to(storage_id: StorageId, partition: &PartitionRow) -> Route {
    Route {
        storage_id,
        partition_id: partition.partition_id,
        group_id: partition.group_id,
        epoch: partition.epoch,
    }
}

/// Converts the key attributes of a row into a table's key schema.
pub fn key_schema(partition_key: &KeyRow, sort_key: Option<&KeyRow>) -> KeySchema {
    KeySchema { partition_key: key_attribute(partition_key), sort_key: sort_key.map(key_attribute) }
}

/// Returns the ARN of a table.
pub fn table_arn(region: &str, account_id: &str, name: &str) -> String {
    format!("arn:aws:dynamodb:{region}:{account_id}:table/{name}")
}

/// Divides the whole 64-bit hash space into `count` even ranges, inclusive at both ends.
pub fn even_ranges(count: u32) -> Vec<(u64, u64)> {
    let count = u128::from(count.max(1));
    let space = u128::from(u64::MAX) + 1;
    let start = |at: u128| u64::try_from(space * at / count).unwrap_or(u64::MAX);
    (0..count)
        .map(|at| {
            let last = if at + 1 == count { u64::MAX } else { start(at + 1) - 1 };
            (start(at), last)
        })
        .collect()
}

fn local_index(row: &LocalIndexRow, table_key: &KeySchema) -> IndexDefinition {
    IndexDefinition {
        name: row.name.clone(),
        storage_id: row.storage_id,
        is_local: true,
        hash_keys: vec![table_key.partition_key.clone()],
        range_keys: vec![key_attribute(&row.sort_key)],
        projection: projection(&row.projection),
        vector: None,
        table_key: table_key.clone(),
    }
}

fn global_index(row: &GlobalIndexRow, table_key: &KeySchema) -> IndexDefinition {
    IndexDefinition {
        name: row.name.clone(),
        storage_id: row.storage_id,
        is_local: false,
        hash_keys: row.hash_keys.iter().map(key_attribute).collect(),
        range_keys: row.range_keys.iter().map(key_attribute).collect(),
        projection: projection(&row.projection),
        vector: row.vector().map(|vector| VectorDefinition {
            attribute: vector.attribute.clone(),
            dimensions: vector.dimensions.into(),
            distance: vector.distance,
            filters: vector
                .search_schema
                .iter()
                .filter(|key| !row.hash_keys.contains(key))
                .map(key_attribute)
                .collect(),
        }),
        table_key: table_key.clone(),
    }
}

fn projection(row: &ProjectionRow) -> Projection {
    match row.names() {
        None => Projection::All,
        Some([]) => Projection::KeysOnly,
        Some(names) => Projection::Include(names.iter().cloned().collect()),
    }
}

fn key_attribute(row: &KeyRow) -> KeyAttribute {
    let scalar_type = match row.key_type {
        KeyTypeRow::S => ScalarType::S,
        KeyTypeRow::N => ScalarType::N,
        KeyTypeRow::B => ScalarType::B,
    };
    KeyAttribute { name: row.name.clone(), scalar_type }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_cover_the_hash_space_without_gap_or_overlap() {
        for count in [1, 2, 3, 4, 7, 1000, 1_000_000] {
            let ranges = even_ranges(count);
            assert_eq!(ranges.len(), count as usize);
            assert_eq!(ranges[0].0, 0);
            assert_eq!(ranges.last().unwrap().1, u64::MAX);
            assert!(ranges.windows(2).all(|pair| pair[0].1.checked_add(1) == Some(pair[1].0)));
        }
    }
}
