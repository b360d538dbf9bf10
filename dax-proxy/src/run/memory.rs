//! Divides the memory limit of the process between the caches and the requests in flight (ADR 0037).

use stator_kit::memory::{Budget, default_budget_bytes};
use tracing::{info, warn};

use super::CacheOptions;

/// The memory that the program and its connections need.
const PROGRAM_BYTES: usize = 32 << 20;

/// What the caches leave for the program and its requests. The operator requests as much for a cache node.
const BESIDE_CACHES_BYTES: usize = 64 << 20;

/// Returns the budget for requests, and shrinks caches that would not fit into `limit_bytes`.
pub(super) fn divide(options: &mut CacheOptions, limit_bytes: Option<usize>) -> Budget {
    let asked_bytes = usize::try_from(options.size_bytes).unwrap_or(usize::MAX);
    let cache_bytes = limit_bytes.map_or(asked_bytes, |limit| {
        let room = limit.saturating_sub(BESIDE_CACHES_BYTES).max(limit / 4);
        // With fragmentation, a full cache takes a quarter more than it counts.
        asked_bytes.min(room / 5 * 4 + 4)
    });
    if cache_bytes < asked_bytes {
        warn!(asked_bytes, cache_bytes, limit_bytes, "the caches shrink to fit the memory limit");
        options.size_bytes = cache_bytes as u64;
    }
    let other_bytes = cache_bytes.saturating_add(cache_bytes / 4 + PROGRAM_BYTES);
    let chosen = options.request_memory_bytes;
    let bytes = chosen.unwrap_or_else(|| default_budget_bytes(limit_bytes, other_bytes));
    info!(limit_bytes, request_memory_bytes = bytes, "memory");
    Budget::new(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run::TableTtls;

    /// Mebibytes of the caches and of the budget.
    fn divided(cache: u64, limit: Option<usize>) -> (u64, usize) {
        let mut options = CacheOptions {
            size_bytes: cache << 20,
            item_ttl: None,
            query_ttl: None,
            item_ttls: TableTtls::new(),
            query_ttls: TableTtls::new(),
            fresh_queries: false,
            strong_fills: true,
            requests_max: 1,
            connections_max: 1,
            request_memory_bytes: None,
        };
        let budget = divide(&mut options, limit.map(|limit| limit << 20));
        (options.size_bytes >> 20, budget.limit_bytes() >> 20)
    }

    #[test]
    fn caches_keep_their_size_if_the_limit_is_at_least_what_the_operator_requests() {
        assert_eq!(divided(256, None), (256, 512));
        assert_eq!(divided(256, Some(512)), (256, 80));
        assert_eq!(divided(256, Some(384)), (256, 32));
        assert_eq!(divided(256, Some(256)), (153, 32));
    }
}
