//! `GET /v1/metrics`: the metrics of all nodes and caches, for clients that reach only the admin port.

use serde::{Deserialize, Serialize};

/// The answer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MetricsResponse {
    /// Every node of the cluster.
    pub nodes: Vec<ProcessMetrics>,
    /// Those that `--cache-metrics` names, by address.
    pub caches: Vec<ProcessMetrics>,
}

/// The metrics of one process, or why they are missing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ProcessMetrics {
    /// The name of a node, or the address of a cache.
    pub name: String,
    /// What `GET /metrics` on its ops port answers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metrics: Option<String>,
    /// Why they are missing, in words.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

impl ProcessMetrics {
    /// From the metrics, or the problem.
    #[must_use]
    pub fn new(name: String, metrics: Result<String, String>) -> Self {
        match metrics {
            Ok(metrics) => Self { name, metrics: Some(metrics), problem: None },
            Err(problem) => Self { name, metrics: None, problem: Some(problem) },
        }
    }
}
