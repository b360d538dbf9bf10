//! The speed of a group's links and disks, and whether its majority still answers this leader.

use std::time::Duration;

use openraft::Instant as _;
use openraft::async_runtime::watch::WatchReceiver as _;
use tokio::time::Instant;

use super::GroupHandle;
use crate::Timing;
use crate::peers::timeouts::slow_disk_time;

impl GroupHandle {
    /// Returns the round trip within which a majority of the voters answers this node.
    #[must_use]
    pub fn round_trip(&self) -> Duration {
        let members = self.inner.raft.server_metrics().borrow_watched().membership_config.clone();
        let peers = members.voter_ids().map(crate::NodeId).filter(|id| *id != self.inner.node);
        self.inner.links.round_trip_of_majority(peers)
    }

    /// Returns what the timers of elections add for the slowest disk among the voters. It is zero if all disks are ordinary.
    pub(super) fn disk_time(&self) -> Duration {
        let members = self.inner.raft.server_metrics().borrow_watched().membership_config.clone();
        let peers = members.voter_ids().map(crate::NodeId).filter(|id| *id != self.inner.node);
        let syncs = peers.map(|peer| self.inner.links.to(peer).sync_time());
        slow_disk_time(syncs.fold(self.inner.log.sync_time(), Duration::max))
    }

    /// Whether a majority has answered a message that this leader sent within `limit`.
    ///
    /// Raft awaits one heartbeat at a time, so the last acknowledged one can be two round trips old. These are added to `limit`.
    /// So is the time of a slow disk, because a follower answers only when its earlier entries are durable.
    pub(super) fn is_followed_within(&self, limit: Duration) -> bool {
        let followed = self.inner.raft.metrics().borrow_watched().last_quorum_acked;
        let age = followed.map(|at| at.elapsed());
        age.is_some_and(|age| {
            age <= limit || age <= limit + self.round_trip() * 2 + self.disk_time()
        })
    }

    /// Updates [`crate::check_quorum::CheckQuorum`]. The heartbeat timer calls this.
    pub(crate) fn check_quorum(&self, timing: &Timing) {
        // Until a new leader has applied its first entry, it refuses proposals anyway, and must not fall silent.
        let is_lost = self.leading_term().is_some_and(|term| {
            let has_begun = self.inner.raft.metrics().borrow_watched().last_quorum_acked.is_some();
            let is_new = !has_begun
                && self.inner.progress.position().is_none_or(|applied| applied.term < term)
                && self.inner.progress.voted_at().elapsed()
                    < self.inner.silence_max + self.disk_time();
            !is_new
                && !self.is_only_voter()
                && !self.is_followed_within(timing.election_timeout_if_refused)
        });
        self.inner.check_quorum.note(is_lost);
    }

    /// Records that this node, if it leads, was current when its majority last followed it.
    /// The heartbeat timer calls this, so that a handover does not leave the old leader behind.
    pub(crate) fn note_lead(&self) {
        if self.leadership().is_none() {
            return;
        }
        let followed = self.inner.raft.metrics().borrow_watched().last_quorum_acked;
        if let Some(at) = followed.and_then(|at| Instant::now().checked_sub(at.elapsed())) {
            self.inner.progress.lag.note_led(at);
        }
    }

    /// Whether the group has no voter but this node.
    pub(super) fn is_only_voter(&self) -> bool {
        let metrics = self.inner.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let mut voters = metrics.membership_config.get_joint_config().iter().flatten();
        voters.all(|voter| *voter == self.inner.node.0)
    }
}
