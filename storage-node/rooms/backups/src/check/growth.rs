//! Measures the size of each table's changes since its newest copy. A table without new writes costs no request to the store.

use std::collections::BTreeMap;
use std::time::Duration;

use stator_backup_files::manifest::{CopyManifest, load};
use stator_backup_files::{BackupStore, names};
use stator_catalog::rows::{SpanRow, TableId};
use stator_table::change_log::ChangePosition;
use tokio::time::Instant;

use crate::Backups;
use crate::archives::archived_groups;
use crate::changes::size_behind;
use crate::describe::table_uuid;
use crate::lineage::Lineage;
use crate::recovery::copy_folder;
use crate::retry::JobError;
use crate::source::groups;

const MEASURE_EVERY: Duration = Duration::from_secs(3_600);

/// What the last measurement has seen.
pub(super) struct Growth {
    next_at: Instant,
    reach: u64,
    /// The end of the last file of each partition.
    marks: BTreeMap<u64, ChangePosition>,
}

impl Default for Growth {
    fn default() -> Self {
        Self { next_at: Instant::now() + MEASURE_EVERY, reach: 0, marks: BTreeMap::new() }
    }
}

impl Backups {
    /// Runs the measurement if it is due. Returns when the next one is due.
    pub(super) async fn measure_growth(&self, growth: &mut Growth) -> Instant {
        if Instant::now() >= growth.next_at {
            if let Err(obstacle) = self.measure_written_tables(growth).await {
                tracing::debug!(?obstacle, "cannot measure the growth of archives; will retry");
            }
            growth.next_at = Instant::now() + MEASURE_EVERY;
        }
        growth.next_at
    }

    /// Measures the changes since the newest copy, for each table whose archive has advanced since the last call.
    /// The results go to `store_work.grown`. A table that cannot be measured is skipped.
    async fn measure_written_tables(&self, growth: &mut Growth) -> Result<(), JobError> {
        let state = self.cluster.catalog.current();
        let reach = state.store.as_ref().map_or(0, |row| row.reach);
        if reach == growth.reach {
            return Ok(());
        }
        let store = self.archive.history_store(&state)?;
        let files = groups(&store, &Vec::from_iter(archived_groups(&state))).await?;
        let marks = files.iter().flat_map(|group| &group.partitions);
        let marks: BTreeMap<_, _> = marks.map(|mark| (mark.partition, mark.through)).collect();
        for table in state.tables.values() {
            let (id, mut partitions) = (table.row.table_id, table.row.partitions.iter());
            let is_written = partitions.any(|partition| {
                marks.get(&partition.partition_id.0) != growth.marks.get(&partition.partition_id.0)
            });
            let span = state.archives.get(&id).and_then(|archive| archive.open_span());
            if let Some(span) = span.filter(|_| is_written)
                && let Ok(bytes) = size_after_newest_copy(&store, id, span).await
            {
                self.store_work.grown.lock().insert(id, bytes);
            }
        }
        (growth.reach, growth.marks) = (reach, marks);
        Ok(())
    }
}

/// Returns the bytes of changes that `span` has archived since its newest copy, or 0 if it has no copy.
async fn size_after_newest_copy(
    store: &BackupStore,
    table_id: TableId,
    span: &SpanRow,
) -> Result<u64, JobError> {
    let Some(copy) = span.copies.last() else { return Ok(0) };
    let folder = names::span(&table_uuid(table_id), span.began_millis);
    let path = names::within(&copy_folder(&folder, copy), "copy.json");
    let copy: CopyManifest = load(store, &path).await?;
    let lineage = Lineage::of(store, &folder).await?;
    let mut bytes = 0;
    for (id, from) in
        BTreeMap::from_iter(copy.partitions.iter().flat_map(|files| lineage.family(files)))
    {
        bytes += size_behind(store, &names::changes(&folder, id), from).await?;
    }
    Ok(bytes)
}
