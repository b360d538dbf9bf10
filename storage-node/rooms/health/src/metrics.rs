//! Metrics of the clock of this node, and of its fitness to lead.

use std::sync::atomic::{AtomicI64, AtomicU64};

use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use stator_kit::metrics::RegistryExt as _;

/// The gauges of this node's clock and fitness. Clones share their values.
#[derive(Clone, Default)]
pub struct HealthMetrics {
    clock_ahead: Gauge<f64, AtomicU64>,
    clock_suspect: Gauge<i64, AtomicI64>,
    clock_jumped: Gauge,
    timestamps_ahead: Gauge,
    unfit: Family<[(&'static str, &'static str); 1], Gauge>,
}

impl HealthMetrics {
    /// Creates the metrics, and adds them to `registry`.
    pub fn register(registry: &mut Registry) -> Self {
        Self {
            clock_ahead: registry.create(
                "clock_ahead_seconds",
                "How far the clock of this node is ahead of most others, negative where it is behind",
            ),
            clock_suspect: registry.create(
                "clock_suspect",
                "1 while the clock of this node is too far from the others, or no majority agrees on the time",
            ),
            clock_jumped: registry.create(
                "clock_jumped",
                "1 while expiry and retention wait, because the clock of this node has jumped forward and nobody has confirmed the new time",
            ),
            timestamps_ahead: registry.create(
                "timestamps_ahead_seconds",
                "How far the timestamps of the groups that this node leads lie in the future; 0 up to ten seconds",
            ),
            unfit: registry.create(
                "unfit_to_lead",
                "1 while this node avoids leadership because of its disk, the network, a pause, damaged data or a missing master key",
            ),
        }
    }

    pub(super) fn clock_judged(&self, ahead_millis: i64, is_suspect: bool) {
        // i64 has no lossless conversion to f64. Clamping to 32 bits (24 days) still shows the
        // problem.
        let bounded = ahead_millis.clamp(i64::from(i32::MIN), i64::from(i32::MAX));
        let millis = i32::try_from(bounded).unwrap_or_default();
        self.clock_ahead.set(f64::from(millis) / 1_000.0);
        self.clock_suspect.set(i64::from(is_suspect));
    }

    pub(super) fn clock_watched(&self, has_jumped: bool, timestamps_ahead_seconds: u64) {
        self.clock_jumped.set(i64::from(has_jumped));
        self.timestamps_ahead.set(i64::try_from(timestamps_ahead_seconds).unwrap_or(i64::MAX));
    }

    pub(super) fn unfit_to_lead(&self, cause: &'static str, is_unfit: bool) {
        self.unfit.get_or_create(&[("cause", cause)]).set(i64::from(is_unfit));
    }
}
