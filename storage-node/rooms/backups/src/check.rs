//! Checks that the store has every file that a restore would read, as the leader of the meta group (ADR 0036).
//!
//! A pass covers all backups and spans. It runs daily, on each new leader, and on request. The leader records each defect in the
//! catalog, which narrows what can be restored. A pass deletes nothing. A later pass that finds the files clears the defect.

mod growth;
mod keys;
mod span;

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::join_all;
use stator_backup_files::check::Depth;
use stator_backup_files::manifest::{BackupManifest, ClusterManifest, load, write};
use stator_backup_files::read::FileError;
use stator_backup_files::second::TABLE_LIST;
use stator_backup_files::{BackupStore, check, names};
use stator_catalog::CatalogState;
use stator_catalog::rows::{
    BackupStateRow, DefectRow, FilesRow, Row as _, StoreFaultRow, SubjectRow, files_key,
};
use stator_core::change::Change;
use stator_group::faults;
use stator_group::faults::Fault;
use stator_kit::backoff::Backoff;
use stator_model::operations::JobId;
use stator_types::Hlc;
use tokio::time::{Instant, sleep, sleep_until};

use self::growth::Growth;
pub(super) use self::keys::{LackingKey, Samples, Unwrappings};
pub(super) use self::span::SpanFiles;
use super::Backups;
use super::driver::Done;
use super::restore_cluster::TablesManifest;
use super::retry::{JobError, RetryLater};
use super::source::{GroupFiles, unless_damaged};
use super::store_work::CheckTimes;
use crate::archives::archived_groups;

const SUBJECTS_AT_ONCE: usize = 8;
/// A defect counts only if a second check after this pause also finds one.
const CONFIRM_AFTER: Duration = Duration::from_millis(500);
/// Exponential backoff before a pass retries the subjects that it could not check.
const RETRY_MIN: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(3_600);
/// How soon a key that did not unwrap is tried again.
const KEYS_AGAIN_AFTER: Duration = Duration::from_secs(300);
const PUBLISH_WITHIN: Duration = Duration::from_secs(30);

/// A pass that is under way.
struct Pass {
    began_millis: u64,
    depth: Depth,
    left: Vec<SubjectRow>,
    backoff: Backoff,
}

impl Backups {
    /// Runs until the driver stops it, which it also does while the store lacks the cluster's files.
    pub(super) async fn check_store(&self) -> Result<Done, RetryLater> {
        let (work, timing) = (&self.store_work, self.timing);
        let (mut pass, mut next_pass_at) = (None::<Pass>, Instant::now());
        let (mut growth, mut keys_at) = (Growth::default(), Instant::now());
        loop {
            let requests = work.checks.take();
            if requests.all.is_some() || Instant::now() >= next_pass_at {
                let depth = requests.all.max(pass.map(|pass| pass.depth)).unwrap_or(Depth::Listing);
                let (began_millis, state) = (
                    self.cluster.now_millis().max(requests.at_millis),
                    self.cluster.catalog.current(),
                );
                pass = Some(Pass {
                    began_millis,
                    depth,
                    left: state.subjects().collect(),
                    backoff: Backoff::new(RETRY_MIN, RETRY_MAX),
                });
                work.checked.lock().due.get_or_insert(began_millis);
                next_pass_at = Instant::now() + timing.check_every;
                self.forget_stale_findings().await?;
            }
            self.check_subjects(requests.suspects.into_iter().collect(), Depth::Contents).await;
            let mut wake_at = next_pass_at.min(self.measure_growth(&mut growth).await);
            if Instant::now() >= keys_at {
                let lacking = work.lacking_keys.lock().keys().copied().collect();
                self.check_subjects(lacking, Depth::Listing).await;
                keys_at = Instant::now() + KEYS_AGAIN_AFTER;
            }
            if let Some(running) = &mut pass {
                if self.go_on_checking(running).await {
                    *work.checked.lock() =
                        CheckTimes { complete: Some(running.began_millis), due: None };
                    self.note_warnings(&self.cluster.catalog.current());
                    pass = None;
                } else {
                    wake_at = wake_at.min(Instant::now() + running.backoff.next_pause());
                }
            }
            if !work.lacking_keys.lock().is_empty() {
                wake_at = wake_at.min(keys_at);
            }
            tokio::select! {
                biased;
                () = work.checks.woken() => {}
                () = sleep_until(wake_at) => {}
            }
        }
    }

