//! StartBulkPutItems, DescribeBulkOperation, ListBulkOperations and CancelBulkOperation.

use bytes::Bytes;
use stator_access::Facts;
use stator_model::error::ApiError;
use stator_model::operations::{
    CancelBulkOperationRequest, DescribeBulkOperationRequest, DescribeBulkOperationResponse,
    ListBulkOperationsRequest, Operation, StartBulkPutItemsRequest,
};

use super::call::Gate;
use super::request::newest_catalog;

/// What a caller needs for the table itself (developer guide, "Bulk put items considerations").
const PUT: &str = "dynamodb:BulkPutItems";
/// What a caller needs to begin any bulk operation.
const START: &str = "dynamodb:StartBulkOperation";

/// The ARN of all bulk operations.
fn all(gate: &Gate<'_>) -> String {
    let (region, account_id) = (gate.region(), gate.account_id());
    format!("arn:aws:dynamodb:{region}:{account_id}:bulk-operation/*")
}

pub(super) async fn start(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let request = StartBulkPutItemsRequest::parse(gate.body())?;
    gate.authorize(START, &all(gate))?;
    gate.authorize_table_with(PUT, &request.table_name, Facts::whole_table())?;
    let (input, output) = (&request.input_s3_configuration, &request.output_s3_configuration);
    let call = gate.authorize_input(&input.s3_bucket, input.s3_key_prefix.as_deref())?;
    if let Some(bucket) = &output.s3_bucket {
        gate.authorize_output(bucket, output.s3_key_prefix.as_deref())?;
    }
    call.database.transfers.start_bulk_put(&request, call.deadline).await
}

pub(super) async fn describe(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let arn = DescribeBulkOperationRequest::parse(gate.body())?.bulk_operation_arn;
    let call = gate.authorize(Operation::DescribeBulkOperation.action(), &arn)?;
    newest_catalog(&call).await?;
    let bulk_operation_description = call.database.transfers.describe_bulk_put(&arn)?;
    Ok(DescribeBulkOperationResponse { bulk_operation_description }.to_json().into())
}

pub(super) async fn list(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let request = ListBulkOperationsRequest::parse(gate.body())?;
    let call = gate.authorize(Operation::ListBulkOperations.action(), &all(gate))?;
    newest_catalog(&call).await?;
    Ok(call.database.transfers.list_bulk_puts(&request)?.to_json().into())
}

pub(super) async fn cancel(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let arn = CancelBulkOperationRequest::parse(gate.body())?.bulk_operation_arn;
    let call = gate.authorize(Operation::CancelBulkOperation.action(), &arn)?;
    call.database.transfers.cancel_bulk_put(arn, call.deadline).await
}
