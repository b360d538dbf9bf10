//! The parts of a BatchGetItem request, and the upstream's answer by key.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde_json::value::RawValue;
use stator_dax_cache::{CacheKey, CachedItem, item_key};
use stator_dax_cluster::Fill;
use stator_dax_codec::read::{CapacityMode, ReadRequest, TableItems};
use stator_dax_codec::wire::{Members, ObjectWriter, array, batch_parts, item_json, parse_item};
use stator_dax_upstream::Table;
use stator_dax_upstream::answer::Refusal;
use tokio::time::Instant;

use super::KeyState;
use crate::operations::Proxy;
use crate::operations::shared_fills::fill_of_table;

pub(super) struct BatchRequest<'a> {
    /// Tables that may be served from the cache.
    pub(super) cached: Vec<TablePart<'a>>,
    /// Tables that are read strongly consistently: the name, and the part as it came.
    pub(super) passed: Vec<(&'a str, &'a str)>,
    capacity: CapacityMode,
}

pub(super) struct TablePart<'a> {
    pub(super) name: &'a str,
    pub(super) table: Arc<Table>,
    pub(super) keys: Vec<BatchKey>,
}

pub(super) struct BatchKey {
    pub(super) cache_key: CacheKey,
    /// JSON.
    key: Vec<u8>,
    pub(super) state: KeyState,
}

impl<'a> BatchRequest<'a> {
    /// Finds the tables, and decodes the keys. `body` is `asked` in JSON.
    /// `None`: the upstream must say what is wrong with the request.
    pub(super) async fn read(
        proxy: &Proxy,
        asked: &'a ReadRequest<'_>,
        body: &'a [u8],
    ) -> Result<Option<Self>, Refusal> {
        let mut request = Self { cached: Vec::new(), passed: Vec::new(), capacity: asked.capacity };
        for asked in asked.parts() {
            let table = proxy.table(&asked.table, Instant::now()).await?;
            match table.and_then(|table| TablePart::read(asked, table)) {
                None => return Ok(None),
                Some(part) if asked.is_consistent => {
                    request.passed.push((part.name, batch_parts(body)?.required(part.name)?));
                }
                Some(part) => request.cached.push(part),
            }
        }
        Ok(Some(request))
    }

    /// The request for the primary; `None` if it would include strongly consistent tables, which only the upstream can read.
    pub(super) fn fill_for_primary(&self, with_passed: bool) -> Option<Fill> {
        if with_passed && !self.passed.is_empty() {
            return None;
        }
        let tables = self.cached.iter().map(|part| {
            let led = part.keys.iter().filter(|key| matches!(key.state, KeyState::Leads(_)));
            fill_of_table(part.name, &part.table, led.map(|key| &key.cache_key))
        });
        Some(Fill { tables: tables.collect(), body: self.upstream_body(false, false)? })
    }

    /// The request for the upstream; `None` if nothing is missing.
    pub(super) fn upstream_body(&self, strong_fills: bool, with_passed: bool) -> Option<Vec<u8>> {
        let mut tables = ObjectWriter::new();
        let mut any = false;
        for part in &self.cached {
            let leads = |key: &&BatchKey| matches!(key.state, KeyState::Leads(_));
            if part.keys.iter().any(|key| leads(&key)) {
                let keys = part.keys.iter().filter(leads).map(|key| key.key.as_slice());
                let mut table = ObjectWriter::new();
                table.member("Keys", &array(keys));
                if strong_fills {
                    table.member("ConsistentRead", b"true");
                }
                tables.member(part.name, &table.finish());
                any = true;
            }
        }
        if with_passed {
            for (name, raw) in &self.passed {
                tables.member(name, raw.as_bytes());
                any = true;
            }
        }
        if !any {
            return None;
        }
        let mut body = ObjectWriter::new();
        body.member("RequestItems", &tables.finish());
        if !self.passed.is_empty() && with_passed {
            match self.capacity {
                CapacityMode::None => {}
                CapacityMode::Total => body.member("ReturnConsumedCapacity", b"\"TOTAL\""),
                CapacityMode::Indexes => body.member("ReturnConsumedCapacity", b"\"INDEXES\""),
            }
        }
        Some(body.finish())
    }
}

impl<'a> TablePart<'a> {
    fn read(asked: &'a TableItems<'_>, table: Arc<Table>) -> Option<Self> {
        let mut seen = BTreeSet::new();
        let mut keys = Vec::with_capacity(asked.keys.len());
        for key in &asked.keys {
            let primary_key = key.decode(&table.key_schema)?;
            let cache_key = item_key(table.handle.id(), &primary_key);
            // The upstream refuses duplicate keys.
            if !seen.insert(cache_key.clone()) {
                return None;
            }
            let key = item_json(&primary_key.to_item(&table.key_schema));
            keys.push(BatchKey { cache_key, key, state: KeyState::Open });
        }
        Some(Self { name: &asked.table, table, keys })
    }
}

/// The upstream's items of one table by key.
pub(super) fn items_by_key(
    part: &TablePart<'_>,
    responses: &str,
) -> Option<BTreeMap<CacheKey, CachedItem>> {
    let by_table = Members::parse(responses.as_bytes()).ok()?;
    let Some(items) = by_table.get(part.name) else {
        return Some(BTreeMap::new());
    };
    let items: Vec<&RawValue> = serde_json::from_str(items).ok()?;
    let mut by_key = BTreeMap::new();
    for raw in items {
        let item = parse_item(raw.get()).ok()?;
        let primary_key = part.table.key_schema.key_of_batch_item(&item).ok()?;
        let key = item_key(part.table.handle.id(), &primary_key);
        by_key.insert(key, CachedItem::from_item_json(raw.get().as_bytes()));
    }
    Some(by_key)
}

/// The keys of one table that the upstream has not processed.
pub(super) fn unprocessed_of(
    part: &TablePart<'_>,
    unprocessed: &str,
) -> Option<BTreeSet<CacheKey>> {
    let by_table = Members::parse(unprocessed.as_bytes()).ok()?;
    let Some(table) = by_table.get(part.name) else {
        return Some(BTreeSet::new());
    };
    let members = Members::parse(table.as_bytes()).ok()?;
    let keys: Vec<&RawValue> = serde_json::from_str(members.get("Keys")?).ok()?;
    keys.iter()
        .map(|raw| {
            let key = parse_item(raw.get()).ok()?;
            let primary_key = part.table.key_schema.key_from_map(&key).ok()?;
            Some(item_key(part.table.handle.id(), &primary_key))
        })
        .collect()
}
