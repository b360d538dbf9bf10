//! Metrics of global indexes.

use std::time::Duration;

use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::{Registry, Unit};

/// The metrics of global indexes. Clones share their values.
#[derive(Clone, Default)]
pub struct IndexMetrics {
    index_delivery: DeliveryTimes,
}

/// The histogram of the times from a write until a global index has its entry.
#[derive(Clone)]
struct DeliveryTimes(Histogram);

impl Default for DeliveryTimes {
    /// Timestamps have whole milliseconds. After a minute the gauge of the lag says more.
    fn default() -> Self {
        Self(Histogram::new([0.002, 0.005, 0.01, 0.025, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0, 60.0]))
    }
}

impl IndexMetrics {
    /// Creates the metrics, and adds them to `registry`.
    pub fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        registry.register_with_unit(
            "index_delivery",
            "Time from a write until a global index has its entry",
            Unit::Seconds,
            metrics.index_delivery.0.clone(),
        );
        metrics
    }

    /// Notes how long an entry took to reach its global index.
    pub(super) fn delivered_to_index(&self, took: Duration) {
        self.index_delivery.0.observe(took.as_secs_f64());
    }
}
