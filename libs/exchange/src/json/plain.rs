//! JSON without types: to items and from them.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde::de::IgnoredAny;
use stator_model::json::{Object, parse_item, write_list, write_text};
use stator_model::{AttributeValue, Item, Number};

use super::explain::explain;
use super::tokens::string_length;
use crate::budget::{Dialect, RowBudget};
use crate::csv::ColumnType;
use crate::fault::{Fault, shown};
use crate::table_keys::TableKeys;
use crate::window::LINE_BYTES_MAX;

/// Reads one value of JSON without types. Numbers keep their digits.
///
/// # Errors
/// The text is not JSON, or no attribute can have this value.
pub fn parse_plain_value(text: &str) -> Result<AttributeValue, Fault> {
    parse_plain_value_within(text, &mut RowBudget::default())
}

/// As [`parse_plain_value`], for a value that must fit what is left of a row's budget. It does not
/// charge the value.
///
/// # Errors
/// As [`parse_plain_value`].
pub fn parse_plain_value_within(
    text: &str,
    budget: &mut RowBudget,
) -> Result<AttributeValue, Fault> {
    let not_json = || Fault::new(format!("{} is not JSON", shown(text)));
    serde_json::from_str::<IgnoredAny>(text).map_err(|_| not_json())?;
    budget.check_json(text.as_bytes(), Dialect::Plain)?;
    let mut typed = Vec::new();
    add_types(format!("{{\"value\":{text}}}").as_bytes(), &mut typed);
    parse_item(&typed).map_err(Fault::refused)?.remove("value").ok_or_else(not_json)
}

/// Strings get the type that a key needs: plain JSON has no binary values, and often has long numbers in quotes.
pub(super) fn read_plain_item(text: &[u8], keys: &TableKeys) -> Result<Item, Fault> {
    RowBudget::default().check_json(text, Dialect::Plain)?;
    let mut typed = Vec::with_capacity(text.len().min(LINE_BYTES_MAX) * 2);
    add_types(text, &mut typed);
    let mut item = parse_item(&typed).map_err(|error| explain(&typed, error))?;
    for key in &keys.attribute_definitions {
        if let Some(value) = item.get_mut(&key.attribute_name)
            && let AttributeValue::S(text) = &*value
        {
            *value = ColumnType::Scalar(key.attribute_type).parse(text).map_err(|why| {
                Fault::new(format!(
                    "the value {} of the key {} {why}",
                    shown(text),
                    shown(&key.attribute_name)
                ))
            })?;
        }
    }
    Ok(item)
}

/// Appends an item as JSON without types: `{"id":"a","n":1}`.
///
/// Binary values become base64, and sets become lists, so the types cannot be found again. Programs that read numbers as doubles lose
/// digits beyond the 17th.
pub fn write_plain_item(item: &Item, out: &mut Vec<u8>) {
    let mut object = Object::begin(out);
    for (name, value) in item {
        write_plain_value(value, object.member(name));
    }
    object.end();
}

/// Appends a value as JSON without a type, as [`write_plain_item`] does.
pub fn write_plain_value(value: &AttributeValue, out: &mut Vec<u8>) {
    let binary = |bytes: &[u8], out: &mut Vec<u8>| write_text(&BASE64.encode(bytes), out);
    match value {
        AttributeValue::S(text) => write_text(text, out),
        AttributeValue::N(number) => number.write_to(out),
        AttributeValue::B(bytes) => binary(bytes, out),
        AttributeValue::Ss(texts) => write_list(texts, out, |text, out| write_text(text, out)),
        AttributeValue::Ns(numbers) => write_list(numbers, out, Number::write_to),
        AttributeValue::Bs(values) => write_list(values, out, |bytes, out| binary(bytes, out)),
        AttributeValue::M(members) => write_plain_item(members, out),
        AttributeValue::L(members) => write_list(members, out, write_plain_value),
        AttributeValue::Bool(true) => out.extend_from_slice(b"true"),
        AttributeValue::Bool(false) => out.extend_from_slice(b"false"),
        AttributeValue::Null => out.extend_from_slice(b"null"),
    }
}

