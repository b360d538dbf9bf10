//! The item cache: a store of entries, with the fences beside it.

mod stored;
#[cfg(test)]
mod tests;
mod tickets;

use std::hash::BuildHasher;
use std::sync::Arc;
use std::time::Duration;

use foldhash::fast::RandomState;
use futures::StreamExt as _;
use parking_lot::Mutex;
use stator_change_feed::Version;
use tokio::sync::watch;
use tokio::time::Instant;

use self::stored::Origin;
pub use self::stored::StoredItem;
pub use self::tickets::{FillTicket, WriteTicket};
use super::entry::CachedItem;
use super::fences::{Fences, FillBegin, WriteEnd, WriteVerdict};
use super::generations::{Generations, Images, TableHandle};
use super::key::{CacheKey, split_stored, stored_key};
use super::lifetimes::LATE_WRITES_WITHIN;
use super::store::{Scan, Store, Sweep, Usage};

/// Locks that share the fences. With 32 busy threads, two rarely wait for the same one.
const SHARDS: usize = 64;

/// The result of a fill: the item, or a failure `E` that all who wait share.
pub type FillResult<E> = Result<CachedItem, E>;

/// The future result of a fill that another request runs.
pub type Flight<E> = watch::Receiver<Option<FillResult<E>>>;

/// The part of an entry's life that is over. A copy on another node inherits it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Age {
    /// Time since the item came from the upstream.
    pub elapsed: Duration,
    /// Whether the entry lives only for [`BRIEF`](crate::lifetimes::BRIEF).
    pub is_brief: bool,
}

/// An entry that another node may store, too.
pub struct EntryCopy<'a> {
    pub key: &'a CacheKey,
    pub item: &'a CachedItem,
    pub age: Duration,
    table: &'a TableHandle,
    generation: u64,
}

impl EntryCopy<'_> {
    /// Whether the table has not been dropped since. The lock of the key does not hold up a drop, so whoever queues the copy
    /// checks this under the lock of that queue.
    pub fn is_current(&self) -> bool {
        self.table.generation() == self.generation
    }
}

/// Learns what writes and fills do to the cache.
pub trait Observer: Send + Sync {
    /// The entry of `key` is now this item; `None`: it was dropped. The critical section that has decided so makes this
    /// call, so that the calls for one key are in order. The call must not wait.
    fn changed(&self, key: &CacheKey, item: Option<&CachedItem>, now: Instant);

    /// A fill has stored the entry of `key`. The call must not wait.
    fn filled(&self, _key: &CacheKey) {}
}

