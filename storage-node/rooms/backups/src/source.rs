//! Finds the files in a backup or an archive that hold a table as of a timestamp.
//!
//! Restores and exports read them. The files may belong to a lost cluster, so this module never reads the catalog.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use stator_backup_files::manifest::{
    BackupManifest, CopyManifest, GroupManifest, PartitionFiles, TableManifest, TableRecord, load,
};
use stator_backup_files::notes::DELETED;
use stator_backup_files::read::FileError;
use stator_backup_files::retention::{ArchivedCopy, copy_for};
use stator_backup_files::writers::exists;
use stator_backup_files::{BackupStore, FileEntry, StoreError, names};
use stator_kit::task::boxed;
use stator_model::operations::stream_label;
use stator_replication::GroupId;
use stator_types::Hlc;

use super::lineage::{Lineage, groups_since, joined};
use super::retry::JobError;

/// The files that hold a table as of a timestamp.
#[derive(Debug, Clone)]
pub struct Source {
    /// The folder to which the paths of the files are relative.
    pub(crate) store: BackupStore,
    /// The table as it was when the files were written.
    pub table: TableRecord,
    /// The timestamp at which the table is read.
    pub cut: Hlc,
    /// Each partition can be read independently.
    pub partitions: Vec<PartitionFiles>,
}

/// A span of a table's archive.
#[derive(Debug, Clone)]
pub(super) struct Span {
    pub(super) folder: String,
    pub(super) manifest: TableManifest,
    /// The last timestamp to which it can be restored.
    pub(super) through: Hlc,
    pub(super) copies: Vec<ArchivedCopy>,
}

impl Span {
    /// The first timestamp to which it can be restored. `None` before its first copy is complete.
    pub(super) fn earliest(&self) -> Option<Hlc> {
        let ended = self.copies.iter().map(|copy| copy.manifest.ended()).min()?;
        (ended <= self.through).then_some(ended)
    }
}

impl Source {
    /// The backup in a folder.
    ///
    /// # Errors
    /// The manifest is missing or cannot be read.
    #[boxed]
    pub async fn of_backup(folder: BackupStore) -> Result<Self, FileError> {
        let manifest: BackupManifest = load(&folder, "backup.json").await?;
        let BackupManifest { table, cut, partitions, .. } = manifest;
        Ok(Self { store: folder, table, cut, partitions })
    }

    /// Finds a table's archive files in a cluster's folder, for `cut` or else for the latest restorable timestamp.
    #[boxed]
    pub async fn of_archive(
        cluster: &BackupStore,
        table_id: &str,
        cut: Option<Hlc>,
    ) -> Result<Self, JobError> {
        let (spans, damaged) = spans(cluster, table_id, &ClosedTimestamps::default()).await?;
        if let (None, Some(damage)) = (cut, damaged.first()) {
            return Err(JobError::Permanent(format!(
                "{damage}. So the latest restorable time is unknown; specify a restore time"
            )));
        }
        let latest = spans.iter().filter(|span| span.earliest().is_some());
        let latest = latest.map(|span| span.through).max();
        let cut = cut.or(latest).unwrap_or_default();
        let span = spans.iter().find(|span| {
            span.earliest().is_some_and(|earliest| (earliest..=span.through).contains(&cut))
        });
        let copy = span.and_then(|span| Some((span, copy_for(&span.copies, cut)?)));
        let (span, copy) = copy.ok_or_else(|| {
            let time = stream_label(cut.millis());
            let damage = damaged.first().map(|damage| format!("; {damage}")).unwrap_or_default();
            JobError::Permanent(format!(
                "{cluster} does not have the table {table_id} as it was at {time}{damage}"
            ))
        })?;
        Self::of_span(cluster, span, copy, cut).await
    }

