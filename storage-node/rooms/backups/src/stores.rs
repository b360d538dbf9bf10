//! Making sure that all nodes see the same object store.
//!
//! Every node looks for the cluster's confirmed marker. Until one exists, it reads the token in `cluster.json`, which the first node
//! writes. The leader of the meta group compares the results. Without this check, three machines configured with the same local path would
//! each store a third of every backup.

use std::time::Duration;

use futures::future::join_all;
use stator_admin_api::BackupStoreStatus;
use stator_archive::store_state::NO_STORE;
use stator_backup_files::claim::claim;
use stator_backup_files::manifest::{ClusterManifest, load};
use stator_backup_files::store::Rights;
use stator_backup_files::{FileError, StoreError};
use stator_catalog::CatalogState;
use stator_catalog::message::report::{Sight, StoreReport};
use stator_catalog::message::store::StoreRequest;
use stator_catalog::rows::HistoryCauseRow;
use stator_catalog::unavailable::{BackupsUnavailable, Outlook, STORE_LACKS_FILES};
use stator_core::routing::REQUEST_TIMEOUT;
use stator_formats::FormatLevel;
use stator_kit::task::boxed;
use stator_replication::GroupId;
use tokio::time::{Instant, sleep_until, timeout};

use super::Backups;
use super::describe::uuid_text;
use super::driver::Done;

/// How often the leader compares what the nodes see.
const COMPARE_EVERY: Duration = Duration::from_secs(30);
const COMPARE_SOON: Duration = Duration::from_millis(100);
/// Pause after a failure.
const RETRY_AFTER: Duration = Duration::from_secs(5);
const PROBE_AGAIN_AFTER: Duration = Duration::from_secs(60);
/// An answer about backups needs a check of the store that is at most this old. Checks of a directory are free.
const VIEW_AGE_MAX: Duration = Duration::from_secs(60);
const DIRECTORY_VIEW_AGE_MAX: Duration = Duration::from_secs(1);
/// How long such an answer waits for the check.
const LOOK_WITHIN: Duration = Duration::from_secs(1);

impl Backups {
    /// Checks the store periodically, on request, and when its row in the catalog changes, until the node stops.
    pub(crate) async fn watch_backup_store(&self) {
        let news = |state: &CatalogState| {
            let is_marked = state.store.as_ref().map(|row| row.markers.confirmed.is_some());
            (state.formats.level, state.history_number(), state.store_fault(), is_marked)
        };
        let watch = async {
            let (mut versions, mut probe_at) =
                (self.cluster.catalog.versions(), Some(Instant::now()));
            loop {
                let known = news(&self.cluster.catalog.current());
                // Nothing is written to the store until the format level supports backups.
                let is_well = known.0 < FormatLevel::BACKUPS || self.look_at_backup_store().await;
                self.archive.store_state.looked.send_replace(());
                let may_probe = is_well && known.0 >= FormatLevel::BACKUPS && known.2.is_none();
                if may_probe && probe_at.is_some_and(|at| at <= Instant::now()) {
                    probe_at = (!self.probe_backup_store().await)
                        .then(|| Instant::now() + PROBE_AGAIN_AFTER);
                }
                let pause = match (is_well, probe_at) {
                    (false, _) => RETRY_AFTER,
                    (true, Some(_)) => PROBE_AGAIN_AFTER,
                    (true, None) => self.timing.look_every,
                };
                tokio::select! {
                    biased;
                    _ = versions.wait_for(|_| news(&self.cluster.catalog.current()) != known) => {}
                    () = self.archive.store_state.look.notified() => {}
                    () = sleep_until(Instant::now() + pause) => {}
                }
            }
        };
        self.cluster.tasks.token().run_until_cancelled(watch).await;
    }

