//! The session of one replica: its lease, and the changes that it has still to carry out.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::LEASE;
use super::pace::Pace;
use super::queue::Queue;
use super::warming::Warming;
use crate::message::{Applied, Apply, CacheChange, Join, Member, Position, Replicate};
use crate::peer::Peer;
use crate::transport::{Transport, call};

/// How long the replica may take to answer one message; the next attempt uses another connection.
const ATTEMPT: Duration = Duration::from_millis(500);
/// A replica that asks for its lease but does not carry out its changes gets no more leases after this.
const STALLED_AFTER: Duration = Duration::from_secs(2);
/// A session whose lease has run out is kept this long while there is nothing to send.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(3);
/// Pause between two attempts.
const PAUSE: Duration = Duration::from_millis(20);
pub(crate) struct ReplicaSession {
    pub(super) id: u64,
    pub(super) member: Member,
    /// Whether clients are told of the replica.
    pub(super) listed: AtomicBool,
    /// The primary's history; `None` for a replica of release 0.5 or 0.4, which takes no positions.
    pub(super) history: Option<u64>,
    /// Whether the replica lacks no change from before the session. Until then it gets no lease, and is not in sync.
    is_caught_up: AtomicBool,
    lease: Mutex<Lease>,
    queue: Mutex<Queue>,
    /// Number of the last change that the replica has carried out; `u64::MAX` when the session has ended.
    pub(super) done: watch::Sender<u64>,
    /// A change waits, or the session has ended.
    wake: Notify,
    pub(super) warming: Warming,
}

struct Lease {
    /// The replica serves no hits after this.
    end: Instant,
    /// The replica gets no more leases.
    condemned: bool,
}

impl ReplicaSession {
    /// `position` is the primary's, if the replica takes positions.
    pub(super) fn new(join: Join, position: Option<Position>, now: Instant) -> Arc<Self> {
        Arc::new(Self {
            id: join.session,
            member: join.member,
            listed: AtomicBool::new(join.listed),
            history: position.map(|position| position.history),
            is_caught_up: AtomicBool::new(position.is_none()),
            lease: Mutex::new(Lease {
                // The replica has not asked for a lease yet. A write waits for it as if it had one.
                end: now + LEASE,
                condemned: false,
            }),
            queue: Mutex::new(Queue::new(position.map_or(0, |position| position.number))),
            done: watch::Sender::new(0),
            wake: Notify::new(),
            warming: Warming::default(),
        })
    }

    /// Queues the journal's change `numbered`.
    pub(super) fn push(&self, change: &CacheChange, numbered: u64, now: Instant) {
        self.enqueue(&mut self.queue.lock(), change.clone(), numbered, now);
    }

    /// Queues what `change` returns, which has no number of its own. No other change is queued in between.
    pub(super) fn push_copy(&self, change: impl FnOnce() -> Option<CacheChange>, now: Instant) {
        let mut queue = self.queue.lock();
        if let Some(change) = change() {
            let numbered = queue.numbered;
            self.enqueue(&mut queue, change, numbered, now);
        }
    }

    fn enqueue(&self, queue: &mut Queue, change: CacheChange, numbered: u64, now: Instant) {
        queue.push(change, numbered, now);
        if queue.overflown {
            self.condemn();
        }
        self.wake.notify_one();
    }

    /// Records that the replica lacks no change from before the session.
    pub(super) fn caught_up(&self) {
        self.is_caught_up.store(true, Ordering::Release);
        self.wake.notify_one();
    }

    /// Whether the replica has applied every acknowledged write, and will get the next one.
    pub(super) fn is_in_sync(&self) -> bool {
        self.is_caught_up.load(Ordering::Acquire) && !self.is_condemned()
    }

    pub(super) fn queued_bytes(&self) -> usize {
        self.queue.lock().bytes
    }

    /// Number of the last change that was queued: see [`Queue::last`].
    pub(super) fn last_change(&self) -> u64 {
        self.queue.lock().last()
    }

    pub(super) fn end(&self) {
        self.done.send_replace(u64::MAX);
        self.wake.notify_one();
    }

    pub(super) fn has_ended(&self) -> bool {
        *self.done.borrow() == u64::MAX
    }

