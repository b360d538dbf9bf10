//! Putting the files of a backup into its folder: the changes beside the copy, and the manifest.

use std::collections::BTreeMap;

use futures::{StreamExt as _, TryStreamExt as _};
use stator_backup_files::envelope::FileKey;
use stator_backup_files::manifest::{BackupManifest, CopyManifest, PartitionFiles, load, write};
use stator_backup_files::{BackupStore, FileEntry, FileError, StoreError, names};
use stator_catalog::Table;
use stator_catalog::rows::SubjectRow;
use stator_core::routing::REQUEST_TIMEOUT;
use stator_replication::GroupId;
use stator_types::Hlc;
use tokio::time::Instant;

use crate::Backups;
use crate::describe::table_uuid;
use crate::lineage::{Lineage, groups_for_store};
use crate::recovery::copy_folder;
use crate::retry::{Failure, JobError, RetryBudget, retry};
use crate::source::groups;
use crate::table_copy::TableCopy;

/// How many files are copied concurrently within the store.
const FILES_AT_ONCE: usize = 8;

/// The folder of a backup that is being made.
pub(super) struct Folder<'a> {
    pub(super) store: &'a BackupStore,
    pub(super) path: String,
    /// The table, which is archived in the span that began at `span_millis`.
    pub(super) table: &'a Table,
    pub(super) span_millis: u64,
}

impl Folder<'_> {
    fn span(&self) -> String {
        names::span(&table_uuid(self.table.row.table_id), self.span_millis)
    }

    /// Reuses the newest copy in the table's archive. Returns `None` if there is none, or if it is broken.
    pub(super) async fn take_copy(&self, backups: &Backups) -> Result<Option<TableCopy>, Failure> {
        let state = backups.cluster.catalog.current();
        let archive = state.archives.get(&self.table.row.table_id);
        let span = archive.and_then(|row| row.open_span());
        let span = span.filter(|span| span.began_millis == self.span_millis);
        let subject =
            SubjectRow::Span { table_id: self.table.row.table_id, began_millis: self.span_millis };
        let copy = span.and_then(|span| span.copies.last());
        let Some(copy) = copy.filter(|copy| !state.files_of(subject).breaks(copy)) else {
            return Ok(None);
        };
        let from = copy_folder(&self.span(), copy);
        let path = names::within(&from, "copy.json");
        let manifest: CopyManifest = retry(|| load(self.store, &path)).await?;
        let files = manifest.partitions.iter().flat_map(|files| &files.items);
        self.take_files(files, &from, "items").await?;
        let size = backups.cluster.sizes().of(self.table.row.storage_id);
        let (partitions, items, bytes) = (manifest.partitions, size.items, size.bytes);
        Ok(Some(TableCopy { partitions, items, bytes }))
    }

    /// Copies files from the folder `from` into the backup's subfolder `to`. Each keeps its relative path.
    async fn take_files(
        &self,
        files: impl Iterator<Item = &FileEntry>,
        from: &str,
        to: &str,
    ) -> Result<(), Failure> {
        let to = names::within(&self.path, to);
        let copies = files.map(|file| {
            let (from, to) = (names::within(from, &file.path), names::within(&to, &file.path));
            async move {
                let mut retry_budget = RetryBudget::new();
                while let Err(problem) = self.store.copy(&from, &to).await {
                    retry_budget.wait(problem).await?;
                }
                Ok::<(), Failure>(())
            }
        });
        let copies: Vec<_> = copies.collect();
        futures::stream::iter(copies).buffer_unordered(FILES_AT_ONCE).try_collect().await
    }

    /// Adds the changes up to `cut` to the files of each partition, as soon as they are archived. Returns `false` if the archive has lost
    /// some.
    pub(super) async fn add_changes(
        &self,
        backups: &Backups,
        partitions: &mut [PartitionFiles],
        cut: Hlc,
    ) -> Result<bool, Failure> {
        let Some(ids) = self.archived_groups(backups, cut).await? else { return Ok(false) };
        // Leaders that know of the next span no longer report the gap that ended this one.
        let state = backups.cluster.catalog.current();
        let archive = state.archives.get(&self.table.row.table_id);
        let open = archive.and_then(|row| row.open_span()).map(|span| span.began_millis);
        if open != Some(self.span_millis) {
            return Ok(false);
        }

        let groups = retry(|| async {
            let groups = groups(self.store, &ids).await?;
            // Only the group manifests can prove that no change file is missing.
            match groups.iter().all(|group| group.closed >= cut) {
                true => Ok(groups),
                false => Err(backups.publish_again(&ids).await),
            }
        })
        .await?;
        let span = self.span();
        let lineage = retry(|| Lineage::of(self.store, &span)).await?;
        retry(|| lineage.check(self.store, partitions)).await?;
        for files in partitions {
            let found = retry(|| lineage.changes(self.store, files, cut, &groups)).await?;
            files.changes.clear();
            for (id, found) in found {
                files.changes.extend(self.take_changes(id, found).await?);
            }
        }
        Ok(true)
    }

    /// Waits until the table's changes up to `cut` are archived, and returns the groups that had some. `None` if the archive has lost some.
    async fn archived_groups(
        &self,
        backups: &Backups,
        cut: Hlc,
    ) -> Result<Option<Vec<GroupId>>, Failure> {
        let (mut retry_budget, soon) = (RetryBudget::new(), || Instant::now() + REQUEST_TIMEOUT);
        loop {
            let table = backups.newest_of(self.table)?;
            match backups.archive.table_archived_through(&table, cut, soon()).await {
                Ok(archived) if archived.through >= cut => {
                    // A partition may have moved to another group meanwhile. A move that begins from now on ends after `cut`.
                    retry(|| backups.cluster.catch_up(soon())).await?;
                    let awaited = groups_for_store(&table);
                    if groups_for_store(&*backups.newest_of(self.table)?).is_subset(&awaited) {
                        return Ok(Some(Vec::from_iter(awaited)));
                    }
                }
                Ok(archived) if archived.has_gap => return Ok(None),
                Ok(_) => {
                    let reason = "changes wait for the backup store".to_owned();
                    retry_budget.wait(JobError::Transient(reason)).await?;
                }
                Err(refusal) => retry_budget.wait(refusal).await?,
            }
        }
    }

    /// Copies files with changes of one partition into the backup's folder.
    async fn take_changes(
        &self,
        id: u64,
        mut found: Vec<FileEntry>,
    ) -> Result<Vec<FileEntry>, Failure> {
        let from = names::changes(&self.span(), id);
        for file in &mut found {
            file.path = file.path.rsplit('/').next().unwrap_or_default().to_owned();
        }
        let to = format!("changes/{id}");
        self.take_files(found.iter(), &from, &to).await?;
        for file in &mut found {
            file.path = names::within(&to, &file.path);
        }
        Ok(found)
    }
}

