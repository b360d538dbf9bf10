//! The primary's side: which replicas must carry out a change before a write is acknowledged.
//!
//! A replica serves hits under a lease, for which it asks within its session. The primary counts the lease from when it
//! *received* the request, and the replica from when it *sent* it. So the primary always waits longer than the replica
//! serves hits.
//!
//! The critical section that decides about a change also puts it into the queues of all sessions, and each replica carries
//! changes out in that order. The primary acknowledges a write when every session has carried it out or has ended. A session
//! ends in one of three ways: the replica leaves; it does not know the session any more; or its lease runs out without an
//! answer. In the last case the replica is *expelled*. In its next session the primary replays what it has missed ([`warming`]). A replica that slows
//! every write gets no more leases either, and joins again only when it is fast ([`pace`]).
//!
//! A replica that was expelled must not take over with what it holds. So the primary first writes the lease without it.
//!
//! When its [`Mandate`] expires, the primary pauses: it serves no hits, and grants session leases of zero length. The sessions
//! continue, so all nodes still have their entries when the mandate is extended.

mod pace;
mod queue;
mod recent_fills;
mod replica_session;
#[cfg(test)]
mod tests;
mod warming;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use stator_dax_cache::hits_until::HitsUntil;
use stator_dax_cache::{CacheKey, EntryCopy};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout_at};

pub(super) use self::pace::FAST_CALL;
use self::recent_fills::RecentFills;
use self::replica_session::ReplicaSession;
pub(super) use self::warming::Start;
use self::warming::{CopyProgress, SharedCopy};
use super::election::Mandate;
use super::journal::Journal;
use super::message::{CacheChange, Join, Member, Position, Renew, Renewal};
use super::peer::Peer;
use super::transport::Transport;

/// How long a replica may serve hits without asking again.
pub(super) const LEASE: Duration = Duration::from_secs(1);
/// A pause of this length ends the tenure. The holder then stops requesting promises, so a replica can take over.
const PAUSE_MAX: Duration = Duration::from_secs(3);

/// The longest that a write waits for the sessions. A stalled session ends much sooner, unless the node is stopping.
const SESSIONS_TIMEOUT: Duration = Duration::from_secs(20);

/// All sessions while this node is the primary.
pub struct ReplicaSessions {
    listing: watch::Sender<Listing>,
    /// A replica is to be taken off the list in the lease.
    unlist: Notify,
    /// Whether this node has a tenure: every change of the caches asks this first.
    any: AtomicBool,
    /// Until when this node serves hits as the primary. It is derived from `state`.
    hits: HitsUntil,
    /// Changes with each new key in `state.fills`.
    filled: watch::Sender<()>,
    state: Mutex<State>,
}

/// How far the lease's list of replicas in sync has been written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Listing {
    /// 0: this node is not the primary.
    tenure: u64,
    /// Removals that the written list reflects.
    removals: u64,
}

#[derive(Default)]
struct State {
    /// Replicas taken off the list since the process started.
    removals: u64,
    tenure: Option<Tenure>,
    /// Kept across tenures, because the lease's list of vouchers outlives a tenure too.
    mandate: Mandate,
    /// Number of the last tenure: what began in one is not acknowledged in another.
    number: u64,
    open: Vec<Arc<ReplicaSession>>,
    /// The peers whose last session has ended because they were slow.
    slow: BTreeSet<String>,
    /// The id of each peer's last session.
    last_joined: BTreeMap<String, u64>,
    /// Kept as a replica, too, because a takeover continues it.
    journal: Journal,
    /// The copy of this tenure's entries to each peer. It outlives a session, so that the next one resumes it.
    copies: BTreeMap<String, SharedCopy>,
    fills: RecentFills,
}

/// What a replica brings to its session.
#[derive(Clone, Copy)]
pub(crate) enum Holdings {
    /// It runs release 0.5 or 0.4, and has dropped its entries.
    OlderRelease,
    /// See [`super::message::Resume`].
    Current { position: Option<Position>, is_warm: bool },
}

/// A time as the primary.
#[derive(Clone, Copy, Debug)]
struct Tenure {
    number: u64,
    /// `None`: for ever.
    until: Option<Instant>,
}

impl Default for ReplicaSessions {
    fn default() -> Self {
        Self {
            listing: watch::Sender::new(Listing::default()),
            unlist: Notify::new(),
            any: AtomicBool::new(false),
            hits: HitsUntil::never(Instant::now()),
            filled: watch::Sender::new(()),
            state: Mutex::default(),
        }
    }
}

