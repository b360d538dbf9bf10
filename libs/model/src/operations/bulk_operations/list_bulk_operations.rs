//! ListBulkOperations: answers all bulk operations, the newest first.

use serde::{Deserialize, Serialize};

use super::{BulkOperationDescription, BulkOperationStatus};
use crate::error::ApiError;
use crate::operations::bodies::{answers, requests};
use crate::operations::job_arn::BulkOperationArn;
use crate::operations::member_rules::Given;
use crate::operations::name::Operation;
use crate::operations::next_token;

/// Bulk operations on one page, unless the request has a number.
const PAGE_LENGTH: usize = 10;

/// A request for a list of bulk operations.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct ListBulkOperationsRequest {
    /// The most bulk operations in the answer: 1 to 25; absent means 10.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_results: Option<usize>,
    /// The place where the page begins.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_token: Option<String>,
}

/// A bulk operation in a list.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct BulkOperationSummary {
    /// ARN of the bulk operation.
    pub bulk_operation_arn: String,
    /// The state of the bulk operation.
    pub bulk_operation_status: BulkOperationStatus,
    /// When the operation was requested: seconds since 1970.
    pub start_time: f64,
    /// When the operation ended: seconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub end_time: Option<f64>,
}

/// One page of bulk operations.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ListBulkOperationsResponse {
    /// The bulk operations.
    pub bulk_operations_summary_list: Vec<BulkOperationSummary>,
    /// The place where the next page begins; absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_token: Option<String>,
}

requests!(ListBulkOperationsRequest);
answers!(ListBulkOperationsResponse);

impl From<&BulkOperationDescription> for BulkOperationSummary {
    fn from(operation: &BulkOperationDescription) -> BulkOperationSummary {
        BulkOperationSummary {
            bulk_operation_arn: operation.bulk_operation_arn.clone(),
            bulk_operation_status: operation.bulk_operation_status,
            start_time: operation.start_time,
            end_time: operation.end_time,
        }
    }
}

impl ListBulkOperationsRequest {
    /// Reads a request and checks it whole.
    ///
    /// # Errors
    /// A SerializationException or ValidationException in the service's words.
    pub fn parse(body: &[u8]) -> Result<ListBulkOperationsRequest, ApiError> {
        let given = Given::parse(Operation::ListBulkOperations, body)?;
        let request = ListBulkOperationsRequest {
            max_results: given.count("MaxResults"),
            next_token: given.owned("NextToken"),
        };
        request.after().map(|_| request)
    }

    /// Picks the page that the request asks for out of all bulk operations.
    ///
    /// # Errors
    /// A ValidationException for a token that is not of this list. [`ListBulkOperationsRequest::parse`] refuses it, too.
    pub fn page(
        &self,
        operations: impl IntoIterator<Item = BulkOperationSummary>,
    ) -> Result<ListBulkOperationsResponse, ApiError> {
        let (bulk_operations_summary_list, next_token) = next_token::page(
            operations.into_iter(),
            self.after()?.as_deref(),
            self.max_results.unwrap_or(PAGE_LENGTH),
            |operation| &operation.bulk_operation_arn,
            str::to_owned,
        );
        Ok(ListBulkOperationsResponse { bulk_operations_summary_list, next_token })
    }

    /// The bulk operation after which the page begins.
    fn after(&self) -> Result<Option<String>, ApiError> {
        let is_operation = |arn: &str| BulkOperationArn::parse(arn).is_some();
        self.next_token.as_deref().map(|token| next_token::check(token, is_operation)).transpose()
    }
}
