//! Finds the fields of a spec that a rollback of the chart has erased.
//!
//! The chart of release 0.5 installs its own schemas, and the API server then prunes the fields that they lack. It keeps annotations,
//! and pruning does not raise `metadata.generation`. So the operator records these fields in an annotation, with the generation.
//! A recorded field that is missing at the same generation was pruned, and not removed by the user.

use kube::core::ObjectMeta;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::{
    crd::condition::{Condition, FIELDS_PRUNED},
    names::NEWER_FIELDS_ANNOTATION,
};

/// Returns the paths in the spec of this kind that release 0.5 lacks. `*` stands for each element of a list.
pub fn newer_fields(kind: &str) -> &'static [&'static str] {
    match kind {
        "DaxCluster" => &["upstream.serviceAccountName"],
        "GlobalTable" => &["stator.table.stator.restore.backupARN"],
        "StorageCluster" => {
            &["deletionProtectionEnabled", "guests.*.maxServiceAccounts", "guests.*.maxSize"]
        }
        "Table" => &["stator.restore.backupARN"],
        "Trigger" => &[
            "destinationConfig.onFailure.firehose",
            "destinationConfig.onFailure.kinesis",
            "target.firehose",
            "target.kinesis",
        ],
        _ => &[],
    }
}

/// The value of the annotation.
#[derive(PartialEq, Serialize, Deserialize)]
struct Record {
    /// A copy of the object has the annotation too, and its generations start again.
    uid: Option<String>,
    generation: Option<i64>,
    fields: Vec<String>,
}

/// How the spec of an object stands to its record.
#[derive(Debug, PartialEq)]
pub enum Finding {
    /// The record is current.
    Recorded,
    /// The annotation is to get this value, or to be removed.
    Outdated(Option<String>),
    /// Fields were pruned. The record stays until the spec changes.
    Pruned(Box<Condition>),
}

/// Compares the `spec` of an object with its record.
pub fn check(kind: &str, object: &ObjectMeta, spec: &Value) -> Finding {
    let mut fields = Vec::new();
    for path in newer_fields(kind) {
        collect(spec, &Vec::from_iter(path.split('.')), "spec", &mut fields);
    }
    let current = Record { uid: object.uid.clone(), generation: object.generation, fields };
    let text = object.annotations.as_ref().and_then(|all| all.get(NEWER_FIELDS_ANNOTATION));
    let recorded = text.and_then(|text| serde_json::from_str::<Record>(text).ok());
    let recorded =
        recorded.filter(|it| (&it.uid, it.generation) == (&current.uid, current.generation));
    let before = recorded.iter().flat_map(|record| &record.fields);
    let pruned =
        Vec::from_iter(before.filter(|field| !current.fields.contains(field)).map(String::as_str));
    if !pruned.is_empty() {
        let message = format!(
            "a rollback of the chart has erased {}; apply the manifest again, or accept the loss by removing the annotation \
             {NEWER_FIELDS_ANNOTATION}",
            pruned.join(", ")
        );
        return Finding::Pruned(Box::new(Condition::new(
            FIELDS_PRUNED,
            true,
            FIELDS_PRUNED,
            message,
        )));
    }
    let wanted = (!current.fields.is_empty()).then(|| json!(current).to_string());
    if wanted.as_ref() == text { Finding::Recorded } else { Finding::Outdated(wanted) }
}

/// Adds the names of the fields that `value` has at `path`. `name` is that of `value` itself.
fn collect(value: &Value, path: &[&str], name: &str, found: &mut Vec<String>) {
    match path {
        [] => found.push(name.to_owned()),
        ["*", rest @ ..] => {
            for (index, element) in value.as_array().into_iter().flatten().enumerate() {
                collect(element, rest, &format!("{name}[{index}]"), found);
            }
        }
        [first, rest @ ..] => {
            if let Some(inner) = value.get(first).filter(|inner| !inner.is_null()) {
                collect(inner, rest, &format!("{name}.{first}"), found);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::crd::manifests;

    #[test]
    fn only_the_same_object_at_the_same_generation_has_lost_a_field() {
        let check = |object: &ObjectMeta, spec| check("StorageCluster", object, &spec);
        let mut object =
            ObjectMeta { uid: Some("a".to_owned()), generation: Some(3), ..ObjectMeta::default() };
        let (whole, pruned) =
            (json!({"guests": [{}, {"maxServiceAccounts": 0}]}), json!({"guests": [{}, {}]}));
        assert_eq!(check(&object, pruned.clone()), Finding::Recorded);
        let Finding::Outdated(Some(record)) = check(&object, whole.clone()) else {
            panic!("no record")
        };
        object.annotations = Some([(NEWER_FIELDS_ANNOTATION.to_owned(), record)].into());
        assert_eq!(check(&object, whole), Finding::Recorded);
        let Finding::Pruned(condition) = check(&object, pruned.clone()) else {
            panic!("not noticed")
        };
        assert!(condition.message.unwrap().contains("erased spec.guests[1].maxServiceAccounts;"));

        let edited = ObjectMeta { generation: Some(4), ..object.clone() };
        let copy = ObjectMeta { uid: Some("b".to_owned()), ..object };
        for other in [edited, copy] {
            assert_eq!(check(&other, pruned.clone()), Finding::Outdated(None));
        }
    }

    #[test]
    fn every_listed_field_is_in_its_schema() {
        let mut count = 0;
        for (_, text) in manifests().unwrap() {
            let definition: Value = stator_yaml::from_str(&text).unwrap();
            let spec = &definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]
                ["spec"];
            for path in newer_fields(definition["spec"]["names"]["kind"].as_str().unwrap()) {
                let found = path.split('.').fold(spec, |schema, name| match name {
                    "*" => &schema["items"],
                    name => &schema["properties"][name],
                });
                assert!(found.is_object(), "{path}");
                count += 1;
            }
        }
        assert_eq!(count, 10);
    }
}
