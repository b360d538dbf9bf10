//! Messages about the streams of tables.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use stator_replication::{GroupId, PartitionId};
use stator_table::change_log::ChangePosition;

/// A question about a stream in partitions of one group.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct StreamMessage {
    /// The group that stores the partitions.
    pub group_id: GroupId,
    /// One partition, or several if the question is for shards.
    pub partitions: Vec<PartitionId>,
    /// The stream's identity within its table.
    pub enabled_millis: u64,
    /// The asker knows that the stream is closed in every partition.
    pub closed: bool,
    /// What to read of the stream.
    pub ask: StreamAsk,
    /// Time left for the request.
    pub deadline_millis: u32,
}

/// What a [`StreamMessage`] asks for.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum StreamAsk {
    /// All shards.
    Shards,
    /// The position of a place in a shard.
    Place {
        /// When the shard began.
        start_millis: u64,
        /// The place whose position to find.
        place: StreamPlace,
    },
    /// Records of a shard.
    Records {
        /// When the shard began.
        start_millis: u64,
        /// The first position to read.
        from: ChangePosition,
        /// Skip records that are older.
        since_millis: Option<u64>,
        /// Maximum number of records.
        limit: u32,
    },
    /// Removes old records of all streams in the partitions. Release 0.4 refuses it.
    Trim {
        /// The time of the oldest record that stays.
        before_millis: u64,
    },
}

/// A place in a shard, as `ShardIteratorType` names it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum StreamPlace {
    /// `TRIM_HORIZON`: the oldest record.
    Horizon,
    /// `LATEST`: after the newest record.
    Latest,
    /// `AT_SEQUENCE_NUMBER`.
    At(ChangePosition),
    /// `AFTER_SEQUENCE_NUMBER`.
    After(ChangePosition),
}

/// The answer to a [`StreamAsk`], with one variant for each of its variants.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum StreamAnswer {
    /// Shards by partition, oldest first.
    Shards(Vec<(PartitionId, Vec<ShardOutcome>)>),
    /// The position to read from.
    Place(ChangePosition),
    /// The records that were read.
    Page(StreamPage),
    /// Records were removed.
    Trimmed {
        /// The bytes of those records.
        removed_bytes: u64,
        /// Whether no older record is left.
        is_complete: bool,
    },
}

/// How far one caller of GetRecords has read one partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReaderProgress {
    /// The ARN of the caller.
    pub caller: String,
    /// Its IP address.
    pub address: Option<String>,
    /// The partition that it has read.
    pub partition_id: PartitionId,
    /// The time of its last call.
    pub called_millis: u64,
    /// The time up to which it has got the records.
    pub read_until_millis: u64,
}

/// A shard of a stream.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardOutcome {
    /// When it began.
    pub start_millis: u64,
    /// All of its records lie after this position.
    pub starting: ChangePosition,
    /// Position of the last record of a closed shard, or of its beginning if it has none. `None` for an open shard.
    pub ending: Option<ChangePosition>,
    /// When the parent shard began.
    pub parent_start_millis: Option<u64>,
}

/// Records of a shard.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamPage {
    /// Stored records with their positions.
    pub records: Vec<(ChangePosition, Bytes)>,
    /// Where the next page begins.
    pub next: ChangePosition,
    /// The shard is closed and has no more records.
    pub at_end: bool,
}
