//! The rows of tables and their partitions.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use stator_replication::{Epoch, GroupId, PartitionId};
use stator_table::keys::StorageId;

use super::{
    Cuts, FormerRow, GlobalIndexRow, IndexStatusRow, LocalIndexRow, ReadersRow, Row, SettingsRow,
    StreamRow, TableExtras, TableId, TtlRow, older,
};

/// Type of a key attribute.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyTypeRow {
    /// String.
    S,
    /// Number.
    N,
    /// Binary.
    B,
}

/// A key attribute of a table or an index.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyRow {
    /// `AttributeName`.
    pub name: String,
    /// `AttributeType`.
    pub key_type: KeyTypeRow,
}

/// `TableStatus`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum TableStatusRow {
    /// Serves requests.
    Active,
    /// `DeleteTable` was acknowledged. The name is free when all partitions are closed.
    Deleting,
    /// `CreateTable` was acknowledged. The table becomes active when its partitions know the readers of their changes.
    Creating,
    /// `UpdateTable` was acknowledged and is not done. The table serves requests.
    Updating,
}

/// Throughput settings.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BillingRow {
    /// Whether `BillingMode` is `PAY_PER_REQUEST` and not `PROVISIONED`.
    pub on_demand: bool,
    /// Since when, milliseconds since 1970.
    pub on_demand_since_millis: Option<u64>,
    /// Provisioned units. 0 if on-demand.
    pub read_units: u64,
    /// Provisioned units. 0 if on-demand.
    pub write_units: u64,
    /// When throughput was last raised, milliseconds since 1970.
    pub last_increase_millis: Option<u64>,
    /// When throughput was last lowered, milliseconds since 1970.
    pub last_decrease_millis: Option<u64>,
    /// `OnDemandThroughput.MaxReadRequestUnits`.
    pub max_read_request_units: Option<i64>,
    /// `OnDemandThroughput.MaxWriteRequestUnits`.
    pub max_write_request_units: Option<i64>,
}

/// A contiguous range of the keys of a table or global index, and the group that holds it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionRow {
    /// Never reused.
    pub partition_id: PartitionId,
    /// First hash, inclusive.
    pub first_hash: u64,
    /// Last hash, inclusive.
    pub last_hash: u64,
    /// The group that stores the partition.
    pub group_id: GroupId,
    /// 1, or greater for a partition that was migrated and for its parts. It is in the prefix of its keys.
    pub epoch: Epoch,
    /// Since format level 2. `extras.rs` stores this field separately, and messages omit it.
    #[serde(skip)]
    pub cuts: Cuts,
}

/// A table: its schema, settings, indexes, streams and partitions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableRow {
    /// `TableName`, or the hidden name of a deleted table (see [`Self::own_name`]).
    pub name: String,
    /// `TableId`, a UUID. A new table with the same name gets another one.
    pub table_id: TableId,
    /// Prefix of its keys on disk.
    pub storage_id: StorageId,
    /// `TableStatus`.
    pub status: TableStatusRow,
    /// `CreationDateTime`, milliseconds since 1970.
    pub created_millis: u64,
    /// The `HASH` key.
    pub partition_key: KeyRow,
    /// The `RANGE` key, if the table has one.
    pub sort_key: Option<KeyRow>,
    /// The billing mode and throughput of the table itself.
    pub billing: BillingRow,
    /// Whether the class is `STANDARD_INFREQUENT_ACCESS` and not `STANDARD`. `None` if it was never set.
    pub infrequent_access: Option<bool>,
    /// When the class was last changed, milliseconds since 1970.
    pub class_changed_millis: Option<u64>,
    /// `DeletionProtectionEnabled`.
    pub deletion_protection: bool,
    /// Ascending, covering the whole hash space.
    pub partitions: Vec<PartitionRow>,
    /// `AttributeDefinitions`.
    pub attribute_definitions: Vec<KeyRow>,
    /// They never change.
    pub local_indexes: Vec<LocalIndexRow>,
    /// Global secondary indexes and vector indexes, including those that are being deleted.
    pub global_indexes: Vec<GlobalIndexRow>,
    /// The present stream and earlier ones, oldest first. Only the last one can be enabled.
    pub streams: Vec<StreamRow>,
    /// `TimeToLiveSpecification`.
    pub ttl: Option<TtlRow>,
    /// The values of the table's tags, by key.
    pub tags: BTreeMap<String, String>,
    /// Settings that do not concern reads and writes.
    pub settings: SettingsRow,
    /// The catalog version that last changed the readers of the table's changes.
    pub readers_version: u64,
    /// Whether every partition knows the readers of `readers_version`. If not, the leader of the meta group is telling them
    /// (`storage-node/rooms/tables/src/readers.rs`).
    pub readers_settled: bool,
    /// What format level 2 has added. Nothing on level 1.
    #[serde(skip)]
    pub extras: TableExtras,
}

impl TableRow {
    /// Returns the global indexes that are not vector indexes. Only those have capacity and contributor insights.
    pub fn global_secondary_indexes(&self) -> impl Iterator<Item = &GlobalIndexRow> {
        self.global_indexes.iter().filter(|index| index.vector().is_none())
    }

