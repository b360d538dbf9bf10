//! UpdateContinuousBackups and DescribeContinuousBackups.

use bytes::Bytes;
use stator_catalog::message::ControlOperation;
use stator_model::error::ApiError;
use stator_model::operations::{
    DescribeContinuousBackupsRequest, Operation, UpdateContinuousBackupsRequest,
    backup_table_not_found,
};

use super::call::Gate;
use super::request::described_table;

pub(super) async fn update(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let request = UpdateContinuousBackupsRequest::parse(gate.body())?;
    let name = gate.table_name(&request.table_name)?;
    let call = gate.authorize_table(Operation::UpdateContinuousBackups.action(), name)?;
    call.control(ControlOperation::UpdateContinuousBackups).await?;
    Ok(call.database.backups.continuous_backups_soon(name, call.deadline).await?.to_json().into())
}

pub(super) async fn describe(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let given = DescribeContinuousBackupsRequest::parse(gate.body())?.table_name;
    let operation = Operation::DescribeContinuousBackups;
    let (call, table) = described_table(gate, operation, &given, backup_table_not_found).await?;
    Ok(call.database.backups.continuous_backups(&table).await.to_json().into())
}
