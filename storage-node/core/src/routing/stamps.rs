//! Stamps, by which a node refuses a request that is late or a copy (ADR 0090).
//!
//! A router stamps each request that may change something. The receiver executes it only if:
//!
//! - it is the process that the stamp names, so a restart lets no copy in;
//! - the sender's deadline has not passed by more than [`SLACK`];
//! - it has seen neither this attempt of the request nor a later one.
//!
//! Times are on the receiver's monotonic clock, which the sender knows from its reports. So the
//! nodes' wall clocks do not matter. A sender whose reading is wrong gets a new one with the refusal.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use stator_catalog::message::Refusal;
use stator_catalog::message::finality::{ClockReading, Stamp};
use stator_group::faults::{self, Fault};
use stator_kit::collections::SeededHashMap;
use stator_replication::{GroupId, NodeId};
use tokio::time::Instant;

use crate::Cluster;

/// How long a stamp outlives its sender's deadline. The sender's reading lags by the time that it
/// took to arrive, which is some seconds on the slowest supported network.
const SLACK: Duration = Duration::from_secs(5);
/// The longest life of a stamp. A group remembers a request for twice as long.
const LIFE_MAX: Duration = Duration::from_secs(60);
/// How long a report shows that a node takes no stamps. The node may be upgraded at any time.
const OLDER_FOR: Duration = Duration::from_secs(30);

/// This process as the sender and the receiver of stamps.
pub struct Stamps {
    process: u64,
    started: Instant,
    /// It begins at a random number, so the calls of different senders do not meet.
    next_call: AtomicU64,
    peers: Mutex<BTreeMap<NodeId, Reported>>,
    seen: Mutex<Seen>,
}

/// What a node has last said about its clock.
#[derive(Clone, Copy)]
struct Reported {
    /// `None` for a node of release 0.5 or earlier.
    reading: Option<ClockReading>,
    at: Instant,
}

/// The calls of which an attempt could still be admitted.
#[derive(Default)]
struct Seen {
    /// By call: its newest attempt, and the second in which the last of its stamps expires.
    newest: SeededHashMap<u64, (u32, u64)>,
    /// The calls by the seconds in which their stamps expire.
    expiring: BTreeMap<u64, Vec<u64>>,
}

impl Stamps {
    /// Returns the state of a new process. `process` is a random number.
    pub fn new(process: u64) -> Self {
        Self {
            process,
            started: Instant::now(),
            next_call: AtomicU64::new(process),
            peers: Mutex::default(),
            seen: Mutex::default(),
        }
    }

    /// Returns the present reading of this process's clock.
    pub fn reading(&self) -> ClockReading {
        ClockReading { process: self.process, millis: millis(self.started.elapsed()) }
    }

    /// Whether this node may execute the request with `stamp`. It says so once for each stamp.
    pub fn admit(&self, stamp: Stamp) -> bool {
        let now = self.reading();
        let is_valid = stamp.expires.process == now.process
            && (now.millis..=now.millis + millis(LIFE_MAX)).contains(&stamp.expires.millis);
        is_valid && self.seen.lock().add(stamp, now.millis) || faults::has(Fault::StampsIgnored)
    }

    /// Whether a node has lately reported that it takes no stamps.
    pub fn has_older_peer(&self) -> bool {
        self.peers.lock().values().any(|peer| peer.reading.is_none() && peer.holds())
    }

    /// Returns the number for the stamps of a new request.
    pub(super) fn next_call(&self) -> u64 {
        self.next_call.fetch_add(1, Ordering::Relaxed)
    }

    /// Notes the clock that `node` has just reported, if any.
    pub(crate) fn note(&self, node: NodeId, reading: Option<ClockReading>) {
        self.peers.lock().insert(node, Reported { reading, at: Instant::now() });
    }

    /// Forgets a node that takes no calls. Its next process has another clock, or another release.
    pub(super) fn forget(&self, node: NodeId) {
        self.peers.lock().remove(&node);
    }

    fn reported(&self, node: NodeId) -> Option<Reported> {
        self.peers.lock().get(&node).copied().filter(Reported::holds)
    }
}

impl Reported {
    fn holds(&self) -> bool {
        self.reading.is_some() || self.at.elapsed() < OLDER_FOR
    }

