//! Places in an object store, as requests give them.

use serde::{Deserialize, Serialize};

use crate::error::ApiError;
use crate::operations::job_errors::invalid_request;
use crate::operations::member_rules::Given;

/// The files that an import reads.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct S3BucketSource {
    /// The bucket.
    pub s3_bucket: String,
    /// The account that the bucket belongs to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3_bucket_owner: Option<String>,
    /// The beginning of the files' keys, or the whole key of one file. Absent for all files of the bucket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3_key_prefix: Option<String>,
}

/// How a store encrypts files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum S3SseAlgorithm {
    /// With a key of the store.
    Aes256,
    /// With a key of KMS.
    Kms,
}

/// How the files of an import are compressed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum InputCompressionType {
    /// Not at all.
    #[default]
    None,
    /// Gzip.
    Gzip,
    /// Zstandard.
    Zstd,
}

impl S3BucketSource {
    pub(super) fn of(given: &Given) -> S3BucketSource {
        S3BucketSource {
            s3_bucket: given.required_text("S3Bucket"),
            s3_bucket_owner: given.owned("S3BucketOwner"),
            s3_key_prefix: given.owned("S3KeyPrefix"),
        }
    }
}

/// Refuses a key of KMS for files that are not encrypted with one.
pub(super) fn check_kms_key(
    algorithm: Option<S3SseAlgorithm>,
    kms_key_id: Option<&str>,
) -> Result<(), ApiError> {
    if kms_key_id.is_some() && algorithm != Some(S3SseAlgorithm::Kms) {
        return Err(invalid_request("KMS Key Id is not supported for this encryption type"));
    }
    Ok(())
}
