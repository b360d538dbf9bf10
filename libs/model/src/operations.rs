//! The operations of the API: requests are read from JSON and checked in the service's order, and answers are written
//! as JSON. Clients find the opposite direction here, too.
//!
//! A request on items has three stages, whose order the compiler checks: parsed, authorised, validated ([`stages`]).
//! A request on tables is checked whole by its `parse`.

mod backups;
mod batch_execute_statement;
mod batch_get_item;
mod batch_write_item;
mod bodies;
mod bulk_operations;
mod constraints;
mod continuous_backups;
mod contributor_insights;
mod control_wire;
mod create_table;
mod data_wire;
mod delete_item;
mod delete_table;
mod describe_limits;
mod describe_table;
mod execute_statement;
mod execute_transaction;
mod exports;
mod expressions;
mod get_item;
mod imports;
mod index_rules;
mod item_projection;
mod item_write;
mod job_arn;
pub mod job_errors;
mod legacy;
mod list_tables;
mod member_rules;
mod messages;
mod name;
mod next_token;
mod object_members;
mod page;
mod parameters;
mod parts_wire;
mod policy_document;
mod put_item;
mod query;
mod resource_arn;
mod resource_policy;
mod s3;
mod scan;
mod search_vectors;
mod stages;
mod statements;
mod stream_label;
mod streams;
mod tag_rules;
mod tags;
mod time_to_live;
mod transact_get_items;
mod transact_write_items;
mod unbuilt;
mod update_item;
mod update_table;
mod vector_rules;
mod warm_rules;
mod write_response;

