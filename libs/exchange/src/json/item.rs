//! One JSON object as an item, however it is wrapped.

use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Deserializer;
use stator_model::Item;
use stator_model::json::parse_item;

use super::explain::{explain, wrong_shape};
use super::type_names::from_data_pipeline;
use crate::budget::{Dialect, RowBudget};
use crate::fault::Fault;

/// Reads an item in DynamoDB JSON, within the budget of a row.
///
/// # Errors
/// The text is no item, or is too large for one.
pub fn parse_typed_item(text: &[u8]) -> Result<Item, Fault> {
    RowBudget::default().check_json(text, Dialect::Typed)?;
    parse_item(text).map_err(Fault::refused)
}

/// As [`parse_typed_item`], with an error that says how to mend the text.
fn explained_item(text: &[u8]) -> Result<Item, Fault> {
    match RowBudget::default().check_json(text, Dialect::Typed) {
        Ok(()) => parse_item(text).map_err(|error| explain(text, error)),
        Err(too_large) => Err(wrong_shape(text).unwrap_or_else(|| too_large.into())),
    }
}

/// Reads an item that stands alone, or as a line of an export has it: `{"Item":{…}}`. It spares the time to find out what else it may
/// be, and what is wrong.
pub(super) fn quick_item(text: &[u8]) -> Option<Item> {
    // An item may also have an attribute with the name Item. Then what is inside of it is no item.
    if let Some(item) = inside_item(text).and_then(|inner| parse_typed_item(inner).ok()) {
        return Some(item);
    }
    // A line of an incremental export would be read to its end in vain.
    if text.starts_with(b"{\"Metadata\":{\"WriteTimestampMicros\"") {
        return None;
    }
    parse_typed_item(text).ok()
}

/// What stands between `{"Item":` and the last brace.
fn inside_item(text: &[u8]) -> Option<&[u8]> {
    let text = text.trim_ascii().strip_prefix(b"{")?.trim_ascii_start();
    let text = text.strip_prefix(b"\"Item\"")?.trim_ascii_start();
    text.strip_prefix(b":")?.strip_suffix(b"}")
}

/// Reads an item from a whole JSON object. Appends the names of the members beside its `Item` to `beside`, except those that
/// GetItem returns.
///
/// # Errors
/// The object has no item, or a wrong one.
pub(super) fn read_item(text: &[u8], beside: &mut Vec<String>) -> Result<Item, Fault> {
    if let Some(item) = quick_item(text) {
        return Ok(item);
    }
    let mut budget = RowBudget::default();
    let mut collect = |object| -> Result<Vec<Member<'_>>, Fault> {
        let charged = members(object).map(|member| {
            budget.charge_value()?;
            budget.charge_token(member.0.len())?;
            Ok(member)
        });
        charged.collect()
    };
    let mut outer = collect(text)?;
    let is_lower_case = |value| {
        members(value).next().is_some_and(|(name, _)| ["s", "n", "b"].contains(&name.as_str()))
    };
    // Every item of Data Pipeline has such a value: its key.
    if outer.iter().any(|(_, value)| is_lower_case(value))
        && let Some(item) = from_data_pipeline(text).and_then(|typed| parse_typed_item(&typed).ok())
    {
        return Ok(item);
    }
    if let Some(request) = find(&outer, "PutRequest") {
        outer.retain(|(name, _)| name != "PutRequest");
        outer.splice(..0, collect(request)?);
    }
    if find(&outer, "Item").is_some() {
        let is_expected =
            |name: &str| matches!(name, "Item" | "ConsumedCapacity" | "ResponseMetadata");
        beside
            .extend(outer.iter().map(|(name, _)| name).filter(|name| !is_expected(name)).cloned());
    }
    // `Item` is in answers of GetItem and in requests, `NewImage` in incremental exports.
    if let Some(item) = find(&outer, "Item").or_else(|| find(&outer, "NewImage")) {
        return explained_item(item);
    }
    let has = |name| find(&outer, name).is_some();
    if has("DeleteRequest") || (has("Keys") && has("Metadata")) {
        return Err(Fault::new("this record deletes an item, and an import only puts items"));
    }
    explained_item(from_data_pipeline(text).as_deref().unwrap_or(text))
}

/// A member's name, and its value as text.
type Member<'t> = (String, &'t [u8]);

