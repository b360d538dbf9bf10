//! Metrics of backups and of the second store.

pub mod transfers;

use std::sync::atomic::AtomicU64;

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Registry, Unit};
use stator_kit::metrics::RegistryExt as _;

use self::transfers::TransferMetrics;

/// Counts backups and mirrors, and shows how far the second store lags.
#[derive(Clone, Default)]
pub struct BackupMetrics {
    backups: Family<OfResult, Counter>,
    mirrors: Family<OfResult, Counter>,
    unmirrored_age: Gauge<f64, AtomicU64>,
    /// The metrics of exports, imports and bulk puts.
    pub transfers: TransferMetrics,
}

/// The label `result` of a counter.
#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct OfResult {
    result: &'static str,
}

impl BackupMetrics {
    /// Creates the metrics, and adds them to `registry`.
    pub fn register(registry: &mut Registry) -> Self {
        let metrics = Self {
            transfers: TransferMetrics::register(registry),
            backups: registry.create("backups", "Backups that were made, or could not be made"),
            mirrors: registry
                .create("backup_copies", "Attempts to copy a backup into the second store"),
            unmirrored_age: Gauge::default(),
        };
        registry.register_with_unit(
            "backup_uncopied_age",
            "Age of the oldest complete backup that is not in the second store, counted from its request",
            Unit::Seconds,
            metrics.unmirrored_age.clone(),
        );
        metrics
    }

    /// Counts a backup.
    pub(super) fn backed_up(&self, result: &'static str) {
        self.backups.get_or_create(&OfResult { result }).inc();
    }

    /// Counts an attempt to copy a backup.
    pub(super) fn backup_mirrored(&self, result: &'static str) {
        self.mirrors.get_or_create(&OfResult { result }).inc();
    }

    pub(super) fn unmirrored(&self, age_millis: u64) {
        // There is no lossless conversion from u64 to f64, and a u32 of seconds is enough for a century.
        self.unmirrored_age.set(f64::from(u32::try_from(age_millis / 1_000).unwrap_or(u32::MAX)));
    }
}
