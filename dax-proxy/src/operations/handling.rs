//! What the cache does with each operation.
//!
//! The match in [`Handling::of`] names every operation of the API and has no default. An operation that a later version of
//! the API brings does not compile until somebody has looked at what it may do to items.

use stator_model::{ApiError, ErrorCode, Operation};

/// How an operation is handled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Handling {
    /// GetItem and BatchGetItem: answered from the item cache, key by key. Query and Scan: answered from the query cache.
    Read,
    /// PutItem and DeleteItem: written through.
    WriteItem,
    /// UpdateItem: written through.
    UpdateItem,
    /// BatchWriteItem: written through, item by item.
    BatchWriteItem,
    /// PartiQL: passed on. The cache drops the items that it writes.
    Statements,
    /// TransactGetItems: passed on, because it reads strongly. Nothing is served from the cache and nothing stored.
    TransactGetItems,
    /// TransactWriteItems: passed on. The cache drops its items.
    TransactWriteItems,
    /// Changes no item: passed on.
    Pass,
    /// May change or replace a table: passed on. The cache drops what the change concerns.
    PassAndDrop,
    /// Refused, because it may write items that the cache cannot name.
    Refuse,
}

impl Handling {
    /// Whether the operation reads items and surely changes nothing, so that its answer may be dropped.
    pub(crate) fn only_reads(self) -> bool {
        matches!(self, Self::Read | Self::TransactGetItems)
    }

    pub(crate) fn of(operation: Operation) -> Self {
        use Operation as O;
        match operation {
            O::GetItem | O::BatchGetItem | O::Query | O::Scan => Self::Read,
            O::PutItem | O::DeleteItem => Self::WriteItem,
            O::UpdateItem => Self::UpdateItem,
            O::BatchWriteItem => Self::BatchWriteItem,
            O::TransactGetItems => Self::TransactGetItems,
            O::TransactWriteItems => Self::TransactWriteItems,
            O::BatchExecuteStatement | O::ExecuteStatement | O::ExecuteTransaction => {
                Self::Statements
            }
            O::StartBulkPutItems => Self::Refuse,
            O::CreateGlobalTable
            | O::CreateTable
            | O::DeleteTable
            | O::ImportTable
            | O::RestoreTableFromBackup
            | O::RestoreTableToPointInTime
            | O::UpdateGlobalTable
            | O::UpdateTable => Self::PassAndDrop,
            // These change no item now. The cache learns of a new TTL attribute within a minute.
            O::CancelBulkOperation
            | O::CreateBackup
            | O::DeleteBackup
            | O::DeleteResourcePolicy
            | O::DescribeBackup
            | O::DescribeBulkOperation
            | O::DescribeContinuousBackups
            | O::DescribeContributorInsights
            | O::DescribeEndpoints
            | O::DescribeExport
            | O::DescribeGlobalTable
            | O::DescribeGlobalTableSettings
            | O::DescribeImport
            | O::DescribeKinesisStreamingDestination
            | O::DescribeLimits
            | O::DescribeTable
            | O::DescribeTableReplicaAutoScaling
            | O::DescribeTimeToLive
            | O::DisableKinesisStreamingDestination
            | O::EnableKinesisStreamingDestination
            | O::ExportTableToPointInTime
            | O::GetResourcePolicy
            | O::ListBackups
            | O::ListBulkOperations
            | O::ListContributorInsights
            | O::ListExports
            | O::ListGlobalTables
            | O::ListImports
            | O::ListTables
            | O::ListTagsOfResource
            | O::PutResourcePolicy
            | O::SearchVectors
            | O::TagResource
            | O::UntagResource
            | O::UpdateContinuousBackups
            | O::UpdateContributorInsights
            | O::UpdateGlobalTableSettings
            | O::UpdateKinesisStreamingDestination
            | O::UpdateTableReplicaAutoScaling
            | O::UpdateTimeToLive
            | O::DescribeStream
            | O::GetRecords
            | O::GetShardIterator
            | O::ListStreams => Self::Pass,
        }
    }

    /// Whether it may change what caches hold, so that the primary must execute it.
    pub(crate) fn writes(self) -> bool {
        match self {
            Self::WriteItem
            | Self::UpdateItem
            | Self::BatchWriteItem
            | Self::Statements
            | Self::TransactWriteItems
            | Self::PassAndDrop => true,
            Self::Read | Self::TransactGetItems | Self::Pass | Self::Refuse => false,
        }
    }
}

/// The answer to an operation with [`Handling::Refuse`].
pub(super) fn refusal(operation: Operation) -> ApiError {
    ApiError::new(
        ErrorCode::ValidationException,
        format!(
            "{} is not supported by this version of the cache: it may write items that the \
             cache cannot see; send it to the upstream's own endpoint",
            operation.as_str()
        ),
    )
}
