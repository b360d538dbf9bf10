//! Messages about the archive: who records changes, how far a group is, and copies of partitions. Nodes send them since format
//! level 2.

use serde::{Deserialize, Serialize};
use stator_replication::{GroupId, PartitionId};
use stator_table::change_log::ChangePosition;
use stator_table::version::Version;

use super::load::{LoadAnswer, LoadMessage};
use super::{Route, SetReadersMessage};
use crate::rows::{ArchiveReaderRow, CopyId};

/// A request about the archive, to the leader of a group.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum ArchiveRequest {
    /// [`DataRequest::SetReaders`](super::DataRequest::SetReaders) for readers with an archive, which that message has no place for.
    SetReaders(SetReadersMessage, ArchiveReaderRow),
    /// Tell until when the changes of a group are in the store.
    Progress(ProgressMessage),
    /// Copy the items of a partition into the store, and tell how far that is.
    Copy(CopyMessage),
    /// Tell a timestamp above those of all writes that the group has acknowledged.
    Clock(ClockMessage),
    /// [`DataRequest::Load`](super::DataRequest::Load) with the origin of each item. Since format level 3.
    Load(LoadMessage, Vec<Option<Version>>),
    /// Like `Progress`, for a timestamp in the future that another group has reached. Since release 0.4.
    Advance(ProgressMessage),
}

/// The answer to an [`ArchiveRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ArchiveAnswer {
    /// To `SetReaders`.
    ReadersSet,
    /// To `Progress`.
    Progress(GroupProgress),
    /// To `Copy`.
    Copy(CopyAnswer),
    /// To `Clock`.
    Clock(u64),
    /// To `Load`.
    Loaded(LoadAnswer),
}

/// Asks for a timestamp above those of all writes that a group has acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockMessage {
    /// The group whose leader answers.
    pub group: GroupId,
    /// Time left for the request.
    pub deadline_millis: u32,
}

/// Asks until when the changes of a group are in the store.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProgressMessage {
    /// The group whose leader answers.
    pub group: GroupId,
    /// The leader answers once it has archived all changes up to this timestamp, or at the deadline.
    pub through: u64,
    /// Time left for the request.
    pub deadline_millis: u32,
}

/// Until when the changes of a group's partitions are in the store.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupProgress {
    /// Every change at or before this timestamp is there, except for what `gaps` says. Nothing with such a timestamp will follow.
    pub through: u64,
    /// Partitions that have lost changes.
    pub gaps: Vec<Gap>,
}

/// A span of a partition's changes that ended early, because too many changes waited for the store.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gap {
    /// The partition that has lost changes.
    pub partition_id: PartitionId,
    /// When the span began, milliseconds since 1970. That identifies it within the table.
    pub span_millis: u64,
    /// The changes at or before this timestamp are in the store. Of later ones, some or all are missing.
    pub after: u64,
}

/// Asks for a copy of the items of one partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyMessage {
    /// The table's name.
    pub table: String,
    /// The partition to copy.
    pub route: Route,
    /// The folder in the store.
    pub folder: String,
    /// Distinguishes copies of the same partition.
    pub job: CopyId,
    /// Whether to copy the items as they are at one moment, soon after the first question.
    pub holds: bool,
    /// Whether the asker knows when that was. Otherwise it is the first answer.
    pub knows_period: bool,
    /// Time left for the request.
    pub deadline_millis: u32,
}

/// The state of the copy of one partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum CopyAnswer {
    /// The leader is still uploading items.
    Running {
        /// Items that are in the store.
        items: u64,
        /// DynamoDB's size of these items.
        bytes: u64,
        /// When the leader held the items that it copies.
        held: Option<CopyPeriod>,
    },
    /// All items are in the store.
    Done {
        /// The files that hold the items.
        files: Vec<CopiedFile>,
        /// When the items were read.
        period: CopyPeriod,
        /// Number of items in the files.
        items: u64,
        /// DynamoDB's size of the copied items.
        bytes: u64,
    },
    /// The copy has failed, with this message for people.
    Failed(String),
    /// The leader could not go on holding the items.
    Lost,
}

/// When the items of a copy were read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyPeriod {
    /// Every change up to this place in the partition's change log is in the copy.
    pub from: ChangePosition,
    /// Every change at or before this timestamp is in the copy.
    pub began: u64,
    /// Nothing that happened after this timestamp is in the copy: no put, and no removal. So a restore can end here or later.
    pub ended: u64,
}

/// A file of a copy, as manifests name it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopiedFile {
    /// Relative to the folder of the copy.
    pub path: String,
    /// Size of the compressed file.
    pub size_bytes: u64,
    /// SHA-256 of the compressed file, 64 hexadecimal digits.
    pub sha256: String,
    /// Number of items in the file.
    pub items: u64,
    /// The smallest timestamp in the file. Zero if it is empty.
    pub first: u64,
    /// The greatest timestamp in the file.
    pub last: u64,
}
