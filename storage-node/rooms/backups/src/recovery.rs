//! Makes the base copies for point-in-time recovery.
//!
//! A point-in-time restore starts from a copy and applies the later changes. So the archive gets a new copy after a day with changes, when
//! the changes have outgrown the last copy, or when files of the last copy are missing.

pub mod plan;

use std::time::Duration;

use stator_backup_files::check::Depth;
use stator_backup_files::manifest::{CopyManifest, load, write};
use stator_backup_files::{check, names};
use stator_catalog::rows::{CopyId, CopyRow, TableId};

use super::Backups;
use super::check::damage;
use super::describe::table_uuid;
use super::driver::Done;
use super::retry::{JobError, RetryLater, retry};
use crate::archives::table_by_id;

/// Pause after a copy whose files did not arrive in the store.
const COPY_AGAIN_AFTER: Duration = Duration::from_secs(60);

impl Backups {
    /// Makes a copy of a table, for restores to later moments.
    pub(super) async fn copy_for_recovery(&self, table_id: TableId) -> Result<Done, RetryLater> {
        let now = self.cluster.now_millis();
        self.change_archive(table_id, |row| {
            if let Some(span) = row.open_span_mut() {
                span.copying_millis.get_or_insert(now);
            }
        })
        .await?;
        let state = self.cluster.catalog.current();
        let archive = state.archives.get(&table_id);
        let span = archive.and_then(|row| row.open_span());
        let begun = span.and_then(|span| Some((span.began_millis, span.copying_millis?)));
        // No merge can hand over now that `copying_millis` is set.
        let table = table_by_id(&state, table_id).filter(|table| state.may_begin_copy(table));
        let (Some(table), Some((span, name))) = (table, begun) else {
            return Ok(Done::default());
        };
        let uuid = table_uuid(table_id);
        let folder = names::copy(&names::span(&uuid, span), &format!("{name:014}"));
        let Some(copied) = self.copy_table(table, &folder, copy_job(span, name), None).await?
        else {
            return Ok(Done::default());
        };
        let path = names::within(&folder, "copy.json");
        let own = CopyManifest { partitions: copied.partitions };
        // A deposed leader may have finished the same copy. The first manifest wins.
        let finish = || async {
            let store = self.archive.permit_in_span(span, own.ended()).await?.store;
            store.put_new(&path, self.archive.manifest_key()?.seal(&path, write(&own))).await?;
            let manifest: CopyManifest = load(&store, &path).await?;
            let items = Vec::from_iter(manifest.partitions.iter().flat_map(|files| &files.items));
            let defect = damage(check::files(&store, &folder, &items, Depth::Listing).await)?;
            if defect.is_some() {
                store.delete_folder(&folder).await?;
            }
            Ok::<_, JobError>((manifest, defect))
        };
        let (manifest, defect) = retry(finish).await?;
        if let Some(reason) = defect {
            tracing::error!(
                table = table.row.name,
                reason,
                "a PITR snapshot is damaged; taking a new one"
            );
            self.change_archive(table_id, |row| {
                row.open_span_mut().into_iter().for_each(|open| open.copying_millis = None);
            })
            .await?;
            return Ok(Done::for_now(COPY_AGAIN_AFTER));
        }
        let files = manifest.partitions.iter().flat_map(|partition| &partition.items);
        let copy = CopyRow {
            began_millis: name,
            ended: manifest.ended().0,
            size_bytes: files.map(|file| file.size_bytes).sum(),
        };
        self.change_archive(table_id, |row| {
            let open = row.open_span_mut().filter(|open| open.began_millis == span);
            if let Some(open) = open.filter(|open| open.copying_millis == Some(name)) {
                open.copying_millis = None;
                open.copies.push(copy);
            }
        })
        .await?;
        tracing::info!(table = table.row.name, items = copied.items, "a PITR snapshot is complete");
        Ok(Done::default())
    }
}

/// Identifies a copy to the leaders of the partitions.
pub(super) fn copy_job(span_millis: u64, name: u64) -> CopyId {
    CopyId(u128::from(span_millis) << 64 | u128::from(name))
}

pub(super) fn copy_folder(span: &str, copy: &CopyRow) -> String {
    names::copy(span, &format!("{:014}", copy.began_millis))
}
