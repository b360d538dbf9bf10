//! Warnings about backups and recovery windows, for the status and the metrics.

use std::collections::BTreeSet;

use stator_admin_api::{BackupStoreStatus, BackupWarning, UnprotectedTables};
use stator_archive::metrics::WarningKind;
use stator_archive::store_state::NO_STORE;
use stator_catalog::CatalogState;
use stator_catalog::rows::{
    BackupStateRow, HistoryCauseRow, StoreFaultRow, SubjectRow, TableStatusRow,
};
use stator_catalog::store::Files;
use stator_catalog::unavailable::BackupsUnavailable;
use stator_keys::KeyError;
use stator_model::operations::stream_label;

use super::Backups;
use super::check::is_available;
use super::describe::recovery_of;

/// How long the status keeps a warning about a resolved problem. It outlasts a weekend.
const SHOWN_FOR_MILLIS: u64 = 3 * 24 * 60 * 60 * 1_000;
/// The last backup of a small table takes seconds, and needs no warning.
const LAST_BACKUP_MILLIS: u64 = 10_000;

const CHECK_OVERDUE_MILLIS: u64 = 6 * 60 * 60 * 1_000;
/// The status lists at most this many warnings, and counts the rest.
const SHOWN_MAX: usize = 10;
const UNPROTECTED_NAMES_MAX: usize = 20;
/// The start of the names of the caches' own tables. The caches create them again, so they need no backup.
const CACHE_TABLE_PREFIX: &str = "stator-cache";

/// A warning for the status, with its kind for the metrics.
struct Warning {
    kind: WarningKind,
    text: String,
}

fn for_status(kind: WarningKind) -> BackupWarning {
    match kind {
        WarningKind::NewHistory => BackupWarning::NewHistory,
        WarningKind::Backup => BackupWarning::Backup,
        WarningKind::Window => BackupWarning::Window,
        WarningKind::LastBackup | WarningKind::Schedule => BackupWarning::Waiting,
        WarningKind::Stopped | WarningKind::Check => BackupWarning::Other,
    }
}

impl Backups {
    /// Renews the warnings. Only the leader of the meta group has any.
    pub(super) fn note_warnings(&self, state: &CatalogState) {
        let (mut found, mut kinds, now) = (Vec::new(), Vec::new(), self.cluster.now_millis());
        if self.cluster.leads_meta() {
            let store = self.archive.store().ok();
            let location = |suffix: &str| store.map(|store| store.with_suffix(suffix).to_string());
            found = warnings(state, |suffix| location(suffix).unwrap_or_default(), now);
            let due = self.store_work.checked.lock().due;
            let overdue = due.filter(|due| due + CHECK_OVERDUE_MILLIS < now).map(|due| {
                format!(
                    "Some backups could not be checked since {} UTC; the log says why",
                    stream_label(due)
                )
            });
            let of_checks =
                self.archive.store_state.probe_failure.lock().clone().into_iter().chain(overdue);
            found.splice(..0, of_checks.map(|text| Warning { kind: WarningKind::Check, text }));
            let mut lacking = self.store_work.lacking_keys.lock();
            lacking.retain(|subject, _| is_available(state, *subject));
            found.extend(lacking.iter().next().map(|(first, key)| {
                let (count, first, reason) = (lacking.len(), describe(state, *first), &key.reason);
                let text = format!(
                    "{count} of the backups and recovery windows cannot be restored, such as {first}: {reason}"
                );
                Warning { kind: WarningKind::Check, text }
            }));
            let of_schedule = self.store_work.schedule_warnings.lock().clone().into_iter();
            found.extend(of_schedule.map(|text| Warning { kind: WarningKind::Schedule, text }));
            // The status already reports this one as the store's problem.
            kinds.extend(state.store_fault().map(|_| WarningKind::Stopped));
        }
        kinds.extend(found.iter().map(|warning| warning.kind));
        self.archive.metrics.warned(&kinds);
        let more = found.len().checked_sub(SHOWN_MAX).filter(|more| *more > 0);
        let told = found
            .into_iter()
            .take(SHOWN_MAX)
            .map(|warning| (for_status(warning.kind), warning.text));
        let more = more.map(|more| {
            (
                BackupWarning::Other,
                format!("There are {more} more warnings about backups; the log has them"),
            )
        });
        *self.store_work.warnings.lock() = told.chain(more).collect();
    }

    /// The status of the backup store, which only the leader of the meta group knows. `None` if the nodes were given no store.
    pub fn backups_as_leader(&self) -> Option<BackupStoreStatus> {
        let (state, work) = (self.cluster.catalog.current(), &self.store_work);
        let (warning_kinds, warnings): (Vec<_>, Vec<_>) =
            work.warnings.lock().iter().cloned().unzip();
        let seen = self.archive.store_state.status(state.formats.level);
        // A deleted table may wait for a store that the nodes no longer have.
        let seen = seen.or_else(|| {
            let problem = Some(NO_STORE.to_owned());
            (!warnings.is_empty())
                .then(|| BackupStoreStatus { problem, ..BackupStoreStatus::default() })
        })?;
        let fault = state.store_fault().map(|fault| BackupsUnavailable::of_fault(fault).reason);
        let store = self.archive.store().ok();
        let keys = self.cluster.catalog.key_source();
        let missing = state.master_key_id().filter(|id| !keys.has_master_key(*id));
        let keyless =
            missing.map(|id| format!("Backups wait, because {}", KeyError::MasterKeyMissing(id)));
        let of_store = fault.or(seen.problem);
        let keys_in_doubt_until_millis = self.keys_in_doubt_until_millis(&state);
        Some(BackupStoreStatus {
            lacks_master_key: of_store.is_none() && keyless.is_some(),
            problem: of_store.or(keyless).or_else(|| work.outcomes.borrow().clone().err()),
            is_unknown: false,
            location: store.map(|store| store.with_suffix(state.history_suffix()).to_string()),
            checked_at_millis: work.checked.lock().complete,
            keys_in_doubt_until_millis,
            warnings,
            warning_kinds,
            unprotected_tables: Some(unprotected_tables(&state)),
        })
    }
}

