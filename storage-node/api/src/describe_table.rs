//! DescribeTable, from the newest catalog.

use bytes::Bytes;
use stator_backups::restore::plan::restore_failure;
use stator_model::error::{ApiError, ErrorCode};
use stator_model::operations::{DescribeTableRequest, DescribeTableResponse, Operation};
use stator_model::table::table_name_of;

use super::call::Gate;
use super::request::described_table;

pub(super) async fn run(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let given = DescribeTableRequest::parse(gate.body())?.table_name;
    let operation = Operation::DescribeTable;
    let found = described_table(gate, operation, &given, ApiError::table_not_found).await;
    let (call, table) = found.map_err(|error| with_failed_restore(gate, error, &given))?;
    Ok(DescribeTableResponse { table: call.database.tables.describe(&table) }.to_json().into())
}

/// Adds to `error` why the table's restore has failed, if it has. A client that waits for the table learns the reason here.
fn with_failed_restore(gate: &Gate<'_>, mut error: ApiError, given: &str) -> ApiError {
    let name = table_name_of(given);
    let Ok(call) = gate.authorize_table(Operation::DescribeTable.action(), name) else {
        return error;
    };
    let state = call.database.cluster.catalog().current();
    if error.code == ErrorCode::ResourceNotFoundException
        && let Some(reason) = restore_failure(&state, name)
        && let Some(message) = &mut error.message
    {
        message.push_str(stator_model::operations::job_errors::RESTORE_FAILURE_SEPARATOR);
        message.push_str(reason);
    }
    error
}
