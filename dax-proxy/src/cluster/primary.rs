//! The primary's side: which replicas must carry out a change before a write is acknowledged.
//!
//! A replica serves hits under a lease, for which it asks within its session. The primary counts the lease from when it
//! *received* the request, and the replica from when it *sent* it. So the primary always waits longer than the replica
//! serves hits.
//!
//! The critical section that decides about a change also puts it into the queues of all sessions, and each replica carries
//! changes out in that order. The primary acknowledges a write when every session has carried it out or has ended. A session
//! ends in one of three ways: the replica leaves; it does not know the session any more; or its lease runs out without an
//! answer. In the last case the replica is *expelled*, and begins a new session without entries.
//!
//! A replica that was expelled must not take over with what it holds. So the primary first writes the lease without it.

mod replica_session;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use self::replica_session::ReplicaSession;
use super::message::{CacheChange, Join, Member, Renew, Renewal};
use super::peer::Peer;
use super::transport::Transport;

/// How long a replica may serve hits without asking again.
pub(super) const LEASE: Duration = Duration::from_secs(1);

/// All sessions while this node is the primary.
pub(crate) struct ReplicaSessions {
    listing: watch::Sender<Listing>,
    /// A replica is to be taken off the list in the lease.
    unlist: Notify,
    /// Whether there may be a session: every change of the caches asks this first.
    any: AtomicBool,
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
    /// Number of the last tenure: what began in one is not acknowledged in another.
    number: u64,
    open: Vec<Arc<ReplicaSession>>,
}

/// A time as the primary.
#[derive(Clone, Copy, Debug)]
struct Tenure {
    number: u64,
    /// `None`: for ever.
    until: Option<Instant>,
}

impl Tenure {
    fn holds(&self, now: Instant) -> bool {
        self.until.is_none_or(|until| now < until)
    }
}

impl Default for ReplicaSessions {
    fn default() -> Self {
        Self {
            listing: watch::Sender::new(Listing::default()),
            unlist: Notify::new(),
            any: AtomicBool::new(false),
            state: Mutex::default(),
        }
    }
}

impl ReplicaSessions {
    /// This node is the primary until `until`.
    pub(crate) fn hold(&self, until: Option<Instant>, now: Instant) {
        let mut state = self.state.lock();
        if let Some(tenure) = state.tenure.as_mut().filter(|tenure| tenure.holds(now)) {
            tenure.until = until;
            return;
        }
        state.end_all();
        state.number += 1;
        let number = state.number;
        state.tenure = Some(Tenure { number, until });
        // The list may still name replicas of an earlier tenure.
        let listed = state.removals;
        state.removals += 1;
        self.listing.send_replace(Listing { tenure: number, removals: listed });
        self.unlist.notify_one();
    }

    /// This node is not the primary any more.
    pub(crate) fn give_up(&self) {
        let mut state = self.state.lock();
        state.tenure = None;
        self.listing.send_replace(Listing::default());
        state.end_all();
    }

    /// The replicas in sync, for the list in the lease, and the number for [`Self::listed`] once that list is written.
    pub(crate) fn in_sync(&self) -> (Vec<String>, u64) {
        let state = self.state.lock();
        let promising = state.open.iter().filter(|session| !session.is_condemned());
        let names = promising.map(|session| session.member.name.clone());
        (names.collect(), state.removals)
    }

    /// The list that [`Self::in_sync`] returned with this number has been written.
    pub(crate) fn listed(&self, removals: u64) {
        self.listing.send_modify(|listing| {
            listing.removals = listing.removals.max(removals);
        });
    }

    /// Waits until the list must be written without some replica.
    pub(crate) async fn wants_listing(&self) {
        self.unlist.notified().await;
    }

    /// Goes on without a replica. It may hold entries that are older than writes acknowledged from now on, so none is
    /// acknowledged before the list is written without it: see [`Self::settled`].
    fn take_off(&self, session: &ReplicaSession) {
        let mut state = self.state.lock();
        state.open.retain(|open| open.id != session.id);
        self.any.store(!state.open.is_empty(), Ordering::Release);
        state.removals += 1;
        session.end();
        self.unlist.notify_one();
    }

