//! What an unattended recovery has to know: what a restore would bring back, and whether a restore is safe from a second loss.

use std::collections::BTreeMap;

use serde::Serialize;
use stator_backup_files::second::table_list_path;
use stator_backup_files::writers::exists;
use stator_catalog::CatalogState;
use stator_catalog::rows::{
    BackupStateRow, JobRow, JobStateRow, LoadId, SourceRow, TableStatusRow,
};
use stator_kit::task::boxed;
use stator_model::error::ApiError;
use stator_tables::describe::seconds;
use tokio::time::Instant;

use super::choice::{Choice, LATEST, common_moment};
use super::inventory::{Inventory, find_tables};
use crate::Backups;
use crate::describe::{recovery_of, table_uuid};
use crate::request::into_api_error;
use crate::retry::JobError;

/// What a restore of a cluster to its latest time would do.
#[derive(Debug, Serialize)]
pub struct RestorePreview {
    tables: Vec<TablePreview>,
    /// Why the result may be older or less complete than the cluster's backups were.
    damage: Vec<String>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct TablePreview {
    table_name: String,
    /// Seconds since 1970. `None` if the table has neither a backup nor an archive.
    #[serde(skip_serializing_if = "Option::is_none")]
    restore_date_time: Option<f64>,
}

/// The state of the recent restores from locations. Each list has names of tables.
#[derive(Debug, Default, Serialize)]
pub struct RestoreProgress {
    loading: Vec<String>,
    failed: Vec<FailedRestore>,
    /// Restored, but without recovery and without a backup.
    unprotected: Vec<String>,
    /// Restored and protected, but not yet restorable from this cluster's own folder.
    unsaved: Vec<String>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct FailedRestore {
    table_name: String,
    reason: String,
    /// Seconds since 1970.
    failure_date_time: f64,
}

impl Backups {
    /// Returns what a restore of the cluster at `location` would do. It changes nothing.
    ///
    /// # Errors
    /// The folder holds no cluster, or cannot be read.
    #[boxed]
    pub async fn preview_restore(&self, location: &str) -> Result<RestorePreview, ApiError> {
        let previewed = async {
            let store = self.cluster_at(location).await?;
            let Inventory { tables: found, unreadable: mut damage } =
                self.find_tables_and_keys(&store, LATEST).await?;
            if !found.is_empty() {
                damage.extend(self.unguarded_warning(&store));
                if !exists(&store, &table_list_path(&store).await?).await? {
                    damage.push("tables.json is missing, so deleted tables may return".to_owned());
                }
            }
            let (common, mut tables) = (common_moment(found.values()), Vec::new());
            for table in found.values() {
                let choice = table.choose(common, LATEST);
                let refusal = table.refusal(choice.as_ref());
                damage.extend(refusal.map(|reason| format!("Table {}: {reason}", table.name)));
                damage.extend(table.warnings());
                let cut = choice.map(|choice| match choice {
                    Choice::Archive { cut, .. } => cut,
                    Choice::Backup { manifest, .. } => manifest.cut,
                });
                let restore_date_time = cut.map(|cut| seconds(cut.millis()));
                tables.push(TablePreview { table_name: table.name.clone(), restore_date_time });
            }
            tables.sort_by(|one, other| one.table_name.cmp(&other.table_name));
            Ok::<_, JobError>(RestorePreview { tables, damage })
        };
        previewed.await.map_err(into_api_error)
    }

    /// Returns how far the restores from locations are. It reads the backup store only when no table is loading.
    ///
    /// # Errors
    /// The catalog has no leader, or the store cannot be read.
    #[boxed]
    pub async fn restore_progress(&self, deadline: Instant) -> Result<RestoreProgress, ApiError> {
        self.cluster.barrier(deadline).await?;
        let state = self.cluster.catalog.current();
        let (mut progress, mut protected) = (RestoreProgress::default(), Vec::new());
        for (name, job) in newest_restores(&state) {
            let table = state.tables.get(name).filter(|table| {
                LoadId::of_restore(table.row.table_id) == job.id
                    && table.row.status != TableStatusRow::Deleting
            });
            match (&job.state, table) {
                (JobStateRow::Running, _) => progress.loading.push(name.to_owned()),
                (JobStateRow::Failed { reason, since_millis }, _) => {
                    progress.failed.push(FailedRestore {
                        table_name: name.to_owned(),
                        reason: reason.clone(),
                        failure_date_time: seconds(*since_millis),
                    });
                }
                // Somebody has deleted the table since.
                (JobStateRow::Done { .. }, None) => {}
                (JobStateRow::Done { .. }, Some(table)) => {
                    let id = table.row.table_id;
                    let is_protected = recovery_of(&state, table).is_some()
                        || state.backups.values().any(|row| {
                            row.table_id == id
                                && !matches!(row.state, BackupStateRow::Removed { .. })
                        });
                    if is_protected {
                        protected.push((table_uuid(id), name.to_owned()));
                    } else {
                        progress.unprotected.push(name.to_owned());
                    }
                }
            }
        }
        if progress.loading.is_empty() && !protected.is_empty() {
            let own = async { find_tables(&self.archive.history_store(&state)?, LATEST).await };
            let saved = own.await.map_err(into_api_error)?.tables;
            let common = common_moment(saved.values());
            protected
                .retain(|(id, _)| saved.get(id).and_then(|it| it.choose(common, LATEST)).is_none());
        }
        progress.unsaved = protected.into_iter().map(|(_, name)| name).collect();
        Ok(progress)
    }
}

/// The newest restore from a location for each table name.
fn newest_restores(state: &CatalogState) -> BTreeMap<&str, &JobRow> {
    let mut jobs = Vec::from_iter(state.jobs.values().map(|job| &**job));
    jobs.sort_by_key(|job| job.began_millis);
    let named = jobs.into_iter().filter_map(|job| {
        let restore = job.restore()?;
        let is_from_location = matches!(restore.source, SourceRow::Location { .. });
        is_from_location.then_some((restore.table_name.as_str(), job))
    });
    let mut newest = BTreeMap::new();
    newest.extend(named);
    newest
}
