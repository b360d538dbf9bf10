//! Making one backup.
//!
//! 1. The table's changes go to the archive from now on, if they did not already.
//! 2. The leaders copy all partitions into the backup's folder while clients write. The changes up to the backup's timestamp go there too.
//!    - A [`held`] copy comes first. Its timestamp is at the start, and changes are recorded only until then.
//!    - If that is interrupted, the backup restarts with a live copy. Its timestamp is at or after the end of the copy.
//!    - The last backup of a deleted table uses a live copy: the newest one of its archive, if there is one.
//! 3. `backup.json` names all files. It is written once and last, and read back.
//! 4. The last backup of a deleted table is downloaded and verified against its checksums, because the table's data is removed next. The
//!    leader retries that backup instead of failing it.
//!
//! A restarted task reuses the complete copies of partitions. If `backup.json` exists, the task only updates the row. If two
//! leaders work on the same backup for a moment, the first `backup.json` counts, and all files that it does not name are removed.

mod assemble;
mod held;
pub mod plan;

use std::sync::Arc;
use std::time::Duration;

use stator_backup_files::check::Depth;
use stator_backup_files::manifest::BackupManifest;
use stator_backup_files::{BackupStore, check, names};
use stator_catalog::Table;
use stator_catalog::rows::{
    BackupIdRow, BackupMakerRow, BackupRow, BackupStateRow, CopyId, FilesRow, RecordingRow,
    Row as _, SubjectRow, backup_key, files_key,
};
use stator_core::change::Change;
use stator_core::routing::REQUEST_TIMEOUT;
use stator_kit::task::boxed;
use stator_model::operations::JobId;
use stator_types::Hlc;
use tokio::time::timeout;

use self::assemble::{Folder, find_manifest, finish};
use super::Backups;
use super::driver::Done;
use super::recovery::copy_job;
use super::retry::{Failure, JobError, RetryBudget, RetryLater, retry};
use super::table_copy::TableCopy;
use crate::archives::table_by_id;
use crate::describe::{arn_of_backup, global_region, recorded_table};
use crate::lineage::{groups_for_store, joined};

/// The pause before retrying the last backup of a deleted table. By then the leaders of the partitions have forgotten the copies of
/// the failed attempt.
const LAST_BACKUP_AGAIN: Duration = Duration::from_secs(90);

/// The item count and size of a table's copy. Until the backup is complete, its row reports the last count, which may be hours old.
#[derive(Debug, Clone, Copy)]
pub(super) struct Counted {
    item_count: u64,
    size_bytes: u64,
}

impl From<BackupManifest> for Counted {
    fn from(BackupManifest { item_count, size_bytes, .. }: BackupManifest) -> Self {
        Self { item_count, size_bytes }
    }
}

/// Identifies the copies for a backup to the leaders of the partitions.
pub(super) fn job_of(id: BackupIdRow, span_millis: u64) -> CopyId {
    CopyId(copy_job(span_millis, id.millis).0 ^ u128::from(id.random) << 96)
}

impl Backups {
    /// Makes a backup. If that is impossible, the backup is removed, and its row says why.
    #[boxed]
    pub async fn make_backup(&self, id: BackupIdRow) -> Result<Done, RetryLater> {
        let state = self.cluster.catalog.current();
        let Some(row) = state.backups.get(&id) else { return Ok(Done::default()) };
        let history = state.history_number();
        self.move_to_history(id, history).await?;
        let made = match row.made_by {
            BackupMakerRow::User => self.try_backup(row, history, false).await,
            BackupMakerRow::System => match self.try_last_backup(row, history).await {
                Err(Failure(reason)) => {
                    self.metrics.backed_up("failed");
                    tracing::error!(
                        table = row.table_name,
                        reason,
                        "the last backup of a deleted table failed; will retry"
                    );
                    return Ok(Done::for_now(LAST_BACKUP_AGAIN));
                }
                made => made,
            },
        };
        let next = match &made {
            Ok(_) => BackupStateRow::Available,
            Err(Failure(reason)) => BackupStateRow::Removed {
                since_millis: self.cluster.now_millis(),
                failure: Some(reason.clone()),
            },
        };
        let counted = made.as_ref().ok().copied();
        let (table, backup) = (&row.table_name, &row.name);
        match made {
            Ok(_) => {
                self.metrics.backed_up("ok");
                tracing::info!(table, backup, "a backup is complete");
            }
            Err(Failure(reason)) => {
                self.metrics.backed_up("failed");
                tracing::error!(table, backup, reason, "a backup has failed");
            }
        }
        self.change_backup(id, &BackupStateRow::Creating, next, counted).await?;
        Ok(Done::default())
    }

