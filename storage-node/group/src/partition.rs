//! A partition that the leader has checked, and all that a change of one of its items writes: the item or its deletion
//! mark, the entries of local indexes, the records for the readers of changes. Single writes, transactions and expiry
//! share it.

use std::sync::Arc;

use bytes::Bytes;
use stator_catalog::message::Refusal;
use stator_catalog::rows::{PartitionRow, ReadersRow};
use stator_catalog::{Catalog, Table};
use stator_engine::{Engine, EngineError, Keyspace};
use stator_model::value::Item;
use stator_replication::{Cause, EngineWrite, PartitionId};
use stator_table::changes::{IndexUnits, ItemChange, Readers, owed};
use stator_table::keys::{StorageId, in_epoch};
use stator_table::version::Version;
use stator_table::{StoredItem, TableKey, changes};
use stator_types::Hlc;

use super::changes::{Changes, Opened};
use super::collections::Growth;
use super::guard::Known;
use super::leader::{Leader, LogTarget};
use super::state::{deletion_mark, partition_opened};
use super::tally::count_of;
use super::versions::tombstone_write;

/// Where a write reads items, index entries and tombstones: the engine, or a round with its changes on top of the engine.
pub trait ItemRows {
    /// Returns the stored value of `key` in [`Keyspace::Items`].
    fn item_row(&self, key: &[u8]) -> Result<Option<Bytes>, EngineError>;
}

impl<E: Engine + ?Sized> ItemRows for E {
    fn item_row(&self, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.get(Keyspace::Items, key)
    }
}

/// A partition that its group holds in the epoch that the request names, or that the group has never written.
#[derive(Debug, Clone)]
pub struct Checked {
    partition: PartitionRow,
    /// Never over.
    known: Known,
    /// The leader's wall clock at the check.
    wall_time: Hlc,
}

/// A checked partition of a table, and who reads its changes.
#[derive(Debug, Clone)]
pub struct LedPartition {
    /// The table, by a catalog that knows every one of `readers`.
    pub table: Arc<Table>,
    /// What every change owes.
    pub readers: Arc<ReadersRow>,
    /// Encrypts everything that this type writes.
    pub key: TableKey,
    partition: PartitionRow,
    /// The next write has to make the partition known to its group.
    is_new: bool,
    /// The leader's wall clock when it checked the partition.
    pub(super) wall_time: Hlc,
}

/// A change of one item, decided. Before and after differ, except in a global table.
#[derive(Debug)]
pub struct DecidedChange<'a> {
    /// Engine key of the item.
    pub key: &'a Bytes,
    /// The item before the change. `None` if there was none.
    pub old: Option<&'a StoredItem>,
    /// The item after the change. `None` for a deletion.
    pub new: Option<&'a Item>,
    /// The timestamp of the change.
    pub hlc: Hlc,
    /// Who caused the change, such as a client or expiry.
    pub cause: Cause,
    /// Whether the change is part of a transaction.
    pub in_transaction: bool,
    /// The version of the item's tombstone ([`LedPartition::tombstone`]).
    pub tombstone: Option<Version>,
    /// The version of a write that was made elsewhere: in another Region, or before a backup.
    pub origin: Option<Version>,
}

/// What a change of an item writes, and what that costs beside the table's own units.
#[derive(Debug, Default)]
pub struct ItemWrites {
    /// The rows and records for the log entry.
    pub changes: Changes,
    /// Write units of each index that changes.
    pub index_units: Vec<IndexUnits>,
}

impl Leader {
    /// What the group knows of a partition.
    pub fn known(&self, partition_id: PartitionId) -> Result<Known, Refusal> {
        let group = self.local.replica.id();
        Ok(self.local.guard.known(self.engine(), group, self.term(), partition_id)?)
    }

    /// As [`Leader::check`], for a write that begins. The caller holds its latch.
    ///
    /// # Errors
    /// Also [`Refusal::NotExecuted`] while the partition is being handed over.
    pub fn admit(&self, partition: &PartitionRow) -> Result<Checked, Refusal> {
        // In this order: the leader learns that a partition has ended before it lifts the fence.
        self.check_fence(partition.partition_id)?;
        self.check(partition)
    }

