//! The memory budgets of a node (ADR 0037).

use prometheus_client::registry::Registry;
use stator_engine::EngineOptions;
use stator_kit::memory::{Budget, cgroup_limit_bytes, default_budget_bytes};

/// What a busy node needs beside its requests and its engine: the tails of the logs, and the program.
const OTHER_BYTES: usize = 96 << 20;

/// The budgets of the ports. They are apart because a client's request waits for other nodes while it holds memory. With one
/// budget, the clients of two nodes could each hold what the other node needs to answer them.
pub(super) struct Budgets {
    /// For the DynamoDB API, the admin API and the console.
    pub(super) clients: Budget,
    /// For calls of other nodes.
    pub(super) rpc: Budget,
}

impl Budgets {
    /// Creates the budgets and registers their metrics. `chosen_bytes` is `--request-memory-bytes`.
    pub(super) fn register(
        chosen_bytes: Option<usize>,
        engine: &EngineOptions,
        registry: &mut Registry,
    ) -> Self {
        let limit_bytes = cgroup_limit_bytes();
        let other_bytes =
            usize::try_from(engine.memory_bytes()).map_or(usize::MAX, |bytes| bytes + OTHER_BYTES);
        let bytes = chosen_bytes.unwrap_or_else(|| default_budget_bytes(limit_bytes, other_bytes));
        tracing::info!(
            limit_bytes,
            request_memory_bytes = bytes,
            engine_cache_bytes = engine.cache_size_bytes,
            engine_memtable_bytes = engine.memtable_size_bytes_max,
            "memory"
        );
        if limit_bytes.is_some_and(|limit| other_bytes.saturating_add(bytes) > limit) {
            tracing::warn!(
                "the engine and the requests may use more memory than the cgroup's limit; raise it, or lower --engine-cache-bytes"
            );
        }
        let budgets = Self { clients: Budget::new(bytes), rpc: Budget::new(bytes / 4) };
        budgets.clients.register(registry.sub_registry_with_prefix("api"));
        budgets.rpc.register(registry.sub_registry_with_prefix("rpc"));
        budgets
    }
}
