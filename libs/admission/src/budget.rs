//! Bounds the rate of immediate refusals. Pure.
//!
//! A refusal costs almost as much as a small request. Clients that retry each one within milliseconds could keep a node busy with
//! nothing else. Beyond this budget, a flow therefore delays its refusals. Each connection has one request at a time, so that slows
//! such clients down.

use std::time::Duration;

use tokio::time::Instant;

/// A thousand refusals a second take less than a tenth of a processor.
const INTERVAL: Duration = Duration::from_millis(1);
/// The budget saves up for this long.
const BURST: Duration = Duration::from_millis(250);

/// A leaky bucket, as the time at which it will be empty.
#[derive(Debug, Default)]
pub(crate) struct RefusalBudget(Option<Instant>);

impl RefusalBudget {
    pub(crate) fn allows(&self, now: Instant) -> bool {
        self.0.is_none_or(|empty_at| empty_at < now + BURST)
    }

    /// Counts a refusal. Delayed ones count too, so that a flood gets no immediate ones on top.
    pub(crate) fn spend(&mut self, now: Instant) {
        let empty_at = self.0.map_or(now, |empty_at| empty_at.max(now)) + INTERVAL;
        self.0 = Some(empty_at.min(now + BURST * 2));
    }
}