impl ReplicaSessions {
    /// This node holds the lease until `until`. If that begins a tenure, `begin` prepares its journal.
    pub(crate) fn hold(
        &self,
        until: Option<Instant>,
        now: Instant,
        begin: impl FnOnce(&mut Journal),
    ) {
        let mut state = self.state.lock();
        if let Some(tenure) = state.held(now) {
            state.tenure = Some(Tenure { until, ..tenure });
            self.follow(&state);
            return;
        }
        state.end_all();
        begin(&mut state.journal);
        state.number += 1;
        let number = state.number;
        state.tenure = Some(Tenure { number, until });
        self.follow(&state);
        // The list may still name replicas of an earlier tenure.
        let listed = state.removals;
        state.removals += 1;
        self.listing.send_replace(Listing { tenure: number, removals: listed });
        self.unlist.notify_one();
    }

    /// This node is not the primary any more. Returns whether it had a tenure.
    pub fn give_up(&self) -> bool {
        self.resign().is_some()
    }

    /// As [`Self::give_up`]. Returns the ids and peer names of the sessions that may still have leases; `None` without a tenure.
    pub(super) fn resign(&self) -> Option<Vec<(u64, String)>> {
        let mut state = self.state.lock();
        let tenure = state.tenure.take();
        let open =
            state.open.iter().map(|session| (session.id, session.member.name.clone())).collect();
        self.follow(&state);
        self.listing.send_replace(Listing::default());
        state.end_all();
        tenure.map(|_| open)
    }

    /// Runs `change` on the mandate. The new limit applies to hits and session leases as soon as this returns.
    pub(super) fn with_mandate<T>(&self, change: impl FnOnce(&mut Mandate) -> T) -> T {
        let mut state = self.state.lock();
        let result = change(&mut state.mandate);
        self.follow(&state);
        result
    }

    /// Runs `change` on the journal.
    pub(crate) fn with_journal<T>(&self, change: impl FnOnce(&mut Journal) -> T) -> T {
        change(&mut self.state.lock().journal)
    }

    fn follow(&self, state: &State) {
        self.any.store(state.tenure.is_some(), Ordering::Release);
        match state.tenure {
            Some(_) => self.hits.set(state.serves_until()),
            None => self.hits.end(),
        }
    }

    /// Whether this node may serve a hit as the primary.
    pub fn may_hit(&self, now: Instant) -> bool {
        self.hits.allows(now)
    }

    /// Whether this node is the primary, even a paused one.
    pub fn is_held(&self, now: Instant) -> bool {
        self.state.lock().held(now).is_some()
    }

    /// Whether the tenure has expired, but `give_up` has not been called yet.
    pub fn has_lapsed(&self, now: Instant) -> bool {
        let state = self.state.lock();
        state.tenure.is_some() && state.held(now).is_none()
    }

    /// Whether to request a promise from that peer: this node is the holder, and the peer has a session or may be a listed voucher.
    pub fn wants_promise(&self, name: &str, now: Instant) -> bool {
        let state = self.state.lock();
        let has_session = state.open.iter().any(|session| session.member.name == name);
        state.held(now).is_some() && (has_session || state.mandate.is_bound_to(name))
    }

    /// The replicas in sync, for the list in the lease, and the number for [`Self::listed`] once that list is written.
    pub fn in_sync(&self) -> (Vec<String>, u64) {
        let state = self.state.lock();
        let promising = state.open.iter().filter(|session| session.is_in_sync());
        let names = promising.map(|session| session.member.name.clone());
        (names.collect(), state.removals)
    }

    /// Whether a replica could take over with all entries.
    pub(crate) fn has_warm_replica(&self) -> bool {
        self.state.lock().open.iter().any(|session| session.is_in_sync() && session.is_warm())
    }

    /// The list that [`Self::in_sync`] returned with this number has been written.
    pub fn listed(&self, removals: u64) {
        self.listing.send_modify(|listing| {
            listing.removals = listing.removals.max(removals);
        });
    }

    /// Makes the election start its next round now.
    pub(super) fn wake_election(&self) {
        self.unlist.notify_one();
    }

    /// Waits until the list must be written without some replica, or [`Self::wake_election`] is called.
    pub async fn wants_listing(&self) {
        self.unlist.notified().await;
    }

    /// Goes on without a replica. It may hold entries that are older than writes acknowledged from now on, so none is
    /// acknowledged before the list is written without it: see [`Self::settled`].
    fn take_off(&self, session: &ReplicaSession) {
        let mut state = self.state.lock();
        state.open.retain(|open| open.id != session.id);

        state.removals += 1;
        session.end();
        self.unlist.notify_one();
    }

