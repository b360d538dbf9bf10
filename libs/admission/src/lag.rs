//! Tells a saturated processor from a failover. Pure.
//!
//! Both leave a lane without answers. But a node that only accepts and parses requests has a long run queue, and an idle one has none.
//! So in a crowd, a request now and then yields to the runtime, and reports how long it has waited for its next poll.

use std::time::Duration;

use tokio::time::Instant;

const SAMPLE_INTERVAL: Duration = Duration::from_millis(50);
/// Each write needs about ten polls in a row, so with this delay it takes half a second.
const SATURATED: Duration = Duration::from_millis(50);
/// A sample counts for this long.
const VALID_FOR: Duration = Duration::from_millis(500);

/// The delay of the runtime's run queue.
#[derive(Debug, Default)]
pub(crate) struct Lag {
    next_sample: Option<Instant>,
    saturated_until: Option<Instant>,
}

impl Lag {
    /// Returns whether the caller should take a sample now.
    pub(crate) fn begin_sample(&mut self, now: Instant) -> bool {
        let is_due = self.next_sample.is_none_or(|next| now >= next);
        if is_due {
            self.next_sample = Some(now + SAMPLE_INTERVAL);
        }
        is_due
    }

    pub(crate) fn note(&mut self, delay: Duration, now: Instant) {
        if delay >= SATURATED {
            self.saturated_until = Some(now + VALID_FOR);
        }
    }

    pub(crate) fn is_saturated(&self, now: Instant) -> bool {
        self.saturated_until.is_some_and(|until| now < until)
    }
}
