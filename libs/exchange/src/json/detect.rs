//! Tells from the beginning of a file whether it is JSON, and whether that has types.

use super::JsonRows;
use super::item::{members, value_of};
use crate::budget::TooLarge;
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
    let mut plain = JsonRows::plain(window(), &untyped);
    let verdicts = std::iter::from_fn(|| {
        let fault = plain.next_row()?.item.err();
        let is_object = fault.is_none_or(|fault| fault == TooLarge.into());
        Some(is_object.then(|| is_plain_object(plain.last_text(), keys)))
    });
    let verdicts: Vec<bool> = verdicts.take(SAMPLE_ROWS).flatten().collect();
    drop(plain);
    if verdicts.is_empty() {
        let mut typed = JsonRows::new(window(), None);
        let mut rows = std::iter::from_fn(|| typed.next_row()).take(SAMPLE_ROWS);
        let has_item = rows.any(|row| row.item.is_ok_and(|item| keys.check(&item).is_ok()));
        return has_item.then_some(false);
    }
    Some(verdicts.iter().filter(|is_plain| **is_plain).count() * 2 > verdicts.len())
}

/// Whether a JSON object looks like an item without types.
fn is_plain_object(object: &[u8], keys: &TableKeys) -> bool {
    const WRAPPERS: [&str; 5] = ["Item", "Items", "RequestItems", "NewImage", "DataModel"];
    let is_scalar = |value: &[u8]| !matches!(value.first(), Some(b'{' | b'['));
    match value_of(object, &keys.key_schema.partition_key.name) {
        Some(key) => is_scalar(key),
        None => {
            members(object).any(|(_, value)| is_scalar(value))
                && !members(object).any(|(name, _)| WRAPPERS.contains(&name.as_str()))
        }
    }
}