/// Appends a plain JSON object with the type of each value: `{"a":1}` becomes `{"a":{"N":"1"}}`. Text that is not JSON stays no JSON.
pub(super) fn add_types(text: &[u8], out: &mut Vec<u8>) {
    // The brackets of the open objects and lists.
    let mut open = Vec::new();
    let mut is_name = false;
    let mut rest = text;
    while let Some((&byte, behind)) = rest.split_first() {
        rest = behind;
        match byte {
            b'{' | b'[' => {
                if !open.is_empty() {
                    out.extend_from_slice(if byte == b'{' { b"{\"M\":" } else { b"{\"L\":" });
                }
                out.push(byte);
                open.push(byte);
                is_name = byte == b'{';
            }
            b'}' | b']' => {
                out.push(byte);
                open.pop();
                if !open.is_empty() {
                    out.push(b'}');
                }
            }
            b',' => {
                out.push(byte);
                is_name = open.last() == Some(&b'{');
            }
            b':' => {
                out.push(byte);
                is_name = false;
            }
            b'"' => {
                let (string, behind) = behind.split_at(string_length(behind));
                rest = behind;
                out.extend_from_slice(if is_name { b"\"" } else { b"{\"S\":\"" });
                out.extend_from_slice(string);
                if !is_name {
                    out.push(b'}');
                }
            }
            b' ' | b'\t' | b'\r' | b'\n' => {}
            first => {
                let is_end = |byte: &u8| b",]} \t\r\n".contains(byte);
                let length = behind.iter().position(is_end).unwrap_or(behind.len());
                let (word, behind) = behind.split_at(length);
                rest = behind;
                match (first, word) {
                    (b't', b"rue") => out.extend_from_slice(b"{\"BOOL\":true}"),
                    (b'f', b"alse") => out.extend_from_slice(b"{\"BOOL\":false}"),
                    (b'n', b"ull") => out.extend_from_slice(b"{\"NULL\":true}"),
                    _ => {
                        out.extend_from_slice(b"{\"N\":\"");
                        out.push(first);
                        out.extend_from_slice(word);
                        out.extend_from_slice(b"\"}");
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use stator_model::json::item_to_json;

    use super::*;

    fn typed(text: &str) -> String {
        let mut out = Vec::new();
        add_types(text.as_bytes(), &mut out);
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn each_value_gets_its_type_and_keeps_its_digits() {
        assert_eq!(
            typed(
                r#"{ "a\"}" : "x\\", "n":12345678901234567890.50, "l":[1, "b", [], {"c": null}], "m": {} , "t":true}"#
            ),
            concat!(
                r#"{"a\"}":{"S":"x\\"},"n":{"N":"12345678901234567890.50"},"#,
                r#""l":{"L":[{"N":"1"},{"S":"b"},{"L":[]},{"M":{"c":{"NULL":true}}}]},"m":{"M":{}},"t":{"BOOL":true}}"#
            )
        );
    }

    #[test]
    fn plain_items_come_back() {
        let item = parse_item(
            br#"{"a":{"S":"\u0001\"x"},"l":{"L":[{"N":"-1.5"},{"BOOL":false}]},"m":{"M":{"z":{"NULL":true}}}}"#,
        )
        .unwrap();
        let mut plain = Vec::new();
        write_plain_item(&item, &mut plain);
        assert_eq!(
            String::from_utf8(plain.clone()).unwrap(),
            r#"{"a":"\u0001\"x","l":[-1.5,false],"m":{"z":null}}"#
        );
        let mut back = Vec::new();
        add_types(&plain, &mut back);
        assert_eq!(back, item_to_json(&item));
    }

    #[test]
    fn what_is_no_json_does_no_harm() {
        for text in ["", "\"", "{\"a\\", "]]}", "{\"a\":\"b", "x", "{1:2}", "{\"a\":1\"}"] {
            assert!(parse_item(typed(text).as_bytes()).is_err(), "{text:?}");
        }
    }
}
