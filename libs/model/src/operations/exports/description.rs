//! The description of an export.

use serde::{Deserialize, Serialize};

use super::{
    ExportFormat, ExportPeriod, ExportTableToPointInTimeRequest, ExportType, FilterSpecification,
    IncrementalExportSpecification,
};
use crate::operations::s3::S3SseAlgorithm;

/// An export.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ExportDescription {
    /// ARN of the export.
    pub export_arn: String,
    /// The state of the export.
    pub export_status: ExportStatus,
    /// When the export was requested: seconds since 1970.
    pub start_time: f64,
    /// When the export ended: seconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub end_time: Option<f64>,
    /// The key of `manifest-summary.json`, once it is written.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub export_manifest: Option<String>,
    /// ARN of the table.
    pub table_arn: String,
    /// The UUID of the table.
    pub table_id: String,
    /// The moment that a full export has: seconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub export_time: Option<f64>,
    /// The token from the request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_token: Option<String>,
    /// The bucket with the files.
    pub s3_bucket: String,
    /// The account that the bucket belongs to, if the request has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3_bucket_owner: Option<String>,
    /// The folder from the request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3_prefix: Option<String>,
    /// How the files are encrypted, if the request has it. The service says `AES256` otherwise, as all its buckets do so.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3_sse_algorithm: Option<S3SseAlgorithm>,
    /// The key for that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3_sse_kms_key_id: Option<String>,
    /// Why the export failed, in one word.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure_code: Option<String>,
    /// Why the export failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure_message: Option<String>,
    /// The format of the files.
    pub export_format: ExportFormat,
    /// The size of the exported data, once the export has ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub billed_size_bytes: Option<u64>,
    /// Number of exported items, once the export has ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub item_count: Option<u64>,
    /// The type from the request, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub export_type: Option<ExportType>,
    /// The changes that an incremental export has, with both times.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub incremental_export_specification: Option<IncrementalExportSpecification>,
    /// The filter from the request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub filter_specification: Option<FilterSpecification>,
}

/// The state of an export.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum ExportStatus {
    /// The files are being written.
    InProgress,
    /// All files are written.
    Completed,
    /// The export failed.
    Failed,
}

impl ExportDescription {
    /// An export that begins now.
    pub fn begin(
        request: &ExportTableToPointInTimeRequest,
        period: ExportPeriod,
        export_arn: String,
        table_id: String,
        start_time: f64,
    ) -> ExportDescription {
        let (export_time, changes) = match period {
            ExportPeriod::At(time) => (Some(time), None),
            ExportPeriod::Changes { from, to, view } => {
                let changes = IncrementalExportSpecification {
                    export_from_time: Some(from),
                    export_to_time: Some(to),
                    export_view_type: Some(view),
                };
                (None, Some(changes))
            }
        };
        let request = request.clone();
        ExportDescription {
            export_arn,
            export_status: ExportStatus::InProgress,
            start_time,
            end_time: None,
            export_manifest: None,
            table_arn: request.table_arn,
            table_id,
            export_time,
            client_token: request.client_token,
            s3_bucket: request.s3_bucket,
            s3_bucket_owner: request.s3_bucket_owner,
            s3_prefix: request.s3_prefix,
            s3_sse_algorithm: request.s3_sse_algorithm,
            s3_sse_kms_key_id: request.s3_sse_kms_key_id,
            failure_code: None,
            failure_message: None,
            export_format: request.export_format,
            billed_size_bytes: None,
            item_count: None,
            export_type: request.export_type,
            incremental_export_specification: changes,
            filter_specification: request.filter_specification,
        }
    }
}