    /// Checks the store before an answer about backups, unless this node has just done so.
    #[boxed]
    pub async fn refresh_store_view(&self) {
        let Ok(store) = self.archive.store() else { return };
        let age = if store.is_directory() { DIRECTORY_VIEW_AGE_MAX } else { VIEW_AGE_MAX };
        if self.cluster.catalog.current().store.is_some() && self.archive.store_state.is_due(age) {
            let mut looked = self.archive.store_state.looked.subscribe();
            self.archive.store_state.look_again();
            let _in_time = timeout(LOOK_WITHIN, looked.changed()).await.is_ok();
        }
    }

    /// Tests every store operation that the cluster needs. Returns whether all of them work.
    async fn probe_backup_store(&self) -> bool {
        let Ok(store) = self.archive.history_store(&self.cluster.catalog.current()) else {
            return true;
        };
        let failure = store.probe(Rights::Full, &self.cluster.identity.name).await.err();
        let failure = failure.map(|failure| failure.to_string());
        if failure.is_some() && failure != self.archive.store_state.report().probe_failure {
            tracing::warn!(
                failure,
                "the backup store failed the test of an operation that backups need"
            );
        }
        self.archive.store_state.note_own(|own| own.probe_failure.clone_from(&failure));
        failure.is_none()
    }

    /// Returns whether the store is healthy.
    async fn look_at_backup_store(&self) -> bool {
        let Ok(store) = self.archive.store() else { return !self.archive.has_store() };
        let mut state = self.cluster.catalog.current();
        let is_marked = state.store.as_ref().is_some_and(|row| row.markers.confirmed.is_some());
        let mut found =
            if is_marked { self.see_store(&state).await } else { Ok((Sight::Lacking, None)) };
        // A stale catalog may name a deleted marker, or not know that the cluster has files.
        if matches!(found, Ok((Sight::Lacking, _))) {
            if self.cluster.catch_up(Instant::now() + REQUEST_TIMEOUT).await.is_err() {
                return false;
            }
            state = self.cluster.catalog.current();
            let is_beginning = state.store.as_ref().is_some_and(|row| {
                row.markers.confirmed.is_none() && row.history.cause != HistoryCauseRow::First
            });
            if is_beginning {
                return false;
            }
            found = self.see_store(&state).await;
        }
        let sight = found.as_ref().ok().map(|(sight, _)| *sight);
        self.archive.store_state.note_own(|own| {
            own.location = Some(store.to_string());
            match found {
                Ok((sight, token)) => {
                    (own.sight, own.token, own.history) = (sight, token, state.history_number());
                    own.problem = (sight == Sight::Lacking).then(|| STORE_LACKS_FILES.to_owned());
                }
                // A store that was reachable before counts as temporarily unavailable.
                Err(problem) => own.problem = Some(problem.to_string()),
            }
        });
        if sight.is_some_and(|sight| (sight == Sight::Lacking) != state.store_fault().is_some()) {
            let deadline = Instant::now() + REQUEST_TIMEOUT;
            if self.archive.ask_about_store(StoreRequest::Look, deadline).await.is_ok() {
                let _is_newest = self.cluster.catch_up(deadline).await.is_ok();
            }
        }
        sight.is_some_and(|sight| sight != Sight::Lacking)
    }

    /// Looks for the cluster's files in the current history's folder. Also returns the folder's token.
    async fn see_store(&self, state: &CatalogState) -> Result<(Sight, Option<String>), FileError> {
        let store = self.archive.history_store(state)?;
        let marker = state.store.as_ref().and_then(|row| row.markers.confirmed);
        match marker {
            Some(marker) if !marker.is_in(&store).await? => return Ok((Sight::Lacking, None)),
            None if !state.expects_files() => {
                return Ok((
                    Sight::Unmarked,
                    Some(claim(&store, &self.own_manifest()).await?.token),
                ));
            }
            _ => {}
        }
        let known = self.archive.store_state.report();
        if marker.is_some() && known.history == state.history_number() && known.token.is_some() {
            return Ok((Sight::Marked, known.token));
        }
        match (load::<ClusterManifest>(&store, "cluster.json").await, marker) {
            (Ok(found), Some(_)) => Ok((Sight::Marked, Some(found.token))),
            (Ok(found), None) => Ok((Sight::Unmarked, Some(found.token))),
            (Err(FileError::Store(StoreError::Missing { .. })), None) => Ok((Sight::Lacking, None)),
            // The daily check writes the file again.
            (
                Err(FileError::Store(StoreError::Missing { .. }) | FileError::Damaged { .. }),
                Some(_),
            ) => Ok((Sight::Marked, Some(String::new()))),
            (Err(problem), _) => Err(problem),
        }
    }

