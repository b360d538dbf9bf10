//! Copies of tables with recovery, and the removal of what it does not need any more.
//!
//! A restore to a past second begins with a copy and adds the changes since then. So the archive gets a new copy every day, or when
//! the changes have outgrown the last one. What is older than the window of recovery goes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::changes::{for_each_file, size_behind};
use super::driver::Done;
use super::due::needs_archive_files;
use super::lineage::Lineage;
use super::patience::{Later, Obstacle, Patience};
use crate::backup_files::manifest::{CopyManifest, load, write};
use crate::backup_files::read::FileError;
use crate::backup_files::retention::{ArchivedCopy, Span, oldest, superfluous};
use crate::backup_files::{BackupStore, StoreError, names};
use crate::cluster::catalog::rows::{
    ArchiveRow, CopyRow, Row as _, SpanRow, UnaskedRecoveryRow, archive_key,
};
use crate::cluster::control::{Change, table_uuid};
use crate::cluster::handle::Cluster;
use crate::hlc::Hlc;

const HOUR_MILLIS: u64 = 60 * 60 * 1_000;
/// How often the leader looks what can be removed, and how much has changed.
const CLEAN_EVERY: Duration = Duration::from_secs(3_600);
/// After so long nobody writes into a folder who began before it was removed. Then it is removed again.
pub(super) const LATE_WRITES: Duration = Duration::from_secs(300);

impl Cluster {
    /// Makes a copy of a table, for restores to later moments.
    pub(super) async fn copy_for_recovery(&self, table_id: u128) -> Result<Done, Later> {
        let now = self.now_millis();
        self.change_archive(table_id, |row| {
            if let Some(span) = row.open_span_mut() {
                span.copying_millis.get_or_insert(now);
            }
        })
        .await?;
        let state = self.catalog.current();
        let archive = state.archives.get(&table_id);
        let span = archive.and_then(|row| row.open_span());
        let begun = span.and_then(|span| Some((span.began_millis, span.copying_millis?)));
        // No hand-over begins from here on.
        let table = state.table_by_id(table_id).filter(|table| !table.row.is_handing_over());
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
        let mut patience = Patience::new();
        // A leader that was deposed may have finished the same copy. Then that one counts.
        let manifest = loop {
            let store = self.archive.store().map_err(Obstacle::from)?;
            let written = match store.put_new(&path, write(&own)).await {
                Ok(_) => load::<CopyManifest>(store, &path).await,
                Err(problem) => Err(problem.into()),
            };
            match written {
                Ok(manifest) => break manifest,
                Err(problem) => patience.wait(problem).await?,
            }
        };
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
        tracing::info!(
            table = table.row.name,
            items = copied.items,
            "a copy for recovery is complete"
        );
        Ok(Done::default())
    }

    /// Removes what no restore needs any more, and finds out how much has changed since the last copy.
    pub(super) async fn clean_archive(&self, table_id: u128) -> Result<Done, Later> {
        let state = self.catalog.current();
        let found = (state.table_by_id(table_id), state.archives.get(&table_id));
        let (Some(table), Some(archive)) = found else { return Ok(Done::default()) };
        self.remove_spans(table_id).await?;
        let recovery = state.recovery_of(table).filter(|_| !state.is_recorded_for_backup(table_id));
        let Some((days, since_millis)) = recovery else {
            // A backup that is being made may need older changes than recovery does.
            return Ok(Done::for_now(CLEAN_EVERY));
        };
        let held: Vec<Hlc> = state.cuts_of(table_id).collect();
        // Somebody may be about to restore to the oldest second.
        let window = oldest(self.now_millis().saturating_sub(HOUR_MILLIS), days, &held);
        let oldest = if held.is_empty() { window.max(Hlc(since_millis << 16)) } else { window };
        let store = self.archive.store().map_err(Obstacle::from)?;
        let spans = spans_of(store, archive).await?;
        let gone = superfluous(&spans, oldest).folders;
        for folder in &gone {
            store.delete_folder(folder).await.map_err(Obstacle::from)?;
        }
        let kept = spans.iter().filter(|span| !gone.contains(&span.folder));
        for span in kept {
            remove_changes(store, span, oldest).await?;
        }
        // Copies that are not there any more have no manifest, whoever removed them.
        let copies = spans.iter().flat_map(|span| &span.copies).map(|copy| copy.folder.as_str());
        let copies: BTreeSet<&str> =
            copies.filter(|folder| !gone.iter().any(|gone| gone == folder)).collect();
        let (uuid, known) = (table_uuid(table_id), archive.spans.clone());
        self.change_archive(table_id, |row| {
            row.spans.retain(|span| !gone.contains(&names::span(&uuid, span.began_millis)));
            for span in &mut row.spans {
                let before = known.iter().find(|known| known.began_millis == span.began_millis);
                let folder = names::span(&uuid, span.began_millis);
                span.copies.retain(|copy| {
                    let is_new = before.is_none_or(|before| !before.copies.contains(copy));
                    is_new || copies.contains(copy_folder(&folder, copy).as_str())
                });
            }
        })
        .await?;
        let open = spans.last().filter(|span| span.ended.is_none());
        let mut grown = None;
        if let Some((span, copy)) = open.and_then(|span| Some((span, span.copies.last()?))) {
            let mut bytes = 0;
            let lineage = Lineage::of(store, &span.folder).await.map_err(Obstacle::from)?;
            for (id, from) in
                copy.manifest.partitions.iter().flat_map(|files| lineage.family(files))
            {
                let folder = names::changes(&span.folder, id);
                bytes += size_behind(store, &folder, from).await.map_err(Obstacle::from)?;
            }
            grown = Some((table_id, bytes));
        }
        Ok(Done { rest: CLEAN_EVERY, grown, listed: None })
    }

