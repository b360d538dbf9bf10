//! CreateTable. The answer says CREATING; the table becomes ACTIVE once the catalog is written.

use bytes::Bytes;
use stator_access::Facts;
use stator_catalog::message::ControlOperation;
use stator_model::error::ApiError;
use stator_model::operations::{CreateTableRequest, Operation};

use super::call::Gate;
use super::resource_policy::check_enforceable;

pub(super) async fn run(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let request = CreateTableRequest::parse(gate.body())?;
    let facts = Facts { added_tags: &request.tags, ..Facts::default() };
    let authorize = |operation: Operation| {
        gate.authorize_table_with(operation.action(), &request.settings.table_name, facts)
    };
    let call = authorize(Operation::CreateTable)?;
    call.requester.check_new_table(&request)?;
    if !request.tags.is_empty() {
        authorize(Operation::TagResource)?;
    }
    if let Some(policy) = &request.resource_policy {
        check_enforceable(&authorize(Operation::PutResourcePolicy)?, policy).await?;
    }
    let operation = match call.is_confined(&request.settings.table_name) {
        true => ControlOperation::CreateTeamTable,
        false => ControlOperation::CreateTable,
    };
    call.control(operation).await
}
