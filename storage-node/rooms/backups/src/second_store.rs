//! Copying backups into a second store, in case the first one is lost.
//!
//! Every node probes the second store. The leader of the meta group mirrors each complete backup there, and records that in the
//! backup's row. An outage of the second store delays only the mirroring.
//!
//! The second store keeps a deleted backup for some days, in case the deletion was a mistake or malicious. A note in that store
//! holds the expiry time. So the catalog can drop the row as soon as the backup is gone from the first store.

pub mod state;

use std::time::Duration;

use stator_admin_api::BackupCopyResponse;
use stator_backup_files::check::Depth;
use stator_backup_files::claim::claim;
use stator_backup_files::manifest::write;
use stator_backup_files::second::{
    DeletionManifest, MirrorError, mirror_backup, note_deletion, put_table_list, remove_deleted,
};
use stator_backup_files::store::Rights;
use stator_backup_files::{BackupStore, StoreError, check, names};
use stator_catalog::CatalogState;
use stator_catalog::backup_keys::began_encrypted;
use stator_catalog::rows::{
    BackupIdRow, BackupRow, BackupStateRow, MirrorRow, Row as _, SubjectRow, backup_key,
};
use stator_core::change::Change;
use stator_formats::FormatLevel;
use stator_kit::task::boxed;
use stator_model::operations::JobId;
use stator_tables::describe::seconds;
use tokio::time::{Instant, sleep, timeout};

use super::Backups;
use super::check::damage;
use super::driver::Done;
use super::restore_cluster::TablesManifest;
use super::retry::{JobError, RetryLater};
use crate::describe::is_visible;

/// After a failed write to the second store, a node checks it again within this time. It attempts no other write until then.
const LOOK_EVERY: Duration = Duration::from_secs(60);
/// The pause after a check that could not reach the store.
const RETRY_AFTER: Duration = Duration::from_secs(5);
/// Pause while this node has not seen the first store yet, and between two writes of the list of tables.
pub const SOON: Duration = Duration::from_secs(1);
/// How often the leader looks for expired mirrors.
const TEND_EVERY: Duration = Duration::from_secs(600);

impl Backups {
    /// Checks the second store periodically, until the node stops.
    pub(crate) async fn watch_second_store(&self) {
        let (token, mut versions) = (self.cluster.tasks.token(), self.cluster.catalog.versions());
        let mut seen = None;
        while self.second.is_set() {
            let history = self.cluster.catalog.current().history_number();
            let is_known = |(known, at): (u32, Instant)| {
                known == history && at.elapsed() < self.timing.look_every
            };
            let mut pause = LOOK_EVERY;
            if self.second.mark().is_none() || !seen.is_some_and(is_known) {
                pause = self.look_at_second_store().await;
                seen = (pause != SOON).then(|| (history, Instant::now()));
            }
            tokio::select! {
                biased;
                () = token.cancelled() => return,
                _ = versions.wait_for(|_| self.cluster.catalog.current().history_number() != history) => {}
                () = sleep(pause) => {}
            }
        }
    }

    /// The folder in the second store with the same name as that of the present history.
    pub(super) fn second_history(&self) -> Result<BackupStore, StoreError> {
        Ok(self.second.store()?.with_suffix(self.cluster.catalog.current().history_suffix()))
    }

    /// Checks the second store once, and records the result. Returns the pause before the next check.
    #[boxed]
    pub async fn look_at_second_store(&self) -> Duration {
        // Different URLs may name the same store. Only a comparison with the first store's token proves that the two differ.
        let first = self.archive.store_state.report().token;
        let Some(first) = first.filter(|_| self.cluster.format_level() >= FormatLevel::BACKUPS)
        else {
            return SOON;
        };
        let mut found = self.claim_second_store(&first).await;
        let pause = if found.is_ok() { LOOK_EVERY } else { RETRY_AFTER };
        // Probe at startup, after a failure, and when the store's mark has changed.
        if let (Ok(mark), Ok(store)) = (&found, self.second_history())
            && self.second.mark() != Some(*mark)
            && let Err(failure) = store.probe(Rights::AppendOnly, &self.cluster.identity.name).await
        {
            found = Err(failure.to_string());
        }
        self.second.note(found);
        pause
    }

