//! The memory budgets of a node (ADR 0037).

use prometheus_client::registry::Registry;
use stator_kit::memory::{Budget, cgroup_limit_bytes, default_budget_bytes};

/// What a busy node needs beside its requests: the block cache, memtables, the tails of the logs, and the program.
const OTHER_BYTES: usize = 256 << 20;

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
    pub(super) fn register(chosen_bytes: Option<usize>, registry: &mut Registry) -> Self {
        let limit_bytes = cgroup_limit_bytes();
        let bytes = chosen_bytes.unwrap_or_else(|| default_budget_bytes(limit_bytes, OTHER_BYTES));
        tracing::info!(limit_bytes, request_memory_bytes = bytes, "memory");
        let budgets = Self { clients: Budget::new(bytes), rpc: Budget::new(bytes / 4) };
        budgets.clients.register(registry.sub_registry_with_prefix("api"));
        budgets.rpc.register(registry.sub_registry_with_prefix("rpc"));
        budgets
    }
}
