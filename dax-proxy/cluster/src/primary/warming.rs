//! Brings a replica that has joined up to date, in the same queue as the changes (ADR 0095).
//!
//! First the primary replays the changes that the replica has missed. Then it copies its entries, unless the replica has them.
//! From then on it copies what it fills. All go in slices, and the next slice waits until the replica has applied the last. So a write waits for one slice at most.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::StreamExt as _;
use futures::stream::Fuse;
use stator_dax_cache::CacheKey;
use stator_dax_cache::store::{SLICE_KEYS, Scan};
use tokio::sync::{Mutex, watch};
use tokio::time::Instant;

use super::ReplicaSessions;
use super::replica_session::ReplicaSession;
use crate::message::CacheChange;
use crate::role::Caches;

/// Large entries end a slice early, at this size.
const SLICE_BYTES: usize = 256 * 1024;

/// The progress of warming one replica's session.
#[derive(Default)]
pub(super) struct Warming {
    asked: watch::Sender<Asked>,
    is_done: AtomicBool,
}

/// What the replica has asked for. It asks only after it has dropped what it may not keep, so nothing is sent before.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Asked {
    #[default]
    Nothing,
    /// It has asked for a lease. A replica of release 0.4 stays here, because it would store a page as an item.
    Lease,
    Items,
    ItemsAndPages,
}

/// What a session must send before its replica is warm.
pub(crate) struct Start {
    /// The replica has missed the changes after the first number, up to the second. `None`: it drops all its entries.
    pub(crate) missed: Option<Range<u64>>,
    /// Whether it needs a copy of all entries.
    pub(super) needs_scan: bool,
    pub(super) copy: SharedCopy,
}

/// The lock keeps a session that is ending from advancing the copy beside its successor.
pub(super) type SharedCopy = Arc<Mutex<CopyProgress>>;

/// How far the entries have been copied to one replica.
#[derive(Default)]
pub(super) struct CopyProgress {
    items: Option<Cursor>,
    pages: Option<Cursor>,
    /// The number of the first recent fill that the replica has not confirmed.
    next_fill: u64,
}

impl CopyProgress {
    pub(super) fn after_fill(next_fill: u64) -> SharedCopy {
        Arc::new(Mutex::new(Self { next_fill, ..Self::default() }))
    }
}

struct Cursor {
    rest: Fuse<Scan<CacheKey>>,
    /// The keys whose entries the replica has not confirmed. The next session sends them again.
    slice: Vec<CacheKey>,
}

impl Cursor {
    fn new(scan: Scan<CacheKey>) -> Self {
        Self { rest: scan.fuse(), slice: Vec::new() }
    }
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
    pub(crate) fn want_pages(&self, wanted: bool) {
        self.warming.raise(if wanted { Asked::ItemsAndPages } else { Asked::Items });
    }

    /// Whether the replica has applied every entry that this node held when the copy began.
    pub(crate) fn is_warm(&self) -> bool {
        self.warming.is_done.load(Ordering::Acquire)
    }

    /// Sends what `start` names, as fast as the replica takes it. Returns when the session has ended.
    pub(crate) async fn warm(
        self: Arc<Self>,
        start: Start,
        sessions: Arc<ReplicaSessions>,
        caches: Arc<dyn Caches>,
    ) {
        let mut done = self.done.subscribe();
        tokio::select! {
            biased;
            _ = done.wait_for(|done| *done == u64::MAX) => {}
            _ = self.send_start(start, &sessions, caches.as_ref()) => {}
        }
    }

    async fn send_start(
        &self,
        start: Start,
        sessions: &ReplicaSessions,
        caches: &dyn Caches,
    ) -> Option<()> {
        self.asked_for(Asked::Lease).await?;
        if let Some(missed) = start.missed {
            self.replay(missed, sessions, caches).await?;
        }
        self.caught_up();
        sessions.wake_election();
        let copy = &mut *start.copy.lock().await;
        let CopyProgress { items, pages, next_fill } = copy;
        let scan = async {
            if start.needs_scan {
                self.copy(items, pages, caches).await?;
            }
            self.warming.is_done.store(true, Ordering::Release);
            Some(())
        };
        tokio::join!(biased; scan, self.follow_fills(next_fill, sessions, caches)).1
    }

