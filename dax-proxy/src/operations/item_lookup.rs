//! The way of every GetItem to the item cache: find the table, and look the key up.
//!
//! Both protocols take it. What they do with the item differs: HTTP answers its JSON, the native protocol an
//! encoding that the entry keeps. A hit makes no allocation here.

use std::sync::Arc;

use stator_model::{KeySchema, PrimaryKey};
use tokio::time::Instant;

use super::{Proxy, item_key, write_item_key};
use crate::answer::Answer;
use crate::cache::{CacheKey, CachedItem};
use crate::upstream::Table;

/// What the item cache knows of the item that a request asks for.
pub(crate) enum Lookup {
    Hit(Arc<Table>, PrimaryKey, CachedItem),
    Miss(Entry),
    /// This node may not serve hits now.
    NoHits(Entry),
    /// Only the store can answer: it has no such table, or the request does not name one item of it.
    Unclear,
}

/// Where the cache keeps the item, or would keep it.
pub(crate) struct Entry {
    pub(crate) table: Arc<Table>,
    pub(crate) primary_key: PrimaryKey,
    pub(crate) key: CacheKey,
}

impl Proxy {
    /// Looks up the item whose key `read_key` finds in the request. The read must be admitted by then.
    /// `now` is a moment after the request has arrived, and the caller has not waited since.
    ///
    /// # Errors
    /// The answer, if the store cannot be asked about the table.
    pub(crate) async fn look_up_item(
        &self,
        name: &str,
        mut now: Instant,
        read_key: impl FnOnce(&KeySchema) -> Option<PrimaryKey>,
    ) -> Result<Lookup, Answer> {
        let table = match self.tables.known(name, now) {
            Some(table) => table,
            None => {
                let Some(table) = Box::pin(self.table(name, now)).await? else {
                    return Ok(Lookup::Unclear);
                };
                // The store may have taken longer to answer than the right to serve hits lasts.
                now = Instant::now();
                table
            }
        };
        let counters = &self.use_table(&table).counters;
        let Some(primary_key) = read_key(&table.key_schema) else {
            return Ok(Lookup::Unclear);
        };
        let entry = |table: Arc<Table>, primary_key| Entry {
            key: item_key(table.handle.id(), &primary_key),
            table,
            primary_key,
        };
        if !self.may_hit(now) {
            return Ok(Lookup::NoHits(entry(table, primary_key)));
        }
        let look_up = |key: &[u8]| self.items.lookup(&table.handle, key, now);
        match CacheKey::borrowed(
            table.handle.id(),
            |out| write_item_key(&primary_key, out),
            look_up,
        ) {
            Some(item) => {
                self.metrics.item_hits.inc();
                counters.item_hits.inc();
                Ok(Lookup::Hit(table, primary_key, item))
            }
            None => Ok(Lookup::Miss(entry(table, primary_key))),
        }
    }
}