    /// Whether no change of the table is in progress that needs the same partitions from its beginning to its end.
    pub fn is_at_rest(&self) -> bool {
        let rests = |status| matches!(status, IndexStatusRow::Active | IndexStatusRow::Updating);
        self.status == TableStatusRow::Active
            && self.readers_settled
            && self.global_indexes.iter().all(|index| rests(index.status))
    }

    /// The readers of the table's changes, by this row.
    #[must_use]
    pub fn readers(&self) -> ReadersRow {
        let stream = self.streams.last().filter(|stream| stream.is_enabled());
        ReadersRow {
            catalog_version: self.readers_version,
            stream: stream.map(StreamRow::reader),
            indexes: self
                .global_indexes
                .iter()
                .filter(|index| index.status != IndexStatusRow::Deleting)
                .map(|index| index.storage_id)
                .chain(self.global().map(|_| self.storage_id.tombstones()))
                .collect(),
            archive: self.extras.archive,
        }
    }
}

/// A deleted table or global index whose data is being removed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DroppedRow {
    /// For logs.
    pub name: String,
    /// Prefix of its keys on disk.
    pub storage_id: StorageId,
    /// The partitions that it had when it was deleted.
    pub partitions: Vec<PartitionRow>,
    /// Prefixes of the keys of its local indexes.
    pub local_indexes: Vec<StorageId>,
    /// The table's partition key, for the records of its streams. `None` if it never had a stream.
    pub partition_key: Option<KeyRow>,
    /// The table's sort key, for the records of its streams. `None` if it had no sort key.
    pub sort_key: Option<KeyRow>,
    /// All disabled. Their records stay while clients can read them.
    pub streams: Vec<StreamRow>,
    /// Only the records of its streams are left.
    pub only_streams_left: bool,
    /// Its former partitions, of which groups still have something. Since format level 2.
    #[serde(skip)]
    pub former: Vec<FormerRow>,
    /// [`SettingsRow::resource_policies`], which guard the streams. Since format level 3.
    #[serde(skip)]
    pub resource_policies: BTreeMap<String, (String, u64)>,
}

impl DroppedRow {
    /// Whether a stream of the table can still be read.
    #[must_use]
    pub fn has_streams(&self, horizon_millis: u64) -> bool {
        self.streams.iter().any(|stream| stream.is_readable(horizon_millis))
    }
}

/// The row by which a replica group knows a partition, in `Keyspace::System` under `0x81 | group id 4 | partition id 8`. It comes
/// with the partition's first item. So the keys of a group follow from the group's own state, and a snapshot needs no catalog.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionStateRow {
    /// Prefix of the keys.
    pub storage_id: StorageId,
    /// First hash, inclusive.
    pub first_hash: u64,
    /// Last hash, inclusive.
    pub last_hash: u64,
    /// Part of the prefix of its keys. A migration assigns a greater one; a split in place keeps it.
    pub epoch: Epoch,
    /// Prefixes of the keys of the table's local indexes, whose entries lie in the same hash range.
    pub local_indexes: Vec<StorageId>,
    /// The readers of every later change.
    pub readers: ReadersRow,
}

impl PartitionStateRow {
    /// The partition as the catalog has it, but without its cuts.
    #[must_use]
    pub fn partition(&self, group_id: GroupId, partition_id: PartitionId) -> PartitionRow {
        let Self { first_hash, last_hash, epoch, .. } = *self;
        PartitionRow { partition_id, first_hash, last_hash, group_id, epoch, cuts: Cuts::default() }
    }
}

impl Row for TableRow {
    const KIND: &'static str = "table";
    const VERSION: u8 = 2;
    const VERSION_WITH_EXTRAS: u8 = 3;

    fn extras(&self) -> Option<Vec<u8>> {
        self.extras_to_bytes()
    }

    fn set_extras(&mut self, bytes: &[u8]) -> Option<()> {
        self.take_extras(bytes)
    }

    fn decode_older(version: u8, body: &[u8]) -> Option<Self> {
        older::table(version, body)
    }
}

impl Row for DroppedRow {
    const KIND: &'static str = "dropped table";
    const VERSION: u8 = 2;
    const VERSION_WITH_EXTRAS: u8 = 3;

    fn extras(&self) -> Option<Vec<u8>> {
        self.extras_to_bytes()
    }

    fn set_extras(&mut self, bytes: &[u8]) -> Option<()> {
        self.take_extras(bytes)
    }

    fn decode_older(version: u8, body: &[u8]) -> Option<Self> {
        older::dropped(version, body)
    }
}

impl Row for PartitionStateRow {
    const KIND: &'static str = "partition";
    const VERSION: u8 = 2;
    const VERSION_WITH_EXTRAS: u8 = 3;

    fn extras(&self) -> Option<Vec<u8>> {
        self.extras_to_bytes()
    }

    fn set_extras(&mut self, bytes: &[u8]) -> Option<()> {
        self.take_extras(bytes)
    }

    fn decode_older(version: u8, body: &[u8]) -> Option<Self> {
        older::partition(version, body)
    }
}
