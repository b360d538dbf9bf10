//! Deletes the files of backups and spans that nobody needs any more (ADR 0036).
//!
//! The leader of the meta group first writes a note beside the files. It deletes them a day later, under a new permit, and so only
//! if no other writer has appeared. It deletes nothing in a history that the cluster has left.

use std::time::Duration;

use stator_backup_files::manifest::{CopyManifest, load, write};
use stator_backup_files::notes::{DELETED, DeletionNote, EXPIRED};
use stator_backup_files::retention::{is_in_copy, oldest};
use stator_backup_files::{BackupStore, names};
use stator_catalog::CatalogState;
use stator_catalog::rows::{
    ArchiveRow, BackupIdRow, BackupStateRow, CopyRow, Row as _, SpanRow, SubjectRow, TableId,
    UnaskedRecoveryRow, archive_key, backup_key, files_key,
};
use stator_catalog::store::Files;
use stator_core::change::Change;
use stator_model::operations::JobId;
use stator_types::Hlc;

use super::Backups;
use super::changes::for_each_file;
use super::describe::table_uuid;
use super::driver::Done;
use super::due::needs_archive_files;
use super::lineage::Lineage;
use super::recovery::copy_folder;
use super::retry::{JobError, RetryLater};
use crate::archives::table_by_id;
use crate::describe::recovery_of;
use crate::due::{cuts_of, is_recorded_for_backup};

const HOUR_MILLIS: u64 = 60 * 60 * 1_000;
/// The pause before a retry to write a deletion note to the second store.
const SECOND_STORE_AGAIN: Duration = Duration::from_secs(300);

impl Backups {
    /// Removes a backup that was deleted, has failed or has expired.
    pub(super) async fn remove_backup(&self, id: BackupIdRow) -> Result<Done, RetryLater> {
        let (state, subject) = (self.cluster.catalog.current(), SubjectRow::Backup(id));
        let Some(row) = state.backups.get(&id) else { return Ok(Done::default()) };
        let BackupStateRow::Removed { since_millis, .. } = row.state else {
            let removed =
                BackupStateRow::Removed { since_millis: self.cluster.now_millis(), failure: None };
            self.change_backup(id, &row.state, removed, None).await?;
            return Ok(Done::default());
        };
        let folder = names::backup(&JobId::from(id).to_string());
        let rest = self.delete_after_note(&state, subject, &folder, "backup.json").await?;
        // Write the tombstone at once, so that a recovery from the second store also sees the deletion.
        if !state.is_inherited(subject) && !self.tombstone_in_second_store(row, since_millis).await
        {
            return Ok(Done::for_now(SECOND_STORE_AGAIN));
        }
        if let Some(rest) = rest {
            return Ok(Done::for_now(rest));
        }
        let rows = vec![(backup_key(id), None), (files_key(subject), None)];
        self.change_for_backups(|_, _| Change::of_rows(rows, Vec::new())).await?;
        Ok(Done::default())
    }

    /// Marks all spans of an archive that nobody needs as removed.
    pub(super) async fn forget_archive(&self, table_id: TableId) -> Result<Done, RetryLater> {
        let now = self.cluster.now_millis();
        self.change_for_backups(|state, _| {
            let held = state.archives.get(&table_id).filter(|row| !needs_archive_files(state, row));
            let Some(held) = held else { return Change::default() };
            let mut row = ArchiveRow::clone(held);
            row.spans.iter_mut().for_each(|span| mark_removed(span, now));
            Change::of_rows(
                vec![(archive_key(table_id), encode_if_needed(state, &row))],
                Vec::new(),
            )
        })
        .await?;
        Ok(Done::default())
    }

