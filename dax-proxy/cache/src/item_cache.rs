//! The item cache: a store of entries, with the fences beside it.

#[cfg(test)]
mod tests;
mod tickets;

use std::hash::BuildHasher;
use std::sync::Arc;
use std::time::Duration;

use foldhash::fast::RandomState;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

pub use self::tickets::{FillTicket, WriteTicket};
use super::entry::CachedItem;
use super::fences::{Fences, FillBegin, WriteEnd, WriteVerdict};
use super::generations::TableHandle;
use super::key::CacheKey;
use super::lifetimes::{BRIEF, Doubts, Expiry, LATE_WRITES_WITHIN};
use super::store::{Store, Usage, Weigh};

/// Locks that share the fences. With 32 busy threads, two rarely wait for the same one.
const SHARDS: usize = 64;

/// The result of a fill: the item, or a failure `E` that all who wait share.
pub type FillResult<E> = Result<CachedItem, E>;

/// The future result of a fill that another request runs.
pub type Flight<E> = watch::Receiver<Option<FillResult<E>>>;

/// An item with the moment it was stored and the generation of its table then.
#[derive(Clone, Debug)]
pub struct StoredItem {
    item: CachedItem,
    stored_at: Instant,
    generation: u64,
    expiry: Expiry,
    origin: Origin,
}

/// How an item came into the cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Origin {
    /// By a write, which the observer was told of.
    Written,
    /// By a fill, or as a copy of another node's entry.
    Read,
    /// In either way, while a write of unknown outcome could still change it. The entry lives for [`BRIEF`].
    Doubted,
}

/// The part of an entry's life that is over. A copy on another node inherits it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Age {
    /// Time since the item came from the upstream.
    pub elapsed: Duration,
    /// Whether the entry lives only for [`BRIEF`].
    pub is_brief: bool,
}

impl StoredItem {
    fn new(
        table: &TableHandle,
        item: CachedItem,
        origin: Origin,
        age: Duration,
        now: Instant,
    ) -> Self {
        Self {
            expiry: table.lifetimes().expiry_of(&item, age),
            item,
            stored_at: now.checked_sub(age).unwrap_or(now),
            generation: table.generation(),
            origin,
        }
    }

    fn age(&self, now: Instant) -> Duration {
        now.saturating_duration_since(self.stored_at)
    }
}

impl Weigh for StoredItem {
    fn heap_bytes(&self) -> usize {
        self.item.heap_bytes()
    }
}

/// Learns what writes do to the cache.
pub trait Observer: Send + Sync {
    /// The entry of `key` is now this item; `None`: it was dropped. The critical section that has decided so makes this
    /// call, so that the calls for one key are in order. The call must not wait.
    fn changed(&self, key: &CacheKey, item: Option<&CachedItem>, now: Instant);
}

/// Whole items by primary key. `E` is the failure of a fill.
pub struct ItemCache<E> {
    observer: Option<Arc<dyn Observer>>,
    store: Box<dyn Store<StoredItem>>,
    /// `None`: entries do not expire (`--item-ttl-millis 0`).
    ttl: Option<Duration>,
    /// Fences and fills in flight: never more than requests in flight, and never evicted.
    shards: Box<[Mutex<Fences<Flight<E>>>]>,
    hasher: RandomState,
    doubts: Doubts,
}

/// What a reader does after a miss.
pub enum FillStart<E: Clone> {
    /// The item was stored in the meantime.
    Hit(CachedItem),
    /// The reader fetches the item and finishes the ticket.
    Lead(FillTicket<E>),
    /// The reader waits for another request, which fetches the item: see [`joined`].
    Join(Flight<E>),
}

/// How a write has ended, with the new item if it is known.
#[derive(Clone, Debug)]
pub enum WriteOutcome {
    /// The upstream has acknowledged the write, and the item is now this.
    Image(CachedItem),
    /// The write is over and may have changed the item, but the new item is not known here.
    NoImage,
    /// The upstream refused the write, and surely wrote nothing.
    NotExecuted,
    /// The write may have happened, or may still happen.
    Unknown,
}

impl<E: Clone> ItemCache<E> {
    /// Returns a cache without an observer. With a `ttl` of `None`, entries do not expire.
    pub fn new(store: Box<dyn Store<StoredItem>>, ttl: Option<Duration>) -> Arc<Self> {
        Self::observed(store, ttl, None)
    }

    /// An empty cache that reports writes to `observer`.
    pub fn observed(
        store: Box<dyn Store<StoredItem>>,
        ttl: Option<Duration>,
        observer: Option<Arc<dyn Observer>>,
    ) -> Arc<Self> {
        let shards = (0..SHARDS).map(|_| Mutex::new(Fences::default())).collect();
        Arc::new(Self {
            observer,
            store,
            ttl,
            shards,
            hasher: RandomState::default(),
            doubts: Doubts::default(),
        })
    }

    /// Returns the entry of `key`, if it may be served. It never waits for one of the cache's own locks.
    pub fn lookup(&self, table: &TableHandle, key: &[u8], now: Instant) -> Option<CachedItem> {
        let stored = self.store.get(key).filter(|_| !table.is_suspended())?;
        Some(self.valid(table, key, stored, now)?.item)
    }