    /// Removes everything that the store has of a table, and then the row.
    pub(super) async fn forget_archive(&self, table_id: u128) -> Result<Done, Later> {
        let now = self.now_millis();
        // First in the catalog, so that nobody relies on the files any more.
        self.change_for_backups(|state, _| {
            let held = state.archives.get(&table_id).filter(|row| !needs_archive_files(state, row));
            let Some(held) = held else { return Change::default() };
            let mut row = (**held).clone();
            for span in row.spans.iter_mut().filter(|span| span.removed_millis.is_none()) {
                span.removed_millis = Some(now);
                (span.ended, span.copying_millis) = (span.ended.or(Some(0)), None);
                span.copies.clear();
            }
            if row == **held {
                return Change::default();
            }
            Change::of_rows(vec![(archive_key(table_id), Some(row.encode()))], Vec::new())
        })
        .await?;
        self.remove_spans(table_id).await?;
        self.change_for_backups(|state, _| {
            let has_table = state.table_by_id(table_id).is_some();
            let is_over = |row: &ArchiveRow| {
                // The row also says that nobody wants recovery.
                row.spans.is_empty() && !(has_table && row.unasked != UnaskedRecoveryRow::Unset)
            };
            match state.archives.get(&table_id) {
                Some(row) if is_over(row) => {
                    Change::of_rows(vec![(archive_key(table_id), None)], Vec::new())
                }
                _ => Change::default(),
            }
        })
        .await?;
        Ok(Done::for_now(LATE_WRITES))
    }

    /// Removes the files of the spans that the catalog calls removed. After a while it does so again, because somebody may still have been
    /// writing, and then the spans go from the row.
    async fn remove_spans(&self, table_id: u128) -> Result<(), Later> {
        let state = self.catalog.current();
        let Some(archive) = state.archives.get(&table_id) else { return Ok(()) };
        let removed = archive.spans.iter().filter_map(|span| {
            let since = span.removed_millis?;
            Some((span.began_millis, since))
        });
        let removed: BTreeMap<u64, u64> = removed.collect();
        if removed.is_empty() {
            return Ok(());
        }
        let store = self.archive.store().map_err(Obstacle::from)?;
        let late = u64::try_from(LATE_WRITES.as_millis()).unwrap_or(u64::MAX);
        let over = self.now_millis().saturating_sub(late);
        for span in removed.keys() {
            let folder = names::span(&table_uuid(table_id), *span);
            store.delete_folder(&folder).await.map_err(Obstacle::from)?;
        }
        self.change_archive(table_id, |row| {
            let is_over = |span: &SpanRow| {
                removed.get(&span.began_millis).is_some_and(|since| *since <= over)
            };
            row.spans.retain(|span| !is_over(span));
        })
        .await?;
        Ok(())
    }
}

/// The spans of an archive with their copies, and without their changes.
async fn spans_of(store: &BackupStore, row: &ArchiveRow) -> Result<Vec<Span>, Later> {
    let uuid = table_uuid(row.table_id);
    let mut spans = Vec::new();
    for span in row.spans.iter().filter(|span| span.removed_millis.is_none()) {
        let folder = names::span(&uuid, span.began_millis);
        let mut copies = Vec::new();
        for copy in &span.copies {
            let folder = copy_folder(&folder, copy);
            match load(store, &names::within(&folder, "copy.json")).await {
                Ok(manifest) => copies.push(ArchivedCopy { folder, manifest }),
                Err(FileError::Store(StoreError::Missing { .. })) => {}
                Err(problem) => return Err(Obstacle::from(problem).into()),
            }
        }
        let (ended, changes) = (span.ended.map(Hlc), BTreeMap::new());
        spans.push(Span { folder, ended, copies, changes });
    }
    Ok(spans)
}

/// Identifies a copy to the leaders of the partitions.
pub(super) fn copy_job(span_millis: u64, name: u64) -> u128 {
    u128::from(span_millis) << 64 | u128::from(name)
}

pub(super) fn copy_folder(span: &str, copy: &CopyRow) -> String {
    names::copy(span, &format!("{:014}", copy.began_millis))
}

/// Removes the oldest files of changes, which no copy needs.
async fn remove_changes(store: &BackupStore, span: &Span, oldest: Hlc) -> Result<(), Later> {
    let partitions = span.copies.iter().flat_map(|copy| &copy.manifest.partitions);
    let lineage = Lineage::of(store, &span.folder).await.map_err(Obstacle::from)?;
    let ids: BTreeSet<u64> =
        partitions.map(|files| files.partition).chain(lineage.partitions()).collect();
    for id in ids {
        let mut paths = Vec::new();
        for_each_file(store, &names::changes(&span.folder, id), String::new(), |files| {
            let part = Span { changes: BTreeMap::from([(id, files.to_vec())]), ..span.clone() };
            let gone = superfluous(std::slice::from_ref(&part), oldest).files;
            // They lie in front.
            let all = gone.len() == files.len();
            paths.extend(gone);
            all
        })
        .await
        .map_err(Obstacle::from)?;
        store.delete(&paths).await.map_err(Obstacle::from)?;
    }
    Ok(())
}