    /// Removes a span that the catalog marks as removed.
    pub(super) async fn remove_span(
        &self,
        table_id: TableId,
        began_millis: u64,
    ) -> Result<Done, RetryLater> {
        let (state, subject) =
            (self.cluster.catalog.current(), SubjectRow::Span { table_id, began_millis });
        let folder = names::span(&table_uuid(table_id), began_millis);
        if let Some(rest) = self.delete_after_note(&state, subject, &folder, "table.json").await? {
            return Ok(Done::for_now(rest));
        }
        self.change_for_backups(|state, _| {
            let Some(held) = state.archives.get(&table_id) else { return Change::default() };
            let mut row = ArchiveRow::clone(held);
            row.spans.retain(|span| span.began_millis != began_millis);
            let archive = (archive_key(table_id), encode_if_needed(state, &row));
            Change::of_rows(vec![archive, (files_key(subject), None)], Vec::new())
        })
        .await?;
        Ok(Done::default())
    }

    /// Writes a folder's deletion note, or deletes the folder. Returns how long the files still have to stay, or `None` when the catalog may forget them.
    async fn delete_after_note(
        &self,
        state: &CatalogState,
        subject: SubjectRow,
        folder: &str,
        manifest: &str,
    ) -> Result<Option<Duration>, JobError> {
        if !state.may_delete(subject) {
            return Ok(None);
        }
        let (path, delay) = (names::within(folder, DELETED), self.timing.deletion_delay);
        let note = DeletionNote::find(&self.archive.history_store(state)?, &path).await?;
        let rest = note.map(|note| note.remaining(delay, self.cluster.retention_millis()));
        if rest.is_some_and(|rest| !rest.is_zero()) {
            return Ok(rest);
        }
        let store = self.archive.permit_in(state.history_number()).await?.store;
        if note.is_none() {
            let note = DeletionNote { noted_millis: self.cluster.now_millis(), before_copy: None };
            self.archive.put_in(&store, &path, write(&note)).await?;
            return Ok(Some(delay));
        }
        // Delete the manifest first: if it outlived the deletion note, it would look valid again.
        store.delete(&[names::within(folder, manifest)]).await?;
        store.delete_folder(folder).await?;
        Ok(None)
    }

    /// Removes the copies and changes of a span that precede the table's recovery window.
    pub(super) async fn expire_span(
        &self,
        table_id: TableId,
        began_millis: u64,
    ) -> Result<(), JobError> {
        let (state, now) = (self.cluster.catalog.current(), self.cluster.retention_millis());
        let subject = SubjectRow::Span { table_id, began_millis };
        let (Some(span), Some(oldest)) =
            (state.span(table_id, began_millis), oldest_needed(&state, table_id, now))
        else {
            return Ok(());
        };
        if span.ended.is_some_and(|ended| Hlc(ended) < oldest) || state.is_inherited(subject) {
            return self.change_span(table_id, began_millis, |span| mark_removed(span, now)).await;
        }
        let may_write = state.is_in_present_history(subject) && state.store_fault().is_none();
        let base = base_copy(span, state.files_of(subject), oldest).filter(|_| may_write);
        let Some(base) = base else { return Ok(()) };
        let folder = names::span(&table_uuid(table_id), began_millis);
        let path = names::within(&folder, EXPIRED);
        let note = DeletionNote::find(&self.archive.history_store(&state)?, &path).await?;
        if note.is_some_and(|note| !note.remaining(self.timing.deletion_delay, now).is_zero()) {
            return Ok(());
        }
        let store = self.archive.permit_in(state.history_number()).await?.store;
        // The window may have grown since the note.
        let noted = note.and_then(|note| note.before_copy).unwrap_or(0).min(base.began_millis);
        if let Some(kept) = span.copies.iter().skip(1).find(|copy| copy.began_millis == noted)
            && !state.files_of(subject).breaks(kept)
        {
            delete_before(&store, &folder, span, kept).await?;
            let forget = |span: &mut SpanRow| span.copies.retain(|copy| copy.began_millis >= noted);
            self.change_span(table_id, began_millis, forget).await?;
        }
        if noted < base.began_millis {
            let note = DeletionNote { noted_millis: now, before_copy: Some(base.began_millis) };
            self.archive.put_in(&store, &path, write(&note)).await?;
        }
        Ok(())
    }

    /// Applies `change` to the table's span that began at `began_millis`, if the catalog still has it.
    async fn change_span(
        &self,
        table_id: TableId,
        began_millis: u64,
        change: impl FnOnce(&mut SpanRow) + Send,
    ) -> Result<(), JobError> {
        self.change_archive(table_id, |row| {
            row.spans.iter_mut().find(|span| span.began_millis == began_millis).map(change);
        })
        .await
    }
}

