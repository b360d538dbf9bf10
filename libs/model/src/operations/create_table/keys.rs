//! The keys of a new table and of its indexes.

use super::checks::limits_of_provisioned;
use crate::error::ApiError;
use crate::key::{KeyAttribute, KeySchema};
use crate::operations::control_wire::IndexShape;
use crate::operations::index_rules::{
    check_simple_key, global_index, new_global_index, not_defined, projection, resolve_key,
};
use crate::table::{
    AttributeDefinition, BillingMode, GlobalSecondaryIndex, KeySchemaElement, LocalSecondaryIndex,
    NewGlobalSecondaryIndex,
};

/// Builds the table's key from one or two elements.
pub(super) fn key_schema(
    elements: &[KeySchemaElement],
    definitions: &[AttributeDefinition],
) -> Result<KeySchema, ApiError> {
    let attribute = |element: &KeySchemaElement| {
        definitions
            .iter()
            .find(|definition| definition.attribute_name == element.attribute_name)
            .map(|definition| KeyAttribute {
                name: element.attribute_name.clone(),
                scalar_type: definition.attribute_type,
            })
            .ok_or_else(|| {
                // The service compares the numbers first.
                if definitions.len() < elements.len() {
                    return ApiError::validation(
                        "Invalid KeySchema: Some index key attribute have no definition",
                    );
                }
                not_defined(elements, definitions)
            })
    };
    let attributes: Vec<KeyAttribute> = elements.iter().map(attribute).collect::<Result<_, _>>()?;
    check_simple_key(elements)?;
    let mut attributes = attributes.into_iter();
    let partition_key = attributes.next().ok_or_else(|| {
        // The constraints refuse an empty list.
        ApiError::internal("a key schema without elements passed its checks")
    })?;
    Ok(KeySchema { partition_key, sort_key: attributes.next() })
}

pub(super) fn local_indexes(
    shapes: Option<Vec<IndexShape>>,
    table_key: &KeySchema,
    definitions: &[AttributeDefinition],
) -> Result<Vec<LocalSecondaryIndex>, ApiError> {
    let Some(shapes) = shapes else {
        return Ok(Vec::new());
    };
    if shapes.is_empty() {
        return Err(ApiError::invalid_parameter("List of LocalSecondaryIndexes is empty"));
    }
    if table_key.sort_key.is_none() {
        return Err(ApiError::invalid_parameter(
            "Table KeySchema does not have a range key, which is required when specifying a \
             LocalSecondaryIndex",
        ));
    }
    shapes.into_iter().map(|shape| local_index(shape, table_key, definitions)).collect()
}

fn local_index(
    shape: IndexShape,
    table_key: &KeySchema,
    definitions: &[AttributeDefinition],
) -> Result<LocalSecondaryIndex, ApiError> {
    let key_schema = resolve_key(&shape.key_schema, definitions)?;
    check_simple_key(&shape.key_schema)?;
    if key_schema.sort_keys.is_empty() {
        return Err(ApiError::invalid_parameter(format!(
            "Index KeySchema does not have a range key for index: {}",
            shape.index_name
        )));
    }
    let table_hash = &table_key.partition_key.name;
    let index_hash = key_schema.partition_keys.first().map(|key| &key.name);
    if index_hash != Some(table_hash) {
        return Err(ApiError::invalid_parameter(format!(
            "Index KeySchema does not have the same leading hash key as table KeySchema for index: \
             {}. index hash key: {}, table hash key: {table_hash}",
            shape.index_name,
            index_hash.map_or("", String::as_str)
        )));
    }
    let projection = projection(&shape)?;
    Ok(LocalSecondaryIndex { index_name: shape.index_name, key_schema, projection })
}

pub(super) fn global_indexes(
    shapes: Option<Vec<IndexShape>>,
    billing_mode: BillingMode,
    definitions: &[AttributeDefinition],
) -> Result<Vec<GlobalSecondaryIndex>, ApiError> {
    let Some(shapes) = shapes else {
        return Ok(Vec::new());
    };
    if shapes.is_empty() {
        return Err(ApiError::invalid_parameter("List of GlobalSecondaryIndexes is empty"));
    }
    shapes
        .into_iter()
        .map(|shape| {
            resolve_key(&shape.key_schema, definitions)?;
            let new = new_global_index(shape, false)?;
            check_index_billing(billing_mode, &new)?;
            global_index(&new, definitions)
        })
        .collect()
}

/// Checks the billing mode against the capacity of an index.
fn check_index_billing(
    billing_mode: BillingMode,
    new: &NewGlobalSecondaryIndex,
) -> Result<(), ApiError> {
    let name = &new.index_name;
    match (billing_mode, new.provisioned_throughput, new.on_demand_throughput) {
        (BillingMode::PayPerRequest, Some(_), _) => Err(ApiError::invalid_parameter(format!(
            "ProvisionedThroughput should not be specified for index: {name} when BillingMode is \
             PAY_PER_REQUEST"
        ))),
        (BillingMode::Provisioned, None, _) => Err(ApiError::invalid_parameter(format!(
            "ProvisionedThroughput is not specified for index: {name}"
        ))),
        (BillingMode::Provisioned, _, Some(limits)) => {
            Err(limits_of_provisioned(limits, Some(name)))
        }
        _ => Ok(()),
    }
}
