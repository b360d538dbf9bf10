//! The metrics of exports, imports and bulk puts. The leader of the meta group counts, because it does the work.

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Registry, Unit};
use stator_catalog::rows::{TransferCountsRow, TransferKind, TransferStateRow};
use stator_kit::metrics::RegistryExt as _;

/// Counts exports, imports and bulk puts, and the items and bytes that they move.
#[derive(Clone, Default)]
pub struct TransferMetrics {
    running: Family<OfKind, Gauge>,
    ended: Family<OfResult, Counter>,
    items: Family<OfResult, Counter>,
    bytes: Family<OfKind, Counter>,
}

/// The label `kind` of a series.
#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct OfKind {
    kind: &'static str,
}

/// The labels `kind` and `result` of a series.
#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct OfResult {
    kind: &'static str,
    result: &'static str,
}

impl TransferMetrics {
    pub(crate) fn register(registry: &mut Registry) -> Self {
        let metrics = Self {
            running: registry.create(
                "transfers_running",
                "Exports, imports and bulk puts that the node works on",
            ),
            ended: registry.create("transfers", "Exports, imports and bulk puts that have ended"),
            items: registry.create(
                "transferred_items",
                "Items that exports, imports and bulk puts have written, or failed to write",
            ),
            bytes: Family::default(),
        };
        registry.register_with_unit(
            "transferred",
            "The size of exported items, and of files that were imported or put",
            Unit::Bytes,
            metrics.bytes.clone(),
        );
        metrics
    }

    pub(crate) fn running(&self, kind: TransferKind, count: usize) {
        let count = i64::try_from(count).unwrap_or(i64::MAX);
        self.running.get_or_create(&OfKind { kind: name(kind) }).set(count);
    }

    /// Counts items and bytes that are done.
    pub fn moved(&self, kind: TransferKind, done: TransferCountsRow) {
        let TransferCountsRow { items, failed, bytes } = done;
        let kind = name(kind);
        for (result, count) in [("ok", items.saturating_sub(failed)), ("failed", failed)] {
            self.items.get_or_create(&OfResult { kind, result }).inc_by(count);
        }
        self.bytes.get_or_create(&OfKind { kind }).inc_by(bytes);
    }

    /// Counts a transfer that has ended.
    pub fn ended(&self, kind: TransferKind, state: &TransferStateRow) {
        let TransferStateRow::Ended { failure, was_cancelled, .. } = state else { return };
        let result = match failure {
            _ if *was_cancelled => "cancelled",
            Some(_) => "failed",
            None => "ok",
        };
        self.ended.get_or_create(&OfResult { kind: name(kind), result }).inc();
    }
}

fn name(kind: TransferKind) -> &'static str {
    match kind {
        TransferKind::Export => "export",
        TransferKind::Import => "import",
        TransferKind::BulkPut => "bulk_put",
    }
}
