//! Metrics of vector search.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Registry, Unit};

/// The metrics of the room.
#[derive(Clone, Default)]
pub struct VectorMetrics {
    pub(crate) cache_bytes: Gauge,
    pub(crate) cache_full: Counter,
    pub(crate) entries_read: Counter,
    pub(crate) exact_scans: Counter,
}

impl VectorMetrics {
    /// Creates the metrics in `registry`.
    pub fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        registry.register_with_unit(
            "vector_cache",
            "Memory of the codes of vector indexes",
            Unit::Bytes,
            metrics.cache_bytes.clone(),
        );
        registry.register(
            "vector_cache_full",
            "Times that a search had no memory for more codes",
            metrics.cache_full.clone(),
        );
        registry.register(
            "vector_entries_read",
            "Entries that searches read from the engine",
            metrics.entries_read.clone(),
        );
        registry.register(
            "vector_exact_scans",
            "Times that a search read a whole range, because its codes left too many candidates",
            metrics.exact_scans.clone(),
        );
        metrics
    }
}