    /// The `cluster.json` of a store that has none yet.
    pub(super) fn own_manifest(&self) -> ClusterManifest {
        let founding = &self.cluster.identity.founding;
        ClusterManifest {
            cluster_id: uuid_text(founding.cluster_id),
            region: founding.region.clone(),
            account_id: founding.account_id.clone(),
            token: uuid_text(self.cluster.random.next_u128()),
        }
    }

    /// Returns the name and store report of each reachable node.
    async fn store_reports(&self) -> Vec<(String, StoreReport)> {
        let reports = self.cluster.nodes().into_iter().map(|node| async move {
            Some((node.name, self.cluster.report_of(node.node_id).await?.backup_store))
        });
        join_all(Vec::from_iter(reports)).await.into_iter().flatten().collect()
    }

    /// Checks that all reachable nodes use the same store as this one, and that none still sees the cluster's files.
    pub(super) async fn all_nodes_lack_files(&self) -> Result<(), String> {
        let own = self.archive.store().ok().map(ToString::to_string);
        let mut reports = self.store_reports().await;
        // Release 0.2 reports no location.
        reports.retain(|(_, report)| {
            report.location.is_some() && (report.location != own || report.sight != Sight::Lacking)
        });
        match reports.first() {
            Some((name, _)) => Err(format!(
                "storage node {name} sees a different backup store than the leader of the meta group"
            )),
            None => Ok(()),
        }
    }

    /// Compares the stores of all nodes, as the leader of the meta group.
    pub(super) async fn compare_backup_stores(&self) -> Done {
        let reports = self.store_reports().await;
        let reports: Vec<_> =
            reports.iter().map(|(name, report)| (name.as_str(), report.clone())).collect();
        *self.archive.store_state.probe_failure.lock() =
            reports.iter().find_map(|(name, report)| {
                Some(format!("On storage node {name}, {}", report.probe_failure.as_ref()?))
            });
        let found = unavailable(&reports, self.cluster.catalog.current().history_number());
        let rest = match &found {
            None => COMPARE_EVERY,
            Some(found) if found.outlook == Outlook::Settling => COMPARE_SOON,
            Some(_) => RETRY_AFTER,
        };
        let news = found.as_ref().map(|found| found.reason.clone());
        if self.archive.store_state.note_of_all(found) {
            match news {
                Some(reason) => tracing::info!(reason, "backups are unavailable"),
                None => tracing::info!("all storage nodes see the same backup store"),
            }
        }
        Done::for_now(rest)
    }

    /// Returns the state of the backup store, as the leader of the meta group knows it. `None` if no store is configured.
    #[boxed]
    pub async fn backup_store_status(&self) -> Option<BackupStoreStatus> {
        self.refresh_store_view().await;
        let report =
            match self.cluster.groups.get(GroupId::META).and_then(|meta| meta.replica.leader()) {
                Some(leader) => self.cluster.report_of(leader).await,
                None => None,
            };
        let unknown = BackupStoreStatus { is_unknown: true, ..BackupStoreStatus::default() };
        match report {
            Some(report) => report.backups,
            None => self.archive.store_state.report().is_set.then_some(unknown),
        }
    }
}