/// The members of a JSON object. Empty for any other JSON.
pub(super) fn members(text: &[u8]) -> impl Iterator<Item = Member<'_>> {
    let mut rest = text.trim_ascii().strip_prefix(b"{").unwrap_or_default();
    std::iter::from_fn(move || {
        let (member, behind) = member(rest)?;
        rest = behind.strip_prefix(b",").unwrap_or_default();
        Some(member)
    })
}

/// The value of the first member with this name in a JSON object.
pub(super) fn value_of<'t>(object: &'t [u8], name: &str) -> Option<&'t [u8]> {
    members(object).find(|(found, _)| found == name).map(|(_, value)| value)
}

/// The elements of a JSON list. Empty for any other JSON.
pub(super) fn elements(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut rest = text.strip_prefix(b"[").unwrap_or_default();
    std::iter::from_fn(move || {
        let (IgnoredAny, length) = first_value(rest)?;
        let (element, behind) = rest.split_at_checked(length)?;
        rest = behind.trim_ascii_start().strip_prefix(b",").unwrap_or_default();
        Some(element)
    })
}

/// The member at the beginning of `text`, and what follows it.
fn member(text: &[u8]) -> Option<(Member<'_>, &[u8])> {
    let (name, length) = first_value::<String>(text)?;
    let value = text.get(length..)?.trim_ascii_start().strip_prefix(b":")?.trim_ascii_start();
    let (IgnoredAny, length) = first_value(value)?;
    let (value, behind) = value.split_at_checked(length)?;
    Some(((name, value), behind.trim_ascii_start()))
}

/// Reads the value with which the text begins, and tells where it ends.
fn first_value<'t, T: Deserialize<'t>>(text: &'t [u8]) -> Option<(T, usize)> {
    let mut values = Deserializer::from_slice(text).into_iter::<T>();
    let value = values.next()?.ok()?;
    Some((value, values.byte_offset()))
}

fn find<'t>(members: &[Member<'t>], name: &str) -> Option<&'t [u8]> {
    members.iter().find(|(found, _)| found == name).map(|(_, value)| *value)
}

#[cfg(test)]
mod tests {
    use stator_model::json::item_to_json;

    use super::*;

    fn check(text: &str, expected: Result<&str, &str>) {
        let found = read_item(text.as_bytes(), &mut Vec::new());
        let found = found.map(|item| String::from_utf8(item_to_json(&item)).unwrap());
        assert_eq!(
            found.map_err(|fault| fault.to_string()),
            expected.map(str::to_owned).map_err(str::to_owned)
        );
    }

    #[test]
    fn an_item_is_found_in_every_wrapping() {
        let item = r#"{"id":{"S":"a"}}"#;
        for text in [
            item.to_owned(),
            format!(r#"{{"Item":{item}}}"#),
            format!("{{\n  \"Item\" : {item}\n}}"),
            format!(
                r#"{{"Item":{item},"ConsumedCapacity":{{"TableName":"t","CapacityUnits":0.5}}}}"#
            ),
            format!(r#"{{"PutRequest":{{"Item":{item}}}}}"#),
            format!(
                r#"{{"Metadata":{{"WriteTimestampMicros":{{"N":"1"}}}},"Keys":{item},"OldImage":{{}},"NewImage":{item}}}"#
            ),
        ] {
            check(&text, Ok(item));
        }
    }

    #[test]
    fn attributes_may_have_the_names_of_wrappings() {
        for item in [
            r#"{"Item":{"S":"a"}}"#,
            r#"{"Item":{"M":{"b":{"S":"a"}}},"Keys":{"L":[]},"Metadata":{"S":"x"}}"#,
            r#"{"M":{"M":{}},"S":{"S":"a"}}"#,
        ] {
            check(item, Ok(item));
            check(&format!(r#"{{"Item":{item}}}"#), Ok(item));
        }
    }

    #[test]
    fn a_deletion_is_no_item() {
        let why = Err("this record deletes an item, and an import only puts items");
        check(r#"{"DeleteRequest":{"Key":{"id":{"S":"a"}}}}"#, why);
        check(r#"{"Metadata":{"WriteTimestampMicros":{"N":"1"}},"Keys":{"id":{"S":"a"}}}"#, why);
    }
}