/// Returns the backup's manifest if it exists. It is written only after all the files that it names.
pub(super) async fn find_manifest(
    store: &BackupStore,
    folder: &str,
) -> Result<Option<BackupManifest>, JobError> {
    match load(store, &names::within(folder, "backup.json")).await {
        Ok(manifest) => Ok(Some(manifest)),
        Err(FileError::Store(StoreError::Missing { .. })) => Ok(None),
        Err(problem) => Err(problem.into()),
    }
}

/// Writes the manifest unless one exists, and returns the stored one. Checks that the store has every file that it names, and deletes all
/// other files in the folder.
pub(super) async fn finish(
    backups: &Backups,
    history: u32,
    folder: &str,
    own: &BackupManifest,
) -> Result<BackupManifest, Failure> {
    let write = || async {
        let store = backups.archive.permit_in(history).await?.store;
        let key = backups.archive.manifest_key()?;
        write_once(&store, &key, folder, own)
            .await
            .map(|(written, stored)| (store, written, stored))
    };
    let (store, written, stored) = retry(write).await?;
    let mut superfluous = stored;
    superfluous.remove(&names::within(folder, "backup.json"));
    let files = written.partitions.iter().flat_map(|part| part.items.iter().chain(&part.changes));
    for file in files {
        let path = names::within(folder, &file.path);
        if superfluous.remove(&path) != Some(file.size_bytes) {
            return Err(Failure(format!(
                "{path} is missing in the backup store or has the wrong size"
            )));
        }
    }
    let superfluous: Vec<String> = superfluous.into_keys().collect();
    if let Err(problem) = store.delete(&superfluous).await {
        tracing::debug!(%problem, folder, "cannot delete the unused files of a backup");
    }
    Ok(written)
}

/// Writes the manifest unless one exists. Returns the stored manifest, and the size of every file in the folder.
async fn write_once(
    store: &BackupStore,
    key: &FileKey,
    folder: &str,
    own: &BackupManifest,
) -> Result<(BackupManifest, BTreeMap<String, u64>), JobError> {
    let path = names::within(folder, "backup.json");
    store.put_new(&path, key.seal(&path, write(own))).await?;
    let written = load(store, &path).await?;
    let stored = store.list(folder).await?;
    Ok((written, stored.into_iter().map(|file| (file.path, file.size_bytes)).collect()))
}
