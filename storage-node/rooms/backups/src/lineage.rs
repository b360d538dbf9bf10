//! Continues a table's archive when partitions split, move and merge.
//!
//! Before a partition ends, its span gets a file for each successor. A restore takes the changes of a copied partition together
//! with those of all its descendants. Copied partitions that have merged since are restored as one ([`joined`]). A successor
//! that never served has no changes, so its file does no harm.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use stator_backup_files::manifest::{
    GroupManifest, PartitionFiles, PartitionMark, SuccessorManifest, TableManifest, load, write,
};
use stator_backup_files::read::FileError;
use stator_backup_files::{BackupStore, FileEntry, StoreError, names};
use stator_catalog::message::Refusal;
use stator_catalog::rows::{FormerRow, FormerStateRow, ReshapeRow};
use stator_catalog::{CatalogState, Table};
use stator_core::room::ArchiveLineage;
use stator_core::routing::REQUEST_TIMEOUT;
use stator_group::faults;
use stator_group::faults::Fault;
use stator_replication::GroupId;
use stator_table::change_log::ChangePosition;
use stator_types::Hlc;
use tokio::time::Instant;

use super::Backups;
use super::changes::{Wanted, choose, find, for_each_file};
use super::describe::table_uuid;
use super::due::settings_hash;
use super::retry::JobError;
use super::source::{groups, unless_damaged};

/// The successors of each partition within one span.
#[derive(Debug, Default)]
pub(super) struct Lineage {
    span: String,
    successors: BTreeMap<u64, Vec<u64>>,
    /// Partitions whose last log position is recorded in a lineage file.
    ended: BTreeSet<u64>,
    /// Partitions that have files of changes.
    with_changes: BTreeSet<u64>,
    /// A listing cursor for each partition: all files up to the path end at or before the log position. The search for a later copy's
    /// changes resumes there.
    skipped: Mutex<BTreeMap<u64, (ChangePosition, String)>>,
}

impl Lineage {
    /// Reads a span's lineage. Call this after reading the group manifests: they drop a partition's mark only once a lineage file has it.
    pub(super) async fn of(store: &BackupStore, span: &str) -> Result<Self, StoreError> {
        // List the changes first, because a successor's lineage file is written before its first change.
        let with_changes = partitions_with_changes(store, span).await?;
        let mut lineage = Self { span: span.to_owned(), with_changes, ..Self::default() };
        for file in store.list(&names::lineage(span)).await? {
            if let Some((both, successor)) = names::parse_merge(&file.path) {
                for id in both {
                    lineage.successors.entry(id).or_default().push(successor);
                }
            }
            match names::parse_lineage(&file.path) {
                Some((id, Some(successor))) => {
                    lineage.successors.entry(id).or_default().push(successor)
                }
                Some((id, None)) => drop(lineage.ended.insert(id)),
                None => {}
            }
        }
        Ok(lineage)
    }

    pub(super) fn with_changes(&self) -> impl Iterator<Item = u64> {
        self.with_changes.iter().copied()
    }

    /// Checks that every partition that has changes after the copy descends from a copied partition.
    pub(super) async fn check(
        &self,
        store: &BackupStore,
        copy: &[PartitionFiles],
    ) -> Result<(), JobError> {
        // A successor has a greater id, so one pass downwards finds all ancestors.
        let mut known = BTreeSet::from_iter(copy.iter().map(|files| files.partition));
        for (id, successors) in self.successors.iter().rev() {
            if successors.iter().any(|successor| known.contains(successor)) {
                known.insert(*id);
            }
        }
        known.extend(copy.iter().flat_map(|files| self.family(files).into_keys()));
        let Some(began) = copy
            .iter()
            .map(|files| files.began)
            .min()
            .filter(|_| !faults::has(Fault::SuccessorsIgnored))
        else {
            return Ok(());
        };
        for &id in self.with_changes.difference(&known) {
            // The loss of a file that leads to the copy does no harm.
            let mut is_older = true;
            for_each_file(store, &names::changes(&self.span, id), String::new(), |files| {
                is_older = files.iter().all(|file| file.entry.last <= began);
                is_older
            })
            .await?;
            if !is_older {
                return Err(JobError::Permanent(format!(
                    "a file in {} that leads to partition {id} is missing in the backup store",
                    names::lineage(&self.span)
                )));
            }
        }
        Ok(())
    }

