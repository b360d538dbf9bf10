//! Messages about items: writes, reads by key, and pages of Query and Scan.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use stator_replication::{GroupId, PartitionId, RequestId};
use stator_table::keys::StorageId;
use stator_table::{IndexUnits, ReturnValues};

use super::{Refusal, Route};

/// A write of one item.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct WriteMessage {
    /// Identifies the request across retries, so that it takes effect at most once.
    pub request_id: RequestId,
    /// The table's name, by which the leader finds it in its catalog.
    pub table: String,
    /// Where the item lies, as far as the router knows.
    pub route: Route,
    /// Time left for the request.
    pub deadline_millis: u32,
    /// The put, update or deletion.
    pub action: WriteMessageAction,
    /// `ConditionExpression`.
    pub condition: Option<String>,
    /// `ExpressionAttributeNames`.
    pub names: Option<BTreeMap<String, String>>,
    /// `ExpressionAttributeValues` as an item.
    pub values: Option<Bytes>,
    /// `ReturnValues`.
    pub return_values: ReturnValues,
    /// `ReturnValuesOnConditionCheckFailure` is `ALL_OLD`.
    pub return_item_on_failure: bool,
}

/// What a [`WriteMessage`] does to its item.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum WriteMessageAction {
    /// Replace the item.
    Put {
        /// All attributes of the new item.
        item: Bytes,
    },
    /// Update the item.
    Update {
        /// The key attributes.
        key: Bytes,
        /// `UpdateExpression`.
        expression: Option<String>,
    },
    /// Remove the item.
    Delete {
        /// The key attributes.
        key: Bytes,
    },
}

/// The answer to a write. A group also remembers it under the request id (`storage-node/group/src/outcome.rs`).
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct WriteOutcome {
    /// `Attributes`, as an item.
    pub attributes: Option<Bytes>,
    /// Write capacity units consumed by the table.
    pub units: f64,
    /// Write capacity units consumed by each index whose entry changed.
    pub index_units: Vec<IndexUnits>,
}

/// The outcome of a write that has succeeded, and which attempt has produced it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Written {
    /// This attempt has changed the item at this timestamp, and the group remembers the request.
    Changed(WriteOutcome, u64),
    /// The write changes nothing, so the group has not logged it.
    Unchanged(WriteOutcome),
    /// An earlier attempt took effect. `None` if the node no longer has the returned attributes.
    Repeated(Option<WriteOutcome>),
    /// Any of the above: a leader of release 0.5 does not say which. No node sends this variant.
    Unspecified(WriteOutcome),
}

impl Written {
    /// Returns the outcome alone.
    ///
    /// # Errors
    /// [`Refusal::Unknown`] if it is gone.
    pub fn into_outcome(self) -> Result<WriteOutcome, Refusal> {
        match self {
            Self::Changed(outcome, _) | Self::Unchanged(outcome) | Self::Unspecified(outcome) => {
                Ok(outcome)
            }
            Self::Repeated(outcome) => outcome.ok_or(Refusal::Unknown),
        }
    }
}

/// Reads of items of one group.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ReadMessage {
    /// The group that stores the items.
    pub group_id: GroupId,
    /// Strongly consistent.
    pub consistent: bool,
    /// Time left for the request.
    pub deadline_millis: u32,
    /// Partition and engine key of each item.
    pub keys: Vec<(PartitionId, Bytes)>,
}

/// A page of a Query or Scan inside one partition.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct PageMessage {
    /// The table's name.
    pub table: String,
    /// The partition, of the table or of a global index.
    pub route: Route,
    /// Strongly consistent.
    pub consistent: bool,
    /// Time left for the request.
    pub deadline_millis: u32,
    /// Engine range.
    pub lower: Bound<Bytes>,
    /// Engine range.
    pub upper: Bound<Bytes>,
    /// Descending.
    pub backward: bool,
    /// Maximum number of items to evaluate.
    pub limit: u32,
    /// Maximum number of bytes to evaluate.
    pub size_bytes_max: u32,
    /// The first item may be larger than `size_bytes_max`.
    pub first_always: bool,
    /// `Select` is `COUNT`.
    pub count_only: bool,
    /// `FilterExpression`.
    pub filter: Option<String>,
    /// `ProjectionExpression`.
    pub projection: Option<String>,
    /// `ExpressionAttributeNames`.
    pub names: Option<BTreeMap<String, String>>,
    /// `ExpressionAttributeValues` as an item.
    pub values: Option<Bytes>,
    /// Storage id of a local index. The range is one of that index, and the answer holds the items of its entries.
    pub fetch_for_index: Option<StorageId>,
    /// Those items are for the filter only, and the answer holds the entries. Routers of the first release ask for that
    /// if a filter names attributes that the index lacks.
    pub fetch_to_filter: bool,
}

/// The part of a page that comes from one partition.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct PageOutcome {
    /// Matching items as JSON objects separated by commas, without the brackets.
    pub items_json: Bytes,
    /// Items that passed the filter.
    pub count: u32,
    /// Items evaluated.
    pub scanned_count: u32,
    /// Bytes evaluated.
    pub scanned_size_bytes: u32,
    /// Engine key of the last item evaluated.
    pub last_key: Option<Bytes>,
    /// The page ends here, because of its limit, size or time.
    pub stopped: bool,
    /// Bytes of items that were fetched for entries of a local index.
    pub fetched_size_bytes: u32,
    /// Read capacity units of those items. Each item is rounded by itself.
    pub fetched_units: f64,
}
