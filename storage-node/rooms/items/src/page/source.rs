//! What a page reads: a table or one of its indexes, perhaps with the items of the index's entries.

use std::ops::Bound;

use stator_catalog::Table;
use stator_catalog::message::{Refusal, Route};
use stator_catalog::rows::PartitionRow;
use stator_catalog::table::route_to;
use stator_engine::{EngineSnapshot, Keyspace};
use stator_model::key::KeySchema;
use stator_model::value::Item;
use stator_table::keys::{KeyRange, PREFIX_LEN, StorageId, common, epoch_of, set_epoch};
use stator_table::{IndexDefinition, StoredItem, TableKey};

/// A table or one of its indexes.
#[derive(Debug, Clone, Copy)]
pub struct PageSource<'a> {
    /// The table that is read, or whose index is read.
    pub table: &'a Table,
    /// `None` for the table itself.
    pub index: Option<&'a IndexDefinition>,
    /// Whether the items of a local index's entries are returned, because the request names attributes that the entries
    /// lack.
    pub fetches_items: bool,
}

impl<'a> PageSource<'a> {
    /// Returns the source that reads the table itself.
    #[must_use]
    pub fn of_table(table: &'a Table) -> Self {
        Self { table, index: None, fetches_items: false }
    }

    /// Prefix of the keys that are read.
    #[must_use]
    pub fn storage_id(&self) -> StorageId {
        self.index.map_or_else(|| self.table.storage_id(), |index| index.storage_id)
    }

    /// Returns this source as another version of the table's row has it. `None` for another table, or if the index is gone.
    pub(super) fn in_table<'b>(&self, table: &'b Table) -> Option<PageSource<'b>> {
        let index = match self.index {
            Some(index) => Some(table.index(&index.name)?),
            None => None,
        };
        let source = PageSource { table, index, fetches_items: self.fetches_items };
        Some(source).filter(|source| source.storage_id() == self.storage_id())
    }

    pub(super) fn partitions(&self) -> &'a [PartitionRow] {
        self.table.partitions(self.index)
    }

    /// The keys of `range` that lie in `partition`, with its epoch.
    pub(super) fn part_in(&self, partition: &PartitionRow, range: &KeyRange) -> Option<KeyRange> {
        let mut part = common(range, &partition.range(self.storage_id()))?;
        for bound in [&mut part.0, &mut part.1] {
            if let Bound::Included(key) | Bound::Excluded(key) = bound {
                set_epoch(key, partition.epoch.0);
            }
        }
        Some(part)
    }

    /// The index, if it is a global one.
    pub(super) fn global_index(&self) -> Option<&'a IndexDefinition> {
        self.index.filter(|index| !index.is_local)
    }

    pub(super) fn route(&self, partition: &PartitionRow) -> Route {
        let global = self.global_index();
        let holder = global.map_or_else(|| self.table.storage_id(), |index| index.storage_id);
        route_to(holder, partition)
    }

    /// The key attributes in the key of an item or entry.
    pub(super) fn key_item(&self, engine_key: &[u8]) -> Option<Item> {
        match self.index {
            Some(index) => index.key_item(engine_key),
            None => key_item(engine_key, &self.table.key_schema),
        }
    }

    /// Returns how to read the items of entries. `None` unless the page fetches items for a local index.
    pub(super) fn fetch(&self) -> Option<Fetch<'a>> {
        let index = self.index.filter(|index| index.is_local && self.fetches_items)?;
        Some(Fetch { index, table: self.table.storage_id(), to_filter: false })
    }
}

/// How to read the item of an entry.
#[derive(Clone, Copy)]
pub(super) struct Fetch<'a> {
    pub(super) index: &'a IndexDefinition,
    pub(super) table: StorageId,
    /// The item is for the filter only, and the entry is returned. Only routers of the first release ask for that.
    pub(super) to_filter: bool,
}

impl Fetch<'_> {
    /// The item that the entry under `entry_key` belongs to.
    pub(super) fn item(
        &self,
        state: &dyn EngineSnapshot,
        table_key: &TableKey,
        entry_key: &[u8],
    ) -> Result<Option<StoredItem>, Refusal> {
        let Some(key) = self.index.item_key(entry_key, self.table.in_epoch(epoch_of(entry_key)))
        else {
            tracing::error!(index = self.index.name, "the key of an entry is damaged");
            return Err(Refusal::StorageFailed);
        };
        let value = state.get(Keyspace::Items, &key)?;
        Ok(value.map(|value| table_key.open_item(&key, value)).transpose()?)
    }
}

/// The key attributes in an engine key.
fn key_item(engine_key: &[u8], schema: &KeySchema) -> Option<Item> {
    let mut rest = engine_key.get(PREFIX_LEN..)?;
    let mut item = Item::new();
    for attribute in schema.attributes() {
        let (value, used) = stator_model::memcomparable::decode(rest)?;
        item.insert(attribute.name.clone(), value);
        rest = rest.get(used..)?;
    }
    rest.is_empty().then_some(item)
}
