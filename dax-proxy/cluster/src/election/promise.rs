//! A replica's promise not to take over.

use tokio::time::Instant;

use super::PROMISE;

/// What this process has promised to the holder of the lease.
#[derive(Debug)]
pub(super) struct Promise {
    /// The token that this process sends with its promises.
    token: u64,
    /// When this process last made a promise.
    given: Option<Instant>,
    /// The token of the last takeover attempt. That write may still take effect, so no further promise may use this token.
    spent: Option<u64>,
}

impl Promise {
    /// `token` must be random, so that no other process has promised under it.
    pub(super) fn new(token: u64) -> Self {
        Self { token, given: None, spent: None }
    }

    /// Promises not to take over for [`PROMISE`], and returns the token.
    pub(super) fn give(&mut self, now: Instant) -> u64 {
        self.given = self.given.max(Some(now));
        self.token
    }

    /// Returns when the last promise was made; `None` if there is none, or it has expired.
    pub(super) fn running_since(&self, now: Instant) -> Option<Instant> {
        self.given.filter(|given| now < *given + PROMISE)
    }

    /// Whether this process may take over a lease that lists it with the token `listed`. If so, later promises use a new token.
    pub(super) fn redeem(&mut self, listed: u64, now: Instant) -> bool {
        if listed == self.token && self.running_since(now).is_none() {
            *self = Self { token: listed.wrapping_add(1), given: None, spent: Some(listed) };
        }
        self.spent == Some(listed)
    }
}
