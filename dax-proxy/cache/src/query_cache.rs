//! The query cache: whole pages of Query and Scan, found by the full normalised request.
//!
//! A page lives to its TTL, or until a write in its [`PageScope`]. It does not fill the item cache
//! (docs/internals/dynamodb.md, "DAX behaviour"). Of several equal requests that miss at once, one asks the upstream.
//!
//! A fill takes the stamp of its scope before it reads. A write changes that stamp after the upstream has executed it, and before
//! it is acknowledged. So a page from a consistent read is never served, or joined, once it lacks an acknowledged write.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use parking_lot::Mutex;
use stator_dax_codec::native::NO_ERROR;
use tokio::sync::watch;
use tokio::time::Instant;

use super::generations::{Generations, PageStamp, TableHandle};
use super::key::CacheKey;
use super::lifetimes::BRIEF;
use super::page_scope::{CopiedScope, PageScope};
use super::store::{Scan, Store, Sweep, Usage, Weigh};

/// The lifetime of a page that may lack a write: its read may have lagged, or its scope is [`PageScope::Unreported`].
/// It is within the delay that a coherent cache and a sidecar promise.
const UNSURE_FOR: Duration = Duration::from_secs(1);

/// How a missing page is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PageFill {
    /// The writes that end the page.
    pub scope: PageScope,
    /// Whether the read is eventually consistent. Soon after a write in its scope, the page then lives for only a second.
    pub may_lag: bool,
}

/// A page without `ConsumedCapacity`, in one encoding. The two protocols have different keys, so no page needs both.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QueryPage {
    /// As the upstream answered it. A page of the native protocol stays so until its first hit.
    Json {
        body: Bytes,
        /// CRC-32 (IEEE) of `body`.
        crc32: u32,
    },
    /// An answer of the native protocol.
    Native(Bytes),
}

impl QueryPage {
    /// Makes a page of an answer in either encoding. Those of the native protocol begin with a byte that JSON cannot have.
    pub fn new(body: Bytes) -> Self {
        match body.first() {
            Some(&NO_ERROR) => Self::Native(body),
            _ => Self::Json { crc32: crc32fast::hash(&body), body },
        }
    }

    pub fn bytes(&self) -> &Bytes {
        let (Self::Json { body, .. } | Self::Native(body)) = self;
        body
    }
}

/// A page, and the state of its table when its read began.
#[derive(Clone, Debug)]
pub struct StoredPage {
    page: QueryPage,
    read: PageRead,
}

#[derive(Clone, Copy, Debug)]
struct PageRead {
    began: Instant,
    scope: PageScope,
    stamp: PageStamp,
    /// The short life of a page that may lack a write, now or later.
    life: Option<Duration>,
}

impl PageRead {
    fn begin(table: &TableHandle, PageFill { scope, may_lag }: PageFill, now: Instant) -> Self {
        // First the stamp: a write is doubted and recent before it changes the stamp.
        let stamp = table.page_stamp(scope);
        let is_unsure =
            scope == PageScope::Unreported || (may_lag && table.has_recent_write(scope, now));
        let is_doubted = table.is_page_doubted(scope, now);
        let life = if is_unsure { Some(UNSURE_FOR) } else { is_doubted.then_some(BRIEF) };
        Self { began: now, scope, stamp, life }
    }

    fn age(&self, now: Instant) -> Duration {
        now.saturating_duration_since(self.began)
    }

    /// Whether the page may be served, apart from its TTL.
    fn is_current(&self, table: &TableHandle, now: Instant) -> bool {
        self.stamp == table.page_stamp(self.scope)
            && self.life.is_none_or(|life| self.age(now) < life)
    }
}

impl Weigh for StoredPage {
    fn heap_bytes(&self) -> usize {
        // The store's overhead is that of an item, which has a smaller value and no `Bytes`.
        self.page.bytes().len() + size_of::<Self>()
    }
}

/// The result of a fill: a page, or the upstream's failure `E`.
pub type PageFlight<E> = watch::Receiver<Option<Result<QueryPage, E>>>;

/// The cached pages, and the fills in flight. `E` is the upstream's failure, which waiting readers share.
pub struct QueryCache<E> {
    store: Box<dyn Store<StoredPage>>,
    /// The newest fill in flight of each page: never more than requests in flight.
    flights: Mutex<BTreeMap<CacheKey, (PageRead, PageFlight<E>)>>,
}

/// What a reader does after a miss.
pub enum PageFillStart<E: Clone> {
    /// The page was stored in the meantime.
    Hit(QueryPage),
    /// The reader fetches the page and finishes the ticket.
    Lead(PageTicket<E>),
    /// The reader waits for another request, which fetches the page.
    Join(PageFlight<E>),
}

impl<E: Clone> QueryCache<E> {
    /// Returns an empty cache. Each lookup names the TTL of its table.
    pub fn new(store: Box<dyn Store<StoredPage>>) -> Arc<Self> {
        Arc::new(Self { store, flights: Mutex::new(BTreeMap::new()) })
    }

    /// The page of the request, if it may be served.
    pub fn lookup(
        &self,
        table: &TableHandle,
        key: &[u8],
        ttl: Duration,
        now: Instant,
    ) -> Option<QueryPage> {
        // First the mark: a page that is current afterwards has every change that the mark covers.
        let is_marked = table.is_marked(now);
        let StoredPage { page, read } = self.store.get(key)?;
        (is_marked && read.age(now) < table.page_ttl(ttl) && read.is_current(table, now))
            .then_some(page)
    }

