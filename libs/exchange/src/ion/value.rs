//! Items from parsed Ion. The table of types is that of the developer guide, "Amazon S3 import formats".

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use ion_rs::{Element, Sequence, Struct, Symbol, Value};
use memchr::memmem;
use stator_model::Item;
use stator_model::json::{Object, parse_item, write_list, write_text};

use crate::fault::{Fault, shown};
use crate::put_condition::PutCondition;

/// Reads an item from a struct: `{Item:{…}}`, a line of an incremental export, or an item that stands alone.
///
/// # Errors
/// The text is not Ion, or has no item.
pub(super) fn read_item(text: &[u8]) -> Result<Item, Fault> {
    let text = std::str::from_utf8(text).map_err(|error| Fault::not_utf8(text, error))?;
    let element =
        Element::read_one(text).map_err(|error| Fault::new(format!("this is not Ion: {error}")))?;
    let outer = element.as_struct().ok_or_else(|| Fault::new("an item must be a struct"))?;
    let is_wrapped = outer.len() == 1 || outer.get(EXPRESSION).is_some();
    let member = |name: &str| outer.get(name).and_then(Element::as_struct).filter(|_| is_wrapped);
    let item = match (member("Item"), member("Record")) {
        (Some(item), _) => item,
        (None, Some(record)) => {
            record.get("NewImage").and_then(Element::as_struct).ok_or_else(|| {
                Fault::new("this record deletes an item, and an import only puts items")
            })?
        }
        (None, None) => outer,
    };
    // The rules for values are those of requests, so the parser for requests checks them.
    let mut json = Vec::with_capacity(text.len() * 2);
    write_members(item, &mut json)?;
    parse_item(&json).map_err(Fault::refused)
}

fn write_members(members: &Struct, out: &mut Vec<u8>) -> Result<(), Fault> {
    let mut object = Object::begin(out);
    for (name, value) in members.fields() {
        let name = name.text().ok_or_else(|| Fault::new("a field has a number for its name"))?;
        write_value(value, object.member(name))
            .map_err(|fault| Fault::new(format!("{}: {fault}", shown(name))))?;
    }
    object.end();
    Ok(())
}

/// Appends a value as DynamoDB JSON.
fn write_value(element: &Element, out: &mut Vec<u8>) -> Result<(), Fault> {
    out.push(b'{');
    match element.value() {
        Value::Null(_) => out.extend_from_slice(b"\"NULL\":true"),
        Value::Bool(true) => out.extend_from_slice(b"\"BOOL\":true"),
        Value::Bool(false) => out.extend_from_slice(b"\"BOOL\":false"),
        Value::Struct(members) => {
            out.extend_from_slice(b"\"M\":");
            write_members(members, out)?;
        }
        Value::List(members) => {
            let set = ["SS", "NS", "BS"].into_iter().find(|set| {
                element.annotations().first().and_then(|name| name.strip_prefix("$dynamodb_"))
                    == Some(*set)
            });
            match set {
                Some(set) => write_set(members, set, out)?,
                None => {
                    out.extend_from_slice(b"\"L\":");
                    let mut outcome = Ok(());
                    write_list(members.elements(), out, |member, out| {
                        if outcome.is_ok() {
                            outcome = write_value(member, out);
                        }
                    });
                    outcome?;
                }
            }
        }
        scalar => {
            let (kind, text) = scalar_text(scalar)?;
            write_text(kind, out);
            out.push(b':');
            write_text(&text, out);
        }
    }
    out.push(b'}');
    Ok(())
}

fn write_set(members: &Sequence, set: &str, out: &mut Vec<u8>) -> Result<(), Fault> {
    let mut texts = Vec::with_capacity(members.len());
    for member in members.elements() {
        let (kind, text) = scalar_text(member.value())?;
        if set.strip_suffix('S') != Some(kind) {
            return Err(Fault::new(format!("{member} cannot be in a set of the type {set}")));
        }
        texts.push(text);
    }
    write_text(set, out);
    out.push(b':');
    write_list(&texts, out, |text, out| write_text(text, out));
    Ok(())
}

/// The type of a single value, and its text in JSON.
fn scalar_text(value: &Value) -> Result<(&'static str, String), Fault> {
    let wrong = |what: String, right: &str| Err(Fault::new(format!("{what}; {right}")));
    match value {
        Value::String(text) => Ok(("S", text.text().to_owned())),
        Value::Int(number) => Ok(("N", number.to_string())),
        Value::Decimal(number) => {
            Ok(("N", format!("{}E{}", number.coefficient(), number.exponent())))
        }
        Value::Blob(bytes) => Ok(("B", BASE64.encode(bytes.as_ref()))),
        Value::Float(number) => {
            wrong(format!("{number:e} is a float"), "write it as a decimal, with d for e: 1.5d3")
        }
        Value::Symbol(symbol) => {
            let text = symbol.text().unwrap_or_default();
            wrong(format!("{} is a symbol", shown(text)), "put text in double quotes")
        }
        other => wrong(
            format!("DynamoDB has no type for a {}", other.ion_type()),
            "put it in double quotes as text",
        ),
    }
}

/// The field of a record that has its condition.
const EXPRESSION: &str = "ConditionExpression";

/// The condition in the text of a record.
///
/// # Errors
/// The record has something else in its place.
pub(super) fn condition(text: &[u8]) -> Result<Option<PutCondition>, Fault> {
    // Most files have none.
    if memmem::find(text, EXPRESSION.as_bytes()).is_none() {
        return Ok(None);
    }
    let element = std::str::from_utf8(text).ok().and_then(|text| Element::read_one(text).ok());
    let outer = element.as_ref().and_then(Element::as_struct);
    let Some((outer, expression)) = outer.and_then(|outer| Some((outer, outer.get(EXPRESSION)?)))
    else {
        return Ok(None);
    };
    let expression = expression.as_string();
    let expression =
        expression.ok_or_else(|| Fault::new(format!("the {EXPRESSION} is not a string")))?;
    let part = |name: &str| outer.get(name).and_then(Element::as_struct);
    let values = part("ExpressionAttributeValues").map(|values| {
        let mut json = Vec::new();
        write_members(values, &mut json)?;
        parse_item(&json).map_err(Fault::refused)
    });
    Ok(Some(PutCondition {
        expression: expression.to_owned(),
        names: part("ExpressionAttributeNames").map(names).transpose()?,
        values: values.transpose()?,
    }))
}

fn names(given: &Struct) -> Result<BTreeMap<String, String>, Fault> {
    let text = |(name, value): (&Symbol, &Element)| {
        Some((name.text()?.to_owned(), value.as_string()?.to_owned()))
    };
    let names: Option<_> = given.fields().map(text).collect();
    names.ok_or_else(|| Fault::new("the ExpressionAttributeNames are not strings"))
}
