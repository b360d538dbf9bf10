//! StartBulkPutItems, DescribeBulkOperation, ListBulkOperations, CancelBulkOperation: items of files, into a table that
//! exists.

mod cancel_bulk_operation;
mod describe_bulk_operation;
mod description;
mod list_bulk_operations;
mod start_bulk_put_items;

pub use cancel_bulk_operation::{CancelBulkOperationRequest, CancelBulkOperationResponse};
pub use describe_bulk_operation::{DescribeBulkOperationRequest, DescribeBulkOperationResponse};
pub use description::{
    BulkOperationBytes, BulkOperationDescription, BulkOperationStatus, BulkOperationTableDetail,
    BulkOperationUsage, BulkOperationVectorBytes,
};
pub use list_bulk_operations::{
    BulkOperationSummary, ListBulkOperationsRequest, ListBulkOperationsResponse,
};
pub use start_bulk_put_items::{
    BulkOutputType, InputS3Configuration, OutputS3Configuration, PerformanceTier,
    StartBulkPutItemsRequest, StartBulkPutItemsResponse,
};
