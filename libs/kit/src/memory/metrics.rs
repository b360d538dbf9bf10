//! The metrics of a budget. The gauges are read when they are scraped, so they cost a request nothing.

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric as _};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;

use super::Budget;

#[derive(Default)]
pub(super) struct Counters {
    pub(super) waits: Counter,
    pub(super) refusals: Counter,
    pub(super) slow_peers: Counter,
}

#[derive(Debug)]
struct Gauges(Budget);

impl Budget {
    /// Registers the metrics under `registry`, which carries the prefix of the port.
    pub fn register(&self, registry: &mut Registry) {
        let Counters { waits, refusals, slow_peers } = self.counters();
        for (name, help, counter) in [
            ("memory_waits", "Times that a request has waited for memory", waits),
            ("memory_refusals", "Requests that were refused for lack of memory", refusals),
            (
                "slow_connections",
                "Connections dropped for reading or writing too slowly",
                slow_peers,
            ),
        ] {
            registry.register(name, help, counter.clone());
        }
        registry.register_collector(Box::new(Gauges(self.clone())));
    }
}

impl Collector for Gauges {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> std::fmt::Result {
        let Self(budget) = self;
        for (name, help, value) in [
            ("memory_limit_bytes", "The budget for requests in flight", budget.limit_bytes()),
            ("memory_used_bytes", "Bytes reserved by requests in flight", budget.used_bytes()),
            ("memory_waiting_requests", "Requests that wait for memory", budget.waiting()),
        ] {
            let gauge = ConstGauge::new(i64::try_from(value).unwrap_or(i64::MAX));
            gauge.encode(encoder.encode_descriptor(name, help, None, MetricType::Gauge)?)?;
        }
        Ok(())
    }
}
