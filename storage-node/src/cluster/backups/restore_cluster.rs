//! Restores all tables of a lost cluster from its folder in the object store.
//!
//! Tables with recovery are restored to one common second. A table is restored from its newest backup instead if that backup is newer, or
//! if the table has no recovery.
//! `tables.json` says which tables there were, so deleted ones stay deleted.

mod verify;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::{StreamExt as _, TryStreamExt as _};
use serde::{Deserialize, Serialize};
use stator_model::admin::{
    RecoverableBackup, RecoverableResponse, RecoverableTable, RestoreClusterRequest,
    RestoreClusterResponse, RestoreSource, RestoredTable,
};
use stator_model::error::ApiError;
use stator_model::operations::{JobId, stream_label};
use tokio::time::Instant;

use self::verify::restorable_parts;
use super::Backups;
use super::check::damage;
use super::describe::{table_uuid, uuid_text};
use super::driver::Done;
use super::identities::RestoredRights;
use super::request::into_api_error;
use super::retry::{JobError, RetryLater};
use super::source::{ClosedTimestamps, GroupFiles, Span, last_of, spans, unless_damaged};
use super::window::second_at;
use crate::backup_files::check::{self, Depth};
use crate::backup_files::envelope::ANY_NAME;
use crate::backup_files::manifest::{
    BackupManifest, ClusterManifest, Manifest, TableRecord, load, write,
};
use crate::backup_files::notes::DELETED;
use crate::backup_files::read::FileError;
use crate::backup_files::second::{TABLE_LIST, deleted_folders, table_list_path};
use crate::backup_files::writers::{exists, successors};
use crate::backup_files::{BackupStore, StoreError, names};
use crate::cluster::catalog::CatalogState;
use crate::cluster::catalog::rows::{
    BackupIdRow, LaterSettingsRow, LoadId, RestoreRow, SourceRow, TableStatusRow,
};
use crate::cluster::core::routing::REQUEST_TIMEOUT;
use crate::cluster::tables::describe::seconds;
use crate::types::Hlc;

/// How many manifests are read concurrently.
const READ_AT_ONCE: usize = 16;
/// Later than every timestamp.
const LATEST: Hlc = Hlc(u64::MAX);

/// `tables.json`: the tables of a cluster, whether they have backups or not.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct TablesManifest {
    tables: Vec<TableName>,
    /// Makes the list differ after a rotation, so that it is written under the new key.
    #[serde(rename = "masterKeyId", default, skip_serializing_if = "Option::is_none")]
    master_key_id: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct TableName {
    table_name: String,
    table_id: String,
}

impl Manifest for TablesManifest {
    const FORMAT: &'static str = "stator-tables";
}

impl TablesManifest {
    pub(super) fn of(state: &CatalogState) -> Self {
        let living = state.tables.values().filter(|table| {
            table.row.status != TableStatusRow::Deleting && table.row.extras.loading.is_none()
        });
        let tables = living.map(|table| TableName {
            table_name: table.row.name.clone(),
            table_id: table_uuid(table.row.table_id),
        });
        Self {
            tables: tables.collect(),
            master_key_id: state.master_key_id().map(|id| id.to_string()),
        }
    }
}

/// What the store has of a cluster.
#[derive(Debug)]
struct Inventory {
    /// By table id.
    tables: BTreeMap<String, Found>,
    /// Warnings about damaged or missing manifests.
    unreadable: Vec<String>,
}

/// What the store has of one table.
#[derive(Debug, Default)]
struct Found {
    name: String,
    created_millis: u64,
    spans: Vec<Span>,
    /// The folder of the backup that [`Self::consider`] has chosen, and its manifest without the list of files.
    backup: Option<(String, BackupManifest)>,
    /// Whether `backup` is a second store's copy of a deleted backup.
    is_backup_deleted: bool,
    /// Why a backup or a part of the archive was left out.
    defects: Vec<String>,
    /// The time in milliseconds of the newest source that may be this table's but lacks its key, and the error.
    undecrypted: Option<(u64, String)>,
}

