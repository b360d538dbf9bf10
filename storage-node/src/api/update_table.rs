//! UpdateTable.

use bytes::Bytes;
use stator_model::error::ApiError;
use stator_model::operations::{Operation, UpdateTableRequest};

use super::call::Gate;
use super::request::change_table;
use crate::cluster::message::ControlOperation;

pub(super) async fn run(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let request = UpdateTableRequest::parse(gate.body())?;
    if !request.replica_updates.is_empty() {
        let call = gate.authorize_table(
            Operation::UpdateTable.action(),
            gate.table_name(&request.table_name)?,
        )?;
        return Box::pin(call.database.global.update_replicas(&request)).await;
    }
    let message = ControlOperation::UpdateTable;
    change_table(gate, Operation::UpdateTable, &request.table_name, message).await
}
