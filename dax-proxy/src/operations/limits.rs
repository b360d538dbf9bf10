//! Bounds the requests that wait for the store. A hit takes no place, so a store that hangs cannot stop hits.

use std::sync::Arc;

use stator_model::{ApiError, Operation};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::Instant;

use super::Proxy;
use super::handling::Handling;
use crate::answer::throttled;

/// Transactions whose items are read again at once, up to 100 items of 400 KB each.
const REFRESHES_MAX: usize = 8;

/// The places for each kind of work that waits for the store.
pub(crate) struct Limits {
    /// One for each request of this node's clients.
    requests: Semaphore,
    /// One for each write in flight, which may outlive its client.
    pub(super) writes: Arc<Semaphore>,
    /// One for each fill on behalf of a replica.
    pub(super) replica_fills: Semaphore,
    /// One for each transaction whose items are being read again.
    pub(super) refreshes: Arc<Semaphore>,
}

impl Limits {
    pub(crate) fn new(requests_max: usize, has_peers: bool) -> Self {
        // A node of a cluster executes the others' writes beside those of its own clients.
        let writes_max = if has_peers { requests_max * 2 } else { requests_max };
        Self {
            requests: Semaphore::new(requests_max),
            writes: Arc::new(Semaphore::new(writes_max)),
            replica_fills: Semaphore::new(requests_max),
            refreshes: Arc::new(Semaphore::new(REFRESHES_MAX)),
        }
    }
}

impl Proxy {
    /// Returns a place for a client's request that is about to wait for the store.
    ///
    /// # Errors
    /// `ThrottlingException`, at once, if there is none.
    pub(crate) fn place(&self) -> Result<SemaphorePermit<'_>, ApiError> {
        self.limits.requests.try_acquire().map_err(|_| {
            self.metrics.throttled.inc();
            throttled()
        })
    }

    /// As [`Self::place`], for a request that a sidecar passes on without reading it.
    pub(crate) fn place_for_unread(
        &self,
        operation: Operation,
        received: Instant,
    ) -> Result<SemaphorePermit<'_>, ApiError> {
        if Handling::of(operation).writes() {
            self.check_not_delayed(received)?;
        }
        self.place()
    }

    /// Refuses a write that may have waited through a stall of this process: see [`crate::stalls`].
    pub(super) fn check_not_delayed(&self, received: Instant) -> Result<(), ApiError> {
        match self.stalls.has_delayed(received, Instant::now()) {
            false => Ok(()),
            true => Err(ApiError::unavailable(
                "The cache node has stalled while this write was waiting, and has not executed it. Send it again.",
            )),
        }
    }
}
