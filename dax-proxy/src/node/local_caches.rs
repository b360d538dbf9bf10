//! Carries out on this node what the primary sends.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use parking_lot::Mutex;
use stator_dax_cache::lifetimes::LATE_WRITES_WITHIN;
use stator_dax_cache::store::Scan;
use stator_dax_cache::{
    CacheKey, CachedItem, CopiedScope, EntryCopy, ItemCache, QueryCache, QueryPage, TableHandle,
    TableId, WriteOutcome,
};
use stator_dax_cluster::{CacheChange, Caches, PageRules};
use stator_dax_codec::message::{decode, encode};
use stator_dax_upstream::Tables;
use stator_dax_upstream::answer::Failure;
use tokio::time::Instant;

use crate::coherence::Coherence;
use crate::sidecar::{Feed, Image, Invalidation};

/// Tables whose entries the primary has sent, and whose handles are kept for that reason.
const SENT_TABLES_MAX: usize = 1_024;
/// A larger page is not copied to a replica, because a message has at most four times as much.
const PAGE_BYTES_MAX: usize = 1024 * 1024;

pub(crate) struct LocalCaches {
    items: Arc<ItemCache<Failure>>,
    queries: Option<Arc<QueryCache<Failure>>>,
    page_rules: PageRules,
    tables: Arc<Tables>,
    feed: Arc<Feed>,
    coherence: Option<Arc<Coherence>>,
    /// Handles of the tables whose entries the primary has sent. They keep those entries until a client of this node uses the
    /// table.
    sent_tables: Mutex<BTreeMap<TableId, TableHandle>>,
}

impl LocalCaches {
    pub(crate) fn new(
        items: Arc<ItemCache<Failure>>,
        queries: Option<Arc<QueryCache<Failure>>>,
        page_rules: PageRules,
        tables: Arc<Tables>,
        feed: Arc<Feed>,
        coherence: Option<Arc<Coherence>>,
    ) -> Self {
        Self { items, queries, page_rules, tables, feed, coherence, sent_tables: Mutex::default() }
    }

    /// The handle of the table that an entry belongs to. `None`: there are too many tables, and no client uses this one.
    fn table_of_entry(&self, id: TableId) -> Option<TableHandle> {
        let mut sent = self.sent_tables.lock();
        if sent.len() >= SENT_TABLES_MAX && !sent.contains_key(&id) {
            return self.tables.handle(id);
        }
        Some(sent.entry(id).or_insert_with(|| self.tables.make_handle(id)).clone())
    }

    fn store(&self, key: &[u8], value: Option<&[u8]>, age: Duration, now: Instant) {
        let Some((table, key)) = CacheKey::from_bytes(key) else { return };
        let Some(table) = self.table_of_entry(table) else {
            return self.tell_sidecars(&key, now);
        };
        if key.is_page() {
            let page = value.and_then(|value| decode::<(_, Vec<u8>)>(value).ok());
            // Release 0.5 lets a Scan live to its TTL, also with fresh queries.
            let has_ttl_pages = self.page_rules == PageRules::default();
            let page = page.filter(|(scope, _)| has_ttl_pages || *scope != CopiedScope::Ttl);
            if let (Some(queries), Some((scope, body))) = (&self.queries, page) {
                let page = QueryPage::new(body.into_boxed_slice().into());
                queries.store_copy(&table, &key, (page, scope, age), now);
            }
            return;
        }
        let item = value.map_or(CachedItem::Absent, CachedItem::from_item_json);
        match age.is_zero() {
            true => self.items.start_write(&table, key).finish(WriteOutcome::Image(item), now),
            false => self.items.store_copy(&table, &key, item, age, now),
        }
    }

    fn drop_key(&self, key: &[u8], now: Instant) {
        // A replica turns an overtaken copy into a drop. A page that is not stored needs none.
        let Some((id, key)) = CacheKey::from_bytes(key).filter(|(_, key)| !key.is_page()) else {
            return;
        };
        if key.is_description() {
            self.tables.describe_again(id);
        }
        match self.tables.handle(id) {
            Some(table) => self.items.changed_elsewhere(&table, key, now),
            None => self.tell_sidecars(&key, now),
        }
    }

    /// This node holds nothing of the table, so its caches publish nothing. But a sidecar may have the item from another node.
    fn tell_sidecars(&self, key: &CacheKey, now: Instant) {
        if !key.is_page() {
            let invalidation =
                || Invalidation::Key { key: key.as_bytes().to_vec(), image: Image::Unknown };
            self.feed.publish(invalidation, now);
        }
    }

    fn handle_of(&self, key: &CacheKey) -> Option<TableHandle> {
        self.tables.handle(TableId::from_bytes(*key.as_bytes().first_chunk()?))
    }
}

impl Caches for LocalCaches {
    fn scan_items(&self) -> Scan<CacheKey> {
        self.items.scan(Arc::clone(self.tables.generations()))
    }

    fn tell(&self, key: &CacheKey, now: Instant, tell: &dyn Fn(&EntryCopy<'_>)) {
        if let Some(table) = self.handle_of(key) {
            self.items.tell_held(&table, key, now, tell);
        }
    }

    fn identify_again(&self) {
        self.tables.identify_again();
        self.coherence.iter().for_each(|coherence| coherence.forget_primary());
    }

    fn doubt(&self, change: &CacheChange, now: Instant) {
        let (id, key) = match change {
            CacheChange::Drop { key } => match CacheKey::from_bytes(key) {
                Some((id, key)) => (id, Some(key)),
                None => return,
            },
            CacheChange::DropTable { table } => (TableId::from_bytes(*table), None),
            CacheChange::Store { .. } | CacheChange::DropAll => return,
        };
        self.tables.make_handle(id).doubt(key.as_ref(), LATE_WRITES_WITHIN, now);
    }

    fn page_rules(&self) -> PageRules {
        self.page_rules
    }

    fn scan_pages(&self) -> Scan<CacheKey> {
        self.queries
            .as_ref()
            .map_or_else(|| futures::stream::empty().boxed(), |queries| queries.scan())
    }

    fn page(&self, key: &CacheKey, takes_native: bool, now: Instant) -> Option<CacheChange> {
        let (page, scope, age) = self.queries.as_ref()?.copy(&self.handle_of(key)?, key, now)?;
        let is_taken = takes_native || matches!(page, QueryPage::Json { .. });
        let value = || Some(encode(&(scope, page.bytes().as_ref())));
        (is_taken && page.bytes().len() <= PAGE_BYTES_MAX)
            .then(|| CacheChange::of_copy(key.as_bytes(), value(), age))
    }

    fn apply(&self, change: &CacheChange, now: Instant) {
        match change {
            CacheChange::Store { key, item, age_millis } => {
                self.store(key, item.as_deref(), Duration::from_millis(*age_millis), now);
            }
            CacheChange::Drop { key } => self.drop_key(key, now),
            CacheChange::DropTable { table } => {
                let id = TableId::from_bytes(*table);
                self.feed.publish(|| Invalidation::of_table(Some(id)), now);
                self.tables.forget_id(id);
                self.sent_tables.lock().remove(&id);
            }
            CacheChange::DropAll => {
                self.tables.forget_all();
                self.sent_tables.lock().clear();
                self.coherence.iter().for_each(|coherence| coherence.forget_primary());
            }
        }
    }
}
