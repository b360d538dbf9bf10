//! What nodes say to each other about data: one versioned request, one answer. Data only.
//!
//! A message is a format version byte and postcard. Items travel in the encoding of `stator_table::codec`.
//!
//! During an upgrade, nodes of two releases exchange these messages. Therefore:
//! - Existing messages never change. No field is added, dropped, moved or given another type, and no variant is inserted or
//!   removed. `frozen/level-1.txt` holds the bytes, and a test compares them.
//! - A new kind of message is a variant at the end of [`DataRequest`] and one at the end of [`DataAnswer`]. An older node
//!   refuses an unknown request before it does anything, so the sender must be able to go on without an answer. A new
//!   answer is sent only to a new request.
//! - What a node reports about itself, such as its clock, is a member of the JSON that answers [`DataRequest::NodeInfo`]
//!   ([`report`]). Readers ignore unknown members and have defaults for missing ones.
//! - Everything else waits for the next format level ([`stator_formats`]).

pub mod archive;
pub mod count;
pub mod feed;
pub mod figures;
pub mod finality;
pub mod global;
mod items;
pub mod load;
mod readers;
pub mod report;
pub mod reshape;
pub mod scrub;
pub mod store;
mod streams;
pub mod transactions;
pub mod vectors;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use stator_formats::FormatLevel;
pub use stator_formats::message::{MESSAGE_VERSION, MessageError, decode, encode};
use stator_replication::{Epoch, GroupId, NodeId, PartitionId, RequestId};
pub use stator_table::ReturnValues as ReturnValuesMessage;
use stator_table::keys::StorageId;
use stator_throttle::{Share, ShareRequest};

use self::archive::{ArchiveAnswer, ArchiveRequest};
use self::count::{CompareMessage, CountAnswer, CountMessage};
use self::finality::{ClockReading, Finality, FinalizeMessage, Stamp};
pub use self::items::{
    PageMessage, PageOutcome, ReadMessage, WriteMessage, WriteMessageAction, WriteOutcome, Written,
};
use self::load::{LoadAnswer, LoadMessage};
pub use self::readers::{
    BackfillMessage, BackfillProgress, IndexBatch, IndexBatchChange, SetReadersMessage,
};
use self::reshape::{ReshapeAnswer, ReshapeMessage};
use self::scrub::{ScrubAnswer, ScrubRequest};
pub use self::streams::{
    ReaderProgress, ShardOutcome, StreamAnswer, StreamAsk, StreamMessage, StreamPage, StreamPlace,
};
use self::transactions::{TransactionAnswer, TransactionRequest};
use crate::rows::PartitionRow;

