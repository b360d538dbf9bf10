//! CancelBulkOperation: ends a bulk operation before it is done.

use serde::{Deserialize, Serialize};

use super::{BulkOperationStatus, DescribeBulkOperationRequest};
use crate::operations::bodies::answers;

/// A request to cancel a bulk operation.
pub type CancelBulkOperationRequest = DescribeBulkOperationRequest;

/// The answer to CancelBulkOperation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CancelBulkOperationResponse {
    /// ARN of the bulk operation.
    pub bulk_operation_arn: String,
    /// The state of the bulk operation: `CANCELLING`.
    pub bulk_operation_status: BulkOperationStatus,
}

answers!(CancelBulkOperationResponse);