/// The source from which a table is restored.
#[derive(Debug)]
enum Choice<'a> {
    Archive { cut: Hlc, table: &'a TableRecord },
    Backup { folder: &'a str, manifest: &'a BackupManifest },
}

impl Found {
    fn identify(&mut self, record: &TableRecord) {
        stator_model::table::table_name_of(&record.table_arn).clone_into(&mut self.name);
        self.created_millis = record.created_millis;
    }

    /// Keeps the newest backup at or before `limit`. If all are later, it keeps the one closest to `limit`. The copy of a deleted
    /// backup is the last resort.
    fn consider(&mut self, folder: String, backup: BackupManifest, is_deleted: bool, limit: Hlc) {
        let rank = |is_deleted, cut: Hlc| (is_deleted, cut > limit, cut.0.abs_diff(limit.0));
        let held = self.backup.as_ref().map(|(_, held)| rank(self.is_backup_deleted, held.cut));
        if held.is_none_or(|held| rank(is_deleted, backup.cut) < held) {
            self.is_backup_deleted = is_deleted;
            self.backup = Some((folder, BackupManifest { partitions: Vec::new(), ..backup }));
        }
    }

    /// Chooses the archive at `common`, unless a backup at or before `limit` is newer. Falls back to the backup if there is no usable
    /// archive.
    fn choose(&self, common: Hlc, limit: Hlc) -> Option<Choice<'_>> {
        let backup = self.backup.as_ref();
        let is_newer =
            |cut| backup.is_some_and(|(_, backup)| cut < backup.cut && backup.cut <= limit);
        match self.until(common) {
            Some((cut, table)) if !is_newer(cut) => Some(Choice::Archive { cut, table }),
            _ => backup.map(|(folder, manifest)| Choice::Backup { folder, manifest }),
        }
    }

    /// Refuses a choice that a missing key may have made outdated. A repeated restore would not replace the table.
    fn refusal(&self, choice: Option<&Choice<'_>>) -> Option<String> {
        let cut = match choice? {
            Choice::Archive { cut, .. } => *cut,
            Choice::Backup { manifest, .. } => manifest.cut,
        };
        let (_, problem) =
            self.undecrypted.as_ref().filter(|(millis, _)| *millis > cut.millis())?;
        Some(format!(
            "it may have a newer state: {problem}. Add that key, or specify a restore time"
        ))
    }

    /// The first and the last second of each recovery window, in milliseconds, oldest first.
    fn windows(&self) -> Vec<(u64, u64)> {
        let window = |span: &Span| {
            Some((span.earliest()?.millis().div_ceil(1_000) * 1_000, whole(span.through)))
        };
        self.spans.iter().filter_map(window).collect()
    }

    fn warnings(&self) -> impl Iterator<Item = String> {
        let deleted = self.backup.as_ref().filter(|_| self.is_backup_deleted).map(|(_, backup)| {
            format!("only copies of deleted backups are left, such as {}", backup.backup_name)
        });
        let all = self.defects.iter().cloned().chain(deleted);
        all.map(|warning| format!("Table {}: {warning}", self.name))
    }

    /// The last timestamp at or before `wanted` to which the archive can be restored.
    fn until(&self, wanted: Hlc) -> Option<(Hlc, &TableRecord)> {
        let reaches =
            self.spans.iter().filter(|span| span.earliest().is_some_and(|first| first <= wanted));
        let last = reaches.max_by_key(|span| span.through)?;
        Some((last.through.min(wanted), &last.manifest.table))
    }
}

impl Backups {
    /// Writes the names of all tables into the store.
    pub(super) async fn list_tables_in_store(&self) -> Result<Done, RetryLater> {
        let tables = TablesManifest::of(&self.cluster.catalog.current());
        let permit = self.archive.permit(Hlc::ZERO).await.map_err(JobError::from)?;
        let key = self.archive.manifest_key().map_err(JobError::from)?;
        self.archive
            .put_in(&permit.store, TABLE_LIST, key.seal(ANY_NAME, write(&tables)))
            .await
            .map_err(JobError::from)?;
        Ok(Done { listed: Some(tables), ..Done::default() })
    }

