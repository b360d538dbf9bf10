//! Planning CreateBackup and DeleteBackup, and the last backup of a table. Pure.
//!
//! A plan only changes the catalog. The [`driver`](crate::driver) then starts the work.

use stator_catalog::rows::{
    BackupIdRow, BackupMakerRow, BackupRow, BackupStateRow, ClusterRow, MirrorRow, RecordingRow,
    Row as _, backup_key,
};
use stator_catalog::sizes::Sizes;
use stator_catalog::unavailable::BackupsUnavailable;
use stator_catalog::{CatalogState, Table};
use stator_core::change::Change;
use stator_formats::{FormatLevel, needs_level};
use stator_model::error::{ApiError, ErrorCode};
use stator_model::operations::{
    CreateBackupRequest, CreateBackupResponse, DeleteBackupRequest, DeleteBackupResponse,
    backup_table_not_found, job_errors, system_backup_name,
};
use stator_model::table::table_name_of;
use stator_tables::describe::seconds;
use stator_tables::plan::Planner;

use crate::describe::{
    backup_by_arn, backup_description, backup_details, no_backup, recovery_of, table_record,
};
use crate::restore::plan::restores_from;

/// The most backups of a cluster: ten for each table that it can have. Every node holds all their rows in memory.
pub(crate) const BACKUPS_MAX: usize = 25_000;
/// How long the last backup of a deleted table is kept.
const SYSTEM_BACKUP_MILLIS: u64 = 35 * 24 * 60 * 60 * 1_000;

/// Checks that the cluster can serve a request that needs the backup store.
///
/// # Errors
/// The format level is too low, or the cluster has no store that all nodes see.
pub fn check_backups(
    planner: Planner<'_>,
    what: &str,
    state: &CatalogState,
) -> Result<(), ApiError> {
    let level = state.formats.level;
    if level < FormatLevel::BACKUPS {
        return Err(needs_level(what, FormatLevel::BACKUPS, level));
    }
    if let Some(fault) = state.store_fault() {
        return Err(BackupsUnavailable::of_fault(fault).to_error());
    }
    planner.backups.map_err(BackupsUnavailable::to_error)
}

/// Plans the row of a new backup for the CreateBackup request in `body`.
pub fn plan_create_backup(
    planner: Planner<'_>,
    body: &[u8],
    state: &CatalogState,
    cluster: &ClusterRow,
) -> Result<Change, ApiError> {
    let request = CreateBackupRequest::parse(body)?;
    let name = table_name_of(&request.table_name);
    let table = state.tables.get(name).filter(|table| table.is_active());
    let table = table.ok_or_else(|| backup_table_not_found(name))?;
    state.check_accessible(table.storage_id())?;
    check_backups(planner, "backups", state)?;
    if state.backups.len() >= BACKUPS_MAX {
        return Err(ApiError::new(
            ErrorCode::LimitExceededException,
            format!("Subscriber limit exceeded: There is a limit of {BACKUPS_MAX} backups"),
        ));
    }
    // Reuse the planner's random table id as the source of randomness.
    let random = u32::try_from(planner.table_id >> 96).unwrap_or(1).max(1);
    let mut id = BackupIdRow { millis: planner.now_millis, random };
    while state.backups.contains_key(&id) {
        id.random = id.random.wrapping_add(1).max(1);
    }
    let row =
        new_backup(planner.sizes, id, request.backup_name, BackupMakerRow::User, table, state);
    let answer = CreateBackupResponse { backup_details: backup_details(&row, cluster) }.to_json();
    Ok(Change::of_rows(vec![(backup_key(row.id), Some(row.encode()))], answer))
}

/// Plans the last backup of a table that is being deleted, if the table has point-in-time recovery.
pub fn plan_last_backup(
    planner: Planner<'_>,
    table: &Table,
    state: &CatalogState,
) -> Option<BackupRow> {
    recovery_of(state, table)?;
    // The store may be unavailable now. The table's data then stays until the store is back.
    let archive = state.archives.get(&table.row.table_id);
    if archive.is_none_or(|archive| archive.spans.is_empty()) {
        check_backups(planner, "backups", state).ok()?;
    }
    let mut id = BackupIdRow { millis: planner.now_millis, random: 0 };
    while state.backups.contains_key(&id) {
        id.millis += 1;
    }
    let name = system_backup_name(&table.row.name);
    let row = new_backup(planner.sizes, id, name, BackupMakerRow::System, table, state);
    Some(BackupRow { expires_millis: Some(planner.now_millis + SYSTEM_BACKUP_MILLIS), ..row })
}

/// Plans the removal of the backup that the DeleteBackup request in `body` names.
pub fn plan_delete_backup(
    planner: Planner<'_>,
    body: &[u8],
    state: &CatalogState,
    cluster: &ClusterRow,
) -> Result<Change, ApiError> {
    let arn = DeleteBackupRequest::parse(body)?.backup_arn;
    let held = backup_by_arn(state, &arn).ok_or_else(|| no_backup(state, &arn))?;
    if let Some(expires) = held.expires_millis.filter(|_| state.loss_of(held).is_none()) {
        return Err(job_errors::system_backup_stays(&arn, seconds(expires)));
    }
    if restores_from(state, held.id) {
        return Err(job_errors::backup_in_use(&arn));
    }
    let removed = BackupStateRow::Removed { since_millis: planner.now_millis, failure: None };
    let row = BackupRow { state: removed, ..held.clone() };
    let answer = DeleteBackupResponse { backup_description: backup_description(&row, cluster)? };
    let write = (backup_key(row.id), Some(row.encode()));
    Ok(Change::of_rows(vec![write], answer.to_json()))
}

/// Returns the row of a backup that is yet to be made, with the table's current settings and size.
pub(crate) fn new_backup(
    sizes: &Sizes,
    id: BackupIdRow,
    name: String,
    made_by: BackupMakerRow,
    table: &Table,
    state: &CatalogState,
) -> BackupRow {
    let record = table_record(table, recovery_of(state, table).map(|(days, _)| days));
    let size = sizes.of(table.row.storage_id);
    BackupRow {
        id,
        name,
        made_by,
        state: BackupStateRow::Creating,
        table_name: table.row.name.clone(),
        table_id: table.row.table_id,
        // Strings, numbers and JSON cannot fail to serialize.
        table: serde_json::to_string(&record).unwrap_or_default(),
        size_bytes: size.bytes,
        item_count: size.items,
        expires_millis: None,
        mirror: MirrorRow::Missing,
        recording: match made_by {
            BackupMakerRow::User => RecordingRow::Briefly,
            // A last backup reuses a copy from the archive, plus the changes since that copy.
            BackupMakerRow::System => RecordingRow::Throughout,
        },
    }
}
