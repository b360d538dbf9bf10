//! What a group's state machine tells the rest of the node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use stator_types::Hlc;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::lag::Lag;
use super::request_index::RequestIndex;
use super::rows::AppliedState;
use crate::entry::LogPosition;
use crate::work::WorkCounters;

/// How far a group has been applied on this node, and the clock that follows from it.
pub(crate) struct Progress {
    applied: watch::Sender<u64>,
    position: watch::Sender<Option<LogPosition>>,
    /// The term of the last entry applied. It changes with leaders, and not with every entry.
    term: watch::Sender<u64>,
    /// Changes with the leader, the vote, the members, and this node's role.
    roles: watch::Sender<()>,
    /// The greatest time applied or issued.
    clock: AtomicU64,
    installing: AtomicBool,
    /// See [`crate::GroupHandle::set_paused`].
    paused: AtomicBool,
    /// Whether this node has applied everything that it may have shown to readers before its start.
    caught_up: AtomicBool,
    /// How far this node is behind the leader.
    pub(crate) lag: Lag,
    pub(crate) work: WorkCounters,
    /// The requests that took effect lately. The state machine and those who evaluate lock it for moments.
    remembered: Mutex<RequestIndex>,
    /// Held while rows of remembered requests are written, so that [`super::sweep`] never replaces a newer row.
    pub(crate) ring: Arc<tokio::sync::Mutex<()>>,
    /// The number of records appended under each prefix since the last [`Self::take_appended`].
    appended: Mutex<BTreeMap<Bytes, u64>>,
    appended_some: Notify,
    /// When this node last heard from the leader, while it follows.
    leader_heard: Mutex<Option<Contact>>,
    /// When this replica last voted or stood for election, or else when it started.
    voted_at: Mutex<Instant>,
    probed: Notify,
    /// Whether the replica ends. Nobody may read its data any more.
    ended: AtomicBool,
    /// Whether a task of Raft has panicked.
    panicked: AtomicBool,
    /// Counts who writes to the group's data: the state machine, and an install beside it.
    writers: TaskTracker,
}

/// The last message of a leader.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Contact {
    pub(crate) at: Instant,
    /// The leader's port has refused a connection since.
    pub(crate) has_refused: bool,
}

impl Progress {
    pub(crate) fn new(lag_max: Duration) -> Self {
        Self {
            applied: watch::channel(0).0,
            position: watch::channel(None).0,
            term: watch::channel(0).0,
            roles: watch::channel(()).0,
            clock: AtomicU64::new(0),
            installing: AtomicBool::new(false),
            paused: AtomicBool::new(false),
            caught_up: AtomicBool::new(false),
            lag: Lag::new(lag_max, Instant::now()),
            work: WorkCounters::default(),
            remembered: Mutex::default(),
            ring: Arc::default(),
            appended: Mutex::default(),
            appended_some: Notify::new(),
            leader_heard: Mutex::new(None),
            voted_at: Mutex::new(Instant::now()),
            probed: Notify::new(),
            ended: AtomicBool::new(false),
            panicked: AtomicBool::new(false),
            writers: TaskTracker::new(),
        }
    }

    pub(crate) fn set_ended(&self) {
        self.ended.store(true, Ordering::Release);
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.ended.load(Ordering::Acquire)
    }

    pub(crate) fn set_panicked(&self) {
        self.panicked.store(true, Ordering::Release);
    }

    pub(crate) fn has_panicked(&self) -> bool {
        self.panicked.load(Ordering::Acquire)
    }

    /// Whoever writes to the group's data holds such a token.
    pub(crate) fn writer(&self) -> TaskTrackerToken {
        self.writers.token()
    }

    /// Waits until nobody writes to the group's data any more. The state machine ends a while after Raft.
    pub(crate) async fn writers_gone(&self) {
        self.writers.close();
        self.writers.wait().await;
    }

    /// Call this when a leader of the newest known term has spoken.
    pub(crate) fn heard_leader(&self) {
        *self.leader_heard.lock() = Some(Contact { at: Instant::now(), has_refused: false });
    }

    pub(crate) fn note_roles(&self) {
        self.roles.send_replace(());
    }

    /// Returns a receiver that sees the next [`Self::note_roles`].
    pub(crate) fn roles(&self) -> watch::Receiver<()> {
        self.roles.subscribe()
    }

    pub(crate) fn note_vote(&self) {
        *self.voted_at.lock() = Instant::now();
    }

    pub(crate) fn voted_at(&self) -> Instant {
        *self.voted_at.lock()
    }