    /// Claims the second store for this cluster, and returns its mark. Fails if it has the token `first` of the first store.
    async fn claim_second_store(&self, first: &str) -> Result<u64, String> {
        let store = self.second_history().map_err(|problem| problem.to_string())?;
        let found = claim(&store, &self.own_manifest()).await;
        let found = found.map_err(|problem| problem.to_string())?;
        if found.token == first {
            return Err(format!(
                "{store} is the same place as the first backup store. If its files were only copied there, remove its cluster.json"
            ));
        }
        Ok(xxhash_rust::xxh3::xxh3_64(found.token.as_bytes()))
    }

    /// Mirrors a complete backup.
    pub(super) async fn mirror_backup(&self, id: BackupIdRow) -> Result<Done, RetryLater> {
        // An emptied store needs a new `cluster.json`, which changes its mark.
        self.look_at_second_store().await;
        let state = self.cluster.catalog.current();
        let Some((row, mark)) = state.backups.get(&id).zip(self.second.mark()) else {
            return Ok(Done::default());
        };
        let second = &self.second_history().map_err(JobError::from)?;
        let copied = self.try_to_mirror(id, second).await;
        let (since_millis, mut refused) = (self.cluster.now_millis(), None);
        let mirror = match copied {
            Ok(()) => MirrorRow::Complete { since_millis, store: mark },
            Err(MirrorError::Source(problem)) => match JobError::from(problem) {
                // The first store is unavailable, which is reported elsewhere.
                JobError::Transient(reason) => return Err(RetryLater(reason)),
                // The check reports the key.
                JobError::Key(_) => return Ok(Done::for_now(LOOK_EVERY)),
                JobError::Permanent(reason) => MirrorRow::Failed { reason, since_millis },
            },
            Err(MirrorError::Target(problem)) => {
                refused = Some(problem.to_string());
                MirrorRow::Failed { reason: problem.to_string(), since_millis }
            }
        };
        let (table, backup) = (&row.table_name, &row.name);
        match &mirror {
            MirrorRow::Failed { reason, .. } if refused.is_some() => {
                tracing::warn!(
                    table,
                    backup,
                    reason,
                    "cannot copy a backup to the second store; will retry"
                );
            }
            MirrorRow::Failed { reason, .. } => {
                tracing::error!(table, backup, reason, "a backup is damaged, and was not copied");
            }
            _ => tracing::info!(table, backup, "a backup was copied to the second store"),
        }
        let is_complete = matches!(mirror, MirrorRow::Complete { .. });
        self.metrics.backup_mirrored(if is_complete { "ok" } else { "failed" });
        let noted = self.note_mirror(id, mirror).await;
        if let Some(reason) = refused {
            // This comes last: once the store is marked unusable, no mirror is due, and the driver cancels this task too.
            self.second.note(Err(reason));
        }
        noted?;
        Ok(Done::default())
    }

    /// Records the state of a backup's mirror in the catalog, unless the backup is no longer available.
    async fn note_mirror(&self, id: BackupIdRow, mirror: MirrorRow) -> Result<(), JobError> {
        self.change_for_backups(|state, _| {
            let held = state.backups.get(&id).filter(|row| row.state == BackupStateRow::Available);
            let Some(held) = held else { return Change::default() };
            let row = BackupRow { mirror, ..(**held).clone() };
            Change::of_rows(vec![(backup_key(id), Some(row.encode()))], Vec::new())
        })
        .await
    }

