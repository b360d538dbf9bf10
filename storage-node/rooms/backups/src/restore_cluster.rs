//! Restores all tables of a lost cluster from its folder in the object store.
//!
//! Tables with recovery are restored to one common second. A table is restored from its newest backup instead if that backup is newer, or
//! if the table has no recovery.
//! `tables.json` says which tables there were, so deleted ones stay deleted.

pub mod choice;
pub mod inventory;
mod keys;
pub mod outlook;
pub mod table_list;
mod verify;

use std::sync::Arc;

use stator_admin_api::{
    RecoverableBackup, RecoverableResponse, RecoverableTable, RestoreClusterRequest,
    RestoreClusterResponse, RestoreSource, RestoredTable,
};
use stator_backup_files::{BackupStore, names};
use stator_catalog::CatalogState;
use stator_catalog::rows::{LaterSettingsRow, LoadId, RestoreRow, SourceRow, TableStatusRow};
use stator_core::routing::REQUEST_TIMEOUT;
use stator_kit::task::boxed;
use stator_model::error::ApiError;
use stator_model::operations::stream_label;
use stator_model::table::Tag;
use stator_tables::describe::seconds;
use stator_types::Hlc;
use tokio::time::Instant;

use self::choice::{Choice, LATEST, common_moment};
use self::inventory::{Inventory, continued_in, find_cluster};
pub(super) use self::table_list::TablesManifest;
use super::Backups;
use super::describe::uuid_text;
use super::future::{blurs_in, explain, refuse_within};
use super::identities::RestoredRights;
use super::request::into_api_error;
use super::restore::plan::{REPLICA_REGIONS, STREAM_RIGHTS};
use super::retry::JobError;
use super::window::second_at;

impl Backups {
    /// What can be restored from the folder of a cluster.
    ///
    /// # Errors
    /// The folder holds no cluster, or cannot be read.
    #[boxed]
    pub async fn recoverable(&self, location: &str) -> Result<RecoverableResponse, ApiError> {
        let store = self.cluster_at(location).await.map_err(into_api_error)?;
        let Inventory { tables: found, unreadable } =
            self.find_tables_and_keys(&store, LATEST).await.map_err(into_api_error)?;
        let continued_in = continued_in(&store).await.map_err(into_api_error)?;
        let mut warnings = self.other_histories(&store, &continued_in).await;
        warnings.extend(unreadable.into_iter().chain(self.unguarded_warning(&store)));
        match blurs_in(&store).await {
            Ok(blurs) => warnings.extend(blurs.iter().map(explain)),
            Err(problem) => warnings.push(problem.to_string()),
        }
        let tables = found.into_iter().map(|(table_id, found)| {
            let mut windows = found.windows();
            let window = windows.pop();
            warnings.extend(found.warnings());
            for (first, last) in windows.into_iter().filter(|(first, last)| first <= last) {
                let (name, first, last) = (&found.name, stream_label(first), stream_label(last));
                warnings.push(format!(
                    "Table {name} has an earlier recovery window, from {first} to {last} UTC"
                ));
            }
            let backup = found.backup.as_ref().filter(|_| !found.keys.is_backup_keyless);
            let newest_backup = backup.map(|(folder, backup)| RecoverableBackup {
                backup_arn: backup.backup_arn.clone(),
                backup_name: backup.backup_name.clone(),
                backup_creation_date_time: seconds(backup.created_millis),
                location: format!("{store}/{folder}"),
            });
            RecoverableTable {
                table_name: found.name,
                table_id,
                earliest_restorable_date_time: window.map(|(first, _)| seconds(first)),
                latest_restorable_date_time: window.map(|(_, last)| seconds(last)),
                newest_backup,
            }
        });
        let mut tables: Vec<RecoverableTable> = tables.collect();
        tables.sort_by(|one, other| one.table_name.cmp(&other.table_name));
        Ok(RecoverableResponse { tables, continued_in, warnings })
    }

    /// Restores all tables of a cluster, with their names and all their settings. The work continues if the future is dropped. A repeated
    /// request gives the same response for the tables that an earlier one has created.
    ///
    /// # Errors
    /// The folder holds no cluster, or cannot be read. Errors of single tables are reported in the response.
    pub fn restore_cluster(
        self: &Arc<Self>,
        request: RestoreClusterRequest,
    ) -> impl Future<Output = Result<RestoreClusterResponse, ApiError>> + use<> {
        let (node, token) = (Arc::clone(self), self.cluster.tasks.token());
        let ended = self.cluster.tasks.spawn_with_result("restore a cluster", async move {
            token.run_until_cancelled(Box::pin(node.restore_all(&request))).await
        });
        async move {
            let stopping = || Err(ApiError::unavailable("the storage node is stopping"));
            ended.await.ok().flatten().unwrap_or_else(stopping)
        }
    }