    /// Records that the backup's files go into the current history, if it was requested in an earlier one.
    async fn move_to_history(&self, id: BackupIdRow, history: u32) -> Result<(), JobError> {
        let subject = SubjectRow::Backup(id);
        if self.cluster.catalog.current().is_in_present_history(subject) {
            return Ok(());
        }
        let row = FilesRow { subject, history, checked_in: history, defect: None };
        let rows = vec![(files_key(subject), Some(row.encode()))];
        self.change_for_backups(|_, _| Change::of_rows(rows, Vec::new())).await
    }

    /// Tries the newest copy of the archive first, and then the table itself.
    async fn try_last_backup(&self, row: &BackupRow, history: u32) -> Result<Counted, Failure> {
        let path = &names::backup(&JobId::from(row.id).to_string());
        let attempt = |takes_copy| async move {
            let made = async {
                let counted = Box::pin(self.try_backup(row, history, takes_copy)).await?;
                let store = retry(|| self.archive.permit_in(history)).await?.store;
                retry(|| check::backup(&store, path, Depth::Contents)).await.map(|()| counted)
            };
            let made = made.await;
            if made.is_err() {
                retry(|| async {
                    self.archive.permit_in(history).await?.store.delete_folder(path).await
                })
                .await?;
            }
            made
        };
        // The archive may have files that are plain, or that need a retired key.
        if self.cluster.catalog.current().is_encrypted() {
            return attempt(false).await;
        }
        match attempt(true).await {
            Err(Failure(reason)) => {
                tracing::warn!(
                    table = row.table_name,
                    reason,
                    "the last backup of a deleted table reads the table instead of its archive"
                );
                attempt(false).await
            }
            made => made,
        }
    }

    /// Copies the table into the store of `history` and finishes the backup.
    /// If an earlier attempt has written the manifest, it finishes from that and copies nothing.
    async fn try_backup(
        &self,
        row: &BackupRow,
        history: u32,
        takes_copy: bool,
    ) -> Result<Counted, Failure> {
        let mut record = recorded_table(row).map_err(|error| Failure(error.to_string()))?;
        let store = &retry(|| self.archive.permit_in(history)).await?.store;
        let path = names::backup(&JobId::from(row.id).to_string());
        if let Some(manifest) = retry(|| find_manifest(store, &path)).await? {
            return Ok(finish(self, history, &path, &manifest).await?.into());
        }
        let (mut copy, cut) = match self.copy_held(row, store, &path).await? {
            Some(copied) => copied,
            None => {
                retry(|| self.change_recording(row.id, RecordingRow::Throughout)).await?;
                self.copy_live(row, store, &path, takes_copy).await?
            }
        };
        for file in copy.partitions.iter_mut().flat_map(|files| &mut files.items) {
            file.path = names::within("items", &file.path);
        }
        record.global_region = global_region(&self.cluster.catalog.current(), &record);
        let manifest = BackupManifest {
            backup_arn: self.backup_arn(row),
            backup_name: row.name.clone(),
            backup_type: match row.made_by {
                BackupMakerRow::User => "USER".to_owned(),
                BackupMakerRow::System => "SYSTEM".to_owned(),
            },
            created_millis: row.id.millis,
            table: record,
            cut,
            size_bytes: copy.bytes,
            item_count: copy.items,
            partitions: joined(copy.partitions),
        };
        Ok(finish(self, history, &path, &manifest).await?.into())
    }

