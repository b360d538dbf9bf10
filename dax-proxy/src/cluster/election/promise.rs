//! A replica's promise not to take over.

use tokio::time::Instant;

use super::PROMISE;

/// What this process has promised to the holder of the lease.
#[derive(Debug)]
pub(super) struct Promise {
    /// The number under which it promises.
    token: u64,
    /// When it last did.
    given: Option<Instant>,
    /// The number with which it has last tried to take over. That write may land at any time, so the number never vouches again.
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

    /// When the promise was last given, if it still runs.
    pub(super) fn running_since(&self, now: Instant) -> Option<Instant> {
        self.given.filter(|given| now < *given + PROMISE)
    }

    /// Whether this process may take a lease that lists it under the token `listed`. After `true` it never vouches under it again.
    pub(super) fn redeem(&mut self, listed: u64, now: Instant) -> bool {
        if listed == self.token && self.running_since(now).is_none() {
            *self = Self { token: listed.wrapping_add(1), given: None, spent: Some(listed) };
        }
        self.spent == Some(listed)
    }
}
