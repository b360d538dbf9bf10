//! DeleteTable. The answer says DELETING. The name is free once every partition is closed, and the data is removed in
//! the background.

use bytes::Bytes;
use stator_model::error::ApiError;
use stator_model::operations::{DeleteTableRequest, Operation};

use super::call::Gate;
use super::request::change_table;
use crate::cluster::message::ControlOperation;

pub(super) async fn run(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let request = DeleteTableRequest::parse(gate.body())?;
    let message = ControlOperation::DeleteTable;
    change_table(gate, Operation::DeleteTable, &request.table_name, message).await
}
