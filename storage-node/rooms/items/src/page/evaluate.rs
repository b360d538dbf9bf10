//! Evaluating a page inside one partition: read the next item, add its size, filter, project, write JSON.

use std::time::Duration;

use stator_catalog::Table;
use stator_catalog::message::{PageOutcome, Refusal};
use stator_engine::{Direction, EngineSnapshot, Step};
use stator_model::capacity::read_units;
use stator_table::codec_json::item_to_json;
use stator_table::keys::storage_id_of;
use stator_table::keys::{KeyRange, borrowed};
use stator_table::{StoredItem, TableKey};
use tokio::task::yield_now;
use tokio::time::Instant;

use super::PageQuery;
use super::source::Fetch;

/// How long a partition works on a page before it answers, so that the router does not take it for dead. The router then asks
/// for the rest.
pub(super) const TIME_SLICE: Duration = Duration::from_millis(500);
/// The work between two chances for other tasks. An item counts as its size, plus `ITEM_BYTES`.
const BYTES_BETWEEN_YIELDS: u32 = 128 << 10;
const ITEM_BYTES: u32 = 2 << 10;

/// How much of a page one partition may still fill.
#[derive(Debug, Clone, Copy)]
pub(super) struct PageBudget {
    pub(super) limit: u32,
    pub(super) size_bytes: u32,
    /// The page is still empty, so it takes the first item whatever its size.
    pub(super) first_always: bool,
}

/// Fails at `deadline` only if it has found nothing but deleted items, because a page cannot end before its first item.
pub(super) async fn evaluate_page(
    state: &dyn EngineSnapshot,
    (table, table_key): (&Table, &TableKey),
    range: &KeyRange,
    query: &PageQuery,
    room: PageBudget,
    fetch: Option<Fetch<'_>>,
    deadline: Instant,
) -> Result<PageOutcome, Refusal> {
    let direction = if query.backward { Direction::Backward } else { Direction::Forward };
    let (lower, upper) = borrowed(range);
    let mut entries = state.walk_items(lower, upper, direction);
    let (rules, started) = (table.item_rules(), Instant::now());
    let mut out = PageOutcome::default();
    let (mut items, mut work_bytes) = (Vec::new(), 0);
    if room.limit == 0 {
        out.stopped = true;
        return Ok(out);
    }
    loop {
        let Some(entry) = entries.next() else { break };
        let Step::Row(key, value) = entry? else {
            if out.scanned_count > 0 && started.elapsed() > TIME_SLICE {
                out.stopped = true;
                break;
            }
            if Instant::now() >= deadline {
                return Err(Refusal::NotExecuted);
            }
            yield_now().await;
            continue;
        };
        let stored = table_key.open_item(&key, value)?;
        let item = match fetch {
            Some(fetch) => fetch.item(state, table_key, &key)?,
            None => None,
        };
        let size = size_of(&stored);
        let fetched = item.as_ref().map_or(0, size_of);
        let size_after = out
            .scanned_size_bytes
            .saturating_add(out.fetched_size_bytes)
            .saturating_add(size)
            .saturating_add(fetched);
        let is_first = out.scanned_count == 0 && room.first_always;
        if size_after > room.size_bytes && !is_first {
            out.stopped = true;
            break;
        }
        let is_index = storage_id_of(&key).is_some_and(|id| id.owner() != table.storage_id());
        let metered = if is_index {
            size
        } else {
            u32::try_from(rules.metered_stored_bytes(Some(&stored))).unwrap_or(size)
        };
        out.scanned_size_bytes += metered;
        // The digits of an indexed vector cost no units, but fill the page as fetched items do.
        out.fetched_size_bytes += fetched + size.saturating_sub(metered);
        out.scanned_count += 1;
        if let Some(item) = &item {
            out.fetched_units +=
                read_units(rules.metered_stored_bytes(Some(item)), query.consistent);
        }
        let whole = item.as_ref().unwrap_or(&stored);
        let (filtered, returned) = match fetch {
            Some(fetch) if fetch.to_filter => (whole, &stored),
            _ => (&stored, whole),
        };
        if add_item(query, filtered, returned, &mut items)? {
            out.count += 1;
        }
        out.last_key = Some(key);
        if out.scanned_count >= room.limit || started.elapsed() > TIME_SLICE {
            out.stopped = true;
            break;
        }
        work_bytes += ITEM_BYTES + size + fetched;
        if work_bytes >= BYTES_BETWEEN_YIELDS {
            work_bytes = 0;
            yield_now().await;
        }
    }
    out.items_json = items.into();
    Ok(out)
}

fn size_of(stored: &StoredItem) -> u32 {
    u32::try_from(stored.size_bytes).unwrap_or(u32::MAX)
}

/// Appends `returned` if `filtered` passes the filter. Returns whether it did. The two differ only if the item of an index
/// entry is fetched: the filter sees what the index holds.
fn add_item(
    query: &PageQuery,
    filtered: &StoredItem,
    returned: &StoredItem,
    items: &mut Vec<u8>,
) -> Result<bool, Refusal> {
    let mut decoded = None;
    if let Some(filter) = &query.filter {
        let item = filtered.item()?;
        if !filter.evaluate(Some(&item)) {
            return Ok(false);
        }
        decoded = std::ptr::eq(filtered, returned).then_some(item);
    }
    if query.count_only {
        return Ok(true);
    }
    if !items.is_empty() {
        items.push(b',');
    }
    match &query.projection {
        Some(projection) => {
            let item = match decoded {
                Some(item) => item,
                None => returned.item()?,
            };
            item_to_json(&projection.project(&item), items);
        }
        // The stored bytes give JSON faster than the item that a filter has decoded.
        None => returned.write_json(items)?,
    }
    Ok(true)
}
