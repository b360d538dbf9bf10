//! The members in requests that are checked by rules, with the bounds of the service's public model.
//!
//! They have the order in which broken ones are reported: a table's name first, and then the order in which a Java 7
//! `HashMap` holds their names. The model does not have the service's order. This one was observed for the members of
//! an index and of Scan, and is a guess for these requests.

use super::Kind::{Flag, Formed, Fraction, Integer, Long, Many, Name, One, Table, Text, Word};
use super::classes::{
    ANY_TEXT, ARN, AUTO_SCALING, BILLING_MODE, CLIENT_TOKEN, COMPRESSION,
    ENABLE_KINESIS_STREAMING_CONFIGURATION, FILTER, GLOBAL_INDEX, GLOBAL_TABLE_INDEX_SETTINGS,
    HEX_BLOCKS, INCREMENTAL_EXPORT, INDEX_AUTO_SCALING, INPUT_FORMAT_OPTIONS, INPUT_S3,
    LOCAL_INDEX, ON_DEMAND, OUTPUT_S3, REPLICA, REPLICA_AUTO_SCALING, REPLICA_SETTINGS,
    REPLICA_UPDATE, S3_BUCKET, S3_BUCKET_OWNER, S3_BUCKET_SOURCE, S3_SSE_ALGORITHM, SSE,
    TABLE_CREATION, THROUGHPUT, UNITS, UPDATE_KINESIS_STREAMING_CONFIGURATION, VECTOR_INDEX,
};
use super::{Kind, Rule, optional, required};
use crate::operations::name::Operation;

/// The members in the request of an operation.
pub(super) fn of(operation: Operation) -> &'static [Rule] {
    match operation {
        Operation::CancelBulkOperation | Operation::DescribeBulkOperation => BULK_OPERATION,
        Operation::CreateBackup => CREATE_BACKUP,
        Operation::CreateGlobalTable => CREATE_GLOBAL_TABLE,
        Operation::DeleteBackup | Operation::DescribeBackup => BACKUP,
        Operation::DescribeExport => EXPORT,
        Operation::DescribeGlobalTable | Operation::DescribeGlobalTableSettings => GLOBAL_TABLE,
        Operation::DescribeImport => IMPORT,
        Operation::DescribeKinesisStreamingDestination
        | Operation::DescribeTableReplicaAutoScaling => TABLE,
        Operation::DisableKinesisStreamingDestination
        | Operation::EnableKinesisStreamingDestination => KINESIS_DESTINATION,
        Operation::ExportTableToPointInTime => EXPORT_TABLE,
        Operation::ImportTable => IMPORT_TABLE,
        Operation::ListBackups => LIST_BACKUPS,
        Operation::ListBulkOperations => LIST_BULK_OPERATIONS,
        Operation::ListExports => LIST_EXPORTS,
        Operation::ListGlobalTables => LIST_GLOBAL_TABLES,
        Operation::ListImports => LIST_IMPORTS,
        Operation::RestoreTableFromBackup => RESTORE_FROM_BACKUP,
        Operation::RestoreTableToPointInTime => RESTORE_TO_POINT_IN_TIME,

        Operation::StartBulkPutItems => START_BULK_PUT_ITEMS,
        Operation::UpdateGlobalTable => UPDATE_GLOBAL_TABLE,
        Operation::UpdateGlobalTableSettings => UPDATE_GLOBAL_TABLE_SETTINGS,
        Operation::UpdateKinesisStreamingDestination => UPDATE_KINESIS_DESTINATION,
        Operation::UpdateTableReplicaAutoScaling => UPDATE_TABLE_REPLICA_AUTO_SCALING,
        // The requests of the other operations are not checked by rules.
        _ => &[],
    }
}

/// The ARN of a table, where a name is not enough. The service has an error of its own for other text.
const TABLE_ARN: Kind = Text(1, 1_024);

const BULK_OPERATION: &[Rule] = &[required("BulkOperationArn", ARN)];

const CREATE_BACKUP: &[Rule] = &[required("TableName", Table), required("BackupName", Name)];

const CREATE_GLOBAL_TABLE: &[Rule] = &[
    required("ReplicationGroup", Many(0, usize::MAX, &REPLICA)),
    required("GlobalTableName", Name),
];

// The service has an error of its own for text that is not the ARN of a backup, an export or an import.
const BACKUP: &[Rule] = &[required("BackupArn", ANY_TEXT)];

const EXPORT: &[Rule] = &[required("ExportArn", ANY_TEXT)];

const GLOBAL_TABLE: &[Rule] = &[required("GlobalTableName", Name)];

const IMPORT: &[Rule] = &[required("ImportArn", ANY_TEXT)];

const TABLE: &[Rule] = &[required("TableName", Table)];

const KINESIS_DESTINATION: &[Rule] = &[
    required("TableName", Table),
    optional("EnableKinesisStreamingConfiguration", One(&ENABLE_KINESIS_STREAMING_CONFIGURATION)),
    required("StreamArn", ARN),
];

const LIST_BACKUPS: &[Rule] = &[
    optional("TableName", Table),
    optional("Limit", Integer(1, 100)),
    optional("ExclusiveStartBackupArn", ARN),
    optional("TimeRangeUpperBound", Fraction),
    optional("TimeRangeLowerBound", Fraction),
    optional("BackupType", Word("[ALL, AWS_BACKUP, USER, SYSTEM]")),
];

const LIST_BULK_OPERATIONS: &[Rule] =
    &[optional("NextToken", Formed(1, 1_024, &HEX_BLOCKS)), optional("MaxResults", Integer(1, 25))];

const LIST_EXPORTS: &[Rule] = &[
    optional("TableArn", Table),
    optional("NextToken", ANY_TEXT),
    optional("MaxResults", Integer(1, 25)),
];

