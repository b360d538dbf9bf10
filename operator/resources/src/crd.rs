//! The custom resources, and the definitions that are generated from them.

pub mod access;
pub mod backup;
pub mod backup_copies;
pub mod backup_store;
pub mod blank;
pub mod condition;
pub mod dax_cluster;
pub mod global_table;
pub mod guest;
pub mod lineage;
pub mod migration;
mod reason;
pub mod replication;
pub mod rest_gateway;
pub mod scheduled_backup;
pub mod scheduling;
pub mod security;
pub mod storage_cluster;
pub mod table;
pub mod table_scaling;
mod table_status;
pub mod trigger;
pub mod trigger_target;
pub mod vector_index;

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::{CustomResourceExt as _, ResourceExt as _};
use serde_json::{Value, json};

pub use backup::Backup;
pub use dax_cluster::{DaxCluster, DaxClusterSpec};
pub use global_table::GlobalTable;
pub use migration::Migration;
pub use reason::{Meaning, Reason};
pub use rest_gateway::RestGateway;
pub use scheduled_backup::ScheduledBackup;
pub use storage_cluster::{StorageCluster, StorageClusterSpec};
pub use table::{Table, TableSpec};
pub use trigger::Trigger;

/// The first lines of every generated file.
const HEADER: &str =
    "# Generated from operator/resources/src/crd by `cargo run --bin crdgen`. Do not edit.\n";

/// Deleting a definition deletes all its objects, so Argo CD and Flux must not prune it.
const NEVER_PRUNE: [(&str, &str); 2] = [
    ("argocd.argoproj.io/sync-options", "Prune=false,Delete=false"),
    ("kustomize.toolkit.fluxcd.io/prune", "disabled"),
];

/// The annotation of a definition with the release that it belongs to, as a number that grows with each release.
pub const RELEASE_ANNOTATION: &str = "stator.dev/schema-release";

/// Returns the value of [`RELEASE_ANNOTATION`]: three digits for each part of the version, so 0.6.0 is 6000.
fn release() -> u64 {
    let parts = [
        env!("CARGO_PKG_VERSION_MAJOR"),
        env!("CARGO_PKG_VERSION_MINOR"),
        env!("CARGO_PKG_VERSION_PATCH"),
    ];
    let number = |part: &str| part.parse::<u64>().expect("a version has numbers");
    parts.into_iter().fold(0, |sum, part| sum * 1_000 + number(part))
}

/// The name and the text of each generated file, in the order of names.
///
/// # Errors
///
/// When a definition cannot be written as YAML, which is a defect in the types.
pub fn manifests() -> Result<Vec<(String, String)>, stator_yaml::Error> {
    definitions()
        .into_iter()
        .map(|mut definition| {
            let annotations = NEVER_PRUNE.map(|(key, value)| (key.to_owned(), value.to_owned()));
            definition.annotations_mut().extend(annotations);
            definition
                .annotations_mut()
                .insert(RELEASE_ANNOTATION.to_owned(), release().to_string());
            let name = format!("{}.yaml", definition.spec.names.plural);
            let mut value = tidy(serde_json::to_value(&definition).unwrap_or_default());
            let schema = "/spec/versions/0/schema/openAPIV3Schema";
            // Helm and Flux take an object without a status as ready. With this one they wait for the operator.
            if let Some(Value::Object(status)) =
                value.pointer_mut(&format!("{schema}/properties/status"))
            {
                status.insert("default".to_owned(), json!({"observedGeneration": -1}));
            }
            if let Some(field) = blank::field_of(&definition.spec.names.kind) {
                let field =
                    value.pointer_mut(&format!("{schema}/properties/spec/properties/{field}"));
                let field = field.and_then(Value::as_object_mut).expect("the schema has the field");
                field.insert("nullable".to_owned(), json!(true));
            }
            if definition.spec.names.kind == "Table" {
                // A Table may lack its spec, which the operator then writes to adopt an existing table.
                if let Some(schema) = value.pointer_mut(schema).and_then(Value::as_object_mut) {
                    schema.remove("required");
                }
            }
            let text = stator_yaml::to_string(&value)?;
            Ok((name, format!("{HEADER}{text}")))
        })
        .collect()
}

