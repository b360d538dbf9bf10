//! Keeps a rollback of the chart from narrowing the schemas of the custom resources (ADR 0105).
//!
//! Helm installs the definitions of the release to which it returns. The API server would then prune every field that they lack.
//! So the webhook replaces an older definition by the one that is in force, and the rollback changes all other objects.

use serde_json::{Value, json};

use crate::crd::RELEASE_ANNOTATION;

/// Returns the JSON patch that turns the definition `new` back into `live`. `None` unless `new` belongs to an earlier release.
pub fn keep_newer(live: &Value, new: &Value) -> Option<Value> {
    let release = |definition: &Value| {
        let text =
            definition.pointer("/metadata/annotations")?.get(RELEASE_ANNOTATION)?.as_str()?;
        text.parse::<u64>().ok()
    };
    let newer = release(live)?;
    let annotation = format!("/metadata/annotations/{}", RELEASE_ANNOTATION.replace('/', "~1"));
    let patch = json!([
        {"op": "replace", "path": "/spec", "value": live.get("spec")?},
        {"op": "replace", "path": annotation, "value": newer.to_string()},
    ]);
    (release(new)? < newer).then_some(patch)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_definition_of_an_earlier_release_is_replaced() {
        let of = |release: &str| json!({"metadata": {"annotations": {RELEASE_ANNOTATION: release}}, "spec": release});
        let patch = keep_newer(&of("10000"), &of("6000")).unwrap();
        assert_eq!([&patch[0]["value"], &patch[1]["value"]], ["10000"; 2]);
        assert_eq!(patch[1]["path"], "/metadata/annotations/stator.dev~1schema-release");
        for new in [of("6000"), of("7000"), json!({"spec": "0.5"})] {
            assert_eq!(keep_newer(&of("6000"), &new), None);
        }
    }
}