    /// Rewrites `cluster.json` and the list of tables if the second store has lost them. A recovery from that store needs both.
    pub(super) async fn renew_second_store(&self) -> Result<(), StoreError> {
        if !self.second.is_set() {
            return Ok(());
        }
        self.look_at_second_store().await;
        if self.second.mark().is_none() {
            return Ok(());
        }
        *self.second.listed.lock().await = None;
        self.list_tables_in(&self.second_history()?).await
    }

    /// Brings the names of all tables in the second store up to date.
    async fn list_tables_in(&self, store: &BackupStore) -> Result<(), StoreError> {
        let mut listed = self.second.listed.lock().await;
        let list = write(&TablesManifest::of(&self.cluster.catalog.current()));
        let wanted = Some((self.second.mark(), xxhash_rust::xxh3::xxh3_64(&list)));
        if *listed != wanted {
            // A failed or cancelled write may still have taken effect.
            *listed = None;
            put_table_list(store, &self.archive.manifest_key()?, list).await?;
            *listed = wanted;
        }
        Ok(())
    }

    /// Checks the mirror of a backup. A mirror with missing files is invalidated and made again.
    pub(super) async fn check_mirror(&self, id: BackupIdRow, depth: Depth) -> Result<(), JobError> {
        let (state, subject) = (self.cluster.catalog.current(), SubjectRow::Backup(id));
        let row = state.backups.get(&id).filter(|row| row.state == BackupStateRow::Available);
        let Some(row) = row.filter(|row| matches!(row.mirror, MirrorRow::Complete { .. })) else {
            return Ok(());
        };
        let folder = names::backup(&JobId::from(id).to_string());
        let mut reason = "the nodes have no second store any more".to_owned();
        for store in self.second_stores_of(&state, subject) {
            match damage(check::backup(&store, &folder, depth).await)? {
                None => return Ok(()),
                Some(found) => reason = found,
            }
        }
        tracing::warn!(
            table = row.table_name,
            backup = row.name,
            reason,
            "the second store lacks its copy of a backup"
        );
        self.note_mirror(id, MirrorRow::Missing).await
    }

    /// Returns the folders of the second store that may hold a backup's mirror: those of the current history and of the backup's history.
    pub(super) fn second_stores_of(
        &self,
        state: &CatalogState,
        subject: SubjectRow,
    ) -> Vec<BackupStore> {
        let mut suffixes = vec![
            state.history_suffix(),
            state.history_of(subject).map_or("", |history| &history.suffix),
        ];
        suffixes.dedup();
        let second = self.second.store().ok();
        let stores = suffixes.into_iter().filter_map(|suffix| Some(second?.with_suffix(suffix)));
        stores.map(|store| store.refusing_plain_files(began_encrypted(state, subject))).collect()
    }

    /// Makes one attempt to copy a backup into `second`. The error says which store failed.
    async fn try_to_mirror(
        &self,
        id: BackupIdRow,
        second: &BackupStore,
    ) -> Result<(), MirrorError> {
        let first = async {
            self.archive.standing_permit().await?;
            self.archive.store_of(&self.cluster.catalog.current(), SubjectRow::Backup(id))
        };
        let first = &first.await.map_err(|problem| MirrorError::Source(problem.into()))?;
        // Without its table in the list, the mirror would not be found after the loss of the cluster.
        self.list_tables_in(second).await.map_err(MirrorError::Target)?;
        mirror_backup(first, second, &names::backup(&JobId::from(id).to_string())).await
    }

