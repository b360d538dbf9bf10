//! Keeps large outcomes of requests in memory instead of in the engine (ADR 0064).
//!
//! An outcome can have a whole item, and only a retry reads it. So the row of [`super::remembered`]
//! gets the request's id with an empty outcome. The layer above then knows that the request took
//! effect, but not what it returned.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::request_index::RECENT_FOR;
use crate::ids::{GroupId, RequestId};

/// The largest outcome in a row. It covers consumed capacity with a few small attributes.
const STORED_BYTES_MAX: usize = 128;
/// The memory for the large outcomes of all groups of a node. Each counts as [`OVERHEAD_BYTES`] more.
const MEMORY_BYTES_MAX: usize = 16 << 20;
const OVERHEAD_BYTES: usize = 2 * size_of::<Recent>();

/// Whether an outcome stays out of its row. In the meta group, an empty outcome is a valid answer, so that group stores all.
pub(super) fn is_large(group: GroupId, outcome: &[u8]) -> bool {
    group != GroupId::META && outcome.len() > STORED_BYTES_MAX
}

/// The recent large outcomes of a node. Every replica keeps them, so a new leader can answer a retry.
#[derive(Default)]
pub(crate) struct RecentOutcomes(Mutex<Queues>);

#[derive(Default)]
struct Queues {
    by_group: BTreeMap<GroupId, Queue>,
    size_bytes: usize,
}

#[derive(Default)]
struct Queue {
    /// The oldest first.
    outcomes: VecDeque<Recent>,
    size_bytes: usize,
}

struct Recent {
    request: RequestId,
    outcome: Bytes,
    applied_at: Instant,
}

impl RecentOutcomes {
    /// Keeps `outcome` if it is large. Returns the outcome for the request's row.
    pub(crate) fn to_stored(&self, group: GroupId, request: RequestId, outcome: Bytes) -> Bytes {
        if !is_large(group, &outcome) {
            return outcome;
        }
        let size_bytes = outcome.len() + OVERHEAD_BYTES;
        // A slice would keep its whole log entry in memory.
        let outcome = Bytes::copy_from_slice(&outcome);
        let queues = &mut *self.0.lock();
        let queue = queues.by_group.entry(group).or_default();
        queue.outcomes.push_back(Recent { request, outcome, applied_at: Instant::now() });
        queue.size_bytes += size_bytes;
        queues.size_bytes += size_bytes;
        while queues.size_bytes > MEMORY_BYTES_MAX {
            // The busiest group pays, so a group that elects a leader keeps the outcomes that are about to be retried.
            let largest = queues.by_group.values_mut().max_by_key(|queue| queue.size_bytes);
            queues.size_bytes -= largest.expect("a queue has the bytes").pop();
        }
        Bytes::new()
    }

    /// Returns the outcome of a request whose row has `stored`. It is empty if this node no longer has it.
    pub(crate) fn resolve(&self, group: GroupId, request: RequestId, stored: Bytes) -> Bytes {
        let queues = self.0.lock();
        let queue = queues.by_group.get(&group).filter(|_| stored.is_empty());
        let found =
            queue.and_then(|queue| queue.outcomes.iter().rfind(|recent| recent.request == request));
        found.map_or(stored, |recent| recent.outcome.clone())
    }

    pub(crate) fn expire(&self) {
        let Queues { by_group, size_bytes } = &mut *self.0.lock();
        by_group.retain(|_, queue| {
            while queue
                .outcomes
                .front()
                .is_some_and(|oldest| oldest.applied_at.elapsed() > RECENT_FOR)
            {
                *size_bytes -= queue.pop();
            }
            queue.outcomes.shrink_to(2 * queue.outcomes.len());
            !queue.outcomes.is_empty()
        });
    }
}

impl Queue {
    /// Removes the oldest outcome, and returns its size.
    fn pop(&mut self) -> usize {
        let size_bytes = self.outcomes.pop_front().expect("the queue is not empty").outcome.len()
            + OVERHEAD_BYTES;
        self.size_bytes -= size_bytes;
        size_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn large_outcomes_are_bounded_in_bytes_and_time_and_the_busiest_group_pays() {
        let (outcomes, large) = (RecentOutcomes::default(), Bytes::from(vec![1; 400_000]));
        let store =
            |group, id| outcomes.to_stored(GroupId(group), RequestId(id), large.clone()).len();
        let has =
            |group, id| outcomes.resolve(GroupId(group), RequestId(id), Bytes::new()) == large;
        assert_eq!([store(GroupId::META.0, 0), store(1, 0)], [large.len(), 0]);
        assert!((0..100).all(|id| store(2, id) == 0));
        outcomes.expire();
        assert!(has(1, 0) && has(2, 99) && !has(1, 99));
        assert_eq!((0..100).filter(|id| has(2, *id)).count(), MEMORY_BYTES_MAX / large.len() - 1);
        tokio::time::advance(RECENT_FOR * 2).await;
        outcomes.expire();
        assert!(!has(1, 0) && outcomes.0.lock().size_bytes == 0);
    }
}