    /// Maps the copied partition and each descendant to the log position after which the copy lacks its changes.
    pub(super) fn family(&self, copied: &PartitionFiles) -> BTreeMap<u64, ChangePosition> {
        let mut family = BTreeMap::from([(copied.partition, copied.from)]);
        let mut open = vec![copied.partition];
        while let Some(id) = open.pop().filter(|_| !faults::has(Fault::SuccessorsIgnored)) {
            let successors = self.successors.get(&id).into_iter().flatten();
            for successor in successors.filter(|successor| **successor > id) {
                if family.insert(*successor, ChangePosition::default()).is_none() {
                    open.push(*successor);
                }
            }
        }
        family
    }

    /// Returns the change files of a copied partition and its descendants up to `cut`, grouped by partition.
    pub(super) async fn changes(
        &self,
        store: &BackupStore,
        copied: &PartitionFiles,
        cut: Hlc,
        groups: &[GroupManifest],
    ) -> Result<Vec<(u64, Vec<FileEntry>)>, JobError> {
        let mut changes = Vec::new();
        for (id, from) in self.family(copied) {
            let last = match self.ended.contains(&id) {
                true => Some(
                    load::<PartitionMark>(store, &names::lineage_end(&self.span, id))
                        .await?
                        .through,
                ),
                false => mark_of(groups, id).map(|mark| mark.through),
            };
            let folder = names::changes(&self.span, id);
            let wanted = Wanted { from, began: copied.began, cut, last };
            let found = if self.with_changes.contains(&id) {
                let known = self.skipped.lock().remove(&id).filter(|(place, _)| *place <= from);
                let mut skipped = known.map(|(_, path)| path).unwrap_or_default();
                let found = find(store, &folder, wanted, &mut skipped).await?;
                self.skipped.lock().insert(id, (from, skipped));
                found
            } else {
                choose(&[], wanted)
            };
            changes.push((
                id,
                found.map_err(|missing| JobError::Permanent(format!("{folder}: {missing}")))?,
            ));
        }
        Ok(changes)
    }
}

/// Joins the neighbours that need the same file of changes, because their descendants have merged.
///
/// Such a file has keys of both. Read apart, both would yield the items in it, and one might lack their later changes.
pub(super) fn joined(partitions: Vec<PartitionFiles>) -> Vec<PartitionFiles> {
    let (mut all, mut paths) = (Vec::<PartitionFiles>::new(), BTreeSet::new());
    for mut files in partitions {
        let count = files.changes.len();
        files.changes.retain(|file| paths.insert(file.path.clone()));
        match all.last_mut().filter(|_| files.changes.len() < count) {
            Some(last) => {
                (last.began, last.ended) =
                    (last.began.min(files.began), last.ended.max(files.ended));
                last.items.append(&mut files.items);
                last.changes.append(&mut files.changes);
            }
            None => all.push(files),
        }
    }
    all
}

/// Returns the groups of the successors that are newer than the span's `table.json`.
///
/// The store may apply a timed-out write of `table.json` after a newer one, which leaves it stale. Each successor has its own file,
/// which such a write cannot overwrite.
pub(super) async fn groups_since(
    store: &BackupStore,
    span: &str,
    manifest: &TableManifest,
) -> Result<Vec<u32>, FileError> {
    let Some(next_partition) = manifest.next_partition else { return Ok(Vec::new()) };
    let mut groups = Vec::new();
    for file in store.list(&names::lineage(span)).await? {
        if matches!(names::parse_lineage(&file.path), Some((_, Some(id))) if id >= next_partition) {
            // Skip a damaged file: a restore needs only the file's name, unless `table.json` is stale too.
            let loaded = load::<SuccessorManifest>(store, &file.path).await;
            groups.extend(unless_damaged(loaded, &mut Vec::new())?.and_then(|file| file.group));
        }
    }
    Ok(groups)
}

