//! StartBulkPutItems: begins to put the items of files into a table that exists.

use serde::{Deserialize, Serialize};

use super::BulkOperationDescription;
use crate::error::ApiError;
use crate::operations::bodies::{answers, requests};
use crate::operations::imports::InputFormat;
use crate::operations::member_rules::Given;
use crate::operations::name::Operation;
use crate::operations::s3::{InputCompressionType, S3SseAlgorithm, check_kms_key};

/// A request to put the items of files into a table. Its members are compared when a `client_token` returns.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct StartBulkPutItemsRequest {
    /// Name or ARN of the table.
    pub table_name: String,
    /// Makes the request repeatable for 8 hours.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_token: Option<String>,
    /// The files to read.
    pub input_s3_configuration: InputS3Configuration,
    /// Where to report items that were not written.
    pub output_s3_configuration: OutputS3Configuration,
    /// The most write units a second: at least 1,024. Absent for no limit but the table's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_write_request_units: Option<i64>,
    /// How fast the service shall be.
    #[serde(default)]
    pub performance_tier: PerformanceTier,
}

/// The files that a bulk put reads.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct InputS3Configuration {
    /// The account that the bucket belongs to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3_bucket_owner: Option<String>,
    /// The bucket.
    pub s3_bucket: String,
    /// The beginning of the files' keys. Absent for all files of the bucket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3_key_prefix: Option<String>,
    /// The format of the files, which is never CSV.
    pub input_format: InputFormat,
    /// How the files are compressed.
    #[serde(default)]
    pub input_compression_type: InputCompressionType,
}

/// Where a bulk put reports items that were not written.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct OutputS3Configuration {
    /// The account that the bucket belongs to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3_bucket_owner: Option<String>,
    /// The bucket. Only a request without `output_type`s has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3_bucket: Option<String>,
    /// The beginning of the reports' keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3_key_prefix: Option<String>,
    /// How the store shall encrypt the reports.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3_sse_algorithm: Option<S3SseAlgorithm>,
    /// The key for that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3_sse_kms_key_id: Option<String>,
    /// What is reported.
    pub output_type: Vec<BulkOutputType>,
}

/// What a bulk put reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum BulkOutputType {
    /// Text that is no item, and items that the table cannot have.
    Error,
    /// Items whose condition was false.
    ConditionCheckFailure,
}

/// How fast the service shall be. It makes no difference here.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum PerformanceTier {
    /// The default.
    #[default]
    Standard,
    /// Faster.
    Accelerated,
}

/// The answer to StartBulkPutItems.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct StartBulkPutItemsResponse {
    /// The new bulk operation.
    pub bulk_operation_description: BulkOperationDescription,
}

requests!(StartBulkPutItemsRequest);
answers!(StartBulkPutItemsResponse);

impl StartBulkPutItemsRequest {
    /// Reads a request and checks it whole.
    ///
    /// # Errors
    /// A SerializationException or ValidationException.
    pub fn parse(body: &[u8]) -> Result<StartBulkPutItemsRequest, ApiError> {
        let given = Given::parse(Operation::StartBulkPutItems, body)?;
        let input = given.structure("InputS3Configuration").and_then(InputS3Configuration::of);
        let output = given.structure("OutputS3Configuration").map(OutputS3Configuration::of);
        let (Some(input), Some(output)) = (input, output) else {
            return Err(ApiError::internal("a request without its required members passed"));
        };
        if output.s3_bucket.is_none() && !output.output_type.is_empty() {
            // The service's documentation requires it, and its model does not. Its words are not known.
            return Err(ApiError::invalid_parameter(
                "S3Bucket must be specified in OutputS3Configuration",
            ));
        }
        check_kms_key(output.s3_sse_algorithm, output.s3_sse_kms_key_id.as_deref())?;
        Ok(StartBulkPutItemsRequest {
            table_name: given.required_text("TableName"),
            client_token: given.owned("ClientToken"),
            input_s3_configuration: input,
            output_s3_configuration: output,
            max_write_request_units: given.whole("MaxWriteRequestUnits"),
            performance_tier: given.word("PerformanceTier").unwrap_or_default(),
        })
    }
}

impl InputS3Configuration {
    fn of(given: &Given) -> Option<InputS3Configuration> {
        Some(InputS3Configuration {
            s3_bucket_owner: given.owned("S3BucketOwner"),
            s3_bucket: given.owned("S3Bucket")?,
            s3_key_prefix: given.owned("S3KeyPrefix"),
            input_format: given.word("InputFormat")?,
            input_compression_type: given.word("InputCompressionType").unwrap_or_default(),
        })
    }
}

impl OutputS3Configuration {
    fn of(given: &Given) -> OutputS3Configuration {
        OutputS3Configuration {
            s3_bucket_owner: given.owned("S3BucketOwner"),
            s3_bucket: given.owned("S3Bucket"),
            s3_key_prefix: given.owned("S3KeyPrefix"),
            s3_sse_algorithm: given.word("S3SseAlgorithm"),
            s3_sse_kms_key_id: given.owned("S3SseKmsKeyId"),
            output_type: given.words("OutputType"),
        }
    }
}
