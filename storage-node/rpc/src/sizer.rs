//! Adapts a number of bytes to what a slow link carries in a given time. Pure.

use std::time::Duration;

/// A size that shrinks at once when transfers are late, and at most doubles when they are early.
#[derive(Clone, Copy, Debug)]
pub struct Sizer {
    bytes: usize,
    bytes_min: usize,
    bytes_max: usize,
    target: Duration,
}

impl Sizer {
    /// Returns a sizer that starts at `bytes_max`, and aims at transfers that take `target`.
    #[must_use]
    pub const fn new(bytes_min: usize, bytes_max: usize, target: Duration) -> Self {
        Self { bytes: bytes_max, bytes_min, bytes_max, target }
    }

    /// Begins at `bytes` instead of the maximum.
    #[must_use]
    pub const fn starting_at(self, bytes: usize) -> Self {
        Self { bytes, ..self }
    }

    /// Returns the present size.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Notes that the link has carried `bytes` in `took`.
    pub fn carried(&mut self, bytes: usize, took: Duration) {
        let fitting = bytes as u128 * self.target.as_micros() / took.as_micros().max(1);
        let fitting = usize::try_from(fitting).unwrap_or(usize::MAX);
        let next = if took > self.target {
            self.bytes.min(fitting)
        } else {
            self.bytes.max(fitting.min(bytes.saturating_mul(2)))
        };
        self.bytes = next.clamp(self.bytes_min, self.bytes_max);
    }

    /// Notes that a transfer of `bytes` has failed after `took`. A quick failure says nothing about the speed of the link.
    pub fn failed(&mut self, bytes: usize, took: Duration) {
        if took > self.target {
            self.carried(bytes / 2, took);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn it_follows_the_link_down_at_once_and_up_by_doubling() {
        let mut sizer = Sizer::new(10, 10_000, SECOND);
        sizer.carried(8_000, SECOND * 8);
        assert_eq!(sizer.bytes(), 1_000);
        sizer.carried(20, SECOND / 2);
        assert_eq!(sizer.bytes(), 1_000, "a small transfer in time proves nothing");
        sizer.carried(1_000, SECOND / 100);
        assert_eq!(sizer.bytes(), 2_000);
        sizer.carried(2_000, SECOND * 4 / 5);
        assert_eq!(sizer.bytes(), 2_500);
        sizer.carried(usize::MAX, Duration::ZERO);
        assert_eq!(sizer.bytes(), 10_000);
    }

    #[test]
    fn only_a_late_failure_shrinks_it() {
        let mut sizer = Sizer::new(10, 10_000, SECOND);
        sizer.failed(8_000, SECOND / 100);
        assert_eq!(sizer.bytes(), 10_000);
        sizer.failed(8_000, SECOND * 2);
        assert_eq!(sizer.bytes(), 2_000);
        sizer.failed(1, SECOND * 2);
        assert_eq!(sizer.bytes(), 10);
    }
}
