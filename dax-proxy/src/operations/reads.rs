//! The way of every read through the caches, in both protocols.
//!
//! [`Proxy::hit`] answers what needs neither a wait nor the request's JSON. [`Proxy::read`] answers everything else.

use std::sync::Arc;

use stator_dax_cache::{CacheKey, CachedItem, QueryPage, item_key};
use stator_dax_codec::read::{Few, RawKey, ReadRequest, TableItems, Target};
use stator_dax_codec::wire::ReadCapacity;
use stator_dax_upstream::answer::{Answer, CacheOutcome, Refusal};
use stator_dax_upstream::{Sender, Table, UpstreamAnswer};
use stator_model::Operation;
use tokio::time::Instant;
use xxhash_rust::xxh3::xxh3_64;

use super::{Call, Proxy};
use crate::access::Clearances;

/// Most bytes of items in one answer; other keys are unprocessed (docs/internals/dynamodb.md, "Batches"). This counts
/// JSON, which is never smaller than what DynamoDB counts.
pub(super) const ANSWER_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The result of a read that has not failed.
pub(crate) enum Read {
    Found(Found),
    /// The upstream's own answer in JSON, of any status.
    Passed(Answer),
}

/// The stored items or the stored page that answer a read. The client's protocol encodes them.
pub(crate) struct Found {
    pub(crate) outcome: CacheOutcome,
    pub(crate) content: Content,
}

pub(crate) enum Content {
    Items(FoundItems),
    Page(Arc<Table>, QueryPage),
}

pub(crate) struct FoundItems {
    /// One for each of [`ReadRequest::cached_parts`].
    pub(crate) parts: Few<FoundPart>,
    /// The upstream's answer that has the strongly consistent parts.
    pub(crate) fetched: Option<UpstreamAnswer>,
}

pub(crate) struct FoundPart {
    pub(crate) table: Arc<Table>,
    /// One for each key. `None`: the key is unprocessed.
    pub(crate) items: Few<Option<CachedItem>>,
    /// What the caller is charged for its misses.
    pub(crate) consumed: ReadCapacity,
}

impl Content {
    /// Returns the memory that an answer costs: its body, and a projection or another encoding of each item.
    pub(crate) fn cost_bytes(&self) -> usize {
        2 * match self {
            Self::Items(found) => found.json_bytes(),
            Self::Page(_, page) => page.bytes().len(),
        }
    }
}

impl FoundItems {
    /// Returns the size of the items in JSON.
    pub(crate) fn json_bytes(&self) -> usize {
        let items = self.parts.iter().flat_map(|part| &part.items).flatten();
        items.map(CachedItem::json_bytes).sum()
    }
}

impl FoundPart {
    /// Returns the items that exist.
    pub(crate) fn present(&self) -> impl Iterator<Item = &CachedItem> {
        self.items.iter().flatten().filter(|item| matches!(item, CachedItem::Present(_)))
    }

    /// Returns the unprocessed keys of `asked`, as the client sent them.
    pub(crate) fn unprocessed<'a>(&self, asked: &'a TableItems<'_>) -> Vec<&'a [u8]> {
        let keys = asked.keys.iter().zip(&self.items);
        keys.filter(|(_, item)| item.is_none()).map(|(key, _)| &*key.bytes).collect()
    }
}

impl Proxy {
    /// Answers a read if the caches hold all of it, and the sender is known to be allowed. `None`: call [`Self::read`].
    /// `now` is a moment after the request has arrived, and the caller has not waited since.
    ///
    /// It counts nothing, because the caller may still leave the request to `read`: see [`Self::count_hit`].
    pub(crate) fn hit(
        &self,
        sender: &Sender,
        clearances: &mut Clearances,
        request: &ReadRequest<'_>,
        now: Instant,
    ) -> Option<Found> {
        let mut tables = self.admit_at_once(sender, clearances, request, now)?;
        if !self.mode.may_hit(now) {
            return None;
        }
        let content = match &request.target {
            Target::Items(parts) => Content::Items(self.held_items(parts, tables, now)?),
            Target::Page(page) => {
                let table = tables.pop()?;
                let page = self.held_page(page, &table, now)?;
                Content::Page(table, page)
            }
        };
        Some(Found { outcome: CacheOutcome::Hit, content })
    }

