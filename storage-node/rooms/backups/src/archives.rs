//! Switching archives of tables on and off, and beginning new spans after a gap.
//!
//! A table is archived while it has point-in-time recovery, or while a backup needs its changes. Two catalog rows record that, and change
//! together. The table's row informs its partitions. The archive's row lists every folder in the store.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::try_join_all;
use stator_backup_files::manifest::{TableManifest, write};
use stator_backup_files::names;
use stator_catalog::message::archive::{Gap, GroupProgress};
use stator_catalog::rows::{
    ArchiveReaderRow, ArchiveRow, CountersRow, FormerStateRow, Row as _, SpanRow, TableId,
    UnaskedRecoveryRow, archive_key, table_key,
};
use stator_catalog::{CatalogState, Table};
use stator_core::change::Change;
use stator_core::routing::REQUEST_TIMEOUT;
use stator_model::error::ApiError;
use stator_replication::GroupId;
use stator_types::Hlc;
use tokio::time::Instant;

use super::Backups;
use super::describe::table_uuid;
use super::driver::Done;
use super::due::{archive_is_as_needed, lacks_default, settings_hash};
use super::lineage::last_marks;
use super::retry::{JobError, RetryLater};
use crate::describe::{recovery_of, table_record};
use crate::due::needs_archive;
use crate::lineage::groups_for_store;

/// How often the leader looks for archives that have lost changes.
const GAPS_EVERY: Duration = Duration::from_secs(15);
/// The most tables for which one catalog change enables recovery.
const DEFAULTS_AT_ONCE: usize = 100;

/// The last timestamp of each span, keyed by its table and start time.
pub(super) type SpanEnds = BTreeMap<(TableId, u64), u64>;

impl Backups {
    /// Changes the catalog, as the leader of the meta group.
    pub async fn change_for_backups(
        &self,
        plan: impl FnOnce(&CatalogState, &mut CountersRow) -> Change + Send,
    ) -> Result<(), JobError> {
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let plan = |state: &CatalogState, counters: &mut CountersRow| -> Result<Change, ApiError> {
            Ok(plan(state, counters))
        };
        self.cluster.change_catalog(self.cluster.request_id(), deadline, plan).await?;
        Ok(())
    }

    /// Changes the row of an archive, if there is one.
    pub(super) async fn change_archive(
        &self,
        table_id: TableId,
        change: impl FnOnce(&mut ArchiveRow) + Send,
    ) -> Result<(), JobError> {
        self.change_for_backups(|state, _| {
            let Some(held) = state.archives.get(&table_id) else { return Change::default() };
            let mut row = (**held).clone();
            change(&mut row);
            if row == **held {
                return Change::default();
            }
            Change::of_rows(vec![(archive_key(table_id), Some(row.encode()))], Vec::new())
        })
        .await
    }

    /// Begins an archive or a new span of it, or ends it.
    pub(super) async fn switch_archive(&self, table_id: TableId) -> Result<Done, RetryLater> {
        let now = self.cluster.now_millis();
        let switched = self.change_for_backups(|state, counters| {
            switched(state, table_id, now, counters.version + 1).unwrap_or_default()
        });
        switched.await?;
        Ok(Done::default())
    }

    /// Clears the recorded hash of `table.json` if the file is about to be replaced.
    ///
    /// The write may succeed without being recorded. If the settings then changed back, the old hash would match although the file names
    /// other groups. A partition could then move to a group that no restore waits for.
    async fn invalidate_settings(&self, table_id: TableId) -> Result<(), JobError> {
        let state = self.cluster.catalog.current();
        let Some(table) = table_by_id(&state, table_id) else { return Ok(()) };
        let hash = settings_hash(table, &state);
        self.change_archive(table_id, |row| {
            for span in row
                .spans
                .iter_mut()
                .filter(|span| span.ended.is_none() && span.settings_hash != hash)
            {
                span.settings_hash = 0;
            }
        })
        .await
    }

