//! CreateTable. The answer says CREATING; the table becomes ACTIVE once the catalog is written.

use bytes::Bytes;
use stator_model::error::ApiError;
use stator_model::operations::{CreateTableRequest, Operation};

use super::call::Gate;
use super::request::change_table;
use crate::cluster::message::ControlOperation;

pub(super) async fn run(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let request = CreateTableRequest::parse(gate.body())?;
    let message = ControlOperation::CreateTable;
    change_table(gate, Operation::CreateTable, &request.settings.table_name, message).await
}