/// Marks `span` as removed and ended, and forgets its copies. A repeated call keeps the first time of removal.
fn mark_removed(span: &mut SpanRow, now_millis: u64) {
    span.removed_millis.get_or_insert(now_millis);
    (span.ended, span.copying_millis) = (span.ended.or(Some(0)), None);
    span.copies.clear();
}

/// `None` if the row is no longer needed.
fn encode_if_needed(state: &CatalogState, row: &ArchiveRow) -> Option<bytes::Bytes> {
    // Even without spans, the row may hold a setting, such as an opt-out from default recovery.
    let has_setting =
        row.unasked != UnaskedRecoveryRow::Unset && table_by_id(state, row.table_id).is_some();
    (has_setting || !row.spans.is_empty()).then(|| row.encode())
}

/// Returns the oldest timestamp that a restore or export of the table may need. `None` while nothing may expire.
fn oldest_needed(state: &CatalogState, table_id: TableId, now_millis: u64) -> Option<Hlc> {
    // A backup that is being made may need older changes than recovery does.
    let table =
        table_by_id(state, table_id).filter(|_| !is_recorded_for_backup(state, table_id))?;
    let (days, since_millis) = recovery_of(state, table)?;
    let held: Vec<Hlc> = cuts_of(state, table_id).collect();
    // Keep an extra hour: a restore to the oldest second may be about to start.
    let window = oldest(now_millis.saturating_sub(HOUR_MILLIS), days, &held);
    Some(if held.is_empty() { window.max(Hlc(since_millis << 16)) } else { window })
}

/// Returns the copy from which a restore to `oldest` starts, if older copies exist. A broken copy never supersedes an older one.
fn base_copy<'a>(span: &'a SpanRow, files: Files<'_>, oldest: Hlc) -> Option<&'a CopyRow> {
    let later = span.copies.iter().skip(1);
    later.rev().find(|copy| Hlc(copy.ended) <= oldest && !files.breaks(copy))
}

/// Deletes the copies before `kept`, and then the changes that `kept` already includes.
async fn delete_before(
    store: &BackupStore,
    folder: &str,
    span: &SpanRow,
    kept: &CopyRow,
) -> Result<(), JobError> {
    let manifest: CopyManifest =
        load(store, &names::within(&copy_folder(folder, kept), "copy.json")).await?;
    for copy in span.copies.iter().filter(|copy| copy.began_millis < kept.began_millis) {
        store.delete_folder(&copy_folder(folder, copy)).await?;
    }
    let lineage = Lineage::of(store, folder).await?;
    for id in lineage.with_changes() {
        let mut paths = Vec::new();
        for_each_file(store, &names::changes(folder, id), String::new(), |files| {
            let before = paths.len();
            let gone = files.iter().filter(|file| is_in_copy(&manifest, id, file));
            paths.extend(gone.map(|file| file.entry.path.clone()));
            // The expired files sort first.
            paths.len() - before == files.len()
        })
        .await?;
        store.delete(&paths).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use stator_catalog::rows::DefectRow;

    use super::*;

    #[test]
    fn only_a_copy_that_can_be_restored_makes_older_ones_superfluous() {
        let copy = |began_millis| CopyRow { began_millis, ended: began_millis + 5, size_bytes: 1 };
        let span = SpanRow { copies: [10, 20, 30].map(copy).to_vec(), ..SpanRow::new(1) };
        let base =
            |files, oldest| base_copy(&span, files, Hlc(oldest)).map(|copy| copy.began_millis);
        assert_eq!(
            [15, 24, 25, 35].map(|oldest| base(Files::Complete, oldest)),
            [None, None, Some(20), Some(30)]
        );
        let defect = DefectRow { broken_copies: vec![30], ..DefectRow::default() };
        assert_eq!(base(Files::Defective(&defect), 99), Some(20));
        assert_eq!(base(Files::Unverified, 99), None);
    }
}