    /// Checks that the group may write a partition.
    ///
    /// # Errors
    /// [`Refusal::StaleRoute`] if the partition is closed or has another epoch.
    pub fn check(&self, partition: &PartitionRow) -> Result<Checked, Refusal> {
        if partition.group_id != self.local.replica.id() {
            return Err(Refusal::StaleRoute);
        }
        match self.known(partition.partition_id)? {
            Known::Ended(_) | Known::Retired => Err(Refusal::StaleRoute),
            Known::Open { epoch, .. } if epoch != partition.epoch => Err(Refusal::StaleRoute),
            known => {
                let wall_time = self.local.replica.handle.wall_time();
                Ok(Checked { partition: partition.clone(), known, wall_time })
            }
        }
    }
}

impl Checked {
    /// The partition with the readers of its changes.
    ///
    /// # Errors
    /// [`Refusal::NotExecuted`] while `catalog` is older than what the partition owes, or while its readers are about to
    /// change, or while this node lacks the data key.
    pub fn with_readers(
        &self,
        catalog: &Catalog,
        table: &Arc<Table>,
    ) -> Result<LedPartition, Refusal> {
        let newest = || {
            // The router that resolved the table may have had an older catalog than this node.
            catalog
                .table(&table.row.name)
                .filter(|newer| newer.row.storage_id == table.row.storage_id)
                .ok_or(Refusal::StaleRoute)
        };
        let (table, is_new, readers) = match &self.known {
            Known::Ended(_) | Known::Retired => return Err(Refusal::StaleRoute),
            Known::New => {
                let table = newest()?;
                if !table.row.readers_settled {
                    // The partition is about to be told its readers (`rooms/tables/src/readers.rs`). A row that comes with a write
                    // could be logged on the wrong side of that.
                    return Err(Refusal::NotExecuted);
                }
                let readers = Arc::new(table.row.readers());
                (table, true, readers)
            }
            Known::Open { readers, .. } if table.row.readers_version >= readers.catalog_version => {
                (Arc::clone(table), false, Arc::clone(readers))
            }
            Known::Open { readers, .. } => {
                let table = newest()?;
                if table.row.readers_version < readers.catalog_version {
                    return Err(Refusal::NotExecuted);
                }
                (table, false, Arc::clone(readers))
            }
        };
        // A table gets its key together with a new version of its readers, so this catalog has the key.
        let key = catalog.table_key(table.storage_id())?.compressing(catalog.compresses(&table));
        let (partition, wall_time) = (self.partition.clone(), self.wall_time);
        Ok(LedPartition { table, readers, key, partition, is_new, wall_time })
    }

    /// Returns the changes that store migrated entries in this partition. No reader is told, because those of the source know them.
    pub fn migrated(&self, entries: &[(Bytes, Option<Bytes>)]) -> Changes {
        let write = |(key, value): &(Bytes, Option<Bytes>)| EngineWrite {
            keyspace: Keyspace::Items,
            key: in_epoch(key.clone(), self.partition.epoch.0),
            value: value.clone(),
        };
        self.changes(entries.iter().map(write).collect())
    }

    /// Writes entries of a global index whose keys begin with `storage_id`. Nothing reads the changes of an index.
    pub fn index_entries(&self, storage_id: StorageId, entries: Vec<EngineWrite>) -> Changes {
        let epoch = self.partition.epoch;
        let placed =
            |write: EngineWrite| EngineWrite { key: in_epoch(write.key, epoch.0), ..write };
        let mut changes = self.changes(entries.into_iter().map(placed).collect());
        if self.known == Known::New {
            let readers: Arc<ReadersRow> = Arc::default();
            let row = partition_opened(&self.partition, storage_id, Vec::new(), &readers);
            changes.opened.push(opened(&self.partition, readers, row));
            changes.tally_is_exact(self.partition.partition_id);
        }
        changes
    }

