//! Counts the writes that concern some pages.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicU32, Ordering};

use tokio::time::Instant;

/// How long a replica or a global index of the upstream is assumed to lag behind a write at most.
const UPSTREAM_LAG_SECONDS: u32 = 5;

/// How often something was written, and when last.
#[derive(Debug, Default)]
pub(super) struct WriteCount {
    count: AtomicU32,
    /// The second until which an eventually consistent read may lack the last write. 0 without a write.
    settles: AtomicU32,
}

impl WriteCount {
    /// Returns a count of something that may have been written until `now`.
    pub(super) fn since(now: Instant) -> Self {
        let count = Self::default();
        count.add(now);
        count
    }

    pub(super) fn get(&self) -> u32 {
        self.count.load(Ordering::Acquire)
    }

    /// Counts a write. A reader that sees the new count also sees that the write is recent.
    pub(super) fn add(&self, now: Instant) {
        self.settles.fetch_max(second(now) + UPSTREAM_LAG_SECONDS + 1, Ordering::AcqRel);
        self.count.fetch_add(1, Ordering::AcqRel);
    }

    /// Takes over the time of the last write that `other` has counted.
    pub(super) fn follow(&self, other: &Self) {
        self.settles.fetch_max(other.settles.load(Ordering::Acquire), Ordering::AcqRel);
    }

    /// Whether an eventually consistent read may still lack the last write.
    pub(super) fn is_recent(&self, now: Instant) -> bool {
        second(now) < self.settles.load(Ordering::Acquire)
    }
}

/// Returns the whole seconds from a fixed moment of this process.
#[expect(
    clippy::disallowed_types,
    reason = "the paused clock of one test must not set the base of all"
)]
fn second(now: Instant) -> u32 {
    static BASE: LazyLock<std::time::Instant> = LazyLock::new(std::time::Instant::now);
    let since = now.into_std().saturating_duration_since(*BASE);
    u32::try_from(since.as_secs()).expect("a process runs for less than 136 years")
}