    /// Whether hits are audited or traced. They then take the way of a miss, which has the request in JSON.
    pub(crate) fn records_hits(&self) -> bool {
        self.auditor.wants_reads() || stator_kit::trace::is_enabled()
    }

    /// Counts what [`Self::hit`] has found.
    pub(crate) fn count_hit(&self, operation: Operation, content: &Content) {
        match content {
            Content::Items(found) => {
                for part in &found.parts {
                    self.count_items(&part.table, part.items.iter().flatten(), 0);
                }
            }
            Content::Page(table, page) => {
                let counters = &self.use_table(table).counters;
                self.metrics.page_hit(operation);
                counters.page_hits.inc();
                counters.page_units_saved.inc_by(ReadCapacity::of_size(page.bytes().len()).units());
            }
        }
    }

    /// Authorises a read, and fetches what the caches lack. `call` is the same read in JSON.
    pub(crate) async fn read(
        &self,
        call: &Call,
        request: &ReadRequest<'_>,
    ) -> Result<Read, Refusal> {
        let is_admitted = self.admits(call, request).await;
        match &request.target {
            Target::Page(page) => self.query(call, page, is_admitted).await,
            Target::Items(_) if !is_admitted => Ok(Read::Passed(self.pass(call).await)),
            Target::Items(_) if request.operation == Operation::GetItem => {
                self.get_item(call, request).await
            }
            Target::Items(_) => self.batch_get_item(call, request).await,
        }
    }

    /// Replaces a found item by the same item in other encodings, also in the cache.
    pub(crate) fn reencode(
        &self,
        table: &Table,
        key: &RawKey<'_>,
        held: &mut CachedItem,
        item: CachedItem,
    ) {
        if let Some(key) = key.decode(&table.key_schema) {
            self.items.reencode(
                &table.handle,
                &item_key(table.handle.id(), &key),
                held,
                item.clone(),
            );
        }
        *held = item;
    }

    /// Counts the lookups of one table in the item cache.
    pub(super) fn count_items<'i>(
        &self,
        table: &Table,
        hits: impl IntoIterator<Item = &'i CachedItem>,
        misses: usize,
    ) {
        let counters = &self.use_table(table).counters;
        let (mut count, mut saved) = (0, ReadCapacity::default());
        for item in hits {
            count += 1;
            saved.add(item.read_capacity());
        }
        if count > 0 {
            self.metrics.item_hits.inc_by(count);
            counters.item_hits.inc_by(count);
            counters.item_units_saved.inc_by(saved.units());
        }
        if misses > 0 {
            self.metrics.item_misses.inc_by(misses as u64);
            counters.item_misses.inc_by(misses as u64);
        }
    }

    /// Returns the items of all keys, or `None`.
    fn held_items(
        &self,
        asked: &[TableItems<'_>],
        tables: Few<Arc<Table>>,
        now: Instant,
    ) -> Option<FoundItems> {
        let mut found = FoundItems { parts: Few::new(), fetched: None };
        for (part, table) in asked.iter().zip(tables) {
            self.use_table(&table);
            let items = self.held_part(part, &table, now)?;
            found.parts.push(FoundPart { table, items, consumed: ReadCapacity::default() });
        }
        if found.json_bytes() > ANSWER_BYTES_MAX {
            return None;
        }
        Some(found)
    }

    fn held_part(
        &self,
        part: &TableItems<'_>,
        table: &Table,
        now: Instant,
    ) -> Option<Few<Option<CachedItem>>> {
        if part.is_consistent {
            return None;
        }
        let (mut items, mut hashes) =
            (Few::with_capacity(part.keys.len()), Few::with_capacity(part.keys.len()));
        CacheKey::with_buffer(table.handle.id(), |buffer| {
            let table_bytes = buffer.len();
            for key in &part.keys {
                buffer.truncate(table_bytes);
                key.encode(&table.key_schema, buffer)?;
                hashes.push(xxh3_64(buffer));
                items.push(Some(self.items.lookup(&table.handle, buffer, now)?));
            }
            Some(())
        })?;
        // The upstream refuses a batch with duplicate keys.
        hashes.sort_unstable();
        hashes.is_sorted_by(|first, second| first < second).then_some(items)
    }
}