    /// The tenure in force; `None` if this node is not the primary.
    pub(crate) fn tenure(&self, now: Instant) -> Option<u64> {
        let state = self.state.lock();
        let tenure = state.tenure.filter(|tenure| tenure.holds(now))?;
        Some(tenure.number)
    }

    /// Queues a change for every replica. The caller is in the critical section that has decided about the change, so that
    /// all replicas get changes in the same order.
    pub(crate) fn publish(&self, change: &CacheChange, now: Instant) {
        if !self.any() {
            return;
        }
        for session in &self.state.lock().open {
            session.push(change, now);
        }
    }

    /// Whether there may be a replica to send changes to.
    pub(crate) fn any(&self) -> bool {
        self.any.load(Ordering::Acquire)
    }

    /// Waits until every node that serves hits has carried out all changes published in the tenure, and no other node could
    /// take over without them. `false`: this node is not the primary any more, and others may serve hits without them.
    pub(crate) async fn settled(&self, tenure: u64) -> bool {
        let waits: Vec<(Arc<ReplicaSession>, u64)> = {
            let state = self.state.lock();
            state.open.iter().map(|session| (Arc::clone(session), session.last_change())).collect()
        };
        for (session, last) in waits {
            let mut done = session.done.subscribe();
            // This ends: the task of the session either sends the changes or ends the session.
            if done.wait_for(|done| *done >= last).await.is_err() {
                return false;
            }
        }
        let removals = self.state.lock().removals;
        let mut listing = self.listing.subscribe();
        // The result borrows the listing. It must be gone before `tenure` locks the state, or `give_up` could deadlock with this.
        let is_written = listing
            .wait_for(|listing| listing.tenure != tenure || listing.removals >= removals)
            .await
            .is_ok();
        is_written && self.tenure(Instant::now()) == Some(tenure)
    }

    /// A replica joins. `None`: this node is not the primary.
    ///
    /// An earlier session of the replica gets no more leases, but does not end yet: this join may have arrived late, and the
    /// other session may be the one in force. It ends when the replica says so, or when its lease has run out.
    pub(crate) fn join(&self, join: Join, now: Instant) -> Option<Arc<ReplicaSession>> {
        let mut state = self.state.lock();
        state.tenure.filter(|tenure| tenure.holds(now))?;
        for session in &state.open {
            if session.member.name == join.member.name {
                session.condemn();
            }
        }
        let session = ReplicaSession::new(join, now);
        state.open.push(Arc::clone(&session));
        self.any.store(true, Ordering::Release);
        Some(session)
    }

    pub(crate) fn leave(&self, id: u64) {
        let mut state = self.state.lock();
        state.open.retain(|session| {
            if session.id == id {
                session.end();
            }
            session.id != id
        });
        self.any.store(!state.open.is_empty(), Ordering::Release);
    }

    /// Answers a replica's request for a lease, which arrived at `received`. `me` is this node, unless clients are not told
    /// of it.
    pub(crate) fn renew(&self, renew: Renew, me: Option<&Member>, received: Instant) -> Renewal {
        let state = self.state.lock();
        let Some(tenure) = state.tenure.filter(|tenure| tenure.holds(received)) else {
            return Renewal::Ended;
        };
        let session = state.open.iter().find(|session| session.id == renew.session);
        if let Some(session) = session {
            session.listed.store(renew.listed, Ordering::Relaxed);
        }
        match session.and_then(|session| session.grant(received, tenure.until)) {
            None => Renewal::Ended,
            Some(granted) => Renewal::Granted {
                millis: u32::try_from(granted.as_millis()).unwrap_or(0),
                members: state.members(me),
            },
        }
    }

    /// This node and its replicas, as far as clients are told of them.
    pub(crate) fn members(&self, me: Option<&Member>) -> Vec<Member> {
        self.state.lock().members(me)
    }

    /// Number of replicas in session.
    pub(crate) fn len(&self) -> usize {
        self.state.lock().open.len()
    }

    /// Runs a session to its end: the task that sends changes to the replica.
    pub(crate) async fn run(
        self: Arc<Self>,
        session: Arc<ReplicaSession>,
        peer: Peer,
        transport: Arc<dyn Transport>,
    ) {
        let why = session.send_changes(&peer, transport.as_ref()).await;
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
    fn end_all(&mut self) {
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
