//! Turns written engine keys into the changes that a cache understands. Pure.

use std::collections::{BTreeMap, BTreeSet};

use stator_catalog::Table;
use stator_change_feed::{IndexKey, Progress, TableChanges, TableId, Version};
use stator_table::IndexDefinition;
use stator_table::keys::{FIRST_EPOCH, PREFIX_LEN, StorageId, storage_id_of};

/// The changes of one poll. Each key stands once.
pub(crate) struct Changes<'a> {
    tables: Vec<OfTable<'a>>,
    /// For each table and global index: the place of the table in `tables`, and the index.
    owners: BTreeMap<StorageId, (usize, Option<&'a IndexDefinition>)>,
}

struct OfTable<'a> {
    table: &'a Table,
    items: BTreeMap<Vec<u8>, Version>,
    index_keys: BTreeSet<IndexKey>,
}

impl<'a> Changes<'a> {
    pub(crate) fn new(tables: &[&'a Table]) -> Self {
        let mut owners = BTreeMap::new();
        for (place, table) in tables.iter().enumerate() {
            owners.insert(table.storage_id(), (place, None));
            // A local index changes only with its item, and no cache holds the results of a vector index.
            for index in table.global_indexes.iter().filter(|index| index.vector.is_none()) {
                owners.insert(index.storage_id, (place, Some(index)));
            }
        }
        let empty = |table| OfTable { table, items: BTreeMap::new(), index_keys: BTreeSet::new() };
        Self { tables: tables.iter().copied().map(empty).collect(), owners }
    }

    /// Returns the storage ids whose writes count, in ascending order.
    pub(crate) fn owners(&self) -> Vec<StorageId> {
        self.owners.keys().copied().collect()
    }

    /// Adds a write of an engine key. It ignores a key of another table.
    pub(crate) fn add(&mut self, key: &[u8], version: u64) {
        let owner = storage_id_of(key).unwrap_or_default().in_epoch(FIRST_EPOCH);
        let Some((place, index)) = self.owners.get(&owner) else { return };
        let changed = self.tables.get_mut(*place).expect("each owner has its table");
        match index {
            Some(index) => changed.index_keys.extend(index_keys(&id_of(changed.table), index, key)),
            None => {
                let key = key.get(PREFIX_LEN..).unwrap_or_default().to_vec();
                let newest = changed.items.entry(key).or_insert(Version(version));
                *newest = Version(version).max(*newest);
            }
        }
    }

    /// Returns the changes of each table, without a progress mark.
    pub(crate) fn into_tables(self) -> impl Iterator<Item = (&'a Table, TableChanges)> {
        self.tables.into_iter().map(|OfTable { table, items, index_keys }| {
            let changes = TableChanges {
                items: items.into_iter().collect(),
                index_keys: index_keys.into_iter().collect(),
                ..TableChanges::none(id_of(table), Progress::Behind)
            };
            (table, changes)
        })
    }
}

fn id_of(table: &Table) -> TableId {
    table.row.table_id.0.to_be_bytes()
}

/// Returns the key of each read that can return the index entry with `entry_key`: that of a Scan, and those of Queries.
fn index_keys(table: &TableId, index: &IndexDefinition, entry_key: &[u8]) -> Vec<IndexKey> {
    let entry = index.key_item(entry_key).unwrap_or_default();
    let values = index.key_attributes().filter_map(|key| entry.get_key_value(&key.name));
    let values: Vec<_> = values.map(|(name, value)| (name.as_str(), value)).collect();
    let counts = std::iter::once(0).chain(index.hash_keys.len()..=values.len());
    let key_of = |count| IndexKey::of(table, &index.name, values.iter().take(count).copied());
    counts.filter_map(key_of).collect()
}
