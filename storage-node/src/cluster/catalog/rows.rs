//! The rows of the catalog, in `Keyspace::Catalog` of the meta group. Data only.
//!
//! ```text
//! key                           row
//! 0x01                          ClusterRow     who this cluster is; written once, at bootstrap
//! 0x02                          CountersRow    catalog version, next free ids
//! 0x03 | node id 8              NodeRow
//! 0x04 | group id 4             GroupRow       replicas of a data group
//! 0x05 | table name             TableRow       a table and its partitions
//! 0x06 | storage id 8           DroppedRow     a table whose data is still being removed
//! 0x08                          PeersRow       paired Regions, see `global.rs`
//! 0x09 | storage id 8           DataKeyRow     a wrapped data key, see `keys.rs`
//! 0x0a                          FormatsRow     the level of the formats; none: the first
//! 0x0b to 0x0d                  backups and their like, see `backups.rs`
//! 0x0e                          exports, imports and bulk puts, see `transfers.rs`
//! 0x10 | node name              nodes that joined, left or were replaced, see `replacements.rs`
//! 0x11                          FormingRow     a new group, see `layout.rs`
//! 0x12 | group id 4             EndingRow      a group that is being emptied, or has ended
//! 0x18, 0x19                    the backup store, see `store.rs`
//! ```
//! Numbers in keys are big endian. A row is a format version byte and postcard. A newer version is refused. An older version is
//! read, with the values that the older release assumed for missing fields (`older.rs`). What format level 2 has added stands
//! behind the fields of level 1 (`extras.rs`). Every change of the catalog is one log entry that also raises
//! `CountersRow::version`. `table_parts.rs` has the parts of a table's row for indexes, streams and settings.

mod backups;
mod contents;
mod extras;
pub mod global;
pub mod identities;
pub mod keys;
mod layout;
mod older;
mod replacements;
mod store;
mod table_parts;
mod transfers;

use std::cmp::Ordering;
use std::collections::BTreeMap;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub use self::backups::{
    ARCHIVE_PREFIX, ArchiveRow, BACKUP_PREFIX, BackupIdRow, BackupMakerRow, BackupRow,
    BackupStateRow, CopyRow, JOB_PREFIX, JobRow, JobStateRow, JobWorkRow, LaterSettingsRow,
    MirrorRow, RecordingRow, RestoreRow, SourceRow, SpanRow, UnaskedRecoveryRow, archive_key,
    backup_key, job_key,
};
pub use self::contents::{ComparisonRow, ContentsRow};
pub use self::extras::{ArchiveReaderRow, NodeExtras, TableExtras};
pub use self::layout::{
    Cuts, ENDING_PREFIX, EndingRow, FORMING_KEY, FormerRow, FormerStateRow, FormingRow,
    HeritageRow, LayoutRow, ReshapeRow, StepRow, ending_key,
};
pub use self::replacements::{REPLACEMENT_PREFIX, ReplacementRow, replacement_key};
pub use self::store::{
    DefectRow, FILES_PREFIX, FilesRow, HistoryCauseRow, HistoryRow, STORE_KEY, StoreFaultRow,
    StoreRow, SubjectRow, files_key,
};
pub use self::table_parts::{
    GlobalIndexRow, IndexBillingRow, IndexStatusRow, InsightsRow, LocalIndexRow, ProjectionRow,
    ReadersRow, SettingsRow, SseRow, StreamReaderRow, StreamRow, StreamViewRow, TtlRow, WarmRow,
};
pub use self::transfers::{
    TRANSFER_PREFIX, TransferCountsRow, TransferKind, TransferProgressRow, TransferRow,
    TransferStateRow, TransferWorkRow, WrittenBytesRow, transfer_key,
};
use crate::formats::FormatLevel;
use crate::replication::{Epoch, GroupId, NodeId, PartitionId};
use crate::table::keys::StorageId;

const CLUSTER: u8 = 0x01;
const COUNTERS: u8 = 0x02;
const NODE: u8 = 0x03;
const GROUP: u8 = 0x04;
const TABLE: u8 = 0x05;
const DROPPED: u8 = 0x06;
// 0x07 is reserved, see ADR 0024.
const FORMATS: u8 = 0x0a;

