//! A token bucket that limits a bulk put to its `MaxWriteRequestUnits`.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

/// The burst capacity, in seconds at the full rate.
const SAVED_SECONDS: f64 = 0.1;

/// The token bucket of one bulk put, in write units.
#[derive(Debug)]
pub(super) struct Rate {
    /// Units a second.
    max: Option<f64>,
    /// The balance of units, which may be negative, and the time of its last refill.
    left: Mutex<(f64, Instant)>,
}

impl Rate {
    pub(super) fn new(max: Option<i64>) -> Self {
        let max = max.map(|max| f64::from(u32::try_from(max).unwrap_or(u32::MAX)).max(1.0));
        Self { max, left: Mutex::new((0.0, Instant::now())) }
    }

    pub(super) fn unlimited() -> Self {
        Self::new(None)
    }

    /// Waits until a write with an estimated cost of `units` may begin.
    pub(super) async fn take(&self, units: f64) {
        while let Some(pause) = self.pause(units) {
            sleep(pause).await;
        }
    }

    /// Takes the units if any are left. Returns how long to wait otherwise.
    fn pause(&self, units: f64) -> Option<Duration> {
        let max = self.max?;
        let mut held = self.left.lock();
        let (left, since) = *held;
        let now = Instant::now();
        let left = (left + now.duration_since(since).as_secs_f64() * max).min(max * SAVED_SECONDS);
        if left < 0.0 {
            *held = (left, now);
            // The minimum keeps the pause from rounding to zero.
            return Some(Duration::from_secs_f64(-left / max).max(Duration::from_millis(1)));
        }
        *held = (left - units, now);
        None
    }

    /// Charges the difference between a write's actual and estimated cost.
    pub(super) fn correct(&self, units: f64) {
        if self.max.is_some() {
            self.left.lock().0 -= units;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn writes_take_as_long_as_their_units_need() {
        let rate = Rate::new(Some(1_024));
        let began = Instant::now();
        for _ in 0..1_024 {
            rate.take(1.0).await;
            // Each also writes an entry of an index.
            rate.correct(1.0);
        }
        let seconds = began.elapsed().as_secs_f64();
        assert!((1.8..2.1).contains(&seconds), "{seconds}");
        let began = Instant::now();
        Rate::unlimited().take(1e9).await;
        assert_eq!(began.elapsed(), Duration::ZERO);
    }
}
