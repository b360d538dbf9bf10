//! CreateBackup, DescribeBackup, ListBackups and DeleteBackup.

use bytes::Bytes;
use stator_catalog::message::ControlOperation;
use stator_model::error::ApiError;
use stator_model::operations::{
    CreateBackupRequest, DeleteBackupRequest, DescribeBackupRequest, DescribeBackupResponse,
    ListBackupsRequest, Operation, backup_table_not_found,
};
use stator_model::table::table_name_of;

use super::call::Gate;
use super::request::newest_catalog;

pub(super) async fn create(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let given = CreateBackupRequest::parse(gate.body())?.table_name;
    // A table of another account or Region does not exist here either.
    let name =
        gate.table_name(&given).map_err(|_| backup_table_not_found(table_name_of(&given)))?;
    let call = gate.authorize_table(Operation::CreateBackup.action(), name)?;
    call.control(ControlOperation::CreateBackup).await
}

pub(super) async fn describe(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let arn = DescribeBackupRequest::parse(gate.body())?.backup_arn;
    let call = gate.authorize(Operation::DescribeBackup.action(), &arn)?;
    call.database.backups.refresh_store_view().await;
    newest_catalog(&call).await?;
    let backup_description = call.database.backups.describe_backup(&arn)?;
    Ok(DescribeBackupResponse { backup_description }.to_json().into())
}

pub(super) async fn list(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let request = ListBackupsRequest::parse(gate.body())?;
    let call = gate.authorize(Operation::ListBackups.action(), "*")?;
    call.database.backups.refresh_store_view().await;
    newest_catalog(&call).await?;
    Ok(call.database.backups.list_backups(&request).to_json().into())
}

pub(super) async fn delete(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let arn = DeleteBackupRequest::parse(gate.body())?.backup_arn;
    let call = gate.authorize(Operation::DeleteBackup.action(), &arn)?;
    call.control(ControlOperation::DeleteBackup).await
}
