//! The exchange of profiles between nodes, and what it decides: whether this node may become the primary (ADR 0095).
//!
//! A node raises its claim before it asks its peers, and each call carries the caller's profile, too. So of two nodes that can
//! reach each other, at least one learns of the other's claim before it leads.

use std::time::Duration;

use futures::future::join_all;
use tokio::time::{Instant, timeout};
use tracing::{info, warn};

use super::election::{Attempt, LEASES_OVER, View};
use super::journal::Journal;
use super::message::{CacheChange, Claim, Hello, Profile};
use super::peer::Peer;
use super::transport::{PeerError, call};
use super::{Cluster, PEER_TIMEOUT};

/// How often a node asks all peers again. Only that finds a rival that has started behind a partition.
const SURVEY_EVERY: Duration = Duration::from_secs(30);
/// How long a cold node leaves the takeover to a warm one. That one may be unable to reach the lease, and writes wait meanwhile.
const YIELD_FOR: Duration = Duration::from_secs(5);

/// Where this node stands in becoming the primary.
#[derive(Default)]
pub(super) struct Stance {
    /// Whether it has begun to ask its peers, and has not given up.
    is_contending: bool,
    /// When this node last followed a rival. It is cleared when the node is back under its own election.
    rival_led_at: Option<Instant>,
    /// The version of the lease that this node has left to a warm peer, and since when.
    yielded: Option<(String, Instant)>,
}

/// Withdraws this node's claim when it is dropped.
pub(super) struct Contention<'c>(&'c Cluster);

impl Drop for Contention<'_> {
    fn drop(&mut self) {
        self.0.stance.lock().is_contending = false;
    }
}

impl Cluster {
    /// Describes each peer whose settings differ from this node's.
    pub fn differences(&self) -> Vec<String> {
        self.acquaintances.lock().differences()
    }

    /// Exchanges profiles with all peers at the start, after a takeover, and regularly. It never returns.
    pub(super) async fn compare_with_peers(&self) {
        loop {
            self.survey(self.peers.iter()).await;
            drop(timeout(SURVEY_EVERY, self.wants_survey.notified()).await);
        }
    }

