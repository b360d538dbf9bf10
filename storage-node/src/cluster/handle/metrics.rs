//! The metrics of this layer, by table. They have the names of CloudWatch's metrics.

pub(in crate::cluster) mod survey;
mod throttles;
mod transfers;

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64};
use std::time::Duration;

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::{Registry, Unit};
use stator_model::error::{ApiError, Usage};

use self::survey::Surveyed;
use self::throttles::ThrottleReasons;
use self::transfers::TransferMetrics;
use super::archive::metrics::ArchiveMetrics;
use crate::cluster::catalog::table::{TableCounters, Units};
use crate::cluster::catalog::{CatalogState, Table};

/// Items that expired: `stator_time_to_live_deleted_item_count_total{table}`.
const TIME_TO_LIVE_DELETED: &str = "time_to_live_deleted_item_count";
/// Actions on items refused because of a transaction: `stator_transaction_conflict_total{table}`.
const TRANSACTION_CONFLICT: &str = "transaction_conflict";

/// How far this node's clock is ahead of most others: `stator_clock_ahead_seconds`.
const CLOCK_AHEAD: &str = "clock_ahead_seconds";
/// Whether that is too much, or no majority agrees on the time: `stator_clock_suspect`.
const CLOCK_SUSPECT: &str = "clock_suspect";
/// `stator_unfit_to_lead{cause}`.
const UNFIT_TO_LEAD: &str = "unfit_to_lead";

/// Units consumed: `stator_consumed_{read,write}_capacity_units_total{table,index}`; `index` is empty for the table's own.
const CONSUMED: [&str; 2] = ["consumed_read_capacity_units", "consumed_write_capacity_units"];
/// Requests without capacity: `stator_{read,write}_throttle_events_total{table,index}`.
const THROTTLED: [&str; 2] = ["read_throttle_events", "write_throttle_events"];
/// Items of pages: `stator_returned_item_count_total{table,operation}`.
const RETURNED_ITEMS: &str = "returned_item_count";
/// Bytes of the answers with pages: `stator_returned_bytes_total{table,operation}`.
const RETURNED_BYTES: &str = "returned_bytes";
/// Records that GetRecords has returned: `stator_returned_records_count_total{table}`.
const RETURNED_RECORDS: &str = "returned_records_count";
/// Time from a write until a global index has its entry: `stator_index_delivery_seconds`.
const INDEX_DELIVERY: &str = "index_delivery";
/// Backups that were made or have failed: `stator_backups_total{result}`.
const BACKUPS: &str = "backups";
/// Attempts to copy a backup into the second store: `stator_backup_copies_total{result}`.
const BACKUP_COPIES: &str = "backup_copies";
/// How long ago the oldest backup was requested that is complete and not copied: `stator_backup_uncopied_age_seconds`.
const UNCOPIED_AGE: &str = "backup_uncopied_age";
/// Splits, moves and merges that have ended: `stator_partition_changes_total{kind,result}`.
const PARTITION_CHANGES: &str = "partition_changes";
/// The operations that have pages.
const PAGED: [&str; 3] = ["Query", "Scan", GET_RECORDS];
const GET_RECORDS: &str = "GetRecords";

#[derive(Clone, Default)]
pub struct ClusterMetrics {
    consumed: [Family<OfIndex, Units>; 2],
    throttled: [Family<OfIndex, Counter>; 2],
    throttle_reasons: ThrottleReasons,
    returned_items: Family<OfOperation, Counter>,
    returned_bytes: Family<OfOperation, Counter>,
    returned_records: Family<OfTable, Counter>,
    index_delivery: DeliveryTimes,
    time_to_live_deleted: Family<OfTable, Counter>,
    transaction_conflict: Family<OfTable, Counter>,
    clock_ahead: Gauge<f64, AtomicU64>,
    clock_suspect: Gauge<i64, AtomicI64>,
    unfit: Family<[(&'static str, &'static str); 1], Gauge>,
    backups: Family<OfResult, Counter>,
    backup_copies: Family<OfResult, Counter>,
    uncopied_age: Gauge<f64, AtomicU64>,
    partition_changes: Family<[(&'static str, &'static str); 2], Counter>,
    pub(in crate::cluster) archive: ArchiveMetrics,
    pub(in crate::cluster) transfers: TransferMetrics,
    pub(in crate::cluster) surveyed: Surveyed,
}