    fn changes(&self, writes: Vec<EngineWrite>) -> Changes {
        let mut changes = Changes::default();
        changes.write_blind(self.partition.partition_id, writes);
        changes.note_written(self.partition.partition_id, Hlc::ZERO);
        changes
    }
}

impl LedPartition {
    /// Returns the partition's row, as the leader has checked it.
    pub fn partition(&self) -> &PartitionRow {
        &self.partition
    }

    /// Returns the partition as the target of a log entry.
    pub fn place(&self) -> LogTarget {
        LogTarget::from(&self.partition)
    }

    /// The indexes, the stream and the archive that a change of an item concerns.
    pub fn item_readers(&self) -> Readers<'_> {
        self.table.readers(&self.readers)
    }

    /// Checks that a write at `hlc` is newer than the stored item.
    ///
    /// # Errors
    /// [`Refusal::NotExecuted`] unless `hlc` is after the timestamp of `old`. A deposed leader may have read a write of the
    /// next one. A disk or a transaction's coordinator may have supplied a wrong timestamp.
    pub fn check_timestamp(&self, old: Option<&StoredItem>, hlc: Hlc) -> Result<(), Refusal> {
        let Some(old) = old.filter(|old| old.hlc >= hlc) else { return Ok(()) };
        tracing::warn!(
            partition = self.partition.partition_id.0,
            stored = %old.hlc,
            proposed = %hlc,
            "refused a write that is not newer than the stored item"
        );
        Err(Refusal::NotExecuted)
    }

    /// What `change` writes.
    ///
    /// # Errors
    /// [`Refusal::StorageFailed`] if the stored item cannot be read, or as [`LedPartition::check_timestamp`].
    pub fn item_writes(&self, change: &DecidedChange<'_>) -> Result<ItemWrites, Refusal> {
        let ItemWrites { mut changes, index_units } = self.plain_writes(change)?;
        // The old item is decrypted and decompressed, so compare it before the changes are sealed.
        // A deletion may append the whole item, but only in records that end by themselves.
        changes.frees_space = change.old.is_some_and(|old| {
            change.new.is_none() || changes.size_bytes() < change.key.len() + old.as_bytes().len()
        });
        Ok(ItemWrites { changes: self.sealed(changes)?, index_units })
    }

    /// Encrypts the writes and records of `changes` with the table's data key, if the table has one.
    pub fn sealed(&self, mut changes: Changes) -> Result<Changes, Refusal> {
        self.key.seal_writes(&mut changes.writes, &mut changes.appends)?;
        Ok(changes)
    }

    fn plain_writes(&self, change: &DecidedChange<'_>) -> Result<ItemWrites, Refusal> {
        self.check_timestamp(change.old, change.hlc)?;
        let mut out = ItemWrites { changes: self.opening(), ..ItemWrites::default() };
        out.changes.note_written(self.partition.partition_id, change.hlc);
        let version = self.version_of(change);
        let stored = change.new.map(|new| self.stored(new, change.hlc, version)).transpose()?;
        let trailer = version.and_then(|version| self.trailer(change, version));
        if let Some(version) = version.filter(|_| self.global().is_some()) {
            out.changes.writes.extend(tombstone_write(change, version));
            if change.old.map(StoredItem::attributes) == stored.as_ref().map(StoredItem::attributes)
            {
                self.write_version(change, version, trailer, &mut out.changes);
                return Ok(out);
            }
        }
        if stored.is_none() {
            out.changes.writes.push(deletion_mark(
                self.partition.partition_id,
                change.key,
                change.hlc,
            ));
        }
        let value = stored.as_ref().map(|stored| stored.as_bytes().clone());
        let growth = count_of(value.as_ref()).minus(count_of(change.old.map(StoredItem::as_bytes)));
        out.changes.tally(self.partition.partition_id, self.table.storage_id(), growth);
        out.changes.writes.push(EngineWrite {
            keyspace: Keyspace::Items,
            key: change.key.clone(),
            value,
        });
        let (local, images) = (&self.table.local_indexes, (change.old, change.new));
        out.changes.growths.extend(Growth::of(local, change.key, images, change.hlc)?);
        let readers = self.item_readers();
        if !readers.is_empty() {
            let old = change.old.filter(|_| readers.need_old_item());
            let old = old.map(StoredItem::item).transpose()?;

            let change = ItemChange {
                partition_id: self.partition.partition_id.0,
                epoch: self.partition.epoch.0,
                schema: &self.table.key_schema,
                old: old.as_ref(),
                new: change.new,
                stored: (change.old, stored.as_ref()),
                hlc: change.hlc,
                cause: change.cause,
                in_transaction: change.in_transaction,
                trailer,
            };
            let changes::Owed { writes, appends, index_units } = owed(change, &readers)?;
            out.changes.write_blind(self.partition.partition_id, writes);
            out.changes.appends = appends;
            out.index_units = index_units;
        }
        Ok(out)
    }

    /// Puts stored items under their keys. It tells no reader, and does not change the tally.
    pub fn puts(&self, items: impl Iterator<Item = (Bytes, Bytes)>) -> Result<Changes, Refusal> {
        let mut changes = self.opening();
        let put = |(key, value)| EngineWrite { keyspace: Keyspace::Items, key, value: Some(value) };
        changes.writes.extend(items.map(put));
        changes.note_written(self.partition.partition_id, Hlc::ZERO);
        self.sealed(changes)
    }

    /// The item under `key`, as this node has it.
    pub fn item(
        &self,
        rows: &(impl ItemRows + ?Sized),
        key: &[u8],
    ) -> Result<Option<StoredItem>, Refusal> {
        let value = rows.item_row(key)?;
        Ok(value.map(|value| self.key.open_item(key, value)).transpose()?)
    }

    /// Makes the partition known to its group, if it is new.
    pub fn opening(&self) -> Changes {
        let mut changes = Changes::default();
        if self.is_new {
            let row = partition_row(&self.table, &self.partition, &self.readers);
            changes.opened.push(opened(&self.partition, Arc::clone(&self.readers), row));
            // A bulk load counts an item twice if its files repeat the key.
            if self.table.row.extras.loading.is_none() {
                changes.tally_is_exact(self.partition.partition_id);
            } else {
                changes.tally_is_estimated(self.partition.partition_id);
            }
        }
        changes
    }

    /// A partition that a test has not checked.
    #[cfg(any(test, feature = "testing"))]
    pub fn assumed(table: Arc<Table>, is_new: bool) -> Self {
        let readers = Arc::new(table.row.readers());
        let partition = table.row.partitions.first().expect("a table has a partition").clone();
        Self { table, readers, key: TableKey::default(), partition, is_new, wall_time: Hlc::ZERO }
    }
}