fn unprotected_tables(state: &CatalogState) -> UnprotectedTables {
    let complete = state.backups.values().filter(|row| row.state == BackupStateRow::Available);
    let backed_up = BTreeSet::from_iter(complete.map(|row| row.table_id));
    let unprotected = state.tables.iter().filter(|(name, table)| {
        table.row.status != TableStatusRow::Deleting
            && !name.starts_with(CACHE_TABLE_PREFIX)
            && !backed_up.contains(&table.row.table_id)
            && recovery_of(state, table).is_none()
    });
    let names = unprotected.clone().take(UNPROTECTED_NAMES_MAX).map(|(name, _)| name.to_string());
    UnprotectedTables { names: names.collect(), count: unprotected.count() }
}

/// Returns the warnings that follow from the catalog. `location` gives the URL of a history's folder by its suffix.
fn warnings(
    state: &CatalogState,
    location: impl Fn(&str) -> String,
    now_millis: u64,
) -> Vec<Warning> {
    let is_recent = |millis: u64| now_millis < millis.saturating_add(SHOWN_FOR_MILLIS);
    let mut found = Vec::new();
    let mut warn = |kind, text| found.push(Warning { kind, text });
    if let Some(history) = state.store.as_ref().map(|store| &store.history)
        && let Some(cause) = cause_of(history.cause).filter(|_| is_recent(history.began_millis))
    {
        let (time, location) = (stream_label(history.began_millis), location(&history.suffix));
        warn(
            WarningKind::NewHistory,
            format!(
                "{cause} Since {time} UTC, backups go to {location}; record that location. It has no earlier backups, so make new ones"
            ),
        );
    }
    let is_store_missing = matches!(state.store_fault(), Some(StoreFaultRow::Missing { .. }));
    for (subject, _) in state.files.iter().filter(|_| !is_store_missing) {
        let files = state.files_of(*subject);
        let Files::Defective(defect) = files else { continue };
        let reason = &defect.reason;
        match *subject {
            SubjectRow::Backup(id) => {
                let row =
                    state.backups.get(&id).filter(|row| row.state == BackupStateRow::Available);
                let Some(row) = row else { continue };
                let outcome = match state.loss_of(row) {
                    Some(_) => "cannot be restored",
                    None => "can be restored only from the second store",
                };
                let (name, table) = (&row.name, &row.table_name);
                let folder = location(state.history_of(*subject).map_or("", |own| &own.suffix));
                warn(
                    WarningKind::Backup,
                    format!(
                        "Backup {name} of table {table} {outcome}: {reason}. Put its files back into {folder}, or delete the backup"
                    ),
                );
            }
            SubjectRow::Span { table_id, began_millis } => {
                let both = state.archives.get(&table_id).zip(state.span(table_id, began_millis));
                let Some((archive, span)) = both else { continue };
                let newest = span.copies.last().filter(|_| span.ended.is_none());
                if is_recent(defect.found_millis) || newest.is_some_and(|copy| files.breaks(copy)) {
                    let table = &archive.table_name;
                    warn(
                        WarningKind::Window,
                        format!("The recovery window of table {table} was shortened: {reason}"),
                    );
                }
            }
        }
    }
    for row in state.backups_of_deleted_tables() {
        if row.id.millis + LAST_BACKUP_MILLIS <= now_millis {
            let table = &row.table_name;
            warn(
                WarningKind::LastBackup,
                format!(
                    "The data of the deleted table {table} stays on the nodes until its last backup is verified. To discard the backups \
                     and data of all deleted tables with that name, run `stator backup-store abandon-last-backup {table}`"
                ),
            );
        }
    }
    found
}

fn describe(state: &CatalogState, subject: SubjectRow) -> String {
    let text = match subject {
        SubjectRow::Backup(id) => state
            .backups
            .get(&id)
            .map(|row| format!("backup {} of table {}", row.name, row.table_name)),
        SubjectRow::Span { table_id, .. } => state
            .archives
            .get(&table_id)
            .map(|row| format!("the window of table {}", row.table_name)),
    };
    text.unwrap_or_default()
}

/// Returns the sentence that explains a new history, or `None` if the cause needs no warning.
fn cause_of(cause: HistoryCauseRow) -> Option<&'static str> {
    match cause {
        HistoryCauseRow::First | HistoryCauseRow::NewIdentity => None,
        HistoryCauseRow::OtherWriter => Some(
            "Another cluster with the same id has written into the backup store: a copy of these volumes, or this cluster before \
             a rollback.",
        ),
        HistoryCauseRow::Missing => Some("The backup store was emptied or rolled back."),
        HistoryCauseRow::OtherStore => Some("The nodes were given another backup store."),
    }
}