/// Returns the ids of the partitions that have a folder of changes in `span`.
async fn partitions_with_changes(
    store: &BackupStore,
    span: &str,
) -> Result<BTreeSet<u64>, StoreError> {
    let names = store.folders(&names::within(span, "changes")).await?;
    Ok(names.iter().filter_map(|name| name.parse().ok()).collect())
}

/// Returns the last archived log position of each partition in a span.
pub(super) async fn last_marks(
    store: &BackupStore,
    span: &str,
) -> Result<Vec<PartitionMark>, StoreError> {
    let mut marks = Vec::new();
    for partition in partitions_with_changes(store, span).await? {
        let mut last = None;
        for_each_file(store, &names::changes(span, partition), String::new(), |files| {
            last = last.max(files.iter().map(|file| file.through).max());
            true
        })
        .await?;
        marks.extend(last.map(|through| PartitionMark { partition, through }));
    }
    Ok(marks)
}

/// Returns the furthest mark that any of `groups` has for `partition`.
fn mark_of(groups: &[GroupManifest], partition: u64) -> Option<PartitionMark> {
    let marks = groups.iter().flat_map(|group| &group.partitions);
    marks.filter(|mark| mark.partition == partition).max_by_key(|mark| mark.through).copied()
}

/// Returns the groups that `table.json` names. A restore can reach only a timestamp that all of them have archived.
pub(super) fn groups_for_store(table: &Table) -> BTreeSet<GroupId> {
    let partitions = table.row.archived_partitions(FormerStateRow::Archived);
    partitions.map(|partition| partition.group_id).collect()
}

impl ArchiveLineage for Backups {
    fn store_knows_groups(&self, state: &CatalogState, table: &Table) -> bool {
        let span = state.archives.get(&table.row.table_id).and_then(|archive| archive.open_span());
        span.is_none_or(|span| span.settings_hash == settings_hash(table, state))
    }

    fn partitions_being_copied(&self) -> BTreeSet<stator_catalog::PartitionId> {
        self.pins.all()
    }

    fn note_successors<'a>(
        &'a self,
        table: &'a Table,
        reshape: &'a ReshapeRow,
    ) -> BoxFuture<'a, Result<(), Refusal>> {
        Box::pin(self.write_successor_files(table, reshape))
    }

    fn note_end<'a>(
        &'a self,
        table: &'a Table,
        former: &'a FormerRow,
    ) -> BoxFuture<'a, Result<(), Refusal>> {
        Box::pin(self.end_archive_of(table, former))
    }
}

impl Backups {
    /// Writes the files that name the successors, if the changes of the sources are archived.
    async fn write_successor_files(
        &self,
        table: &Table,
        reshape: &ReshapeRow,
    ) -> Result<(), Refusal> {
        let archive =
            table.row.extras.archive.filter(|_| reshape.storage_id == table.row.storage_id);
        let Some(archive) = archive else { return Ok(()) };
        let span = names::span(&table_uuid(table.row.table_id), archive.span_millis);
        let mut sources = reshape.sources.iter().map(|source| source.partition_id.0);
        let (Some(partition), second) = (sources.next(), sources.next()) else { return Ok(()) };
        for row in &reshape.successors {
            let (successor, group) = (row.partition_id.0, Some(row.group_id.0));
            let path = match second {
                Some(second) => names::lineage_merge(&span, [partition, second], successor),
                None => names::lineage_successor(&span, partition, successor),
            };
            let body = write(&SuccessorManifest { partition, successor, group });
            self.archive
                .put_in_span(archive.span_millis, &path, body)
                .await
                .map_err(|_| Refusal::NotExecuted)?;
        }
        Ok(())
    }

