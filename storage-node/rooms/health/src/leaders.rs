//! Hands leaderships away before a node restarts, and back to the preferred leaders for an even
//! spread.
//!
//! Each group has a preferred leader, its first voter in the catalog. The preferred node *asks* for the leadership, when it
//! has run for a while and follows closely. A node that drains, is behind or is unfit (`fitness.rs`) does not ask.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use stator_catalog::message::{DataAnswer, DataRequest};
use stator_group::replica::Replica;
use stator_kit::task::boxed;
use stator_replication::{GroupId, NodeId, VoterStatus};
use tokio::time::{Instant, sleep};

use super::Health;

/// A node asks for a leadership only after it has known another leader for this long, so that elections and restarts are over.
const SETTLED_AFTER: Duration = Duration::from_secs(5);
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// A follower that lags by at most this many entries takes over without a noticeable pause.
pub(crate) const LAG_ENTRIES_MAX: u64 = 64;
/// How long handing over a leadership may take.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(5);
/// A drained node asks for no leadership for this long, because it is about to restart.
const DRAINED_FOR: Duration = Duration::from_secs(120);
/// How long a drained node hands over leaderships that it still wins. Without a limit, a fully
/// drained cluster would pass them around forever.
const HANDED_ON_FOR: Duration = Duration::from_secs(30);

/// Pause before a leadership is offered again to a node with a better clock. Each attempt stops the group's writes for a
/// moment.
const YIELD_AGAIN_AFTER: Duration = Duration::from_secs(30);

fn is_close(voter: &VoterStatus) -> bool {
    voter.lag_entries.is_some_and(|lag| lag <= LAG_ENTRIES_MAX)
}

impl Health {
    /// Asks for the leaderships that this node is preferred for, until it stops.
    pub(crate) async fn spread_leaders(&self) {
        let token = self.cluster.tasks.token();
        let mut led_elsewhere_since = BTreeMap::<GroupId, Instant>::new();
        let mut yielded_at = BTreeMap::<GroupId, Instant>::new();
        loop {
            tokio::select! {
                biased;
                () = token.cancelled() => return,
                () = self.cluster.tick(LOOK_EVERY) => {}
            }
            self.go_on_draining().await;
            if !self.cluster.clocks.may_lead() {
                self.yield_to_better_clocks(&mut yielded_at).await;
            }
            let state = self.cluster.catalog.current();
            for (id, local) in &*self.cluster.groups.all() {
                let preferred = state.groups.get(id).and_then(|row| row.voters.first());
                let leader = local.replica.leader();
                let elsewhere = leader.filter(|leader| {
                    *leader != self.cluster.node_id() && preferred == Some(&self.cluster.node_id())
                });
                // A replica that installs a snapshot has the whole log, but would serve nothing until it is done.
                let may_lead = local.replica.is_readable()
                    && !self.is_draining()
                    && self.cluster.clocks.may_lead()
                    && self.trouble().is_none();
                let Some(leader) = elsewhere.filter(|_| may_lead) else {
                    led_elsewhere_since.remove(id);
                    continue;
                };
                let since = led_elsewhere_since.entry(*id).or_insert_with(Instant::now);
                if since.elapsed() < SETTLED_AFTER {
                    continue;
                }
                led_elsewhere_since.remove(id);
                let ask = DataRequest::YieldLeader { group: *id, to: self.cluster.node_id() };
                let deadline = Instant::now() + HANDOVER_TIMEOUT;
                if let Err(refusal) = self.cluster.call(leader, &ask, deadline).await {
                    tracing::debug!(?refusal, group = id.0, "leadership handover failed");
                }
            }
        }
    }

    /// Hands leaderships to nodes with better clocks. A group stays here if its other voters are away or lack entries: this
    /// node then uses the time that the others have reported.
    async fn yield_to_better_clocks(&self, yielded_at: &mut BTreeMap<GroupId, Instant>) {
        let fits =
            |voter: &VoterStatus| is_close(voter) && self.cluster.clocks.is_better(voter.node);
        for (id, local) in &*self.cluster.groups.all() {
            let is_led = local.replica.leader() == Some(self.cluster.node_id());
            let has_tried = yielded_at.get(id).is_some_and(|at| at.elapsed() < YIELD_AGAIN_AFTER);
            if !is_led || has_tried {
                continue;
            }
            if local.replica.status().voters.iter().any(fits) {
                yielded_at.insert(*id, Instant::now());
                let is_gone = self.hand_over(&local.replica, fits).await;
                tracing::info!(
                    group = id.0,
                    is_gone,
                    "handing leadership to a node whose clock is right"
                );
            }
        }
    }

