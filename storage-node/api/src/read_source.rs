//! What a page is read from: a table or one of its indexes, with the checks that depend on which.
//!
//! The service words some errors differently for tables and for indexes
//! (docs/internals/dynamodb.md, "Query and Scan").

use std::sync::Arc;

use stator_catalog::Table;
use stator_catalog::rows::IndexStatusRow;
use stator_items::page::PageSource;
use stator_model::error::ApiError;
use stator_model::expression::{
    ConditionExpression, IndexKeyCondition, KeyConditionExpression, ProjectionExpression,
};
use stator_model::key::{KeyAttribute, check_not_empty};
use stator_model::operations::Select;
use stator_model::value::Item;
use stator_table::IndexDefinition;
use stator_table::index::Projection;
use stator_table::index_check::check_index_key_not_empty;
use stator_table::keys::{KeyRange, item_key, query_range};

use super::call::Call;
use super::request::active_table;

const START_KEY_INVALID: &str = "The provided starting key is invalid";

/// Finds a table that takes requests, by its name or ARN. When this node does not know the index, or knows it as not
/// filled yet, it first fetches the newest catalog. In `dev`, a global index has caught up with all earlier writes when
/// this returns.
///
/// # Errors
/// ResourceNotFoundException, or a 500 when the newest catalog is out of reach.
pub(super) async fn table_with(
    call: &Call<'_>,
    name: &str,
    index_name: Option<&str>,
) -> Result<Arc<Table>, ApiError> {
    let mut table = active_table(call, name).await?;
    if index(&table, index_name, false, Reading::Query).is_err() {
        call.database.cluster.barrier(call.deadline).await?;
        table = active_table(call, name).await?;
    }
    let index = index_name.and_then(|name| table.index(name));
    if index.is_some_and(|index| !index.is_local) {
        call.database.indexes.indexes_follow(&table).await;
    }
    Ok(table)
}

/// Finds the index that a read names.
///
/// # Errors
/// A ValidationException: the index does not exist or is not filled yet, or the read of a global index is strongly
/// consistent.
pub(super) fn index<'a>(
    table: &'a Table,
    name: Option<&str>,
    consistent: bool,
    reading: Reading,
) -> Result<Option<&'a IndexDefinition>, ApiError> {
    let Some(name) = name else { return Ok(None) };
    let missing =
        || ApiError::validation(format!("The table does not have the specified index: {name}"));
    let index = table.index(name).ok_or_else(missing)?;
    if index.is_local {
        return Ok(Some(index));
    }
    if index.vector.is_some() {
        return Err(ApiError::validation(format!(
            "{reading:?} operation not supported on this index type."
        )));
    }
    if consistent {
        return Err(ApiError::validation(
            "Consistent reads are not supported on global secondary indexes",
        ));
    }
    let row = table.global_index_row(index.storage_id).ok_or_else(missing)?;
    match row.status {
        IndexStatusRow::Deleting => Err(missing()),
        IndexStatusRow::Creating | IndexStatusRow::Backfilling => Err(ApiError::validation(
            format!("Cannot read from backfilling global secondary index: {name}"),
        )),
        IndexStatusRow::Active | IndexStatusRow::Updating => Ok(Some(index)),
    }
}

/// How items are found, which decides what a filter may name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reading {
    Query,
    Scan,
}

/// Refuses expressions that look inside a key attribute, which is always a scalar.
///
/// # Errors
/// A ValidationException that names the attribute.
pub(super) fn check_key_attributes(
    table: &Table,
    filter: Option<&ConditionExpression>,
    projection: Option<&ProjectionExpression>,
) -> Result<(), ApiError> {
    if let Some(filter) = filter {
        table.check_scalar_keys(filter)?;
    }
    match projection {
        Some(projection) => projection.check_key_attributes_scalar(&table.key_schema),
        None => Ok(()),
    }
}