    /// Whether this leader has yet to check the keys of the backups. The previous leader's results were only in its memory.
    pub(super) fn are_keys_unchecked(&self, state: &CatalogState) -> bool {
        state.is_encrypted() && self.store_work.checked.lock().complete.is_none()
    }

    /// Returns the creation time of the newest backup that lacks its key, or may lack it.
    pub(super) fn keys_in_doubt_until_millis(&self, state: &CatalogState) -> Option<u64> {
        let is_unchecked = self.are_keys_unchecked(state);
        let lacking = self.store_work.lacking_keys.lock();
        let mut backups = state.backups.keys();
        let newest =
            backups.rfind(|id| is_unchecked || lacking.contains_key(&SubjectRow::Backup(**id)));
        newest.map(|id| id.millis)
    }

    /// Returns whether the pass is complete.
    async fn go_on_checking(&self, pass: &mut Pass) -> bool {
        if pass.left.is_empty() {
            return true;
        }
        if let Err(obstacle) = self.renew_shared_files().await {
            tracing::warn!(
                reason = RetryLater::from(obstacle).0,
                "cannot check the backup store; will retry"
            );
            return false;
        }
        pass.left = self.check_subjects(std::mem::take(&mut pass.left), pass.depth).await;
        pass.left.is_empty()
    }

    /// Rewrites the files that the cluster can derive from its own state: those of the groups, `cluster.json` and `tables.json`.
    async fn renew_shared_files(&self) -> Result<(), JobError> {
        let state = self.cluster.catalog.current();
        if state.store_fault() == Some(StoreFaultRow::OtherWriter) {
            return Ok(());
        }
        let permit = self.archive.permit_in(state.history_number()).await?;
        if is_lost(load::<ClusterManifest>(&permit.store, "cluster.json").await)? {
            permit.store.put("cluster.json", write(&self.own_manifest())).await?;
        }
        if is_lost(load::<TablesManifest>(&permit.store, TABLE_LIST).await)? {
            self.list_tables_in_store()
                .await
                .map_err(|RetryLater(reason)| JobError::Transient(reason))?;
        }
        if let Err(problem) = self.renew_second_store().await {
            // The first store is checked all the same.
            tracing::warn!(%problem, "the list of tables in the second store is out of date");
        }
        let (now, deadline) =
            (Hlc(self.cluster.now_millis() << 16), Instant::now() + PUBLISH_WITHIN);
        let groups = archived_groups(&state).into_iter();
        // A group that does not answer keeps its old file, so the check covers only what that file covers.
        join_all(groups.map(|group| self.archive.archive_progress(group, now, deadline))).await;
        Ok(())
    }

    /// Returns the subjects that could not be checked.
    async fn check_subjects(&self, subjects: Vec<SubjectRow>, depth: Depth) -> Vec<SubjectRow> {
        let (groups, unwrappings) = (&GroupFiles::default(), &Unwrappings::default());
        let checks = subjects.into_iter().map(|subject| async move {
            let lacking =
                match Box::pin(self.check_subject(subject, depth, groups, unwrappings)).await {
                    Ok(lacking) => lacking,
                    Err(JobError::Key(reason)) => Some(LackingKey::of_manifest(&reason)),
                    Err(problem) => return Some((subject, RetryLater::from(problem).0)),
                };
            let mut all = self.store_work.lacking_keys.lock();
            match lacking {
                Some(lacking) => {
                    tracing::warn!(?subject, reason = lacking.reason, "a restore would lack a key");
                    all.insert(subject, lacking)
                }
                None => all.remove(&subject),
            };
            None
        });
        let checks = futures::stream::iter(checks).buffer_unordered(SUBJECTS_AT_ONCE);
        let failed: Vec<_> = checks.filter_map(std::future::ready).collect().await;
        if let Some((subject, reason)) = failed.first() {
            tracing::warn!(
                count = failed.len(),
                ?subject,
                reason,
                "cannot check some backup files; will retry"
            );
        }
        failed.into_iter().map(|(subject, _)| subject).collect()
    }

