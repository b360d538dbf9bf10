//! DescribeTableReplicaAutoScaling and UpdateTableReplicaAutoScaling.

use bytes::Bytes;
use serde::Deserialize;
use stator_model::error::{ApiError, ErrorCode};
use stator_model::operations::{Operation, UnbuiltRequest};
use stator_scaling::ReplicaUpdate;

use super::call::Gate;
use super::request::newest_catalog;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Named {
    table_name: String,
}

pub(super) async fn run(operation: Operation, gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    // Checks the members, and has the answer for a table without replicas.
    let request = UnbuiltRequest::parse(operation, gate.body())?;
    let named: Named = serde_json::from_slice(gate.body())
        .map_err(|problem| ApiError::serialization(problem.to_string()))?;
    let name = gate.table_name(&named.table_name)?;
    let call = gate.authorize_table(operation.action(), name)?;
    let is_update = operation == Operation::UpdateTableReplicaAutoScaling;
    if is_update {
        gate.authorize_table(Operation::UpdateTable.action(), name)?;
    }
    newest_catalog(&call).await?;
    let table = call.database.cluster.catalog().table(name);
    let Some(table) = table.filter(|table| table.row.has_replicas()) else {
        return request.answer().map(Bytes::from);
    };
    let scaler = &call.database.auto_scaler;
    if is_update {
        let command = ReplicaUpdate::command(gate.body(), name, gate.region()).map_err(refusal)?;
        scaler.execute(&command, call.deadline).await?.map_err(refusal)?;
        newest_catalog(&call).await?;
    }
    Ok(scaler.describe_replicas(&table).to_string().into())
}

fn refusal(error: stator_scaling::Error) -> ApiError {
    let code = ErrorCode::from_name(error.code.into()).unwrap_or(ErrorCode::ValidationException);
    ApiError::new(code, error.message)
}
