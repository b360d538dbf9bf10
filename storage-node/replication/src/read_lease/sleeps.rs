//! Whether the machine has slept while a lease ran.
//!
//! While a machine sleeps, its monotonic clock stands still and the clocks of its followers go on. Linux has a second clock that
//! counts the sleep as well. How far the two are apart says how long the machine has slept since it started.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::Execution;

/// A sleep that is shorter does not count: the margin of a lease covers it. Two readings of the clocks differ by less.
const SLEEP_MIN: Duration = Duration::from_millis(10);
/// If reading the clocks takes longer, the thread was interrupted, and what it read says nothing.
#[cfg(target_os = "linux")]
const READING_MAX: Duration = Duration::from_millis(1);

/// The sleeps that were noticed. All times are nanoseconds.
#[derive(Debug, Default)]
pub(crate) struct Sleeps {
    /// How long the machine has slept in all.
    slept: AtomicU64,
    /// When somebody noticed the last sleep.
    noticed_at: AtomicU64,
}

impl Sleeps {
    /// The machine has `slept` for so long until now.
    pub(crate) fn new(slept: Duration) -> Self {
        Self { slept: AtomicU64::new(nanos(slept)), noticed_at: AtomicU64::new(0) }
    }

    /// A time since which the machine has surely been awake, given how long it has `slept` in all.
    pub(crate) fn awake_since(&self, slept: Duration, now: impl FnOnce() -> Duration) -> Duration {
        let slept = nanos(slept);
        let known = self.slept.load(Ordering::Acquire);
        if slept > known.saturating_add(nanos(SLEEP_MIN)) {
            // The time is stored first, so that whoever sees the new sum sees the time as well.
            self.noticed_at.fetch_max(nanos(now()), Ordering::AcqRel);
            self.slept.fetch_max(slept, Ordering::AcqRel);
        }
        Duration::from_nanos(self.noticed_at.load(Ordering::Acquire))
    }
}

fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

impl Execution {
    /// How long the machine has slept since it started. `None` if that cannot be told at this moment, or on this system.
    pub(crate) fn slept(self) -> Option<Duration> {
        match self {
            Self::Threads => slept(),
            Self::Simulated { .. } => Some(Duration::ZERO),
        }
    }
}

#[cfg(target_os = "linux")]
fn slept() -> Option<Duration> {
    use rustix::time::{ClockId, clock_gettime};
    let read = |clock| Duration::try_from(clock_gettime(clock)).ok();
    let awake = read(ClockId::Monotonic)?;
    let in_all = read(ClockId::Boottime)?;
    let took = read(ClockId::Monotonic)?.saturating_sub(awake);
    (took < READING_MAX).then(|| in_all.saturating_sub(awake))
}

#[cfg(not(target_os = "linux"))]
fn slept() -> Option<Duration> {
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn millis(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    #[test]
    fn a_sleep_counts_from_when_it_was_noticed() {
        let sleeps = Sleeps::new(millis(5_000));
        let look = |slept, now| sleeps.awake_since(millis(slept), || millis(now));
        assert_eq!(look(5_000, 100), millis(0), "it slept before the start only");
        assert_eq!(look(5_004, 200), millis(0), "two readings always differ a little");
        assert_eq!(look(5_400, 300), millis(300));
        assert_eq!(look(5_400, 400), millis(300));
        assert_eq!(look(5_390, 500), millis(300), "a reading from before the sleep");
        assert_eq!(look(9_000, 600), millis(600));
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn the_system_tells_how_long_it_has_slept() {
        let seen: Vec<_> = (0..100).filter_map(|_| slept()).collect();
        let (first, last) = (seen.first().unwrap(), seen.last().unwrap());
        assert!(first.abs_diff(*last) < SLEEP_MIN, "{first:?} and {last:?}");
    }
}