    /// What can be restored from the folder of a cluster.
    ///
    /// # Errors
    /// The folder holds no cluster, or cannot be read.
    pub async fn recoverable(&self, location: &str) -> Result<RecoverableResponse, ApiError> {
        let store = self.cluster_at(location).await.map_err(into_api_error)?;
        let Inventory { tables: found, unreadable } =
            find_tables(&store, LATEST).await.map_err(into_api_error)?;
        let continued_in = continued_in(&store).await.map_err(into_api_error)?;
        let mut warnings = self.other_histories(&store, &continued_in).await;
        warnings.extend(unreadable);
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
            let newest_backup = found.backup.as_ref().map(|(folder, backup)| RecoverableBackup {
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
        let limit = wanted.unwrap_or(LATEST);
        let Inventory { tables: found, unreadable } =
            find_tables(&store, limit).await.map_err(into_api_error)?;
        warnings.extend(unreadable);
        let mut rights = self.restore_identities_from(&store).await?;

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
        warnings.append(&mut rights.warnings);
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
                let policy = rights.policy_of(table_id, name, request.resource_policy.take());
                let (enforced, stored) =
                    if policy.is_enforced { (policy.text, None) } else { (None, policy.text) };
                request.resource_policy = enforced;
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
                self.order(request, stored, restore, true, Instant::now() + REQUEST_TIMEOUT).await
            }
        };
        if let Err(error) = ordered {
            (table_report.source, table_report.reason) =
                (RestoreSource::Nothing, Some(error.to_string()));
        }
        table_report
    }

    async fn cluster_at(&self, location: &str) -> Result<BackupStore, JobError> {
        let own_id = uuid_text(self.cluster.identity.founding.cluster_id);
        find_cluster(self.store_at(location)?, &own_id).await
    }
}

/// Whether the table of this name is, or is being, restored from `source`.
fn is_restored_from(state: &CatalogState, name: &str, source: &SourceRow) -> bool {
    let table = state.tables.get(name).filter(|table| table.row.status != TableStatusRow::Deleting);
    let job = table.and_then(|table| state.jobs.get(&LoadId::of_restore(table.row.table_id)));
    job.and_then(|job| job.restore()).is_some_and(|restore| restore.source == *source)
}

/// Finds a cluster's folder. `store` may also be the parent folder, if that holds only one cluster besides the caller's own.
async fn find_cluster(store: BackupStore, own_id: &str) -> Result<BackupStore, JobError> {
    if cluster_id(&store).await?.is_some() {
        return Ok(store);
    }
    let (mut own, mut others) = (Vec::new(), Vec::new());
    for name in store.folders("").await? {
        let inner = store.folder(&name)?;
        match cluster_id(&inner).await? {
            Some(id) if id == own_id => own.push(inner),
            Some(_) => others.push(inner),
            None => {}
        }
    }
    let clusters = if others.is_empty() { own } else { others };
    match clusters.as_slice() {
        [one] => Ok(one.clone()),
        [] => Err(JobError::Permanent(format!("{store} is not the folder of a cluster"))),
        several => {
            let names: Vec<String> = several.iter().map(ToString::to_string).collect();
            let names = names.join(", ");
            Err(JobError::Permanent(format!(
                "{store} has several clusters or histories; name one of them: {names}"
            )))
        }
    }
}

/// The URLs of the folders in which the writers of a closed history have continued.
async fn continued_in(store: &BackupStore) -> Result<Vec<String>, JobError> {
    let url = store.to_string();
    let around = url.rsplit_once('/').map_or("", |(around, _)| around);
    Ok(successors(store).await?.iter().map(|name| format!("{around}/{name}")).collect())
}

