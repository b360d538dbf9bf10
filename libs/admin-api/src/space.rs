//! What takes the disk space of a node, and the command that frees the space of a stream.

use serde::{Deserialize, Serialize};

use super::DiskStatus;

impl DiskStatus {
    /// The space that a node needs to start: two segments of its log, and a little for the rest.
    pub const START_BYTES: u64 = 36 << 20;

    /// Returns the part of the reserve that no write of an item may use, not even a deletion.
    ///
    /// It is for a start, flushes, compactions, trims and DeleteTable. It follows from the reserve,
    /// so that it is also known for a node of an earlier release.
    #[must_use]
    pub fn floor_bytes(&self) -> u64 {
        (self.reserved_bytes / 2).max(Self::START_BYTES)
    }

    /// Whether the disk is short, and has less free space than [`Self::floor_bytes`].
    #[must_use]
    pub fn is_below_floor(&self) -> bool {
        self.is_short && self.free_bytes < self.floor_bytes()
    }

    /// Returns the free space at which a short disk takes data again.
    ///
    /// It exceeds the reserve by an eighth, so that a node does not accept and refuse in turn.
    #[must_use]
    pub fn recovered_bytes(&self) -> u64 {
        self.reserved_bytes.saturating_add(self.reserved_bytes / 8)
    }

    /// Returns the free bytes beyond the reserve.
    #[must_use]
    pub fn usable_bytes(&self) -> u64 {
        self.free_bytes.saturating_sub(self.reserved_bytes)
    }
}

/// An estimate of what takes the disk space of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct SpaceStatus {
    /// The largest uses, in descending order.
    pub uses: Vec<SpaceUse>,
    /// When only the reserve will be free, if the node's data keeps growing as in the last hour. Absent if it does not grow.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub full_in_seconds: Option<u64>,
}

/// The disk space of one kind of data, of one table if it belongs to one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct SpaceUse {
    /// The kind of data.
    pub kind: SpaceKind,
    /// The name of its table.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub table: Option<String>,
    /// Whether that table was deleted. Another table may have the name by now.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_deleted: bool,
    /// The bytes on disk, to within a few per cent of the node's data.
    pub size_bytes: u64,
}

/// A kind of data on the disk of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum SpaceKind {
    /// The items of a table.
    Items,
    /// The entries of a table's indexes.
    Indexes,
    /// The records of a table's streams.
    Stream,
    /// Changes that wait for a global index.
    IndexBacklog,
    /// Changes that wait for the backup store or for another Region.
    ChangeLog,
    /// Deleted and overwritten rows that wait for a compaction.
    Garbage,
    /// The Raft log, and snapshots that the node is receiving.
    RaftLog,
    /// Files outside the node's engine and log, such as those of other programs.
    OtherFiles,
    /// The node's own rows, such as the catalog. A kind of a later release is read as this one.
    #[default]
    #[serde(other)]
    Internal,
}

impl std::fmt::Display for SpaceUse {
    /// Names the data without its size, as in "stream of orders".
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self.kind {
            SpaceKind::Items => "items",
            SpaceKind::Indexes => "indexes",
            SpaceKind::Stream => "stream",
            SpaceKind::IndexBacklog => "index backlog",
            SpaceKind::ChangeLog => "change log",
            SpaceKind::Garbage => "deleted and overwritten rows",
            SpaceKind::RaftLog => "Raft log",
            SpaceKind::OtherFiles => "other files",
            SpaceKind::Internal => "internal data",
        })?;
        match &self.table {
            Some(table) if self.is_deleted => write!(f, " of the deleted table {table}"),
            Some(table) => write!(f, " of {table}"),
            None => Ok(()),
        }
    }
}

/// The body of `POST /v1/tables/{name}/trim-stream/preview`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct TrimPreviewRequest {
    /// The age from which records would be removed.
    pub keep_seconds: u64,
    /// Selects the deleted tables of this name instead of the existing one.
    #[serde(default)]
    pub is_deleted: bool,
}

/// Who would lose records by a [`TrimRequest`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct TrimPreview {
    /// The request that removes the records.
    pub request: TrimRequest,
    /// The readers that have not read all of these records, the furthest behind first.
    pub readers: Vec<StreamReader>,
    /// The other Regions of a global table. One that has not fetched these records compares all items instead.
    pub regions: Vec<String>,
    /// The nodes that did not answer. Readers that call only them are not listed.
    pub missing_nodes: Vec<String>,
}

/// The body of `POST /v1/tables/{name}/trim-stream`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TrimRequest {
    /// The tables of the preview. Their ids keep the request from a table that has got the name since.
    pub storage_ids: Vec<u64>,
    /// Older records are removed. In milliseconds since 1970.
    pub before_millis: u64,
}

/// The answer to a [`TrimRequest`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct TrimResponse {
    /// The bytes of the records that this call has removed.
    pub removed_bytes: u64,
    /// Whether no older record is left. Otherwise repeat the request.
    pub is_complete: bool,
}

/// A caller of GetRecords. A node remembers its callers only until it restarts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct StreamReader {
    /// The ARN of the caller.
    pub caller: String,
    /// Its IP address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// The time up to which it has read its slowest shard, in milliseconds since 1970.
    pub read_until_millis: u64,
    /// The time of its last call, in milliseconds since 1970.
    pub last_call_millis: u64,
}