    /// Updates the table list in the second store, and removes expired mirrors. Then waits until either is due again.
    #[boxed]
    pub async fn maintain_second_store(&self) -> Result<Done, RetryLater> {
        if self.cluster.catalog.current().store_fault().is_some() {
            return Ok(Done::for_now(RETRY_AFTER));
        }
        let store = &self.second_history().map_err(JobError::from)?;
        let keep = self.second.keep_deleted().max(self.timing.deletion_delay).as_millis();
        let until =
            self.cluster.retention_millis().saturating_sub(u64::try_from(keep).unwrap_or(u64::MAX));
        let mut versions = self.cluster.catalog.paced_versions();
        let (tables, mut pause) = (TablesManifest::of(&self.cluster.catalog.current()), TEND_EVERY);
        // Another leader may have overwritten the list that this node wrote.
        *self.second.listed.lock().await = None;
        if let Err(problem) = self.list_tables_in(store).await {
            tracing::warn!(%problem, "the list of tables in the second store is out of date");
            pause = LOOK_EVERY;
        }
        match remove_deleted(store, until).await {
            Ok(0) => {}
            Ok(copies) => tracing::info!(copies, "removed copies of deleted backups"),
            // Credentials without delete permission are a sensible choice for a second store.
            Err(problem @ StoreError::Refused { .. }) => {
                tracing::info!(%problem, "the second store refuses to remove the copies of deleted backups");
            }
            Err(problem) => {
                tracing::warn!(%problem, "cannot remove the copies of deleted backups; will retry")
            }
        }
        let changed = async {
            while TablesManifest::of(&self.cluster.catalog.current()) == tables {
                versions.changed().await;
            }
        };
        let _has_changed = timeout(pause, changed).await.is_ok();
        Ok(Done::for_now(SOON))
    }

    /// Records a backup's deletion in the second store. Returns whether the catalog may drop its row.
    #[boxed]
    pub async fn tombstone_in_second_store(&self, row: &BackupRow, deleted_millis: u64) -> bool {
        let was_made = !matches!(row.state, BackupStateRow::Removed { failure: Some(_), .. });
        if !self.second.is_set() || !was_made {
            return true;
        }
        let note = DeletionManifest {
            backup_arn: self.backup_arn(row),
            backup_name: row.name.clone(),
            deleted_millis,
        };
        let noted = match self.second_history() {
            Ok(store) if self.second.mark().is_some() => match self.archive.manifest_key() {
                Ok(key) => note_deletion(&store, &key, row.id.into(), &note).await,
                Err(problem) => Err(problem),
            },
            Ok(store) => {
                let reason = self.second.problem().unwrap_or_default();
                Err(StoreError::Unavailable { store: store.to_string(), reason })
            }
            Err(problem) => Err(problem),
        };
        if let Err(problem) = &noted {
            tracing::debug!(%problem, backup = row.name, "cannot mark the copy of a deleted backup; will retry");
        }
        noted.is_ok()
    }

    /// Opens a user-supplied URL through the second store if the URL is inside it, and otherwise through the first.
    pub(super) fn store_at(&self, url: &str) -> Result<BackupStore, StoreError> {
        match self.second.store() {
            Ok(second) if second.has(url) => second.other_location(url),
            _ => self.archive.store()?.other_location(url),
        }
    }

    /// Returns the state of a backup's mirror in the second store, from this node's catalog. `None` if there is no such backup.
    pub fn backup_copy(&self, id: JobId) -> Option<BackupCopyResponse> {
        let state = self.cluster.catalog.current();
        let row = state.backups.get(&id.into()).filter(|row| is_visible(row))?;
        let mark = self.second.mark();
        let waiting = |problem| BackupCopyResponse { problem, ..BackupCopyResponse::default() };
        Some(match (&row.mirror, self.second_history()) {
            (_, Err(problem)) => waiting(Some(problem.to_string())),
            (MirrorRow::Complete { since_millis, store }, Ok(second))
                if mark.is_none_or(|mark| mark == *store) =>
            {
                BackupCopyResponse {
                    copied_date_time: Some(seconds(*since_millis)),
                    location: Some(format!("{second}/{}", names::backup(&id.to_string()))),
                    problem: None,
                }
            }
            (MirrorRow::Failed { reason, .. }, Ok(_)) => waiting(Some(reason.clone())),
            (_, Ok(_)) => waiting(self.second.problem()),
        })
    }
}
