//! Checks a span of a table's archive. For each copy, it selects files as a restore to the last timestamp served by that copy would.

use stator_backup_files::check::Depth;
use stator_backup_files::manifest::{CopyManifest, GroupManifest, TableManifest, load};
use stator_backup_files::{BackupStore, check, names};
use stator_catalog::CatalogState;
use stator_catalog::rows::{DefectRow, SpanRow, TableId};
use stator_core::routing::REQUEST_TIMEOUT;
use stator_types::Hlc;
use tokio::time::Instant;

use super::{Samples, damage};
use crate::Backups;
use crate::archives::table_by_id;
use crate::describe::table_uuid;
use crate::lineage::{Lineage, groups_for_store};
use crate::recovery::copy_folder;
use crate::retry::JobError;
use crate::source::GroupFiles;

/// Returns a transient error, so that the check is retried later.
fn later<T>(reason: &str) -> Result<T, JobError> {
    Err(JobError::Transient(reason.to_owned()))
}

impl Backups {
    /// Checks the files of one span, and returns its defect, if any.
    pub(super) async fn check_span(
        &self,
        state: &CatalogState,
        store: &BackupStore,
        (table_id, began_millis): (TableId, u64),
        depth: Depth,
        groups: &GroupFiles,
        samples: &Samples,
    ) -> Result<Option<DefectRow>, JobError> {
        let span = state.span(table_id, began_millis);
        let Some(span) = span.filter(|span| !span.copies.is_empty()) else { return Ok(None) };
        if span.settings_hash == 0 {
            return later("table.json is being written");
        }
        let folder = names::span(&table_uuid(table_id), began_millis);
        let manifest = load::<TableManifest>(store, &names::within(&folder, "table.json")).await;
        let open = table_by_id(state, table_id).filter(|_| span.ended.is_none());
        let manifest = match (manifest.map_err(JobError::from), open) {
            (Err(passing @ (JobError::Transient(_) | JobError::Key(_))), _) => return Err(passing),
            (Ok(manifest), None) => manifest,
            (Ok(manifest), Some(table))
                if groups_for_store(table).iter().map(|id| &id.0).eq(&manifest.groups) =>
            {
                manifest
            }
            (Err(JobError::Permanent(reason)), None) => {
                let broken_copies = span.copies.iter().map(|copy| copy.began_millis).collect();
                return Ok(Some(DefectRow { reason, broken_copies, ..DefectRow::default() }));
            }
            // The `table.json` of an open span can be rebuilt from the catalog.
            (_, Some(_)) => {
                self.change_archive(table_id, |row| {
                    row.open_span_mut().into_iter().for_each(|open| open.settings_hash = 0)
                })
                .await?;
                return later("table.json is being rewritten");
            }
        };
        let (through, marks) = groups.reach_of(store, &manifest).await?;
        let files = SpanFiles { store, folder: &folder, marks: &marks, depth, samples };
        let (defect, grown) = files.check(span, through).await?;
        if let Some(table) = open {
            let deadline = Instant::now() + REQUEST_TIMEOUT;
            // Changes that were dropped look like a missing file until the span has ended.
            if defect.is_some()
                && self.archive.table_archived_through(table, Hlc::ZERO, deadline).await?.has_gap
            {
                return later("the span is about to end");
            }
            self.store_work.grown.lock().insert(table_id, grown);
        }
        Ok(defect)
    }
}

/// The files of one span, and how thoroughly to check them.
pub(crate) struct SpanFiles<'a> {
    pub(crate) store: &'a BackupStore,
    pub(crate) folder: &'a str,
    pub(crate) marks: &'a [GroupManifest],
    pub(crate) depth: Depth,
    /// Collects the files whose keys are to be checked.
    pub(crate) samples: &'a Samples,
}

impl SpanFiles<'_> {
    /// Returns the span's defect, if any, and the size of the changes after its newest copy. `through` is the last timestamp that the files
    /// cover.
    async fn check(
        &self,
        span: &SpanRow,
        through: Hlc,
    ) -> Result<(Option<DefectRow>, u64), JobError> {
        let lineage = Lineage::of(self.store, self.folder).await?;
        let end = span.ended.map_or(through, |ended| through.min(Hlc(ended)));
        let (mut defect, mut grown) = (DefectRow::default(), 0);
        for (at, copy) in span.copies.iter().enumerate() {
            let next = span.copies.get(at + 1);
            let cut = next.map_or(end, |next| end.min(Hlc(next.ended.saturating_sub(1))));
            let checked = self.check_copy(&lineage, &copy_folder(self.folder, copy), cut).await;
            grown = checked.as_ref().copied().unwrap_or(0);
            if let Some(reason) = damage(checked)? {
                defect.broken_copies.push(copy.began_millis);
                defect.reason = reason;
            }
        }
        // `table.json` of an ended span leaves the last millisecond out.
        if span.ended.is_some_and(|ended| through.millis() + 1 < Hlc(ended).millis()) {
            defect.until = Some(through.0);
            if defect.reason.is_empty() {
                defect.reason = format!("the newest files of {} are missing", self.folder);
            }
        }
        Ok(((!defect.reason.is_empty()).then_some(defect), grown))
    }

    /// Returns the bytes of the changes that a restore to `cut` reads beside the copy.
    pub(crate) async fn check_copy(
        &self,
        lineage: &Lineage,
        folder: &str,
        cut: Hlc,
    ) -> Result<u64, JobError> {
        let copy: CopyManifest = load(self.store, &names::within(folder, "copy.json")).await?;
        let items = Vec::from_iter(copy.partitions.iter().flat_map(|files| &files.items));
        self.samples.add(folder, &items, self.depth);
        check::files(self.store, folder, &items, self.depth).await?;
        lineage.check(self.store, &copy.partitions).await?;
        let (mut all, mut paths) = (Vec::new(), std::collections::BTreeSet::new());
        for files in &copy.partitions {
            for (_, mut changes) in lineage.changes(self.store, files, cut, self.marks).await? {
                // Both sources of a merge lead to the same files.
                changes.retain(|entry| paths.insert(entry.path.clone()));
                for entry in &changes {
                    check::contents(self.store, entry, self.depth).await?;
                }
                all.extend(changes);
            }
        }
        self.samples.add("", &Vec::from_iter(&all), self.depth);
        Ok(all.iter().map(|entry| entry.size_bytes).sum())
    }
}