fn definitions() -> Vec<CustomResourceDefinition> {
    vec![
        access::AccessKey::crd(),
        Backup::crd(),
        DaxCluster::crd(),
        GlobalTable::crd(),
        Migration::crd(),
        access::Policy::crd(),
        RestGateway::crd(),
        access::Role::crd(),
        ScheduledBackup::crd(),
        StorageCluster::crd(),
        Table::crd(),
        Trigger::crd(),
    ]
}

/// Removes `nullable`, which schemars writes. Without it Kubernetes drops a null, so that CEL's `has` is false for it.
/// Only the fields of [`blank`] get it back afterwards.
fn tidy(value: Value) -> Value {
    match value {
        Value::Object(object) => object
            .into_iter()
            .filter(|(key, value)| !(key == "nullable" && value.is_boolean()))
            .map(|(key, value)| (key, tidy(value)))
            .collect(),
        Value::Array(array) => array.into_iter().map(tidy).collect(),
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    /// Compares the committed definitions with what the types give now.
    fn check_committed(directory: &str) {
        let directory = Path::new(env!("STATOR_WORKSPACE")).join("operator").join(directory);
        for (name, text) in manifests().unwrap() {
            let path = directory.join(&name);
            let committed = std::fs::read_to_string(&path).unwrap_or_default();
            assert!(committed == text, "{} is stale; run `cargo run --bin crdgen`", path.display());
        }
    }

    #[test]
    fn committed_definitions_are_fresh() {
        check_committed("../crds");
    }

    #[test]
    fn the_charts_copy_is_fresh() {
        check_committed("../charts/stator/files/crds");
    }

    /// A structural schema has no `$ref`, and only the fields that hide data keep a null.
    #[test]
    fn schemas_are_structural() {
        for (name, text) in manifests().unwrap() {
            assert!(!text.contains("$ref"), "{name}");
            let hides_data = ["restgateways.yaml", "triggers.yaml"].contains(&name.as_str());
            assert_eq!(text.matches("nullable").count(), usize::from(hides_data), "{name}");
            assert!(!text.contains("anyOf"), "{name}");
        }
    }

    #[test]
    fn a_new_object_has_a_status_that_is_not_current() {
        for (name, text) in manifests().unwrap() {
            let definition: Value = stator_yaml::from_str(&text).unwrap();
            let schema = &definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
            let status = &schema["properties"]["status"];
            assert_eq!(status["default"], json!({"observedGeneration": -1}), "{name}");
            assert_eq!(status.get("required"), None, "{name}");
        }
    }

    /// The type of a number was `false` to the API server; found by applying it to one.
    #[test]
    fn the_attribute_type_of_numbers_is_a_string_to_yaml_1_1() {
        let tables =
            manifests().unwrap().into_iter().find(|(name, _)| name == "tables.yaml").unwrap().1;
        assert!(tables.contains("- \"N\"\n"));
        assert!(!tables.contains("- N\n"));
    }

    /// Every field that ACK has, by path; a line of `testdata/ack_fields.txt` is `Kind.spec.field[].field`.
    #[test]
    fn every_ack_field_exists() {
        let definitions = definitions();
        for line in
            include_str!("crd/testdata/ack_fields.txt").lines().filter(|line| !line.is_empty())
        {
            let (kind, path) = line.split_once('.').unwrap();
            let definition =
                definitions.iter().find(|definition| definition.spec.names.kind == kind).unwrap();
            let definition = serde_json::to_value(definition).unwrap();
            let mut schema = &definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
            for part in path.split('.') {
                schema = &schema["properties"][part.trim_end_matches("[]")];
                if part.ends_with("[]") {
                    schema = &schema["items"];
                }
                assert!(schema.is_object(), "{line}: no {part}");
            }
        }
    }
}