    /// Finds the files from which a table can be read at any timestamp from `since` to `cut`. Returns `None` if the span does not reach
    /// `cut`.
    pub(super) async fn of_span_in(
        cluster: &BackupStore,
        folder: String,
        since: Hlc,
        cut: Hlc,
    ) -> Result<Option<Self>, JobError> {
        let reached = reach(cluster, &folder, &ClosedTimestamps::default()).await?;
        let Some((manifest, through)) = reached.filter(|(_, through)| cut <= *through) else {
            return Ok(None);
        };
        let mut unreadable = Vec::new();
        let copies = copies(cluster, &folder, &mut unreadable).await?;
        let span = Span { copies, folder, manifest, through };
        let copy = copy_for(&span.copies, since);
        let missing = || {
            let needs_key = |problem: &FileError| matches!(problem, FileError::Key { .. });
            if let Some(problem) = unreadable.into_iter().rfind(needs_key) {
                return problem.into();
            }
            JobError::Permanent(format!(
                "a snapshot in {} is missing in the backup store",
                span.folder
            ))
        };
        Self::of_span(cluster, &span, copy.ok_or_else(missing)?, cut).await.map(Some)
    }

    /// Returns the files that restore a table to `cut`: the items of `copy`, and the changes after it. Paths are relative to the span.
    async fn of_span(
        cluster: &BackupStore,
        span: &Span,
        copy: &ArchivedCopy,
        cut: Hlc,
    ) -> Result<Self, JobError> {
        let (_, marks) = GroupFiles::default().reach_of(cluster, &span.manifest).await?;
        let lineage = Lineage::of(cluster, &span.folder).await?;
        lineage.check(cluster, &copy.manifest.partitions).await?;
        let within = copy.folder.strip_prefix(&span.folder).unwrap_or_default();
        let within = within.trim_start_matches('/');
        let mut partitions = copy.manifest.partitions.clone();
        for files in &mut partitions {
            for entry in &mut files.items {
                entry.path = names::within(within, &entry.path);
            }
            let found = lineage.changes(cluster, files, cut, &marks).await?;
            files.changes =
                relative(found.into_iter().flat_map(|(_, files)| files).collect(), &span.folder);
        }
        Ok(Self {
            store: cluster.folder(&span.folder)?,
            table: span.manifest.table.clone(),
            cut,
            partitions: joined(partitions),
        })
    }
}

/// Makes the paths relative to `folder`.
fn relative(mut files: Vec<FileEntry>, folder: &str) -> Vec<FileEntry> {
    for file in &mut files {
        let path = file.path.strip_prefix(folder).unwrap_or(&file.path);
        file.path = path.trim_start_matches('/').to_owned();
    }
    files
}

/// Reads the group manifests, which record how far each group has archived.
pub(super) async fn groups(
    cluster: &BackupStore,
    ids: &[GroupId],
) -> Result<Vec<GroupManifest>, FileError> {
    let mut found = Vec::new();
    for id in ids {
        match load(cluster, &names::group(id.0)).await {
            Ok(manifest) => found.push(manifest),
            // The group has never archived anything.
            Err(FileError::Store(StoreError::Missing { .. })) => {
                found.push(GroupManifest { closed: Hlc::ZERO, partitions: Vec::new() });
            }
            Err(problem) => return Err(problem),
        }
    }
    Ok(found)
}

/// A cache of group manifests, keyed by history URL and group. A check of many tables reads each manifest only once.
#[derive(Debug, Default)]
pub(super) struct GroupFiles(tokio::sync::Mutex<BTreeMap<(String, u32), GroupManifest>>);

impl GroupFiles {
    /// The last timestamp that a span reaches, and where the files of its partitions end.
    pub(super) async fn reach_of(
        &self,
        cluster: &BackupStore,
        span: &TableManifest,
    ) -> Result<(Hlc, Vec<GroupManifest>), JobError> {
        if let Some(closed) = span.ended_millis.map(last_of) {
            return Ok((
                closed,
                vec![GroupManifest { closed, partitions: span.partitions.clone() }],
            ));
        }
        let (mut known, mut files) = (self.0.lock().await, Vec::new());
        for id in &span.groups {
            let key = (cluster.to_string(), *id);
            if !known.contains_key(&key) {
                known.extend(
                    groups(cluster, &[GroupId(*id)]).await?.pop().map(|file| (key.clone(), file)),
                );
            }
            files.extend(known.get(&key).cloned());
        }
        Ok((files.iter().map(|file| file.closed).min().unwrap_or_default(), files))
    }
}

/// A cache of each group's closed timestamp, as first read. A group's manifest lists all its partitions, so a search through many tables
/// reads it only once.
#[derive(Debug, Default)]
pub(super) struct ClosedTimestamps(Mutex<BTreeMap<GroupId, Hlc>>);

