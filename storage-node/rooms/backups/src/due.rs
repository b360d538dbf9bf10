//! Derives the pending backup work from the catalog. Pure.

pub(super) mod mirrors;
pub mod transfers;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use stator_catalog::backup_keys::has_newer_keys;
use stator_catalog::rows::{
    ArchiveRow, BackupIdRow, BackupStateRow, CopyRow, JobStateRow, LoadId, RecordingRow, SourceRow,
    SpanRow, StoreFaultRow, SubjectRow, TableId, TableStatusRow, UnaskedRecoveryRow,
};
use stator_catalog::store::Files;
use stator_catalog::{CatalogState, Table};
use stator_keys::MasterKeyId;
use stator_types::Hlc;

use self::transfers::{due_transfers, exported_moments};
use super::restore_cluster::TablesManifest;
use crate::archives::table_by_id;
use crate::describe::{recovery_of, table_record};
use crate::lineage::groups_for_store;
use crate::restore::plan::running_jobs;

const DAY_MILLIS: u64 = 24 * 60 * 60 * 1_000;
/// The changes must exceed this size to trigger a copy early. Otherwise every change to a small table would trigger one.
const OUTGROWN_BYTES_MIN: u64 = 64 << 20;
/// How long the reason of a failed job is kept.
const FAILED_JOB_MILLIS: u64 = 7 * DAY_MILLIS;

/// A work item for the leader of the meta group. At most one task runs for each distinct value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Work {
    /// Begin a table's archive, a new span of it, or end it.
    SwitchArchive(TableId),
    /// Write the table's settings into the store.
    WriteSettings(TableId),
    /// Make a copy for recovery.
    CopyTable(TableId),
    /// Mark all spans of a table as removed.
    ForgetArchive(TableId),
    /// Delete the files of a span, identified by its table and start time.
    RemoveSpan(TableId, u64),
    MakeBackup(BackupIdRow),
    RemoveBackup(BackupIdRow),
    /// Copy a complete backup into the second store. The newest comes first.
    MirrorBackup(Reverse<BackupIdRow>),
    RunJob(LoadId),
    /// Compare a restored table with its files.
    CompareTable(LoadId),
    ForgetJob(LoadId),
    Export(BackupIdRow),
    Import(BackupIdRow),
    BulkPut(BackupIdRow),
    /// Forget an export, an import or a bulk put.
    ForgetTransfer(BackupIdRow),
    /// Look for archives that have lost changes.
    FindGaps,
    /// Switch recovery on for tables that never set it.
    ApplyDefault,
    /// Write the names of all tables into the store.
    ListTables,
    /// Find out whether all nodes see the same store.
    CompareStores,
    /// Put markers, and look for other writers. It never ends.
    KeepHistory,
    /// Check all files, and expire old ones. It never ends.
    CheckStore,
    /// Remove copies of deleted backups from the second store.
    MaintainSecondStore,
    /// Write the identities into the first store, or into the second one with this mark.
    SaveIdentities(Option<u64>),
}

impl Work {
    /// The concurrency limit for this kind of work. Further work is queued.
    pub(super) fn side_by_side_max(self) -> usize {
        match self {
            // These do file I/O continuously.
            Work::CopyTable(_) | Work::MakeBackup(_) | Work::RunJob(_) | Work::CompareTable(_) => 4,
            Work::Export(_) | Work::Import(_) => 4,
            // Mirroring is not urgent, and clients need the bandwidth.
            Work::MirrorBackup(_) => 2,
            _ => 16,
        }
    }

    pub(super) fn is_like(self, other: Self) -> bool {
        std::mem::discriminant(&self) == std::mem::discriminant(&other)
    }

