//! Turns backup and restore requests into orders for the leader of the meta group.
//!
//! CreateBackup needs no preparation here: it goes straight to `backup/plan.rs`.

use bytes::Bytes;
use serde_json::Value;
use stator_admin_api::{RestoreTableRequest, RestoreTableResponse};
use stator_backup_files::manifest::TableRecord;
use stator_backup_files::read::FileError;
use stator_backup_files::{StoreError, names};
use stator_catalog::CatalogState;
use stator_catalog::message::ControlOperation;
use stator_catalog::rows::{
    BackupIdRow, BackupStateRow, JobRow, LaterSettingsRow, RestoreRow, SourceRow, SpanRow,
    StoreFaultRow, SubjectRow, TableId,
};
use stator_catalog::store::Files;
use stator_catalog::unavailable::STORE_LACKS_FILES;
use stator_formats::message::encode;
use stator_kit::task::boxed;
use stator_model::error::{ApiError, ErrorCode};
use stator_model::operations::{
    BackupDescription, BackupStatus, CreateTableRequest, JobId, ListBackupsRequest,
    ListBackupsResponse, RestoreTableFromBackupRequest, RestoreTableFromBackupResponse,
    RestoreTableToPointInTimeRequest, TableOverrides, backup_table_not_found, stream_label,
};
use stator_model::table::{TableSettings, table_name_of};
use stator_tables::describe::{chosen_settings, seconds};
use stator_types::Hlc;
use tokio::time::Instant;

use super::Backups;
use super::describe::{no_backup, table_uuid};
use super::restore::plan::{REPLICA_REGIONS, RestoreOrder, STORED_POLICY, check_target};
use super::retry::JobError;
use super::source::Source;
use super::window::second_at;
use crate::archives::table_by_id;
use crate::describe::{
    backup_by_arn, backup_description, backup_summary, is_visible, recorded_table,
};
use crate::lineage::groups_for_store;

impl Backups {
    /// Answers DescribeBackup from this node's catalog. A backup that has lost files shows as DELETED, because DynamoDB has no status for
    /// that.
    ///
    /// # Errors
    /// BackupNotFoundException.
    pub fn describe_backup(&self, arn: &str) -> Result<BackupDescription, ApiError> {
        let state = self.cluster.catalog.current();
        let found = backup_by_arn(&state, arn).zip(state.cluster.as_deref());
        let (row, cluster) = found.ok_or_else(|| no_backup(&state, arn))?;
        let mut description = backup_description(row, cluster)?;
        if state.loss_of(row).is_some() {
            description.backup_details.backup_status = BackupStatus::Deleted;
        }
        Ok(description)
    }

    /// Answers ListBackups from this node's catalog.
    pub fn list_backups(&self, request: &ListBackupsRequest) -> ListBackupsResponse {
        let state = self.cluster.catalog.current();
        let cluster = state.cluster.as_deref();
        let visible = state.backups.values().filter(|row| is_visible(row));
        request.page(visible.filter_map(|row| {
            let mut summary = backup_summary(row, cluster?);
            if state.loss_of(row).is_some() {
                summary.backup.backup_status = BackupStatus::Deleted;
            }
            Some(summary)
        }))
    }

    /// Makes a table from a backup. Returns the answer of RestoreTableFromBackup.
    ///
    /// # Errors
    /// The API error to return to the client.
    #[boxed]
    pub async fn restore_from_backup(
        &self,
        request: &RestoreTableFromBackupRequest,
        deadline: Instant,
    ) -> Result<Bytes, ApiError> {
        self.refresh_store_view().await;
        self.cluster.barrier(deadline).await?;
        let (state, arn) = (self.cluster.catalog.current(), &request.backup_arn);
        let row = backup_by_arn(&state, arn).ok_or_else(|| no_backup(&state, arn))?;
        if row.state == BackupStateRow::Creating {
            let message = format!("Backup is being created: {arn}");
            return Err(ApiError::new(ErrorCode::BackupInUseException, message));
        }
        if let Some(reason) = state.loss_of(row) {
            let message = format!("Backup not found: {arn}. It cannot be restored: {reason}");
            return Err(ApiError::new(ErrorCode::BackupNotFoundException, message));
        }
        let record = recorded_table(row)?;
        let restore = RestoreRow {
            table_name: request.target_table_name.clone(),
            source: SourceRow::Backup(row.id),
            backup_arn: Some(arn.clone()),
            table_arn: Some(record.table_arn.clone()),
            restore_date_time: seconds(row.id.millis),
            later: LaterSettingsRow::default(),
        };
        let settings = record.request().map_err(ApiError::internal)?.settings;
        self.order_restore(restore, &settings, Some(&record), &request.overrides, deadline).await
    }