    /// Returns the number of the current tenure; `None` if this node is not the primary, or is paused.
    pub fn tenure(&self, now: Instant) -> Option<u64> {
        let state = self.state.lock();
        let tenure = state.tenure?;
        state.serves_until().is_none_or(|until| now < until).then_some(tenure.number)
    }

    /// Numbers a change, and queues it for every replica. The caller is in the critical section that has decided about the change, so that
    /// all replicas get changes in the same order.
    pub fn publish(&self, change: &CacheChange, now: Instant) {
        if !self.any() {
            return;
        }
        let mut state = self.state.lock();
        if state.tenure.is_some() {
            state.journal.append(change);
        }
        for session in &state.open {
            session.push(change, state.journal.last(), now);
        }
    }

    /// Queues a copy of an entry for every replica. The caller is in the critical section of its key.
    pub(crate) fn send_copy(&self, copy: &EntryCopy<'_>, now: Instant) {
        for session in &self.state.lock().open {
            session.push_copy(|| CacheChange::of_entry(copy), now);
        }
    }

    /// Notes that this node has filled `key`. If it is the primary, its replicas get the entry, and nobody waits for that.
    pub fn note_fill(&self, key: &CacheKey) {
        if self.any() {
            self.state.lock().fills.push(key.clone());
            self.filled.send_replace(());
        }
    }

    /// Whether this node is the primary, so that its changes concern other nodes.
    pub fn any(&self) -> bool {
        self.any.load(Ordering::Acquire)
    }

    /// Waits until every node that serves hits has carried out all changes published in the tenure, and no other node could
    /// take over without them. `false`: this node is not the primary any more, and others may serve hits without them.
    pub async fn settled(&self, tenure: u64) -> bool {
        if !self.carried_out().await {
            return false;
        }
        let removals = self.state.lock().removals;
        let mut listing = self.listing.subscribe();
        loop {
            let until = self.state.lock().serves_until();
            // The result of `wait_for` holds the listing's lock. Drop it before `tenure` locks the state, or `give_up` could deadlock.
            let written = async {
                let is_over =
                    |listing: &Listing| listing.tenure != tenure || listing.removals >= removals;
                listing.wait_for(is_over).await.is_ok()
            };
            let is_written = match until {
                Some(until) => timeout_at(until, written).await.unwrap_or(false),
                None => written.await,
            };
            let is_primary = self.tenure(Instant::now()) == Some(tenure);
            if is_written || !is_primary {
                return is_primary;
            }
        }
    }

    /// Waits until every session has applied all changes published so far, or has ended. Returns `false` on a timeout.
    pub async fn carried_out(&self) -> bool {
        let waits: Vec<(Arc<ReplicaSession>, u64)> = {
            let state = self.state.lock();
            state.open.iter().map(|session| (Arc::clone(session), session.last_change())).collect()
        };
        let deadline = Instant::now() + SESSIONS_TIMEOUT;
        for (session, last) in waits {
            let mut done = session.done.subscribe();
            if !matches!(timeout_at(deadline, done.wait_for(|done| *done >= last)).await, Ok(Ok(_)))
            {
                return false;
            }
        }
        true
    }

    /// Waits until the session `id` has applied all changes published so far. Returns `false` if it ends, or takes longer than a lease.
    pub(crate) async fn carried_out_by(&self, id: u64) -> bool {
        let Some(session) = self.session(id) else { return false };
        // A replica that catches up is sent what it has missed after later changes.
        let was_in_sync = session.is_in_sync();
        let (last, mut done) = (session.last_change(), session.done.subscribe());
        let applied = timeout_at(Instant::now() + LEASE, done.wait_for(|done| *done >= last));
        let has_applied = matches!(applied.await, Ok(Ok(_)));
        was_in_sync && has_applied && !session.has_ended()
    }

    /// A replica joins. `None`: this node is not the primary, or the message is a copy. A second
    /// session with one id would number its changes from 1 again, and the replica would skip them.
    ///
    /// An earlier session of the replica gets no more leases, but does not end yet: this join may have arrived late, and the
    /// other session may be the one in force. It ends when the replica says so, or when its lease has run out.
    pub(crate) fn join(
        &self,
        join: Join,
        holdings: Holdings,
        now: Instant,
    ) -> Option<(Arc<ReplicaSession>, Start)> {
        let mut state = self.state.lock();
        state.held(now)?;
        if state.last_joined.insert(join.member.name.clone(), join.session) == Some(join.session) {
            return None;
        }
        for session in &state.open {
            if session.member.name == join.member.name {
                session.condemn();
            }
        }
        state.slow.remove(&join.member.name);
        let start = state.start_of(&join.member.name, holdings);
        let position =
            state.journal.position().filter(|_| matches!(holdings, Holdings::Current { .. }));
        let session = ReplicaSession::new(join, position, now);
        state.open.push(Arc::clone(&session));
        Some((session, start))
    }