/// All spans of a table in the folder of a cluster, oldest first. Skips spans and copies with a damaged manifest, and returns
/// that damage too.
pub(super) async fn spans(
    cluster: &BackupStore,
    table_id: &str,
    closed: &ClosedTimestamps,
) -> Result<(Vec<Span>, Vec<FileError>), JobError> {
    let root = names::table(table_id);
    let (mut spans, mut damaged) = (Vec::new(), Vec::new());
    let span_names = cluster.folders(&root).await?;
    for name in &span_names {
        let folder = format!("{root}/{name}");
        let reached = unless_damaged(reach(cluster, &folder, closed).await, &mut damaged)?;
        // A span without a manifest has just begun, or is being removed.
        let Some((manifest, through)) = reached.flatten() else { continue };
        // Skip an abandoned span: the group manifests keep advancing, but no longer describe it.
        if manifest.ended_millis.is_none()
            && (span_names.last() != Some(name)
                || exists(cluster, &names::within(&folder, DELETED)).await?)
        {
            continue;
        }
        let copies = copies(cluster, &folder, &mut damaged).await?;
        spans.push(Span { folder, manifest, through, copies });
    }
    Ok((spans, damaged))
}

/// The manifest of a span, and the last timestamp to which the span can be restored.
async fn reach(
    cluster: &BackupStore,
    span: &str,
    closed: &ClosedTimestamps,
) -> Result<Option<(TableManifest, Hlc)>, FileError> {
    loop {
        // Only timestamps that were read before the manifest count: a partition may have moved to another group since.
        let known = closed.0.lock().clone();
        let mut manifest: TableManifest =
            match load(cluster, &names::within(span, "table.json")).await {
                Ok(manifest) => manifest,
                Err(FileError::Store(StoreError::Missing { .. })) => return Ok(None),
                Err(problem) => return Err(problem),
            };
        if let Some(millis) = manifest.ended_millis {
            return Ok(Some((manifest, last_of(millis))));
        }
        manifest.groups.extend(groups_since(cluster, span, &manifest).await?);
        manifest.groups.sort_unstable();
        manifest.groups.dedup();
        let (ids, unknown): (Vec<GroupId>, Vec<GroupId>) =
            manifest.groups.iter().copied().map(GroupId).partition(|id| known.contains_key(id));
        if unknown.is_empty() {
            let through = ids.iter().filter_map(|id| known.get(id)).min().copied();
            return Ok(Some((manifest, through.unwrap_or_default())));
        }
        let read = groups(cluster, &unknown).await?;
        closed.0.lock().extend(unknown.into_iter().zip(read.iter().map(|group| group.closed)));
    }
}

/// Returns the finished copies in `span`. It skips a copy with a damaged manifest, and adds the error to `damaged`.
async fn copies(
    cluster: &BackupStore,
    span: &str,
    damaged: &mut Vec<FileError>,
) -> Result<Vec<ArchivedCopy>, JobError> {
    let items = names::within(span, "items");
    let mut copies = Vec::new();
    for name in cluster.folders(&items).await? {
        let folder = format!("{items}/{name}");
        let loaded = load::<CopyManifest>(cluster, &names::within(&folder, "copy.json")).await;
        // An unfinished copy has no manifest.
        let manifest = unless_damaged(loaded, damaged)?;
        copies.extend(manifest.map(|manifest| ArchivedCopy { folder, manifest }));
    }
    Ok(copies)
}

/// `None` for a file that is missing, is damaged or needs an absent key. Adds the last two errors to `damaged`.
pub(super) fn unless_damaged<T>(
    loaded: Result<T, FileError>,
    damaged: &mut Vec<FileError>,
) -> Result<Option<T>, FileError> {
    match loaded {
        Err(FileError::Store(StoreError::Missing { .. })) => Ok(None),
        Err(damage @ (FileError::Damaged { .. } | FileError::Key { .. })) => {
            damaged.push(damage);
            Ok(None)
        }
        other => other.map(Some),
    }
}

/// The last timestamp of a millisecond.
pub const fn last_of(millis: u64) -> Hlc {
    Hlc(millis << 16 | 0xffff)
}
