//! Answers of BatchGetItem, two items, and of BatchWriteItem, three
//! (docs/internals/dax-protocol.md, "Batch and transaction responses").

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::value::RawValue;
use stator_model::KeySchema;
use stator_model::json::parse_items;

use super::super::cbor::Writer;
use super::super::lists::ListIds;
use super::super::request::Paths;
use super::items::{item_key, value_bytes, write_projected};
use super::{Unreadable, Written, capacity};
use crate::wire::{Members, parse_item};

/// A member that maps table names to any values.
fn by_table<'a>(members: &Members<'a>, name: &str) -> Written<BTreeMap<String, &'a RawValue>> {
    Ok(match members.get(name) {
        Some(json) => serde_json::from_str(json)?,
        None => BTreeMap::new(),
    })
}

pub(super) fn batch_get(
    tables: &BTreeMap<String, (KeySchema, Paths)>,
    members: &Members<'_>,
    ids: &mut ListIds<'_>,
    writer: &mut Writer,
) -> Written<()> {
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Unprocessed<'a> {
        #[serde(borrow)]
        keys: &'a RawValue,
    }
    writer.array(2);
    let responses = by_table(members, "Responses")?;
    writer.map(responses.len());
    for (table, items) in responses {
        let (schema, paths) = tables.get(&table).ok_or(Unreadable)?;
        let items: Vec<&RawValue> = serde_json::from_str(items.get())?;
        writer.text(&table);
        writer.array(if paths.is_some() { items.len() } else { items.len() * 2 });
        // One at a time: parsed, the items of a batch could take thirty times its 16 MB.
        for item in items {
            let item = parse_item(item.get())?;
            match paths {
                Some(paths) => write_projected(paths, &item, writer),
                None => {
                    writer.bytes(&item_key(schema, &item)?);
                    writer.bytes(&value_bytes(schema, &item, ids));
                }
            }
        }
    }
    let unprocessed = by_table(members, "UnprocessedKeys")?;
    writer.map(unprocessed.len());
    for (table, left) in unprocessed {
        let (schema, _) = tables.get(&table).ok_or(Unreadable)?;
        let left: Unprocessed<'_> = serde_json::from_str(left.get())?;
        let keys = parse_items(left.keys.get().as_bytes())?;
        writer.text(&table);
        writer.array(keys.len());
        for key in &keys {
            writer.bytes(&item_key(schema, key)?);
        }
    }
    capacity::write_compact_array(members, writer)
}

pub(super) fn batch_write(
    tables: &BTreeMap<String, KeySchema>,
    members: &Members<'_>,
    ids: &mut ListIds<'_>,
    writer: &mut Writer,
) -> Written<()> {
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Unprocessed<'a> {
        #[serde(borrow)]
        put_request: Option<Put<'a>>,
        #[serde(borrow)]
        delete_request: Option<Delete<'a>>,
    }
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Put<'a> {
        #[serde(borrow)]
        item: &'a RawValue,
    }
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Delete<'a> {
        #[serde(borrow)]
        key: &'a RawValue,
    }
    let unprocessed = by_table(members, "UnprocessedItems")?;
    writer.map(unprocessed.len());
    for (table, left) in unprocessed {
        let schema = tables.get(&table).ok_or(Unreadable)?;
        let left: Vec<Unprocessed<'_>> = serde_json::from_str(left.get())?;
        writer.text(&table);
        writer.array(left.len() * 2);
        for one in left {
            match (one.put_request, one.delete_request) {
                (Some(put), None) => {
                    let item = parse_item(put.item.get())?;
                    writer.bytes(&item_key(schema, &item)?);
                    writer.bytes(&value_bytes(schema, &item, ids));
                }
                (None, Some(delete)) => {
                    writer.bytes(&item_key(schema, &parse_item(delete.key.get())?)?);
                    writer.null();
                }
                _ => return Err(Unreadable),
            }
        }
    }
    capacity::write_compact_array(members, writer)?;
    capacity::write_metrics_by_table(members, writer)
}
