//! The settings of a `DaxCluster` in the units of `dax-proxy`, and those that its sidecars share.

use serde_json::{Map, Value, json};

use super::{DaxError, ResolvedUpstream};
use crate::{crd::DaxCluster, diff::quantity};

/// The TTL of items and pages in DAX.
pub(super) const DEFAULT_TTL: &str = "5m";

/// The content of the ConfigMap from which a sidecar takes its environment.
///
/// A sidecar caches items and pages of its own and refuses some requests itself. So it needs the cluster's times to live, or
/// it would serve an item for longer than the cluster may, and the cluster's wording.
pub(super) fn of_sidecars(
    cluster: &DaxCluster,
    upstream: &ResolvedUpstream,
) -> Result<Value, DaxError> {
    let spec = &cluster.spec;
    let mut data = Map::new();
    // Without the Region, a sidecar asks its cluster before it listens. In a mesh it has no network yet, so the pod would never start.
    data.insert("STATOR_REGION".to_owned(), json!(upstream.region));
    for (name, field, text) in [
        ("STATOR_ITEM_TTL_MILLIS", "itemTTL", &spec.item_ttl),
        ("STATOR_QUERY_TTL_MILLIS", "queryTTL", &spec.query_ttl),
    ] {
        let text = text.as_deref().unwrap_or(DEFAULT_TTL);
        data.insert(name.to_owned(), json!(millis(field, text)?.to_string()));
    }
    if let Some(wording) = &upstream.wording {
        data.insert("STATOR_WORDING".to_owned(), json!(wording));
    }
    Ok(json!({"data": data}))
}

/// Bytes of a quantity such as `256Mi`.
pub(super) fn bytes(field: &'static str, text: &str) -> Result<i128, DaxError> {
    let thousandths =
        quantity(text).ok_or_else(|| DaxError::BadValue { field, value: text.to_owned() })?;
    Ok(thousandths / 1_000)
}

/// Milliseconds of `250ms`, `30s`, `5m`, `1h`.
pub(super) fn millis(field: &'static str, text: &str) -> Result<u64, DaxError> {
    let bad = || DaxError::BadValue { field, value: text.to_owned() };
    let unit_start = text.find(|c: char| !c.is_ascii_digit()).ok_or_else(bad)?;
    let (number, unit) = text.split_at(unit_start);
    let scale = match unit {
        "ms" => 1,
        "s" => 1_000,
        "m" => 60_000,
        "h" => 3_600_000,
        _ => return Err(bad()),
    };
    number.parse::<u64>().ok().and_then(|number| number.checked_mul(scale)).ok_or_else(bad)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check_millis(text: &str, expected: Option<u64>) {
        assert_eq!(millis("itemTTL", text).ok(), expected, "{text}");
    }

    #[test]
    fn durations_are_read() {
        check_millis("5m", Some(300_000));
        check_millis("250ms", Some(250));
        check_millis("1h", Some(3_600_000));
        check_millis("7", None);
        check_millis("7d", None);
        check_millis("s", None);
    }
}
