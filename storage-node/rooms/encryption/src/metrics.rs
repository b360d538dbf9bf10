//! Metrics of encryption at rest. They stay 0 on a node without a master key.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use stator_catalog::CatalogState;
use stator_catalog::rows::keys::KeyAccess;
use stator_kit::metrics::RegistryExt as _;

/// Shows whether the cluster encrypts, how far the sweep has come, and which keys are unavailable.
#[derive(Clone, Default)]
pub struct EncryptionMetrics {
    enabled: Gauge,
    pending: Gauge,
    unreachable: Gauge,
    inaccessible: Gauge,
    master_key_missing: Gauge,
    pub(super) swept: Counter,
}

impl EncryptionMetrics {
    /// Creates the metrics, and adds them to `registry`.
    pub fn register(registry: &mut Registry) -> Self {
        Self {
            enabled: registry.create("encryption_enabled", "1 once the cluster encrypts at rest"),
            pending: registry.create(
                "encryption_pending_tables",
                "Existing tables that are not fully encrypted yet",
            ),
            unreachable: registry.create(
                "encryption_unreachable_keys",
                "Tables that serve although their key service is unreachable",
            ),
            inaccessible: registry.create(
                "encryption_inaccessible_tables",
                "Tables that refuse requests because of their key",
            ),
            master_key_missing: registry.create(
                "encryption_master_key_missing",
                "1 while the node's key file lacks the master key in use, or cannot be read",
            ),
            swept: registry.create(
                "encryption_swept_items",
                "Existing items that this node has encrypted as a leader",
            ),
        }
    }

    pub(super) fn observe(&self, state: &CatalogState, is_master_key_missing: bool) {
        let set = |gauge: &Gauge, count: usize| gauge.set(i64::try_from(count).unwrap_or(i64::MAX));
        set(&self.enabled, state.is_encrypted().into());
        set(&self.master_key_missing, is_master_key_missing.into());
        set(&self.pending, state.plain_tables());
        set(&self.unreachable, state.tables_by_access(KeyAccess::is_unreachable).len());
        set(&self.inaccessible, state.tables_by_access(KeyAccess::is_closed).len());
    }
}