    /// Writes the table's settings beside its archive, so that a restore works without the catalog.
    pub(super) async fn write_settings_file(&self, table_id: TableId) -> Result<Done, RetryLater> {
        self.invalidate_settings(table_id).await?;
        let state = self.cluster.catalog.current();
        let found = (table_by_id(&state, table_id), state.archives.get(&table_id));
        let (Some(table), Some(archive)) = found else { return Ok(Done::default()) };
        let hash = settings_hash(table, &state);
        let outdated = |span: &&SpanRow| span.removed_millis.is_none() && span.settings_hash == 0;
        let outdated: Vec<SpanRow> = archive.spans.iter().filter(outdated).cloned().collect();
        let groups = groups_for_store(table);
        self.await_new_group(table).await.map_err(JobError::from)?;
        for span in &outdated {
            let folder = names::span(&table_uuid(table_id), span.began_millis);
            let partitions = match span.ended {
                Some(_) => {
                    let store = self.archive.standing_permit().await.map_err(JobError::from)?.store;
                    last_marks(&store, &folder).await.map_err(JobError::from)?
                }
                None => Vec::new(),
            };
            let manifest = TableManifest {
                table: table_record(table, recovery_of(&state, table).map(|(days, _)| days)),
                // The last millisecond may be incomplete.
                ended_millis: span.ended.map(|ended| Hlc(ended).millis().saturating_sub(1)),
                groups: groups.iter().map(|group| group.0).collect(),
                next_partition: Some(state.next_partition),
                partitions,
            };
            let path = names::within(&folder, "table.json");
            let key = self.archive.manifest_key().map_err(JobError::from)?;
            self.archive
                .put_in_span(span.began_millis, &path, key.seal(&path, write(&manifest)))
                .await
                .map_err(JobError::from)?;
        }
        let told: BTreeMap<u64, Option<u64>> =
            outdated.iter().map(|span| (span.began_millis, span.ended)).collect();
        self.change_archive(table_id, |row| {
            for span in &mut row.spans {
                // If the span has ended meanwhile, its file must be written again.
                if told.get(&span.began_millis) == Some(&span.ended) {
                    span.settings_hash = hash;
                }
            }
        })
        .await?;
        Ok(Done::default())
    }

    /// Ends the spans that have lost changes, and follows groups whose timestamps lie in the future.
    pub(super) async fn find_gaps(&self) -> Result<Done, RetryLater> {
        let state = self.cluster.catalog.current();
        let mut gaps = Vec::new();
        for group in archived_groups(&state) {
            let deadline = Instant::now() + REQUEST_TIMEOUT;
            // A group without a leader loses nothing, because nobody writes there.
            if let Ok(progress) = self.archive.archive_progress(group, Hlc::ZERO, deadline).await {
                gaps.extend(progress.gaps);
            }
        }
        let has_gap = |table: &Table, span: &SpanRow| first_gap(table, span, &gaps).is_some();
        for ((table_id, span_millis), after) in self.span_ends(&state, has_gap).await? {
            self.change_archive(table_id, |row| {
                if let Some(span) = row.open_span_mut()
                    && span.began_millis == span_millis
                {
                    (span.ended, span.copying_millis, span.settings_hash) = (Some(after), None, 0);
                }
            })
            .await?;
            tracing::warn!(
                table_id = table_uuid(table_id),
                after = %Hlc(after),
                "the archive of a table has lost changes; the table cannot be restored to times between the gap and the next snapshot"
            );
        }
        self.follow_future_groups().await?;
        Ok(Done::for_now(GAPS_EVERY))
    }

    /// Asks the groups for the last restorable timestamp of each chosen open span, as if the span ended now.
    pub(super) async fn span_ends(
        &self,
        state: &CatalogState,
        is_chosen: impl Fn(&Table, &SpanRow) -> bool,
    ) -> Result<SpanEnds, JobError> {
        let spans = state.tables.values().filter_map(|table| {
            let span = state.archives.get(&table.row.table_id)?.open_span()?;
            is_chosen(table, span).then_some((table, span))
        });
        let spans: Vec<_> = spans.collect();
        let groups: BTreeSet<GroupId> =
            spans.iter().flat_map(|(table, _)| groups_for_store(table)).collect();
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        // Only the published progress of the groups counts, not their idle time since then.
        let asked =
            groups.iter().map(|group| self.archive.archive_progress(*group, Hlc(1), deadline));
        let answers = try_join_all(Vec::from_iter(asked)).await?;
        let progress: BTreeMap<GroupId, GroupProgress> = groups.into_iter().zip(answers).collect();
        let ends = spans.into_iter().map(|(table, span)| {
            let own = groups_for_store(table);
            let own = own.iter().filter_map(|group| progress.get(group));
            let ends = own.map(|group| {
                group.through.min(first_gap(table, span, &group.gaps).unwrap_or(u64::MAX))
            });
            ((table.row.table_id, span.began_millis), ends.min().unwrap_or(0))
        });
        Ok(ends.collect())
    }

