//! DescribeImport: answers the state of an import.

use serde::Serialize;

use super::ImportTableResponse;
use crate::error::ApiError;
use crate::operations::bodies::requests;
use crate::operations::job_arn::TableJob;
use crate::operations::member_rules::Given;
use crate::operations::name::Operation;

/// A request for the description of an import.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeImportRequest {
    /// ARN of the import: see [`TableJob::Import`].
    pub import_arn: String,
}

/// The answer to DescribeImport.
pub type DescribeImportResponse = ImportTableResponse;

requests!(DescribeImportRequest);

impl DescribeImportRequest {
    /// Reads a request and checks it whole.
    ///
    /// # Errors
    /// A SerializationException or ValidationException in the service's words.
    pub fn parse(body: &[u8]) -> Result<DescribeImportRequest, ApiError> {
        let given = Given::parse(Operation::DescribeImport, body)?;
        let import_arn = TableJob::Import.check(given.required_text("ImportArn"))?;
        Ok(DescribeImportRequest { import_arn })
    }
}