    /// Restores the identities and tables of the cluster at the request's location.
    /// A closed history needs an explicit restore time, because its last writer may have been a copy of the cluster.
    async fn restore_all(
        &self,
        request: &RestoreClusterRequest,
    ) -> Result<RestoreClusterResponse, ApiError> {
        let store = self.cluster_at(&request.location).await.map_err(into_api_error)?;
        let continued_in = continued_in(&store).await.map_err(into_api_error)?;
        let wanted = request.restore_date_time.map(second_at);
        if wanted.is_none() && !continued_in.is_empty() {
            let successors = continued_in.join(" and in ");
            return Err(ApiError::validation(format!(
                "{store} is a closed history, and its last writer may have been a copy of the cluster. Its writers have continued \
                 in {successors}. Restore from the location that the cluster's status showed last, or specify a restore time"
            )));
        }
        let mut warnings = self.other_histories(&store, &continued_in).await;
        if let Some(wanted) = wanted {
            let blurs = blurs_in(&store).await.map_err(|problem| into_api_error(problem.into()))?;
            refuse_within(&blurs, wanted.millis())?;
        }
        let limit = wanted.unwrap_or(LATEST);
        let Inventory { tables: found, unreadable } =
            self.find_tables_and_keys(&store, limit).await.map_err(into_api_error)?;
        warnings.extend(unreadable.into_iter().chain(self.unguarded_warning(&store)));
        let mut rights = self.read_rights(&store).await?;

        let common = wanted.unwrap_or_else(|| common_moment(found.values()));
        let mut tables = Vec::new();
        for (table_id, found) in &found {
            let choice = found.choose(common, limit);
            if wanted.is_none()
                && let reason @ Some(_) = found.refusal(choice.as_ref())
            {
                tables.push(RestoredTable {
                    table_name: found.name.clone(),
                    reason,
                    ..RestoredTable::default()
                });
                continue;
            }
            let restored =
                self.restore_one_of_all(&store, table_id, &found.name, choice, common, &mut rights);
            tables.push(restored.await);
            warnings.extend(found.warnings());
        }
        // Last, because an application that creates its missing table would otherwise take the name of one that is to come back.
        self.restore_identities(&store, &mut rights).await?;
        warnings.extend(rights.into_warnings().into_iter().chain(split_warning(&tables)));
        for warning in &warnings {
            tracing::warn!(%store, warning, "a cluster is restored");
        }
        tables.sort_by(|one, other| one.table_name.cmp(&other.table_name));
        Ok(RestoreClusterResponse { tables, continued_in, warnings })
    }

    /// Returns a warning for each sibling folder of `store` with the same cluster id, except its successors. A restore ignores them,
    /// because they may hold the writes of a cloned cluster, or writes that a rollback has undone.
    async fn other_histories(&self, store: &BackupStore, successors: &[String]) -> Vec<String> {
        let url = store.to_string();
        let Some((around, own)) = url.rsplit_once('/') else { return Vec::new() };
        // The credentials may have no access to the parent folder.
        let Ok(parent) = self.store_at(around) else { return Vec::new() };
        let names = parent.folders("").await.unwrap_or_default().into_iter();
        names
            .filter(|name| name != own && name.split('.').next() == own.split('.').next())
            .map(|name| format!("{around}/{name}"))
            .filter(|other| !successors.contains(other))
            .map(|other| {
                format!(
                    "{other} is another history of this cluster. It may have backups and times that this one lacks"
                )
            })
            .collect()
    }

