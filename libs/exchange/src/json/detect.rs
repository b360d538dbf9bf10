//! Tells from the beginning of a file whether it is JSON, and whether that has types.

use stator_model::{AttributeValue, Item};

use super::JsonRows;
use crate::read::RowReader as _;
use crate::table_keys::TableKeys;
use crate::window::{ROW_BYTES_MAX, Window};

/// Enough that a few bad rows do not decide.
const SAMPLE_ROWS: usize = 20;

pub(crate) fn is_json(window: &mut Window<'_>) -> bool {
    window.read_more();
    let text = window.rest().strip_prefix("\u{feff}".as_bytes()).unwrap_or_else(|| window.rest());
    matches!(text.trim_ascii_start().first(), None | Some(b'{' | b'['))
}

pub(crate) fn is_plain(window: &mut Window<'_>, keys: &TableKeys) -> bool {
    loop {
        if let Some(is_plain) = judge(window.rest(), keys) {
            return is_plain;
        }
        if window.rest().len() >= ROW_BYTES_MAX || !window.read_more() {
            return false;
        }
    }
}

/// `None` if the sample has no whole object.
fn judge(sample: &[u8], keys: &TableKeys) -> Option<bool> {
    let window = || Window::new(Box::new(sample));
    // A key of the wrong type must not hide its row here.
    let untyped = TableKeys { attribute_definitions: Vec::new(), ..keys.clone() };
    let objects = first_items(JsonRows::plain(window(), &untyped));
    if objects.is_empty() {
        let typed = first_items(JsonRows::new(window(), None));
        return typed.iter().any(|item| keys.check(item).is_ok()).then_some(false);
    }
    let is_scalar =
        |value: &AttributeValue| !matches!(value, AttributeValue::M(_) | AttributeValue::L(_));
    let is_plain = |object: &&Item| match object.get(&keys.key_schema.partition_key.name) {
        Some(key) => is_scalar(key),
        None => {
            let wrappers = ["Item", "Items", "RequestItems", "NewImage", "DataModel"];
            object.values().any(is_scalar)
                && !wrappers.iter().any(|name| object.contains_key(*name))
        }
    };
    Some(objects.iter().filter(is_plain).count() * 2 > objects.len())
}

fn first_items(mut rows: JsonRows<'_>) -> Vec<Item> {
    let rows = std::iter::from_fn(|| rows.next_row()).take(SAMPLE_ROWS);
    rows.filter_map(|row| row.item.ok()).collect()
}
