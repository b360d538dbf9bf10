//! Bounds the records that a worker has in memory, whatever the number of its shards.
//!
//! Only a few shards read at a time, and none while the budget is full. The shards that hold most records then deliver them
//! early. So a worker holds at most [`HELD_BYTES_MAX`], and a page for each of [`READS_MAX`] calls.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

/// Five full batches, so that the four shards of a new table rarely deliver early.
const HELD_BYTES_MAX: usize = 32 << 20;
/// The concurrent calls of GetRecords. Half of them may be long polls.
const READS_MAX: usize = 8;

/// The memory that the shards of one worker share.
#[derive(Clone)]
pub struct Budget {
    reads: Arc<Semaphore>,
    usage: watch::Sender<Usage>,
}

/// What one shard holds of a [`Budget`]. Dropping it releases that.
pub struct Share {
    usage: watch::Sender<Usage>,
    changes: watch::Receiver<Usage>,
    bytes: usize,
}

/// The permission for one call of GetRecords.
pub(super) struct Read {
    /// Whether the call may wait for records. Otherwise idle shards could take all permits.
    pub(super) may_wait: bool,
    _permit: Option<OwnedSemaphorePermit>,
}

#[derive(Clone, Copy, Default)]
struct Usage {
    bytes: usize,
    /// The shards that hold any bytes.
    holders: usize,
}

impl Default for Budget {
    fn default() -> Self {
        Self { reads: Arc::new(Semaphore::new(READS_MAX)), usage: watch::Sender::default() }
    }
}

impl Budget {
    /// Returns an empty share for a shard.
    #[must_use]
    pub fn share(&self) -> Share {
        Share { usage: self.usage.clone(), changes: self.usage.subscribe(), bytes: 0 }
    }

    /// Waits until a shard may read a page. Shards take turns in the order in which they ask.
    pub(super) async fn read(&self) -> Read {
        // Neither wait fails: the semaphore is never closed, and `self` has a sender.
        let permit = Arc::clone(&self.reads).acquire_owned().await.ok();
        drop(self.usage.subscribe().wait_for(|usage| !usage.is_full()).await);
        Read { may_wait: self.reads.available_permits() >= READS_MAX / 2, _permit: permit }
    }
}

impl Share {
    /// Sets the bytes of the records that the shard has read and not yet delivered.
    pub fn hold(&mut self, bytes: usize) {
        let before = std::mem::replace(&mut self.bytes, bytes);
        self.usage.send_if_modified(|usage| {
            let was_full = usage.is_full();
            usage.bytes = usage.bytes - before + bytes;
            usage.holders = usage.holders - usize::from(before > 0) + usize::from(bytes > 0);
            before != bytes && (was_full || usage.is_full())
        });
    }

    /// Whether the shard must deliver now: the budget is full, and the shard holds at least the average.
    /// One shard always does, and the others keep their batches, which would be small.
    #[must_use]
    pub fn must_deliver(&self) -> bool {
        let usage = *self.usage.borrow();
        usage.is_full() && self.bytes.saturating_mul(usage.holders) >= usage.bytes
    }

    /// Returns when [`Self::must_deliver`] may have become true.
    pub async fn changed(&mut self) {
        // It does not fail, because `self` has a sender.
        self.changes.changed().await.unwrap_or_default();
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.hold(0);
    }
}

impl Usage {
    fn is_full(&self) -> bool {
        self.bytes >= HELD_BYTES_MAX
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn few_shards_read_at_a_time_and_at_most_half_of_them_wait() {
        let budget = Budget::default();
        let reads = Vec::from_iter((0..100).filter_map(|_| budget.read().now_or_never()));
        assert_eq!(reads.len(), READS_MAX);
        assert_eq!(reads.iter().filter(|read| read.may_wait).count(), READS_MAX / 2);
    }

    #[test]
    fn a_full_budget_wakes_the_large_holder_and_its_end_lets_reads_continue() {
        let budget = Budget::default();
        let (mut large, mut small) = (budget.share(), budget.share());
        large.hold(HELD_BYTES_MAX - 1);
        assert!(large.changed().now_or_never().is_none() && !large.must_deliver());
        small.hold(1);
        assert!(large.changed().now_or_never().is_some());
        assert!(large.must_deliver() && !small.must_deliver());
        let mut read = Box::pin(budget.read());
        assert!((&mut read).now_or_never().is_none());
        drop(large);
        assert!(read.now_or_never().is_some());
    }

    proptest! {
        #[test]
        fn a_shard_delivers_exactly_while_none_may_read(
            steps in proptest::collection::vec((0..40_usize, 0..4_usize), 1..100),
        ) {
            let budget = Budget::default();
            let mut shares = Vec::from_iter((0..40).map(|_| budget.share()));
            for (shard, mebibytes) in steps {
                shares[shard].hold(mebibytes << 20);
                let is_full = shares.iter().map(|it| it.bytes).sum::<usize>() >= HELD_BYTES_MAX;
                prop_assert_eq!(budget.read().now_or_never().is_none(), is_full);
                prop_assert_eq!(shares.iter().any(Share::must_deliver), is_full);
            }
        }
    }
}
