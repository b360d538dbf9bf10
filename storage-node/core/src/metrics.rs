//! The metrics with a label for the table. They have the names of CloudWatch's metrics.

mod throttles;

use std::sync::Arc;

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;
use stator_catalog::table::{TableCounters, Units};
use stator_catalog::{CatalogState, Table};
use stator_kit::metrics::RegistryExt as _;
use stator_model::error::{ApiError, Usage};

use self::throttles::ThrottleReasons;

/// The operations that have pages.
const PAGED: [&str; 3] = ["Query", "Scan", GET_RECORDS];
const GET_RECORDS: &str = "GetRecords";

/// The counters of capacity, throttles, pages, expired items and conflicts, by table. Clones share the counters.
#[derive(Clone, Default)]
pub struct TableMetrics {
    consumed: [Family<OfIndex, Units>; 2],
    throttled: [Family<OfIndex, Counter>; 2],
    throttle_reasons: ThrottleReasons,
    returned_items: Family<OfOperation, Counter>,
    returned_bytes: Family<OfOperation, Counter>,
    returned_records: Family<OfTable, Counter>,
    time_to_live_deleted: Family<OfTable, Counter>,
    time_to_live_read: Family<OfTable, Counter>,
    transaction_conflict: Family<OfTable, Counter>,
}

/// The labels of a series for a table or one of its global indexes. `index` is empty for the table itself.
#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct OfIndex {
    table: String,
    index: String,
}

impl OfIndex {
    fn named(table: &str, index: &str) -> Self {
        Self { table: table.to_owned(), index: index.to_owned() }
    }
}

/// The labels of a series for one operation on a table.
#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct OfOperation {
    table: String,
    operation: &'static str,
}

/// The counter of a usage in a pair (reads, writes).
fn of<T>(pair: &[T; 2], usage: Usage) -> &T {
    let [reads, writes] = pair;
    match usage {
        Usage::Read => reads,
        Usage::Write => writes,
    }
}

/// The label of a series for a whole table.
#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct OfTable {
    table: String,
}

impl OfTable {
    fn named(table: &str) -> Self {
        Self { table: table.to_owned() }
    }
}

impl TableMetrics {
    /// Metrics registered with the node's registry.
    pub fn register(registry: &mut Registry) -> Self {
        let throttle_reasons = ThrottleReasons::default();
        registry.register_collector(Box::new(throttle_reasons.clone()));
        Self {
            time_to_live_deleted: registry.create(
                "time_to_live_deleted_item_count",
                "Items that expired and were deleted (TimeToLiveDeletedItemCount)",
            ),
            time_to_live_read: registry.create(
                "time_to_live_read_item_count",
                "Items that were read to find the expired ones",
            ),
            transaction_conflict: registry.create(
                "transaction_conflict",
                "Actions on items that were refused because of a transaction (TransactionConflict)",
            ),
            consumed: ["consumed_read_capacity_units", "consumed_write_capacity_units"].map(|name| {
                registry.create(
                    name,
                    "Capacity units consumed (ConsumedReadCapacityUnits, ConsumedWriteCapacityUnits)",
                )
            }),
            throttled: ["read_throttle_events", "write_throttle_events"].map(|name| {
                registry.create(name, "Throttled requests (ReadThrottleEvents, WriteThrottleEvents)")
            }),
            throttle_reasons,
            returned_items: registry.create(
                "returned_item_count",
                "Items in pages of Query and Scan (ReturnedItemCount)",
            ),
            returned_bytes: registry.create(
                "returned_bytes",
                "Bytes of the answers to Query, Scan and GetRecords (ReturnedBytes)",
            ),
            returned_records: registry.create(
                "returned_records_count",
                "Stream records that GetRecords has returned (ReturnedRecordsCount)",
            ),
        }
    }

    /// Counts the capacity that a request consumed of a table.
    pub fn consumed(&self, table: &Table, usage: Usage, units: f64) {
        let counters = table.counters.get_or_init(|| {
            let label = OfIndex::named(&table.row.name, "");
            TableCounters {
                consumed: [
                    of(&self.consumed, Usage::Read).get_or_create_owned(&label),
                    of(&self.consumed, Usage::Write).get_or_create_owned(&label),
                ],
            }
        });
        of(&counters.consumed, usage).inc_by(units);
    }

    /// Counts the capacity that a request consumed of a global index.
    pub fn consumed_of_index(&self, table: &Table, index: &str, usage: Usage, units: f64) {
        let label = OfIndex::named(&table.row.name, index);
        of(&self.consumed, usage).get_or_create(&label).inc_by(units);
    }