pub use backups::{
    BackupDescription, BackupDetails, BackupStatus, BackupSummary, BackupType, BackupTypeFilter,
    CreateBackupRequest, CreateBackupResponse, DeleteBackupRequest, DeleteBackupResponse,
    DescribeBackupRequest, DescribeBackupResponse, ListBackupsRequest, ListBackupsResponse,
    RestoreTableFromBackupRequest, RestoreTableFromBackupResponse,
    RestoreTableToPointInTimeRequest, RestoreTableToPointInTimeResponse, SourceTableDetails,
    SourceTableFeatureDetails, TableOverrides, system_backup_name,
};
pub use batch_execute_statement::{BatchExecuteStatementRequest, batch_statement_error_code};
pub use batch_get_item::{
    BatchGetItemRequest, BatchGetItemResponse, BatchGetTable, KeysAndAttributes,
};
pub use batch_write_item::{BatchWriteItemRequest, BatchWriteItemResponse, WriteRequest};
pub use bulk_operations::{
    BulkOperationBytes, BulkOperationDescription, BulkOperationStatus, BulkOperationSummary,
    BulkOperationTableDetail, BulkOperationUsage, BulkOperationVectorBytes, BulkOutputType,
    CancelBulkOperationRequest, CancelBulkOperationResponse, DescribeBulkOperationRequest,
    DescribeBulkOperationResponse, InputS3Configuration, ListBulkOperationsRequest,
    ListBulkOperationsResponse, OutputS3Configuration, PerformanceTier, StartBulkPutItemsRequest,
    StartBulkPutItemsResponse,
};
pub use continuous_backups::{
    ContinuousBackupsResponse, DescribeContinuousBackupsRequest, PointInTimeRecovery,
    RECOVERY_PERIOD_DAYS_MAX, UpdateContinuousBackupsRequest, backup_table_not_found,
};
pub use contributor_insights::{
    ContributorInsights, ContributorInsightsMode, ContributorInsightsStatus,
    DescribeContributorInsightsRequest, ListContributorInsightsRequest,
    ListContributorInsightsResponse, UpdateContributorInsightsRequest,
};
pub use control_wire::check_quotas;
pub use create_table::{CreateTableRequest, CreateTableResponse};
pub use delete_item::{DeleteItemRequest, DeleteItemResponse};
pub use delete_table::{DeleteTableRequest, DeleteTableResponse};
pub use describe_limits::{DescribeEndpointsResponse, DescribeLimitsResponse, parse_no_members};
pub use describe_table::{DescribeTableRequest, DescribeTableResponse};
pub use execute_statement::ExecuteStatementRequest;
pub use execute_transaction::ExecuteTransactionRequest;
pub use exports::{
    DescribeExportRequest, DescribeExportResponse, ExportDescription, ExportFilter, ExportFormat,
    ExportPeriod, ExportStatus, ExportSummary, ExportTableToPointInTimeRequest,
    ExportTableToPointInTimeResponse, ExportType, ExportViewType, FilterSpecification,
    IncrementalExportSpecification, ListExportsRequest, ListExportsResponse,
};
pub use expressions::Expressions;
pub use get_item::{GetItemRequest, GetItemResponse};
pub use imports::{
    CsvOptions, DescribeImportRequest, DescribeImportResponse, IMPORT_FAILED_ITEMS,
    IMPORT_FAILED_TABLE, ImportStatus, ImportSummary, ImportTableDescription, ImportTableRequest,
    ImportTableResponse, InputFormat, InputFormatOptions, ListImportsRequest, ListImportsResponse,
    TableCreationParameters,
};
pub use item_projection::ItemProjection;
pub use item_write::{ItemAction, ValidatedWrite, WriteCondition, WriteOptions};
pub use job_arn::{BulkOperationArn, JobId, TableJob};
pub use legacy::{
    AttributeUpdates, AttributeValueUpdate, Condition, Conditions, Expected, ExpectedAttributeValue,
};
pub use list_tables::{ListTablesRequest, ListTablesResponse};
pub use name::{Operation, Service};
pub use page::{FilterAndProjection, PageOptions, ValidatedPage};
pub use parameters::{
    AttributeAction, ComparisonOperator, ConditionalOperator, ReturnConsumedCapacity,
    ReturnItemCollectionMetrics, ReturnValues, ReturnValuesOnConditionCheckFailure, Select,
};
pub use put_item::{PutItemRequest, PutItemResponse, check_put_size};
pub use query::{QueryRequest, QueryResponse, ValidatedQuery};
pub use resource_arn::{ResourceArn, TableArn};
pub use resource_policy::{
    NO_POLICY, PutResourcePolicyRequest, ResourcePolicyRequest, ResourcePolicyResponse,
    other_revision, policy_not_found,
};
pub use s3::{InputCompressionType, S3BucketSource, S3SseAlgorithm};
pub use scan::{ScanRequest, ScanResponse, ValidatedScan};
pub use search_vectors::{SearchVectorsRequest, ValidatedSearch};
pub use stages::Authorized;
pub use statements::StatementRequest;
pub use stream_label::stream_label;
pub use streams::{
    DescribeStreamRequest, DescribeStreamResponse, GetRecordsRequest, GetShardIteratorRequest,
    GetShardIteratorResponse, ListStreamsRequest, ListStreamsResponse, Record, RecordEvent,
    SequenceNumberRange, Shard, ShardIteratorStart, StreamArn, StreamStatus, StreamSummary,
};
pub use tag_rules::merge_tags;
pub use tags::{
    ListTagsOfResourceRequest, ListTagsOfResourceResponse, TagResourceRequest,
    UntagResourceRequest, tagged_resource_not_found, tells_that_tags_have_no_table,
};
pub use time_to_live::{
    DescribeTimeToLiveRequest, DescribeTimeToLiveResponse, TimeToLiveDescription,
    TimeToLiveSpecification, TimeToLiveStatus, UpdateTimeToLiveRequest, UpdateTimeToLiveResponse,
};
pub use transact_get_items::{TransactGet, TransactGetItemsRequest};
pub use transact_write_items::{
    ActionExpressions, TransactWriteAction, TransactWriteItem, TransactWriteItemsRequest,
};
pub use unbuilt::UnbuiltRequest;
pub use update_item::{UpdateItemRequest, UpdateItemResponse};
pub use update_table::{
    ReplicaAction, ReplicaRegion, ReplicaUpdate, UpdateTableRequest, UpdateTableResponse,
    one_online_index_at_a_time, replica_exists,
};

#[cfg(test)]
mod tests;
