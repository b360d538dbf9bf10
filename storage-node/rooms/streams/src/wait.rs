//! Lets a reader at the tip of a shard wait for the next record.

use std::time::Duration;

use stator_kit::task::boxed;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::{StreamSource, Streams};

/// Between two reads without a hint, and between two hints: the group also applies the writes of other partitions.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// Tells when a partition may have a new record.
pub struct PartitionChanges {
    /// `None` if this node has no replica of the partition.
    applied: Option<watch::Receiver<u64>>,
    /// The last wait ended with a hint. The leader may apply the entry later than this node, so one more read follows.
    was_hinted: bool,
    until: Instant,
    waited: Duration,
}

impl Streams {
    /// Begins to watch a partition for new records. Call this before the first read. The waits end `limit` from now.
    #[must_use]
    pub fn changes(
        &self,
        source: &StreamSource,
        partition_id: u64,
        limit: Duration,
    ) -> PartitionChanges {
        let partition = source.partitions.iter().find(|row| row.partition_id.0 == partition_id);
        let local = partition.and_then(|row| self.cluster.groups.get(row.group_id));
        let mut applied = local.map(|local| local.replica.applied());
        applied.iter_mut().for_each(watch::Receiver::mark_unchanged);
        PartitionChanges {
            applied,
            was_hinted: false,
            until: Instant::now() + limit,
            waited: Duration::ZERO,
        }
    }
}

impl PartitionChanges {
    /// Waits until the partition may have a new record. Returns whether to read again.
    #[boxed]
    pub async fn wait(&mut self) -> bool {
        let began = Instant::now();
        if began >= self.until {
            return false;
        }
        let was_hinted = std::mem::take(&mut self.was_hinted);
        let hint = match self.applied.as_mut().filter(|_| !was_hinted) {
            Some(applied) => Some(timeout_at(self.until, applied.changed()).await),
            None => None,
        };
        match hint {
            Some(Ok(Ok(()))) => self.was_hinted = true,
            Some(Err(_)) => {}
            Some(Ok(Err(_))) | None => sleep_until(self.until.min(began + LOOK_EVERY)).await,
        }
        self.waited += began.elapsed();
        // If the group has applied nothing, the last read stands.
        !matches!(hint, Some(Err(_)))
    }

    #[must_use]
    pub fn waited(&self) -> Duration {
        self.waited
    }
}
