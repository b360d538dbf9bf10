//! Adoption of a table by a `Table` without a spec, as in ACK: annotations name the table, and the operator writes the spec that
//! describes it.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::table_changes::{ServiceIndex, ServiceTable};
use crate::crd::{
    TableSpec,
    table::{GlobalSecondaryIndex, LocalSecondaryIndex},
};

/// ACK: `adopt` or `adopt-or-create`.
pub const POLICY_ANNOTATION: &str = "services.k8s.aws/adoption-policy";
/// ACK: JSON that names the table, `{"tableName": "orders"}`.
pub const FIELDS_ANNOTATION: &str = "services.k8s.aws/adoption-fields";

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Fields {
    table_name: String,
}

/// The name of the table to adopt.
///
/// # Errors
///
/// A sentence that says what the object lacks.
pub fn wanted_table(annotations: &BTreeMap<String, String>) -> Result<String, String> {
    let policy = annotations.get(POLICY_ANNOTATION).map(String::as_str);
    if !matches!(policy, Some("adopt" | "adopt-or-create")) {
        return Err(format!(
            "spec: is missing; it may be missing only to adopt an existing table, with the annotation {POLICY_ANNOTATION}: adopt"
        ));
    }
    let fields = annotations.get(FIELDS_ANNOTATION);
    let fields = fields.and_then(|text| serde_json::from_str::<Fields>(text).ok());
    match fields {
        Some(fields) => Ok(fields.table_name),
        None => Err(format!(
            "metadata.annotations: {FIELDS_ANNOTATION} must be JSON such as {{\"tableName\": \"orders\"}}"
        )),
    }
}

/// The spec that describes a table as it is. Optional settings are left out, so the operator does not manage them.
pub fn spec_of(name: &str, table: &ServiceTable) -> TableSpec {
    let is_provisioned = table.billing_mode == "PROVISIONED";
    let list = |indexes: &[ServiceIndex]| (!indexes.is_empty()).then(|| indexes.to_vec());
    TableSpec {
        table_name: name.to_owned(),
        attribute_definitions: table.attribute_definitions.clone(),
        key_schema: table.key_schema.clone(),
        billing_mode: Some(table.billing_mode.clone()),
        provisioned_throughput: is_provisioned.then(|| table.provisioned_throughput.clone()),
        global_secondary_indexes: list(&table.global_secondary_indexes).map(|indexes| {
            let index = |index: ServiceIndex| GlobalSecondaryIndex {
                index_name: index.index_name,
                key_schema: index.key_schema,
                projection: Some(index.projection),
                provisioned_throughput: is_provisioned.then_some(index.provisioned_throughput),
                ..GlobalSecondaryIndex::default()
            };
            indexes.into_iter().map(index).collect()
        }),
        vector_indexes: (!table.vector_indexes.is_empty())
            .then(|| table.vector_indexes.iter().map(|real| real.index.clone()).collect()),
        local_secondary_indexes: list(&table.local_secondary_indexes).map(|indexes| {
            let index = |index: ServiceIndex| LocalSecondaryIndex {
                index_name: index.index_name,
                key_schema: index.key_schema,
                projection: Some(index.projection),
            };
            indexes.into_iter().map(index).collect()
        }),
        ..TableSpec::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        table_changes::{mismatch, next_change},
        table_rules::violations,
        testing::{orders, orders_in_service},
    };

    fn check(annotations: &[(&str, &str)], expected: Result<&str, &str>) {
        let annotations = annotations
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect();
        match (wanted_table(&annotations), expected) {
            (Ok(name), Ok(expected)) => assert_eq!(name, expected),
            (Err(why), Err(expected)) => assert!(why.contains(expected), "{why}"),
            (found, _) => panic!("{found:?}"),
        }
    }

    #[test]
    fn annotations_name_the_table() {
        let policy = (POLICY_ANNOTATION, "adopt");
        let fields = (FIELDS_ANNOTATION, r#"{"tableName": "orders"}"#);
        check(&[policy, fields], Ok("orders"));
        check(&[fields], Err("spec: is missing"));
        check(&[policy], Err("must be JSON"));
        check(&[policy, (FIELDS_ANNOTATION, "orders")], Err("must be JSON"));
    }

    #[test]
    fn what_is_written_down_is_the_table_as_it_is() {
        let index = |name: &str| ServiceIndex {
            index_name: name.to_owned(),
            key_schema: orders().key_schema,
            projection: crate::crd::table::Projection {
                projection_type: Some("ALL".to_owned()),
                non_key_attributes: None,
            },
            status: "ACTIVE".to_owned(),
            ..ServiceIndex::default()
        };
        let table = ServiceTable {
            global_secondary_indexes: vec![index("global")],
            local_secondary_indexes: vec![index("local")],
            ..orders_in_service()
        };
        let spec = spec_of("orders", &table);
        assert_eq!(violations(&spec), Vec::<String>::new());
        assert_eq!(mismatch(&spec, &table), None);
        assert_eq!(next_change(&spec, &table), None);
        assert_eq!(spec_of("orders", &orders_in_service()), orders());
    }
}