/// Returns why backups are unavailable, given the reports of the reachable nodes.
fn unavailable(nodes: &[(&str, StoreReport)], history: u32) -> Option<BackupsUnavailable> {
    let names = |wanted: &dyn Fn(&StoreReport) -> bool| {
        let names = nodes.iter().filter(|(_, report)| wanted(report)).map(|(name, _)| *name);
        names.collect::<Vec<_>>().join(", ")
    };
    let lasting = |reason| Some(BackupsUnavailable { reason, outlook: Outlook::Lasting });
    let unset = names(&|report| !report.is_set);
    if nodes.iter().all(|(_, report)| !report.is_set) {
        return Some(BackupsUnavailable {
            reason: NO_STORE.to_owned(),
            outlook: Outlook::Unconfigured,
        });
    }
    if !unset.is_empty() {
        return lasting(format!(
            "These storage nodes were started without --backup-store: {unset}"
        ));
    }
    let is_late = |report: &StoreReport| report.location.is_some() && report.history < history;
    if let Some((name, _)) = nodes.iter().find(|(_, report)| is_late(report)) {
        let reason =
            format!("Storage node {name} has not seen the new history in the backup store yet");
        return Some(BackupsUnavailable { reason, outlook: Outlook::Settling });
    }
    if let Some((name, report)) = nodes.iter().find(|(_, report)| report.token.is_none()) {
        let (reason, outlook) = match &report.problem {
            Some(problem) => (
                format!("Storage node {name} cannot use the backup store: {problem}"),
                Outlook::Passing,
            ),
            None => (
                format!("Storage node {name} has not reached the backup store yet"),
                Outlook::Settling,
            ),
        };
        return Some(BackupsUnavailable { reason, outlook });
    }
    let first = nodes.first().and_then(|(_, report)| report.token.clone());
    let others = names(&|report| report.token != first);
    if others.is_empty() || nodes.iter().all(|(_, report)| report.sight == Sight::Marked) {
        return None;
    }
    let same = names(&|report| report.token == first);
    lasting(format!(
        "The storage nodes see different backup stores: one on {same}, and another on {others}. --backup-store must name a place that \
         all of them share"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(token: &str) -> StoreReport {
        StoreReport { is_set: true, token: Some(token.to_owned()), ..StoreReport::default() }
    }

    fn check(nodes: &[(&str, StoreReport)], expected: Option<(&str, Outlook)>) {
        let found = unavailable(nodes, 0);
        let told = found.as_ref().map(|found| (found.reason.as_str(), found.outlook));
        match (told, expected) {
            (None, None) => {}
            (Some((reason, outlook)), Some((part, expected))) => {
                assert!(reason.contains(part), "{reason}");
                assert_eq!(outlook, expected, "{reason}");
            }
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn backups_need_one_store_that_every_node_sees() {
        let away = StoreReport {
            is_set: true,
            problem: Some("no route".to_owned()),
            ..StoreReport::default()
        };
        let was_seen = StoreReport { problem: Some("no route".to_owned()), ..report("1") };
        check(&[("a", report("1")), ("b", report("1"))], None);
        check(&[("a", report("1")), ("b", was_seen)], None);
        let new = StoreReport { is_set: true, ..StoreReport::default() };
        check(&[("a", report("1")), ("b", new)], Some(("b has not reached", Outlook::Settling)));
        check(
            &[("a", StoreReport::default())],
            Some(("has no backup store", Outlook::Unconfigured)),
        );
        check(
            &[("a", report("1")), ("b", StoreReport::default())],
            Some((": b", Outlook::Lasting)),
        );
        check(
            &[("a", report("1")), ("b", away)],
            Some(("b cannot use the backup store: no route", Outlook::Passing)),
        );
        check(
            &[("a", report("1")), ("b", report("2")), ("c", report("1"))],
            Some(("one on a, c, and another on b", Outlook::Lasting)),
        );
    }
}