    /// Whether the rows that made this work due in `planned` are unchanged in `now`.
    pub(super) fn has_same_rows(self, planned: &CatalogState, now: &CatalogState) -> bool {
        match self {
            Work::SwitchArchive(id)
            | Work::WriteSettings(id)
            | Work::CopyTable(id)
            | Work::ForgetArchive(id)
            | Work::RemoveSpan(id, _) => {
                let row = |state| table_by_id(state, id).map(|table| &table.row);
                planned.archives.get(&id) == now.archives.get(&id) && row(planned) == row(now)
            }
            Work::MakeBackup(id) | Work::RemoveBackup(id) | Work::MirrorBackup(Reverse(id)) => {
                planned.backups.get(&id) == now.backups.get(&id)
            }
            Work::RunJob(id) | Work::CompareTable(id) | Work::ForgetJob(id) => {
                planned.jobs.get(&id) == now.jobs.get(&id)
            }
            Work::Export(id) | Work::Import(id) | Work::BulkPut(id) | Work::ForgetTransfer(id) => {
                planned.transfers.get(&id) == now.transfers.get(&id)
            }
            Work::FindGaps
            | Work::ApplyDefault
            | Work::ListTables
            | Work::CompareStores
            | Work::KeepHistory
            | Work::CheckStore
            | Work::SaveIdentities(_)
            | Work::MaintainSecondStore => planned.version == now.version,
        }
    }
}

/// The leader's in-memory state, which the catalog does not hold.
#[derive(Debug, Default)]
pub(super) struct Memory {
    /// Bytes of the changes since the newest copy, by table.
    pub(super) grown: BTreeMap<TableId, u64>,
    /// Cached hashes of table settings, recomputed when a table changes.
    settings: BTreeMap<TableId, (Arc<Table>, u64)>,
    /// The master key with which `settings` was computed.
    master_key: Option<MasterKeyId>,
    /// The table list in the store, if known.
    pub(super) listed: Option<TablesManifest>,
    /// The last catalog version whose tables matched `listed`.
    listed_version: u64,
}

impl Memory {
    /// Returns the hash of the table's settings. The hash is cached until the table or the master key changes.
    fn settings_of(&mut self, table: &Arc<Table>, state: &CatalogState) -> u64 {
        let id = table.row.table_id;
        if self.master_key != state.master_key_id() {
            self.master_key = state.master_key_id();
            self.settings.clear();
        }
        match self.settings.get(&id) {
            Some((known, hash)) if Arc::ptr_eq(known, table) => *hash,
            _ => {
                let hash = settings_hash(table, state);
                self.settings.insert(id, (Arc::clone(table), hash));
                hash
            }
        }
    }

    /// Call this before rewriting the table list. A failed or cancelled write may still have replaced it.
    pub(super) fn invalidate_table_list(&mut self) {
        (self.listed, self.listed_version) = (None, 0);
    }

    /// Whether the table list that was last written matches `state`. A match is cached for the catalog version.
    fn are_listed(&mut self, state: &CatalogState) -> bool {
        let are_listed = self.listed_version == state.version
            || self.listed.as_ref().is_some_and(|listed| *listed == TablesManifest::of(state));
        if are_listed {
            self.listed_version = state.version;
        }
        are_listed
    }
}

/// A hash of what `table.json` says, and of its master key. Never 0.
pub(super) fn settings_hash(table: &Table, state: &CatalogState) -> u64 {
    let record = table_record(table, recovery_of(state, table).map(|(days, _)| days));
    let mut text = serde_json::to_vec(&(record, groups_for_store(table))).unwrap_or_default();
    text.extend(state.master_key_id().into_iter().flat_map(|id| id.0));
    xxhash_rust::xxh3::xxh3_64(&text).max(1)
}

/// The node's settings.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Terms {
    /// Whether new archives and backups may begin: all nodes see the same store.
    pub(super) may_begin: bool,
    /// Days of recovery for tables that never set it.
    pub(super) recovery_days: Option<u32>,
    /// The mark that identifies the second store. `None` while that store is unusable.
    pub(super) second_store: Option<u64>,
}