    /// Returns the time on the node's clock at which a request with `deadline` expires.
    fn expiry(&self, deadline: Instant) -> Option<ClockReading> {
        let reading = self.reading?;
        let deadline = deadline.min(Instant::now() + LIFE_MAX - 2 * SLACK);
        let left = deadline.saturating_duration_since(self.at) + SLACK;
        Some(ClockReading { millis: reading.millis.saturating_add(millis(left)), ..reading })
    }
}

impl Seen {
    /// Notes an attempt, and returns whether it is the newest of its call.
    fn add(&mut self, stamp: Stamp, now_millis: u64) -> bool {
        self.expire(now_millis / 1_000);
        let mut second = stamp.expires.millis / 1_000;
        if let Some((attempt, last_second)) = self.newest.get(&stamp.call) {
            if *attempt >= stamp.attempt {
                return false;
            }
            second = second.max(*last_second);
        }
        self.newest.insert(stamp.call, (stamp.attempt, second));
        self.expiring.entry(second).or_default().push(stamp.call);
        true
    }

    fn expire(&mut self, now_second: u64) {
        // A stamp of an earlier attempt may rest on another reading, and so expire a little later.
        let over_before = now_second.saturating_sub(SLACK.as_secs());
        while let Some(oldest) = self.expiring.first_entry().filter(|it| *it.key() < over_before) {
            let (second, calls) = oldest.remove_entry();
            for call in calls {
                if self.newest.get(&call).is_some_and(|(_, last)| *last == second) {
                    self.newest.remove(&call);
                }
            }
        }
    }
}

impl Cluster {
    /// Whether the leader of `group` is a node of release 0.5 or earlier, as far as this node knows.
    pub async fn has_older_leader(&self, group: GroupId, deadline: Instant) -> bool {
        let Some(node) = self.other_leader(group) else { return false };
        self.expiry_on(node, deadline).await == Ok(None)
    }

    /// Returns when a request with `deadline` expires on `node`. `None` if it takes no stamps.
    ///
    /// # Errors
    /// [`Refusal::NotExecuted`] if the node's clock is not known, and the node does not report it.
    pub(super) async fn expiry_on(
        &self,
        node: NodeId,
        deadline: Instant,
    ) -> Result<Option<ClockReading>, Refusal> {
        if let Some(reported) = self.reach.stamps.reported(node) {
            return Ok(reported.expiry(deadline));
        }
        self.report_until(node, deadline).await;
        Ok(self.reach.stamps.reported(node).ok_or(Refusal::NotExecuted)?.expiry(deadline))
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const NODE: NodeId = NodeId(2);
    const SECOND: Duration = Duration::from_secs(1);

    /// Returns a stamp for `receiver` whose sender waits for a second.
    fn stamp(receiver: &Stamps, call: u64, attempt: u32) -> Stamp {
        let reported = Reported { reading: Some(receiver.reading()), at: Instant::now() };
        Stamp { expires: reported.expiry(Instant::now() + SECOND).unwrap(), call, attempt }
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_admits_no_copy_and_no_attempt_that_a_later_one_has_overtaken() {
        let node = Stamps::new(7);
        let attempts = [(1, 1), (1, 1), (1, 0), (2, 0), (1, 2)];
        let admitted = attempts.map(|(call, attempt)| node.admit(stamp(&node, call, attempt)));
        assert_eq!(admitted, [true, false, false, true, true]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_stamp_is_refused_when_it_is_late_or_for_another_process_and_memory_is_freed() {
        let node = Stamps::new(7);
        let [first, second, third] = [1, 2, 3].map(|call| stamp(&node, call, 0));
        assert!(!Stamps::new(8).admit(first));
        advance(SECOND + SLACK).await;
        assert!(node.admit(second));
        advance(SECOND).await;
        assert!(!node.admit(third));
        advance(2 * SLACK).await;
        assert!(!node.admit(second));
        assert!(node.admit(stamp(&node, 4, 0)));
        assert_eq!(node.seen.lock().newest.len(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn an_old_reading_still_makes_valid_stamps_and_an_older_release_is_asked_again() {
        let receiver = Stamps::new(7);
        let sender = Stamps::new(9);
        sender.note(NODE, Some(receiver.reading()));
        sender.note(NodeId(3), None);
        assert!(sender.has_older_peer());
        advance(3_600 * SECOND).await;
        assert!(!sender.has_older_peer());
        let far = Instant::now() + 600 * SECOND;
        let expires = sender.reported(NODE).unwrap().expiry(far).unwrap();
        assert!(receiver.admit(Stamp { expires, call: 1, attempt: 0 }));
    }
}
