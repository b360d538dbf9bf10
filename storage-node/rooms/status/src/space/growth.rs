//! Measures how fast a node's data grows. Pure.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

/// The time over which the growth is measured, and the least that gives a result.
const WINDOW: Duration = Duration::from_secs(3_600);
const WINDOW_MIN: Duration = Duration::from_secs(600);

/// The sizes of the engine within the window, at even intervals.
#[derive(Default)]
pub(super) struct Growth(VecDeque<(Instant, u64)>);

impl Growth {
    pub(super) fn note(&mut self, now: Instant, size_bytes: u64) {
        self.0.retain(|(at, _)| now - *at < WINDOW);
        // Only a large deletion frees a third of the space. The growth before it says nothing about the time after it.
        if self.0.iter().any(|(_, earlier_bytes)| size_bytes < earlier_bytes - earlier_bytes / 3) {
            self.0.clear();
        }
        self.0.push_back((now, size_bytes));
    }

    /// Returns the bytes by which the data grows in an hour, if it grows.
    ///
    /// Compactions make the size rise and fall. So this compares the smallest size in each half of the window.
    pub(super) fn bytes_per_hour(&self) -> Option<u64> {
        let window = self.0.back()?.0 - self.0.front()?.0;
        let sizes = || self.0.iter().map(|(_, size_bytes)| *size_bytes);
        let half = self.0.len() / 2;
        let grown = sizes().skip(half).min()?.checked_sub(sizes().take(half).min()?)?;
        (window >= WINDOW_MIN && grown > 0).then(|| grown.saturating_mul(7_200) / window.as_secs())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rate(minutes: u64, size_at: fn(u64) -> u64) -> Option<u64> {
        let (mut growth, start) = (Growth::default(), Instant::now());
        for minute in 0..=minutes {
            growth.note(start + Duration::from_secs(60 * minute), size_at(minute));
        }
        assert!(growth.0.len() <= 60);
        growth.bytes_per_hour()
    }

    #[test]
    fn only_lasting_growth_counts() {
        assert_eq!(rate(10, |minute| 100 * minute), Some(6_000));
        assert_eq!(rate(9, |minute| 100 * minute), None, "too early to tell");
        assert_eq!(rate(300, |minute| 5_000 + 100 * (minute % 17)), None, "compactions");
        assert_eq!(rate(300, |minute| 100 * minute.min(200)), None, "the retention is reached");
        assert_eq!(rate(20, |minute| 5_000 - minute), None);
    }

    #[test]
    fn the_growth_before_a_large_deletion_does_not_count() {
        let size_at = |minute| if minute < 15 { 1_000 * minute } else { 5_000 + 10 * minute };
        assert_eq!(rate(16, size_at), None);
        assert_eq!(rate(25, size_at), Some(600));
    }
}
