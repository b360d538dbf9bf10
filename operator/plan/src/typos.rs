//! Finds typos in the fields that the schemas accept unread: `resources`, `tolerations` and `env`.
//!
//! Their released schemas cannot become strict, and the API server's refusal of a pod template does not always name the field.

use k8s_openapi::api::core::v1::{EnvVar, ResourceRequirements, Toleration};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;

use super::EventDraft;
use crate::diff::quantity;

/// Returns the Warning about the typos in the spec of an object with pods, if it has any.
pub fn warning(spec: &Value) -> Option<EventDraft> {
    let mut typos = Vec::new();
    if let Some(resources) = spec.get("resources") {
        check::<ResourceRequirements>("spec.resources", resources, &mut typos);
        for part in ["limits", "requests"] {
            for (name, amount) in
                resources.get(part).and_then(Value::as_object).into_iter().flatten()
            {
                if let Some(text) = amount.as_str().filter(|text| !is_quantity(text)) {
                    typos.push(format!(
                        "spec.resources.{part}.{name}: {text:?} is not a quantity, such as 250m or 2Gi"
                    ));
                }
            }
        }
    }
    let entries =
        |field| spec.get(field).and_then(Value::as_array).into_iter().flatten().enumerate();
    for (index, toleration) in entries("tolerations") {
        check::<Toleration>(&format!("spec.tolerations[{index}]"), toleration, &mut typos);
    }
    for (index, variable) in entries("env") {
        check::<EnvVar>(&format!("spec.env[{index}]"), variable, &mut typos);
    }
    (!typos.is_empty()).then(|| EventDraft::warning("InvalidField", typos.join("; ")))
}

/// Kubernetes also takes signs, exponents and a few rare suffixes.
fn is_quantity(text: &str) -> bool {
    let is_number = |text: &str| text.parse::<f64>().is_ok();
    let rare =
        ["n", "u", "E", "Ei"].iter().any(|end| text.strip_suffix(end).is_some_and(is_number));
    quantity(text).is_some() || is_number(text) || rare
}

/// Reads `given` as a `T`, and names each member that this refuses or drops.
fn check<T: DeserializeOwned + Serialize>(path: &str, given: &Value, typos: &mut Vec<String>) {
    match serde_path_to_error::deserialize::<_, T>(given) {
        Ok(read) => dropped(path, given, &serde_json::json!(read), typos),
        Err(error) => typos.push(format!("{path}.{}: {}", error.path(), error.inner())),
    }
}

fn dropped(path: &str, given: &Value, read: &Value, typos: &mut Vec<String>) {
    for (name, member) in given.as_object().into_iter().flatten() {
        match read.get(name) {
            Some(known) => dropped(&format!("{path}.{name}"), member, known, typos),
            None if member.is_null() => (),
            None => typos.push(format!("{path}.{name}: unknown field")),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_typo_is_named_by_its_field() {
        for (spec, start) in [
            (json!({"resources": {"limit": {"cpu": "1"}}}), "spec.resources.limit: unknown"),
            (json!({"resources": {"limits": {"memory": "2GB"}}}), "spec.resources.limits.memory: "),
            (json!({"tolerations": [{}, {"efect": "NoSchedule"}]}), "spec.tolerations[1].efect: "),
            (json!({"env": [{"name": "A", "value": 1}]}), "spec.env[0].value: invalid type"),
            (
                json!({"env": [{"name": "A", "valueFrom": {"secret": {}}}]}),
                "spec.env[0].valueFrom.secret: ",
            ),
        ] {
            let note = warning(&spec).unwrap().note;
            assert!(note.starts_with(start), "{note}");
        }
    }

    #[test]
    fn what_kubernetes_accepts_gets_no_warning() {
        let spec = json!({
            "resources": {"requests": {"cpu": 1, "memory": "129e6"}, "limits": {"cpu": 1.5, "memory": "1.5Gi"}},
            "tolerations": [{"operator": "Exists", "tolerationSeconds": 5}],
            "env": [{"name": "A", "valueFrom": {"secretKeyRef": {"name": "s", "key": "k"}}}],
        });
        assert_eq!(warning(&spec), None);
    }
}