/// Returns all work that is due.
pub(super) fn due(
    state: &CatalogState,
    now_millis: u64,
    terms: Terms,
    memory: &mut Memory,
) -> BTreeSet<Work> {
    let may_begin = terms.may_begin;
    let mut works = BTreeSet::from([Work::CompareStores, Work::KeepHistory]);
    if !matches!(state.store_fault(), Some(StoreFaultRow::Missing { .. })) {
        works.insert(Work::CheckStore);
    }
    works.extend(terms.second_store.map(|_| Work::MaintainSecondStore));
    let recorded: BTreeSet<TableId> = recorded_for_backups(state).collect();
    for table in state.tables.values() {
        let is_needed = needs_archive_if(state, table, recorded.contains(&table.row.table_id));
        works.extend(of_table(table, state, now_millis, (is_needed, may_begin), memory));
        if may_begin && lacks_default(table, state, terms.recovery_days) {
            works.insert(Work::ApplyDefault);
        }
    }
    let ids: BTreeSet<TableId> = state.tables.values().map(|table| table.row.table_id).collect();
    memory.settings.retain(|id, _| ids.contains(id));
    for (id, archive) in state.archives.iter() {
        let (removed, kept): (Vec<_>, Vec<_>) =
            archive.spans.iter().partition(|span| span.removed_millis.is_some());
        works.extend(removed.iter().map(|span| Work::RemoveSpan(*id, span.began_millis)));
        let is_left_over = removed.is_empty() && !ids.contains(id);
        if (!kept.is_empty() || is_left_over)
            && !recorded.contains(id)
            && !needs_archive_files(state, archive)
        {
            works.insert(Work::ForgetArchive(*id));
        }
    }
    if state.archives.values().any(|archive| archive.open_span().is_some()) {
        works.insert(Work::FindGaps);
    }
    // A cluster without backups writes nothing.
    let has_backups = !state.archives.is_empty() || !state.backups.is_empty();
    if has_backups && !memory.are_listed(state) {
        works.insert(Work::ListTables);
    }
    for (id, backup) in state.backups.iter() {
        let is_over = backup.expires_millis.is_some_and(|expires| expires <= now_millis)
            || state.is_inherited(SubjectRow::Backup(*id));
        match backup.state {
            // Without a store, the task retries and eventually fails.
            BackupStateRow::Creating => works.insert(Work::MakeBackup(*id)),
            BackupStateRow::Removed { .. } => works.insert(Work::RemoveBackup(*id)),
            BackupStateRow::Available if is_over => works.insert(Work::RemoveBackup(*id)),
            BackupStateRow::Available
                if mirrors::is_due(&backup.mirror, terms.second_store, now_millis)
                    && state.files_of(SubjectRow::Backup(*id)) == Files::Complete =>
            {
                works.insert(Work::MirrorBackup(Reverse(*id)))
            }
            _ => false,
        };
    }
    let of_jobs = state.jobs.values();
    works.extend(of_jobs.filter_map(|job| of_job(job.id, &job.state, &ids, now_millis)));
    works.extend(due_transfers(state, now_millis));
    works
}