const LIST_GLOBAL_TABLES: &[Rule] = &[
    optional("Limit", Integer(1, i64::MAX)),
    optional("ExclusiveStartGlobalTableName", Name),
    optional("RegionName", ANY_TEXT),
];

const LIST_IMPORTS: &[Rule] = &[
    optional("TableArn", Table),
    optional("NextToken", Formed(112, 1_024, &HEX_BLOCKS)),
    optional("PageSize", Integer(1, 25)),
];

const UPDATE_GLOBAL_TABLE: &[Rule] = &[
    required("ReplicaUpdates", Many(0, usize::MAX, &REPLICA_UPDATE)),
    required("GlobalTableName", Name),
];

const UPDATE_KINESIS_DESTINATION: &[Rule] = &[
    required("TableName", Table),
    optional("UpdateKinesisStreamingConfiguration", One(&UPDATE_KINESIS_STREAMING_CONFIGURATION)),
    required("StreamArn", ARN),
];

const RESTORE_FROM_BACKUP: &[Rule] = &[
    optional("ProvisionedThroughputOverride", One(&THROUGHPUT)),
    optional("LocalSecondaryIndexOverride", Many(0, usize::MAX, &LOCAL_INDEX)),
    optional("GlobalSecondaryIndexOverride", Many(0, usize::MAX, &GLOBAL_INDEX)),
    optional("SSESpecificationOverride", One(&SSE)),
    optional("BillingModeOverride", BILLING_MODE),
    optional("OnDemandThroughputOverride", One(&ON_DEMAND)),
    required("BackupArn", ANY_TEXT),
    optional("VectorIndexOverride", Many(0, usize::MAX, &VECTOR_INDEX)),
    required("TargetTableName", Name),
];

const RESTORE_TO_POINT_IN_TIME: &[Rule] = &[
    optional("RestoreDateTime", Fraction),
    optional("ProvisionedThroughputOverride", One(&THROUGHPUT)),
    optional("LocalSecondaryIndexOverride", Many(0, usize::MAX, &LOCAL_INDEX)),
    optional("UseLatestRestorableTime", Flag),
    optional("GlobalSecondaryIndexOverride", Many(0, usize::MAX, &GLOBAL_INDEX)),
    optional("SSESpecificationOverride", One(&SSE)),
    optional("BillingModeOverride", BILLING_MODE),
    optional("OnDemandThroughputOverride", One(&ON_DEMAND)),
    optional("VectorIndexOverride", Many(0, usize::MAX, &VECTOR_INDEX)),
    required("TargetTableName", Name),
    optional("SourceTableArn", TABLE_ARN),
    optional("SourceTableName", Name),
];

const EXPORT_TABLE: &[Rule] = &[
    optional("S3SseAlgorithm", S3_SSE_ALGORITHM),
    optional("IncrementalExportSpecification", One(&INCREMENTAL_EXPORT)),
    required("S3Bucket", S3_BUCKET),
    optional("FilterSpecification", One(&FILTER)),
    optional("S3BucketOwner", S3_BUCKET_OWNER),
    optional("ExportTime", Fraction),
    required("TableArn", TABLE_ARN),
    optional("ExportType", Word("[FULL_EXPORT, INCREMENTAL_EXPORT]")),
    optional("S3SseKmsKeyId", Text(1, 2_048)),
    optional("S3Prefix", Text(0, 1_024)),
    optional("ClientToken", CLIENT_TOKEN),
    optional("ExportFormat", Word("[ION, DYNAMODB_JSON]")),
];

const IMPORT_TABLE: &[Rule] = &[
    optional("InputCompressionType", COMPRESSION),
    required("S3BucketSource", One(&S3_BUCKET_SOURCE)),
    optional("InputFormatOptions", One(&INPUT_FORMAT_OPTIONS)),
    required("InputFormat", Word("[CSV, ION, DYNAMODB_JSON]")),
    optional("ClientToken", CLIENT_TOKEN),
    required("TableCreationParameters", One(&TABLE_CREATION)),
];

const START_BULK_PUT_ITEMS: &[Rule] = &[
    required("TableName", Table),
    required("OutputS3Configuration", One(&OUTPUT_S3)),
    required("InputS3Configuration", One(&INPUT_S3)),
    optional("ClientToken", CLIENT_TOKEN),
    optional("PerformanceTier", Word("[ACCELERATED, STANDARD]")),
    optional("MaxWriteRequestUnits", Long(1_024, i64::MAX)),
];

const UPDATE_GLOBAL_TABLE_SETTINGS: &[Rule] = &[
    optional("GlobalTableProvisionedWriteCapacityUnits", UNITS),
    optional("ReplicaSettingsUpdate", Many(1, 50, &REPLICA_SETTINGS)),
    required("GlobalTableName", Name),
    optional(
        "GlobalTableGlobalSecondaryIndexSettingsUpdate",
        Many(1, 20, &GLOBAL_TABLE_INDEX_SETTINGS),
    ),
    optional("GlobalTableBillingMode", BILLING_MODE),
    optional("GlobalTableProvisionedWriteCapacityAutoScalingSettingsUpdate", One(&AUTO_SCALING)),
];

const UPDATE_TABLE_REPLICA_AUTO_SCALING: &[Rule] = &[
    required("TableName", Table),
    optional("ReplicaUpdates", Many(1, usize::MAX, &REPLICA_AUTO_SCALING)),
    optional("ProvisionedWriteCapacityAutoScalingUpdate", One(&AUTO_SCALING)),
    optional("GlobalSecondaryIndexUpdates", Many(1, usize::MAX, &INDEX_AUTO_SCALING)),
];
