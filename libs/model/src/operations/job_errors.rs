//! The errors of operations on backups, restores, exports, imports and bulk puts, in the service's words unless a comment
//! says otherwise (docs/internals/dynamodb.md, "Backups and restores", "Exports" and "Imports and bulk puts").

use super::stream_label::stream_label;
use crate::error::{ApiError, ErrorCode};

/// Precedes the reason that Stator appends to "not found" after a failed backup. DynamoDB's errors have no member for it.
/// Clients of other releases split the message here, so the text must not change.
pub const BACKUP_FAILURE_SEPARATOR: &str = ". It could not be made: ";
/// As [`BACKUP_FAILURE_SEPARATOR`], after a failed restore.
pub const RESTORE_FAILURE_SEPARATOR: &str = ". It could not be restored: ";

/// CreateBackup or UpdateContinuousBackups of a table that has just been made.
pub fn backups_being_enabled(table_name: &str) -> ApiError {
    ApiError::new(
        ErrorCode::ContinuousBackupsUnavailableException,
        format!("Backups are being enabled for the table: {table_name}. Please retry later"),
    )
}

/// The backup does not exist.
pub fn backup_not_found(backup_arn: &str) -> ApiError {
    ApiError::new(ErrorCode::BackupNotFoundException, format!("Backup not found: {backup_arn}"))
}

/// DeleteBackup while a table is restored from the backup.
pub fn backup_in_use(backup_arn: &str) -> ApiError {
    ApiError::new(
        ErrorCode::BackupInUseException,
        format!("Backup is being used to restore table: {backup_arn}"),
    )
}

/// DeleteBackup of the backup that was made of a deleted table. `expires` is in seconds since 1970.
pub fn system_backup_stays(backup_arn: &str, expires: f64) -> ApiError {
    invalid_request(format_args!(
        "User is not allowed to delete the system backup with arn {backup_arn}. It will \
         automatically expire on {}",
        shown_time(expires)
    ))
}

/// The table that a restore would make exists.
pub fn restored_table_exists(table_name: &str) -> ApiError {
    ApiError::new(
        ErrorCode::TableAlreadyExistsException,
        format!("Table already exists: {table_name}"),
    )
}

/// The table that a restore would make is being restored from this backup.
pub fn table_being_restored(table_name: &str, backup_arn: &str) -> ApiError {
    ApiError::new(
        ErrorCode::TableInUseException,
        format!("Table: {table_name} is already being restored from backup: {backup_arn}"),
    )
}

/// A restore to a point in time, or an export, of a table without point-in-time recovery.
pub fn recovery_is_off(table_name: &str) -> ApiError {
    recovery_unavailable(format!("Point in time recovery is not enabled for table '{table_name}'"))
}

/// The same, while the first copy of the table is being made. The service's words are not known.
pub fn recovery_begins(table_name: &str) -> ApiError {
    recovery_unavailable(format!(
        "Point in time recovery is being enabled for table '{table_name}'. Please retry later"
    ))
}

fn recovery_unavailable(text: String) -> ApiError {
    ApiError::new(ErrorCode::PointInTimeRecoveryUnavailableException, text)
}

/// A restore to a time outside of the window. All times are in seconds since 1970.
pub fn outside_of_window(
    restore_date_time: f64,
    earliest: f64,
    latest: f64,
    table_name: &str,
) -> ApiError {
    ApiError::new(
        ErrorCode::InvalidRestoreTimeException,
        format!(
            "RestoreDateTime '{}' must be within EarliestRestorableDateTime '{}' and \
             LatestRestorableDateTime '{}' for table '{table_name}'",
            shown_time(restore_date_time),
            shown_time(earliest),
            shown_time(latest)
        ),
    )
}

/// The export does not exist. The service says it twice.
pub fn export_not_found(export_arn: &str) -> ApiError {
    ApiError::new(
        ErrorCode::ExportNotFoundException,
        format!("Export not found: Export not found: {export_arn}"),
    )
}

/// An export with the token of another one that had other parameters.
pub fn export_conflict() -> ApiError {
    ApiError::new(
        ErrorCode::ExportConflictException,
        "Export conflict: Duplicate request detected with conflicting parameters",
    )
}

/// The moment or the period of an export cannot be exported.
pub(super) fn invalid_export_time(text: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidExportTimeException, text)
}

/// The table that an import would make exists.
pub fn imported_table_exists(table_name: &str) -> ApiError {
    ApiError::new(ErrorCode::ResourceInUseException, format!("Table already exists: {table_name}"))
}

/// The import does not exist.
pub fn import_not_found(import_arn: &str) -> ApiError {
    ApiError::new(
        ErrorCode::ImportNotFoundException,
        format!("Import not found: Import with arn: {import_arn} doesn't exist"),
    )
}

/// An import with the token of another one that had other parameters.
pub fn import_conflict() -> ApiError {
    ApiError::new(
        ErrorCode::ImportConflictException,
        "Import conflict: Duplicate request detected with conflicting parameters",
    )
}

/// A bulk put with the token of another one that had other parameters.
pub fn bulk_put_mismatch() -> ApiError {
    ApiError::new(
        ErrorCode::IdempotentParameterMismatchException,
        "Specified idempotent token was already used with different request parameters within \
         the idempotency window",
    )
}

/// A ValidationException that starts `Invalid Request: `.
pub(super) fn invalid_request(text: impl std::fmt::Display) -> ApiError {
    ApiError::validation(format!("Invalid Request: {text}"))
}

/// A time as errors show it: `2026-10-08T23:16:33Z`.
pub(super) fn shown_time(seconds: f64) -> String {
    #[expect(clippy::cast_possible_truncation, reason = "the cast saturates, as wanted")]
    let seconds = seconds as i64;
    let millis = u64::try_from(seconds).unwrap_or(0).saturating_mul(1_000);
    let label = stream_label(millis);
    format!("{}Z", label.split('.').next().unwrap_or_default())
}
