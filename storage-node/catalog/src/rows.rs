//! The rows of the catalog, in `Keyspace::Catalog` of the meta group. Data only.
//!
//! ```text
//! key                           row
//! 0x01                          ClusterRow     who this cluster is; written once, at bootstrap
//! 0x02                          CountersRow    catalog version, next free ids
//! 0x03 | node id 8              NodeRow
//! 0x04 | group id 4             GroupRow       replicas of a data group
//! 0x05 | table name             TableRow       a table and its partitions, see `tables.rs`
//! 0x06 | storage id 8           DroppedRow     a table whose data is still being removed
//! 0x07 | storage id 8 | part    PartRow        a partition of a table, see `parts.rs`
//! 0x08                          PeersRow       paired Regions, see `global.rs`
//! 0x09 | storage id 8           DataKeyRow     a wrapped data key, see `keys.rs`
//! 0x0a                          FormatsRow     the level of the formats; none: the first
//! 0x0b to 0x0d                  backups and their like, see `backups.rs`
//! 0x0e                          exports, imports and bulk puts, see `transfers.rs`
//! 0x10 | node name              nodes that joined, left or were replaced, see `replacements.rs`
//! 0x11                          FormingRow     a new group, see `layout.rs`
//! 0x12 | group id 4             EndingRow      a group that is being emptied, or has ended
//! 0x13 | slot 1                 RecentRow      the keys of a recent change, see `../recent.rs`
//! 0x14 | storage id 8           CompressionRow see `../class.rs`
//! 0x15                          CoordinatorsRow the groups that coordinate tokens, see `layout.rs`
//! 0x16                          PrefixesRow    the table prefixes of teams, see `prefixes.rs`
//! 0x18, 0x19                    the backup store, see `store.rs`
//! 0x1a | name                   an identity, see `identities.rs`
//! 0x1d | target id 16           Target         a scalable target, see `auto_scaling.rs`
//! 0x1e | target id 16           Target         the activities of a deregistered target
//! 0x20                          usage of tables, see `usage.rs`
//! ```
//! Numbers in keys are big endian. A row is a format version byte and postcard. A newer version is refused. An older version is
//! read, with the values that the older release assumed for missing fields (`older.rs`). What format level 2 has added stands
//! behind the fields of level 1 (`extras.rs`). Every change of the catalog is one log entry that also raises
//! `CountersRow::version`. `table_parts.rs` has the parts of a table's row for indexes, streams and settings.

pub mod auto_scaling;
mod backups;
mod contents;
mod extras;
pub mod global;
pub mod identities;
pub mod keys;
mod layout;
mod older;
pub(crate) mod parts;
pub mod prefixes;
mod replacements;
mod store;
mod table_parts;
mod tables;
mod transfers;
pub mod usage;

use std::cmp::Ordering;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use stator_formats::FormatLevel;
use stator_replication::{GroupId, NodeId, PartitionId};
use stator_table::keys::StorageId;

pub use self::backups::{
    ARCHIVE_PREFIX, ArchiveRow, BACKUP_PREFIX, BackupIdRow, BackupMakerRow, BackupRow,
    BackupStateRow, CopyRow, JOB_PREFIX, JobRow, JobStateRow, JobWorkRow, LaterSettingsRow,
    MirrorRow, RecordingRow, RestoreRow, SourceRow, SpanRow, UnaskedRecoveryRow, archive_key,
    backup_key, job_key,
};
pub use self::contents::{ComparisonRow, ContentsRow};
pub use self::extras::{ArchiveReaderRow, NodeExtras, TableExtras};
pub use self::layout::{
    COORDINATORS_KEY, CoordinatorsRow, Cuts, ENDING_PREFIX, EndingRow, FORMING_KEY, FormerRow,
    FormerStateRow, FormingRow, HeritageRow, LayoutRow, ReshapeRow, StepRow, ending_key,
};
pub use self::replacements::{REPLACEMENT_PREFIX, ReplacementRow, replacement_key};
pub use self::store::{
    DefectRow, FILES_PREFIX, FilesRow, HistoryCauseRow, HistoryRow, STORE_KEY, StoreFaultRow,
    StoreRow, SubjectRow, files_key,
};
pub use self::table_parts::{
    GlobalIndexRow, IndexBillingRow, IndexStatusRow, InsightsRow, LocalIndexRow, ProjectionRow,
    ReadersRow, SettingsRow, SseRow, StreamReaderRow, StreamRow, StreamViewRow, TtlRow, VectorRow,
    WarmRow,
};
pub use self::tables::{
    BillingRow, DroppedRow, KeyRow, KeyTypeRow, PartitionRow, PartitionStateRow, TableRow,
    TableStatusRow,
};
pub use self::transfers::{
    TRANSFER_PREFIX, TransferCountsRow, TransferKind, TransferProgressRow, TransferRow,
    TransferStateRow, TransferWorkRow, WrittenBytesRow, transfer_key,
};

const CLUSTER: u8 = 0x01;
const COUNTERS: u8 = 0x02;
const NODE: u8 = 0x03;
const GROUP: u8 = 0x04;
const TABLE: u8 = 0x05;
const DROPPED: u8 = 0x06;
const FORMATS: u8 = 0x0a;

/// A row that cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum RowError {
    /// Written by a newer release.
    #[error("{kind} row has format version {found}, newer than {known}")]
    NewerVersion {
        /// The row's [`Row::KIND`].
        kind: &'static str,
        /// The format version of the row.
        found: u8,
        /// The newest format version that this release reads.
        known: u8,
    },
    /// The bytes are no row of this kind.
    #[error("{kind} row is corrupt")]
    Corrupt {
        /// The row's [`Row::KIND`].
        kind: &'static str,
    },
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

/// A kind of row, with its versioned encoding.
pub trait Row: Serialize + DeserializeOwned {
    /// The name of this kind of row in error messages.
    const KIND: &'static str;

    /// The format version that is written, unless the row has extras.
    const VERSION: u8 = 1;

    /// The format version of a row with extras. It equals [`Row::VERSION`] for kinds of rows that have none.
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

    /// Returns the row as it is stored: a format version byte, postcard, and the extras if it has any.
    fn encode(&self) -> Bytes {
        match self.extras() {
            None => encode_versioned(self, Self::VERSION),
            Some(extras) => {
                [encode_versioned(self, Self::VERSION_WITH_EXTRAS), extras.into()].concat().into()
            }
        }
    }

    /// Reads a row of this or an older format version.
    ///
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

/// The formats that the cluster writes, see [`stator_formats`].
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
    /// What the change that made `version` has touched.
    pub last_change: LastChange,
    /// For a table or an index.
    pub next_storage_id: StorageId,
    /// The id of the next new partition.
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
    /// The node's id in Raft and in RPC.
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
    /// The group that this row describes.
    pub group_id: GroupId,
    /// Node ids. The first is the preferred leader.
    pub voters: Vec<NodeId>,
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

/// Returns the key that consists of the byte `kind` and `rest`.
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