/// A row that cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum RowError {
    /// Written by a newer release.
    #[error("{kind} row has format version {found}, newer than {known}")]
    NewerVersion { kind: &'static str, found: u8, known: u8 },
    #[error("{kind} row is corrupt")]
    Corrupt { kind: &'static str },
}

/// The UUID of a table. A new table with the same name has another one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct TableId(pub u128);

/// The restore or import that loads a new table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct LoadId(pub u128);

impl LoadId {
    /// A restore has the id of the table that it creates.
    #[must_use]
    pub fn of_restore(table: TableId) -> Self {
        Self(table.0)
    }
}

/// Identifies one copy of a table. A second request with this id polls the copy instead of starting another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct CopyId(pub u128);

/// A kind of row.
pub trait Row: Serialize + DeserializeOwned {
    const KIND: &'static str;

    /// The format version that is written, unless the row has extras.
    const VERSION: u8 = 1;

    /// The format version of a row with extras. The same as [`Row::VERSION`] for kinds of rows that have none.
    const VERSION_WITH_EXTRAS: u8 = Self::VERSION;

    /// What the row has beyond its fields in [`Row::VERSION`], if anything.
    fn extras(&self) -> Option<Vec<u8>> {
        None
    }

    /// Takes in what [`Row::extras`] has written. `None` for other bytes.
    fn set_extras(&mut self, _bytes: &[u8]) -> Option<()> {
        None
    }

    /// Reads the body of an older format version. `None` if the version is unknown or the bytes are no such row.
    fn decode_older(_version: u8, _body: &[u8]) -> Option<Self> {
        None
    }

    fn encode(&self) -> Bytes {
        match self.extras() {
            None => encode_versioned(self, Self::VERSION),
            Some(extras) => {
                [encode_versioned(self, Self::VERSION_WITH_EXTRAS), extras.into()].concat().into()
            }
        }
    }

    /// # Errors
    /// A newer format version, or bytes that are no such row.
    fn decode(bytes: &[u8]) -> Result<Self, RowError> {
        let (&version, body) = bytes.split_first().ok_or(RowError::Corrupt { kind: Self::KIND })?;
        let corrupt = RowError::Corrupt { kind: Self::KIND };
        match version.cmp(&Self::VERSION) {
            Ordering::Greater if version > Self::VERSION_WITH_EXTRAS => {
                Err(RowError::NewerVersion {
                    kind: Self::KIND,
                    found: version,
                    known: Self::VERSION_WITH_EXTRAS,
                })
            }
            Ordering::Greater => decode_with_extras(body).ok_or(corrupt),
            Ordering::Equal => postcard::from_bytes(body).map_err(|_| corrupt),
            Ordering::Less => Self::decode_older(version, body).ok_or(corrupt),
        }
    }
}

fn decode_with_extras<R: Row>(body: &[u8]) -> Option<R> {
    let (mut row, extras): (R, _) = postcard::take_from_bytes(body).ok()?;
    row.set_extras(extras)?;
    Some(row)
}

fn encode_versioned<T: Serialize>(row: &T, version: u8) -> Bytes {
    let encoded = postcard::to_extend(row, vec![version]);
    assert!(encoded.is_ok(), "rows hold only types that postcard can write");
    Bytes::from(encoded.unwrap_or_default())
}

macro_rules! rows {
    ($($name:ident = $kind:literal),*) => { $(impl Row for $name { const KIND: &'static str = $kind; })* };
}
rows!(
    ClusterRow = "cluster",
    CountersRow = "counters",
    GroupRow = "group",
    FormatsRow = "format level"
);

impl Row for NodeRow {
    const KIND: &'static str = "node";
    const VERSION_WITH_EXTRAS: u8 = 2;

    fn extras(&self) -> Option<Vec<u8>> {
        self.extras_to_bytes()
    }

    fn set_extras(&mut self, bytes: &[u8]) -> Option<()> {
        self.take_extras(bytes)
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

/// The identity of this cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterRow {
    /// Made at bootstrap. Every volume has it, too.
    pub cluster_id: u128,
    /// Region in ARNs and in the scope of signatures.
    pub region: String,
    /// Twelve digits.
    pub account_id: String,
    /// Milliseconds since 1970.
    pub created_millis: u64,
}

/// The formats that the cluster writes, see [`crate::formats`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormatsRow {
    /// The level that nodes write.
    pub level: FormatLevel,
    /// The level that volumes have to demand of their programs. It differs from `level` only while that is being raised.
    pub demanded: FormatLevel,
}

/// The part of the catalog that a change touched, so that nodes reload only that.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum LastChange {
    /// Reload everything.
    All,
    /// One table was added, changed or removed.
    Table(String),
    /// Only dropped-table rows changed.
    Dropped,
    /// The rows with these keys were written or removed. Since format level 2.
    Rows(Vec<Bytes>),
}

/// The version of the catalog, and ids that were never used.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CountersRow {
    /// Raised by one with every change.
    pub version: u64,
    pub last_change: LastChange,
    /// For a table or an index.
    pub next_storage_id: StorageId,
    pub next_partition_id: PartitionId,
    /// A node that replaces another one gets a new id.
    pub next_node_id: NodeId,
}

impl Default for CountersRow {
    fn default() -> Self {
        Self {
            version: 0,
            last_change: LastChange::All,
            next_storage_id: StorageId(1),
            next_partition_id: PartitionId(1),
            next_node_id: NodeId(1),
        }
    }
}

/// A storage node. Its id belongs to one name and incarnation for ever.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeRow {
    pub node_id: NodeId,
    /// The name in `--peers`. In Kubernetes that of the pod.
    pub name: String,
    /// 1 for a founder. The node that replaces one with a lost volume has the next number.
    pub incarnation: u64,
    /// Failure domain.
    pub rack: String,
    /// What the row has since format level 2.
    #[serde(skip)]
    pub extras: NodeExtras,
}

/// Replicas of a data group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupRow {
    pub group_id: GroupId,
    /// Node ids. The first is the preferred leader.
    pub voters: Vec<NodeId>,
}

