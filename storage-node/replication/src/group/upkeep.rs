//! What `upkeep.rs` asks of a group: how far its members are, and to purge its log.

use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::{Instant as _, ServerState};
use stator_kit::task::boxed;
use tokio::time::Instant;

use super::{GroupHandle, last_in};
use crate::gate::LogEnd;
use crate::ids::NodeId;
use crate::snapshot::outbox::Outbox;

/// Another member of a group, as its leader sees it.
pub(crate) struct Member {
    pub(crate) node: NodeId,
    /// The time since its last answer; `None` if it never answered.
    pub(crate) silent: Option<Duration>,
    /// The last index that is known to be in its log.
    pub(crate) matched: Option<u64>,
    /// The last index of the snapshot that is on its way to the member.
    pub(crate) receives: Option<u64>,
}

impl GroupHandle {
    /// The term in which this node leads the group, if it does.
    pub(crate) fn leading_term(&self) -> Option<u64> {
        let metrics = self.inner.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        (metrics.state == ServerState::Leader).then_some(metrics.vote.leader_id.term)
    }

    /// Whether what was purged, applied and committed of the log follow each other. Anything else is a bug, here or in Raft.
    pub(crate) fn has_places_in_order(&self) -> bool {
        let metrics = self.inner.raft.metrics();
        let metrics = metrics.borrow_watched();
        let committed = metrics.local_committed.as_ref().map(|last| last.index);
        let behind = [&metrics.purged, &metrics.snapshot, &metrics.last_applied];
        let mut behind = behind.into_iter().map(|place| place.as_ref().map(|last| last.index));
        behind.all(|place| place <= committed) && committed <= metrics.last_log_index
    }

    /// The other members, as their leader sees them.
    pub(crate) fn members(&self) -> Vec<Member> {
        let metrics = self.inner.raft.metrics();
        let metrics = metrics.borrow_watched();
        let heard = metrics.heartbeat.as_ref();
        let matched = metrics.replication.as_ref();
        let members = metrics.membership_config.nodes().map(|(node, _)| *node);
        let others = members.filter(|node| *node != self.inner.node.0);
        let member = |node| Member {
            silent: heard.and_then(|heard| heard.get(&node)?.map(|heard| heard.elapsed())),
            matched: matched.and_then(|matched| Some(matched.get(&node)?.as_ref()?.index)),
            receives: self.inner.outbox.last_index(NodeId(node)),
            node: NodeId(node),
        };
        others.map(member).collect()
    }

    pub(crate) fn outbox(&self) -> &Outbox {
        &self.inner.outbox
    }

    /// This node may stand for election, unless
    /// - it has promised its vote to somebody else,
    /// - it lacks entries that a leader must have, or
    /// - it fills its engine from a snapshot: it would lead long before it could serve. It votes all the same.
    pub(super) fn is_free(&self) -> bool {
        let is_bound = Instant::now() < self.inner.lease.promise.stands_from();
        !is_bound && self.has_all_entries() && !self.inner.progress.is_installing()
    }

    /// Whether the log reaches those of earlier replicas on this node, and the state that was chosen after a rollback.
    pub(super) fn has_all_entries(&self) -> bool {
        let inner = &self.inner;
        inner.log.may_stand() && inner.gate.allows_candidate(inner.group, last_in(&inner.log))
    }

    /// Makes this replica refuse new entries, so that it takes no more disk space. It still answers heartbeats, and votes.
    pub fn set_paused(&self, is_paused: bool) {
        self.inner.progress.set_paused(is_paused);
    }

    /// Returns what [`Self::set_paused`] has last said.
    #[must_use]
    pub fn is_paused(&self) -> bool {
        self.inner.progress.is_paused()
    }

    /// Whether a snapshot is replacing the replica's data.
    #[must_use]
    pub fn is_installing(&self) -> bool {
        self.inner.progress.is_installing()
    }

    /// `None` while the replica is empty.
    #[must_use]
    pub fn log_end(&self) -> Option<LogEnd> {
        let last = last_in(&self.inner.log)?;
        let servers = self.inner.raft.server_metrics();
        let voters = servers.borrow_watched().membership_config.voter_ids().collect();
        let term = self.inner.log.vote().map_or(0, |vote| vote.term);
        Some(LogEnd { term, last: (last.term, last.log_index), voters })
    }

    /// Waits until everything in the log is durable.
    ///
    /// # Errors
    /// A log that has failed.
    #[boxed]
    pub async fn sync_log(&self) -> std::io::Result<()> {
        self.inner.log.sync().await
    }

    /// Records in the log how far this replica has applied it.
    pub(crate) async fn note_committed(&self) {
        if let Some(applied) = self.inner.progress.position() {
            // A failed log stops the node by itself.
            drop(self.inner.log.note_committed(applied).await);
        }
    }

    /// Asks Raft to purge the log up to `upto`, which the engine has persisted. Raft takes a while, and the caller may have
    /// to ask again. When `is_forced`, members that lack some of these entries get a snapshot.
    pub(crate) async fn purge_log(&self, upto: u64, persisted: Option<u64>, is_forced: bool) {
        assert_persisted(upto, persisted);
        let known = {
            let metrics = self.inner.raft.metrics();
            let metrics = metrics.borrow_watched();
            metrics.snapshot.as_ref().map(|last| last.index)
        };
        let trigger = self.inner.raft.trigger();
        // A group that has stopped has nothing to purge.
        if known < Some(upto) {
            // Raft purges what a snapshot covers, so it has to learn first how far the engine has persisted.
            drop(trigger.snapshot().await);
            return;
        }
        drop(trigger.purge_log(upto).await);
        if is_forced {
            self.inner.outbox.cut_off(upto);
        }
    }
}

fn assert_persisted(upto: u64, persisted: Option<u64>) {
    // The caller caps `upto` by this same reading of the checkpoint. A second reading could be that of a new, empty replica.
    assert!(
        Some(upto) <= persisted,
        "the log must not be cut beyond the engine's sync: {upto}, {persisted:?}"
    );
}

#[cfg(test)]
mod tests {
    use super::assert_persisted;

    #[test]
    #[should_panic(expected = "the log must not be cut beyond the engine's sync: 6")]
    fn a_cut_beyond_the_engines_sync_panics() {
        assert_persisted(5, Some(5));
        assert_persisted(6, Some(5));
    }
}
