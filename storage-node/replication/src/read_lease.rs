//! When a leader answers strongly consistent reads without asking a majority, and what a node that starts again has promised.
//!
//! A follower that answers its leader votes for nobody else for [`Timing::election_timeout_max`], or for
//! [`Timing::election_timeout_if_refused`]. So the leader knows that there is no other leader, for a part of that time after it has
//! *sent* a message that a majority answered. This is its lease.
//! `docs/internals/adr/0027-leases.md` has the whole argument.

mod sleeps;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use openraft::Instant as _;
use openraft::type_config::alias::InstantOf;
use rand::Rng as _;
use tokio::time::Instant;

use self::sleeps::Sleeps;
use crate::entry::Vote;
use crate::ids::NodeId;
use crate::raft::Types;
use crate::runtime::ThreadRandom;
use crate::state::progress::Contact;
use crate::{Execution, Timing};

type RaftInstant = InstantOf<Types>;

/// What one group of this node may rely on, and what it has promised to others.
pub(crate) struct Lease {
    /// See [`Timing::lease`].
    length: Duration,
    execution: Execution,
    sleeps: Sleeps,
    /// Zero of the times below.
    began: RaftInstant,
    /// See [`crate::GroupHandle::allow_lease`].
    is_allowed: AtomicBool,
    /// This node relies on no lease of this term or an earlier one. See [`Lease::give_up`].
    given_up: AtomicU64,
    /// The greatest log index that this node has told others is committed.
    told: AtomicU64,
    pub(crate) promise: Promise,
}

impl Lease {
    pub(crate) fn new(timing: &Timing, execution: Execution, promise: Promise) -> Self {
        Self {
            length: timing.lease,
            execution,
            sleeps: Sleeps::new(execution.slept().unwrap_or_default()),
            began: RaftInstant::now(),
            is_allowed: AtomicBool::new(false),
            given_up: AtomicU64::new(0),
            told: AtomicU64::new(0),
            promise,
        }
    }

    pub(crate) fn allow(&self, is_allowed: bool) {
        self.is_allowed.store(is_allowed, Ordering::Release);
    }

    /// Ends the leases of all terms up to `term`. Call this before anybody hears that this node
    /// - asks another one to take over, because then everybody may vote for that one at once, or
    /// - votes for a leader of a later term.
    pub(crate) fn give_up(&self, term: u64) {
        self.given_up.fetch_max(term, Ordering::AcqRel);
    }

    /// Whether another node may lead by now, because this one has let it.
    pub(crate) fn is_given_up(&self, term: u64) -> bool {
        self.given_up.load(Ordering::Acquire) >= term
    }

    /// Call this before anybody hears that the log is committed up to `log_index`.
    pub(crate) fn tell(&self, log_index: u64) {
        self.told.fetch_max(log_index, Ordering::AcqRel);
    }

    /// A follower may have applied the log up to here, and shown it to readers, before its leader has.
    pub(crate) fn told(&self) -> u64 {
        self.told.load(Ordering::Acquire)
    }

    /// Whether the leader of `term` leads at this moment, if a majority has answered what it sent at `sent`.
    pub(crate) fn holds(&self, term: u64, sent: RaftInstant) -> bool {
        if !self.is_allowed.load(Ordering::Acquire) || self.is_given_up(term) {
            return false;
        }
        let elapsed = || RaftInstant::now().saturating_duration_since(self.began);
        // In this order: a handover that was not asked for yet was not asked for when the lease began to be checked, and a sleep
        // before `now` is part of `slept`.
        let now = elapsed();
        let Some(slept) = self.execution.slept() else {
            return false;
        };
        let awake_since = self.sleeps.awake_since(slept, elapsed);
        runs(self.length, sent.saturating_duration_since(self.began), awake_since, now)
    }
}

/// Whether a lease of `length` that began at `sent` still runs at `now`, on a machine that is awake since `awake_since`.
fn runs(length: Duration, sent: Duration, awake_since: Duration, now: Duration) -> bool {
    sent >= awake_since && now < sent + length
}

/// What a node that starts again keeps of its promise.
///
/// It has forgotten when it last answered its leader, and knows from its log who that was. So it votes for nobody else until
/// every lease that it can have granted is over. That leader itself may get its vote at once: when it asks for votes, it has no
/// lease any more.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Promise {
    me: NodeId,
    /// Whom this node voted for or followed last. `None` for a new member.
    last: Option<NodeId>,
    until: Instant,
    /// When this node stands for election by itself. Nodes that start together do not stand together.
    stands_from: Instant,
    kept: Duration,
    kept_if_refused: Duration,
}

impl Promise {
    /// The promise of node `me`, which found `last` in its log and started at `started`.
    pub(crate) fn new(me: NodeId, last: Option<Vote>, started: Instant, timing: &Timing) -> Self {
        // Term 0 has no leader.
        let last = last.filter(|vote| vote.term > 0).map(|vote| vote.node);
        let mut promise = Self {
            me,
            last,
            until: started,
            stands_from: started,
            kept: timing.election_timeout_max,
            kept_if_refused: timing.election_timeout_if_refused,
        };
        if last.is_some_and(|last| last != me) {
            let spread = timing.election_timeout_max.saturating_sub(timing.election_timeout_min);
            promise.until = started + timing.promise_after_start;
            promise.stands_from = promise.until + spread * (ThreadRandom.next_u32() % 64) / 64;
        }
        promise
    }

