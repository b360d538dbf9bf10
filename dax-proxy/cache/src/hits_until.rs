//! Until when hits may be served.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::Instant;

/// Until when hits may be served: one number, because every hit looks at it.
#[derive(Debug)]
pub struct HitsUntil {
    base: Instant,
    /// Nanoseconds after `base`; 0: no hits.
    nanos: AtomicU64,
}

impl HitsUntil {
    /// Allows no hits until `set` is called. `base` is before every moment that is asked about later.
    pub fn never(base: Instant) -> Self {
        Self { base, nanos: AtomicU64::new(0) }
    }

    pub fn allows(&self, now: Instant) -> bool {
        self.nanos_of(now) < self.nanos.load(Ordering::Acquire)
    }

    /// Returns for how long hits are still allowed.
    pub fn remaining(&self, now: Instant) -> Duration {
        Duration::from_nanos(self.nanos.load(Ordering::Acquire).saturating_sub(self.nanos_of(now)))
    }

    /// Allows hits until `until`; `None`: for ever.
    pub fn set(&self, until: Option<Instant>) {
        let nanos = until.map_or(u64::MAX, |until| self.nanos_of(until));
        self.nanos.store(nanos, Ordering::Release);
    }

    /// Allows no hits from now on.
    pub fn end(&self) {
        self.nanos.store(0, Ordering::Release);
    }

    fn nanos_of(&self, moment: Instant) -> u64 {
        let since = moment.saturating_duration_since(self.base);
        u64::try_from(since.as_nanos()).unwrap_or(u64::MAX - 1)
    }
}
