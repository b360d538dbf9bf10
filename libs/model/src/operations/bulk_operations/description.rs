//! The description of a bulk operation.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{
    InputS3Configuration, OutputS3Configuration, PerformanceTier, StartBulkPutItemsRequest,
};

/// A bulk operation.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct BulkOperationDescription {
    /// ARN of the bulk operation.
    pub bulk_operation_arn: String,
    /// The state of the bulk operation.
    pub bulk_operation_status: BulkOperationStatus,
    /// The table.
    pub table_details: Vec<BulkOperationTableDetail>,
    /// The token from the request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_token: Option<String>,
    /// The files that are read.
    pub input_s3_configuration: InputS3Configuration,
    /// Where items that were not written are reported.
    pub output_s3_configuration: OutputS3Configuration,
    /// When the operation was requested: seconds since 1970.
    pub start_time: f64,
    /// When the operation ended: seconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub end_time: Option<f64>,
    /// Number of items that were read, written or not.
    pub processed_item_count: u64,
    /// Bytes of the files that were read.
    pub processed_input_bytes: u64,
    /// Bytes of all files, once they have been counted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub total_input_bytes: Option<u64>,
    /// What the operation wrote.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub bulk_operation_usage: Vec<BulkOperationUsage>,
    /// Number of items that were no items, or that the table cannot have. False conditions do not count.
    pub failed_item_count: u64,
    /// Why the operation failed or was cancelled, in one word.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure_code: Option<String>,
    /// Why the operation failed or was cancelled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure_message: Option<String>,
    /// The most write units a second, if the request has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_write_request_units: Option<i64>,
    /// How fast the service shall be.
    #[serde(default)]
    pub performance_tier: PerformanceTier,
}

/// The state of a bulk operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum BulkOperationStatus {
    /// Files are being read.
    InProgress,
    /// All items were put, except for those whose condition was false.
    Completed,
    /// The operation has ended, and some items were not put.
    CompletedWithErrors,
    /// The operation is being cancelled.
    Cancelling,
    /// The operation was cancelled. What it wrote stays.
    Cancelled,
    /// The operation failed. What it wrote stays.
    Failed,
}

/// The table of a bulk operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct BulkOperationTableDetail {
    /// Name or ARN of the table, as the request has it.
    pub table_name: String,
    /// The UUID of the table.
    pub table_id: String,
}

/// What a bulk operation wrote.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct BulkOperationUsage {
    /// Name or ARN of the table, as the request has it.
    pub table_name: String,
    /// Bytes in the table and in its indexes.
    pub bulk_put_bytes: u64,
    /// Bytes in the table alone.
    pub table: BulkOperationBytes,
    /// Bytes in each local index, by its name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub local_secondary_indexes: BTreeMap<String, BulkOperationBytes>,
    /// Bytes in each global index, by its name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub global_secondary_indexes: BTreeMap<String, BulkOperationBytes>,
    /// Bytes in each vector index, by its name. They are not part of `bulk_put_bytes`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub vector_indexes: BTreeMap<String, BulkOperationVectorBytes>,
}

/// Bytes that a bulk operation wrote to a vector index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct BulkOperationVectorBytes {
    /// The bytes.
    pub bulk_put_vector_bytes: u64,
}

/// Bytes that a bulk operation wrote.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct BulkOperationBytes {
    /// The bytes.
    pub bulk_put_bytes: u64,
}

impl BulkOperationStatus {
    /// Whether the operation has ended.
    pub fn is_final(self) -> bool {
        !matches!(self, BulkOperationStatus::InProgress | BulkOperationStatus::Cancelling)
    }
}

impl BulkOperationDescription {
    /// A bulk operation that begins now.
    pub fn begin(
        request: &StartBulkPutItemsRequest,
        bulk_operation_arn: String,
        table_id: String,
        start_time: f64,
    ) -> BulkOperationDescription {
        let request = request.clone();
        BulkOperationDescription {
            bulk_operation_arn,
            bulk_operation_status: BulkOperationStatus::InProgress,
            table_details: vec![BulkOperationTableDetail {
                table_name: request.table_name,
                table_id,
            }],
            client_token: request.client_token,
            input_s3_configuration: request.input_s3_configuration,
            output_s3_configuration: request.output_s3_configuration,
            start_time,
            end_time: None,
            processed_item_count: 0,
            processed_input_bytes: 0,
            total_input_bytes: None,
            bulk_operation_usage: Vec::new(),
            failed_item_count: 0,
            failure_code: None,
            failure_message: None,
            max_write_request_units: request.max_write_request_units,
            performance_tier: request.performance_tier,
        }
    }
}
