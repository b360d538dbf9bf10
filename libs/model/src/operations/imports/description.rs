//! The description of an import.

use serde::{Deserialize, Serialize};

use super::{ImportTableRequest, InputFormat, InputFormatOptions};
use crate::operations::s3::{InputCompressionType, S3BucketSource};
use crate::table::VectorIndex;
use crate::table::{
    AttributeDefinition, BillingMode, KeySchemaElement, NewGlobalSecondaryIndex,
    OnDemandThroughput, ProvisionedThroughput, SseSpecification, TableSettings,
};

/// `FailureCode` and `FailureMessage` of an import that left out items. All others are in the table.
pub const IMPORT_FAILED_ITEMS: (&str, &str) = (
    "ItemValidationError",
    "Some of the items failed validation checks and were not imported. Please check CloudWatch error logs for \
     more details.",
);

/// `FailureCode` of an import whose table was made by another import or request in the meantime.
pub const IMPORT_FAILED_TABLE: &str = "TableAlreadyExists";

/// An import.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ImportTableDescription {
    /// ARN of the import.
    pub import_arn: String,
    /// The state of the import.
    pub import_status: ImportStatus,
    /// ARN of the new table, which may not exist yet.
    pub table_arn: String,
    /// The UUID of the new table.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub table_id: Option<String>,
    /// The token from the request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_token: Option<String>,
    /// The files.
    pub s3_bucket_source: S3BucketSource,
    /// Number of items that were left out.
    pub error_count: u64,
    /// Where the items that were left out are listed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cloud_watch_log_group_arn: Option<String>,
    /// The format of the files.
    pub input_format: InputFormat,
    /// How the files are written, if the request has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub input_format_options: Option<InputFormatOptions>,
    /// How the files are compressed.
    pub input_compression_type: InputCompressionType,
    /// The settings of the new table.
    pub table_creation_parameters: TableCreationParameters,
    /// When the import was requested: seconds since 1970.
    pub start_time: f64,
    /// When the import ended: seconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub end_time: Option<f64>,
    /// Bytes of the files that were read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub processed_size_bytes: Option<u64>,
    /// Number of items that were read.
    #[serde(default)]
    pub processed_item_count: u64,
    /// Number of items that were written.
    pub imported_item_count: u64,
    /// Why the import failed, in one word: [`IMPORT_FAILED_ITEMS`], [`IMPORT_FAILED_TABLE`], or another.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure_code: Option<String>,
    /// Why the import failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure_message: Option<String>,
}

/// The state of an import.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum ImportStatus {
    /// Files are being read.
    InProgress,
    /// All items are in the table.
    Completed,
    /// The import is being cancelled.
    Cancelling,
    /// The import was cancelled.
    Cancelled,
    /// Some items are not in the table, or there is no table.
    Failed,
}

/// The settings of the new table, as the request has them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct TableCreationParameters {
    /// The name of the table.
    pub table_name: String,
    /// The types of the key attributes.
    pub attribute_definitions: Vec<AttributeDefinition>,
    /// The primary key.
    pub key_schema: Vec<KeySchemaElement>,
    /// Whether capacity is provisioned or on-demand.
    #[serde(default)]
    pub billing_mode: BillingMode,
    /// The provisioned units.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub provisioned_throughput: Option<ProvisionedThroughput>,
    /// Upper limits of an on-demand table.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_demand_throughput: Option<OnDemandThroughput>,
    /// Encryption under a key of KMS.
    #[serde(rename = "SSESpecification", default, skip_serializing_if = "Option::is_none")]
    pub sse_specification: Option<SseSpecification>,
    /// Global indexes. A table that is imported has no local ones.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub global_secondary_indexes: Vec<NewGlobalSecondaryIndex>,
    /// The vector indexes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub vector_indexes: Vec<VectorIndex>,
}

impl TableCreationParameters {
    pub(super) fn of(settings: &TableSettings) -> TableCreationParameters {
        let indexes = &settings.global_secondary_indexes;
        TableCreationParameters {
            table_name: settings.table_name.clone(),
            attribute_definitions: settings.attribute_definitions.clone(),
            key_schema: settings.key_schema.elements(),
            billing_mode: settings.billing_mode,
            provisioned_throughput: settings.provisioned_throughput,
            on_demand_throughput: settings.on_demand_throughput,
            sse_specification: settings.sse_specification.clone(),
            global_secondary_indexes: indexes.iter().map(NewGlobalSecondaryIndex::from).collect(),
            vector_indexes: settings.vector_indexes.clone(),
        }
    }
}

impl ImportTableDescription {
    /// An import that begins now.
    pub fn begin(
        request: &ImportTableRequest,
        import_arn: String,
        table_arn: String,
        table_id: String,
        start_time: f64,
    ) -> ImportTableDescription {
        ImportTableDescription {
            import_arn,
            import_status: ImportStatus::InProgress,
            table_arn,
            table_id: Some(table_id),
            client_token: request.client_token.clone(),
            s3_bucket_source: request.s3_bucket_source.clone(),
            error_count: 0,
            cloud_watch_log_group_arn: None,
            input_format: request.input_format,
            input_format_options: request.input_format_options(),
            input_compression_type: request.input_compression_type,
            table_creation_parameters: TableCreationParameters::of(&request.settings),
            start_time,
            end_time: None,
            processed_size_bytes: None,
            processed_item_count: 0,
            imported_item_count: 0,
            failure_code: None,
            failure_message: None,
        }
    }
}