    /// Copies the table while its changes are recorded. Also returns the backup's timestamp.
    async fn copy_live(
        &self,
        row: &BackupRow,
        store: &BackupStore,
        path: &str,
        takes_copy: bool,
    ) -> Result<(TableCopy, Hlc), Failure> {
        let mut lost = None;
        loop {
            let (table, span_millis) = self.archived_table(row, lost).await?;
            let folder = Folder { store, path: path.to_owned(), table: &table, span_millis };
            let taken = if takes_copy { folder.take_copy(self).await? } else { None };
            let (copy, least_cut) = match taken {
                // The archive's copy may be old. The changes after it must reach the table's last write.
                Some(copy) => {
                    let groups = Vec::from_iter(groups_for_store(&table));
                    (Some(copy), retry(|| self.archive.timestamp_after_writes(&groups)).await?)
                }
                None => {
                    let (items, job) = (names::within(path, "items"), job_of(row.id, span_millis));
                    (self.copy_table(&table, &items, job, None).await?, Hlc::ZERO)
                }
            };
            let Some(mut copy) = copy else { continue };
            let ended = copy.partitions.iter().map(|files| files.ended).max();
            let cut = ended.unwrap_or_default().max(least_cut);
            if folder.add_changes(self, &mut copy.partitions, cut).await? {
                return Ok((copy, cut));
            }
            // The archive has lost changes. Everything restarts with the next span.
            lost = Some(span_millis);
        }
    }

    /// Returns the ARN of the backup, or an empty string before the cluster is initialized.
    pub fn backup_arn(&self, row: &BackupRow) -> String {
        let state = self.cluster.catalog.current();
        state.cluster.as_deref().map(|cluster| arn_of_backup(row, cluster)).unwrap_or_default()
    }

    /// Waits until the table's changes are archived in a span other than `lost`. Returns the table and the span's start time.
    /// The backup's row makes `Work::SwitchArchive` due, which starts the archive.
    pub(super) async fn archived_table(
        &self,
        row: &BackupRow,
        lost: Option<u64>,
    ) -> Result<(Arc<Table>, u64), Failure> {
        let mut versions = self.cluster.catalog.versions();
        let mut retry_budget = RetryBudget::new();
        loop {
            let state = self.cluster.catalog.current();
            let table = table_by_id(&state, row.table_id);
            let table = table.ok_or_else(|| Failure("the table was deleted".to_owned()))?;
            let archive = state.archives.get(&row.table_id);
            let open =
                archive.and_then(|archive| archive.open_span()).map(|span| span.began_millis);
            let recorded = table.row.extras.archive.map(|reader| reader.span_millis);
            if let Some(span) = open.filter(|span| Some(*span) != lost)
                && recorded == open
                && table.row.readers_settled
                && state.may_begin_copy(table)
// A held copy cannot follow a partition to its successors.
&& (row.recording == RecordingRow::Throughout || !table.row.is_handing_over())
            {
                return Ok((Arc::clone(table), span));
            }
            if timeout(REQUEST_TIMEOUT, versions.changed()).await.is_err() {
                let unavailable = self.archive.store_state.unavailable().map(|why| why.reason);
                let reason = unavailable
                    .unwrap_or_else(|| "the table's partitions do not answer".to_owned());
                retry_budget.wait(JobError::Transient(reason)).await?;
            }
        }
    }

    /// Sets how long the table's changes are recorded for a backup in progress.
    pub(super) async fn change_recording(
        &self,
        id: BackupIdRow,
        recording: RecordingRow,
    ) -> Result<(), JobError> {
        self.change_for_backups(|state, _| {
            let held = state
                .backups
                .get(&id)
                .filter(|row| row.state == BackupStateRow::Creating && row.recording != recording);
            let Some(held) = held else { return Change::default() };
            let row = BackupRow { recording, ..(**held).clone() };
            Change::of_rows(vec![(backup_key(id), Some(row.encode()))], Vec::new())
        })
        .await
    }

    /// Changes the state of a backup, if it still has the state `from`.
    pub(super) async fn change_backup(
        &self,
        id: BackupIdRow,
        from: &BackupStateRow,
        to: BackupStateRow,
        counted: Option<Counted>,
    ) -> Result<(), JobError> {
        self.change_for_backups(|state, _| {
            let held = state.backups.get(&id).filter(|row| row.state == *from);
            let Some(held) = held else { return Change::default() };
            let mut row = BackupRow { state: to, ..(**held).clone() };
            if let Some(Counted { item_count, size_bytes }) = counted {
                (row.item_count, row.size_bytes) = (item_count, size_bytes);
            }
            Change::of_rows(vec![(backup_key(id), Some(row.encode()))], Vec::new())
        })
        .await
    }
}
