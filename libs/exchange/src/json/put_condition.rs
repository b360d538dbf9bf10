//! Conditions beside items in JSON.

use memchr::memmem;

use super::item::{parse_typed_item, value_of};
use crate::budget::{Dialect, RowBudget};
use crate::fault::{Fault, shown};
use crate::put_condition::PutCondition;

/// The condition in the text of a record. `beside` has the names of the members beside the record's item.
///
/// # Errors
/// The record has something else in its place, or a member that was probably meant as a condition.
pub(super) fn condition(text: &[u8], beside: &[String]) -> Result<Option<PutCondition>, Fault> {
    let condition = written_condition(text)?;
    let looks_like_condition = |name: &&String| {
        let name = name.to_ascii_lowercase();
        ["condition", "expression", "expected"].iter().any(|word| name.contains(word))
    };
    match (condition, beside.iter().find(looks_like_condition)) {
        (None, Some(name)) => Err(Fault::new(format!(
            "the member {} would have no effect; write a condition as {{\"Item\":…,\"ConditionExpression\":\"…\"}}",
            shown(name)
        ))),
        (condition, _) => Ok(condition),
    }
}

fn written_condition(text: &[u8]) -> Result<Option<PutCondition>, Fault> {
    const EXPRESSION: &str = "ConditionExpression";
    // Most files have none.
    if memmem::find(text, EXPRESSION.as_bytes()).is_none() {
        return Ok(None);
    }
    let find = |name| value_of(text, name);
    let expression = find(EXPRESSION).filter(|_| find("Item").is_some());
    // An item may have attributes with these names. The values of attributes are objects.
    let Some(expression) = expression.filter(|value| !value.starts_with(b"{")) else {
        return Ok(None);
    };
    let wrong = |name: &str, value: &[u8], what: &str| {
        Fault::new(format!("the {name} {} is no {what}", shown(&String::from_utf8_lossy(value))))
    };
    let names = find("ExpressionAttributeNames").map(|names| {
        RowBudget::default().check_json(names, Dialect::Plain)?;
        let wrong = |_| wrong("ExpressionAttributeNames", names, "list of names");
        serde_json::from_slice(names).map_err(wrong)
    });
    let values = find("ExpressionAttributeValues");
    Ok(Some(PutCondition {
        expression: serde_json::from_slice(expression)
            .map_err(|_| wrong(EXPRESSION, expression, "text"))?,
        names: names.transpose()?,
        values: values.map(parse_typed_item).transpose()?,
    }))
}
