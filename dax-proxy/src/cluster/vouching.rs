//! The election's calls between nodes: requests for promises, probes of a peer's release, and the search for a deleted lease's holder.

use std::time::Duration;

use futures::StreamExt as _;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};
use tracing::info;

use super::election::{Probe, ROUND, View, Voucher};
use super::message::{Greeting, Hello, Vouch};
use super::peer::Peer;
use super::transport::{PeerError, call};
use super::{Cluster, PEER_TIMEOUT};

/// The timeout of a request for a promise. It limits the requests in flight to four for each replica.
const VOUCH_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause between two probes of a doubted peer.
const PROBE_PAUSE: Duration = Duration::from_millis(500);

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

    /// Keeps probing the peers that may run release 0.3. Replicas probe too, because each may become the primary.
    pub(super) async fn probe_doubted(&self) {
        let mut before = Default::default();
        loop {
            let doubted = self.sessions.with_mandate(|mandate| mandate.doubted());
            if doubted != before && self.is_holder() {
                match doubted.is_empty() {
                    true => info!("no peer can run release 0.3: hits outlast a slow API server"),
                    false => {
                        info!(?doubted, "peers may run release 0.3: hits need a fast API server")
                    }
                }
                before = doubted.clone();
            }
            let peers = self.peers.iter().filter(|peer| doubted.contains(&peer.name));
            join_all(peers.map(|peer| self.probe(peer))).await;
            sleep(PROBE_PAUSE).await;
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
            Err(PeerError::Refused | PeerError::Silent) => false,
        })
    }

    /// Returns a promise's token, but only to the holder that this replica knows. Otherwise a deposed holder could block a takeover.
    pub(super) fn answer_vouch(&self, vouch: &Vouch) -> Option<u64> {
        let is_known =
            matches!(&*self.view.lock(), View::Other { holder, .. } if *holder == vouch.holder);
        is_known.then(|| self.candidate.lock().vouch(Instant::now()))
    }

    pub(super) fn answer_hello(&self) -> Greeting {
        let may_hold = self.candidate.lock().may_hold();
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

    async fn probe(&self, peer: &Peer) {
        let asked = Instant::now();
        let probe = match call(self.transport.as_ref(), peer, &Hello, PEER_TIMEOUT).await {
            Ok(Greeting { is_stopping: false, .. }) => Probe::Current,
            // A replica in sync may be running, even if DNS does not resolve its name.
            Err(PeerError::Absent) if !self.sessions.in_sync().0.contains(&peer.name) => {
                Probe::Absent
            }
            Ok(_) | Err(_) => Probe::Unclear,
        };
        let now = Instant::now();
        self.sessions.with_mandate(|mandate| mandate.probed(&peer.name, probe, asked, now));
    }
}
