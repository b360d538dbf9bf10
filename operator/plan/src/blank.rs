//! Refuses a field that hides data if the manifest has it without a value ([`crate::crd::blank`]).
//!
//! `kubectl apply` sends a change as a merge patch, in which null deletes the field. Then only its annotation shows the null.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::Value;

use super::{Health, worker::problem};
use crate::crd::{Reason, RestGateway, Trigger};

const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// Checks the `attributes` of each route.
///
/// # Errors
///
/// The health that names the route.
pub fn check_gateway(gateway: &RestGateway) -> Result<(), Health> {
    let applied = applied_spec(&gateway.metadata);
    let applied = applied.get("routes").and_then(Value::as_array);
    for route in &gateway.spec.routes {
        let is_same = |other: &&Value| other.get("path").is_some_and(|path| *path == route.path);
        let applied = applied.into_iter().flatten().find(is_same);
        if is_blank(route.attributes.as_ref(), applied.and_then(|it| it.get("attributes"))) {
            let message = format!(
                "spec.routes: {}: attributes has no value: write [] to show only the key, or remove it to show all attributes",
                route.path
            );
            return Err(problem(Reason::InvalidRoute, message));
        }
    }
    Ok(())
}

/// Checks `filterCriteria`.
///
/// # Errors
///
/// The health that names the field.
pub fn check_trigger(trigger: &Trigger) -> Result<(), Health> {
    let applied = applied_spec(&trigger.metadata);
    if is_blank(trigger.spec.filter_criteria.as_ref(), applied.get("filterCriteria")) {
        let message = "spec.filterCriteria has no value: remove it to deliver all records";
        return Err(problem(Reason::InvalidSpec, message.to_owned()));
    }
    Ok(())
}

/// A stored value wins over the annotation, which `kubectl edit` does not update.
fn is_blank<T>(stored: Option<&Option<T>>, applied: Option<&Value>) -> bool {
    stored.map_or_else(|| applied.is_some_and(Value::is_null), Option::is_none)
}

/// Returns the spec that `kubectl apply` was last given, or null.
fn applied_spec(metadata: &ObjectMeta) -> Value {
    let text = metadata.annotations.as_ref().and_then(|annotations| annotations.get(LAST_APPLIED));
    let applied = text.and_then(|text| serde_json::from_str::<Value>(text).ok());
    applied.and_then(|mut object| object.get_mut("spec").map(Value::take)).unwrap_or_default()
}
