//! Whether the cluster can back up now, as this node knows it.

use std::time::Duration;

use parking_lot::Mutex;
use stator_admin_api::BackupStoreStatus;
use stator_catalog::message::report::StoreReport;
use stator_catalog::unavailable::{BackupsUnavailable, Outlook};
use stator_formats::{FormatLevel, needs_level};
use stator_kit::task::boxed;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout_at};

/// The message for a request that needs a backup store in a cluster without one.
pub const NO_STORE: &str =
    "The cluster has no backup store: start its storage nodes with --backup-store";

/// How long a request waits for nodes that have just started.
const SETTLING_MAX: Duration = Duration::from_secs(5);

/// What this node knows of the object store.
pub struct StoreState {
    /// This node's own report.
    own: Mutex<StoreReport>,
    /// The combined result of all nodes. Maintained while this node leads the meta group.
    of_all: watch::Sender<Option<BackupsUnavailable>>,
    /// The first node whose startup check failed, and why. Maintained like `of_all`.
    pub probe_failure: Mutex<Option<String>>,
    /// Makes this node check the store.
    pub look: Notify,
    /// Changes after each check.
    pub looked: watch::Sender<()>,
    /// When a client request last triggered a check.
    asked_at: Mutex<Option<Instant>>,
}

impl StoreState {
    /// Creates the state before the first check. `problem` is why the node cannot use the store that it was given.
    pub(crate) fn new(is_set: bool, problem: Option<String>) -> Self {
        let reason = match (&problem, is_set) {
            (Some(problem), _) => format!("The backup store cannot be used: {problem}"),
            (None, true) => {
                "The storage nodes are checking whether they see the same backup store".to_owned()
            }
            (None, false) => NO_STORE.to_owned(),
        };
        let outlook = match (&problem, is_set) {
            (_, true) => Outlook::Settling,
            (Some(_), false) => Outlook::Lasting,
            (None, false) => Outlook::Unconfigured,
        };
        let unavailable = BackupsUnavailable { reason, outlook };
        let is_set = is_set || problem.is_some();
        Self {
            own: Mutex::new(StoreReport { is_set, problem, ..StoreReport::default() }),
            of_all: watch::Sender::new(Some(unavailable)),
            probe_failure: Mutex::default(),
            look: Notify::new(),
            looked: watch::Sender::new(()),
            asked_at: Mutex::default(),
        }
    }

    /// Returns what this node has last seen of the store.
    pub fn report(&self) -> StoreReport {
        self.own.lock().clone()
    }

    /// Edits this node's own report.
    pub fn note_own(&self, change: impl FnOnce(&mut StoreReport)) {
        change(&mut self.own.lock());
    }

    /// Asks this node to check the store again, and does not wait for the check.
    pub fn look_again(&self) {
        self.look.notify_one();
    }

    /// Whether no client request has triggered a check within `age`. The caller then triggers one.
    pub fn is_due(&self, age: Duration) -> bool {
        let mut asked_at = self.asked_at.lock();
        let is_due = asked_at.is_none_or(|at| at.elapsed() >= age);
        if is_due {
            *asked_at = Some(Instant::now());
        }
        is_due
    }

    /// Why the cluster cannot back up now, as the leader of the meta group knows it.
    pub fn unavailable(&self) -> Option<BackupsUnavailable> {
        self.of_all.borrow().clone()
    }

    /// Returns the status shown to users, which omits `Outlook::Settling`. `None` if no store is
    /// configured.
    pub fn status(&self, level: FormatLevel) -> Option<BackupStoreStatus> {
        let found = self.unavailable();
        if found.as_ref().is_some_and(|found| found.outlook == Outlook::Unconfigured) {
            return None;
        }
        let problem = if level < FormatLevel::BACKUPS {
            needs_level("backups", FormatLevel::BACKUPS, level).message
        } else {
            let lasting = found.filter(|found| found.outlook != Outlook::Settling);
            lasting.map(|found| found.reason).or_else(|| self.report().problem)
        };
        Some(BackupStoreStatus { problem, ..BackupStoreStatus::default() })
    }

    /// Returns why the cluster cannot back up now, after giving nodes that have just started a moment.
    #[boxed]
    pub async fn settled(&self, deadline: Instant) -> Option<BackupsUnavailable> {
        let is_settled = |found: &Option<BackupsUnavailable>| {
            found.as_ref().is_none_or(|found| found.outlook != Outlook::Settling)
        };
        let mut changes = self.of_all.subscribe();
        let until = deadline.min(Instant::now() + SETTLING_MAX);
        // Whatever is known at the deadline is the answer.
        let _settled = timeout_at(until, changes.wait_for(is_settled)).await.is_ok();
        self.unavailable()
    }

    /// Records the combined result of all nodes. Returns whether it has changed.
    pub fn note_of_all(&self, found: Option<BackupsUnavailable>) -> bool {
        self.of_all.send_if_modified(|held| {
            let is_news = *held != found;
            *held = found;
            is_news
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn people_are_told_what_keeps_the_cluster_from_backups() {
        let check = |known: &StoreState, level, expected: Option<Option<&str>>| {
            let told = known.status(level).map(|status| status.problem);
            match (told, expected) {
                (Some(Some(problem)), Some(Some(part))) => {
                    assert!(problem.contains(part), "{problem}");
                }
                (told, expected) => assert_eq!(told.is_some(), expected.is_some()),
            }
        };
        check(&StoreState::new(false, None), FormatLevel::BACKUPS, None);
        let wrong = StoreState::new(false, Some("no such option".to_owned()));
        check(&wrong, FormatLevel::BACKUPS, Some(Some("no such option")));
        let known = StoreState::new(true, None);
        check(&known, FormatLevel::FIRST, Some(Some("raise-formats")));
        // The nodes have just started.
        assert_eq!(known.status(FormatLevel::BACKUPS), Some(BackupStoreStatus::default()));
        known.note_own(|own| own.token = Some("1".to_owned()));
        known.note_of_all(None);
        assert_eq!(known.status(FormatLevel::BACKUPS), Some(BackupStoreStatus::default()));
        known.note_own(|own| own.problem = Some("no route".to_owned()));
        check(&known, FormatLevel::BACKUPS, Some(Some("no route")));
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_waits_for_nodes_that_have_just_started() {
        let known = StoreState::new(true, None);
        let long = Instant::now() + Duration::from_secs(60);
        let seen = async {
            tokio::time::sleep(Duration::from_secs(1)).await;
            known.note_of_all(None)
        };
        assert_eq!(tokio::join!(known.settled(long), seen), (None, true));
        let away = BackupsUnavailable { reason: "away".to_owned(), outlook: Outlook::Passing };
        known.note_of_all(Some(away.clone()));
        let began = Instant::now();
        assert_eq!(known.settled(long).await, Some(away));
        assert_eq!(began.elapsed(), Duration::ZERO);
        // The wait is bounded.
        let silent = StoreState::new(true, None);
        let found = silent.settled(long).await;
        assert_eq!(found.map(|found| found.outlook), Some(Outlook::Settling));
        assert_eq!(began.elapsed(), SETTLING_MAX);
    }
}