/// Returns the work that is due for the table's archive: switching it, writing the settings, or copying the table.
fn of_table(
    table: &Arc<Table>,
    state: &CatalogState,
    now_millis: u64,
    (is_needed, may_begin): (bool, bool),
    memory: &mut Memory,
) -> Vec<Work> {
    let id = table.row.table_id;
    let archive = state.archives.get(&id);
    if archive_is_as_needed(table, archive.map(|row| &**row), is_needed) {
        let Some(span) = archive.and_then(|row| row.open_span()) else { return Vec::new() };
        let mut works = Vec::new();
        let is_written = span.settings_hash == memory.settings_of(table, state);
        let spans = archive.into_iter().flat_map(|row| &row.spans);
        if !is_written
            || spans
                .into_iter()
                .any(|span| span.settings_hash == 0 && span.removed_millis.is_none())
        {
            works.push(Work::WriteSettings(id));
        }
        let recovery = recovery_of(state, table).filter(|_| table.is_active());
        let has_old_keys = |copy: &CopyRow| {
            has_newer_keys(state, table.storage_id(), copy.began_millis, now_millis)
        };
        if let Some((_, since_millis)) = recovery
            && state.check_accessible(table.storage_id()).is_ok()
            && table.row.readers_settled
            && state.may_begin_copy(table)
            && (needs_copy(span, since_millis, now_millis, memory.grown.get(&id).copied())
                || has_broken_newest_copy(state, id, span)
                || span.copies.last().is_some_and(has_old_keys))
        {
            works.push(Work::CopyTable(id));
        }
        return works;
    }
    // A table that is being deleted switches its archive only if its last backup needs that.
    let may_switch =
        if is_needed { may_begin } else { table.row.status != TableStatusRow::Deleting };
    if may_switch { vec![Work::SwitchArchive(id)] } else { Vec::new() }
}

/// How long the outcome of a restore can be queried.
const ENDED_JOB_MILLIS: u64 = FAILED_JOB_MILLIS;

/// Returns the due work for a job. `tables` holds the ids of all tables. A restore job shares the id of the table that it loads.
fn of_job(
    id: LoadId,
    state: &JobStateRow,
    tables: &BTreeSet<TableId>,
    now_millis: u64,
) -> Option<Work> {
    let is_over = |since_millis: u64| since_millis + ENDED_JOB_MILLIS < now_millis;
    match state {
        JobStateRow::Running => Some(Work::RunJob(id)),
        JobStateRow::Failed { since_millis, .. } => {
            is_over(*since_millis).then_some(Work::ForgetJob(id))
        }
        JobStateRow::Done { since_millis, .. }
            if is_over(*since_millis) || !tables.contains(&TableId(id.0)) =>
        {
            Some(Work::ForgetJob(id))
        }
        JobStateRow::Done { comparison, .. } => {
            comparison.is_running().then_some(Work::CompareTable(id))
        }
    }
}

/// Whether a table's changes go to its open span if `is_needed`, and its archive is off otherwise.
pub(super) fn archive_is_as_needed(
    table: &Table,
    archive: Option<&ArchiveRow>,
    is_needed: bool,
) -> bool {
    let open = archive.and_then(ArchiveRow::open_span).map(|span| span.began_millis);
    let recorded = table.row.extras.archive.map(|reader| reader.span_millis);
    if is_needed { open.is_some() && open == recorded } else { open.or(recorded).is_none() }
}

/// Whether recovery or a backup needs the table's changes.
pub(super) fn needs_archive(state: &CatalogState, table: &Table) -> bool {
    needs_archive_if(state, table, is_recorded_for_backup(state, table.row.table_id))
}

/// Whether `table` needs an archive, for a backup or for point-in-time recovery. A table that is being created or loaded needs none.
fn needs_archive_if(state: &CatalogState, table: &Table, is_recorded_for_backup: bool) -> bool {
    let row = &table.row;
    let is_new = row.status == TableStatusRow::Creating || row.extras.loading.is_some();
    !is_new
        && (is_recorded_for_backup || {
            row.status != TableStatusRow::Deleting && recovery_of(state, table).is_some()
        })
}

/// Whether the table has point-in-time recovery, or is about to get it by the cluster's `default`.
pub(super) fn expects_recovery(state: &CatalogState, table: &Table, default: Option<u32>) -> bool {
    needs_archive_if(state, table, false) || lacks_default(table, state, default)
}

