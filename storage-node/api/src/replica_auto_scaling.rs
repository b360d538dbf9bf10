//! DescribeTableReplicaAutoScaling and UpdateTableReplicaAutoScaling.

use bytes::Bytes;
use serde::Deserialize;
use stator_model::error::ApiError;
use stator_model::operations::{Operation, UnbuiltRequest};

use super::call::Gate;
use super::request::newest_catalog;

/// The member of the request that names the table.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Named {
    table_name: String,
}

/// Answers `DescribeTableReplicaAutoScaling` and `UpdateTableReplicaAutoScaling`. An update also needs the right to `UpdateTable`.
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
    let global = &call.database.global;
    if is_update {
        Box::pin(global.update_auto_scaling(&table, gate.body())).await?;
    }
    Ok(Box::pin(global.describe_auto_scaling(&table)).await?.to_string().into())
}
