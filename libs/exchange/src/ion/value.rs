//! Items from parsed Ion. The table of types is that of the developer guide, "Amazon S3 import formats".

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use ion_rs::{Symbol, Value};
use memchr::memmem;
use stator_model::Item;
use stator_model::json::{Object, write_text};

use super::extent::{Extent, extent};
use super::node::Node;
use crate::budget::{RowBudget, TooLarge};
use crate::fault::{Fault, shown};
use crate::json::parse_typed_item;
use crate::put_condition::PutCondition;

/// Reads an item from a struct: `{Item:{…}}`, a line of an incremental export, or an item that stands alone.
///
/// # Errors
/// The text is not Ion, or has no item.
pub(super) fn read_item(text: &[u8]) -> Result<Item, Fault> {
    let text = std::str::from_utf8(text).map_err(|error| Fault::not_utf8(text, error))?;
    let outer = Node::of_struct(text)?;
    let mut fields = 0;
    let mut has_condition = false;
    let mut budget = RowBudget::default();
    outer.for_each(|name, _| {
        fields += 1;
        has_condition |= name.and_then(Symbol::text) == Some(EXPRESSION);
        Ok(budget.charge_value()?)
    })?;
    if fields != 1 && !has_condition {
        return item_of(&outer);
    }
    if let Some(item) = outer.struct_field("Item")? {
        return item_of(&item);
    }
    let Some(record) = outer.struct_field("Record")? else { return item_of(&outer) };
    let deletion = || Fault::new("this record deletes an item, and an import only puts items");
    item_of(&record.struct_field("NewImage")?.ok_or_else(deletion)?)
}

/// Reads the fields of a struct as attributes.
fn item_of(fields: &Node<'_>) -> Result<Item, Fault> {
    // The rules for values are those of requests, so the parser for requests checks them.
    let mut json = Vec::new();
    write_members(fields, &mut json, &mut RowBudget::default())?;
    parse_typed_item(&json)
}

fn write_members(
    members: &Node<'_>,
    out: &mut Vec<u8>,
    budget: &mut RowBudget,
) -> Result<(), Fault> {
    let mut object = Object::begin(out);
    members.for_each(|name, value| {
        let name = name.and_then(Symbol::text);
        let name = name.ok_or_else(|| Fault::new("a field has a number for its name"))?;
        budget.charge_token(name.len())?;
        write_value(&value, object.member(name), budget).map_err(|fault| {
            let is_of_row = fault == TooLarge.into();
            if is_of_row { fault } else { Fault::new(format!("{}: {fault}", shown(name))) }
        })
    })?;
    object.end();
    Ok(())
}

/// Appends a value as DynamoDB JSON.
fn write_value(node: &Node<'_>, out: &mut Vec<u8>, budget: &mut RowBudget) -> Result<(), Fault> {
    budget.charge_value()?;
    out.push(b'{');
    match node.element.value() {
        Value::Null(_) => out.extend_from_slice(b"\"NULL\":true"),
        Value::Bool(true) => out.extend_from_slice(b"\"BOOL\":true"),
        Value::Bool(false) => out.extend_from_slice(b"\"BOOL\":false"),
        Value::Struct(_) => {
            out.extend_from_slice(b"\"M\":");
            write_members(node, out, budget)?;
        }
        Value::List(_) => write_list(node, out, budget)?,
        scalar => {
            let (kind, text) = scalar_text(scalar)?;
            budget.charge_token(text.len())?;
            write_text(kind, out);
            out.push(b':');
            write_text(&text, out);
        }
    }
    out.push(b'}');
    Ok(())
}

/// Appends the type and the members of a list, or of the set that its annotation names.
fn write_list(list: &Node<'_>, out: &mut Vec<u8>, budget: &mut RowBudget) -> Result<(), Fault> {
    let annotation = list.element.annotations().first();
    let set = annotation.and_then(|name| name.strip_prefix("$dynamodb_"));
    let set = set.filter(|set| ["SS", "NS", "BS"].contains(set));
    write_text(set.unwrap_or("L"), out);
    out.extend_from_slice(b":[");
    list.for_each(|_, member| {
        if !out.ends_with(b"[") {
            out.push(b',');
        }
        let Some(set) = set else { return write_value(&member, out, budget) };
        let (kind, text) = scalar_text(member.element.value())?;
        if set.strip_suffix('S') != Some(kind) {
            let member = &member.element;
            return Err(Fault::new(format!("{member} cannot be in a set of the type {set}")));
        }
        budget.charge_value()?;
        budget.charge_token(text.len())?;
        write_text(&text, out);
        Ok(())
    })?;
    out.push(b']');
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
    // Text that is no whole struct is a bad row already.
    let text = std::str::from_utf8(text).ok().filter(|it| extent(text) == Extent::Ends(it.len()));
    let Some(Ok(outer)) = text.map(Node::of_struct) else { return Ok(None) };
    let Some(expression) = outer.field(EXPRESSION)? else { return Ok(None) };
    let expression = expression.element.as_string();
    let expression =
        expression.ok_or_else(|| Fault::new(format!("the {EXPRESSION} is not a string")))?;
    let names_given = outer.struct_field("ExpressionAttributeNames")?;
    let values_given = outer.struct_field("ExpressionAttributeValues")?;
    Ok(Some(PutCondition {
        expression: expression.to_owned(),
        names: names_given.as_ref().map(names).transpose()?,
        values: values_given.as_ref().map(item_of).transpose()?,
    }))
}

fn names(given: &Node<'_>) -> Result<BTreeMap<String, String>, Fault> {
    let mut names = BTreeMap::new();
    let mut budget = RowBudget::default();
    given.for_each(|name, value| {
        let pair = name.and_then(Symbol::text).zip(value.element.as_string());
        let (name, value) =
            pair.ok_or_else(|| Fault::new("the ExpressionAttributeNames are not strings"))?;
        budget.charge_value()?;
        names.insert(name.to_owned(), value.to_owned());
        Ok(())
    })?;
    Ok(names)
}
