//! ExportTableToPointInTime: begins to write a table, or its changes, to files.

use serde::{Deserialize, Serialize};

use super::{ExportDescription, FilterSpecification};
use crate::error::ApiError;
use crate::operations::bodies::{answers, requests};
use crate::operations::continuous_backups::PointInTimeRecovery;
use crate::operations::job_errors::{
    invalid_export_time, invalid_request, recovery_begins, recovery_is_off, shown_time,
};
use crate::operations::member_rules::Given;
use crate::operations::name::Operation;
use crate::operations::resource_arn::TableArn;
use crate::operations::s3::{S3SseAlgorithm, check_kms_key};

/// The shortest period of an incremental export, in seconds.
const PERIOD_MIN: f64 = 15.0 * 60.0;
/// The longest period of an incremental export, in seconds.
const PERIOD_MAX: f64 = 24.0 * 60.0 * 60.0;

/// A request to export a table. Its members are compared when a `client_token` returns.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ExportTableToPointInTimeRequest {
    /// ARN of the table.
    pub table_arn: String,
    /// Which moment a full export has: seconds since 1970; absent for now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub export_time: Option<f64>,
    /// Makes the request repeatable for 8 hours.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_token: Option<String>,
    /// The bucket for the files.
    pub s3_bucket: String,
    /// The account that the bucket belongs to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3_bucket_owner: Option<String>,
    /// The folder for the files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3_prefix: Option<String>,
    /// How the store shall encrypt the files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3_sse_algorithm: Option<S3SseAlgorithm>,
    /// The key for that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3_sse_kms_key_id: Option<String>,
    /// The format of the files.
    #[serde(default)]
    pub export_format: ExportFormat,
    /// Whether the export has all items or only changes; absent for all items.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub export_type: Option<ExportType>,
    /// Which changes an incremental export has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub incremental_export_specification: Option<IncrementalExportSpecification>,
    /// Which items the export has, and which of their attributes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub filter_specification: Option<FilterSpecification>,
}

/// The format of exported files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum ExportFormat {
    /// Lines of JSON, with items as in the API.
    #[default]
    DynamodbJson,
    /// Lines of Ion text.
    Ion,
}

/// Whether an export has all items.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum ExportType {
    /// All items, as they were at one moment.
    FullExport,
    /// The items that changed within a period.
    IncrementalExport,
}

/// What an incremental export has of each changed item.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum ExportViewType {
    /// The item at the end of the period.
    NewImage,
    /// The item at the beginning and at the end of the period.
    #[default]
    NewAndOldImages,
}

/// Which changes an incremental export has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct IncrementalExportSpecification {
    /// The beginning of the period, which it includes: seconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub export_from_time: Option<f64>,
    /// The end of the period, which it excludes: seconds since 1970; absent for now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub export_to_time: Option<f64>,
    /// What the export has of each changed item.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub export_view_type: Option<ExportViewType>,
}

/// The moment or the period that is exported. All times are in seconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum ExportPeriod {
    /// All items as they were at this time.
    At(f64),
    /// The items that changed.
    Changes {
        /// The first time of the period.
        from: f64,
        /// The first time after the period.
        to: f64,
        /// What the export has of each changed item.
        view: ExportViewType,
    },
}

/// The answer to ExportTableToPointInTime.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ExportTableToPointInTimeResponse {
    /// The new export.
    pub export_description: ExportDescription,
}

requests!(ExportTableToPointInTimeRequest);
answers!(ExportTableToPointInTimeResponse);

impl ExportTableToPointInTimeRequest {
    /// Reads a request and checks it whole.
    ///
    /// # Errors
    /// A SerializationException or ValidationException in the service's words.
    pub fn parse(body: &[u8]) -> Result<ExportTableToPointInTimeRequest, ApiError> {
        let given = Given::parse(Operation::ExportTableToPointInTime, body)?;
        let changes = given.structure("IncrementalExportSpecification");
        let request = ExportTableToPointInTimeRequest {
            table_arn: given.required_text("TableArn"),
            export_time: given.fraction("ExportTime"),
            client_token: given.owned("ClientToken"),
            s3_bucket: given.required_text("S3Bucket"),
            s3_bucket_owner: given.owned("S3BucketOwner"),
            s3_prefix: given.owned("S3Prefix"),
            s3_sse_algorithm: given.word("S3SseAlgorithm"),
            s3_sse_kms_key_id: given.owned("S3SseKmsKeyId"),
            export_format: given.word("ExportFormat").unwrap_or_default(),
            export_type: given.word("ExportType"),
            incremental_export_specification: changes.map(|given| IncrementalExportSpecification {
                export_from_time: given.fraction("ExportFromTime"),
                export_to_time: given.fraction("ExportToTime"),
                export_view_type: given.word("ExportViewType"),
            }),
            filter_specification: None,
        };
        request.check_table_arn()?;
        request.check_type()?;
        check_kms_key(request.s3_sse_algorithm, request.s3_sse_kms_key_id.as_deref())?;
        let filter_specification = FilterSpecification::read(body)?;
        Ok(ExportTableToPointInTimeRequest { filter_specification, ..request })
    }

