//! Metrics of global tables. Only the leader of the meta group has the gauges.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Registry, Unit};
use stator_admin_api::GlobalTableStatus;
use stator_kit::metrics::RegistryExt as _;

type LinkLabels = [(&'static str, String); 2];

/// The lag, stalls and received items of this node's links.
#[derive(Clone, Default)]
pub struct GlobalMetrics {
    lag: Family<LinkLabels, Gauge<f64, AtomicU64>>,
    stalled: Family<LinkLabels, Gauge>,
    received: Family<[(&'static str, String); 1], Counter>,
    refused_expiries: Counter,
    pruned: Counter,
    shown: Arc<Mutex<BTreeSet<LinkLabels>>>,
}

impl GlobalMetrics {
    /// Creates the metrics, and adds them to `registry`.
    pub fn register(registry: &mut Registry) -> Self {
        let lag = Family::default();
        registry.register_with_unit(
            "global_table_lag",
            "How far a table is behind another Region",
            Unit::Seconds,
            lag.clone(),
        );
        Self {
            lag,
            stalled: registry.create(
                "global_table_stalled",
                "1 if changes or settings do not pass between this Region and another",
            ),
            received: registry.create(
                "global_table_received_items",
                "Items and deletions received from another Region",
            ),
            refused_expiries: registry.create(
                "global_table_refused_expiries",
                "Items that another Region has expired, and that this one has sent back",
            ),
            pruned: registry.create(
                "global_table_pruned_items",
                "Items that a rejoin has removed because another Region has had them and deleted them",
            ),
            shown: Arc::default(),
        }
    }

    pub(super) fn refused_expiry(&self) {
        self.refused_expiries.inc();
    }

    pub(super) fn pruned(&self, items: usize) {
        self.pruned.inc_by(items as u64);
    }

    pub(super) fn received(&self, region: &str, items: usize) {
        self.received.get_or_create(&[("source_region", region.to_owned())]).inc_by(items as u64);
    }

    /// Sets the gauges of the links of `tables`, and removes the series of all other links.
    pub(super) fn show(&self, tables: impl Iterator<Item = GlobalTableStatus>) {
        let mut shown = self.shown.lock();
        let earlier = std::mem::take(&mut *shown);
        for table in tables {
            for link in table.replicas {
                let labels = [("table", table.name.clone()), ("source_region", link.region)];
                self.stalled
                    .get_or_create(&labels)
                    .set((link.problem.is_some() || table.problem.is_some()).into());
                if let Some(lag) = link.lag_seconds {
                    self.lag.get_or_create(&labels).set(lag);
                } else {
                    self.lag.remove(&labels);
                }
                shown.insert(labels);
            }
        }
        for labels in earlier.difference(&shown) {
            self.lag.remove(labels);
            self.stalled.remove(labels);
        }
    }
}
