//! What the table's indexes and settings mean for the rows of an import.

use serde_json::{Value, json};
use stator_client::Client;
use stator_model::limits::{ITEM_SIZE_BYTES_MAX, PARTITION_KEY_BYTES_MAX, SORT_KEY_BYTES_MAX};
use stator_model::table::{KeyType, VectorIndex};
use stator_model::{AttributeValue, Item, item_size_bytes};

use crate::table::{Description, Index, is_vector_of};

/// Refuses an item that the table refuses for the sake of an index. A dry run asks this in place of the table.
pub(super) fn check_indexes(table: &Description, item: &Item) -> Result<(), String> {
    table.vector_indexes.iter().try_for_each(|it| check_vector(&it.index, item))?;
    for index in table.indexes() {
        for (role, bytes_max) in
            [(KeyType::Hash, PARTITION_KEY_BYTES_MAX), (KeyType::Range, SORT_KEY_BYTES_MAX)]
        {
            let parts = index.key_schema.iter().filter(|part| part.key_type == role);
            let bytes: usize = parts
                .filter_map(|it| item.get(&it.attribute_name))
                .map(AttributeValue::size_bytes)
                .sum();
            if bytes > bytes_max {
                return Err(format!(
                    "the key of the index {} has {bytes} bytes, and may have {bytes_max}",
                    index.index_name
                ));
            }
        }
    }
    let entries = table.local_secondary_indexes.iter().map(|index| entry_bytes(table, index, item));
    if item_size_bytes(item) + entries.sum::<usize>() > ITEM_SIZE_BYTES_MAX {
        return Err("the item and its entries in local indexes have more than 400 KB".to_owned());
    }
    Ok(())
}

/// Returns the attribute by which items expire. `None` also if the caller may not ask.
pub(super) async fn ttl_attribute(client: &Client, table: &str) -> Option<String> {
    let request = json!({"TableName": table}).to_string().into();
    let answer: Value =
        serde_json::from_slice(&client.call_once("DescribeTimeToLive", request).await.ok()?)
            .ok()?;
    let member = |name| answer.get("TimeToLiveDescription")?.get(name)?.as_str();
    member("TimeToLiveStatus").filter(|status| status.starts_with("ENABL"))?;
    member("AttributeName").map(str::to_owned)
}

fn check_vector(index: &VectorIndex, item: &Item) -> Result<(), String> {
    let VectorIndex { index_name, vector_attribute, dimensions, .. } = index;
    match item.get(&vector_attribute.attribute_name) {
        None => Ok(()),
        Some(value) if is_vector_of(index, value) => Ok(()),
        Some(_) => Err(format!(
            "the index {index_name} needs {:?} to be a list of {dimensions} numbers in the range of 32-bit floats",
            vector_attribute.attribute_name
        )),
    }
}

/// Returns the size of an item's entry in an index, or 0 if it has none.
fn entry_bytes(table: &Description, index: &Index, item: &Item) -> usize {
    if !index.key_schema.iter().all(|part| item.contains_key(&part.attribute_name)) {
        return 0;
    }
    let included = index.projection.get("NonKeyAttributes").and_then(Value::as_array);
    let is_projected = |name: &String| {
        index.projection.get("ProjectionType").is_some_and(|kind| kind == "ALL")
            || table.key_schema.iter().chain(&index.key_schema).any(|it| it.attribute_name == *name)
            || included.is_some_and(|names| names.iter().any(|it| it == name))
    };
    item.iter()
        .filter(|(name, _)| is_projected(name))
        .map(|(name, value)| name.len() + value.size_bytes())
        .sum()
}