/// The row by which a group knows a partition of `table` and the readers of its changes.
pub fn partition_row(table: &Table, partition: &PartitionRow, readers: &ReadersRow) -> EngineWrite {
    let row = &table.row;
    let local_indexes = row.local_indexes.iter().map(|index| index.storage_id).collect();
    partition_opened(partition, row.storage_id, local_indexes, readers)
}

fn opened(partition: &PartitionRow, readers: Arc<ReadersRow>, row: EngineWrite) -> Opened {
    Opened { partition_id: partition.partition_id, epoch: partition.epoch, readers, row }
}

#[cfg(test)]
mod tests {
    use stator_catalog::table::example::orders;

    use super::*;

    #[test]
    fn a_write_is_refused_unless_it_is_newer_than_the_stored_item() {
        let led = LedPartition::assumed(Arc::new(orders(1)), false);
        let key = Bytes::from_static(b"key");
        let old = StoredItem::open(StoredItem::encode(&Item::new(), Hlc(5))).unwrap();
        let refusal = |hlc: u64| {
            let deletion = DecidedChange {
                tombstone: None,
                origin: None,
                key: &key,
                old: Some(&old),
                new: None,
                hlc: Hlc(hlc),
                cause: Cause::Client,
                in_transaction: false,
            };
            led.item_writes(&deletion).err()
        };
        assert_eq!(refusal(4), Some(Refusal::NotExecuted));
        assert_eq!(refusal(5), Some(Refusal::NotExecuted));
        assert_eq!(refusal(6), None);
    }
}
