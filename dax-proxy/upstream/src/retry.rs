//! Retries of requests that were surely not sent.
//!
//! An SDK has a small quota of retries for all its requests, and a client with many requests in
//! flight uses it up within a moment. So the cache itself waits while the upstream restarts.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::stalls::STALL;

/// How long requests are retried after the upstream has stopped answering. It is the length of a
/// stall, so that no write is sent after one.
pub(super) const RETRY_FOR: Duration = STALL;
const PAUSE: Duration = Duration::from_millis(100);

tokio::task_local! {
    /// Set while a write runs on without its client.
    static ABANDONED: ();
}

/// Runs a write whose client has left, and retries none of its requests. The client may have sent
/// a newer write, which a retry would undo.
pub async fn abandoned<T>(write: impl Future<Output = T>) -> T {
    ABANDONED.scope((), write).await
}

/// The attempts that one request has left.
pub(super) struct Retries {
    /// The endpoints that it has not tried.
    untried: usize,
    patience: Duration,
    /// The earliest beginning of an outage that it has met.
    waiting_since: Option<Instant>,
}

impl Retries {
    /// Each of the `endpoints` is tried at once. Then they are retried for `patience`.
    pub(super) fn new(endpoints: usize, patience: Duration) -> Self {
        Self { untried: endpoints.saturating_sub(1), patience, waiting_since: None }
    }

    /// Waits until the next attempt is due. Returns `false` if there is none.
    ///
    /// The time counts from `outage`, the moment since which no request has been answered. So a
    /// long outage fails requests at once, and the steps of one request do not add up their waits.
    pub(super) async fn wait(&mut self, outage: Option<Instant>) -> bool {
        let since = *self.waiting_since.get_or_insert_with(|| outage.unwrap_or_else(Instant::now));
        if self.untried > 0 {
            self.untried -= 1;
            return true;
        }
        if since.elapsed() >= self.patience {
            return false;
        }
        sleep(PAUSE).await;
        since.elapsed() < self.patience && ABANDONED.try_with(|()| ()).is_err()
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    async fn count(mut retries: Retries, outage: impl Fn() -> Option<Instant>) -> usize {
        let mut count = 0;
        while retries.wait(outage()).await {
            count += 1;
        }
        count
    }

    #[tokio::test(start_paused = true)]
    async fn the_requests_of_one_outage_share_its_time_and_each_tries_every_endpoint() {
        let outage = Some(Instant::now());
        assert_eq!(count(Retries::new(3, RETRY_FOR), || outage).await, 2 + 29);
        assert_eq!(count(Retries::new(3, RETRY_FOR), || outage).await, 2);
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_ends_although_others_are_answered() {
        assert_eq!(count(Retries::new(1, RETRY_FOR), || Some(Instant::now())).await, 29);
    }

    #[tokio::test(start_paused = true)]
    async fn nothing_is_retried_after_a_stall() {
        let mut retries = Retries::new(1, RETRY_FOR);
        let (retried, ()) = tokio::join!(retries.wait(None), advance(STALL));
        assert!(!retried);
    }
}
