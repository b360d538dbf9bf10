//! Counts of the API: requests, errors and their time, by operation.

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;
use stator_kit::metrics::RegistryExt as _;
use stator_model::error::ApiError;
use stator_model::operations::Operation;
use tokio::time::Instant;

/// Counters of the API. Labels come from closed sets: operations and error codes.
#[derive(Clone)]
pub struct ApiMetrics {
    requests: Family<Outcome, Counter>,
    seconds: Family<Kind, Histogram, fn() -> Histogram>,
}

/// The labels of the count of requests.
#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Outcome {
    operation: &'static str,
    code: &'static str,
}

/// The label of the histogram of latency.
#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Kind {
    operation: &'static str,
}

/// Buckets from a quarter of a millisecond to the server's deadline.
fn histogram() -> Histogram {
    Histogram::new([0.000_25, 0.000_5, 0.001, 0.002, 0.005, 0.01, 0.025, 0.1, 0.5, 1.0, 5.0])
}

impl ApiMetrics {
    /// Metrics registered with the node's registry.
    pub fn register(registry: &mut Registry) -> Self {
        Self {
            requests: registry.create("requests", "Answered requests by operation and code"),
            seconds: registry.add(
                "request_seconds",
                "Time from a request's head to its answer in seconds",
                Family::new_with_constructor(histogram),
            ),
        }
    }

    /// Counts a request that began at `started`; its time only if it named an operation.
    pub(super) fn answered(
        &self,
        operation: Option<Operation>,
        result: Result<(), &ApiError>,
        started: Instant,
    ) {
        let name = operation.map_or("unknown", Operation::as_str);
        let code = result.map_or_else(|error| error.code.as_str(), |()| "ok");
        self.requests.get_or_create(&Outcome { operation: name, code }).inc();
        if operation.is_some() {
            let seconds = started.elapsed().as_secs_f64();
            self.seconds.get_or_create(&Kind { operation: name }).observe(seconds);
        }
    }
}