    fn check_table_arn(&self) -> Result<(), ApiError> {
        match TableArn::parse(&self.table_arn) {
            Some(_) => Ok(()),
            // Such as the ARN of an index.
            None if self.table_arn.starts_with("arn:") => {
                Err(invalid_request("Table ARN is invalid."))
            }
            None => Err(ApiError::invalid_parameter("tableArn is not a valid ARN")),
        }
    }

    /// Checks `ExportType` and `IncrementalExportSpecification` against each other.
    fn check_type(&self) -> Result<(), ApiError> {
        let refused = match (self.export_type, self.incremental_export_specification) {
            (None, Some(_)) => {
                "Export Type expected to be Incremental Export when incremental export \
                 specification is provided"
            }
            (Some(ExportType::FullExport), Some(_)) => {
                "When Export Type is Full Export , Incremental Export Specification should not be \
                 provided"
            }
            (Some(ExportType::IncrementalExport), None) => {
                "Incremental Export Specification expected when export type is set as Incremental \
                 Export"
            }
            (_, Some(IncrementalExportSpecification { export_from_time: None, .. })) => {
                "ExportFromTime must be provided in IncrementalExportSpecification"
            }
            _ => return Ok(()),
        };
        Err(invalid_request(refused))
    }

    /// Decides what is exported, after the table was found: `recovery` is the period that DescribeContinuousBackups
    /// shows of it, `created` the time at which it was made. All times are in seconds since 1970.
    ///
    /// # Errors
    /// PointInTimeRecoveryUnavailableException, InvalidExportTimeException.
    pub fn period(
        &self,
        created: f64,
        recovery: Option<PointInTimeRecovery>,
        now: f64,
    ) -> Result<ExportPeriod, ApiError> {
        let table_name = crate::table::table_name_of(&self.table_arn);
        let changes = self.incremental_export_specification.unwrap_or_default();
        let from = changes.export_from_time;
        let to = changes.export_to_time.unwrap_or(now);
        // The service makes these checks even if recovery is off.
        if let Some(from) = from {
            check_period(from, to, created, now)?;
        }
        let recovery = recovery.ok_or_else(|| recovery_is_off(table_name))?;
        let earliest = recovery.earliest.ok_or_else(|| recovery_begins(table_name))?;
        match (from, self.export_time) {
            (Some(from), _) if from < earliest => Err(invalid_export_time(NOT_AVAILABLE)),
            (Some(from), _) => {
                let view = changes.export_view_type.unwrap_or_default();
                Ok(ExportPeriod::Changes { from, to, view })
            }
            (None, None) => Ok(ExportPeriod::At(now)),
            (None, Some(time)) if time < earliest || time > now => {
                Err(invalid_export_time("Export Time is invalid"))
            }
            (None, Some(time)) => Ok(ExportPeriod::At(time)),
        }
    }
}

const NOT_AVAILABLE: &str = "Point in Time Recovery is not available for specified export time";

fn check_period(from: f64, to: f64, created: f64, now: f64) -> Result<(), ApiError> {
    let refused = if from < created {
        let from = shown_time(from);
        format!(
            "Incremental export period from time cannot be less than the table creation time : {from}"
        )
    } else if to > now {
        let to = shown_time(to);
        format!("Incremental export period to time cannot be greater than the current time : {to}")
    } else if to - from < PERIOD_MIN {
        "Difference between export period from time and export period to time is less than 15 \
         minutes"
            .to_owned()
    } else if to - from > PERIOD_MAX {
        // The service's words are not known.
        "Difference between export period from time and export period to time is greater than 24 \
         hours"
            .to_owned()
    } else {
        return Ok(());
    };
    Err(invalid_export_time(refused))
}