    /// Hands each leadership to a fit, caught-up voter, if there is one. Returns whether it
    /// attempted any handover.
    pub(super) async fn yield_to_fit_nodes(&self) -> bool {
        let fits = |voter: &VoterStatus| is_close(voter) && self.is_fit(voter.node);
        let groups = self.cluster.groups.all();
        let led = groups.values().map(|local| &local.replica);
        let led = led.filter(|group| group.leads() && group.status().voters.iter().any(fits));
        let handovers: Vec<_> = led.map(|group| self.hand_over(group, fits)).collect();
        !futures::future::join_all(handovers).await.is_empty()
    }

    /// Hands the leadership of `group` to `to`, if that node has caught up.
    #[boxed]
    pub async fn yield_leader(&self, group: GroupId, to: NodeId) {
        let Some(local) = self.cluster.groups.get(group) else {
            return;
        };
        let voters = local.replica.status().voters;
        let close = voters.iter().any(|voter| voter.node == to && is_close(voter));
        if close && local.replica.leads() {
            tracing::info!(group = group.0, to = to.0, "handing leadership to the preferred node");
            if let Err(problem) = local.replica.transfer_leader(to).await {
                tracing::debug!(%problem, group = group.0, "leadership handover failed");
            }
        }
    }

    /// Hands every leadership of this node to the voter that follows most closely, and takes none back for two minutes. Returns
    /// how many were handed over.
    #[boxed]
    pub async fn drain_leaders(&self) -> u32 {
        self.draining.store(true, Ordering::Relaxed);
        *self.drained_at.lock() = Some(Instant::now());
        self.hand_over_all().await
    }

    /// Hands away leaderships that a drained node has won since, and ends a drain without a restart. A drained node still takes
    /// part in elections, because the others may fail to elect one of themselves.
    async fn go_on_draining(&self) {
        let drained_for = self.drained_at.lock().map(|at| at.elapsed());
        match drained_for {
            Some(time) if time > DRAINED_FOR => {
                *self.drained_at.lock() = None;
                self.draining.store(false, Ordering::Relaxed);
            }
            // Until then `drain_leaders` itself is at work.
            Some(time) if time > HANDOVER_TIMEOUT && time < HANDED_ON_FOR => {
                self.hand_over_all().await;
            }
            _ => {}
        }
    }

    async fn hand_over_all(&self) -> u32 {
        let groups = self.cluster.groups.all();
        let handovers = groups.values().map(|local| self.hand_over(&local.replica, |_| true));
        let gone = futures::future::join_all(handovers).await;
        u32::try_from(gone.into_iter().filter(|gone| *gone).count()).unwrap_or(u32::MAX)
    }

    /// Hands a group to one of its voters that `fits`. Returns whether this node led it and another one does now.
    async fn hand_over(&self, group: &Replica, fits: impl Fn(&VoterStatus) -> bool) -> bool {
        let deadline = Instant::now() + HANDOVER_TIMEOUT;
        if group.leader() != Some(self.cluster.node_id()) {
            return false;
        }
        // Wait for another leader: the target can lose its election, and leadership may return
        // here.
        let is_gone = || group.leader().is_some_and(|leader| leader != self.cluster.node_id());
        let mut tried = 0;
        while !is_gone() && Instant::now() < deadline {
            let status = group.status();
            let mut others: Vec<_> = status
                .voters
                .iter()
                .filter(|voter| voter.node != self.cluster.node_id() && fits(voter))
                .collect();
            others.sort_by_key(|voter| {
                let is_good = is_close(voter) && self.is_fit(voter.node);
                (!is_good, voter.lag_entries.unwrap_or(u64::MAX))
            });
            let Some(next) = others.get(tried % others.len().max(1)) else {
                return false;
            };
            tried += 1;
            if let Err(problem) = group.transfer_leader(next.node).await {
                tracing::debug!(%problem, group = group.id().0, "leadership handover failed");
            }
            let asked = Instant::now();
            while !is_gone()
                && asked.elapsed() < self.cluster.time_for(next.node, HANDOVER_TIMEOUT / 4)
            {
                sleep(Duration::from_millis(5)).await;
            }
        }
        is_gone()
    }

    /// Drains any node of the cluster. Returns how many leaderships were handed over, or `None` if the node did not answer.
    #[boxed]
    pub async fn drain_leaders_of(&self, node: NodeId) -> Option<u32> {
        if node == self.cluster.node_id() {
            return Some(self.drain_leaders().await);
        }
        let deadline = Instant::now() + HANDOVER_TIMEOUT * 2;
        match self.cluster.call(node, &DataRequest::DrainLeaders, deadline).await {
            Ok(DataAnswer::Drained { moved_leaders }) => Some(moved_leaders),
            _ => None,
        }
    }

    /// Whether this node hands its leaderships away, because it is about to restart.
    pub fn is_draining(&self) -> bool {
        self.draining.load(Ordering::Relaxed)
    }
}
