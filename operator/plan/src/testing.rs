//! Manifests and descriptions for the tests of this crate and of the operator.

#![allow(clippy::unwrap_used, clippy::missing_panics_doc, reason = "only tests call these")]

use serde_json::{Value, from_value, json};

use crate::{
    crd::{
        Migration, Table, TableSpec, Trigger,
        table::{AttributeDefinition, KeySchemaElement},
    },
    json::extend,
    table_changes::ServiceTable,
};

/// The table of `examples/orders.yaml`.
pub fn orders() -> TableSpec {
    let text = include_str!("../../../examples/orders.yaml");
    stator_yaml::from_str::<Table>(text).unwrap().spec
}

/// The same table in the database.
pub fn orders_in_service() -> ServiceTable {
    let attribute = |name: &str| AttributeDefinition {
        attribute_name: name.to_owned(),
        attribute_type: "S".to_owned(),
    };
    let key = |name: &str, kind: &str| KeySchemaElement {
        attribute_name: name.to_owned(),
        key_type: kind.to_owned(),
    };
    ServiceTable {
        table_id: "id-1".to_owned(),
        arn: "arn:aws:dynamodb:us-east-1:000000000000:table/orders".to_owned(),
        status: "ACTIVE".to_owned(),
        key_schema: vec![key("customerId", "HASH"), key("orderId", "RANGE")],
        attribute_definitions: vec![attribute("customerId"), attribute("orderId")],
        billing_mode: "PAY_PER_REQUEST".to_owned(),
        table_class: "STANDARD".to_owned(),
        ..ServiceTable::default()
    }
}

/// A Trigger of the table `orders`, with these further fields in its spec.
pub fn trigger_with(fields: Value) -> Trigger {
    let mut spec = json!({"table": "orders", "target": {"http": {"url": "http://app"}}});
    extend(&mut spec, fields);
    from_value(json!({"metadata": {"name": "audit", "namespace": "shop"}, "spec": spec})).unwrap()
}

/// A Migration of the table `orders`. `side` is `source` or `target`.
pub fn migration_with(mut fields: Value, side: &str, table: Value) -> Migration {
    extend(&mut fields, json!({"tableName": "orders", side: table}));
    from_value(json!({"metadata": {"name": "move", "namespace": "shop"}, "spec": fields})).unwrap()
}