    /// Checks one backup or span, and records the result. Then checks the backup's mirror, or expires the span's old files.
    /// Returns a key that the subject needs, and that does not unwrap.
    async fn check_subject(
        &self,
        subject: SubjectRow,
        depth: Depth,
        groups: &GroupFiles,
        unwrappings: &Unwrappings,
    ) -> Result<Option<LackingKey>, JobError> {
        let state = self.cluster.catalog.current();
        let samples = Samples::after(self.store_work.lacking_keys.lock().get(&subject));
        let known = state.files.get(&subject).and_then(|row| row.defect.as_ref());
        let depth =
            if known.is_some_and(|known| known.is_in_contents) { Depth::Contents } else { depth };
        if state.is_verifiable(subject) && !faults::has(Fault::NothingChecked) {
            let mut defect = self.find_defect(subject, depth, groups, &samples).await?;
            if defect
                .as_ref()
                .is_some_and(|found| known.is_none_or(|known| !is_same_defect(known, found)))
            {
                // Check again: the catalog may have changed, or the store may have answered wrongly once.
                sleep(CONFIRM_AFTER).await;
                defect = self.find_defect(subject, depth, &GroupFiles::default(), &samples).await?;
                if state.store_fault().is_none() {
                    self.archive.standing_permit().await?;
                }
            }
            self.note_finding(subject, state.history_number(), defect).await?;
        }
        match subject {
            SubjectRow::Backup(id) => self.check_mirror(id, depth).await?,
            SubjectRow::Span { table_id, began_millis } => {
                self.expire_span(table_id, began_millis).await?;
            }
        }
        if !state.is_encrypted() || !state.is_verifiable(subject) {
            return Ok(None);
        }
        let (store, keys) = (self.archive.store_of(&state, subject)?, self.keys_after_restart());
        samples.find_lacking(&store, (&keys, &self.cluster.random), unwrappings).await
    }

    /// A key that is only in this node's memory would not restore anything after the loss of the cluster.
    fn keys_after_restart(&self) -> Arc<stator_keys::KeySource> {
        Arc::new(self.cluster.catalog.key_source().as_after_restart())
    }

    /// Looks for missing or damaged files of one backup or span. Returns `None` if it finds none.
    async fn find_defect(
        &self,
        subject: SubjectRow,
        depth: Depth,
        groups: &GroupFiles,
        samples: &Samples,
    ) -> Result<Option<DefectRow>, JobError> {
        let state = self.cluster.catalog.current();
        let store = self.archive.store_of(&state, subject)?.with_keys(&self.keys_after_restart());
        let defect = match subject {
            SubjectRow::Backup(id) if is_available(&state, subject) => {
                let folder = names::backup(&JobId::from(id).to_string());
                let reason = damage(check_backup(&store, &folder, depth, samples).await)?;
                reason.map(|reason| DefectRow { reason, ..DefectRow::default() })
            }
            SubjectRow::Backup(_) => None,
            SubjectRow::Span { table_id, began_millis } => {
                let span = (table_id, began_millis);
                self.check_span(&state, &store, span, depth, groups, samples).await?
            }
        };
        let (found_millis, is_in_contents) = (self.cluster.now_millis(), depth == Depth::Contents);
        Ok(defect.map(|defect| DefectRow { found_millis, is_in_contents, ..defect }))
    }

    /// Records the result of a check in the catalog. `checked_in` is the number of the history in which the check ran.
    async fn note_finding(
        &self,
        subject: SubjectRow,
        checked_in: u32,
        defect: Option<DefectRow>,
    ) -> Result<(), JobError> {
        let plan = |state: &CatalogState| finding(state, subject, checked_in, defect.clone());
        let state = self.cluster.catalog.current();
        let Some(row) = plan(&state) else { return Ok(()) };
        match &row.defect {
            Some(DefectRow { reason, .. }) => {
                tracing::error!(
                    ?subject,
                    reason,
                    "a file that a restore needs is missing or damaged"
                );
            }
            None => tracing::info!(?subject, "the backup store has all files"),
        }
        self.change_for_backups(|state, _| {
            let write = plan(state).map(|row| (files_key(subject), Some(row.encode())));
            Change::of_rows(Vec::from_iter(write), Vec::new())
        })
        .await
    }

