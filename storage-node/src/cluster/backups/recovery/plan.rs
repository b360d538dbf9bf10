//! Planning UpdateContinuousBackups. Pure.
//!
//! The table's row holds the setting, even at format level 1. An [`ArchiveRow`] records what the backup store contains.

use stator_model::error::ApiError;
use stator_model::operations::{
    RECOVERY_PERIOD_DAYS_MAX, UpdateContinuousBackupsRequest, backup_table_not_found,
};
use stator_model::table::table_name_of;

use crate::cluster::catalog::CatalogState;
use crate::cluster::catalog::rows::{
    ArchiveRow, Row as _, UnaskedRecoveryRow, archive_key, table_key,
};
use crate::cluster::core::change::Change;
use crate::cluster::tables::plan::Planner;
use crate::cluster::tables::unsupported::UnsupportedSettings;
use crate::formats::FormatLevel;

impl Planner<'_> {
    /// Switches recovery on or off. The response body is empty, because the caller describes the resulting state itself.
    pub(in crate::cluster) fn continuous_backups(
        self,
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
            && (has_archives || self.unsupported_settings == UnsupportedSettings::Refuse)
        {
            self.check_backups("point-in-time recovery", state)?;
        }
        let mut row = table.row.clone();
        let since = state.recovery_of(table).map_or(self.now_millis, |(_, since)| since);
        let days = request.recovery_period_in_days.unwrap_or(RECOVERY_PERIOD_DAYS_MAX);
        row.settings.point_in_time_recovery =
            request.enabled.then(|| (u32::try_from(days).unwrap_or(1), since));
        let mut writes = vec![(table_key(&row.name), Some(row.encode()))];
        if has_archives {
            let held = state.archives.get(&row.table_id);
            let held =
                held.map_or_else(|| ArchiveRow::new(row.table_id, name), |row| (**row).clone());
            let unasked = match request.enabled {
                true => UnaskedRecoveryRow::Unset,
                false => UnaskedRecoveryRow::Off,
            };
            let archive = ArchiveRow { unasked, ..held };
            writes.push((archive_key(row.table_id), Some(archive.encode())));
        }
        Ok(Change::of_rows(writes, Vec::new()))
    }
}
