//! The limits that containers get under the chart's `pods.defaultLimits`.
//!
//! A ResourceQuota on limits refuses a container without them, and the default of a LimitRange may be below its request.

use serde_json::{Value, json};

use crate::{defaults::PodDefaults, diff::quantity};

/// Returns [`limited`] resources if the chart asks for default limits.
pub(super) fn with_limits(resources: Value, least: &Value, defaults: &PodDefaults) -> Value {
    if defaults.default_limits { limited(resources, least) } else { resources }
}

/// Returns `resources` with a limit for each resource that has none: twice its request, and at least that in `least`.
pub(super) fn limited(mut resources: Value, least: &Value) -> Value {
    for (name, least) in least.as_object().into_iter().flatten() {
        let thousandths = |amount: &Value| match amount {
            Value::String(text) => quantity(text),
            number => quantity(&number.to_string()),
        };
        let request = resources.pointer(&format!("/requests/{name}")).and_then(thousandths);
        let limit = match request.map(|it| it * 2).filter(|it| Some(*it) > thousandths(least)) {
            Some(twice) if name == "cpu" => json!(format!("{twice}m")),
            Some(twice) => json!(format!("{}Mi", ((twice / 1_000) >> 20).max(1))),
            None => least.clone(),
        };
        // The API server refuses anything that is no object.
        let limits =
            resources.as_object_mut().map(|it| it.entry("limits").or_insert_with(|| json!({})));
        if let Some(Value::Object(limits)) = limits {
            limits.entry(name).or_insert(limit);
        }
    }
    resources
}