    /// Starts a point-in-time restore into a new table. Returns the response of RestoreTableToPointInTime.
    ///
    /// # Errors
    /// The API error to return to the client.
    #[boxed]
    pub async fn restore_to_point_in_time(
        &self,
        request: &RestoreTableToPointInTimeRequest,
        deadline: Instant,
    ) -> Result<Bytes, ApiError> {
        self.cluster.barrier(deadline).await?;
        let name = table_name_of(&request.source_table);
        let table = self.cluster.catalog.table(name).filter(|table| table.is_active());
        let table = table.ok_or_else(|| backup_table_not_found(name))?;
        let window = self.window_at(&table, request.restore_date_time).await?;
        let time = request.restore_time(name, window)?;
        let restore = RestoreRow {
            table_name: request.target_table_name.clone(),
            source: SourceRow::Table { table_id: table.row.table_id, cut: second_at(time).0 },
            backup_arn: None,
            table_arn: Some(table.arn.clone()),
            restore_date_time: time,
            later: LaterSettingsRow::default(),
        };
        self.order_restore(restore, &chosen_settings(&table), None, &request.overrides, deadline)
            .await
    }

    /// Makes a table from files, which need not belong to this cluster.
    ///
    /// # Errors
    /// The API error to return to the client, for example if the location has no such files.
    #[boxed]
    pub async fn restore_from_location(
        &self,
        request: &RestoreTableRequest,
        deadline: Instant,
    ) -> Result<RestoreTableResponse, ApiError> {
        request.check()?;
        let (url, time) = (&request.location, request.restore_date_time);
        let source = self.source_at(url, time.map(second_at)).await.map_err(into_api_error)?;
        let restore = RestoreRow {
            table_name: request.table_name.clone(),
            source: SourceRow::Location { url: url.clone(), cut: source.cut.0 },
            backup_arn: None,
            table_arn: Some(source.table.table_arn.clone()),
            restore_date_time: time.unwrap_or_else(|| seconds(source.cut.millis())),
            later: LaterSettingsRow::default(),
        };
        let settings = source.table.request().map_err(ApiError::validation)?.settings;
        let answer = self
            .order_restore(restore, &settings, Some(&source.table), &request.overrides, deadline)
            .await?;
        let RestoreTableFromBackupResponse { table_description } =
            RestoreTableFromBackupResponse::parse(&answer)?;
        Ok(RestoreTableResponse { table_description })
    }

    /// Orders a restore into a new table, whose settings are those of `source` with `overrides` applied.
    async fn order_restore(
        &self,
        restore: RestoreRow,
        source: &TableSettings,
        record: Option<&TableRecord>,
        overrides: &TableOverrides,
        deadline: Instant,
    ) -> Result<Bytes, ApiError> {
        // DynamoDB checks the target table's name before it validates the overrides.
        check_target(&self.cluster.catalog.current(), &restore)?;
        let settings = overrides.restore(source, &restore.table_name)?;
        let further = self.further_members(record, &restore.table_name, None);
        self.order(CreateTableRequest::from(settings), further, restore, false, deadline).await
    }

    /// Returns the members that an order has beside those of CreateTable, for a restore of `record` as the table `name`.
    ///
    /// A replica that returns under its own name in its own Region is still a replica. Under any other it is an ordinary table.
    pub(super) fn further_members(
        &self,
        record: Option<&TableRecord>,
        name: &str,
        stored_policy: Option<String>,
    ) -> Vec<(&'static str, Value)> {
        let replica = record.filter(|record| {
            record.global_region.as_deref() == Some(self.cluster.region())
                && table_name_of(&record.table_arn) == name
                && !record.replica_regions.is_empty()
        });
        let regions =
            replica.map(|record| (REPLICA_REGIONS, record.replica_regions.clone().into()));
        regions
            .into_iter()
            .chain(stored_policy.map(|policy| (STORED_POLICY, policy.into())))
            .collect()
    }

    /// Asks the leader of the meta group to create and load the new table.
    pub(super) async fn order(
        &self,
        request: CreateTableRequest,
        further: Vec<(&str, Value)>,
        restore: RestoreRow,
        is_one_of_all: bool,
        deadline: Instant,
    ) -> Result<Bytes, ApiError> {
        let mut create_table = String::from_utf8_lossy(&request.to_json()).into_owned();
        for (member, value) in further {
            create_table.insert_str(1, &format!("\"{member}\":{value},"));
        }
        let order = RestoreOrder { create_table, restore, is_one_of_all };
        self.cluster.control(ControlOperation::RestoreTable, encode(&order), deadline).await
    }

    /// The files that a job reads.
    pub(super) async fn source_of(&self, job: &JobRow) -> Result<Source, JobError> {
        match job.restore().map(|restore| &restore.source) {
            Some(SourceRow::Backup(id)) => self.source_of_backup(*id).await,
            Some(SourceRow::Table { table_id, cut }) => {
                self.source_of_table(*table_id, Hlc(*cut), Hlc(*cut)).await
            }
            Some(SourceRow::Location { url, cut }) => self.source_at(url, Some(Hlc(*cut))).await,
            None => Err(JobError::Permanent("the job has no source".to_owned())),
        }
    }