    /// Orders the restore of one table from `choice`, unless the table is already restored from that source.
    /// A failure goes into the returned report, so that it does not stop the other tables.
    async fn restore_one_of_all(
        &self,
        store: &BackupStore,
        table_id: &str,
        name: &str,
        choice: Option<Choice<'_>>,
        common: Hlc,
        rights: &mut RestoredRights,
    ) -> RestoredTable {
        let mut table_report =
            RestoredTable { table_name: name.to_owned(), ..RestoredTable::default() };
        let (record, url, cut) = match choice {
            Some(Choice::Archive { cut, table }) => {
                table_report.source = RestoreSource::Archive;
                (table, format!("{store}/{}", names::table(table_id)), cut)
            }
            Some(Choice::Backup { folder, manifest }) => {
                table_report.source = RestoreSource::Backup;
                table_report.backup_arn = Some(manifest.backup_arn.clone());
                (&manifest.table, format!("{store}/{folder}"), manifest.cut)
            }
            None => {
                table_report.reason =
                    Some("this history has no complete backup or archive of it".to_owned());
                return table_report;
            }
        };
        // Tables restored to the common timestamp all report the same whole second.
        let time = seconds(match cut == common {
            true => cut.millis() / 1_000 * 1_000,
            false => cut.millis(),
        });
        table_report.restore_date_time = Some(time);
        let source = SourceRow::Location { url, cut: cut.0 };
        if is_restored_from(&self.cluster.catalog.current(), name, &source) {
            return table_report;
        }
        let ordered = match record.request() {
            Err(reason) => Err(ApiError::validation(reason)),
            Ok(mut request) => {
                self.restore_targets_of(name, rights).await;
                let policy = rights.policy_of(table_id, name, request.resource_policy.take());
                let (enforced, stored) =
                    if policy.is_enforced { (policy.text, None) } else { (None, policy.text) };
                request.resource_policy = enforced;
                if let Some(tags) = policy.tags {
                    request.tags =
                        tags.into_iter().map(|(key, value)| Tag { key, value }).collect();
                } else if table_report.source == RestoreSource::Backup && !request.tags.is_empty() {
                    rights.note_tags_of_backup(name);
                }
                let restore = RestoreRow {
                    table_name: name.to_owned(),
                    source,
                    backup_arn: table_report.backup_arn.clone(),
                    table_arn: Some(record.table_arn.clone()),
                    restore_date_time: time,
                    later: LaterSettingsRow {
                        stream: request.settings.stream_view_type.take().map(Into::into),
                        time_to_live: record.time_to_live.clone(),
                        recovery_days: record.recovery_days,
                    },
                };
                let mut further = self.further_members(Some(record), name, stored);
                further.extend(policy.stream.map(|it| (STREAM_RIGHTS, serde_json::json!(it))));
                if further.iter().any(|(member, _)| *member == REPLICA_REGIONS) {
                    rights.warnings.push(format!(
                        "{name} is a replica of a global table. It refuses updates until you run `stator replica rejoin {name}`, or \
                         `stator replica detach {name}` if no other Region returns"
                    ));
                }
                self.order(request, further, restore, true, Instant::now() + REQUEST_TIMEOUT).await
            }
        };
        if let Err(error) = ordered {
            (table_report.source, table_report.reason) =
                (RestoreSource::Nothing, Some(error.to_string()));
        }
        table_report
    }

    /// Finds the folder of the cluster to restore at `location`, and guards its history.
    async fn cluster_at(&self, location: &str) -> Result<BackupStore, JobError> {
        let own_id = uuid_text(self.cluster.identity.founding.cluster_id);
        self.guard_history(find_cluster(self.store_at(location)?, &own_id).await?).await
    }
}

/// Warns of the tables with recovery that were restored to an earlier time than the others, which can split a transaction.
fn split_warning(tables: &[RestoredTable]) -> Option<String> {
    let archived = tables.iter().filter(|table| table.source == RestoreSource::Archive);
    let times = archived.filter_map(|table| Some((&table.table_name, table.restore_date_time?)));
    let newest = times.clone().map(|(_, time)| time).reduce(f64::max)?;
    let older: Vec<_> =
        times.filter(|(_, time)| *time < newest).map(|(name, _)| name.as_str()).collect();
    (!older.is_empty()).then(|| {
        format!(
            "These tables were restored to an earlier time than the others, so transactions across tables may be incomplete: {}",
            older.join(", ")
        )
    })
}

/// Whether the table of this name is, or is being, restored from `source`.
fn is_restored_from(state: &CatalogState, name: &str, source: &SourceRow) -> bool {
    let table = state.tables.get(name).filter(|table| table.row.status != TableStatusRow::Deleting);
    let job = table.and_then(|table| state.jobs.get(&LoadId::of_restore(table.row.table_id)));
    job.and_then(|job| job.restore()).is_some_and(|restore| restore.source == *source)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_archive_that_ends_before_the_others_is_named() {
        use RestoreSource::{Archive, Backup};
        let tables = [("a", Archive, 9.0), ("b", Backup, 1.0), ("c", Archive, 5.0)];
        let tables = tables.map(|(name, source, time)| RestoredTable {
            table_name: name.to_owned(),
            source,
            restore_date_time: Some(time),
            ..RestoredTable::default()
        });
        assert_eq!(split_warning(&tables[..2]), None);
        assert!(split_warning(&tables).unwrap().ends_with("incomplete: c"));
    }
}