/// A request to another node.
#[derive(Debug, Serialize, Deserialize)]
pub enum DataRequest {
    /// Write one item, as the leader of its group.
    Write(WriteMessage),
    /// Read items of one group.
    Read(ReadMessage),
    /// Read a page of one partition.
    Page(PageMessage),
    /// Run an operation that changes the catalog, as the leader of the meta group.
    Control(ControlMessage),
    /// Confirm that you lead the meta group, and name its current log index.
    Barrier {
        /// Time left for the request.
        deadline_millis: u32,
    },
    /// Report your status and that of the groups that you lead.
    NodeInfo,
    /// Hand every leadership of yours to another node.
    DrainLeaders,
    /// Hand the leadership of a group to the asking node, which is preferred and caught up.
    YieldLeader {
        /// The group to hand over.
        group: GroupId,
        /// The node that asks.
        to: NodeId,
    },
    /// Close partitions for ever, because their table was deleted.
    Retire {
        /// All of one group.
        partitions: Vec<PartitionRow>,
    },
    /// Remove the next rows that a retired partition keeps beside its items.
    Purge {
        /// Storage id of the table.
        storage_id: StorageId,
        /// The retired partition.
        partition: PartitionRow,
        /// Storage ids of the table's local indexes.
        local_indexes: Vec<StorageId>,
        /// Keep the records of the table's streams.
        keep_streams: bool,
    },
    /// Tell partitions who reads their changes from now on.
    SetReaders(SetReadersMessage),
    /// A part of a transaction.
    Transaction(TransactionRequest),
    /// Read a stream in partitions of one group.
    Stream(StreamMessage),
    /// Apply changes to a global index.
    Deliver(IndexBatch),
    /// Carry the next existing items of a partition to a new global index.
    Backfill(BackfillMessage),
    /// Book what was consumed, and deal shares of throughput. Only the leader of the group does so.
    Throughput(ThroughputMessage),
    /// Make every volume demand a program that knows this level of the formats.
    DemandFormats {
        /// The level that volumes must demand.
        level: FormatLevel,
        /// Time left for the request.
        deadline_millis: u32,
    },
    /// Report how many items tables and indexes have, as you last counted them.
    TableSizes,
    /// Something about the archive of a table's changes. Since format level 2.
    Archive(ArchiveRequest),
    /// Put items into a partition of a table that is being filled. Since format level 2.
    Load(LoadMessage),
    /// Count items of a partition. Since format level 2.
    Count(CountMessage),
    /// Have a restored table compared with its files, as the leader of the meta group. Since format level 2.
    Compare(CompareMessage),
    /// Name the members of a group, as its leader. Since format level 2.
    Members {
        /// The group whose members to name.
        group: GroupId,
        /// Time left for the request.
        deadline_millis: u32,
    },
    /// Report your metrics. Release 0.1 refuses it.
    Metrics,
    /// Check your data, or help to check that of the asking node.
    Scrub(ScrubRequest),
    /// Something about partitions that split, move or merge. Since format level 2.
    Reshape(ReshapeMessage),
    /// A request about the backup store, for the leader of the meta group. Release 0.2 refuses it.
    Store(store::StoreMessage),
    /// Read or apply changes of a global table. Since format level 3.
    Global(global::GlobalMessage),
    /// Encrypt the next existing items of a partition. Since format level 3.
    Sweep(SweepMessage),
    /// Share a data key that a key service has unwrapped for you. Since format level 3.
    DataKey(StorageId),
    /// Report the units that each scalable target has consumed on your node. Since format level 3.
    Consumption,
    /// Report or book hot keys, usage and item collections. Since format level 3.
    Figures(figures::FiguresRequest),
    /// Return the UpdateTableReplicaAutoScaling request that you hold under this id. Since format level 3.
    ScalingUpdate(u128),
    /// Call another Region for me. Since format level 4.
    RegionCall(global::RegionCall),
    /// Carry out each of these writes by itself. Since format level 4.
    Writes(Vec<WriteMessage>),
    /// Compress the next existing items of a partition. Since format level 4.
    Compress(SweepMessage),
    /// Report the sizes of the tables and indexes in a group, as its leader. Since format level 4.
    GroupSizes(GroupId),
    /// Load a part of a restore or import for me. Since format level 4.
    LoadPart(load::PartMessage),
    /// Fetch or apply changes of another Region for me. Since format level 4.
    Carry(global::CarryAsk),
    /// Searches one partition of a vector index. Since format level 4.
    Search(vectors::SearchMessage),
    /// Report who has read the streams of this table through you. Release 0.4 refuses it.
    StreamReaders(StorageId),
    /// Execute the request that follows in this message, unless it is late or a copy. Release 0.5
    /// refuses this variant and all that follow.
    Stamped(Stamp),
    /// Make an answer final, as the leader of the group.
    Finalize(FinalizeMessage),
    /// Admit no write for a while, because the cluster stops.
    PauseWrites {
        /// The length of the pause.
        millis: u32,
    },
    /// Report the keys that a group's log has written, as its leader.
    Feed(feed::FeedMessage),
}

