//! Decides when this node stands for election. Raft's own timer is off, because it cannot adapt to round-trip times (ADR 0049).
//!
//! A follower waits `election_timeout_max` for a silent leader. Then the followers take turns, so that two seldom stand at once.
//! If that elects nobody, or if there was no leader, each voter retries after a random delay. A vote has to be synced, so that delay
//! grows after a vote among slow disks, and with each election that fails.
//!
//! If the leader's port refuses connections, its process has probably ended, and the turns begin after `election_timeout_if_refused`.
//! A firewall can refuse connections too, so that time still outlasts a lease.
//!
//! This only asks for pre-votes. A node that still hears its leader grants none.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::errors::Fatal;
use openraft::raft::TransferLeaderRequest;
use rand::Rng as _;
use tokio::time::{Instant, sleep, sleep_until};

use super::back_off::BackOff;
use super::{GroupHandle, Inner, last_in};
use crate::Timing;
use crate::ids::NodeId;
use crate::planted::{self, Bug};
use crate::raft::Types;
use crate::runtime::ThreadRandom;

/// Turns of each follower. The first fails if another follower has heard the leader a little later.
const TURNS: u32 = 2;
/// No node has this id.
const NOBODY: u64 = 0;

impl GroupHandle {
    /// Whether this node tries to be the first when the leader is gone. It does until this is called.
    pub fn set_eager(&self, is_eager: bool) {
        self.inner.is_eager.store(is_eager, Ordering::Relaxed);
    }

    pub(crate) fn watch_for_succession(&self, timing: &Timing) {
        let (group, token) = (Arc::downgrade(&self.inner), self.inner.owner.token());
        let turns = take_turns(
            group.clone(),
            timing.election_timeout_if_refused,
            timing.heartbeat_interval,
        );
        let watch = futures::future::join(turns, retry(group, timing.clone()));
        self.inner.owner.spawn("watch for succession", async move {
            token.run_until_cancelled(watch).await;
        });
    }

    /// Starts a pre-vote, unless this node leads or is still bound by its promise to a leader.
    pub(super) async fn stand(&self) -> Result<(), Fatal<Types>> {
        let Inner { raft, lease, progress, log, .. } = &*self.inner;
        // Raft logs an error for each message that it gets after it has stopped.
        raft.metrics().borrow_watched().running_state.clone()?;
        let keeps_leader = || lease.promise.keeps_leader(progress.leader_heard(), Instant::now());
        if keeps_leader() || self.leading_term().is_some() {
            return Ok(());
        }
        let durable = log.vote();
        // Raft's own leader lease is much longer than this node's promise. A handover to `NOBODY` ends it, with no other effect.
        let vote = raft.server_metrics().borrow_watched().vote;
        drop(raft.handle_transfer_leader(TransferLeaderRequest::new(vote, NOBODY, None)).await?);
        // Raft answers only after it has synced a vote that was under way. That election must get its time.
        raft.with_raft_state(|_| ()).await?;
        let has_voted = log.vote() != durable;
        // Check again: Raft may have accepted a leader's message before the handover. A later message renews Raft's own lease.
        if has_voted || keeps_leader() {
            return Ok(());
        }
        raft.trigger().elect(true).await
    }

    /// Returns when this node next retries the election, if nothing happens until then. `wait` is its random delay.
    fn retry_at(&self, tried_at: Option<Instant>, wait: Duration, timing: &Timing) -> Instant {
        let progress = &self.inner.progress;
        let kept =
            progress.leader_heard().map(|heard| heard.at + timing.election_timeout_if_refused);
        let since =
            progress.voted_at().max(kept.max(tried_at).unwrap_or_else(|| progress.voted_at()));
        if tried_at.is_none() && kept.is_none() && self.is_voter() && self.is_only_voter() {
            return since;
        }
        // A pre-vote, a vote and the first heartbeat have to pass before the next attempt.
        let round_trips = self.round_trip() * 3;
        // Only a vote waits for disks. So a slow one does not delay the first election after a leader's failure.
        let synced = progress.voted_at() + wait + self.disk_time();
        ((since + wait).max(synced) + round_trips).max(self.inner.lease.promise.stands_from())
    }

    /// Returns the factor by which failed elections lengthen the delay before the next one.
    fn delay_factor(&self, back_off: &mut BackOff) -> u32 {
        let term = self.inner.log.vote().map_or(0, |vote| vote.term);
        let factor = back_off.factor(term, last_in(&self.inner.log).map_or(0, |last| last.term));
        if planted::has(Bug::FixedElectionTimers) { 1 } else { factor }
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
        drop(metrics);
        // On a slow network, each candidate's election must end before the next candidate's turn.
        Some(free + step / 8 + (step + self.round_trip() * 2) * (number * count + place))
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

/// Retries the election after random delays while there is no leader. It holds a strong reference to the group only briefly.
async fn retry(group: Weak<Inner>, timing: Timing) {
    let spread = timing.election_timeout_if_refused.saturating_sub(timing.election_timeout_min);
    let draw = || timing.election_timeout_min + spread * (ThreadRandom.next_u32() % 256) / 256;
    let (mut tried_at, mut wait, mut back_off) = (None, draw(), BackOff::default());
    while let Some(group) = group.upgrade().map(|inner| GroupHandle { inner }) {
        let delay = wait * group.delay_factor(&mut back_off);
        let (due, now) = (group.retry_at(tried_at, delay, &timing), Instant::now());
        if due > now {
            drop(group);
            // Wake up early to recompute, because the round trips may get shorter.
            sleep((due - now).min(timing.election_timeout_max)).await;
            continue;
        }
        (tried_at, wait) = (Some(now), draw());
        if group.is_free() {
            // A group that has stopped elects nobody.
            drop(group.stand().await);
        }
    }
}

/// Holds the group only for moments, so that it ends with its last handle.
async fn take_turns(group: Weak<Inner>, kept_min: Duration, step: Duration) {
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
                    drop(group.stand().await);
                }
            }
            turn => {
                drop(group);
                sleep_until(turn.unwrap_or(now + check_after)).await;
            }
        }
    }
}