    /// The units that a table or one of its global indexes has consumed on this node.
    pub fn consumed_so_far(&self, table: &Table, index: Option<&str>, usage: Usage) -> f64 {
        match (index, table.counters.get()) {
            (None, Some(counters)) => of(&counters.consumed, usage).get(),
            (index, _) => {
                let label = OfIndex::named(&table.row.name, index.unwrap_or_default());
                of(&self.consumed, usage).get(&label).map_or(0.0, |units| units.get())
            }
        }
    }

    /// Counts a throttled request. `index` is empty for the table's own.
    pub fn throttled(&self, table: &Table, index: &str, usage: Usage, error: &ApiError) {
        let label = OfIndex::named(&table.row.name, index);
        of(&self.throttled, usage).get_or_create(&label).inc();
        for throttled in &error.throttling_reasons {
            self.throttle_reasons.count(&table.row.name, index, &throttled.reason);
        }
    }

    /// Counts a page of Query or Scan.
    pub fn returned(&self, table: &str, operation: &'static str, items: u32, bytes: usize) {
        let label = OfOperation { table: table.to_owned(), operation };
        self.returned_items.get_or_create(&label).inc_by(u64::from(items));
        self.returned_bytes.get_or_create(&label).inc_by(bytes as u64);
    }

    /// Counts a page of a stream.
    pub fn returned_records(&self, table: &str, records: usize, bytes: usize) {
        self.returned_records.get_or_create(&OfTable::named(table)).inc_by(records as u64);
        let label = OfOperation { table: table.to_owned(), operation: GET_RECORDS };
        self.returned_bytes.get_or_create(&label).inc_by(bytes as u64);
    }

    /// Drops the counters of tables and global indexes that are gone. Otherwise there would be labels for every table that
    /// ever was. A request that is still under way may bring one back.
    pub(crate) fn forget_gone(&self, before: &CatalogState, now: &CatalogState) {
        // This runs for every version, so it walks both maps in order instead of searching.
        let mut later = now.tables.iter().peekable();
        for (name, table) in before.tables.iter() {
            if later.next_if(|(_, same)| Arc::ptr_eq(same, table)).is_some() {
                continue;
            }
            while later.next_if(|(other, _)| *other < name).is_some() {}
            let successor = later.next_if(|(other, _)| *other == name).map(|(_, table)| table);
            if successor.is_some_and(|successor| Arc::ptr_eq(successor, table)) {
                continue;
            }
            for index in &table.row.global_indexes {
                let lives = successor.is_some_and(|successor| {
                    let mut indexes = successor.row.global_indexes.iter();
                    indexes.any(|other| other.name == index.name)
                });
                if !lives {
                    self.forget_capacity(name, &index.name);
                }
            }
            if successor.is_none() {
                self.forget_table(name);
            }
        }
    }

    fn forget_capacity(&self, table: &str, index: &str) {
        let label = OfIndex::named(table, index);
        for units in &self.consumed {
            units.remove(&label);
        }
        for events in &self.throttled {
            events.remove(&label);
        }
        self.throttle_reasons.forget(table, index);
    }

    fn forget_table(&self, table: &str) {
        self.forget_capacity(table, "");
        for operation in PAGED {
            let label = OfOperation { table: table.to_owned(), operation };
            self.returned_items.remove(&label);
            self.returned_bytes.remove(&label);
        }
        let label = OfTable::named(table);
        self.returned_records.remove(&label);
        self.time_to_live_deleted.remove(&label);
        self.time_to_live_read.remove(&label);
        self.transaction_conflict.remove(&label);
    }

    /// Counts an item of `table` that expired and was deleted.
    pub fn expired(&self, table: &str) {
        let counter = &self.time_to_live_deleted;
        counter.get_or_create(&OfTable::named(table)).inc();
    }

    /// Counts items of `table` that were read to find the expired ones.
    pub fn read_for_expiry(&self, table: &str, items: u64) {
        self.time_to_live_read.get_or_create(&OfTable::named(table)).inc_by(items);
    }

    /// Counts an action on an item of `table` that was refused because of a transaction.
    pub fn conflicted(&self, table: &str) {
        let counter = &self.transaction_conflict;
        counter.get_or_create(&OfTable::named(table)).inc();
    }

    /// Returns how often [`Self::conflicted`] has counted for `table`.
    pub fn conflicts_so_far(&self, table: &str) -> u64 {
        self.transaction_conflict.get(&OfTable::named(table)).map_or(0, |counter| counter.get())
    }
}
