//! Messages about the readers of changes: telling partitions who they are, and carrying changes to global indexes.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use stator_replication::PartitionId;
use stator_table::change_log::ChangePosition;
use stator_table::keys::StorageId;

use super::Route;
use crate::rows::{PartitionRow, ReadersRow};

/// New readers for partitions of one table in one group.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct SetReadersMessage {
    /// The table's name.
    pub table: String,
    /// All of one group.
    pub partitions: Vec<PartitionRow>,
    /// Who reads the changes of the partitions from this request on.
    pub readers: ReadersRow,
    /// Time left for the request.
    pub deadline_millis: u32,
}

/// Changes from one partition of a table for one partition of a global index.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct IndexBatch {
    /// The table's name.
    pub table: String,
    /// The partition of the index.
    pub route: Route,
    /// The partition of the table.
    pub source: PartitionId,
    /// Time left for the request.
    pub deadline_millis: u32,
    /// In the order of the source's change log.
    pub changes: Vec<IndexBatchChange>,
}

/// One change of an index's entries.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct IndexBatchChange {
    /// Position in the source's change log.
    pub position: ChangePosition,
    /// Key of the entry to remove, before the put.
    pub remove: Option<Bytes>,
    /// Key and stored item of the entry to put.
    pub put: Option<(Bytes, Bytes)>,
}

/// Asks for one step of a backfill.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct BackfillMessage {
    /// The table's name.
    pub table: String,
    /// The partition of the table.
    pub route: Route,
    /// Storage id of the index.
    pub index: StorageId,
    /// Time left for the request.
    pub deadline_millis: u32,
}

/// The result of one step of a backfill.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackfillProgress {
    /// All existing items of the partition are in the index.
    pub done: bool,
    /// Items that this step passed.
    pub items: u32,
}