#[derive(Clone)]
struct DeliveryTimes(Histogram);

impl Default for DeliveryTimes {
    /// Stamps have whole milliseconds. After a minute the gauge of the lag says more.
    fn default() -> Self {
        Self(Histogram::new([0.002, 0.005, 0.01, 0.025, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0, 60.0]))
    }
}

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

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct OfResult {
    result: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct OfTable {
    table: String,
}

impl OfTable {
    fn named(table: &str) -> Self {
        Self { table: table.to_owned() }
    }
}

impl ClusterMetrics {
    /// Metrics registered with the node's registry.
    pub fn register(registry: &mut Registry) -> Self {
        let metrics = Self {
            archive: ArchiveMetrics::register(registry),
            transfers: TransferMetrics::register(registry),
            ..Self::default()
        };
        registry.register(
            TIME_TO_LIVE_DELETED,
            "Items that expired and were deleted (TimeToLiveDeletedItemCount)",
            metrics.time_to_live_deleted.clone(),
        );
        registry.register(
            TRANSACTION_CONFLICT,
            "Actions on items that were refused because of a transaction (TransactionConflict)",
            metrics.transaction_conflict.clone(),
        );
        registry.register(
            CLOCK_AHEAD,
            "How far the clock of this node is ahead of most others, negative where it is behind",
            metrics.clock_ahead.clone(),
        );
        registry.register(
            UNFIT_TO_LEAD,
            "1 while this node lets others lead because of its disk, the network or a pause",
            metrics.unfit.clone(),
        );
        registry.register(
            CLOCK_SUSPECT,
            "1 while the clock of this node is too far from the others, or no majority agrees on the time",
            metrics.clock_suspect.clone(),
        );
        registry.register(
            BACKUPS,
            "Backups that were made, or could not be made",
            metrics.backups.clone(),
        );
        registry.register(
            BACKUP_COPIES,
            "Attempts to copy a backup into the second store",
            metrics.backup_copies.clone(),
        );
        registry.register_with_unit(
            UNCOPIED_AGE,
            "Time since the oldest backup was requested that is complete and not in the second store",
            Unit::Seconds,
            metrics.uncopied_age.clone(),
        );
        registry.register_with_unit(
            INDEX_DELIVERY,
            "Time from a write until a global index has its entry",
            Unit::Seconds,
            metrics.index_delivery.0.clone(),
        );
        registry.register(
            PARTITION_CHANGES,
            "Splits, moves and merges of partitions that have ended",
            metrics.partition_changes.clone(),
        );
        registry.register_collector(Box::new(metrics.surveyed.clone()));
        metrics.register_usage(registry);
        metrics
    }

    /// Registers what requests take from tables.
    fn register_usage(&self, registry: &mut Registry) {
        for (name, family) in CONSUMED.into_iter().zip(&self.consumed) {
            registry.register(
                name,
                "Capacity units consumed (ConsumedReadCapacityUnits, ConsumedWriteCapacityUnits)",
                family.clone(),
            );
        }
        for (name, family) in THROTTLED.into_iter().zip(&self.throttled) {
            registry.register(
                name,
                "Requests that found no capacity (ReadThrottleEvents, WriteThrottleEvents)",
                family.clone(),
            );
        }
        registry.register_collector(Box::new(self.throttle_reasons.clone()));
        registry.register(
            RETURNED_ITEMS,
            "Items in pages of Query and Scan (ReturnedItemCount)",
            self.returned_items.clone(),
        );
        registry.register(
            RETURNED_BYTES,
            "Bytes of the answers to Query, Scan and GetRecords (ReturnedBytes)",
            self.returned_bytes.clone(),
        );
        registry.register(
            RETURNED_RECORDS,
            "Stream records that GetRecords has returned (ReturnedRecordsCount)",
            self.returned_records.clone(),
        );
    }

    /// Counts a backup.
    pub(in crate::cluster) fn backed_up(&self, result: &'static str) {
        self.backups.get_or_create(&OfResult { result }).inc();
    }

    pub(in crate::cluster) fn reshaped(&self, kind: &'static str, result: &'static str) {
        self.partition_changes.get_or_create(&[("kind", kind), ("result", result)]).inc();
    }

    #[cfg(test)]
    pub(in crate::cluster) fn reshapes(&self, kind: &'static str) -> u64 {
        self.partition_changes.get_or_create(&[("kind", kind), ("result", "ok")]).get()
    }

    /// Counts an attempt to copy a backup.
    pub(in crate::cluster) fn backup_copied(&self, result: &'static str) {
        self.backup_copies.get_or_create(&OfResult { result }).inc();
    }

    pub(in crate::cluster) fn uncopied(&self, age_millis: u64) {
        // f64 holds no u64 exactly, and a u32 of seconds is enough for a century.
        self.uncopied_age.set(f64::from(u32::try_from(age_millis / 1_000).unwrap_or(u32::MAX)));
    }

    pub(in crate::cluster) fn clock_judged(&self, ahead_millis: i64, is_suspect: bool) {
        // f64 holds no i64 exactly. 32 bits of milliseconds are 24 days, which is wrong enough.
        let bounded = ahead_millis.clamp(i64::from(i32::MIN), i64::from(i32::MAX));
        let millis = i32::try_from(bounded).unwrap_or_default();
        self.clock_ahead.set(f64::from(millis) / 1_000.0);
        self.clock_suspect.set(i64::from(is_suspect));
    }

    pub(in crate::cluster) fn unfit_to_lead(&self, cause: &'static str, is_unfit: bool) {
        self.unfit.get_or_create(&[("cause", cause)]).set(i64::from(is_unfit));
    }

    /// Counts the capacity that a request consumed of a table.
    pub(in crate::cluster) fn consumed(&self, table: &Table, usage: Usage, units: f64) {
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
    pub(in crate::cluster) fn consumed_of_index(
        &self,
        table: &Table,
        index: &str,
        usage: Usage,
        units: f64,
    ) {
        let label = OfIndex::named(&table.row.name, index);
        of(&self.consumed, usage).get_or_create(&label).inc_by(units);
    }

    /// Counts a request that found no capacity. `index` is empty for the table's own.
    pub(in crate::cluster) fn throttled(
        &self,
        table: &Table,
        index: &str,
        usage: Usage,
        error: &ApiError,
    ) {
        let label = OfIndex::named(&table.row.name, index);
        of(&self.throttled, usage).get_or_create(&label).inc();
        for throttled in &error.throttling_reasons {
            self.throttle_reasons.count(&table.row.name, index, &throttled.reason);
        }
    }

    /// Counts a page of Query or Scan.
    pub(in crate::cluster) fn returned(
        &self,
        table: &str,
        operation: &'static str,
        items: u32,
        bytes: usize,
    ) {
        let label = OfOperation { table: table.to_owned(), operation };
        self.returned_items.get_or_create(&label).inc_by(u64::from(items));
        self.returned_bytes.get_or_create(&label).inc_by(bytes as u64);
    }

    /// Counts a page of a stream.
    pub(in crate::cluster) fn returned_records(&self, table: &str, records: usize, bytes: usize) {
        self.returned_records.get_or_create(&OfTable::named(table)).inc_by(records as u64);
        let label = OfOperation { table: table.to_owned(), operation: GET_RECORDS };
        self.returned_bytes.get_or_create(&label).inc_by(bytes as u64);
    }

    /// Notes how long an entry took to reach its global index.
    pub(in crate::cluster) fn delivered_to_index(&self, took: Duration) {
        self.index_delivery.0.observe(took.as_secs_f64());
    }

    /// Drops the counters of tables and global indexes that are gone. Otherwise there would be labels for every table that
    /// ever was. A request that is still under way may bring one back.
    pub(in crate::cluster) fn forget_gone(&self, before: &CatalogState, now: &CatalogState) {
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
        self.transaction_conflict.remove(&label);
    }

    /// Counts an item of `table` that expired and was deleted.
    pub(in crate::cluster) fn expired(&self, table: &str) {
        let counter = &self.time_to_live_deleted;
        counter.get_or_create(&OfTable::named(table)).inc();
    }

    /// Counts an action on an item of `table` that was refused because of a transaction.
    pub(in crate::cluster) fn conflicted(&self, table: &str) {
        let counter = &self.transaction_conflict;
        counter.get_or_create(&OfTable::named(table)).inc();
    }
}