/// The source of a page, and whether the items behind index entries must be fetched for it.
///
/// A filter sees only the attributes that the index holds. When it names another one, a Query is refused, and a Scan
/// treats the attribute as absent.
///
/// # Errors
/// A ValidationException for attributes that the index does not have. Only the projection of a local index may name
/// some.
pub(super) fn source<'a>(
    table: &'a Table,
    index: Option<&'a IndexDefinition>,
    reading: Reading,
    select: Option<Select>,
    filter: Option<&ConditionExpression>,
    projection: Option<&ProjectionExpression>,
) -> Result<PageSource<'a>, ApiError> {
    let mut source = PageSource::of_table(table);
    let Some(index) = index else {
        return Ok(source);
    };
    source.index = Some(index);
    let all = select == Some(Select::AllAttributes) && index.projection != Projection::All;
    let projected: Vec<&str> = projection
        .into_iter()
        .flat_map(ProjectionExpression::attributes)
        .filter(|name| !index.projects(name))
        .collect();
    if index.is_local {
        source.fetches_items = all || !projected.is_empty();
    } else if all {
        return Err(ApiError::invalid_parameter(format!(
            "Select type ALL_ATTRIBUTES is not supported for global secondary index {} because its \
             projection type is not ALL",
            index.name
        )));
    } else if !projected.is_empty() {
        return Err(ApiError::invalid_parameter(format!(
            "Global secondary index {} does not project [{}]",
            index.name,
            projected.join(", ")
        )));
    }
    if reading == Reading::Query {
        check_filter_projected(index, filter)?;
    }
    Ok(source)
}

/// Refuses a filter that names attributes which the index does not hold.
fn check_filter_projected(
    index: &IndexDefinition,
    filter: Option<&ConditionExpression>,
) -> Result<(), ApiError> {
    let missing: Vec<&str> = filter
        .into_iter()
        .flat_map(ConditionExpression::attributes)
        .filter(|name| !index.projects(name))
        .collect();
    if missing.is_empty() {
        return Ok(());
    }
    Err(ApiError::invalid_parameter(format!(
        "Secondary index {} does not project one or more filter attributes: [{}]",
        index.name,
        missing.join(", ")
    )))
}

/// The hash that finds the partition of a Query of an index, and the range of engine keys to read.
///
/// # Errors
/// A ValidationException for a condition that does not fit the index's key.
pub(super) fn query_of_index(
    index: &IndexDefinition,
    condition: &KeyConditionExpression,
) -> Result<(u64, KeyRange), ApiError> {
    let condition = match index.single_key_schema() {
        Some(schema) => {
            let condition = condition.resolve(&schema)?;
            IndexKeyCondition {
                hash: vec![condition.partition_key],
                range: Vec::new(),
                last: condition.sort,
            }
        }
        None => condition.resolve_several(&index.hash_keys, &index.range_keys)?,
    };
    let (hash, prefix) = index.key_prefix(&condition.hash, &condition.range);
    Ok((hash, query_range(&prefix, condition.last.as_ref())))
}

/// Refuses a filter of a Query that mentions a key attribute of the index.
///
/// # Errors
/// A ValidationException that names the attribute.
pub(super) fn check_filter(
    index: &IndexDefinition,
    filter: &ConditionExpression,
) -> Result<(), ApiError> {
    if let Some(schema) = index.single_key_schema() {
        return filter.check_no_key_attributes(&schema);
    }
    let is_key = |name: &&str| index.key_attributes().any(|key| key.name == **name);
    match filter.attributes().into_iter().find(is_key) {
        None => Ok(()),
        Some(name) => Err(ApiError::validation(format!(
            "Filter Expression can only contain non-primary key attributes: Primary key attribute: \
             {name}"
        ))),
    }
}

/// The place after which a Scan begins: the hash and the engine key of an `ExclusiveStartKey`, which need not exist.
///
/// # Errors
/// A ValidationException.
pub(super) fn start_of_scan(
    table: &Table,
    index: Option<&IndexDefinition>,
    key: &Item,
) -> Result<(u64, Vec<u8>), ApiError> {
    if let Some(index) = index {
        return start_of_index(index, Reading::Scan, key);
    }
    let start = table.key_schema.scan_start_key_from_map(key)?;
    Ok((start.partition_hash(), item_key(table.storage_id(), &start)))
}