    /// Changes nothing if a leader has spoken since `heard`.
    pub(crate) fn leader_refused(&self, heard: Instant) {
        if let Some(contact) = self.leader_heard.lock().as_mut().filter(|last| last.at == heard) {
            contact.has_refused = true;
        }
    }

    /// A follower has asked for the read index, and may wait for a commit notice.
    pub(crate) fn note_probe(&self) {
        self.probed.notify_waiters();
    }

    pub(crate) async fn probed(&self) {
        self.probed.notified().await;
    }

    pub(crate) fn leader_heard(&self) -> Option<Contact> {
        *self.leader_heard.lock()
    }

    /// Whether the leader has spoken within `silence_max`.
    pub(crate) fn hears_leader(&self, silence_max: Duration) -> bool {
        self.leader_heard.lock().is_some_and(|heard| heard.at.elapsed() <= silence_max)
    }

    pub(crate) fn set(&self, state: &AppliedState) {
        self.clock.fetch_max(state.hlc.0, Ordering::AcqRel);
        self.lag.note_applied(state.applied);
        self.position.send_replace(state.applied);
        let term = state.applied.map_or(0, |applied| applied.term);
        self.term.send_if_modified(|held| std::mem::replace(held, term) != term);
        self.applied.send_replace(state.applied.map_or(0, |applied| applied.log_index));
    }

    pub(crate) fn remembered(&self) -> MutexGuard<'_, RequestIndex> {
        self.remembered.lock()
    }

    /// Counts appended records. Call it once they can be read.
    pub(crate) fn add_appended(&self, records: BTreeMap<Bytes, u64>) {
        if records.is_empty() {
            return;
        }
        let mut appended = self.appended.lock();
        for (prefix, count) in records {
            *appended.entry(prefix).or_default() += count;
        }
        drop(appended);
        self.appended_some.notify_one();
    }

    pub(crate) fn take_appended(&self) -> BTreeMap<Bytes, u64> {
        std::mem::take(&mut *self.appended.lock())
    }

    pub(crate) async fn appended(&self) {
        self.appended_some.notified().await;
    }

    pub(crate) fn set_installing(&self, installing: bool) {
        self.installing.store(installing, Ordering::Release);
    }

    /// Whether a snapshot replaces the group's data at this moment.
    pub(crate) fn is_installing(&self) -> bool {
        self.installing.load(Ordering::Acquire)
    }

    pub(crate) fn set_paused(&self, is_paused: bool) {
        self.paused.store(is_paused, Ordering::Release);
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.paused.load(Ordering::Acquire)
    }

    pub(crate) fn set_caught_up(&self) {
        self.caught_up.store(true, Ordering::Release);
    }

    pub(crate) fn is_readable(&self) -> bool {
        self.caught_up.load(Ordering::Acquire) && !self.is_installing() && !self.has_ended()
    }

    pub(crate) fn position(&self) -> Option<LogPosition> {
        *self.position.borrow()
    }

    pub(crate) fn applied(&self) -> watch::Receiver<u64> {
        self.applied.subscribe()
    }

    pub(crate) fn applied_term(&self) -> watch::Receiver<u64> {
        self.term.subscribe()
    }

    /// Makes all later times come after `hlc`, which another group gave.
    pub(crate) fn observe(&self, hlc: Hlc) {
        self.clock.fetch_max(hlc.0, Ordering::AcqRel);
    }

    /// The greatest time applied or issued.
    pub(crate) fn last_hlc(&self) -> Hlc {
        Hlc(self.clock.load(Ordering::Acquire))
    }

    /// A time after everything applied or issued, and not before `now`.
    pub(crate) fn next_hlc(&self, now: Hlc) -> Hlc {
        let next = |last: u64| Some(Hlc(last).next().max(now).0);
        let last = self.clock.fetch_update(Ordering::AcqRel, Ordering::Acquire, next);
        let last = last.unwrap_or_else(|last| last);
        Hlc(last).next().max(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clock_ascends_whatever_the_wall_clock_does() {
        let progress = Progress::new(Duration::ZERO);
        let first = progress.next_hlc(Hlc(1000));
        let second = progress.next_hlc(Hlc(10));
        assert!(second > first);
        progress.set(&AppliedState { hlc: Hlc(5000), ..AppliedState::default() });
        assert!(progress.next_hlc(Hlc(20)) > Hlc(5000));
        assert_eq!(progress.next_hlc(Hlc(9000)), Hlc(9000));
        progress.observe(Hlc(9500));
        assert!(progress.next_hlc(Hlc(9100)) > Hlc(9500));
    }
}
