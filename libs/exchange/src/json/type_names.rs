//! JSON that counts as typed only if every value in it is an object with one member, the name of its type.
//!
//! The API's parser ignores unknown members. Where the text may also be plain JSON, that would drop data.

use serde::de::IgnoredAny;
use stator_model::AttributeValue;
use stator_model::json::{parse_item, write_text};

use super::tokens;
use crate::budget::{Dialect, RowBudget};

pub(super) const TYPES: [&str; 10] = ["S", "N", "B", "SS", "NS", "BS", "M", "L", "BOOL", "NULL"];

/// The value `{"<type_name>":<content>}`.
pub(crate) fn strictly_typed(
    type_name: &str,
    content: &str,
    budget: &mut RowBudget,
) -> Option<AttributeValue> {
    serde_json::from_str::<IgnoredAny>(content).ok()?;
    budget.check_json(content.as_bytes(), Dialect::Typed).ok()?;
    let exact = |name: &[u8]| TYPES.into_iter().find(|known| known.as_bytes() == name);
    let start = format!(r#"{{"value":{{"{type_name}":"#);
    let item = renamed(&[start.as_bytes(), content.as_bytes(), b"}}"], exact)?;
    parse_item(&item).ok()?.remove("value")
}

/// An item of a Data Pipeline export as DynamoDB JSON. Its types are spelled `s`, `sS`, `bOOL` or `nULLValue`.
pub(super) fn from_data_pipeline(text: &[u8]) -> Option<Vec<u8>> {
    renamed(&[text], |name| {
        let name = if name.eq_ignore_ascii_case(b"nullValue") { b"NULL" } else { name };
        TYPES.into_iter().find(|known| known.as_bytes().eq_ignore_ascii_case(name))
    })
}

/// Joins the parts of a valid JSON object, and gives its types the names from `type_of`. `None` if
/// a value has an unknown type or several, or an attribute is no object.
///
/// The object is at depth 1, so the objects at even depths are values.
fn renamed(parts: &[&[u8]], type_of: fn(&[u8]) -> Option<&'static str>) -> Option<Vec<u8>> {
    let mut out = Vec::with_capacity(parts.iter().map(|part| part.len()).sum());
    let mut depth = 0_usize;
    let mut last: &[u8] = b"";
    for token in parts.iter().flat_map(|part| tokens(part)) {
        let is_in_value = depth.is_multiple_of(2);
        match (last, token) {
            (b"{", _) if is_in_value => {
                write_text(type_of(token.strip_prefix(b"\"")?.strip_suffix(b"\"")?)?, &mut out);
            }
            (_, b",") if is_in_value => return None,
            (b":", _) if !is_in_value && token != b"{" => return None,
            _ => out.extend_from_slice(token),
        }
        match token {
            b"{" | b"[" => depth += 1,
            b"}" | b"]" => depth = depth.checked_sub(1)?,
            _ => {}
        }
        last = token;
    }
    Some(out)
}
