//! The election's calls between nodes: requests for promises, and the search for a deleted lease's holder.

use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::Cluster;
use super::election::{ROUND, View, Voucher};
use super::message::{Greeting, Hello, Vouch};
use super::peer::Peer;
use super::transport::{PeerError, call};

/// The timeout of a request for a promise. It limits the requests in flight to four for each replica.
const VOUCH_TIMEOUT: Duration = Duration::from_secs(1);

impl Cluster {
    /// Requests promises from the replicas whenever this node holds the lease. It never returns.
    ///
    /// A request does not wait for the previous one, so a single lost message does not interrupt cache hits.
    pub(super) async fn gather_promises(&self) {
        let mut questions = FuturesUnordered::new();
        let mut rounds = interval(ROUND);
        rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                biased;
                Some(()) = questions.next() => {}
                now = rounds.tick() => {
                    let peers = self.peers.iter();
                    let asked = peers.filter(|peer| self.sessions.wants_promise(&peer.name, now));
                    questions.extend(asked.map(|peer| self.ask_to_vouch(peer)));
                }
            }
        }
    }

    /// Whether every peer says that it does not hold the lease, or does not exist.
    pub(super) async fn no_peer_holds(&self) -> bool {
        let answers = self.ask_all(&Hello).await;
        // Remember the peers that answered: one may become the next holder, and its name may not resolve by then.
        let answered = self.peers.iter().zip(&answers).filter(|(_, answer)| answer.is_ok());
        self.heard_of(answered.map(|(peer, _)| &peer.name));
        self.peers.iter().zip(answers).all(|(peer, answer)| match answer {
            Ok(greeting) => !greeting.may_hold,
            Err(PeerError::Absent) => !self.may_run(&peer.name),
            Err(PeerError::Refused | PeerError::Silent | PeerError::Unsupported) => false,
        })
    }

    /// Returns a promise's token, but only to the holder that this replica knows. Otherwise a deposed holder could block a takeover.
    pub(super) fn answer_vouch(&self, vouch: &Vouch) -> Option<u64> {
        let is_known =
            matches!(&*self.view.lock(), View::Other { holder, .. } if *holder == vouch.holder);
        is_known.then(|| self.candidate.lock().vouch(Instant::now()))
    }

    pub(super) fn answer_hello(&self) -> Greeting {
        // A fixed primary writes no lease, but a node with one must not take a blank lease beside it.
        let may_hold = self.candidate.lock().may_hold() || self.is_holder();
        Greeting {
            is_stopping: self.tasks.token().is_cancelled(),
            is_holder: self.is_holder(),
            may_hold,
        }
    }

    /// Whether a node of that name may belong to the cluster.
    pub(super) fn is_peer(&self, name: &str) -> bool {
        self.peers.iter().any(|peer| peer.name == name)
    }

    async fn ask_to_vouch(&self, peer: &Peer) {
        let (vouch, asked) = (Vouch { holder: self.me.name.clone() }, Instant::now());
        if let Ok(Some(token)) = call(self.transport.as_ref(), peer, &vouch, VOUCH_TIMEOUT).await {
            let voucher = Voucher { name: peer.name.clone(), token };
            self.sessions.with_mandate(|mandate| mandate.vouched(voucher, asked));
        }
    }
}
