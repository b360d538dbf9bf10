//! What a node reports about requests that go badly.

use serde::{Deserialize, Serialize};

/// The requests of one table that keep going badly on one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct TroubledRequests {
    /// The name of the table.
    pub table: String,
    /// For how long the trouble has lasted. The counts cover this time.
    pub seconds: u64,
    /// The requests that failed with HTTP status 500, and the transactions that waited for locks in vain.
    pub failed: u64,
    /// The requests whose client left before the answer.
    pub abandoned: u64,
    /// The requests that were throttled, because of overload or a nearly full disk.
    pub refused: u64,
    /// The requests that were answered, but slowly.
    pub slow: u64,
    /// Where these requests have spent the most time lately.
    pub slowest_stage: Stage,
}

/// The requests that one node keeps refusing at a limit of their table or index.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ThrottledRequests {
    /// The name of the table.
    pub table: String,
    /// The name of the global index, if the limit is that of an index.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub index: Option<String>,
    /// Whether the requests are writes.
    pub is_write: bool,
    /// The limit that they have reached.
    pub limit: Limit,
    /// For how long that has lasted.
    pub seconds: u64,
    /// The refusals in this time. Each item of a batch counts.
    pub requests: u64,
}

/// A limit of a table or of a global index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Limit {
    /// `ProvisionedThroughput`.
    Provisioned,
    /// `OnDemandThroughput`.
    OnDemandMaximum,
    /// DynamoDB's limit of one partition, with `--throttling full`.
    Partition,
    /// DynamoDB's limit on the growth of an on-demand table's traffic, with `--throttling full`.
    OnDemandGrowth,
    /// The number of changes that may wait for the global indexes.
    IndexBacklog,
    /// A limit of a later release.
    #[default]
    #[serde(other)]
    Other,
}

/// The changes of a table that have waited long for its global indexes, in the partitions that one node leads.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct IndexLag {
    /// The name of the table.
    pub table: String,
    /// The age of the oldest change.
    pub seconds: u64,
    /// The number of index entries that wait.
    pub entries: u64,
}

/// A place where a request spends time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Stage {
    /// The queue of admission control.
    Admission,
    /// Behind other writes of the same item.
    HotItem,
    /// The wait for the memory budget.
    Memory,
    /// Running, or waiting for a thread.
    Processor,
    /// The search for the partition's leader.
    Election,
    /// A call to another node.
    OtherNode,
    /// This node's replica: its disk, its locks, and the round trip to a majority.
    Replica,
    /// The delay of writes while a nearly full disk frees the space of deleted and overwritten items.
    Compaction,
    /// The wait for other transactions' locks, in a transaction that was then cancelled.
    Locks,
    /// The queue in front of a group's log, behind other writes of the same table.
    Log,
    /// Behind other readers of the table's stream.
    StreamReaders,
    /// A stage of a later release.
    #[default]
    #[serde(other)]
    Other,
}