    /// Grants no more leases in this session.
    pub(super) fn condemn(&self) {
        self.lease.lock().condemned = true;
    }

    pub(super) fn is_condemned(&self) -> bool {
        self.lease.lock().condemned
    }

    /// Grants a lease for a request that arrived at `now`, at most to `until`. `None`: the replica gets no more leases.
    pub(super) fn grant(&self, now: Instant, until: Option<Instant>) -> Option<Duration> {
        let mut lease = self.lease.lock();
        if lease.condemned || self.has_ended() {
            return None;
        }
        let granted = until.map_or(LEASE, |until| LEASE.min(until.saturating_duration_since(now)));
        // Assume a full lease even if a shorter one was granted. Otherwise the first change in a pause would expel every replica.
        lease.end = lease.end.max(now + LEASE);
        Some(if self.is_caught_up.load(Ordering::Acquire) { granted } else { Duration::ZERO })
    }

    /// Whether the lease has run out, so that the replica surely serves no hits. If so, it gets no other.
    fn run_out(&self, now: Instant) -> bool {
        let mut lease = self.lease.lock();
        let run_out = now >= lease.end;
        lease.condemned |= run_out;
        run_out
    }

    /// Sends changes to the replica until the session ends. Returns the reason, for the log.
    pub(super) async fn send_changes(
        &self,
        peer: &Peer,
        transport: &dyn Transport,
        on_slow: impl Fn(),
    ) -> &'static str {
        let (mut idle_since, mut pace) = (Instant::now(), Pace::default());
        let mut has_position = false;
        loop {
            if self.has_ended() {
                return "the replica ended it";
            }
            let history = self.history.filter(|_| self.is_caught_up.load(Ordering::Acquire));
            let (first, (changes, number), since, overflown) = {
                let queue = self.queue.lock();
                (queue.first, queue.batch(), queue.since, queue.overflown)
            };
            let now = Instant::now();
            if changes.is_empty() && overflown {
                // The replica has carried out all that was queued, and must not serve hits without the rest.
                let end = self.lease.lock().end;
                tokio::time::sleep_until(end).await;
                return "it was too far behind";
            }
            // A replica learns its first position even if nothing changes.
            if changes.is_empty() && (has_position || history.is_none()) {
                let lease_end = self.lease.lock().end;
                if now >= lease_end.max(idle_since) + FORGOTTEN_AFTER && self.run_out(now) {
                    return "the replica stopped renewing its lease";
                }
                // Even without a change the loop looks again, to notice that the lease has run out.
                drop(tokio::time::timeout(PAUSE * 10, self.wake.notified()).await);
                continue;
            }
            if self.run_out(now) {
                return "its lease expired while it was being notified of a change";
            }
            if since.is_some_and(|since| now >= since + STALLED_AFTER) {
                self.condemn();
            }
            let lease_left = self.lease.lock().end.saturating_duration_since(now);
            let bytes = changes.iter().map(CacheChange::size_bytes).sum();
            let (apply, time_limit) =
                (Apply { session: self.id, first, changes }, ATTEMPT.min(lease_left));
            let position = history.map(|history| Position { history, number });
            let applied = match self.history {
                Some(_) => call(transport, peer, &Replicate { apply, position }, time_limit).await,
                None => call(transport, peer, &apply, time_limit).await,
            };
            if pace.is_slow_after(bytes, now, Instant::now()) && !self.is_condemned() {
                on_slow();
                self.condemn();
            }
            match applied {
                Ok(Applied::UpTo(done)) => {
                    let now = Instant::now();
                    self.queue.lock().done(done, now);
                    self.done.send_if_modified(|before| {
                        let forward = *before < done;
                        if forward {
                            *before = done;
                        }
                        forward
                    });
                    idle_since = now;
                    has_position |= position.is_some();
                }
                Ok(Applied::Ended) => return "the replica does not know the session",
                Err(_) => tokio::time::sleep(PAUSE).await,
            }
        }
    }

    pub(super) fn is_listed(&self) -> bool {
        self.listed.load(Ordering::Relaxed) && !self.is_condemned()
    }
}
