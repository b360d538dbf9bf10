//! Stands for election as soon as the others may vote, when the leader has fallen silent.
//!
//! A follower keeps its leader for `election_timeout_max`. Raft waits for a longer, random time, so that two
//! followers seldom stand at once. Here they take turns instead. If that elects nobody, Raft's own timer still runs.
//!
//! If the leader's port refuses connections, its process has probably ended, and the turns begin after `election_timeout_if_refused`.
//! A firewall can refuse connections too, so that time still outlasts a lease.
//!
//! This only asks for pre-votes. A node that still hears its leader grants none.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver as _;
use tokio::time::{Instant, sleep_until};

use super::{GroupHandle, Inner};
use crate::Timing;
use crate::ids::NodeId;

/// Turns of each follower. The first fails if another follower has heard the leader a little later.
const TURNS: u32 = 2;

impl GroupHandle {
    /// Whether this node tries to be the first when the leader is gone. It does until this is called.
    pub fn set_eager(&self, is_eager: bool) {
        self.inner.is_eager.store(is_eager, Ordering::Relaxed);
    }

    pub(crate) fn watch_for_succession(&self, timing: &Timing) {
        let (group, token) = (Arc::downgrade(&self.inner), self.inner.owner.token());
        let watch = watch(group, timing.election_timeout_if_refused, timing.heartbeat_interval);
        self.inner.owner.spawn("watch for succession", async move {
            token.run_until_cancelled(watch).await;
        });
    }

    /// When this node's turn of this number begins, if it follows a leader and may succeed it.
    fn turn(&self, number: u32, step: Duration) -> Option<Instant> {
        let free = self.inner.lease.promise.keeps_leader_until(self.inner.progress.leader_heard()?);
        let metrics = self.inner.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        // There is none once this node has voted in a later term: it must not disturb that election.
        let leader = metrics.current_leader?;
        let voters = metrics.membership_config.voter_ids();
        let followers: Vec<u64> = voters.filter(|voter| *voter != leader).collect();
        let place = followers.iter().position(|voter| *voter == self.inner.node.0)?;
        let (place, count) = (u32::try_from(place).ok()?, u32::try_from(followers.len()).ok()?);
        // Another node is the first in each group, so that the leaderships spread.
        let place = (place + self.inner.group.0 % count) % count;
        Some(free + step / 8 + step * (number * count + place))
    }

    /// Notes whether the leader, which has been silent since `heard`, refuses connections. The future holds no handle to the group.
    fn check_leader(&self, heard: Instant, deadline: Instant) -> impl Future<Output = ()> + use<> {
        let leader = self.inner.raft.server_metrics().borrow_watched().current_leader.map(NodeId);
        let leader = leader.filter(|leader| *leader != self.inner.node);
        let (prober, progress) = (self.inner.prober.clone(), self.inner.progress.clone());
        async move {
            if let Some(leader) = leader
                && prober.is_refused_by(leader, deadline).await
            {
                progress.leader_refused(heard);
            }
        }
    }
}

/// Holds the group only for moments, so that it ends with its last handle.
async fn watch(group: Weak<Inner>, kept_min: Duration, step: Duration) {
    let check_after = kept_min.saturating_sub(step);
    // The last word of the leader, and how many turns this node has had since.
    let (mut heard, mut turns, mut is_checked) = (None, 0, false);
    while let Some(group) = group.upgrade().map(|inner| GroupHandle { inner }) {
        let last = group.inner.progress.leader_heard().map(|contact| contact.at);
        if std::mem::replace(&mut heard, last) != last {
            (turns, is_checked) = (0, false);
        }
        let now = Instant::now();
        if let Some(heard) = heard.filter(|_| !is_checked) {
            let due = heard + check_after;
            let check = (due <= now).then(|| group.check_leader(heard, now + step));
            drop(group);
            is_checked = check.is_some();
            match check {
                Some(check) => check.await,
                None => sleep_until(due).await,
            }
            continue;
        }
        match group.turn(turns, step).filter(|_| turns < TURNS) {
            Some(turn) if turn <= now => {
                turns += 1;
                // A process that was paused has missed its turn, and perhaps only the leader's messages.
                let is_in_time = now < turn + step;
                if is_in_time && group.inner.is_eager.load(Ordering::Relaxed) && group.is_free() {
                    // A group that has stopped elects nobody.
                    drop(group.inner.raft.trigger().elect(true).await);
                }
            }
            turn => {
                drop(group);
                sleep_until(turn.unwrap_or(now + check_after)).await;
            }
        }
    }
}
