//! RestoreTableFromBackup and RestoreTableToPointInTime. Both make a table, so the caller needs the right to them for the source and for the
//! new table.

use bytes::Bytes;
use stator_model::error::ApiError;
use stator_model::operations::{
    Operation, RestoreTableFromBackupRequest, RestoreTableToPointInTimeRequest,
    backup_table_not_found,
};
use stator_model::table::table_name_of;

use super::call::Gate;

pub(super) async fn from_backup(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let request = RestoreTableFromBackupRequest::parse(gate.body())?;
    let action = Operation::RestoreTableFromBackup.action();
    gate.authorize(action, &request.backup_arn)?;
    let call = gate.authorize_table(action, &request.target_table_name)?;
    call.database.backups.restore_from_backup(&request, call.deadline).await
}

pub(super) async fn to_point_in_time(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let request = RestoreTableToPointInTimeRequest::parse(gate.body())?;
    let action = Operation::RestoreTableToPointInTime.action();
    let given = &request.source_table;
    let name = gate.table_name(given).map_err(|_| backup_table_not_found(table_name_of(given)))?;
    gate.authorize_table(action, name)?;
    let call = gate.authorize_table(action, &request.target_table_name)?;
    call.database.backups.restore_to_point_in_time(&request, call.deadline).await
}
