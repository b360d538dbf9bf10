//! How many requests of an overloaded flow may run at once. Pure.
//!
//! The window follows the latency, as in delay-based congestion control. So it finds the capacity of any bottleneck, also of one on
//! another node.

use std::time::Duration;

/// Each round trip adds this many requests, whatever the latency. So the nodes that share a bottleneck get equal windows.
const FAIRNESS: f64 = 0.25;

/// The limit on the running requests of a flow. It is at least one.
#[derive(Debug)]
pub(crate) struct Window {
    size: f64,
    /// No answer was late yet, so the window doubles with each round trip.
    is_opening: bool,
}

impl Window {
    pub(crate) fn new() -> Self {
        Self { size: 2.0, is_opening: true }
    }

    /// Whether another request may start beside `running` ones.
    pub(crate) fn has_capacity(&self, running: usize) -> bool {
        (running + 1) as f64 <= self.size
    }

    /// Returns how many of `running` requests are beyond the window. They have started before it was this small.
    pub(crate) fn excess(&self, running: usize) -> f64 {
        (running as f64 - self.size).max(0.0)
    }

    /// Notes that a request has run for `latency`. The window grows only while requests wait for it, or it would grow without end.
    pub(crate) fn adjust(&mut self, latency: Duration, target: Duration, has_waiters: bool) {
        self.is_opening &= latency <= target;
        // In one round trip the window changes by at most half of its size. A larger gain would oscillate.
        let error = (1.0 - latency.div_duration_f64(target)).max(-1.0);
        let step = if self.is_opening { 1.0 } else { error / 2.0 + FAIRNESS / self.size };
        if step < 0.0 || has_waiters {
            self.size = (self.size + step).max(1.0);
        }
    }
}
