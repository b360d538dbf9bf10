//! Items as text.

use std::collections::BTreeSet;

use stator_exchange::write_plain_value;
use stator_model::json::item_to_json;
use stator_model::{AttributeValue, Item, KeyAttribute};
use unicode_width::UnicodeWidthStr as _;

use crate::config::ItemOutput;
use crate::display::plain;
use crate::output::{GAP, grid, harmless, shortened};

/// On a terminal, longer values are cut. Keys and numbers never are.
const CELL_WIDTH_MAX: usize = 40;
/// Each item may have other names, and each name would be a column in every row.
const COLUMNS_MAX: usize = 200;

/// One line of JSON.
pub(super) fn line(item: &Item, output: ItemOutput) -> String {
    match output {
        ItemOutput::DynamodbJson => format!("{}\n", String::from_utf8_lossy(&item_to_json(item))),
        ItemOutput::Json | ItemOutput::Table => plain(item) + "\n",
    }
}

/// One item with a row for each attribute. Nothing is cut.
pub(super) fn attributes(item: &Item, keys: &[KeyAttribute]) -> String {
    let rows = names(std::slice::from_ref(item), keys).into_iter().filter_map(|name| {
        let value = item.get(name)?;
        Some([name.to_owned(), value.type_name().to_owned(), cell(value)])
    });
    grid(&["ATTRIBUTE", "TYPE", "VALUE"], rows)
}

/// Items with a column for each attribute, and the number of attributes for which there is no space.
pub(super) fn table(
    items: &[Item],
    keys: &[KeyAttribute],
    width: Option<usize>,
) -> (String, usize) {
    let names = names(items, keys);
    let mut heading = Vec::new();
    let mut rows = vec![Vec::new(); items.len()];
    let mut used = 0;
    for name in names.iter().take(COLUMNS_MAX) {
        let is_key = keys.iter().any(|key| key.name == *name);
        let shown = |value: &AttributeValue| {
            let text = harmless(&cell(value));
            let is_whole = width.is_none() || is_key || matches!(value, AttributeValue::N(_));
            if is_whole { text } else { shortened(&text, CELL_WIDTH_MAX) }
        };
        let column: Vec<String> =
            items.iter().map(|item| item.get(*name).map(shown).unwrap_or_default()).collect();
        let needed =
            column.iter().map(|cell| cell.width()).fold(harmless(name).width(), usize::max);
        if !is_key && width.is_some_and(|width| used + needed > width) {
            continue;
        }
        used += needed + GAP.len();
        heading.push(*name);
        for (row, cell) in rows.iter_mut().zip(column) {
            row.push(cell);
        }
    }
    (grid(&heading, rows), names.len() - heading.len())
}

/// The names of all attributes: the keys first, and the others in the order of the alphabet.
fn names<'i>(items: &'i [Item], keys: &[KeyAttribute]) -> Vec<&'i str> {
    let mut others: BTreeSet<&str> =
        items.iter().flat_map(Item::keys).map(String::as_str).collect();
    let mut names: Vec<&str> = keys.iter().filter_map(|key| others.take(&*key.name)).collect();
    names.extend(others);
    names
}

/// The attributes that differ between two versions of an item, such as `total: 19.9 -> 0, +note: "ring twice", -paid`.
pub(super) fn difference(before: &Item, after: &Item) -> String {
    let value = |value| {
        let mut json = Vec::new();
        write_plain_value(value, &mut json);
        shortened(&String::from_utf8_lossy(&json), CELL_WIDTH_MAX)
    };
    let names = BTreeSet::from_iter(before.keys().chain(after.keys()));
    let changes = names.into_iter().filter_map(|name| match (before.get(name), after.get(name)) {
        (Some(old), Some(new)) if old.data_equal(new) => None,
        (Some(old), Some(new)) => Some(format!("{name}: {} -> {}", value(old), value(new))),
        (None, Some(new)) => Some(format!("+{name}: {}", value(new))),
        (_, None) => Some(format!("-{name}")),
    });
    Vec::from_iter(changes).join(", ")
}

/// A string or a binary value without quotes, and anything else as JSON.
fn cell(value: &AttributeValue) -> String {
    if let AttributeValue::S(text) = value
        && !text.is_empty()
    {
        return text.clone();
    }
    let mut json = Vec::new();
    write_plain_value(value, &mut json);
    let json = String::from_utf8_lossy(&json);
    match value {
        AttributeValue::B(bytes) if !bytes.is_empty() => json.trim_matches('"').to_owned(),
        _ => json.into_owned(),
    }
}

#[cfg(test)]
mod tests {
    use stator_model::json::parse_item;

    use super::super::typed::tests::table_key;
    use super::*;

    fn items() -> [Item; 2] {
        let long = "x".repeat(50);
        [
            format!(r#"{{"a":{{"S":"{long}"}},"id":{{"S":"k"}},"n":{{"N":"1"}}}}"#),
            r#"{"b":{"S":""},"id":{"S":"k"},"n":{"N":"2"}}"#.to_owned(),
        ]
        .map(|json| parse_item(json.as_bytes()).unwrap())
    }

    #[test]
    fn a_pipe_gets_whole_values_and_a_terminal_what_fits() {
        let shown = |width| table(&items(), &table_key().attributes, width);
        assert!(shown(None).0.contains(&"x".repeat(50)));
        assert!(shown(Some(80)).0.contains(&format!(" {}…\n", "x".repeat(39))));
        assert_eq!(shown(Some(30)), ("id  n  b\nk   1\nk   2  \"\"\n".to_owned(), 1));
        assert_eq!(shown(Some(1)), ("id  n\nk   1\nk   2\n".to_owned(), 2));
    }

    #[test]
    fn no_items_make_no_table() {
        assert_eq!(table(&[], &table_key().attributes, None), (String::new(), 0));
    }
}
