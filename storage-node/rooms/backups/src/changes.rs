//! Finding files of changes in the store.

use stator_backup_files::names::{ChangeFile, PositionText};
use stator_backup_files::select::{MissingChanges, between, complete};
use stator_backup_files::{BackupStore, FileEntry, StoreError};
use stator_table::change_log::ChangePosition;
use stator_types::Hlc;

/// Files that one call lists.
const LISTED_AT_ONCE: usize = 10_000;
/// A bound on how far timestamps in the log are out of order, which happens because a transaction takes its timestamp before it commits. No
/// transaction lasts this long.
const OUT_OF_ORDER_MILLIS: u64 = 600_000;

/// The changes of a partition that a restore needs beside a copy.
#[derive(Debug, Clone, Copy)]
pub(super) struct Wanted {
    /// The copy includes all changes up to this log position.
    pub(super) from: ChangePosition,
    /// The copy also includes all changes up to this timestamp.
    pub(super) began: Hlc,
    /// The timestamp to restore to.
    pub(super) cut: Hlc,
    /// The log position of the last archived change, if known.
    pub(super) last: Option<ChangePosition>,
}

/// Calls `take` with pages of the change files in `folder` that sort after `after`, oldest first, until it returns `false`.
pub(super) async fn for_each_file(
    store: &BackupStore,
    folder: &str,
    mut after: String,
    mut take: impl FnMut(&[ChangeFile]) -> bool,
) -> Result<(), StoreError> {
    loop {
        let listed = store.list_after(folder, &after, LISTED_AT_ONCE).await?;
        let files: Vec<ChangeFile> = listed.iter().filter_map(ChangeFile::parse).collect();
        let goes_on = take(&files) && listed.len() == LISTED_AT_ONCE;
        let last = listed.into_iter().next_back();
        let Some(last) = last.filter(|_| goes_on) else { return Ok(()) };
        after = last.path;
    }
}

/// Finds the wanted changes in `folder`. The listing begins after the path `skipped`, which moves past the files before `wanted.from`.
pub(super) async fn find(
    store: &BackupStore,
    folder: &str,
    wanted: Wanted,
    skipped: &mut String,
) -> Result<Result<Vec<FileEntry>, MissingChanges>, StoreError> {
    let mut found = Vec::<ChangeFile>::new();
    let later = wanted.cut.millis().saturating_add(OUT_OF_ORDER_MILLIS);
    for_each_file(store, folder, skipped.clone(), |files| {
        let before =
            files.iter().take_while(|file| found.is_empty() && file.through <= wanted.from);
        if let Some(file) = before.last() {
            skipped.clone_from(&file.entry.path);
        }
        found.extend(files.iter().filter(|file| file.through > wanted.from).cloned());
        files.last().is_none_or(|file| file.entry.first.millis() <= later)
    })
    .await?;
    Ok(choose(&found, wanted))
}

/// Selects the wanted files from `files`, which must be in log order.
pub(super) fn choose(
    files: &[ChangeFile],
    wanted: Wanted,
) -> Result<Vec<FileEntry>, MissingChanges> {
    let Wanted { from, began, cut, last } = wanted;
    let is_needed = |file: &&ChangeFile| file.entry.last > began && file.entry.first <= cut;
    let reached = files.iter().filter(is_needed).map(|file| file.through).max().unwrap_or(from);
    // The start of the next file reveals a missing file before it. If there is no next file, `last` does.
    let next = files.iter().map(|file| file.after).filter(|after| *after >= reached).min();
    let through = next.or_else(|| last.filter(|last| *last > reached)).unwrap_or(reached);
    let chosen = complete(files, from, through)?;
    Ok(between(chosen, began, cut).into_iter().map(|file| file.entry.clone()).collect())
}

/// Returns the total size of the change files after a log position.
pub(super) async fn size_behind(
    store: &BackupStore,
    folder: &str,
    place: ChangePosition,
) -> Result<u64, StoreError> {
    let mut size_bytes = 0;
    for_each_file(store, folder, format!("{folder}/{}", PositionText(place)), |files| {
        size_bytes += files.iter().map(|file| file.entry.size_bytes).sum::<u64>();
        true
    })
    .await?;
    Ok(size_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(log_index: u64) -> ChangePosition {
        ChangePosition { epoch: 1, log_index, number: 0 }
    }

    /// Builds a change file between two log positions. Its timestamps equal the log indexes.
    fn file(after: u64, through: u64) -> ChangeFile {
        let entry = FileEntry {
            path: format!("{after}-{through}"),
            size_bytes: 1,
            sha256: "0".repeat(64),
            items: 1,
            first: Hlc(after + 1),
            last: Hlc(through),
        };
        ChangeFile { after: at(after), through: at(through), entry }
    }

    fn check(files: &[(u64, u64)], cut: u64, last: Option<u64>, expected: Option<&[&str]>) {
        let files: Vec<_> = files.iter().map(|(after, through)| file(*after, *through)).collect();
        let wanted = Wanted { from: at(10), began: Hlc(10), cut: Hlc(cut), last: last.map(at) };
        let chosen = choose(&files, wanted).ok();
        let chosen: Option<Vec<_>> =
            chosen.map(|files| files.into_iter().map(|file| file.path).collect());
        let expected =
            expected.map(|paths| paths.iter().map(|path| (*path).to_owned()).collect::<Vec<_>>());
        assert_eq!(chosen, expected, "{files:?} {wanted:?}");
    }

    #[test]
    fn a_restore_reads_the_changes_between_the_copy_and_its_moment() {
        let files = [(5, 12), (12, 20), (20, 30), (30, 40)];
        check(&files, 25, None, Some(&["5-12", "12-20", "20-30"]));
        check(&files, 40, Some(40), Some(&["5-12", "12-20", "20-30", "30-40"]));
        check(&files, 10, None, Some(&[]));
        check(&[], 40, None, Some(&[]));
    }

    #[test]
    fn a_missing_file_is_noticed_at_every_place() {
        check(&[(12, 20), (20, 30)], 25, None, None);
        check(&[(5, 12), (20, 30)], 25, None, None);
        // The last needed file is missing.
        check(&[(5, 12), (12, 20), (30, 40)], 25, None, None);
        check(&[(5, 12), (12, 20)], 25, Some(30), None);
        check(&[], 25, Some(30), None);
        // The missing file is not needed.
        check(&[(5, 12), (12, 20), (20, 30)], 15, Some(90), Some(&["5-12", "12-20"]));
    }
}