    async fn follow_fills(
        &self,
        next: &mut u64,
        sessions: &ReplicaSessions,
        caches: &dyn Caches,
    ) -> Option<()> {
        let mut filled = sessions.filled.subscribe();
        loop {
            let (keys, after) = sessions.state.lock().fills.slice(*next);
            if keys.is_empty() {
                filled.changed().await.ok()?;
            }
            self.send_slice(&keys, |key| self.send_item(key, caches)).await?;
            *next = after;
        }
    }

    /// Sends each missed change as an invalidation, followed by the current entry. Later changes may come in between.
    async fn replay(
        &self,
        mut missed: Range<u64>,
        sessions: &ReplicaSessions,
        caches: &dyn Caches,
    ) -> Option<()> {
        while !missed.is_empty() {
            let slice = sessions
                .with_journal(|journal| journal.slice(missed.start, missed.end, SLICE_KEYS));
            let Some((changes, reached)) = slice else {
                // New writes have pushed the rest out of the journal. The replica's next session begins without entries.
                self.condemn();
                return None;
            };
            for change in changes {
                let key = match &change {
                    CacheChange::Drop { key } => CacheKey::from_bytes(key),
                    _ => None,
                };
                self.push_copy(|| Some(change), Instant::now());
                key.iter().for_each(|(_, key)| self.send_item(key, caches));
                self.pause_if_full().await?;
            }
            self.applied().await?;
            missed.start = reached;
        }
        Some(())
    }

    async fn copy(
        &self,
        items: &mut Option<Cursor>,
        pages: &mut Option<Cursor>,
        caches: &dyn Caches,
    ) -> Option<()> {
        let items = items.get_or_insert_with(|| Cursor::new(caches.scan_items()));
        self.send_all(items, |key| self.send_item(key, caches)).await?;
        if self.asked_for(Asked::Items).await? == Asked::ItemsAndPages {
            let pages = pages.get_or_insert_with(|| Cursor::new(caches.scan_pages()));
            self.send_all(pages, |key| self.send_page(key, caches)).await?;
        }
        Some(())
    }

    async fn send_all(&self, cursor: &mut Cursor, send: impl Fn(&CacheKey)) -> Option<()> {
        loop {
            self.send_slice(&cursor.slice, &send).await?;
            cursor.slice.clear();
            let Some(slice) = cursor.rest.next().await else { return Some(()) };
            cursor.slice = slice;
        }
    }

    /// Returns when the replica has applied what `send` has queued for these keys.
    async fn send_slice(&self, keys: &[CacheKey], send: impl Fn(&CacheKey)) -> Option<()> {
        for key in keys {
            send(key);
            self.pause_if_full().await?;
        }
        // A slice of ended entries sends nothing, and so waits for nothing.
        tokio::task::yield_now().await;
        self.applied().await
    }

    fn send_item(&self, key: &CacheKey, caches: &dyn Caches) {
        let now = Instant::now();
        caches.tell(key, now, &|copy| self.push_copy(|| CacheChange::of_entry(copy), now));
    }

    /// A write ends a page before it queues its change. So a page that is valid under the queue's lock precedes the change that
    /// ends it.
    fn send_page(&self, key: &CacheKey, caches: &dyn Caches) {
        let now = Instant::now();
        self.push_copy(|| caches.page(key, self.history.is_some(), now), now);
    }

    async fn asked_for(&self, least: Asked) -> Option<Asked> {
        let mut asked = self.warming.asked.subscribe();
        asked.wait_for(|asked| *asked >= least).await.ok().map(|asked| *asked)
    }

    async fn pause_if_full(&self) -> Option<()> {
        if self.queued_bytes() > SLICE_BYTES { self.applied().await } else { Some(()) }
    }

    /// Waits until the replica has applied everything that is queued. `None`: the session has ended first.
    async fn applied(&self) -> Option<()> {
        let (last, mut done) = (self.last_change(), self.done.subscribe());
        let done = *done.wait_for(|done| *done >= last).await.ok()?;
        (done != u64::MAX).then_some(())
    }
}