/// The answer of another node.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum DataAnswer {
    /// To `Write` without a stamp.
    Written(WriteOutcome),
    /// To `Read`: stored items as they lie in the engine.
    Items(Vec<Option<Bytes>>),
    /// To `Page`.
    Page(PageOutcome),
    /// To `Control`: the response body, JSON.
    Control(Bytes),
    /// To `Barrier`.
    Barrier {
        /// Log index of the meta group that the asker must have applied.
        log_index: u64,
    },
    /// To `NodeInfo`: JSON of the admin API.
    NodeInfo(Bytes),
    /// To `DrainLeaders`.
    Drained {
        /// How many leaderships were handed over.
        moved_leaders: u32,
    },
    /// Done, or there was nothing to do.
    Done,
    /// To `Purge`.
    Purged {
        /// Something is left: ask again.
        more: bool,
    },
    /// Not done.
    Refused(Refusal),
    /// To `Transaction`.
    Transaction(TransactionAnswer),
    /// To `Stream`.
    Stream(StreamAnswer),
    /// To `Backfill`.
    Backfilled(BackfillProgress),
    /// To `Throughput`: a share for each request.
    Shares(Vec<Share>),
    /// To `TableSizes`. A table without items may be missing.
    TableSizes(Vec<TableSize>),
    /// To `Archive`.
    Archive(ArchiveAnswer),
    /// To `Load`.
    Loaded(LoadAnswer),
    /// To `Count`.
    Counted(CountAnswer),
    /// To `Members`: all nodes that vote in the group or follow it.
    Members(Vec<NodeId>),
    /// To `Metrics`: OpenMetrics text.
    Metrics(String),
    /// To `Scrub`.
    Scrub(ScrubAnswer),
    /// To `Reshape`.
    Reshape(ReshapeAnswer),
    /// To `Global`.
    Global(global::GlobalAnswer),
    /// To `Sweep`: the position at which to continue, unless the table ends.
    Swept(Option<Bytes>),
    /// To `DataKey`: wrapped by the master key.
    DataKey(stator_keys::WrappedKey),
    /// To `Consumption`.
    Consumption(stator_scaling::Reading),
    /// To `Figures`.
    Figures(figures::FiguresAnswer),
    /// To `ScalingUpdate`: the request body, JSON.
    ScalingUpdate(Option<Bytes>),
    /// To `RegionCall`: the Region's encoded answer, or why there is none.
    RegionCall(Result<Bytes, String>),
    /// To `Writes` without a stamp: the result of each write, in their order.
    EachWritten(Vec<Result<WriteOutcome, Refusal>>),
    /// To `LoadPart`.
    PartLoaded(load::PartAnswer),
    /// To `Carry` with `Fetch`.
    Carried(global::CarriedPage),
    /// Answers [`DataRequest::Search`].
    Searched(vectors::Searched),
    /// To `StreamReaders`.
    StreamReaders(Vec<ReaderProgress>),
    /// To `Stamped`: this copy of the request was not executed. Another one may have been.
    StampRefused(ClockReading),
    /// To `Finalize`.
    Finalized(Finality),
    /// To `Write` with a stamp.
    Wrote(Written),
    /// To `Writes` with a stamp: the result of each write, in their order.
    WroteEach(Vec<Result<Written, Refusal>>),
    /// To `Feed`.
    Feed(feed::FeedPage),
}

impl DataAnswer {
    /// Returns the answer for a request without a stamp, which release 0.5 may have sent.
    #[must_use]
    pub fn unstamped(self) -> Self {
        match self {
            Self::Wrote(written) => {
                written.into_outcome().map_or_else(Self::Refused, Self::Written)
            }
            Self::WroteEach(all) => {
                Self::EachWritten(all.into_iter().map(|one| one?.into_outcome()).collect())
            }
            other => other,
        }
    }
}

/// Why a node did not do what it was asked.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Refusal {
    /// Another node leads, or none. Surely not executed.
    NotLeader {
        /// The leader, if known.
        hint: Option<NodeId>,
    },
    /// Surely not executed. The request may be repeated.
    NotExecuted,
    /// The outcome is open. The request may be repeated under the same request id.
    Unknown,
    /// The partition is not here, is closed, or has another epoch. Surely not executed.
    StaleRoute,
    /// The store of the node failed. Surely not executed.
    StorageFailed,
    /// The client gets an error of the API.
    Api {
        /// HTTP status.
        status: u16,
        /// The error body, JSON.
        body: Bytes,
    },
}

/// Where an item or an entry of a global index lies, as the router sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Route {
    /// Prefix of the keys of the table or global index.
    pub storage_id: StorageId,
    /// The partition that holds the key.
    pub partition_id: PartitionId,
    /// The group that stores the partition.
    pub group_id: GroupId,
    /// The partition's epoch. It grows when the items migrate to a successor.
    pub epoch: Epoch,
}

