//! Planning UpdateContinuousBackups. Pure.
//!
//! The table's row holds the setting, even at format level 1. An [`ArchiveRow`] records what the backup store contains.

use stator_catalog::CatalogState;
use stator_catalog::rows::{ArchiveRow, Row as _, UnaskedRecoveryRow, archive_key, table_key};
use stator_core::change::Change;
use stator_formats::FormatLevel;
use stator_model::error::ApiError;
use stator_model::operations::{
    RECOVERY_PERIOD_DAYS_MAX, UpdateContinuousBackupsRequest, backup_table_not_found,
};
use stator_model::table::table_name_of;
use stator_tables::plan::Planner;
use stator_tables::unsupported::UnsupportedSettings;

use crate::backup::plan::check_backups;
use crate::describe::recovery_of;

/// Switches recovery on or off. The response body is empty, because the caller describes the resulting state itself.
pub fn plan_continuous_backups(
    planner: Planner<'_>,
    body: &[u8],
    state: &CatalogState,
) -> Result<Change, ApiError> {
    let request = UpdateContinuousBackupsRequest::parse(body)?;
    let name = table_name_of(&request.table_name);
    let table = state.tables.get(name).filter(|table| table.is_active());
    let table = table.ok_or_else(|| backup_table_not_found(name))?;
    let has_archives = state.formats.level >= FormatLevel::BACKUPS;
    // `dev` has always stored the setting. It takes effect once the format level is raised.
    if request.enabled
        && (has_archives || planner.unsupported_settings == UnsupportedSettings::Refuse)
    {
        check_backups(planner, "point-in-time recovery", state)?;
    }
    let mut row = table.row.clone();
    let since = recovery_of(state, table).map_or(planner.now_millis, |(_, since)| since);
    let days = request.recovery_period_in_days.unwrap_or(RECOVERY_PERIOD_DAYS_MAX);
    row.settings.point_in_time_recovery =
        request.enabled.then(|| (u32::try_from(days).unwrap_or(1), since));
    let mut writes = vec![(table_key(&row.name), Some(row.encode()))];
    if has_archives {
        let held = state.archives.get(&row.table_id);
        let held = held.map_or_else(|| ArchiveRow::new(row.table_id, name), |row| (**row).clone());
        let unasked = match request.enabled {
            true => UnaskedRecoveryRow::Unset,
            false => UnaskedRecoveryRow::Off,
        };
        let archive = ArchiveRow { unasked, ..held };
        writes.push((archive_key(row.table_id), Some(archive.encode())));
    }
    Ok(Change::of_rows(writes, Vec::new()))
}