/// Whole items by primary key. `E` is the failure of a fill.
pub struct ItemCache<E> {
    observer: Option<Arc<dyn Observer>>,
    store: Box<dyn Store<StoredItem>>,
    /// The TTL of tables that have none of their own. `None`: entries do not expire.
    ttl: Option<Duration>,
    /// Fences and fills in flight: never more than requests in flight, and never evicted.
    shards: Box<[Mutex<Fences<Flight<E>>>]>,
    hasher: RandomState,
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

/// What a change that the feed has reported did to the cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reported {
    /// The entry already had the change.
    Known,
    /// The entry was older, and is dropped.
    Dropped,
    /// There was no entry.
    NotHeld,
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
        Arc::new(Self { observer, store, ttl, shards, hasher: RandomState::default() })
    }

    /// Returns the entry of `key`, if it may be served. It never waits for one of the cache's own locks.
    pub fn lookup(&self, table: &TableHandle, key: &[u8], now: Instant) -> Option<CachedItem> {
        // First the mark: an entry that is found afterwards has every change that the mark covers.
        let (is_marked, generation) = (table.is_marked(now), table.generation());
        let stored = self.store.get(&stored_key(generation, key)).filter(|_| is_marked)?;
        Some(self.valid((table, generation), key, stored, now)?.item)
    }

    /// Returns the entry of `key` for a comparison. That does not count as a use, and works while hits are paused.
    pub fn held(&self, table: &TableHandle, key: &CacheKey, now: Instant) -> Option<CachedItem> {
        Some(self.peek(table, key, now)?.item)
    }

    /// Returns the age of the entry of `key`, or else that of an entry which is filled now.
    pub fn age_of(&self, table: &TableHandle, key: &CacheKey, now: Instant) -> Age {
        match self.peek(table, key, now) {
            Some(stored) => {
                Age { elapsed: stored.age(now), is_brief: stored.origin == Origin::Doubted }
            }
            None => Age { elapsed: Duration::ZERO, is_brief: table.is_doubted(key, now) },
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
                version: None,
                generation,
                fence: Some(fence),
                sender,
            }),
        }
    }

    /// A write of `key` is about to be sent. If the ticket is dropped, the outcome counts as unknown, so the caller
    /// must not await anything between this call and the sending.
    pub fn start_write(self: &Arc<Self>, table: &TableHandle, key: CacheKey) -> WriteTicket<E> {
        let fence = self.shard(&key).lock().begin_write(&key);
        WriteTicket {
            fence,
            version: None,
            cache: Arc::clone(self),
            table: table.clone(),
            key,
            generation: table.generation(),
            open: true,
        }
    }

    /// Replaces the entry `held` by the same item in other encodings, if the cache still holds it.
    pub fn reencode(
        &self,
        table: &TableHandle,
        key: &CacheKey,
        held: &CachedItem,
        item: CachedItem,
    ) {
        // Writes change the store under the same lock, so this cannot bring back an entry that they have dropped.
        let _fences = self.shard(key).lock();
        let key = stored_key(table.generation(), key.as_bytes());
        if let Some(stored) = self.store.peek(&key).filter(|stored| stored.item.is(held)) {
            self.store.insert(&key, StoredItem { item, ..stored });
        }
    }

    /// The item was changed past this cache. The entry is dropped. A fill in flight is answered to its readers and not
    /// stored. For the fences this is a write that begins and ends at once.
    pub fn changed_elsewhere(self: &Arc<Self>, table: &TableHandle, key: CacheKey, now: Instant) {
        self.start_write(table, key).finish(WriteOutcome::NoImage, now);
    }

    /// The change feed has reported that the item was changed at `version`. The entry stays only if it has that change.
    pub fn changed_at(
        self: &Arc<Self>,
        table: &TableHandle,
        key: CacheKey,
        version: Version,
        now: Instant,
    ) -> Reported {
        let held = self.store.peek(&stored_key(table.generation(), key.as_bytes()));
        let Some(known) = held.as_ref().filter(|held| held.version >= version) else {
            self.start_write(table, key)
                .versioned(Some(version))
                .finish(WriteOutcome::NoImage, now);
            return if held.is_some() { Reported::Dropped } else { Reported::NotHeld };
        };
        // A write through this cache has ended the pages and the copies of others. A fill has not.
        if known.origin != Origin::Written {
            self.end_copies(table, &key, now);
        }
        Reported::Known
    }

    /// Keeps the entry of `key`, but ends its pages and has the observer drop the copies that others hold.
    pub fn end_copies(&self, table: &TableHandle, key: &CacheKey, now: Instant) {
        let _fences = self.shard(key).lock();
        table.end_pages_of(key, now);
        self.tell(key, None, now);
    }

    /// Whether the entry of `key` comes from a write, so that everybody who follows this cache has heard of it.
    pub fn is_written(&self, table: &TableHandle, key: &CacheKey) -> bool {
        self.store
            .peek(&stored_key(table.generation(), key.as_bytes()))
            .is_some_and(|stored| stored.origin == Origin::Written)
    }

    /// Stores a copy of the primary's entry. Unlike a write, it ends no page and is not reported to the observer.
    ///
    /// It is ignored if this node holds the same item, or is fetching it. Storing a key twice would move it out of probation.
    pub fn store_copy(
        &self,
        table: &TableHandle,
        key: &CacheKey,
        item: CachedItem,
        age: Duration,
        now: Instant,
    ) {
        let origin = if table.is_doubted(key, now) { Origin::Doubted } else { Origin::Read };
        let (generation, stored) =
            (table.generation(), StoredItem::new(table, item, origin, age, now));
        if self.held(table, key, now).is_some_and(|held| held.resembles(&stored.item)) {
            return;
        }
        let fences = self.shard(key).lock();
        if !fences.has_write(key) && !fences.will_store(key, generation) {
            self.store.insert(&stored_key(generation, key.as_bytes()), stored);
        }
    }

    /// Whether a write of the key through this cache is in flight.
    pub fn has_write(&self, key: &CacheKey) -> bool {
        self.shard(key).lock().has_write(key)
    }

    /// Returns the keys of the entries, in slices. Those of dropped tables are left out.
    pub fn scan(&self, generations: Arc<Generations>) -> Scan<CacheKey> {
        let cache_keys = move |slice: Vec<Vec<u8>>| {
            let census = generations.census();
            let cache_key = |stored: &Vec<u8>| {
                let (generation, rest) = split_stored(stored)?;
                Some(CacheKey::new(census.table(generation)?.id(), |out| out.extend(rest)))
            };
            slice.iter().filter_map(cache_key).collect()
        };
        self.store.scan().map(cache_keys).boxed()
    }

    /// Frees the memory of ended entries: see [`Store::reclaim`].
    pub fn reclaim(&self, generations: &Generations, now: Instant) -> bool {
        let census = generations.census();
        let has_ended = |key: &[u8], stored: &StoredItem| {
            let (generation, _) = split_stored(key).expect("a stored key begins with a generation");
            census.has_ended(generation, |table| {
                let (age, lifetimes) = (stored.age(now), table.lifetimes());
                let expiry = match lifetimes.is_current(stored.expiry) {
                    true => stored.expiry,
                    false => lifetimes.expiry_of(&stored.item, age),
                };
                stored.is_too_old(table, self.ttl, age)
                    || (expiry.has_ended(age) && !table.is_fed())
            })
        };
        self.store.reclaim(&Sweep { drops: census.drops, has_ended: &has_ended })
    }

    /// Passes the entry of a key to `tell`, if the entry is valid and not brief. This happens in the
    /// critical section of the key.
    pub fn tell_held(
        &self,
        table: &TableHandle,
        key: &CacheKey,
        now: Instant,
        tell: impl FnOnce(&EntryCopy<'_>),
    ) {
        let _fences = self.shard(key).lock();
        let generation = table.generation();
        if let Some(stored) = self.peek(table, key, now)
            && stored.origin != Origin::Doubted
        {
            tell(&EntryCopy { key, item: &stored.item, age: stored.age(now), table, generation });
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
        let generation = table.generation();
        let stored = self.store.peek(&stored_key(generation, key.as_bytes()))?;
        self.valid((table, generation), key.as_bytes(), stored, now)
    }

    /// Returns the entry, which was found under that generation of its table, unless it has ended.
    fn valid(
        &self,
        (table, generation): (&TableHandle, u64),
        key: &[u8],
        mut stored: StoredItem,
        now: Instant,
    ) -> Option<StoredItem> {
        let (age, lifetimes) = (stored.age(now), table.lifetimes());
        if stored.is_too_old(table, self.ttl, age) {
            return None;
        }
        if !lifetimes.is_current(stored.expiry) {
            stored.expiry = lifetimes.expiry_of(&stored.item, age);
            self.keep_expiry(generation, key, &stored);
        }
        // The change feed reports the deletion of an expired item.
        (!stored.expiry.has_ended(age) || table.is_fed()).then_some(stored)
    }

    /// Saves a recomputed expiry, unless the key is locked. The next hit then computes it again.
    #[cold]
    fn keep_expiry(&self, generation: u64, key: &[u8], computed: &StoredItem) {
        let Some(_fences) = self.shard_of(key).try_lock() else { return };
        let key = stored_key(generation, key);
        if let Some(stored) = self.store.peek(&key)
            && (stored.stored_at, &stored.item) == (computed.stored_at, &computed.item)
        {
            self.store.insert(&key, StoredItem { expiry: computed.expiry, ..stored });
        }
    }

    fn shard(&self, key: &CacheKey) -> &Mutex<Fences<Flight<E>>> {
        self.shard_of(key.as_bytes())
    }

    fn shard_of(&self, key: &[u8]) -> &Mutex<Fences<Flight<E>>> {
        let hash = self.hasher.hash_one(key);
        #[expect(clippy::cast_possible_truncation, reason = "any bits of a hash will do")]
        let index = hash as usize % SHARDS;
        #[expect(clippy::indexing_slicing, reason = "the remainder is below the number of shards")]
        &self.shards[index]
    }

    fn end_write(&self, ticket: &WriteTicket<E>, outcome: WriteOutcome, now: Instant) {
        let WriteTicket { table, key, generation, fence, version, .. } = ticket;
        let (end, image) = match outcome {
            WriteOutcome::Image(item) => (WriteEnd::Acknowledged(*version), Some(item)),
            WriteOutcome::NoImage => (WriteEnd::Acknowledged(*version), None),
            WriteOutcome::NotExecuted => (WriteEnd::NotExecuted, None),
            WriteOutcome::Unknown => (WriteEnd::Unknown, None),
        };
        if end == WriteEnd::Unknown {
            table.doubt(Some(key), LATE_WRITES_WITHIN, now);
        }
        let image = image.map(|item| {
            let origin = if table.is_doubted(key, now) { Origin::Doubted } else { Origin::Written };
            StoredItem::new(table, item, origin, Duration::ZERO, now).with_version(*version)
        });
        // For every other fill and write of the key, the verdict and the change are one step.
        let mut fences = self.shard(key).lock();
        if end != WriteEnd::NotExecuted {
            let before = table.traces_indexes().then(|| self.held(table, key, now)).flatten();
            let after = image.as_ref().map(|stored| &stored.item);
            table.end_pages_of_write(key, Images { before: before.as_ref(), after }, now);
        }
        match (fences.end_write(key, *fence, end), image) {
            (WriteVerdict::Store, Some(stored)) => {
                // The observer cannot tell others that an entry is brief, so they get none.
                self.tell(key, (stored.origin == Origin::Written).then_some(&stored.item), now);
                // The whole table was dropped since the write began: the upstream may have executed another write after
                // this one, of which only the table is known. This looks after the observer was told, so that it learns
                // of a drop that comes now after this.
                if table.generation() != *generation {
                    self.tell(key, None, now);
                    self.store.remove(&stored_key(table.generation(), key.as_bytes()));
                    return;
                }
                self.store.insert(&stored_key(*generation, key.as_bytes()), stored);
            }
            (WriteVerdict::Store, None) | (WriteVerdict::Drop, _) => {
                self.tell(key, None, now);
                self.store.remove(&stored_key(table.generation(), key.as_bytes()));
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
