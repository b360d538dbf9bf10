//! PutResourcePolicy, GetResourcePolicy and DeleteResourcePolicy. They store and answer the policy; no request is
//! decided by it yet.

use bytes::Bytes;
use stator_model::error::ApiError;
use stator_model::operations::{
    Operation, PutResourcePolicyRequest, ResourceArn, ResourcePolicyRequest,
};

use super::call::Gate;
use super::request::newest_catalog;
use crate::cluster::message::ControlOperation;

pub(super) async fn put(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let request = PutResourcePolicyRequest::parse(gate.body())?;
    let call = gate.authorize(Operation::PutResourcePolicy.action(), &request.resource_arn)?;
    call.control(ControlOperation::PutResourcePolicy).await
}

pub(super) async fn get(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let request = ResourcePolicyRequest::parse(gate.body())?;
    let action = Operation::GetResourcePolicy.action();
    let call = gate.authorize(action, &request.resource_arn)?;
    let arn = &request.resource_arn;
    let parts =
        ResourceArn::own(arn, call.database.cluster.region(), call.database.cluster.account_id())?;
    newest_catalog(&call).await?;
    let name = parts.table.table_name;
    let table = call.database.cluster.catalog().table(name);
    let table = table.ok_or_else(|| ApiError::table_not_found(name))?;
    Ok(table.resource_policy(arn, parts)?.to_json().into())
}

pub(super) async fn delete(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let request = ResourcePolicyRequest::parse(gate.body())?;
    let call = gate.authorize(Operation::DeleteResourcePolicy.action(), &request.resource_arn)?;
    call.control(ControlOperation::DeleteResourcePolicy).await
}