    /// Switches recovery on for tables that never set it.
    pub(super) async fn apply_default_recovery(&self) -> Result<Done, RetryLater> {
        let (now, default) = (self.cluster.now_millis(), self.recovery_days);
        let applied = self.change_for_backups(|state, _| {
            let lacking =
                state.tables.values().filter(|table| lacks_default(table, state, default));
            let rows = lacking.take(DEFAULTS_AT_ONCE).map(|table| {
                let id = table.row.table_id;
                let held = state.archives.get(&id);
                let held = held.map(|row| (**row).clone());
                let held = held.unwrap_or_else(|| ArchiveRow::new(id, &table.row.name));
                let since_millis = match held.unasked {
                    UnaskedRecoveryRow::On { since_millis, .. } => since_millis,
                    UnaskedRecoveryRow::Unset | UnaskedRecoveryRow::Off => now,
                };
                let days = default.unwrap_or(1);
                let row =
                    ArchiveRow { unasked: UnaskedRecoveryRow::On { days, since_millis }, ..held };
                (archive_key(id), Some(row.encode()))
            });
            Change::of_rows(rows.collect(), Vec::new())
        });
        applied.await?;
        Ok(Done::default())
    }
}

/// The groups that have partitions of archived tables.
pub(super) fn archived_groups(state: &CatalogState) -> BTreeSet<GroupId> {
    let archived = state.tables.values().filter(|table| table.row.extras.archive.is_some());
    archived.flat_map(|table| groups_for_store(table)).collect()
}

/// Returns the table with this id, by scanning all tables of the catalog.
pub fn table_by_id(state: &CatalogState, table_id: TableId) -> Option<&std::sync::Arc<Table>> {
    state.tables.values().find(|table| table.row.table_id == table_id)
}

/// Plans the change that starts, restarts or ends a table's archive as needed. `version` is the catalog version after the change.
fn switched(
    state: &CatalogState,
    table_id: TableId,
    now_millis: u64,
    version: u64,
) -> Option<Change> {
    let table = table_by_id(state, table_id)?;
    let is_needed = needs_archive(state, table);
    let held = state.archives.get(&table_id).map(|row| &**row);
    if archive_is_as_needed(table, held, is_needed) {
        return None;
    }
    let mut archive = held.cloned().unwrap_or_else(|| ArchiveRow::new(table_id, &table.row.name));
    if let Some(open) = archive.open_span_mut() {
        // The open span is no longer needed.
        (open.ended, open.copying_millis) = (Some(0), None);
    }
    let reader = is_needed.then(|| {
        let last = archive.spans.last().map_or(0, |span| span.began_millis + 1);
        let history = state.store.as_ref().map_or(0, |store| store.history.began_millis);
        ArchiveReaderRow { span_millis: now_millis.max(last).max(history) }
    });
    archive.spans.extend(reader.map(|reader| SpanRow::new(reader.span_millis)));
    let mut row = table.row.clone();
    row.set_archive(reader, version);
    let writes = vec![
        (table_key(&row.name), Some(row.encode())),
        (archive_key(table_id), Some(archive.encode())),
    ];
    Some(Change::of_rows(writes, Vec::new()))
}

/// The timestamp after which an open span has lost changes.
fn first_gap(table: &Table, span: &SpanRow, gaps: &[Gap]) -> Option<u64> {
    let of_span = gaps.iter().filter(|gap| gap.span_millis == span.began_millis);
    let of_table = of_span.filter(|gap| {
        let mut partitions = table.row.archived_partitions(FormerStateRow::Archived);
        partitions.any(|partition| partition.partition_id == gap.partition_id)
    });
    of_table.map(|gap| gap.after).min()
}
