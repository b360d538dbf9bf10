//! What this node is in its cluster (primary, replica or neither), and what it may serve as that.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use stator_dax_cache::hits_until::HitsUntil;
use stator_dax_cache::store::Scan;
use stator_dax_cache::{CacheKey, EntryCopy};
use tokio::time::Instant;

use super::message::{Applied, Apply, CacheChange, Member, PageRules, Position};
use super::overtaken::Overtaken;
use super::primary::ReplicaSessions;

/// How long a node passes on the list of members that it received from a primary. A client uses a list for about four seconds,
/// and on Kubernetes a node serves for ten seconds after it leaves the list. An older list could name a node that has stopped.
const MEMBERS_VALID_FOR: Duration = Duration::from_secs(3);

/// The caches of this node, as the cluster uses them.
pub trait Caches: Send + Sync + 'static {
    /// Carries a change out.
    fn apply(&self, change: &CacheChange, now: Instant);

    /// Returns the keys of all items, in slices.
    fn scan_items(&self) -> Scan<CacheKey>;
    /// Passes the entry of a key to `tell`, if there still is one. This happens in the critical section of the key, so that
    /// replicas are sent the entry before anything that is decided about the key later.
    fn tell(&self, key: &CacheKey, now: Instant, tell: &dyn Fn(&EntryCopy<'_>));
    /// Makes this node ask the primary again which table each name stands for. The entries stay.
    fn identify_again(&self);
    /// Notes that the change is that of a write which may still take effect.
    fn doubt(&self, change: &CacheChange, now: Instant);

    /// Which writes end the pages of this node.
    fn page_rules(&self) -> PageRules;

    /// Returns the keys of all pages, in slices.
    fn scan_pages(&self) -> Scan<CacheKey>;
    /// The change that copies a page to a replica, if the page is still valid. Release 0.5 takes no page in the native encoding.
    fn page(&self, key: &CacheKey, takes_native: bool, now: Instant) -> Option<CacheChange>;
}

/// This node's role, and until when it may serve hits as a replica.
pub(crate) struct Role {
    hits: HitsUntil,
    /// Whether every entry was stored under a session that the primary knew, or by this node as the primary.
    clean: AtomicBool,
    /// Whether this node has been the primary, or has completed a copy, and has not dropped its entries for a join since.
    is_warm: AtomicBool,
    /// As a replica.
    session: Mutex<Option<PrimarySession>>,
    /// All nodes, as a primary has last named them, and when that list expires.
    members: Mutex<(Vec<Member>, Instant)>,
}

/// A replica's session with the primary.
struct PrimarySession {
    id: u64,
    /// Index of the primary among the peers.
    primary: usize,
    /// Number of the last change carried out.
    applied: u64,
    /// Whether the primary has answered the join.
    joined: bool,
    /// Whether the primary has named a position in this session.
    has_position: bool,
    overtaken: Option<Overtaken>,
}

impl Role {
    /// Neither primary nor replica. `base` is before every moment that is asked about later.
    pub(crate) fn none(base: Instant) -> Self {
        Self {
            hits: HitsUntil::never(base),
            clean: AtomicBool::new(false),
            is_warm: AtomicBool::new(false),
            session: Mutex::new(None),
            members: Mutex::new((Vec::new(), base)),
        }
    }

    pub(crate) fn may_hit(&self, now: Instant) -> bool {
        self.hits.allows(now)
    }

    /// Makes this node the primary, and ends its session as a replica.
    pub(crate) fn become_primary(&self) {
        let mut session = self.session.lock();
        *session = None;
        self.clean.store(true, Ordering::Release);
        self.is_warm.store(true, Ordering::Release);
        self.hits.end();
    }

    /// Whether no entry is older than a session that the primary knew.
    pub(crate) fn is_clean(&self) -> bool {
        self.clean.load(Ordering::Acquire)
    }

    /// Ends hits and the session with the primary. Returns the session and the primary, which should learn of it.
    pub(crate) fn stop_hits(&self) -> Option<(u64, usize)> {
        let mut session = self.session.lock();
        self.hits.end();
        let ended = session.take()?;
        Some((ended.id, ended.primary))
    }

    /// Ends the session `id` and its hits. Does nothing if that is not the current session, because this node may already serve
    /// hits in a newer one.
    pub(crate) fn end_session(&self, id: u64) {
        let mut session = self.session.lock();
        if session.as_ref().is_some_and(|session| session.id == id) {
            self.hits.end();
            *session = None;
        }
    }

    /// Begins a session. The node carries out changes of this session from now on, before the primary has answered the join.
    pub(crate) fn begin_session(&self, id: u64, primary: usize) {
        let mut session = self.session.lock();
        self.hits.end();

        *session = Some(PrimarySession {
            id,
            primary,
            applied: 0,
            joined: false,
            has_position: false,
            overtaken: None,
        });
    }

    /// Runs `drop_entries` for the session `id`, which begins without entries. Returns `false`, and drops nothing, if the session
    /// has ended: this node may have taken over meanwhile.
    pub(crate) fn empty_for(&self, id: u64, drop_entries: impl FnOnce()) -> bool {
        let session = self.session.lock();
        let is_current = session.as_ref().is_some_and(|session| session.id == id);
        if is_current {
            self.clean.store(false, Ordering::Release);
            self.is_warm.store(false, Ordering::Release);
            drop_entries();
        }
        is_current
    }

    pub(crate) fn is_warm(&self) -> bool {
        self.is_warm.load(Ordering::Acquire)
    }

    /// The primary has accepted the session, and the caller has dropped the entries that it may not keep.
    pub(crate) fn joined(&self, id: u64) {
        if let Some(session) = self.session.lock().as_mut()
            && session.id == id
        {
            session.joined = true;
            self.clean.store(true, Ordering::Release);
        }
    }

    /// The primary has granted a lease, for which this node asked at `sent`.
    pub(crate) fn granted(&self, id: u64, sent: Instant, lease: Duration, members: Vec<Member>) {
        let session = self.session.lock();
        if session.as_ref().is_some_and(|session| session.id == id && session.joined) {
            *self.members.lock() = (members, sent + MEMBERS_VALID_FOR);
            self.hits.set(Some(sent + lease));
        }
    }

    /// The session in force and the index of its primary, once the primary has answered the join.
    pub(crate) fn primary(&self) -> Option<(u64, usize)> {
        let session = self.session.lock();
        let joined = session.as_ref().filter(|session| session.joined)?;
        Some((joined.id, joined.primary))
    }

    /// As [`Self::primary`], while this node has a lease and may store the primary's entries: see [`Self::overtaken`].
    pub(crate) fn trusted_primary(&self, now: Instant) -> Option<(u64, usize)> {
        let session = self.session.lock();
        let session = session.as_ref().filter(|session| session.joined && self.may_hit(now))?;
        let is_overtaken = session.overtaken.as_ref().is_some_and(|overtaken| overtaken.lasts(now));
        (!is_overtaken).then_some((session.id, session.primary))
    }

    /// The session in force, while the primary's entries are still arriving.
    pub(crate) fn cold_session(&self) -> Option<u64> {
        let session = self.session.lock();
        Some(session.as_ref().filter(|session| session.joined && !self.is_warm())?.id)
    }

    pub(crate) fn warmed(&self, id: u64) {
        let session = self.session.lock();
        if session.as_ref().is_some_and(|session| session.id == id) {
            self.is_warm.store(true, Ordering::Release);
        }
    }

    /// All nodes, as a primary has last named them. Empty once that list has expired.
    pub(crate) fn members(&self, now: Instant) -> Vec<Member> {
        let (members, expires) = &*self.members.lock();
        if now < *expires { members.clone() } else { Vec::new() }
    }

    /// Records changes that bypassed the primary: see [`super::overtaken`].
    pub(crate) fn overtaken(&self, changes: &[CacheChange], now: Instant) {
        if let Some(session) = self.session.lock().as_mut() {
            session.overtaken = Some(Overtaken::by(session.overtaken.take(), changes, now));
        }
    }

    /// Carries out the changes that the primary sends, each once: the primary repeats a message that it has no answer to, and
    /// the first copy may arrive last. With a `position`, it records them in the journal of `sessions`.
    pub(crate) fn apply(
        &self,
        sent: &Apply,
        position: Option<(Position, &ReplicaSessions)>,
        caches: &dyn Caches,
        now: Instant,
    ) -> Applied {
        let mut current = self.session.lock();
        let Some(session) = current.as_mut().filter(|session| session.id == sent.session) else {
            return Applied::Ended;
        };
        for (number, change) in (sent.first..).zip(&sent.changes) {
            if number <= session.applied {
                continue;
            }
            if number > session.applied + 1 {
                // A change is missing, which no correct primary lets happen.
                self.hits.end();
                *current = None;
                return Applied::Ended;
            }
            match &session.overtaken {
                Some(overtaken) if overtaken.concerns(change, now) => {
                    caches.apply(&change.clone().dropping(), now)
                }
                _ => caches.apply(change, now),
            }
            session.applied = number;
        }
        if let Some((position, sessions)) = position {
            sessions.with_journal(|journal| {
                match std::mem::replace(&mut session.has_position, true) {
                    true => journal.follow(position, &sent.changes),
                    false => journal.restart(position),
                }
            });
        }
        Applied::UpTo(session.applied)
    }
}

#[cfg(test)]
mod tests {
    use super::super::overtaken::OVERTAKEN_FOR;
    use super::*;

    #[derive(Default)]
    struct Log(Mutex<Vec<CacheChange>>);

    impl Caches for Log {
        fn apply(&self, change: &CacheChange, _: Instant) {
            self.0.lock().push(change.clone());
        }

        fn scan_items(&self) -> Scan<CacheKey> {
            Box::pin(futures::stream::empty())
        }

        fn identify_again(&self) {}

        fn tell(&self, _: &CacheKey, _: Instant, _: &dyn Fn(&EntryCopy<'_>)) {}

        fn doubt(&self, _: &CacheChange, _: Instant) {}

        fn page_rules(&self) -> PageRules {
            PageRules::default()
        }

        fn scan_pages(&self) -> Scan<CacheKey> {
            Box::pin(futures::stream::empty())
        }

        fn page(&self, _: &CacheKey, _: bool, _: Instant) -> Option<CacheChange> {
            None
        }
    }

    fn drop_of(key: u8) -> CacheChange {
        CacheChange::Drop { key: vec![key] }
    }

    fn told(session: u64, first: u64, keys: &[u8]) -> Apply {
        Apply { session, first, changes: keys.iter().copied().map(drop_of).collect() }
    }

    #[test]
    fn changes_are_carried_out_once_and_in_order() {
        let (log, now) = (Log::default(), Instant::now());
        let role = Role::none(now);
        assert_eq!(role.apply(&told(7, 1, &[1]), None, &log, now), Applied::Ended);
        role.begin_session(7, 0);
        assert_eq!(role.apply(&told(7, 1, &[1, 2]), None, &log, now), Applied::UpTo(2));
        // The primary repeats a message with more changes, and the first copy arrives late.
        assert_eq!(role.apply(&told(7, 1, &[1, 2, 3]), None, &log, now), Applied::UpTo(3));
        assert_eq!(role.apply(&told(7, 1, &[1]), None, &log, now), Applied::UpTo(3));
        assert_eq!(*log.0.lock(), [drop_of(1), drop_of(2), drop_of(3)]);
        assert_eq!(role.apply(&told(8, 1, &[1]), None, &log, now), Applied::Ended);
        // A missing change ends the session.
        assert_eq!(role.apply(&told(7, 5, &[5]), None, &log, now), Applied::Ended);
        assert_eq!(role.apply(&told(7, 4, &[4]), None, &log, now), Applied::Ended);
    }

    #[test]
    fn hits_are_served_under_a_lease_that_is_counted_from_the_asking() {
        let start = Instant::now();
        let role = Role::none(start);
        let at = |millis| start + Duration::from_millis(millis);
        let lease = Duration::from_secs(1);
        role.begin_session(7, 0);
        role.granted(7, at(0), lease, Vec::new());
        assert!(!role.may_hit(at(1)), "what is held has not been dropped yet");
        role.joined(7);
        role.granted(7, at(100), lease, Vec::new());
        assert!(role.may_hit(at(1_099)) && !role.may_hit(at(1_100)));
        role.granted(6, at(900), lease, Vec::new());
        assert!(!role.may_hit(at(1_100)), "another session's");
        role.begin_session(8, 1);
        assert!(!role.may_hit(at(101)));
        role.joined(8);
        role.granted(8, at(100), lease, Vec::new());
        role.stop_hits();
        assert!(!role.may_hit(at(0)));
    }

    #[test]
    fn an_item_that_a_change_past_the_primary_may_have_overtaken_is_not_stored() {
        let (log, now) = (Log::default(), Instant::now());
        let role = Role::none(now);
        let store = CacheChange::Store { key: vec![1], item: None, age_millis: 0 };
        let sent = |first| Apply { session: 7, first, changes: vec![store.clone()] };
        role.begin_session(7, 0);
        role.joined(7);
        role.granted(7, now, OVERTAKEN_FOR * 2, Vec::new());
        role.overtaken(&[drop_of(1)], now);
        assert_eq!(role.trusted_primary(now), None, "nor does it fill from the primary");
        assert_eq!(role.trusted_primary(now + OVERTAKEN_FOR), Some((7, 0)));
        role.apply(&sent(1), None, &log, now);
        role.apply(&sent(2), None, &log, now + OVERTAKEN_FOR);
        assert_eq!(*log.0.lock(), [drop_of(1), store]);
    }

    /// A call to the old primary can fail after this node has joined the next.
    #[test]
    fn the_end_of_an_old_session_does_not_end_the_hits_of_a_new_one() {
        let start = Instant::now();
        let role = Role::none(start);
        role.begin_session(7, 0);
        role.begin_session(8, 0);
        role.joined(8);
        role.granted(8, start, Duration::from_secs(1), Vec::new());
        role.end_session(7);
        assert!(role.may_hit(start), "another session's end");
        role.end_session(8);
        assert!(!role.may_hit(start));
    }
}
