//! A replica's side: it keeps a session with the primary, under which it may serve hits.

use std::time::Duration;

use tokio::time::Instant;
use tracing::{info, warn};

use super::election::{CALL_TIMEOUT, View};
use super::journal::Journal;
use super::message::{
    Admission, CacheChange, Enlist, Hello, Join, Leave, Renew, Renewal, Resume, Resumption,
};
use super::peer::Peer;
use super::transport::{PeerError, call};
use super::{Cluster, PEER_TIMEOUT};

/// How often a replica asks for its lease, which lasts a second.
const RENEW_EVERY: Duration = Duration::from_millis(300);
/// A replica gives up a primary that has not answered for this long. If there is a lease, another primary is found by then.
pub(super) const GIVEN_UP_AFTER: Duration = Duration::from_secs(3);

/// How the primary answered a request for a lease.
enum Renewed {
    Granted,
    /// The session goes on, but without a lease: the primary is paused, or still replays what this node has missed.
    NotYet,
    Ended,
    NoAnswer,
}

impl Cluster {
    /// Keeps a session with the current primary, until the owner's token is cancelled.
    pub(super) async fn keep_session(&self) {
        let token = self.tasks.token();
        let mut heard = Instant::now();
        let mut unreachable = false;
        loop {
            let (holder, enlists) = match &*self.view.lock() {
                View::Other { holder, wants_vouchers, .. } => {
                    (self.peers.iter().position(|peer| peer.name == *holder), *wants_vouchers)
                }
                View::Mine | View::Unknown => (None, false),
            };
            let pause = match (holder, self.role.primary()) {
                (None, _) => RENEW_EVERY / 3,
                (Some(holder), Some((session, primary))) if primary == holder => {
                    let renewed = self.renew(session, primary).await;
                    match renewed {
                        Renewed::Granted | Renewed::NotYet => heard = Instant::now(),
                        Renewed::Ended => self.role.end_session(session),
                        Renewed::NoAnswer if heard.elapsed() > GIVEN_UP_AFTER => {
                            self.role.end_session(session);
                        }
                        Renewed::NoAnswer => {}
                    }
                    match renewed {
                        Renewed::NotYet | Renewed::Ended => RENEW_EVERY / 10,
                        Renewed::Granted | Renewed::NoAnswer => RENEW_EVERY,
                    }
                }
                (Some(holder), _) => {
                    let admission = self.join(holder, enlists).await;
                    // Logged once: the node tries many times in a second.
                    let was_unreachable = unreachable;
                    unreachable = admission == Some(Admission::Unreachable);
                    if unreachable && !was_unreachable {
                        warn!(
                            "the primary cannot reach this node, or only slowly: this node serves no hits meanwhile"
                        );
                    }
                    if admission == Some(Admission::Granted) {
                        heard = Instant::now();
                        // Ask for the lease at once.
                        continue;
                    }
                    RENEW_EVERY / 3
                }
            };
            tokio::select! {
                biased;
                () = token.cancelled() => return,
                () = self.has_new_primary.notified() => {}
                () = tokio::time::sleep(pause) => {}
            }
        }
    }

    /// Returns why this node is not ready after it has `waited` this long. `None` if it has a session and the primary's
    /// entries, or if no peer holds the lease or is about to.
    pub fn awaited(&self, waited: Duration) -> Option<String> {
        if self.is_warming() {
            return Some("copying the primary's entries".to_owned());
        }
        let has_session = self.role.primary().is_some();
        match &*self.view.lock() {
            // No lease shows whether a fixed primary runs.
            View::Other { holder, read_at, .. }
                if self.is_peer(holder)
                    && !has_session
                    && (read_at.is_some() || waited < GIVEN_UP_AFTER) =>
            {
                Some(format!("joining the primary {holder}"))
            }
            View::Other { holder, in_sync, .. }
                if holder.is_empty() && in_sync.iter().any(|name| self.is_peer(name)) =>
            {
                Some("waiting for the next primary".to_owned())
            }
            View::Unknown if waited < CALL_TIMEOUT => Some("looking for the primary".to_owned()),
            View::Other { .. } | View::Unknown | View::Mine => None,
        }
    }

