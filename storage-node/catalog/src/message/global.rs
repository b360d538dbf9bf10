//! Messages within a cluster about global tables. Nodes send them since format level 3.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use stator_replication::{GroupId, PartitionId};
use stator_table::replicated::VersionedItem;
use stator_table::version::RegionId;

use super::Route;
use crate::rows::global::{Cursor, Span};

/// A request about a global table, to the leader of a group in this cluster.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct GlobalMessage {
    /// The group whose leader answers.
    pub group: GroupId,
    /// What the leader is asked to do.
    pub ask: GlobalAsk,
    /// Time left for the request.
    pub deadline_millis: u32,
}

/// What a [`GlobalMessage`] asks of a leader.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum GlobalAsk {
    /// Return cursors at the ends of these change logs.
    Heads(Vec<PartitionId>),
    /// Return the changes that follow some cursors.
    Changes(ChangesAsk),
    /// Return a page of the partition's items and tombstones in this range of keys.
    Scan(Target, Span),
    /// Write those of the items whose versions are greater than the stored ones.
    Apply(Target, Vec<VersionedItem>),
    /// Remove old tombstones, from this position on.
    Collect(Target, Bytes),
    /// Report the state of replication, as the leader of the meta group.
    Status,
    /// As `Apply`, for the items of a copy or a repair, which do not count as consumed capacity. Since format level 4.
    Repair(Target, Vec<VersionedItem>),
    /// As `Heads`, once no transaction has a lock in these partitions. Since format level 4.
    FinalHeads(Vec<PartitionId>),
}

/// A call to another Region, which a node makes for a peer that cannot reach that Region. Since format level 4.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RegionCall {
    /// The Region to call.
    pub region: String,
    /// The encoded request.
    pub request: Bytes,
    /// Time left for the call.
    pub deadline_millis: u32,
}

/// What a link asks of the node that carries a page of changes for it. The number identifies the page. Since format level 4.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum CarryAsk {
    /// Make this call, and keep the items of its answer.
    Fetch(u128, RegionCall),
    /// Write the kept items into the table with this name and storage id.
    Apply(u128, String, stator_table::keys::StorageId),
}

/// The answer to [`CarryAsk::Fetch`].
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct CarriedPage {
    /// The Region's encoded answer, without its items.
    pub answer: Bytes,
    /// The number of items that the node keeps.
    pub items: usize,
    /// Their size.
    pub size_bytes: usize,
}

/// The answer to a [`GlobalAsk`].
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum GlobalAnswer {
    /// To `Heads`: the cursors at the ends of the change logs.
    Heads(Vec<Cursor>),
    /// To `Changes`: one result for each cursor.
    Changes(Vec<LogRead>),
    /// To `Scan`.
    Scanned(ItemPage),
    /// To `Apply`: the indexes of the items that have to be sent again.
    Deferred(Vec<usize>),
    /// To `Collect`: where to continue, unless the table ends.
    Collected(Option<Bytes>),
    /// To `Status`: JSON of the admin API.
    Status(Bytes),
}

/// The partition of a global table that a request is about.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Target {
    /// The table's name.
    pub table: String,
    /// Where the partition lies.
    pub route: Route,
}

/// Asks for the next changes in the change logs of partitions of one group.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ChangesAsk {
    /// For each change log, the last record that the asker has read.
    pub cursors: Vec<Cursor>,
    /// Also return the writes that came from this Region.
    pub echo: Option<RegionId>,
    /// The most bytes to return, for all cursors together. The last item may exceed it.
    pub size_bytes_max: usize,
}

/// The result of reading one change log from a cursor.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum LogRead {
    /// The log continues from the cursor.
    Read {
        /// The writes and deletions that follow the cursor.
        items: Vec<VersionedItem>,
        /// The cursor for the next read.
        cursor: Cursor,
        /// Whether the read has reached the end of the log.
        is_at_end: bool,
    },
    /// Records after the cursor are gone.
    Trimmed,
    /// The log never had the record of the cursor.
    Forked,
}

/// All items and tombstones from the start of a span up to `next`, in order.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ItemPage {
    /// The items and tombstones, in the order of their keys.
    pub items: Vec<VersionedItem>,
    /// The position at which the next page begins. The end of the span, if the page reaches it.
    pub next: Option<Bytes>,
}