    /// Removes the rows about backups and spans that a node of release 0.2 has removed.
    async fn forget_stale_findings(&self) -> Result<(), JobError> {
        let stale = |state: &CatalogState| -> Vec<_> {
            let stale = state.files.keys().filter(|subject| !state.has_subject(**subject));
            stale.take(1_000).map(|subject| (files_key(*subject), None)).collect()
        };
        if stale(&self.cluster.catalog.current()).is_empty() {
            return Ok(());
        }
        self.change_for_backups(|state, _| Change::of_rows(stale(state), Vec::new())).await
    }
}

/// Checks the files of the backup in `folder`, and adds some of them to `samples`.
async fn check_backup(
    store: &BackupStore,
    folder: &str,
    depth: Depth,
    samples: &Samples,
) -> Result<(), FileError> {
    let manifest: BackupManifest = load(store, &names::within(folder, "backup.json")).await?;
    samples.add_backup(folder, &manifest, depth);
    check::files_of(store, folder, &manifest, depth).await
}

/// Distinguishes missing or damaged files from an unavailable store.
pub(super) fn damage<T>(
    checked: Result<T, impl Into<JobError>>,
) -> Result<Option<String>, JobError> {
    match checked.map_err(Into::into) {
        Ok(_) => Ok(None),
        Err(JobError::Permanent(reason)) => Ok(Some(reason)),
        Err(passing) => Err(passing),
    }
}

/// Whether a manifest is missing or damaged. One from a later release is neither, and must not be overwritten.
fn is_lost<T>(loaded: Result<T, FileError>) -> Result<bool, FileError> {
    match unless_damaged(loaded, &mut Vec::new()) {
        Err(FileError::NewerVersion { .. }) => Ok(false),
        other => other.map(|manifest| manifest.is_none()),
    }
}

/// Whether `subject` is an available backup, or a span that the catalog still has.
pub(super) fn is_available(state: &CatalogState, subject: SubjectRow) -> bool {
    match subject {
        SubjectRow::Backup(id) => {
            state.backups.get(&id).is_some_and(|row| row.state == BackupStateRow::Available)
        }
        SubjectRow::Span { .. } => state.has_subject(subject),
    }
}

/// Whether both defects have the same reason, broken copies and `until`.
fn is_same_defect(defect: &DefectRow, other: &DefectRow) -> bool {
    (&defect.reason, &defect.broken_copies, defect.until)
        == (&other.reason, &other.broken_copies, other.until)
}

/// Returns the row that records a check's result, or `None` if the catalog needs no update.
fn finding(
    state: &CatalogState,
    subject: SubjectRow,
    checked_in: u32,
    defect: Option<DefectRow>,
) -> Option<FilesRow> {
    let store = state.store.as_ref().filter(|store| store.history.number == checked_in)?;
    let (held, history) = (state.files.get(&subject), state.history_of(subject)?.number);
    let is_counted = held.map_or(history, |held| held.checked_in) >= store.unverified_before;
    let known = held.and_then(|held| held.defect.as_ref());
    let is_known = match (known, &defect) {
        (Some(known), Some(found)) => is_same_defect(known, found),
        (known, found) => known.is_none() && found.is_none(),
    };
    let is_news = is_available(state, subject) && !(is_counted && is_known);
    is_news.then_some(FilesRow { subject, history, checked_in, defect })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_manifest_of_a_later_release_is_not_lost() {
        let [path, format, reason] = <[String; 3]>::default();
        let newer = FileError::NewerVersion { path: path.clone(), format, found: 2, known: 1 };
        assert!(!is_lost::<()>(Err(newer)).unwrap());
        assert!(is_lost::<()>(Err(FileError::Damaged { path, reason })).unwrap());
    }
}
