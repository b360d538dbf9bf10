//! The item cache: a store of entries, with the fences beside it.

use std::hash::BuildHasher;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use foldhash::fast::RandomState;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use super::entry::CachedItem;
use super::fences::{Fences, FillBegin, FillFence, WriteEnd, WriteVerdict};
use super::generations::TableHandle;
use super::key::CacheKey;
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
    /// The store has acknowledged the write, and the item is now this.
    Image(CachedItem),
    /// The store has acknowledged the write, but the new item is not known here.
    NoImage,
    /// The store refused the write, and surely wrote nothing.
    NotExecuted,
    /// The write may have happened.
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
        Arc::new(Self { observer, store, ttl, shards, hasher: RandomState::default() })
    }

    /// The entry of `key`, if it is still valid. Takes none of the cache's own locks.
    pub fn lookup(&self, table: &TableHandle, key: &[u8], now: Instant) -> Option<CachedItem> {
        let stored = self.store.get(key)?;
        let expired =
            self.ttl.is_some_and(|ttl| now.saturating_duration_since(stored.stored_at) >= ttl);
        (!expired && stored.generation == table.generation()).then_some(stored.item)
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
                key: key.clone(),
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

    /// Adds the answer in the native protocol to the entry that was looked up, if the cache still holds it.
    pub fn add_native(&self, key: CacheKey, held: &CachedItem, answer: Bytes) {
        // Writes change the store under the same lock, so this cannot bring back an entry that they have dropped.
        let _fences = self.shard(&key).lock();
        let Some(stored) = self.store.get(key.as_bytes()) else {
            return;
        };
        if !stored.item.is(held) {
            return;
        }
        if let Some(item) = stored.item.with_native(answer) {
            self.store.insert(key, StoredItem { item, ..stored });
        }
    }

    /// The item was changed past this cache. The entry is dropped. A fill in flight is answered to its readers and not
    /// stored. For the fences this is a write of unknown outcome that begins and ends at once.
    pub fn changed_elsewhere(self: &Arc<Self>, table: &TableHandle, key: CacheKey, now: Instant) {
        self.start_write(table, key).finish(WriteOutcome::Unknown, now);
    }

    /// Whether a write of the key through this cache is in flight.
    pub fn has_write(&self, key: &CacheKey) -> bool {
        self.shard(key).lock().has_write(key)
    }

    /// Returns the keys of all stored entries, including those that are no longer valid.
    pub fn keys(&self) -> Vec<CacheKey> {
        self.store.keys()
    }

    /// Passes the entry of a key and its age to `tell`, if the entry is still valid. This happens in the critical
    /// section of the key.
    pub fn tell_held(
        &self,
        table: &TableHandle,
        key: &CacheKey,
        now: Instant,
        tell: impl FnOnce(&CachedItem, Duration),
    ) {
        let _fences = self.shard(key).lock();
        if let (Some(item), Some(stored)) =
            (self.lookup(table, key.as_bytes(), now), self.store.get(key.as_bytes()))
        {
            tell(&item, now.saturating_duration_since(stored.stored_at));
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
        // For every other fill and write of the key, the verdict and the change are one step.
        let mut fences = self.shard(key).lock();
        match (fences.end_write(key, end), image) {
            (WriteVerdict::Store, Some(item)) => {
                self.tell(key, Some(&item), now);
                // The whole table was dropped since the write began: the store may have executed another write after
                // this one, of which only the table is known. This looks after the observer was told, so that it learns
                // of a drop that comes now after this.
                if table.generation() != *generation {
                    self.tell(key, None, now);
                    self.store.remove(key.as_bytes());
                    return;
                }
                self.store.insert(
                    key.clone(),
                    StoredItem { item, stored_at: now, generation: *generation },
                );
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

/// Must be finished. If a ticket is dropped instead, the readers that wait are woken, and one of them fetches the item.
#[must_use]
pub struct FillTicket<E: Clone> {
    cache: Arc<ItemCache<E>>,
    key: CacheKey,
    /// Generation of the table when the fill began. If the table was dropped since, the item is stored as a miss.
    generation: u64,
    /// `None` after the end of the fill.
    fence: Option<FillFence>,
    sender: watch::Sender<Option<FillResult<E>>>,
}

impl<E: Clone> FillTicket<E> {
    /// Stores the item if the fences allow it, and hands the result to all who wait. Failures are not stored.
    pub fn finish(self, result: FillResult<E>, now: Instant) {
        self.finish_storing(result, true, now);
    }

    /// As [`FillTicket::finish`], but stores nothing.
    pub fn finish_without_storing(self, result: FillResult<E>, now: Instant) {
        self.finish_storing(result, false, now);
    }

    fn finish_storing(mut self, result: FillResult<E>, may_store: bool, now: Instant) {
        self.end(result.as_ref().ok().filter(|_| may_store), now);
        self.sender.send_replace(Some(result));
    }

    fn end(&mut self, item: Option<&CachedItem>, now: Instant) {
        let Some(fence) = self.fence.take() else {
            return;
        };
        let mut fences = self.cache.shard(&self.key).lock();
        if let (true, Some(item)) = (fences.end_fill(&self.key, fence), item) {
            let stored =
                StoredItem { item: item.clone(), stored_at: now, generation: self.generation };
            self.cache.store.insert(self.key.clone(), stored);
        }
    }
}

impl<E: Clone> Drop for FillTicket<E> {
    fn drop(&mut self) {
        self.end(None, Instant::now());
    }
}

/// Must be finished with the outcome of the write. If a ticket is dropped instead, the outcome is unknown and the key
/// is dropped.
#[must_use]
pub struct WriteTicket<E: Clone> {
    cache: Arc<ItemCache<E>>,
    table: TableHandle,
    key: CacheKey,
    /// Generation of the table when the write began.
    generation: u64,
    open: bool,
}

impl<E: Clone> WriteTicket<E> {
    /// Ends the write. Called before the writer is answered (rule 5).
    pub fn finish(mut self, outcome: WriteOutcome, now: Instant) {
        self.open = false;
        self.cache.end_write(&self, outcome, now);
    }

    /// Returns the key of the item that is being written.
    pub fn key(&self) -> &CacheKey {
        &self.key
    }
}

impl<E: Clone> Drop for WriteTicket<E> {
    fn drop(&mut self) {
        if self.open {
            self.cache.end_write(self, WriteOutcome::Unknown, Instant::now());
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cache::store::MokaStore;
    use crate::cache::{Generations, TableId};

    /// Of a write that the store executed later, perhaps only the table is known. Other nodes hold what the observer
    /// sends them.
    #[test]
    fn a_write_that_ends_after_its_table_was_dropped_is_told_as_unknown() {
        #[derive(Default)]
        struct Told(Mutex<Vec<bool>>);
        impl Observer for Told {
            fn changed(&self, _: &CacheKey, item: Option<&CachedItem>, _: Instant) {
                self.0.lock().push(item.is_some());
            }
        }
        let (generations, told) = (Generations::default(), Arc::<Told>::default());
        let table = generations.handle(TableId::from_text("t"));
        let observer = Arc::clone(&told) as Arc<dyn Observer>;
        let store = Box::new(MokaStore::new(1 << 20));
        let cache = ItemCache::<()>::observed(store, None, Some(observer));
        let key = CacheKey::new(table.id(), |out| out.push(1));
        let ticket = cache.start_write(&table, key);
        generations.drop_table(&table);
        ticket.finish(WriteOutcome::Image(CachedItem::Absent), Instant::now());
        assert_eq!(told.0.lock().last(), Some(&false));
    }

    /// Entries expire; with an item TTL of 0 they do not.
    #[test]
    fn an_entry_lives_for_its_ttl_or_for_ever() {
        let table = Generations::default().handle(TableId::from_text("t"));
        let now = Instant::now();
        let minute = Duration::from_secs(60);
        let year = minute * 60 * 24 * 365;
        for (ttl, after, held) in
            [(Some(minute), minute / 2, true), (Some(minute), minute, false), (None, year, true)]
        {
            let cache = ItemCache::<()>::new(Box::new(MokaStore::new(1 << 20)), ttl);
            let key = CacheKey::new(table.id(), |out| out.push(1));
            let ticket = cache.start_write(&table, key.clone());
            ticket.finish(WriteOutcome::Image(CachedItem::Absent), now);
            let found = cache.lookup(&table, key.as_bytes(), now + after);
            assert_eq!(found.is_some(), held, "{ttl:?} after {after:?}");
        }
    }

    #[tokio::test]
    async fn ten_thousand_misses_of_one_key_are_one_read() {
        const READERS: usize = 10_000;
        let table = Generations::default().handle(TableId::from_text("t"));
        let cache = ItemCache::<()>::new(Box::new(MokaStore::new(1 << 20)), None);
        let key = CacheKey::new(table.id(), |out| out.push(1));
        let waiting = Arc::new(tokio::sync::Barrier::new(READERS));
        let readers = (0..READERS).map(|_| {
            let (table, cache, key) = (table.clone(), Arc::clone(&cache), key.clone());
            let waiting = Arc::clone(&waiting);
            async move {
                let start = cache.start_fill(&table, &key, Instant::now());
                // The store answers only when all have asked.
                waiting.wait().await;
                match start {
                    FillStart::Lead(ticket) => {
                        ticket.finish(Ok(CachedItem::Absent), Instant::now());
                        1
                    }
                    FillStart::Join(flight) => {
                        assert!(matches!(joined(flight).await, Some(Ok(_))));
                        0
                    }
                    FillStart::Hit(_) => panic!("nothing was there"),
                }
            }
        });
        let reads = futures::future::join_all(readers).await;
        assert_eq!(reads.iter().sum::<usize>(), 1);
    }

    /// A native answer is added only to the entry that it was made of, and never brings a dropped entry back (invariant
    /// 6).
    #[test]
    fn a_native_answer_belongs_to_one_entry() {
        let table = Generations::default().handle(TableId::from_text("t"));
        let cache = ItemCache::<()>::new(Box::new(MokaStore::new(1 << 20)), None);
        let key = CacheKey::new(table.id(), |out| out.push(1));
        let now = Instant::now();
        let item = || CachedItem::from_item_json(br#"{"pk":{"S":"a"}}"#);
        let write = |item| {
            let ticket = cache.start_write(&table, key.clone());
            ticket.finish(WriteOutcome::Image(item), now);
        };
        let held = || cache.lookup(&table, key.as_bytes(), now);
        let native = || held().and_then(|item| item.native().cloned());
        let answer = Bytes::from_static(b"\x80\xf6");

        write(item());
        let first = held().unwrap();
        cache.add_native(key.clone(), &first, answer.clone());
        assert_eq!(native(), Some(answer.clone()));
        assert_eq!(held().unwrap().answer(), first.answer());
        // Another entry with the same content does not count.
        write(item());
        cache.add_native(key.clone(), &first, answer.clone());
        assert_eq!(native(), None);
        // A dropped entry stays dropped.
        let second = held().unwrap();
        cache.changed_elsewhere(&table, key.clone(), now);
        cache.add_native(key.clone(), &second, answer);
        assert!(held().is_none());
    }
}
