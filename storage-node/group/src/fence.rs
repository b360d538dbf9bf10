//! Stopping the writes of partitions for a moment, while they are handed to their successors.

use std::collections::BTreeSet;

use parking_lot::RwLock;
use stator_catalog::message::Refusal;
use stator_catalog::rows::PartitionRow;
use stator_replication::PartitionId;

use super::leader::Leader;

/// The partitions of a led group in which no write may begin. Transactions that have locks there are still carried out.
#[derive(Debug, Default)]
pub(super) struct Fenced(RwLock<BTreeSet<PartitionId>>);

/// Keeps writes out of some partitions. Hand it to the log with the entry that changes their stages: when it is dropped, the leader
/// reads the stages anew, and only then do writes come in.
pub struct Fence {
    leader: Leader,
    partitions: Vec<PartitionId>,
}

impl Leader {
    /// Keeps new writes out of `partitions` until the fence is dropped.
    /// Writes that hold their latches already may go on. Wait for them with `settle_writes`.
    pub fn fence<'a>(&self, partitions: impl IntoIterator<Item = &'a PartitionRow>) -> Fence {
        let partitions: Vec<PartitionId> =
            partitions.into_iter().map(|row| row.partition_id).collect();
        self.local.fenced.0.write().extend(&partitions);
        Fence { leader: self.clone(), partitions }
    }

    /// Checks that a write may begin in a partition.
    ///
    /// # Errors
    /// [`Refusal::NotExecuted`] while the partition is fenced, or the group's writes are paused.
    pub(super) fn check_fence(&self, partition_id: PartitionId) -> Result<(), Refusal> {
        let is_fenced = self.local.fenced.0.read().contains(&partition_id)
            || self.local.archive.are_writes_paused();
        if is_fenced { Err(Refusal::NotExecuted) } else { Ok(()) }
    }
}

impl Drop for Fence {
    fn drop(&mut self) {
        let (local, term) = (&self.leader.local, self.leader.term());
        local.guard.follow(self.leader.engine(), local.replica.id(), term, &self.partitions);
        local.fenced.0.write().retain(|id| !self.partitions.contains(id));
    }
}