    /// Waits until a group that is new to the table has archived as far as the source group. `table.json` must not name it earlier, or the
    /// latest restorable time would move backwards.
    pub(super) async fn await_new_group(&self, table: &Table) -> Result<(), Refusal> {
        let own = table
            .row
            .extras
            .layout
            .reshapes
            .iter()
            .filter(|row| row.storage_id == table.row.storage_id);
        let moves = own.filter_map(|row| Some((row.source_group(), row.target()?.group_id)));
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let waits = moves.map(|(source, target)| async move {
            let old = self.archive.archive_progress(source, Hlc::ZERO, deadline).await?;
            let wanted = Hlc(old.through.max(1));
            let new = self.archive.archive_progress(target, wanted, deadline).await?;
            if new.through >= wanted.0 { Ok(()) } else { Err(Refusal::NotExecuted) }
        });
        futures::future::try_join_all(Vec::from_iter(waits)).await.map(drop)
    }

    /// Asks the groups to rewrite their manifests, which are missing or stale in the store. Returns a transient error for the caller to
    /// pass on.
    pub(super) async fn publish_again(&self, groups: &[GroupId]) -> JobError {
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        if let Ok(stamp) = self.archive.timestamp_after_writes(groups).await {
            let asked =
                groups.iter().map(|group| self.archive.archive_progress(*group, stamp, deadline));
            futures::future::join_all(Vec::from_iter(asked)).await;
        }
        JobError::Transient("the backup store lacks the newest file of a group".to_owned())
    }

    /// Waits until the store has the last changes of a former partition. Then records their end position in a lineage file.
    async fn end_archive_of(&self, table: &Table, former: &FormerRow) -> Result<(), Refusal> {
        let span = table.row.extras.archive.map(|archive| archive.span_millis);
        let Some(span_millis) = span.filter(|_| span == former.span_millis) else { return Ok(()) };
        let (id, group) = (former.partition.partition_id, former.partition.group_id);
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let progress = self.archive.archive_progress(group, Hlc(former.ended), deadline).await?;
        // A gap ends the span.
        if progress.through < former.ended || progress.gaps.iter().any(|gap| gap.partition_id == id)
        {
            return Err(Refusal::NotExecuted);
        }
        let noted = async {
            let groups = groups(&self.archive.standing_permit().await?.store, &[group]).await?;
            if groups.iter().any(|group| group.closed < Hlc(former.ended)) {
                return Err(self.publish_again(&[group]).await);
            }
            if let Some(mark) = mark_of(&groups, id.0) {
                let span = names::span(&table_uuid(table.row.table_id), span_millis);
                self.archive
                    .put_in_span(span_millis, &names::lineage_end(&span, id.0), write(&mark))
                    .await?;
            }
            Ok::<(), JobError>(())
        };
        noted.await.map_err(|_| Refusal::NotExecuted)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use stator_backup_files::names::ChangeFile;

    use super::*;

    /// 1 moved to 3 before the copy at timestamp 10. Then 2 moved to 4, and 4 merged with 9.
    #[tokio::test]
    async fn a_lost_lineage_file_is_noticed_if_the_restore_needs_it() {
        let (from, began) = (ChangePosition::default(), Hlc(10));
        let copy = [2, 9, 3].map(|partition| PartitionFiles {
            partition,
            from,
            began,
            ended: began,
            items: Vec::new(),
            changes: Vec::new(),
        });
        let files = [
            names::lineage_successor("s", 1, 3),
            names::lineage_successor("s", 2, 4),
            names::lineage_merge("s", [4, 9], 10),
        ];
        assert_eq!(names::parse_lineage(&files[2]), None);
        for (lost, is_whole) in files.iter().zip([true, false, false]) {
            let store = BackupStore::in_memory();
            let changes = [(1, Hlc(5)), (4, Hlc(20)), (10, Hlc(30))].map(|(id, last)| {
                let entry = FileEntry {
                    path: String::new(),
                    size_bytes: 0,
                    sha256: "0".repeat(64),
                    items: 1,
                    first: last,
                    last,
                };
                ChangeFile::new(&names::changes("s", id), from, from, entry).entry.path
            });
            for path in files.iter().chain(&changes).filter(|path| *path != lost) {
                store.put(path, Bytes::new()).await.unwrap();
            }
            let lineage = Lineage::of(&store, "s").await.unwrap();
            assert_eq!(lineage.check(&store, &copy).await.is_ok(), is_whole, "{lost}");
        }
    }
}
