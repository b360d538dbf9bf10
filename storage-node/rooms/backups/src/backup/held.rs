//! Copies a table as it was at the start of the backup, so that changes are recorded only briefly.
//!
//! Recording a change costs a write as much again as the item itself, and copying a large table takes hours.
//!
//! 1. The leader of each partition holds the items as they are ([`Engine::hold`](stator_engine::Engine::hold)), and begins to copy them.
//! 2. The latest hold sets the backup's timestamp. The changes up to it go into the backup's folder, and `held.json` notes them.
//! 3. The backup's row records that it needs no more changes. The table's archive ends, unless recovery or another backup needs it.
//! 4. The leaders finish copying the items.
//!
//! A hold is lost when the leader changes or the disk fills. That invalidates the copies of all partitions, because the changes
//! between the old holds and a new one were not recorded.

use std::sync::Arc;

use futures::future::try_join;
use serde::{Deserialize, Serialize};
use stator_backup_files::manifest::{CopyManifest, Manifest, PartitionFiles, load, write};
use stator_backup_files::{BackupStore, FileError, StoreError, names};
use stator_catalog::message::archive::CopyPeriod;
use stator_catalog::rows::{BackupRow, CopyId, RecordingRow};
use stator_replication::PartitionId;
use stator_types::Hlc;

use super::assemble::Folder;
use super::job_of;
use crate::Backups;
use crate::archives::table_by_id;
use crate::retry::{Failure, JobError, retry};
use crate::table_copy::{Held, PARTITIONS_HELD_MAX, TableCopy};

/// The file name of the [`Note`] in a backup's folder.
const NOTE: &str = "held.json";

/// The state from which the next leader resumes an unfinished backup.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Note {
    /// The span of the table's archive in which the items were held.
    span_millis: u64,
    /// The copy without its items.
    partitions: Vec<PartitionFiles>,
}

impl Manifest for Note {
    const FORMAT: &'static str = "stator-held";
}

impl Backups {
    /// Starts or resumes a held copy of the table. Also returns the backup's timestamp. Returns `None` if the backup must fall back to a
    /// live copy.
    pub(super) async fn copy_held(
        &self,
        row: &BackupRow,
        store: &BackupStore,
        path: &str,
    ) -> Result<Option<(TableCopy, Hlc)>, Failure> {
        let (table, span_millis, noted) = match row.recording {
            RecordingRow::Throughout => return Ok(None),
            RecordingRow::Briefly => {
                let (table, span_millis) = self.archived_table(row, None).await?;
                (table, span_millis, None)
            }
            RecordingRow::Over => {
                let state = self.cluster.catalog.current();
                let table = table_by_id(&state, row.table_id).map(Arc::clone);
                let table = table.ok_or_else(|| Failure("the table was deleted".to_owned()))?;
                let Some(note) = retry(|| find_note(store, path)).await? else {
                    return Ok(None);
                };
                (table, note.span_millis, Some(CopyManifest { partitions: note.partitions }))
            }
        };
        // A partition whose copy was complete may have split or moved since the note.
        let ids = table.row.partitions.iter().map(|row| row.partition_id.0);
        let is_reshaped = noted
            .as_ref()
            .is_some_and(|noted| noted.partitions.iter().map(|files| files.partition).ne(ids));
        if is_reshaped || table.row.partitions.len() > PARTITIONS_HELD_MAX {
            return Ok(None);
        }
        let held = Held::known(noted.iter().flat_map(|noted| &noted.partitions).map(|files| {
            let (from, began, ended) = (files.from, files.began.0, files.ended.0);
            (PartitionId(files.partition), CopyPeriod { from, began, ended })
        }));
        // The job id includes the span: a hold from an earlier span is useless, because that span may have lost changes. The negation keeps
        // the id distinct from that of a live copy.
        let job = CopyId(!job_of(row.id, span_millis).0);
        let copying = async {
            let items = names::within(path, "items");
            let copied = self.copy_table(&table, &items, job, Some(&held)).await;
            copied.map_err(Some)?.ok_or(None)
        };
        let recording = async {
            match noted {
                Some(noted) => Ok(noted),
                None => {
                    let path = path.to_owned();
                    let folder = Folder { store, path, table: &table, span_millis };
                    self.record_until_held(row, &folder, &held).await.map_err(Some)?.ok_or(None)
                }
            }
        };
        let (mut copy, mut recorded) = match try_join(copying, recording).await {
            Ok(both) => both,
            Err(None) => {
                let (table, backup) = (&row.table_name, &row.name);
                tracing::info!(table, backup, "restarting a backup, with changes recorded");
                return Ok(None);
            }
            Err(Some(failure)) => return Err(failure),
        };
        let cut = recorded.ended();
        // Both have the partitions in the order of the table.
        for (files, recorded) in copy.partitions.iter_mut().zip(&mut recorded.partitions) {
            files.changes = std::mem::take(&mut recorded.changes);
        }
        Ok(Some((copy, cut)))
    }

    /// Waits until all partitions are held, adds the changes up to the latest hold, and stops the recording. Returns `None` if the archive
    /// has lost changes.
    async fn record_until_held(
        &self,
        row: &BackupRow,
        folder: &Folder<'_>,
        held: &Held,
    ) -> Result<Option<CopyManifest>, Failure> {
        let rows = &folder.table.row.partitions;
        let periods = held.all(rows.len()).await;
        let partitions = rows.iter().filter_map(|partition| {
            let CopyPeriod { from, began, ended } = *periods.get(&partition.partition_id)?;
            Some(PartitionFiles {
                partition: partition.partition_id.0,
                from,
                began: Hlc(began),
                ended: Hlc(ended),
                items: Vec::new(),
                changes: Vec::new(),
            })
        });
        let mut recorded = CopyManifest { partitions: partitions.collect() };
        let cut = recorded.ended();
        if !folder.add_changes(self, &mut recorded.partitions, cut).await? {
            return Ok(None);
        }
        let path = names::within(&folder.path, NOTE);
        let note = Note { span_millis: folder.span_millis, partitions: recorded.partitions };
        retry(|| async {
            let body = self.archive.manifest_key()?.seal(&path, write(&note));
            self.archive.put_in_span(folder.span_millis, &path, body).await
        })
        .await?;
        retry(|| self.change_recording(row.id, RecordingRow::Over)).await?;
        Ok(Some(CopyManifest { partitions: note.partitions }))
    }
}

/// Reads an earlier leader's note. Returns `None` if that leader is completing the backup and has already removed the note.
async fn find_note(store: &BackupStore, folder: &str) -> Result<Option<Note>, JobError> {
    match load(store, &names::within(folder, NOTE)).await {
        Ok(note) => Ok(Some(note)),
        Err(FileError::Store(StoreError::Missing { .. })) => Ok(None),
        Err(problem) => Err(problem.into()),
    }
}