    /// Finds the files of one of this cluster's backups. Uses the second store if the first lacks some of them.
    #[boxed]
    pub async fn source_of_backup(&self, id: BackupIdRow) -> Result<Source, JobError> {
        let (state, subject) = (self.cluster.catalog.current(), SubjectRow::Backup(id));
        let folder = names::backup(&JobId::from(id).to_string());
        let mut stores = vec![self.archive.store_of(&state, subject)?];
        stores.extend(self.second_stores_of(&state, subject));
        if state.files_of(subject) != Files::Complete {
            stores.rotate_left(1);
        }
        let mut first_problem = None;
        for store in stores {
            match Source::of_backup(store.folder(&folder)?).await {
                Ok(source) => return Ok(source),
                Err(problem) => drop(first_problem.get_or_insert_with(|| JobError::from(problem))),
            }
        }
        match (first_problem, state.files_of(subject)) {
            (Some(problem), Files::Complete | Files::Defective(_)) => Err(problem),
            _ => Err(JobError::Transient(format!("the backup store lacks {folder}"))),
        }
    }

    /// Finds the files from which a table of this cluster can be read at any timestamp from `since` to `cut`.
    #[boxed]
    pub async fn source_of_table(
        &self,
        table_id: TableId,
        since: Hlc,
        cut: Hlc,
    ) -> Result<Source, JobError> {
        let state = self.cluster.catalog.current();
        if matches!(state.store_fault(), Some(StoreFaultRow::Missing { .. })) {
            return Err(JobError::Transient(format!(
                "the backup store cannot be used: {STORE_LACKS_FILES}"
            )));
        }
        let not_archived = || {
            let [from, to] = [since, cut].map(|stamp| stream_label(stamp.millis()));
            let times =
                if from == to { format!("at {to}") } else { format!("between {from} and {to}") };
            JobError::Permanent(format!(
                "the backup store does not have the table as it was {times}"
            ))
        };
        let span = span_with(&state, table_id, since, cut).ok_or_else(not_archived)?;
        if span.settings_hash == 0 {
            return Err(JobError::Transient("table.json is being written".to_owned()));
        }
        let store = self
            .archive
            .store_of(&state, SubjectRow::Span { table_id, began_millis: span.began_millis })?;
        let folder = names::span(&table_uuid(table_id), span.began_millis);
        match (Source::of_span_in(&store, folder, since, cut).await?, table_by_id(&state, table_id))
        {
            (Some(source), _) => Ok(source),
            (None, Some(table)) if span.ended.is_none() => {
                Err(self.publish_again(&Vec::from_iter(groups_for_store(table))).await)
            }
            (None, _) => Err(not_archived()),
        }
    }

    /// Requests a check of the source files of a failed restore.
    pub(super) fn suspect(&self, source: &SourceRow) {
        let subject = match *source {
            SourceRow::Backup(id) => Some(SubjectRow::Backup(id)),
            SourceRow::Table { table_id, cut } => {
                let state = self.cluster.catalog.current();
                let span = span_with(&state, table_id, Hlc(cut), Hlc(cut));
                span.map(|span| SubjectRow::Span { table_id, began_millis: span.began_millis })
            }
            SourceRow::Location { .. } => None,
        };
        self.store_work.checks.add(|requests| requests.suspects.extend(subject));
    }

    /// Finds the backup or table archive at `url`, which may belong to any cluster.
    async fn source_at(&self, url: &str, cut: Option<Hlc>) -> Result<Source, JobError> {
        let mut folder = self.store_at(url)?;
        let parent = url.trim_end_matches('/').rsplit_once('/');
        if let Some(history) = parent.and_then(|(parent, _)| parent.strip_suffix("/backups"))
            && let Ok(history) = self.store_at(history)
        {
            folder =
                folder.encrypted_since(self.guard_history(history).await?.encrypted_since_millis());
        }
        match Source::of_backup(folder.clone()).await {
            Err(FileError::Store(StoreError::Missing { .. })) => {}
            Ok(source) if cut.is_some_and(|cut| cut != source.cut) => {
                return Err(JobError::Permanent(format!(
                    "{folder} holds a backup, which is a single point in time: omit the restore time"
                )));
            }
            found => return Ok(found?),
        }
        let neither = || {
            JobError::Permanent(format!("{folder} has neither a backup nor the archive of a table"))
        };
        let (cluster, table) = url.split_once("/tables/").ok_or_else(neither)?;
        let table = table.split('/').next().unwrap_or_default();
        Source::of_archive(&self.guard_history(self.store_at(cluster)?).await?, table, cut).await
    }
}

/// Returns the table's newest span that, according to the catalog, has all changes from `since` to `cut`.
fn span_with(state: &CatalogState, table_id: TableId, since: Hlc, cut: Hlc) -> Option<&SpanRow> {
    state.archives.get(&table_id)?.spans.iter().rev().find(|span| {
        let subject = SubjectRow::Span { table_id, began_millis: span.began_millis };
        span.copies.first().is_some_and(|copy| Hlc(copy.ended) <= since)
            && span.ended.is_none_or(|ended| cut <= Hlc(ended))
            && state.is_verifiable(subject)
    })
}

/// Converts an error about a user-supplied location into an API error.
pub(super) fn into_api_error(obstacle: JobError) -> ApiError {
    match obstacle {
        JobError::Transient(reason) => ApiError::unavailable(reason),
        JobError::Permanent(reason) | JobError::Key(reason) => ApiError::validation(reason),
    }
}