/// Returns the start of the last full second before `through`, in milliseconds. A restore to that second needs nothing after `through`.
fn whole(through: Hlc) -> u64 {
    (through.millis() / 1_000).saturating_sub(1) * 1_000
}

/// Returns the latest second to which all open spans can be restored. If a span only becomes restorable later, returns the earliest
/// timestamp of the newest span, so that no table is left out.
fn common_moment<'a>(found: impl Iterator<Item = &'a Found>) -> Hlc {
    let open = found.flat_map(|found| &found.spans);
    let open = open.filter(|span| span.manifest.ended_millis.is_none());
    let open = open.filter_map(|span| Some((span.earliest()?, span.through)));
    let moments = open.map(|(earliest, through)| (earliest, last_of(whole(through) + 999)));
    let common = moments.reduce(|one, other| (one.0.max(other.0), one.1.min(other.1)));
    common.map_or(LATEST, |(earliest, latest)| earliest.max(latest))
}

/// Returns the folder's cluster id. The id is empty if `cluster.json` is damaged, because the folder still belongs to a cluster.
async fn cluster_id(store: &BackupStore) -> Result<Option<String>, JobError> {
    match load::<ClusterManifest>(store, "cluster.json").await {
        Ok(manifest) => Ok(Some(manifest.cluster_id)),
        Err(FileError::Damaged { .. }) => Ok(Some(String::new())),
        Err(FileError::Store(StoreError::Missing { .. })) => Ok(None),
        Err(problem) => Err(problem.into()),
    }
}

/// Finds the tables that the cluster last had, keyed by id. Each comes with its best backup for a restore to `limit`.
async fn find_tables(store: &BackupStore, limit: Hlc) -> Result<Inventory, JobError> {
    let (list, mut damaged) = (load(store, &table_list_path(store).await?).await, Vec::new());
    let living: Option<TablesManifest> = match list {
        // Without the newest key, the restore would fall back to outdated backups.
        Err(problem @ FileError::Key { .. }) => return Err(problem.into()),
        list => unless_damaged(list, &mut damaged)?,
    };
    let mut unreadable = Vec::from_iter(
        damaged.iter().map(|damage| format!("Deleted tables may be restored too: {damage}")),
    );
    let mut found: BTreeMap<String, Found> = BTreeMap::new();
    for table in living.iter().flat_map(|living| &living.tables) {
        let named = Found { name: table.table_name.clone(), ..Found::default() };
        found.insert(table.table_id.clone(), named);
    }
    let is_wanted = |id: &String| living.is_none() || found.contains_key(id);
    let ids = store.folders("tables").await?.into_iter().filter(is_wanted);
    let archives = find_archives(store, ids.collect(), &mut unreadable).await?;
    // One writer of a closed history may have deleted a backup that the other still had.
    let is_closed = !successors(store).await?.is_empty();
    let backups = store.folders("backups").await?.into_iter().map(|id| async move {
        let folder = names::backup(&id);
        if !is_closed && exists(store, &names::within(&folder, DELETED)).await? {
            return Ok(None);
        }
        match load::<BackupManifest>(store, &names::within(&folder, "backup.json")).await {
            Ok(manifest) => {
                let defect =
                    damage(check::files_of(store, &folder, &manifest, Depth::Listing).await)?;
                Ok(Some(Ok((folder, manifest, defect))))
            }
            // A backup without a manifest is incomplete.
            Err(FileError::Store(StoreError::Missing { .. })) => Ok(None),
            Err(damaged @ (FileError::Damaged { .. } | FileError::Key { .. })) => {
                Ok(Some(Err((id, damaged))))
            }
            Err(problem) => Err(JobError::from(problem)),
        }
    });
    let backups: Vec<_> = backups.collect();
    let mut backups = futures::stream::iter(backups).buffered(READ_AT_ONCE);
    found.extend(archives.into_iter().filter(|(_, table)| !table.name.is_empty()));
    let deleted = deleted_folders(store).await?;
    let mut undecrypted = None;
    while let Some(backup) = backups.try_next().await? {
        let (folder, backup, defect) = match backup {
            Some(Ok(backup)) => backup,
            Some(Err((id, damaged))) => {
                if let (FileError::Key { .. }, Some(id)) = (&damaged, JobId::parse(&id)) {
                    undecrypted = Some((BackupIdRow::from(id).millis, damaged.to_string()));
                }
                unreadable.push(format!("A backup cannot be restored: {damaged}"));
                continue;
            }
            None => continue,
        };
        let id = backup.table.table_id.clone();
        if living.is_some() && !found.contains_key(&id) {
            continue;
        }
        let table = found.entry(id).or_default();
        table.identify(&backup.table);
        match defect {
            None => {
                let is_deleted = deleted.contains(&folder);
                table.consider(folder, backup, is_deleted, limit);
            }
            Some(defect) => table
                .defects
                .push(format!("its backup {} cannot be restored: {defect}", backup.backup_name)),
        }
    }
    found.retain(|_, table| !table.name.is_empty());
    for table in found.values_mut() {
        table.undecrypted = table.undecrypted.take().max(undecrypted.clone());
    }
    unreadable.extend(drop_replaced(&mut found));
    Ok(Inventory { tables: found, unreadable })
}