    /// Begins a session with the primary, and returns its answer, if any. `enlists` says that the primary holds a lease: see [`Enlist`].
    async fn join(&self, primary: usize, enlists: bool) -> Option<Admission> {
        let peer = self.peers.get(primary)?;
        if self.is_holder() {
            return None;
        }
        #[expect(clippy::cast_possible_truncation, reason = "any 64 random bits will do")]
        let session = self.random.next_u128() as u64;
        self.role.begin_session(session, primary);
        let join = Join { session, member: self.me.clone(), listed: self.listed().is_some() };
        let position = self.sessions.with_journal(|journal| journal.position());
        let resume = Resume { join, position, is_warm: self.role.is_warm() };
        let resumption = call(self.transport.as_ref(), peer, &resume, PEER_TIMEOUT).await;
        let admission = match resumption {
            Ok(Resumption::FromPosition) => {
                // A name may stand for another table on this primary than on the last one.
                self.caches.identify_again();
                Some(Admission::Granted)
            }
            Ok(Resumption::FromNothing) => self.drop_entries(session).then_some(Admission::Granted),
            Ok(Resumption::NotPrimary) => Some(Admission::NotPrimary),
            Ok(Resumption::Unreachable) => Some(Admission::Unreachable),
            Err(PeerError::Unsupported) => {
                self.join_older_release(peer, resume.join, enlists).await
            }
            Err(PeerError::Absent | PeerError::Refused | PeerError::Silent) => None,
        };
        if admission == Some(Admission::Granted) {
            self.role.joined(session);
            self.leave_rival();
            let keeps_entries = resumption == Ok(Resumption::FromPosition);
            info!(primary = peer.name, session, keeps_entries, "this node is a replica");
        } else {
            self.role.end_session(session);
        }
        admission
    }

    /// Joins a primary of release 0.5 or 0.4. It replays nothing, and lists a replica as in sync as soon as it has joined.
    async fn join_older_release(
        &self,
        peer: &Peer,
        join: Join,
        enlists: bool,
    ) -> Option<Admission> {
        let (session, transport) = (join.session, self.transport.as_ref());
        // Only with the first attempt: a drop also forgets the names of tables, which are then asked for again.
        if self.role.is_clean() {
            // The lease may name a primary that has stepped down or restarted, and this node may then take over with its entries.
            if enlists && !call(transport, peer, &Hello, PEER_TIMEOUT).await.ok()?.is_holder {
                return Some(Admission::NotPrimary);
            }
            self.drop_entries(session).then_some(())?;
        }
        let admission = match enlists {
            true => call(transport, peer, &Enlist(join), PEER_TIMEOUT).await.ok()?,
            false => call(transport, peer, &join, PEER_TIMEOUT).await.ok()?,
        };
        // Fills in flight are not stored either, because this node was not sent the changes since they began.
        (admission != Admission::Granted || self.drop_entries(session)).then_some(admission)
    }

    /// Drops all entries for the new `session`. Returns `false` if that has ended.
    fn drop_entries(&self, session: u64) -> bool {
        self.role.empty_for(session, || {
            self.sessions.with_journal(|journal| *journal = Journal::default());
            self.caches.apply(&CacheChange::DropAll, Instant::now());
        })
    }

    async fn renew(&self, session: u64, primary: usize) -> Renewed {
        let Some(peer) = self.peers.get(primary) else {
            return Renewed::Ended;
        };
        let sent = Instant::now();
        let renew = Renew { session, listed: self.listed().is_some() };
        match call(self.transport.as_ref(), peer, &renew, PEER_TIMEOUT).await {
            Ok(Renewal::Granted { millis, members }) => {
                self.heard_of(members.iter().map(|member| &member.name));
                let lease = Duration::from_millis(u64::from(millis));
                self.role.granted(session, sent, lease, members);
                if lease.is_zero() { Renewed::NotYet } else { Renewed::Granted }
            }
            Ok(Renewal::Ended) => Renewed::Ended,
            Err(_) => Renewed::NoAnswer,
        }
    }

    /// Ends the session if `is_gone` returns true for its primary's name, so that no request waits for that node.
    pub(super) fn abandon_primary(&self, is_gone: impl FnOnce(&str) -> bool) {
        if let Some((session, primary)) = self.role.primary()
            && self.peers.get(primary).is_some_and(|peer| is_gone(&peer.name))
        {
            self.role.end_session(session);
        }
    }

    /// Tells the primary that nobody needs to wait for this replica any more.
    pub(super) async fn leave(&self, session: u64, primary: usize) {
        if let Some(peer) = self.peers.get(primary)
            && call(self.transport.as_ref(), peer, &Leave { session }, PEER_TIMEOUT).await.is_err()
        {
            tracing::debug!(
                primary = peer.name,
                session,
                "cannot notify the primary that this node is leaving"
            );
        }
    }
}