    /// Decides whether this node may become the primary now, by `attempt` or as the fixed one. Its claim lasts as long as the result.
    pub(super) async fn may_lead(&self, attempt: Option<&Attempt>) -> Option<Contention<'_>> {
        self.stance.lock().is_contending = true;
        let contention = Contention(self);
        let is_warm = attempt.is_some_and(|attempt| attempt.is_in_sync) && self.is_warm();
        // A warm replica has had a claim all along, and every node that has started since has introduced itself.
        if is_warm && self.claims_as_replica() {
            return Some(contention);
        }
        // The last holder is probably dead, and a call to it would delay the takeover.
        let holder = attempt.and_then(|_| self.view.lock().names().next().cloned());
        let rival = self.acquaintances.lock().rival().map(|(name, _)| name);
        let is_asked = |peer: &&Peer| {
            holder.as_ref() != Some(&peer.name) || rival.as_ref() == Some(&peer.name)
        };
        let warm_peers = self.survey(self.peers.iter().filter(is_asked)).await;
        let yields = attempt.is_some_and(|attempt| !is_warm && self.yields(attempt, &warm_peers));
        // The replicas of a rival may still have leases.
        let is_early = self.stance.lock().rival_led_at.is_some_and(|at| at.elapsed() < LEASES_OVER);
        let has_rival = self.acquaintances.lock().rival().is_some();
        (!yields && !is_early && !has_rival).then_some(contention)
    }

    /// Follows a rival that is the primary, so that all nodes serve hits while their flags change. Returns whether there is one.
    pub(super) async fn follows_rival(&self) -> bool {
        let Some(name) = self.leading_rival() else { return false };
        let has_session = self.role.primary().and_then(|(_, primary)| self.peers.get(primary));
        if has_session.is_none_or(|primary| primary.name != name) {
            self.survey(self.peers.iter().filter(|peer| peer.name == name)).await;
        }
        self.stance.lock().rival_led_at = Some(Instant::now());
        let rival = self.leading_rival();
        self.set_view(rival.clone().map_or(View::Unknown, View::without_lease));
        rival.is_some()
    }

    /// Notes that this node has joined a primary, or is one. Returns whether it had followed a rival until now. Its entries
    /// then follow that rival's writes, whatever its own lease says about them.
    pub(super) fn leave_rival(&self) -> bool {
        self.leading_rival().is_none() && self.stance.lock().rival_led_at.take().is_some()
    }

    pub(super) fn answer_profile(&self, profile: Profile) -> Profile {
        // Taken first: the caller must learn that this node was a primary, too.
        let own = self.profile();
        if self.is_peer(&profile.name) {
            self.note_profile(&profile);
        }
        own
    }

    /// Exchanges profiles with `peers`. Returns the names of those that are warm.
    async fn survey<'p>(&self, peers: impl Iterator<Item = &'p Peer>) -> Vec<String> {
        let asked: Vec<_> = peers.map(|peer| self.ask_for_profile(peer)).collect();
        join_all(asked).await.into_iter().flatten().collect()
    }

    /// Returns the peer's name if it is warm.
    async fn ask_for_profile(&self, peer: &Peer) -> Option<String> {
        let (name, transport) = (&peer.name, self.transport.as_ref());
        let is_warm = match call(transport, peer, &self.profile(), PEER_TIMEOUT).await {
            Ok(profile) => {
                let profile = Profile { name: name.clone(), ..profile };
                self.note_profile(&profile);
                profile.is_warm
            }
            Err(PeerError::Unsupported) => {
                let greeting = call(transport, peer, &Hello, PEER_TIMEOUT).await.ok()?;
                let difference = self.acquaintances.lock().greeted(name, greeting);
                self.note_peer(name, difference, true);
                // It cannot say. If the lease lists it as in sync, it is more likely warm than this node.
                !greeting.is_stopping
            }
            // One lost message must not cost a warm node the takeover.
            Err(error @ (PeerError::Silent | PeerError::Absent)) if self.may_run(name) => {
                error == PeerError::Silent
            }
            Err(PeerError::Silent | PeerError::Absent | PeerError::Refused) => {
                self.acquaintances.lock().forget(name);
                false
            }
        };
        is_warm.then(|| name.clone())
    }

    fn note_profile(&self, profile: &Profile) {
        let difference = self.acquaintances.lock().introduced(profile);
        self.note_peer(&profile.name, difference, profile.name < self.me.name);
    }

    /// Logs a new difference. If both nodes are primaries, each has missed the other's writes, and one of them `gives_way`.
    fn note_peer(&self, name: &str, difference: Option<String>, gives_way: bool) {
        if let Some(difference) = difference {
            warn!(difference, "the nodes of this cluster have different settings");
        }
        if self.leading_rival().is_none_or(|rival| rival != name) {
            return;
        }
        self.heard_of([&name.to_owned()]);
        if self.is_holder() {
            warn!(peer = name, gives_way, "two nodes are the primary: this one drops its entries");
            self.caches.apply(&CacheChange::DropAll, Instant::now());
            if gives_way {
                self.step_down();
                self.candidate.lock().lapsed();
                self.sessions.with_journal(|journal| *journal = Journal::default());
            }
        }
    }

    fn leading_rival(&self) -> Option<String> {
        let (name, claim) = self.acquaintances.lock().rival()?;
        (claim == Claim::Primary).then_some(name)
    }

    /// Whether to leave this lease to one of `warm_peers`.
    fn yields(&self, attempt: &Attempt, warm_peers: &[String]) -> bool {
        let Some(peer) =
            attempt.record.roster.in_sync.iter().find(|name| warm_peers.contains(name))
        else {
            return false;
        };
        let mut stance = self.stance.lock();
        stance.yielded.take_if(|(version, _)| *version != attempt.version);
        let (_, since) = stance.yielded.get_or_insert_with(|| {
            info!(peer, "this node lacks entries, and lets a warm one take over");
            (attempt.version.clone(), Instant::now())
        });
        since.elapsed() < YIELD_FOR
    }

    /// Whether the lease lists this node as in sync, and it knows no rival.
    fn claims_as_replica(&self) -> bool {
        let is_listed = self.view.lock().names().any(|name| *name == self.me.name);
        let is_listed = is_listed && self.stance.lock().rival_led_at.is_none();
        is_listed && self.is_warm() && self.acquaintances.lock().rival().is_none()
    }

    fn profile(&self) -> Profile {
        let is_contending = self.stance.lock().is_contending;
        let claim = match self.is_holder() {
            true => Claim::Primary,
            false if is_contending || self.claims_as_replica() => Claim::Candidate,
            false => Claim::None,
        };
        let settings = self.acquaintances.lock().own().clone();
        let is_warm = self.is_warm() && self.listed().is_some();
        Profile { name: self.me.name.clone(), settings, claim, is_warm }
    }
}
