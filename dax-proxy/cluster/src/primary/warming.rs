//! Sends the primary's entries to a replica that has joined, in the same queue as the changes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::replica_session::ReplicaSession;
use crate::role::Caches;

/// Entries queued for a replica that is being warmed: a write waits behind them.
const WARM_BYTES: usize = 256 * 1024;
/// The pause while the queue is full.
const PAUSE: Duration = Duration::from_millis(5);

/// The progress of warming one replica's session.
#[derive(Default)]
pub(super) struct Warming {
    asked: watch::Sender<Asked>,
    is_done: AtomicBool,
}

/// What the replica has asked for. It asks only after it has dropped its old entries, so nothing is sent before.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Asked {
    #[default]
    Nothing,
    /// It has asked for a lease. A replica of release 0.4 stays here, because it would store a page as an item.
    Lease,
    Items,
    ItemsAndPages,
}

impl Warming {
    pub(super) fn lease_requested(&self) {
        self.raise(Asked::Lease);
    }

    fn raise(&self, asked: Asked) {
        self.asked.send_if_modified(|before| std::mem::replace(before, asked.max(*before)) < asked);
    }
}

impl ReplicaSession {
    /// Records whether the replica can use this node's pages.
    pub fn want_pages(&self, wanted: bool) {
        self.warming.raise(if wanted { Asked::ItemsAndPages } else { Asked::Items });
    }

    /// Whether the replica has applied every entry that this node held when it joined.
    pub fn is_warm(&self) -> bool {
        self.warming.is_done.load(Ordering::Acquire)
    }

    /// Queues what this node holds, as fast as the replica takes it. Returns when that is done, or the session has ended.
    pub async fn warm(self: Arc<Self>, caches: Arc<dyn Caches>) {
        let mut done = self.done.subscribe();
        tokio::select! {
            biased;
            _ = done.wait_for(|done| *done == u64::MAX) => {}
            _ = self.send_entries(caches.as_ref()) => {}
        }
    }

    async fn send_entries(&self, caches: &dyn Caches) -> Option<()> {
        let mut asked = self.warming.asked.subscribe();
        asked.wait_for(|asked| *asked >= Asked::Lease).await.ok()?;
        for key in caches.keys() {
            self.room().await;
            let now = Instant::now();
            caches.tell(&key, now, &|change| self.push(change, now));
        }
        let wanted = *asked.wait_for(|asked| *asked >= Asked::Items).await.ok()?;
        if wanted == Asked::ItemsAndPages {
            for key in caches.page_keys() {
                self.room().await;
                let now = Instant::now();
                // A write ends a page before it queues its change. So a page that is valid under the queue's lock precedes
                // the change that ends it.
                self.push_under_lock(|| caches.page(&key, now), now);
            }
        }
        let last = self.last_change();
        self.done.subscribe().wait_for(|done| *done >= last).await.ok()?;
        self.warming.is_done.store(true, Ordering::Release);
        Some(())
    }

    async fn room(&self) {
        while self.queued_bytes() > WARM_BYTES {
            sleep(PAUSE).await;
        }
        tokio::task::consume_budget().await;
    }
}
