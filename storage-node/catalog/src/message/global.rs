//! Messages within a cluster about global tables. Nodes send them since format level 3.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use stator_replication::{GroupId, PartitionId};
use stator_table::replicated::VersionedItem;
use stator_table::version::RegionId;

use super::Route;
use crate::rows::global::{Cursor, Span};

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct GlobalMessage {
    pub group: GroupId,
    pub ask: GlobalAsk,
    pub deadline_millis: u32,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum GlobalAsk {
    /// Return cursors at the ends of these change logs.
    Heads(Vec<PartitionId>),
    Changes(ChangesAsk),
    Scan(Target, Span),
    Apply(Target, Vec<VersionedItem>),
    /// Remove old tombstones, from this position on.
    Collect(Target, Bytes),
    /// For the leader of the meta group.
    Status,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum GlobalAnswer {
    Heads(Vec<Cursor>),
    /// One for each cursor.
    Changes(Vec<LogRead>),
    Scanned(ItemPage),
    /// The indexes of the items that have to be sent again.
    Deferred(Vec<usize>),
    /// Where to continue, unless the table ends.
    Collected(Option<Bytes>),
    /// JSON of the admin API.
    Status(Bytes),
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Target {
    pub table: String,
    pub route: Route,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ChangesAsk {
    pub cursors: Vec<Cursor>,
    /// Also return the writes that came from this Region.
    pub echo: Option<RegionId>,
    /// For all cursors together. The last item may exceed it.
    pub size_bytes_max: usize,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum LogRead {
    Read {
        items: Vec<VersionedItem>,
        cursor: Cursor,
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
    pub items: Vec<VersionedItem>,
    /// The end of the span, if the page reaches it.
    pub next: Option<Bytes>,
}