/// The restorable parts of the archives of the tables with these ids.
async fn find_archives(
    store: &BackupStore,
    ids: Vec<String>,
    warnings: &mut Vec<String>,
) -> Result<Vec<(String, Found)>, JobError> {
    let closed = &ClosedTimestamps::default();
    let archives = ids
        .into_iter()
        .map(|id| async move { spans(store, &id, closed).await.map(|spans| (id, spans)) });
    let archives: Vec<_> = archives.collect();
    let archives = futures::stream::iter(archives).buffered(READ_AT_ONCE);
    let archives: Vec<_> = archives.try_collect().await?;
    // Deduplicate, because many tables share a group's manifest.
    let damaged: BTreeSet<String> = archives
        .iter()
        .flat_map(|(_, (_, damaged))| damaged)
        .map(|damage| format!("A part of an archive cannot be restored: {damage}"))
        .collect();
    warnings.extend(damaged);
    // The files of the groups are read after the spans, so that they reach at least as far as every span.
    let groups = &GroupFiles::default();
    let archives = archives.into_iter().map(|(id, (spans, unread))| async move {
        let mut table = Found::default();
        for span in spans {
            table.identify(&span.manifest.table);
            let (parts, defect) = restorable_parts(store, span, groups).await?;
            table.spans.extend(parts);
            table.defects.extend(defect.map(|defect| format!("its archive has a gap: {defect}")));
        }
        if table.spans.iter().all(|span| span.manifest.ended_millis.is_some()) {
            let problem = unread.iter().rfind(|problem| matches!(problem, FileError::Key { .. }));
            table.undecrypted = problem.map(|problem| (u64::MAX, problem.to_string()));
        }
        Ok::<_, JobError>((id, table))
    });
    let archives: Vec<_> = archives.collect();
    futures::stream::iter(archives).buffered(READ_AT_ONCE).try_collect().await
}

/// Keeps the newest table of each name, because the others were deleted before it was created. Returns a warning for each dropped table.
fn drop_replaced(found: &mut BTreeMap<String, Found>) -> Vec<String> {
    let mut youngest: BTreeMap<String, u64> = BTreeMap::new();
    for table in found.values() {
        let created = youngest.entry(table.name.clone()).or_default();
        *created = table.created_millis.max(*created);
    }
    let mut warnings = Vec::new();
    found.retain(|id, Found { name, created_millis, .. }| {
        let is_youngest = youngest.get(name) == Some(created_millis);
        if !is_youngest {
            warnings.push(format!("An older table named {name}, with the id {id}, is skipped"));
        }
        is_youngest
    });
    warnings
}

#[cfg(test)]
mod tests;
