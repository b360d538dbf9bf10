//! UpdateTimeToLive.

use bytes::Bytes;
use stator_catalog::message::ControlOperation;
use stator_model::error::ApiError;
use stator_model::operations::{Operation, UpdateTimeToLiveRequest};

use super::call::Gate;
use super::request::change_table;

pub(super) async fn run(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let request = UpdateTimeToLiveRequest::parse(gate.body())?;
    let message = ControlOperation::UpdateTimeToLive;
    change_table(gate, Operation::UpdateTimeToLive, &request.table_name, message).await
}
