//! Metrics of splits, moves and merges.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;
use stator_kit::metrics::RegistryExt as _;

/// The metrics of reshapes. Clones share their values.
#[derive(Clone, Default)]
pub struct ReshapeMetrics {
    partition_changes: Family<[(&'static str, &'static str); 2], Counter>,
}

impl ReshapeMetrics {
    /// Creates the metrics, and adds them to `registry`.
    pub fn register(registry: &mut Registry) -> Self {
        Self {
            partition_changes: registry.create(
                "partition_changes",
                "Splits, moves and merges of partitions that have ended",
            ),
        }
    }

    pub(super) fn reshaped(&self, kind: &'static str, result: &'static str) {
        self.partition_changes.get_or_create(&[("kind", kind), ("result", result)]).inc();
    }

    /// Returns how many reshapes of `kind` this node has completed.
    #[cfg(any(test, feature = "testing"))]
    pub fn reshapes(&self, kind: &'static str) -> u64 {
        self.partition_changes.get_or_create(&[("kind", kind), ("result", "ok")]).get()
    }
}
