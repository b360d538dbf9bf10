use std::time::Duration;

/// A token bucket: it refills at a rate, up to a bound. A new bucket is full.
#[derive(Debug, Clone, Copy)]
pub(super) struct Bucket {
    tokens: f64,
    rate: f64,
    bound: f64,
    filled_at: Duration,
}

impl Bucket {
    /// Creates a full bucket. `rate` is in tokens a second. Unused tokens are kept for `keep`.
    pub(super) fn new(rate: f64, keep: Duration, now: Duration) -> Self {
        let bound = rate * keep.as_secs_f64();
        Self { tokens: bound, rate, bound, filled_at: now }
    }

    /// Changes the rate, and for how long tokens are kept. Saved tokens stay, up to the new bound.
    pub(super) fn set_rate(&mut self, rate: f64, keep: Duration, now: Duration) {
        let bound = rate * keep.as_secs_f64();
        #[expect(clippy::float_cmp, reason = "the same settings and share give the same rate")]
        if rate == self.rate && bound == self.bound {
            return;
        }
        self.refill(now);
        self.rate = rate;
        self.bound = bound;
        self.tokens = self.tokens.min(self.bound);
    }

    pub(super) fn has_tokens(&mut self, now: Duration) -> bool {
        self.refill(now);
        self.tokens > 0.0
    }

    /// Takes tokens, even more than there are.
    pub(super) fn take(&mut self, tokens: f64, now: Duration) {
        self.refill(now);
        self.tokens -= tokens;
    }

    /// Replaces the tokens, up to the bound.
    pub(super) fn set_tokens(&mut self, tokens: f64, now: Duration) {
        self.refill(now);
        self.tokens = tokens.min(self.bound);
    }

    /// Returns the tokens at `now`. Negative after an overdraft.
    pub(super) fn tokens(&self, now: Duration) -> f64 {
        let elapsed = now.saturating_sub(self.filled_at).as_secs_f64();
        (self.tokens + elapsed * self.rate).min(self.bound)
    }

    pub(super) fn is_full(&self, now: Duration) -> bool {
        self.tokens(now) >= self.bound
    }

    fn refill(&mut self, now: Duration) {
        self.tokens = self.tokens(now);
        self.filled_at = self.filled_at.max(now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A table switches from provisioned to on-demand, with a maximum that equals its former capacity.
    #[test]
    fn a_shorter_burst_applies_although_the_rate_stays() {
        let now = Duration::ZERO;
        let mut bucket = Bucket::new(10.0, Duration::from_secs(300), now);
        bucket.set_rate(10.0, Duration::from_secs(1), now);
        bucket.take(10.0, now);
        assert!(!bucket.has_tokens(now));
    }
}