/// Type of a key attribute.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyTypeRow {
    S,
    N,
    B,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyRow {
    pub name: String,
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
    pub group_id: GroupId,
    /// 1, or greater for a partition that was migrated and for its parts. It is in the prefix of its keys.
    pub epoch: Epoch,
    /// Since format level 2. They are stored apart (`extras.rs`), and messages do not have them.
    #[serde(skip)]
    pub cuts: Cuts,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableRow {
    pub name: String,
    /// `TableId`, a UUID. A new table with the same name gets another one.
    pub table_id: TableId,
    /// Prefix of its keys on disk.
    pub storage_id: StorageId,
    pub status: TableStatusRow,
    /// `CreationDateTime`, milliseconds since 1970.
    pub created_millis: u64,
    pub partition_key: KeyRow,
    pub sort_key: Option<KeyRow>,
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
    /// Including those that are being deleted.
    pub global_indexes: Vec<GlobalIndexRow>,
    /// The present stream and earlier ones, oldest first. Only the last one can be enabled.
    pub streams: Vec<StreamRow>,
    /// `TimeToLiveSpecification`.
    pub ttl: Option<TtlRow>,
    pub tags: BTreeMap<String, String>,
    /// Settings that do not concern reads and writes.
    pub settings: SettingsRow,
    /// The catalog version that last changed the readers of the table's changes.
    pub readers_version: u64,
    /// Whether every partition knows the readers of `readers_version`. If not, the leader of the meta group is telling them
    /// (`tables/readers.rs`).
    pub readers_settled: bool,
    /// What format level 2 has added. Nothing on level 1.
    #[serde(skip)]
    pub extras: TableExtras,
}

impl TableRow {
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
    pub partitions: Vec<PartitionRow>,
    /// Prefixes of the keys of its local indexes.
    pub local_indexes: Vec<StorageId>,
    /// `None` if it never had a stream.
    pub partition_key: Option<KeyRow>,
    pub sort_key: Option<KeyRow>,
    /// All disabled. Their records stay while clients can read them.
    pub streams: Vec<StreamRow>,
    /// Only the records of its streams are left.
    pub only_streams_left: bool,
    /// Since format level 2.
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

/// Key of the [`ClusterRow`].
pub const CLUSTER_KEY: &[u8] = &[CLUSTER];
/// Key of the [`CountersRow`].
pub const COUNTERS_KEY: &[u8] = &[COUNTERS];
/// Key of the [`FormatsRow`].
pub const FORMATS_KEY: &[u8] = &[FORMATS];
/// Prefix of [`NodeRow`]s.
pub const NODE_PREFIX: &[u8] = &[NODE];
/// Prefix of [`GroupRow`]s.
pub const GROUP_PREFIX: &[u8] = &[GROUP];
/// Prefix of [`TableRow`]s.
pub const TABLE_PREFIX: &[u8] = &[TABLE];
/// Prefix of [`DroppedRow`]s.
pub const DROPPED_PREFIX: &[u8] = &[DROPPED];

/// Key of a [`NodeRow`].
pub fn node_key(node_id: NodeId) -> Bytes {
    prefixed(NODE, &node_id.0.to_be_bytes())
}

/// Key of a [`GroupRow`].
pub fn group_key(group_id: GroupId) -> Bytes {
    prefixed(GROUP, &group_id.0.to_be_bytes())
}

/// Key of a [`TableRow`].
pub fn table_key(name: &str) -> Bytes {
    prefixed(TABLE, name.as_bytes())
}

/// Key of a [`DroppedRow`].
pub fn dropped_key(storage_id: StorageId) -> Bytes {
    prefixed(DROPPED, &storage_id.0.to_be_bytes())
}

fn prefixed(kind: u8, rest: &[u8]) -> Bytes {
    let mut key = Vec::with_capacity(1 + rest.len());
    key.push(kind);
    key.extend_from_slice(rest);
    Bytes::from(key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_those_of_every_release() {
        crate::frozen::hold_row::<ClusterRow>(1);
        crate::frozen::hold_row::<CountersRow>(1);
        crate::frozen::hold_row::<NodeRow>(1);
        crate::frozen::hold_row::<GroupRow>(1);
        crate::frozen::hold_row::<TableRow>(1);
        crate::frozen::hold_row::<DroppedRow>(1);
        crate::frozen::hold_row::<PartitionStateRow>(1);
        crate::frozen::hold_row::<FormatsRow>(1);
    }

    #[test]
    fn a_row_of_a_newer_version_is_refused_by_name() {
        let mut bytes =
            GroupRow { group_id: GroupId(1), voters: vec![NodeId(1), NodeId(2), NodeId(3)] }
                .encode()
                .to_vec();
        assert!(GroupRow::decode(&bytes).is_ok());
        bytes[0] = GroupRow::VERSION + 1;
        let refused = GroupRow::decode(&bytes).unwrap_err().to_string();
        assert_eq!(refused, "group row has format version 2, newer than 1");
        assert!(GroupRow::decode(&[]).is_err());
        assert!(GroupRow::decode(&[1, 0xff]).is_err());
    }
}