    /// Whether the peer must show that it is fast before it joins.
    pub(super) fn was_slow(&self, name: &str) -> bool {
        self.state.lock().slow.contains(name)
    }

    pub(super) fn session(&self, id: u64) -> Option<Arc<ReplicaSession>> {
        self.state.lock().open.iter().find(|session| session.id == id).cloned()
    }

    pub fn leave(&self, id: u64) {
        let mut state = self.state.lock();
        state.open.retain(|session| {
            if session.id == id {
                session.end();
            }
            session.id != id
        });
    }

    /// Answers a replica's request for a lease, which arrived at `received`. `me` is this node, unless clients are not told
    /// of it.
    pub(crate) fn renew(&self, renew: Renew, me: Option<&Member>, received: Instant) -> Renewal {
        let state = self.state.lock();
        if state.held(received).is_none() {
            return Renewal::Ended;
        }
        let session = state.open.iter().find(|session| session.id == renew.session);
        if let Some(session) = session {
            session.listed.store(renew.listed, Ordering::Relaxed);
            session.warming.lease_requested();
        }
        match session.and_then(|session| session.grant(received, state.serves_until())) {
            None => Renewal::Ended,
            Some(granted) => Renewal::Granted {
                millis: u32::try_from(granted.as_millis()).unwrap_or(0),
                members: state.members(me),
            },
        }
    }

    /// This node and its replicas, as far as clients are told of them.
    pub fn members(&self, me: Option<&Member>) -> Vec<Member> {
        self.state.lock().members(me)
    }

    /// Number of replicas in session.
    pub fn count(&self) -> usize {
        self.state.lock().open.len()
    }

    /// Runs a session to its end: the task that sends changes to the replica.
    pub(crate) async fn run(
        self: Arc<Self>,
        session: Arc<ReplicaSession>,
        peer: Peer,
        transport: Arc<dyn Transport>,
    ) {
        let on_slow = || {
            tracing::warn!(
                replica = peer.name,
                "a replica slows every write: it serves no hits until it is fast again"
            );
            self.state.lock().slow.insert(peer.name.clone());
        };
        let why = session.send_changes(&peer, transport.as_ref(), on_slow).await;
        if !session.has_ended() {
            self.take_off(&session);
        }
        tracing::info!(
            replica = peer.name,
            session = session.id,
            why,
            "a replica's session has ended"
        );
    }
}

impl State {
    /// Returns the current tenure, even during a pause.
    fn held(&self, now: Instant) -> Option<Tenure> {
        let tenure = self.tenure.filter(|tenure| tenure.until.is_none_or(|until| now < until))?;
        self.mandate.limit().is_none_or(|limit| now < limit + PAUSE_MAX).then_some(tenure)
    }

    /// Returns when the tenure or the mandate ends, whichever is first; `None` if neither has an end.
    fn serves_until(&self) -> Option<Instant> {
        let until = self.tenure.and_then(|tenure| tenure.until);
        until.into_iter().chain(self.mandate.limit()).min()
    }

    /// Decides what a replica that joins now must be sent.
    fn start_of(&mut self, name: &str, holdings: Holdings) -> Start {
        let (after, is_warm) = match holdings {
            Holdings::Current { position: Some(position), is_warm } => {
                (self.journal.resumes_after(name, position), is_warm)
            }
            Holdings::Current { position: None, .. } | Holdings::OlderRelease => (None, false),
        };
        if after.is_none() {
            // The scan finds the earlier fills.
            self.copies.insert(name.to_owned(), CopyProgress::after_fill(self.fills.end()));
        }
        Start {
            missed: after.map(|after| after..self.journal.last()),
            needs_scan: after.is_none() || !is_warm,
            copy: Arc::clone(self.copies.entry(name.to_owned()).or_default()),
        }
    }

    fn end_all(&mut self) {
        self.copies.clear();
        self.fills = RecentFills::default();
        for session in self.open.drain(..) {
            session.end();
        }
    }

    fn members(&self, me: Option<&Member>) -> Vec<Member> {
        let me = me.map(|me| Member { leader: true, ..me.clone() });
        let others = self.open.iter().filter(|session| session.is_listed());
        let others = others.map(|session| session.member.clone());
        me.into_iter().chain(others).collect()
    }
}
