//! This node's part in the election: it watches the lease, and becomes the primary when it may.

use std::sync::atomic::Ordering;

use tokio::time::Instant;
use tracing::{info, warn};

use super::Cluster;
use super::election::{Candidate, View, next_round};
use super::message::{CacheChange, Goodbye};
use super::replica::GIVEN_UP_AFTER;

/// Logs when this node has served no hits for a while, and when it serves them again.
struct HitsLog {
    last_served: Instant,
    warned: bool,
}

impl HitsLog {
    fn note(&mut self, serves_hits: bool) {
        if serves_hits {
            self.last_served = Instant::now();
            if std::mem::take(&mut self.warned) {
                info!("hits are served again");
            }
        } else if !self.warned && self.last_served.elapsed() > GIVEN_UP_AFTER {
            self.warned = true;
            warn!("no session with a primary: all reads bypass the cache");
        }
    }
}

impl Cluster {
    /// Takes part in the election until the owner's token is cancelled, and then leaves the cluster.
    pub(super) async fn elect(&self, mut candidate: Candidate) {
        let token = self.tasks.token();
        let mut leading = false;
        let mut hits = HitsLog { last_served: Instant::now(), warned: false };
        loop {
            hits.note(self.may_hit(Instant::now()));
            let before = self.view.lock().clone();
            let (in_sync, removals) = self.sessions.in_sync();
            let retiring = self.retiring.load(Ordering::Acquire);
            if leading && retiring && !in_sync.is_empty() && candidate.can_be_succeeded() {
                // One of the replicas takes over once all leases that this node has granted are over.
                self.resign(&mut candidate).await;
                leading = false;
                info!("this node steps down so that a replica can take over");
            }
            let stands = leading || !retiring;
            self.heard_of(&in_sync);
            let began = Instant::now();
            let view = candidate.round(&before, in_sync, stands).await;
            if view != before {
                self.heard_of(view.names());
            }
            // Only a node that already held the lease has written the list. Without a lease no replica takes over, and the
            // list does not matter.
            let written = leading && matches!(&view, View::Mine { .. });
            if written && (view != before || matches!(&view, View::Mine { until: None, .. })) {
                self.sessions.listed(removals);
            }
            if !token.is_cancelled() {
                self.take_view(view, &mut leading);
            }
            tokio::select! {
                biased;
                () = token.cancelled() => break,
                () = self.sessions.wants_listing() => {}
                () = tokio::time::sleep_until(next_round(began, leading)) => {}
            }
        }
        self.leave_cluster(candidate, leading).await;
    }

    /// Stops being the primary and gives the lease back.
    async fn resign(&self, candidate: &mut Candidate) {
        self.role.stop_hits();
        self.sessions.give_up();
        candidate.release().await;
    }

    async fn leave_cluster(&self, mut candidate: Candidate, leading: bool) {
        // Writes that still run on this node are settled by the next primary.
        let ended = self.role.stop_hits();
        self.sessions.give_up();
        if leading {
            candidate.release().await;
        }
        if let Some((session, primary)) = ended {
            self.leave(session, primary).await;
        }
        // Without the lease, the others could not know that they need not ask this node any more.
        let name = self.me.name.clone();
        self.ask_all(&Goodbye { name }).await;
    }

    /// Acts on what this node has learned of the lease.
    fn take_view(&self, view: View, leading: &mut bool) {
        let now = Instant::now();
        match &view {
            View::Mine { until, epoch, in_sync } if until.is_none_or(|until| now < until) => {
                if self.sessions.tenure(now).is_none() {
                    self.role.stop_hits();
                    // Entries may be older than writes that this node was not sent.
                    let warm = *in_sync && self.role.is_clean();
                    if !warm {
                        self.caches.apply(&CacheChange::DropAll, now);
                    }
                    info!(epoch, warm, "this node is the primary");
                }
                self.sessions.hold(*until, now);
                self.role.become_primary(*until);
                *leading = true;
            }
            _ if *leading => {
                info!("this node is not the primary any more");
                self.role.stop_hits();
                self.sessions.give_up();
                *leading = false;
            }
            _ => {}
        }
        *self.view.lock() = view;
    }
}