/// Operations that change the catalog.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ControlOperation {
    /// DynamoDB's CreateTable.
    CreateTable,
    /// DynamoDB's UpdateTable.
    UpdateTable,
    /// DynamoDB's DeleteTable.
    DeleteTable,
    /// DynamoDB's UpdateTimeToLive.
    UpdateTimeToLive,
    /// DynamoDB's TagResource.
    TagResource,
    /// DynamoDB's UntagResource.
    UntagResource,
    /// DynamoDB's UpdateContinuousBackups.
    UpdateContinuousBackups,
    /// DynamoDB's UpdateContributorInsights.
    UpdateContributorInsights,
    /// DynamoDB's PutResourcePolicy.
    PutResourcePolicy,
    /// DynamoDB's DeleteResourcePolicy.
    DeleteResourcePolicy,
    /// DynamoDB's CreateBackup. This variant and all that follow need at least format level 2.
    CreateBackup,
    /// DynamoDB's DeleteBackup.
    DeleteBackup,
    /// Restores a table. The body is a `RestoreOrder` (`storage-node/rooms/backups`).
    RestoreTable,
    /// Replaces a node that has lost its volume. The body is a `ReplaceOrder` (`storage-node/rooms/membership`).
    ReplaceNode,
    /// Controls an export, an import or a bulk put. The body is a `TransferOrder` (`storage-node/rooms/transfers`).
    Transfer,
    /// Admits a new node. The body is an `Applicant` (`storage-node/volume`).
    JoinNode,
    /// Sets whether a node leaves the cluster. The body is a `LeaveOrder` (`storage-node/rooms/membership`).
    SetLeaving,
    /// Changes the row of a node. The body is a `NodeOrder` (`storage-node/rooms/membership`).
    UpdateNode,
    /// Changes global tables or paired Regions. The body is a `GlobalCommand` (`storage-node/rooms/global`). Since format level 3.
    Global,
    /// Changes IAM identities. The body is an `IdentitiesCommand` (`storage-node/rooms/identities`). Since format level 3.
    Identities,
    /// Changes scalable targets. The body is a `stator_scaling::Command`. Since format level 3.
    AutoScaling,
    /// Moves to another master key, or rotates a data key. The body is a `KeysCommand` (`storage-node/rooms/encryption`) as JSON.
    Keys,
    /// Replaces the table prefixes. The body is a `PrefixesRow`. This variant and all that follow need format level 5.
    TablePrefixes,
    /// CreateTable within a prefix, for a caller whom its quotas bind.
    CreateTeamTable,
    /// UpdateTable within a prefix, for a caller whom its quotas bind.
    UpdateTeamTable,
}

impl ControlOperation {
    /// Whether the backup store may matter. A deleted table with recovery leaves a backup.
    pub fn uses_backups(self) -> bool {
        matches!(
            self,
            Self::CreateBackup
                | Self::RestoreTable
                | Self::Transfer
                | Self::UpdateContinuousBackups
                | Self::DeleteTable
        )
    }
}

/// An operation that changes the catalog.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ControlMessage {
    /// Identifies the request across retries.
    pub request_id: RequestId,
    /// The operation, which determines the type of `body`.
    pub operation: ControlOperation,
    /// The request body, mostly JSON.
    pub body: Bytes,
    /// Time left for the request.
    pub deadline_millis: u32,
}

/// Asks a leader to encrypt or compress the next existing items of a partition.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct SweepMessage {
    /// The table's name.
    pub table: String,
    /// The partition whose items to encrypt.
    pub route: Route,
    /// The position in the partition at which to continue.
    pub from: Bytes,
    /// Time left for the request.
    pub deadline_millis: u32,
}

/// What a node consumed, with a request for a new share of each account.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ThroughputMessage {
    /// The group whose leader keeps the accounts.
    pub group_id: GroupId,
    /// The node that consumed.
    pub node_id: NodeId,
    /// By table or index, and by reads or writes.
    pub requests: Vec<ShareRequest>,
}

/// The items of a table, or the entries of an index.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableSize {
    /// Identifies the table or index.
    pub storage_id: StorageId,
    /// Number of items or entries.
    pub items: u64,
    /// DynamoDB's size of all of them.
    pub bytes: u64,
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn what_another_node_sends_never_panics(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
            let _request = decode::<DataRequest>(&bytes);
            let _answer = decode::<DataAnswer>(&bytes);
            let current = [vec![MESSAGE_VERSION], bytes].concat();
            let _request = finality::decode_request(&current);
            let _answer = decode::<DataAnswer>(&current);
        }
    }

    #[test]
    fn messages_are_those_of_every_release() {
        stator_frozen::hold_message::<DataRequest>("data request");
        stator_frozen::hold_message::<DataAnswer>("data answer");
    }

    #[test]
    fn a_message_of_another_version_is_refused_by_name() {
        let mut bytes = encode(&DataRequest::NodeInfo).to_vec();
        assert!(decode::<DataRequest>(&bytes).is_ok());
        bytes[0] = MESSAGE_VERSION + 1;
        let refused = decode::<DataRequest>(&bytes).unwrap_err().to_string();
        assert_eq!(refused, "message has format version 3, this release speaks 2");
    }
}
