//! PutResourcePolicy, GetResourcePolicy and DeleteResourcePolicy.

use bytes::Bytes;
use stator_catalog::message::ControlOperation;
use stator_model::error::ApiError;
use stator_model::operations::{
    Operation, PutResourcePolicyRequest, ResourceArn, ResourcePolicyRequest,
};
use stator_policy::{Kind, Policy};
use stator_tables::settings_plan::policy_of;

use super::call::{Call, Gate};
use super::request::newest_catalog;

pub(super) async fn put(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let request = PutResourcePolicyRequest::parse(gate.body())?;
    let call = gate.authorize(Operation::PutResourcePolicy.action(), &request.resource_arn)?;
    check_enforceable(&call, &request.policy).await?;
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
    Ok(policy_of(&table, arn, parts)?.to_json().into())
}

pub(super) async fn delete(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let request = ResourcePolicyRequest::parse(gate.body())?;
    let call = gate.authorize(Operation::DeleteResourcePolicy.action(), &request.resource_arn)?;
    call.control(ControlOperation::DeleteResourcePolicy).await
}

/// Refuses a policy that cannot be evaluated, or that names a user or role that does not exist.
pub(super) async fn check_enforceable(call: &Call<'_>, text: &str) -> Result<(), ApiError> {
    let policy = Policy::parse(text, Kind::Resource).map_err(|problem| {
        ApiError::invalid_parameter(format!("Invalid policy document: {problem}"))
    })?;
    newest_catalog(call).await?;
    let directory = &call.guard.database()?.identities.current()?.directory;
    // Templates that are written for AWS name roles that nobody creates in `dev`.
    if call.guard.is_dev && directory.rows().next().is_none() {
        return Ok(());
    }
    directory
        .check_principals(&policy, &call.guard.administrators())
        .map_err(|_| ApiError::invalid_parameter("Invalid principal in policy document."))
}
