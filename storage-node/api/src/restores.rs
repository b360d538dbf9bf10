//! RestoreTableFromBackup and RestoreTableToPointInTime. As in DynamoDB, the caller needs the action for the source, and
//! the right to read and write the new table.

use bytes::Bytes;
use stator_access::Facts;
use stator_model::error::{ApiError, ErrorCode};
use stator_model::operations::{
    Operation, RestoreTableFromBackupRequest, RestoreTableToPointInTimeRequest, TableJob,
    backup_table_not_found,
};
use stator_model::table::table_name_of;

use super::call::{Call, Gate};

pub(super) async fn from_backup(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let request = RestoreTableFromBackupRequest::parse(gate.body())?;
    let action = Operation::RestoreTableFromBackup.action();
    gate.authorize(action, &request.backup_arn)?;
    let source = TableJob::Backup.parse(&request.backup_arn);
    if source.is_some_and(|(table, _)| table.account_id != gate.account_id()) {
        let message = format!("The backup belongs to another account: {}", request.backup_arn);
        return Err(ApiError::new(ErrorCode::AccessDeniedException, message));
    }
    let call = authorize_target(gate, &request.target_table_name)?;
    call.database.backups.restore_from_backup(&request, call.deadline).await
}

pub(super) async fn to_point_in_time(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let request = RestoreTableToPointInTimeRequest::parse(gate.body())?;
    let action = Operation::RestoreTableToPointInTime.action();
    let given = &request.source_table;
    let name = gate.table_name(given).map_err(|_| backup_table_not_found(table_name_of(given)))?;
    gate.authorize_table(action, name)?;
    let call = authorize_target(gate, &request.target_table_name)?;
    call.database.backups.restore_to_point_in_time(&request, call.deadline).await
}

/// Checks that the caller may read and write all items of the table that a restore creates.
fn authorize_target<'a>(gate: &Gate<'a>, name: &str) -> Result<Call<'a>, ApiError> {
    use Operation::{BatchWriteItem, DeleteItem, GetItem, PutItem, Query, Scan, UpdateItem};
    let authorize = |operation: Operation| {
        gate.authorize_table_with(operation.action(), name, Facts::whole_table())
    };
    for operation in [Scan, Query, UpdateItem, PutItem, GetItem, DeleteItem] {
        authorize(operation)?;
    }
    authorize(BatchWriteItem)
}
