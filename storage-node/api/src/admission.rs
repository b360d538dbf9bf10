//! Where a request on items asks for admission (ADR 0066).
//!
//! A handler asks after it has validated the request, and before it reserves memory or calls a room. A request on several tables counts
//! for the first one.

use stator_catalog::Table;
use stator_model::error::ApiError;
use stator_model::operations::Operation;
use stator_throughput::admission::{Admitted, Caller};
pub(super) use stator_throughput::admission::{Kind, Scope};
use stator_throughput::hot_keys::Access;

use super::call::Call;

/// How an operation shares the node (ADR 0103).
pub(super) enum Class {
    /// It reads or writes data. Its handler calls [`Call::admit`] once it knows the table.
    Data,
    /// It is never refused, so that an overloaded table can still be described and changed. All such requests share one pacer.
    Control,
}

/// It has no catch-all arm, so that a new operation must choose its class.
pub(super) fn class_of(operation: Operation) -> Class {
    match operation {
        Operation::GetItem
        | Operation::PutItem
        | Operation::UpdateItem
        | Operation::DeleteItem
        | Operation::Query
        | Operation::Scan
        | Operation::SearchVectors
        | Operation::BatchGetItem
        | Operation::BatchWriteItem
        | Operation::TransactGetItems
        | Operation::TransactWriteItems
        | Operation::ExecuteStatement
        | Operation::BatchExecuteStatement
        | Operation::ExecuteTransaction
        | Operation::GetRecords => Class::Data,
        Operation::CreateTable
        | Operation::UpdateTable
        | Operation::DeleteTable
        | Operation::DescribeTable
        | Operation::ListTables
        | Operation::UpdateTimeToLive
        | Operation::DescribeTimeToLive
        | Operation::TagResource
        | Operation::UntagResource
        | Operation::ListTagsOfResource
        | Operation::DescribeLimits
        | Operation::DescribeEndpoints
        | Operation::UpdateContinuousBackups
        | Operation::DescribeContinuousBackups
        | Operation::CreateBackup
        | Operation::DescribeBackup
        | Operation::ListBackups
        | Operation::DeleteBackup
        | Operation::RestoreTableFromBackup
        | Operation::RestoreTableToPointInTime
        | Operation::ExportTableToPointInTime
        | Operation::DescribeExport
        | Operation::ListExports
        | Operation::ImportTable
        | Operation::DescribeImport
        | Operation::ListImports
        | Operation::StartBulkPutItems
        | Operation::DescribeBulkOperation
        | Operation::ListBulkOperations
        | Operation::CancelBulkOperation
        | Operation::UpdateContributorInsights
        | Operation::DescribeContributorInsights
        | Operation::ListContributorInsights
        | Operation::PutResourcePolicy
        | Operation::GetResourcePolicy
        | Operation::DeleteResourcePolicy
        | Operation::ListStreams
        | Operation::DescribeStream
        | Operation::GetShardIterator
        | Operation::DescribeTableReplicaAutoScaling
        | Operation::UpdateTableReplicaAutoScaling
        | Operation::CreateGlobalTable
        | Operation::DescribeGlobalTable
        | Operation::DescribeGlobalTableSettings
        | Operation::DescribeKinesisStreamingDestination
        | Operation::DisableKinesisStreamingDestination
        | Operation::EnableKinesisStreamingDestination
        | Operation::ListGlobalTables
        | Operation::UpdateGlobalTable
        | Operation::UpdateGlobalTableSettings
        | Operation::UpdateKinesisStreamingDestination => Class::Control,
    }
}

impl<'a> Call<'a> {
    /// Waits until the request may start. The wait does not count against the deadline.
    ///
    /// # Errors
    /// ThrottlingException.
    pub(super) async fn admit<'t>(
        &mut self,
        table: &'t Table,
        kind: Kind,
        scope: Scope<'_>,
    ) -> Result<Admitted<'t>, ApiError>
    where
        'a: 't,
    {
        let caller =
            Caller { name: self.caller(), size_bytes: self.size_bytes(), origin: self.origin };
        let throughput = &self.database.throughput;
        let admitted = throughput.admission.admit(table, kind, scope, caller).await;
        let admitted = admitted.inspect_err(|_| {
            if let Scope::Item(key) = scope {
                throughput.hot_keys.count_key(table, key, Access::Throttled);
            }
        })?;
        self.deadline += admitted.waited();
        Ok(admitted)
    }
}

/// Returns the first of a request's tables, or of their parts. Validation has refused a request without any.
pub(super) fn first<T>(parts: &[T]) -> Result<&T, ApiError> {
    parts.first().ok_or_else(|| ApiError::internal("the request names no table to admit"))
}