    /// Whether this node may vote for `candidate`, as far as its promise goes.
    pub(crate) fn allows(&self, candidate: NodeId, now: Instant) -> bool {
        now >= self.until || self.last == Some(candidate)
    }

    /// Until when a follower votes for nobody, after its last contact with a leader.
    pub(crate) fn keeps_leader_until(&self, contact: Contact) -> Instant {
        contact.at + if contact.has_refused { self.kept_if_refused } else { self.kept }
    }

    pub(crate) fn keeps_leader(&self, contact: Option<Contact>, now: Instant) -> bool {
        contact.is_some_and(|contact| now < self.keeps_leader_until(contact))
    }

    pub(crate) fn may_stand(&self, now: Instant) -> bool {
        self.allows(self.me, now)
    }

    pub(crate) fn stands_from(&self) -> Instant {
        self.stands_from
    }

    /// Whether this node was the last leader, or candidate, that it knew of when it stopped.
    pub(crate) fn led_last(&self) -> bool {
        self.last == Some(self.me)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn millis(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    #[test]
    fn a_lease_runs_from_the_sending_and_ends_with_any_sleep() {
        let check = |sent, awake_since, now, expected| {
            let runs = runs(millis(500), millis(sent), millis(awake_since), millis(now));
            assert_eq!(runs, expected, "sent {sent}, awake since {awake_since}, now {now}");
        };
        check(1_000, 0, 1_000, true);
        check(1_000, 0, 1_499, true);
        check(1_000, 0, 1_500, false);
        check(1_000, 0, 9_000, false);
        check(1_000, 1_000, 1_100, true);
        check(1_000, 1_001, 1_100, false);
        assert!(!runs(Duration::ZERO, millis(1), millis(0), millis(1)), "leases are off");
    }

    /// The promise of node 1, and whether it may vote for nodes 1, 2 and 3 before the promise is over.
    fn votes(last: Option<(u64, u64)>) -> (Promise, [bool; 3]) {
        let started = Instant::now();
        let vote = |(term, node)| Vote { term, node: NodeId(node), committed: true };
        let promise = Promise::new(NodeId(1), last.map(vote), started, &Timing::default());
        let soon = started + Timing::default().election_timeout_max - millis(1);
        (promise, [1, 2, 3].map(|node| promise.allows(NodeId(node), soon)))
    }

    #[test]
    fn a_node_that_starts_again_votes_for_the_leader_that_it_followed_and_for_nobody_else() {
        assert_eq!(votes(Some((4, 2))).1, [false, true, false]);
        let (promise, _) = votes(Some((4, 2)));
        assert!(!promise.led_last() && promise.stands_from() >= promise.until);
        assert!(promise.allows(NodeId(3), promise.until) && promise.may_stand(promise.until));
    }

    #[test]
    fn a_new_member_and_a_last_leader_have_promised_nothing() {
        assert_eq!(votes(None).1, [true; 3]);
        assert_eq!(votes(Some((0, 2))).1, [true; 3], "nobody leads in term 0");
        assert_eq!(votes(Some((4, 1))).1, [true; 3]);
        assert!(votes(Some((4, 1))).0.led_last() && !votes(None).0.led_last());
    }

    #[test]
    fn a_refused_connection_shortens_the_promise_and_does_not_end_it() {
        let (promise, at) = (votes(None).0, Instant::now());
        let keeps = |has_refused| {
            let contact = Some(Contact { at, has_refused });
            [999, 1_000, 1_399, 1_400]
                .map(|after| promise.keeps_leader(contact, at + millis(after)))
        };
        assert_eq!(keeps(false), [true, true, true, false]);
        assert_eq!(keeps(true), [true, false, false, false]);
        assert!(!promise.keeps_leader(None, at));
    }

    #[test]
    fn a_leader_relies_on_at_most_half_of_what_followers_grant() {
        let timing = Timing::default();
        assert!(timing.lease * 2 < timing.election_timeout_max);
        assert!(timing.lease * 2 <= timing.election_timeout_if_refused);
        assert!(timing.promise_after_start >= timing.election_timeout_max);
    }

    #[tokio::test(start_paused = true)]
    async fn a_lease_needs_consent_and_ends_with_the_term_in_which_it_is_given_up() {
        let timing = Timing::default();
        let promise = Promise::new(NodeId(1), None, Instant::now(), &timing);
        let execution =
            Execution::Simulated { sync_time: Duration::ZERO, persist_time: Duration::ZERO };
        let lease = Lease::new(&timing, execution, promise);
        let sent = RaftInstant::now();
        assert!(!lease.holds(3, sent), "nobody has allowed it");
        lease.allow(true);
        assert!(lease.holds(3, sent));
        lease.give_up(3);
        assert!(!lease.holds(3, sent) && lease.holds(4, sent));
        tokio::time::advance(timing.lease).await;
        assert!(!lease.holds(4, sent) && lease.holds(4, RaftInstant::now()));
        lease.allow(false);
        assert!(!lease.holds(4, RaftInstant::now()));
    }
}
