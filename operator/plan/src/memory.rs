//! The memory request of a storage cluster that the operator creates from the chart's values, and the limit of one that names none.
//!
//! A node sizes its engine by its memory limit. The kubelet first evicts pods that use more than they request, so the request has to
//! follow the limit too.

use serde_json::{Value, json};

use super::spread::Spread;
use crate::{crd::StorageClusterSpec, diff::quantity};

const MIB: i128 = 1 << 20;
const LIMIT_BYTES: i128 = 2_048 * MIB;
/// What a node uses besides its block cache and its memtables.
const BASE_BYTES: i128 = 256 * MIB;
/// The request where all storage nodes share one machine. An eviction could not move them, and the machine may be a laptop.
const RELAXED_BYTES: i128 = 512 * MIB;

/// Returns `spec` with a memory request, if it has a limit and no request. `spread` is what `podAntiAffinityType: auto` will mean.
pub fn with_request(spec: &StorageClusterSpec, spread: Option<Spread>) -> StorageClusterSpec {
    let mut spec = spec.clone();
    let Some(limit_bytes) = limit_bytes(&spec) else { return spec };
    let mut bytes = warm_bytes(&spec, limit_bytes).min(limit_bytes);
    if spread == Some(Spread::OneKubeNode) {
        bytes = bytes.min(RELAXED_BYTES);
    }
    if let Value::Object(requests) = spec.resources.entry("requests").or_insert_with(|| json!({})) {
        requests.entry("memory").or_insert_with(|| json!(format!("{}Mi", bytes / MIB)));
    }
    spec
}

/// Returns the least memory limit for a new cluster whose spec has none: the chart's, or twice what `spec.engine` asks for.
pub fn default_limit(spec: &StorageClusterSpec) -> String {
    format!("{}Mi", LIMIT_BYTES.max(2 * warm_bytes(spec, LIMIT_BYTES)) / MIB)
}

fn limit_bytes(spec: &StorageClusterSpec) -> Option<i128> {
    match spec.resources.get("limits")?.get("memory")? {
        Value::String(text) => Some(quantity(text)? / 1_000),
        number => number.as_i64().map(i128::from),
    }
}

/// The memory of a node whose block cache and three memtables are full (docs/explanation/sizing.md, "Memory").
fn warm_bytes(spec: &StorageClusterSpec, limit_bytes: i128) -> i128 {
    let engine = spec.engine.clone().unwrap_or_default();
    let cache_bytes = ((limit_bytes - BASE_BYTES) / 4).max(16 * MIB);
    let memtable_bytes = (limit_bytes / 64).clamp(32 * MIB, 128 * MIB).min(limit_bytes / 16);
    BASE_BYTES
        + engine.cache_bytes.map_or(cache_bytes, i128::from)
        + 3 * engine.memtable_bytes.map_or(memtable_bytes, i128::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_request_follows_the_limit_unless_it_is_given_or_the_nodes_share_a_machine() {
        let limit = |memory: &str| json!({"limits": {"memory": memory}});
        let (one, several) = (Some(Spread::OneKubeNode), Some(Spread::SeveralKubeNodes));
        for (resources, spread, expected) in [
            (limit("2Gi"), several, json!("800Mi")),
            (limit("2Gi"), None, json!("800Mi")),
            (limit("2Gi"), one, json!("512Mi")),
            (limit("8Gi"), several, json!("2624Mi")),
            (limit("256Mi"), several, json!("256Mi")),
            (
                json!({"limits": {"memory": "2Gi"}, "requests": {"memory": "1Gi"}}),
                one,
                json!("1Gi"),
            ),
            (json!({}), several, Value::Null),
        ] {
            let spec = serde_json::from_value(json!({"resources": resources})).unwrap();
            let found = json!(with_request(&spec, spread).resources);
            assert_eq!(found["requests"]["memory"], expected, "{resources}, {spread:?}");
        }
    }
}
