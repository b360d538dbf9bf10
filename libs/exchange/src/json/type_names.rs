//! JSON that counts as typed only if every value in it is an object with one member, the name of its type.
//!
//! The API's parser ignores unknown members. Where the text may also be plain JSON, that would drop data.

use serde_json::{Value, json};
use stator_model::AttributeValue;
use stator_model::json::parse_item;

pub(super) const TYPES: [&str; 10] = ["S", "N", "B", "SS", "NS", "BS", "M", "L", "BOOL", "NULL"];

/// Holds the largest item in compact JSON. A tree of values takes many times the memory of its text.
const TEXT_BYTES_MAX: usize = 4 << 20;

/// The value `{"<type_name>":<content>}`.
pub(crate) fn strictly_typed(type_name: &str, content: &str) -> Option<AttributeValue> {
    let exact = |name: &str| TYPES.into_iter().find(|known| *known == name);
    let value = renamed(json!({type_name: tree(content.as_bytes())?}), exact)?;
    parse_item(json!({"value": value}).to_string().as_bytes()).ok()?.remove("value")
}

/// An item of a Data Pipeline export as DynamoDB JSON. Its types are spelled `s`, `sS`, `bOOL` or `nULLValue`.
pub(super) fn from_data_pipeline(text: &[u8]) -> Option<Vec<u8>> {
    let loose = |name: &str| {
        let name = if name.eq_ignore_ascii_case("nullValue") { "NULL" } else { name };
        TYPES.into_iter().find(|known| known.eq_ignore_ascii_case(name))
    };
    let map = renamed(json!({"M": tree(text)?}), loose)?;
    Some(map.get("M")?.to_string().into_bytes())
}

fn tree(text: &[u8]) -> Option<Value> {
    (text.len() <= TEXT_BYTES_MAX).then(|| serde_json::from_slice(text).ok())?
}

/// The recursion limit of serde_json bounds the depth.
fn renamed(value: Value, type_of: fn(&str) -> Option<&'static str>) -> Option<Value> {
    let Value::Object(object) = value else { return None };
    let mut members = object.into_iter();
    let (Some((name, mut content)), None) = (members.next(), members.next()) else { return None };
    let name = type_of(&name)?;
    let children: Vec<&mut Value> = match (name, &mut content) {
        ("M", Value::Object(map)) => map.values_mut().collect(),
        ("L", Value::Array(list)) => list.iter_mut().collect(),
        _ => Vec::new(),
    };
    for child in children {
        *child = renamed(child.take(), type_of)?;
    }
    Some(Value::from_iter([(name, content)]))
}
