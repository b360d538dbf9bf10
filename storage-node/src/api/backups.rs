//! CreateBackup, DescribeBackup, ListBackups and DeleteBackup.

use bytes::Bytes;
use stator_model::error::ApiError;
use stator_model::operations::{
    CreateBackupRequest, DeleteBackupRequest, DescribeBackupRequest, DescribeBackupResponse,
    ListBackupsRequest, Operation, backup_table_not_found,
};
use stator_model::table::table_name_of;

use super::request::{authorize, authorize_table, newest_catalog, table_name};
use super::service::Call;
use crate::cluster::message::ControlOperation;

pub(super) async fn create(call: Call<'_>) -> Result<Bytes, ApiError> {
    let given = CreateBackupRequest::parse(&call.body)?.table_name;
    // A table of another account or Region does not exist here either.
    let name =
        table_name(&call, &given).map_err(|_| backup_table_not_found(table_name_of(&given)))?;
    authorize_table(&call, Operation::CreateBackup.action(), name)?;
    call.control(ControlOperation::CreateBackup).await
}

pub(super) async fn describe(call: Call<'_>) -> Result<Bytes, ApiError> {
    let arn = DescribeBackupRequest::parse(&call.body)?.backup_arn;
    authorize(&call, Operation::DescribeBackup.action(), &arn)?;
    call.cluster.refresh_store_view().await;
    newest_catalog(&call).await?;
    let backup_description = call.cluster.describe_backup(&arn)?;
    Ok(DescribeBackupResponse { backup_description }.to_json().into())
}

pub(super) async fn list(call: Call<'_>) -> Result<Bytes, ApiError> {
    let request = ListBackupsRequest::parse(&call.body)?;
    authorize(&call, Operation::ListBackups.action(), "*")?;
    call.cluster.refresh_store_view().await;
    newest_catalog(&call).await?;
    Ok(call.cluster.list_backups(&request).to_json().into())
}

pub(super) async fn delete(call: Call<'_>) -> Result<Bytes, ApiError> {
    let arn = DeleteBackupRequest::parse(&call.body)?.backup_arn;
    authorize(&call, Operation::DeleteBackup.action(), &arn)?;
    call.control(ControlOperation::DeleteBackup).await
}
