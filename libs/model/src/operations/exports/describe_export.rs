//! DescribeExport: answers the state of an export.

use serde::Serialize;

use super::ExportTableToPointInTimeResponse;
use crate::error::ApiError;
use crate::operations::bodies::requests;
use crate::operations::job_arn::TableJob;
use crate::operations::member_rules::Given;
use crate::operations::name::Operation;

/// A request for the description of an export.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeExportRequest {
    /// ARN of the export: see [`TableJob::Export`].
    pub export_arn: String,
}

/// The answer to DescribeExport.
pub type DescribeExportResponse = ExportTableToPointInTimeResponse;

requests!(DescribeExportRequest);

impl DescribeExportRequest {
    /// Reads a request and checks it whole.
    ///
    /// # Errors
    /// A SerializationException or ValidationException in the service's words.
    pub fn parse(body: &[u8]) -> Result<DescribeExportRequest, ApiError> {
        let given = Given::parse(Operation::DescribeExport, body)?;
        let export_arn = TableJob::Export.check(given.required_text("ExportArn"))?;
        Ok(DescribeExportRequest { export_arn })
    }
}