    /// A reader has missed. It fetches the page, or waits for a request that does and that no write has overtaken.
    pub fn start_fill(
        self: &Arc<Self>,
        table: &TableHandle,
        key: &CacheKey,
        fill: PageFill,
        ttl: Duration,
        now: Instant,
    ) -> PageFillStart<E> {
        let mut flights = self.flights.lock();
        if let Some(page) = self.lookup(table, key.as_bytes(), ttl, now) {
            return PageFillStart::Hit(page);
        }
        if let Some((read, flight)) = flights.get(key)
            && read.scope == fill.scope
            && read.is_current(table, now)
        {
            return PageFillStart::Join(flight.clone());
        }
        let (read, (sender, receiver)) = (PageRead::begin(table, fill, now), watch::channel(None));
        flights.insert(key.clone(), (read, receiver));
        let (cache, table, key) = (Arc::clone(self), table.clone(), key.clone());
        PageFillStart::Lead(PageTicket { cache, table, key, read, sender })
    }

    /// Replaces the page `held` by its answer in the native protocol, if the cache still holds it.
    ///
    /// This may overwrite a page that a fill stores just now. That costs a miss at most, because `held` keeps its stamp and its age.
    pub fn reencode(&self, key: &CacheKey, held: &QueryPage, native: &[u8]) {
        let is_held = |stored: &StoredPage| stored.page.bytes().as_ptr() == held.bytes().as_ptr();
        if let Some(stored) = self.store.peek(key.as_bytes()).filter(is_held) {
            // The encoder's buffer may be much larger than the answer, and the cache counts only lengths.
            let page = QueryPage::Native(Bytes::copy_from_slice(native));
            self.store.insert(key.as_bytes(), StoredPage { page, ..stored });
        }
    }

    /// Returns the keys of all stored pages in slices, including those that have ended.
    pub fn scan(&self) -> Scan<CacheKey> {
        let cache_key = |stored: &Vec<u8>| Some(CacheKey::from_bytes(stored)?.1);
        self.store.scan().map(move |slice| slice.iter().filter_map(cache_key).collect()).boxed()
    }

    /// Frees the memory of ended pages: see [`Store::reclaim`].
    pub fn reclaim(&self, generations: &Generations, now: Instant) -> bool {
        let census = generations.census();
        let has_ended = |_: &[u8], StoredPage { read, .. }: &StoredPage| {
            census.has_ended(read.stamp.generation, |table| {
                table.lifetimes().page_ttl().is_some_and(|ttl| read.age(now) >= table.page_ttl(ttl))
                    || !read.is_current(table, now)
            })
        };
        self.store.reclaim(&Sweep { drops: census.drops, has_ended: &has_ended })
    }

    /// Returns a page for another node, with its scope and its age, unless it has ended or lives only briefly.
    pub fn copy(
        &self,
        table: &TableHandle,
        key: &CacheKey,
        now: Instant,
    ) -> Option<(QueryPage, CopiedScope, Duration)> {
        let StoredPage { page, read } = self.store.peek(key.as_bytes())?;
        let scope = CopiedScope::of(read.scope, table.is_fed())?;
        (read.life.is_none() && read.is_current(table, now)).then(|| (page, scope, read.age(now)))
    }

    /// Stores the primary's page. This node must have applied exactly the writes that the primary had when it made the copy.
    pub fn store_copy(
        &self,
        table: &TableHandle,
        key: &CacheKey,
        copy: (QueryPage, CopiedScope, Duration),
        now: Instant,
    ) {
        let (page, scope, age) = copy;
        if let Some((began, scope)) = now.checked_sub(age).zip(scope.scope()) {
            let fill = PageFill { scope, may_lag: false };
            let read = PageRead { began, ..PageRead::begin(table, fill, now) };
            self.store.insert(key.as_bytes(), StoredPage { page, read });
        }
    }

    /// Returns how full the query cache is.
    pub fn usage(&self) -> Usage {
        self.store.usage()
    }
}

/// Must be finished. If a ticket is dropped instead, the readers that wait are woken, and one of them fetches the page.
#[must_use]
pub struct PageTicket<E: Clone> {
    cache: Arc<QueryCache<E>>,
    table: TableHandle,
    key: CacheKey,
    read: PageRead,
    sender: watch::Sender<Option<Result<QueryPage, E>>>,
}

impl<E: Clone> PageTicket<E> {
    /// Stores a page, and hands the result to all who wait. Failures are not stored.
    pub fn finish(self, result: Result<QueryPage, E>, now: Instant) {
        if let Ok(page) = &result
            && self.read.is_current(&self.table, now)
        {
            let stored = StoredPage { page: page.clone(), read: self.read };
            self.cache.store.insert(self.key.as_bytes(), stored);
        }
        self.sender.send_replace(Some(result));
    }
}

impl<E: Clone> Drop for PageTicket<E> {
    fn drop(&mut self) {
        let (mut flights, own) = (self.cache.flights.lock(), self.sender.subscribe());
        if flights.get(&self.key).is_some_and(|(_, flight)| flight.same_channel(&own)) {
            flights.remove(&self.key);
        }
    }
}