    /// Returns the entry of `key` for a comparison. That does not count as a use, and works while hits are suspended.
    pub fn held(&self, table: &TableHandle, key: &CacheKey, now: Instant) -> Option<CachedItem> {
        Some(self.peek(table, key, now)?.item)
    }

    /// Returns the age of the entry of `key`, or else that of an entry which is filled now.
    pub fn age_of(&self, table: &TableHandle, key: &CacheKey, now: Instant) -> Age {
        match self.peek(table, key, now) {
            Some(stored) => {
                Age { elapsed: stored.age(now), is_brief: stored.origin == Origin::Doubted }
            }
            None => Age { elapsed: Duration::ZERO, is_brief: self.doubts.has(key, now) },
        }
    }

    /// A reader has missed. It fetches the item, or waits for the request that already does.
    pub fn start_fill(
        self: &Arc<Self>,
        table: &TableHandle,
        key: &CacheKey,
        now: Instant,
    ) -> FillStart<E> {
        let (sender, receiver) = watch::channel(None);
        let generation = table.generation();
        let mut fences = self.shard(key).lock();
        // A fill that ended between the caller's lookup and this lock has stored its item by now.
        if let Some(item) = self.lookup(table, key.as_bytes(), now) {
            return FillStart::Hit(item);
        }
        match fences.begin_fill(key, generation, receiver) {
            FillBegin::Join(flight) => FillStart::Join(flight),
            FillBegin::Lead(fence) => FillStart::Lead(FillTicket {
                cache: Arc::clone(self),
                table: table.clone(),
                key: key.clone(),
                age: Age::default(),
                generation,
                fence: Some(fence),
                sender,
            }),
        }
    }

    /// A write of `key` is about to be sent. If the ticket is dropped, the outcome counts as unknown, so the caller
    /// must not await anything between this call and the sending.
    pub fn start_write(self: &Arc<Self>, table: &TableHandle, key: CacheKey) -> WriteTicket<E> {
        self.shard(&key).lock().begin_write(&key);
        WriteTicket {
            cache: Arc::clone(self),
            table: table.clone(),
            key,
            generation: table.generation(),
            open: true,
        }
    }

    /// Replaces the entry `held` by the same item in other encodings, if the cache still holds it.
    pub fn reencode(&self, key: CacheKey, held: &CachedItem, item: CachedItem) {
        // Writes change the store under the same lock, so this cannot bring back an entry that they have dropped.
        let _fences = self.shard(&key).lock();
        if let Some(stored) = self.store.peek(key.as_bytes()).filter(|stored| stored.item.is(held))
        {
            self.store.insert(key, StoredItem { item, ..stored });
        }
    }

    /// The item was changed past this cache. The entry is dropped. A fill in flight is answered to its readers and not
    /// stored. For the fences this is a write that begins and ends at once.
    pub fn changed_elsewhere(self: &Arc<Self>, table: &TableHandle, key: CacheKey, now: Instant) {
        self.start_write(table, key).finish(WriteOutcome::NoImage, now);
    }

    /// Makes the entries of `key` that are stored within `period` live only for [`BRIEF`].
    pub fn doubt(&self, key: &CacheKey, period: Duration, now: Instant) {
        self.doubts.add(key, period, now);
    }

    /// Keeps the entry of `key`, but ends its pages and has the observer drop the copies that others hold.
    pub fn end_copies(&self, table: &TableHandle, key: &CacheKey, now: Instant) {
        let _fences = self.shard(key).lock();
        table.end_pages_of(key);
        self.tell(key, None, now);
    }

    /// Whether the entry of `key` comes from a write, so that everybody who follows this cache has heard of it.
    pub fn is_written(&self, key: &CacheKey) -> bool {
        self.store.peek(key.as_bytes()).is_some_and(|stored| stored.origin == Origin::Written)
    }

    /// Stores a copy of the primary's entry. Unlike a write, it ends no page and is not reported to the observer.
    pub fn store_copy(
        &self,
        table: &TableHandle,
        key: CacheKey,
        item: CachedItem,
        age: Duration,
        now: Instant,
    ) {
        let origin = if self.doubts.has(&key, now) { Origin::Doubted } else { Origin::Read };
        let stored = StoredItem::new(table, item, origin, age, now);
        let fences = self.shard(&key).lock();
        if !fences.has_write(&key) {
            self.store.insert(key, stored);
        }
    }

    /// Whether a write of the key through this cache is in flight.
    pub fn has_write(&self, key: &CacheKey) -> bool {
        self.shard(key).lock().has_write(key)
    }

    /// Returns the keys of all stored entries, including those that are no longer valid.
    pub fn keys(&self) -> Vec<CacheKey> {
        self.store.keys()
    }

    /// Passes the entry of a key and its age to `tell`, if the entry is valid and not brief. This happens in the
    /// critical section of the key.
    pub fn tell_held(
        &self,
        table: &TableHandle,
        key: &CacheKey,
        now: Instant,
        tell: impl FnOnce(&CachedItem, Duration),
    ) {
        let _fences = self.shard(key).lock();
        if let Some(stored) = self.peek(table, key, now)
            && stored.origin != Origin::Doubted
        {
            tell(&stored.item, stored.age(now));
        }
    }

