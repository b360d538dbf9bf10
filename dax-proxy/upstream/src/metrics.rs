//! Counts of the requests to the upstream.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Registry, Unit};
use stator_kit::metrics::RegistryExt as _;

#[derive(Debug)]
pub(super) struct UpstreamMetrics {
    pub(super) not_sent: Counter,
    pub(super) lost: Counter,
    pub(super) seconds: Histogram,
}

impl UpstreamMetrics {
    pub(super) fn register(registry: &mut Registry) -> Self {
        let metrics = Self {
            not_sent: registry
                .create("not_sent", "Requests that surely did not reach the upstream"),
            lost: registry
                .create("lost", "Requests without a readable answer, which may have been executed"),
            // From 0.25 ms, a read on loopback, to 16 s, just under the deadline.
            seconds: Histogram::new(exponential_buckets(0.000_25, 2.0, 17)),
        };
        registry.register_with_unit(
            "request",
            "Latency of a request to the upstream, until the response is complete",
            Unit::Seconds,
            metrics.seconds.clone(),
        );
        metrics
    }
}
