//! DescribeBulkOperation: answers the state of a bulk operation.

use serde::Serialize;

use super::StartBulkPutItemsResponse;
use crate::error::ApiError;
use crate::operations::bodies::requests;
use crate::operations::member_rules::Given;
use crate::operations::name::Operation;

/// A request for the description of a bulk operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeBulkOperationRequest {
    /// ARN of the bulk operation: see [`crate::operations::BulkOperationArn`]. Any other text of that length is one that
    /// does not exist: [`ApiError::not_found`].
    pub bulk_operation_arn: String,
}

/// The answer to DescribeBulkOperation.
pub type DescribeBulkOperationResponse = StartBulkPutItemsResponse;

requests!(DescribeBulkOperationRequest);

impl DescribeBulkOperationRequest {
    /// Reads a request and checks it whole.
    ///
    /// # Errors
    /// A SerializationException or ValidationException in the service's words.
    pub fn parse(body: &[u8]) -> Result<DescribeBulkOperationRequest, ApiError> {
        let given = Given::parse(Operation::DescribeBulkOperation, body)?;
        let bulk_operation_arn = given.required_text("BulkOperationArn");
        Ok(DescribeBulkOperationRequest { bulk_operation_arn })
    }
}
