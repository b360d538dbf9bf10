//! How the archive of a table goes on when partitions split and move.
//!
//! Before a partition ends, its span gets a file for each successor. A restore takes the changes of a copied partition together
//! with those of all its descendants. They have only keys of that partition, because archived partitions do not merge. A successor
//! that never served has no changes, so its file does no harm.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;
use tokio::time::Instant;

use super::Backups;
use super::changes::{Wanted, choose, find, for_each_file};
use super::describe::table_uuid;
use super::due::settings_hash;
use super::retry::JobError;
use super::source::groups;
use crate::backup_files::manifest::{
    GroupManifest, PartitionFiles, PartitionMark, SuccessorManifest, load, write,
};
use crate::backup_files::{BackupStore, FileEntry, StoreError, names};
use crate::cluster::catalog::rows::{FormerRow, FormerStateRow, JobStateRow, ReshapeRow};
use crate::cluster::catalog::{CatalogState, Table};
use crate::cluster::core::routing::REQUEST_TIMEOUT;
use crate::cluster::faults::{self, Fault};
use crate::cluster::message::Refusal;
use crate::replication::GroupId;
use crate::table::change_log::ChangePosition;
use crate::types::Hlc;

/// Which partitions have followed which within one span.
#[derive(Debug, Default)]
pub(super) struct Lineage {
    span: String,
    successors: BTreeMap<u64, Vec<u64>>,
    /// Partitions of which a file says where their changes end.
    ended: BTreeSet<u64>,
    /// Partitions that have files of changes.
    with_changes: BTreeSet<u64>,
    /// For each partition, a path up to which all files end at or before a place. A search for a later copy goes on from there.
    skipped: Mutex<BTreeMap<u64, (ChangePosition, String)>>,
}

impl Lineage {
    /// Read it after the files of the groups: a mark leaves those only when its own file is there.
    pub(super) async fn of(store: &BackupStore, span: &str) -> Result<Self, StoreError> {
        // In this order, because a successor is named before it has changes.
        let with_changes = partitions_with_changes(store, span).await?;
        let mut lineage = Self { span: span.to_owned(), with_changes, ..Self::default() };
        for file in store.list(&names::lineage(span)).await? {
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

    /// Checks that each partition that began after the copy and has changes descends from one of the copy.
    pub(super) fn check(&self, copy: &[PartitionFiles]) -> Result<(), JobError> {
        let newest = copy.iter().map(|files| files.partition).max().unwrap_or(u64::MAX);
        let known: BTreeSet<u64> =
            copy.iter().flat_map(|files| self.family(files).into_keys()).collect();
        match self
            .with_changes()
            .find(|id| *id > newest && !known.contains(id))
            .filter(|_| !faults::has(Fault::SuccessorsIgnored))
        {
            Some(id) => Err(JobError::Permanent(format!(
                "a file in {} that leads to partition {id} is missing in the backup store",
                names::lineage(&self.span)
            ))),
            None => Ok(()),
        }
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

    /// The files of changes that belong to a copied partition up to `cut`, by the partition that has made them.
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

async fn partitions_with_changes(
    store: &BackupStore,
    span: &str,
) -> Result<BTreeSet<u64>, StoreError> {
    let names = store.folders(&names::within(span, "changes")).await?;
    Ok(names.iter().filter_map(|name| name.parse().ok()).collect())
}

/// Where the files of each partition of a span end now.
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

fn mark_of(groups: &[GroupManifest], partition: u64) -> Option<PartitionMark> {
    let marks = groups.iter().flat_map(|group| &group.partitions);
    marks.filter(|mark| mark.partition == partition).max_by_key(|mark| mark.through).copied()
}

impl Table {
    /// The groups that `table.json` names. A restore can end where all of them have got to.
    pub(super) fn groups_for_store(&self) -> BTreeSet<GroupId> {
        let partitions = self.row.archived_partitions(FormerStateRow::Archived);
        partitions.map(|partition| partition.group_id).collect()
    }
}

impl CatalogState {
    /// Whether somebody reads all partitions of the table, and needs them to stay until that is done.
    pub(in crate::cluster) fn is_being_copied(&self, table: &Table) -> bool {
        let id = table.row.table_id;
        let span = self.archives.get(&id).and_then(|archive| archive.open_span());
        let is_compared = self.jobs.get(&id.0).is_some_and(|job| {
            matches!(job.state, JobStateRow::Done { comparison, .. } if comparison.is_running())
        });
        self.is_backed_up(id)
            || is_compared
            || span.is_some_and(|span| span.copying_millis.is_some())
    }

    /// Whether `table.json` names the groups that the table has now, if it is archived.
    pub(in crate::cluster) fn store_knows_groups(&self, table: &Table) -> bool {
        let span = self.archives.get(&table.row.table_id).and_then(|archive| archive.open_span());
        span.is_none_or(|span| span.told == settings_hash(table, self))
    }
}

impl Backups {
    /// Writes the files that name the successors, if the changes of the sources are archived.
    pub(in crate::cluster) async fn write_successor_files(
        &self,
        table: &Table,
        reshape: &ReshapeRow,
    ) -> Result<(), Refusal> {
        let archive =
            table.row.extras.archive.filter(|_| reshape.storage_id == table.row.storage_id);
        let Some(archive) = archive else { return Ok(()) };
        let span = names::span(&table_uuid(table.row.table_id), archive.span_millis);
        for partition in reshape.sources.iter().map(|source| source.partition_id) {
            for successor in reshape.successors.iter().map(|successor| successor.partition_id) {
                let path = names::lineage_successor(&span, partition.0, successor.0);
                let body =
                    write(&SuccessorManifest { partition: partition.0, successor: successor.0 });
                self.archive
                    .put_in_span(archive.span_millis, &path, body)
                    .await
                    .map_err(|_| Refusal::NotExecuted)?;
            }
        }
        Ok(())
    }

    /// Waits until a group that is new to the table is as far as the group of the sources. Before that, `table.json` must not name
    /// it: moments to which the table could be restored already would be too late again.
    pub(super) async fn await_new_group(&self, table: &Table) -> Result<(), Refusal> {
        let reshape = table.row.extras.layout.reshape.as_ref();
        let reshape = reshape.filter(|reshape| reshape.storage_id == table.row.storage_id);
        let Some((reshape, copy)) = reshape.and_then(|row| Some((row, row.copy()?))) else {
            return Ok(());
        };
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let old =
            self.archive.archive_progress(reshape.source_group(), Hlc::ZERO, deadline).await?;
        let wanted = Hlc(old.through.max(1));
        let new = self.archive.archive_progress(copy.group_id, wanted, deadline).await?;
        if new.through >= wanted.0 { Ok(()) } else { Err(Refusal::NotExecuted) }
    }

    /// Has groups replace their files in the store, which are missing or older than the groups say. Returns the obstacle for the caller.
    pub(super) async fn publish_again(&self, groups: &[GroupId]) -> JobError {
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        if let Ok(stamp) = self.archive.stamp_after_writes(groups).await {
            let asked =
                groups.iter().map(|group| self.archive.archive_progress(*group, stamp, deadline));
            futures::future::join_all(Vec::from_iter(asked)).await;
        }
        JobError::Transient("the backup store lacks the newest file of a group".to_owned())
    }

    /// Waits until the store has the last changes of a former partition, and notes there where they end.
    pub(in crate::cluster) async fn end_archive_of(
        &self,
        table: &Table,
        former: &FormerRow,
    ) -> Result<(), Refusal> {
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