/// Whether the store has the table's present settings, and a copy to which its changes apply.
pub(super) fn has_base_in_store(state: &CatalogState, table: &Table) -> bool {
    let archive = state.archives.get(&table.row.table_id).map(|row| &**row);
    let Some(span) = archive.and_then(ArchiveRow::open_span) else { return false };
    let Some((_, since_millis)) = recovery_of(state, table) else { return false };
    archive_is_as_needed(table, archive, true)
        && span.settings_hash == settings_hash(table, state)
        && copies_since(span, since_millis).next().is_some()
}

/// Whether a backup that is being made needs the changes of the table.
pub(super) fn is_recorded_for_backup(state: &CatalogState, table_id: TableId) -> bool {
    recorded_for_backups(state).any(|id| id == table_id)
}

/// Returns the tables whose changes are recorded for an unfinished backup.
fn recorded_for_backups(state: &CatalogState) -> impl Iterator<Item = TableId> {
    let recording = state
        .backups
        .values()
        .filter(|row| row.state == BackupStateRow::Creating && row.recording != RecordingRow::Over);
    recording.map(|row| row.table_id)
}

/// Returns the timestamps at which running restores and exports read a table.
pub(super) fn cuts_of(state: &CatalogState, table_id: TableId) -> impl Iterator<Item = Hlc> {
    let restores = running_jobs(state).filter_map(move |job| match job.restore()?.source {
        SourceRow::Table { table_id: id, cut } if id == table_id => Some(Hlc(cut)),
        _ => None,
    });
    restores.chain(exported_moments(state, table_id))
}

/// Whether the table should get or change recovery by the cluster's default.
pub(super) fn lacks_default(table: &Table, state: &CatalogState, default: Option<u32>) -> bool {
    let Some(default) = default else { return false };
    if table.row.settings.point_in_time_recovery.is_some() || !table.is_active() {
        return false;
    }
    match state.archives.get(&table.row.table_id).map(|row| row.unasked) {
        None | Some(UnaskedRecoveryRow::Unset) => true,
        Some(UnaskedRecoveryRow::On { days, .. }) => days != default,
        Some(UnaskedRecoveryRow::Off) => false,
    }
}

/// Whether a backup in progress, a running job or a future restore may read the archive's files.
pub(super) fn needs_archive_files(state: &CatalogState, archive: &ArchiveRow) -> bool {
    let id = archive.table_id;
    let table = state.tables.get(archive.table_name.as_str());
    let has_recovery = table.filter(|table| table.row.table_id == id).is_some_and(|table| {
        table.row.status != TableStatusRow::Deleting && recovery_of(state, table).is_some()
    });
    // `has_recovery` comes first, because the other two checks scan all backups and jobs.
    has_recovery || is_recorded_for_backup(state, id) || cuts_of(state, id).next().is_some()
}

/// Returns the copies that finished at or after `since_millis`, when recovery was enabled.
pub(super) fn copies_since(span: &SpanRow, since_millis: u64) -> impl Iterator<Item = &CopyRow> {
    span.copies.iter().filter(move |copy| Hlc(copy.ended).millis() >= since_millis)
}

/// Whether a check has found the newest copy of `span` broken. Unverified files do not count as broken.
fn has_broken_newest_copy(state: &CatalogState, table_id: TableId, span: &SpanRow) -> bool {
    let files = state.files_of(SubjectRow::Span { table_id, began_millis: span.began_millis });
    files != Files::Unverified && span.copies.last().is_some_and(|copy| files.breaks(copy))
}

/// A copy is due if there is none, after a day with changes, or when the changes are larger than the last copy. `grown` is the size of the
/// changes, or `None` until it has been measured.
fn needs_copy(span: &SpanRow, since_millis: u64, now_millis: u64, grown: Option<u64>) -> bool {
    let Some(last) = copies_since(span, since_millis).last() else { return true };
    let is_old = now_millis.saturating_sub(last.began_millis) >= DAY_MILLIS;
    grown.is_some_and(|grown| {
        (is_old && grown > 0) || grown > last.size_bytes.max(OUTGROWN_BYTES_MIN)
    })
}

#[cfg(test)]
mod tests;