/// The place of an `ExclusiveStartKey` in an index: the hash and the engine key of the entry, which need not exist.
///
/// # Errors
/// A ValidationException.
pub(super) fn start_of_index(
    index: &IndexDefinition,
    reading: Reading,
    key: &Item,
) -> Result<(u64, Vec<u8>), ApiError> {
    let invalid = || ApiError::validation(START_KEY_INVALID);
    let mut expected: Vec<&KeyAttribute> = index.entry_attributes().collect();
    expected.sort_unstable_by(|left, right| left.name.cmp(&right.name));
    expected.dedup_by(|left, right| left.name == right.name);
    if key.len() != expected.len() {
        return Err(invalid());
    }
    let fits = |attribute: &KeyAttribute| {
        let value = key.get(&attribute.name);
        value.is_some_and(|value| attribute.scalar_type.matches(value))
    };
    if !index.key_attributes().all(fits) {
        return Err(invalid());
    }
    if !index.table_key.attributes().all(fits) {
        return Err(ApiError::validation(format!(
            "{START_KEY_INVALID}: The provided key element does not match the schema"
        )));
    }
    for attribute in index.entry_attributes() {
        if let Some(value) = key.get(&attribute.name) {
            match reading {
                Reading::Query => check_not_empty(attribute, value)?,
                Reading::Scan => check_index_key_not_empty(&index.name, attribute, value)?,
            }
        }
    }
    let entry = index.entry_key(key).ok_or_else(invalid)?;
    let hash = entry.get(8..16).unwrap_or_default();
    let hash = hash.iter().fold(0, |acc, &byte| acc << 8 | u64::from(byte));
    Ok((hash, entry.to_vec()))
}

#[cfg(test)]
mod tests {
    use stator_model::key::{KeySchema, ScalarType};
    use stator_model::value::AttributeValue;
    use stator_table::keys::StorageId;

    use super::*;

    fn attribute(name: &str) -> KeyAttribute {
        KeyAttribute { name: name.to_owned(), scalar_type: ScalarType::S }
    }

    fn item(names: &[&str]) -> Item {
        names.iter().map(|name| ((*name).to_owned(), AttributeValue::S("x".to_owned()))).collect()
    }

    #[test]
    fn a_starting_key_holds_the_keys_of_index_and_table_and_no_more() {
        let index = IndexDefinition {
            name: "i".to_owned(),
            storage_id: StorageId(9),
            is_local: false,
            hash_keys: vec![attribute("a")],
            range_keys: vec![attribute("pk")],
            projection: Projection::All,
            vector: None,
            table_key: KeySchema {
                partition_key: attribute("pk"),
                sort_key: Some(attribute("sk")),
            },
        };
        let start = item(&["a", "pk", "sk"]);
        let (hash, key) = start_of_index(&index, Reading::Query, &start).unwrap();
        assert_eq!(key, index.entry_key(&start).unwrap());
        assert_eq!(key[8..16], hash.to_be_bytes());
        let refused = |reading, item: Item| {
            let error = start_of_index(&index, reading, &item).unwrap_err();
            error.message.unwrap()
        };
        let message = |item: Item| refused(Reading::Query, item);
        assert_eq!(message(item(&["a", "pk"])), START_KEY_INVALID);
        assert_eq!(message(item(&["a", "pk", "sk", "d"])), START_KEY_INVALID);
        assert_eq!(message(item(&["pk", "sk", "d"])), START_KEY_INVALID);
        assert_eq!(
            message(item(&["a", "pk", "d"])),
            "The provided starting key is invalid: The provided key element does not match the schema"
        );
        let mut empty = start;
        empty.insert("pk".to_owned(), AttributeValue::S(String::new()));
        assert_eq!(
            refused(Reading::Query, empty.clone()),
            "One or more parameter values are not valid. The AttributeValue for a key attribute cannot \
             contain an empty string value. Key: pk"
        );
        assert_eq!(
            refused(Reading::Scan, empty),
            "One or more parameter values are not valid. A value specified for a secondary index key is \
             not supported. The AttributeValue for a key attribute cannot contain an empty string \
             value. IndexName: i, IndexKey: pk"
        );
    }
}
