//! Exponential backoff between the attempts of a retry loop.

use std::time::Duration;

/// A sequence of pauses that doubles up to a maximum. The caller sleeps, and adds jitter if it needs any.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    first: Duration,
    max: Duration,
    next: Duration,
}

impl Backoff {
    /// Returns a sequence that begins with `first`.
    ///
    /// # Panics
    /// If `first` is above `max`.
    #[must_use]
    pub const fn new(first: Duration, max: Duration) -> Self {
        assert!(first.as_nanos() <= max.as_nanos(), "the first pause is at most the longest");
        Self { first, max, next: first }
    }

    /// Returns the pause before the next attempt, and doubles the one after it.
    pub fn next_pause(&mut self) -> Duration {
        let pause = self.next;
        self.next = pause.saturating_mul(2).min(self.max);
        pause
    }

    /// Begins the sequence again, as after a success.
    pub fn reset(&mut self) {
        self.next = self.first;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_maximum_and_begin_again_after_a_reset() {
        let mut backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(5));
        assert_eq!([(); 5].map(|()| backoff.next_pause().as_secs()), [1, 2, 4, 5, 5]);
        backoff.reset();
        assert_eq!(backoff.next_pause().as_secs(), 1);
    }
}
