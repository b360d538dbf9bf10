//! The session of one replica: its lease, and the changes that it has still to carry out.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::LEASE;
use super::pace::Pace;
use super::warming::Warming;
use crate::message::{Applied, Apply, CacheChange, Join, Member};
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
/// The most that one message holds: a write waits for the message that is under way and for its own.
const BATCH_BYTES: usize = 1024 * 1024;
const BATCH_CHANGES: usize = 1_024;
/// Changes that may wait for one replica; a replica that is further behind is expelled.
const QUEUE_BYTES_MAX: usize = 64 * 1024 * 1024;

pub struct ReplicaSession {
    pub(super) id: u64,
    pub(super) member: Member,
    /// Whether clients are told of the replica.
    pub(super) listed: AtomicBool,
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

#[derive(Default)]
struct Queue {
    changes: VecDeque<CacheChange>,
    bytes: usize,
    /// Number of the first change.
    first: u64,
    /// Since when the first change waits.
    since: Option<Instant>,
    /// The queue was full, and later changes are missing in it: the session must end.
    overflown: bool,
}

impl Queue {
    /// Number of the last change that was queued; if that one is missing, a number that no replica ever reaches.
    fn last(&self) -> u64 {
        if self.overflown {
            return u64::MAX;
        }
        self.first + self.changes.len() as u64 - 1
    }

    /// Forgets changes that have been carried out.
    fn done(&mut self, up_to: u64, now: Instant) {
        while self.first <= up_to
            && let Some(change) = self.changes.pop_front()
        {
            self.bytes -= change.size_bytes();
            self.first += 1;
        }
        self.since = (!self.changes.is_empty()).then_some(now);
    }

    fn batch(&self) -> Vec<CacheChange> {
        let mut bytes = 0;
        let fits = |change: &&CacheChange| {
            let first = bytes == 0;
            bytes += change.size_bytes();
            first || bytes <= BATCH_BYTES
        };
        self.changes.iter().take(BATCH_CHANGES).take_while(fits).cloned().collect()
    }
}

impl ReplicaSession {
    pub(super) fn new(join: Join, now: Instant) -> Arc<Self> {
        Arc::new(Self {
            id: join.session,
            member: join.member,
            listed: AtomicBool::new(join.listed),
            lease: Mutex::new(Lease {
                // The replica has not asked for a lease yet. A write waits for it as if it had one.
                end: now + LEASE,
                condemned: false,
            }),
            queue: Mutex::new(Queue { first: 1, ..Queue::default() }),
            done: watch::Sender::new(0),
            wake: Notify::new(),
            warming: Warming::default(),
        })
    }

    pub(super) fn push(&self, change: &CacheChange, now: Instant) {
        self.push_under_lock(|| Some(change.clone()), now);
    }

    /// Queues the change that `change` returns. No other change is queued in between.
    pub(super) fn push_under_lock(
        &self,
        change: impl FnOnce() -> Option<CacheChange>,
        now: Instant,
    ) {
        {
            let mut queue = self.queue.lock();
            let Some(change) = change() else { return };
            if queue.bytes + change.size_bytes() > QUEUE_BYTES_MAX {
                queue.overflown = true;
                self.condemn();
            } else {
                queue.bytes += change.size_bytes();
                queue.changes.push_back(change);
                queue.since.get_or_insert(now);
            }
        }
        self.wake.notify_one();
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
        Some(granted)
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
        loop {
            if self.has_ended() {
                return "the replica ended it";
            }
            let (first, changes, since, overflown) = {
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
            if changes.is_empty() {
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
            let message = Apply { session: self.id, first, changes };
            let applied = call(transport, peer, &message, ATTEMPT.min(lease_left)).await;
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