    /// Returns how full the item cache is.
    pub fn usage(&self) -> Usage {
        self.store.usage()
    }

    /// Number of keys with a fill or a write in flight.
    pub fn in_flight(&self) -> usize {
        self.shards.iter().map(|shard| shard.lock().len()).sum()
    }

    fn peek(&self, table: &TableHandle, key: &CacheKey, now: Instant) -> Option<StoredItem> {
        self.valid(table, key.as_bytes(), self.store.peek(key.as_bytes())?, now)
    }

    /// Returns the entry unless it has ended.
    fn valid(
        &self,
        table: &TableHandle,
        key: &[u8],
        mut stored: StoredItem,
        now: Instant,
    ) -> Option<StoredItem> {
        let (age, lifetimes) = (stored.age(now), table.lifetimes());
        if stored.generation != table.generation()
            || lifetimes.ttl_or(self.ttl).is_some_and(|ttl| age >= ttl)
            || (stored.origin == Origin::Doubted && age >= BRIEF)
        {
            return None;
        }
        if !lifetimes.is_current(stored.expiry) {
            stored.expiry = lifetimes.expiry_of(&stored.item, age);
            self.keep_expiry(CacheKey::compact(key), &stored);
        }
        (!stored.expiry.has_ended(age)).then_some(stored)
    }

    /// Saves a recomputed expiry, unless the key is locked. The next hit then computes it again.
    #[cold]
    fn keep_expiry(&self, key: CacheKey, computed: &StoredItem) {
        if let Some(_fences) = self.shard(&key).try_lock()
            && let Some(stored) = self.store.peek(key.as_bytes())
            && (stored.stored_at, &stored.item) == (computed.stored_at, &computed.item)
        {
            self.store.insert(key, StoredItem { expiry: computed.expiry, ..stored });
        }
    }

    fn shard(&self, key: &CacheKey) -> &Mutex<Fences<Flight<E>>> {
        let hash = self.hasher.hash_one(key);
        #[expect(clippy::cast_possible_truncation, reason = "any bits of a hash will do")]
        let index = hash as usize % SHARDS;
        #[expect(clippy::indexing_slicing, reason = "the remainder is below the number of shards")]
        &self.shards[index]
    }

    fn end_write(&self, ticket: &WriteTicket<E>, outcome: WriteOutcome, now: Instant) {
        let WriteTicket { table, key, generation, .. } = ticket;
        let (end, image) = match outcome {
            WriteOutcome::Image(item) => (WriteEnd::Acknowledged, Some(item)),
            WriteOutcome::NoImage => (WriteEnd::Acknowledged, None),
            WriteOutcome::NotExecuted => (WriteEnd::NotExecuted, None),
            WriteOutcome::Unknown => (WriteEnd::Unknown, None),
        };
        if end == WriteEnd::Unknown {
            self.doubts.add(key, LATE_WRITES_WITHIN, now);
        }
        let image = image.map(|item| {
            let origin = if self.doubts.has(key, now) { Origin::Doubted } else { Origin::Written };
            StoredItem::new(table, item, origin, Duration::ZERO, now)
        });
        // For every other fill and write of the key, the verdict and the change are one step.
        let mut fences = self.shard(key).lock();
        if end != WriteEnd::NotExecuted {
            table.end_pages_of(key);
        }
        match (fences.end_write(key, end), image) {
            (WriteVerdict::Store, Some(stored)) => {
                // The observer cannot tell others that an entry is brief, so they get none.
                self.tell(key, (stored.origin == Origin::Written).then_some(&stored.item), now);
                // The whole table was dropped since the write began: the upstream may have executed another write after
                // this one, of which only the table is known. This looks after the observer was told, so that it learns
                // of a drop that comes now after this.
                if table.generation() != *generation {
                    self.tell(key, None, now);
                    self.store.remove(key.as_bytes());
                    return;
                }
                self.store.insert(key.clone(), StoredItem { generation: *generation, ..stored });
            }
            (WriteVerdict::Store, None) | (WriteVerdict::Drop, _) => {
                self.tell(key, None, now);
                self.store.remove(key.as_bytes());
            }
            (WriteVerdict::Leave, _) => {}
        }
    }

    fn tell(&self, key: &CacheKey, item: Option<&CachedItem>, now: Instant) {
        if let Some(observer) = &self.observer {
            observer.changed(key, item, now);
        }
    }

    #[cfg(test)]
    pub(super) fn plant(&self, bug: Option<super::fences::PlantedBug>) {
        for shard in &self.shards {
            shard.lock().planted_bug = bug;
        }
    }
}

/// Waits for the fill of another request. `None`: that request has gone without a result, so the caller looks again.
pub async fn joined<T: Clone>(mut flight: watch::Receiver<Option<T>>) -> Option<T> {
    match flight.wait_for(Option::is_some).await {
        Ok(result) => result.clone(),
        Err(_) => None,
    }
}
