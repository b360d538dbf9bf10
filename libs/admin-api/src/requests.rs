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
    /// A stage of a later release.
    #[default]
    #[serde(other)]
    Other,
}
