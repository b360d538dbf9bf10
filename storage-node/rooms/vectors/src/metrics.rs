//! Metrics of vector search.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Registry, Unit};
use stator_kit::metrics::RegistryExt as _;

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
        let cache_bytes = Gauge::default();
        registry.register_with_unit(
            "vector_cache",
            "Memory of the codes of vector indexes",
            Unit::Bytes,
            cache_bytes.clone(),
        );
        Self {
            cache_bytes,
            cache_full: registry.create(
                "vector_cache_full",
                "Times that a search had no memory for more codes",
            ),
            entries_read: registry.create(
                "vector_entries_read",
                "Entries that searches read from the engine",
            ),
            exact_scans: registry.create(
                "vector_exact_scans",
                "Times that a search read a whole range, because its codes left too many candidates",
            ),
        }
    }
}
