//! Why JSON is no item, in words for the person who has made the file.

use memchr::{memchr_iter, memrchr};
use stator_kit::text::{Syntax, likely_cause_in_line};
use stator_model::json::{Object, parse_item};
use stator_model::{ApiError, ErrorCode};

use super::item::members;
use super::plain::add_types;
use super::type_names::TYPES;
use crate::fault::{Fault, Remedy, shown};
use crate::window::{LINE_BYTES_MAX, Window};

/// What is wrong with the item in a JSON object that is whole; `error` is what the parser has said.
pub(super) fn explain(text: &[u8], error: ApiError) -> Fault {
    if let Some(fault) = wrong_shape(text) {
        return fault;
    }
    for (name, value) in members(text) {
        let mut alone = Vec::new();
        let mut object = Object::begin(&mut alone);
        object.member(&name).extend_from_slice(value);
        object.end();
        if let Err(error) = parse_item(&alone) {
            let is_form = error.code == ErrorCode::SerializationException || !has_type(value);
            let why = if is_form {
                format!(
                    r#"{} is not a DynamoDB JSON value, such as {{"S":"text"}}, {{"N":"1.5"}} or {{"BOOL":true}}"#,
                    beginning(value)
                )
            } else {
                Fault::refused(error).to_string()
            };
            return Fault::new(format!("attribute {}: {why}", shown(&name)));
        }
    }
    Fault::refused(error)
}

/// What is wrong with a JSON object as a whole, whatever its values are.
pub(super) fn wrong_shape(text: &[u8]) -> Option<Fault> {
    if let Err(error) = std::str::from_utf8(text) {
        return Some(Fault::not_utf8(text, error));
    }
    members(text).next()?;
    if members(text).all(|(_, value)| is_column(value)) {
        return Some(Fault::new(
            r#"this JSON has an object for each column, not for each row: in pandas, save it with orient="records""#,
        ));
    }
    if members(text).any(|(_, value)| has_type(value)) {
        return None;
    }
    let mut typed = Vec::new();
    add_types(text.get(..LINE_BYTES_MAX).unwrap_or(text), &mut typed);
    let fault = Fault::new(format!(
        "this JSON does not name the types of its values; as DynamoDB JSON it is {}",
        beginning(&typed)
    ));
    Some(fault.with_remedy(Remedy::PlainJson))
}

/// Whether the JSON is an object with the name of a type, as `{"S":"a"}`.
fn has_type(value: &[u8]) -> bool {
    members(value).any(|(name, _)| TYPES.contains(&name.as_str()))
}

/// Whether the JSON maps row numbers to values, as pandas saves a column by default.
fn is_column(value: &[u8]) -> bool {
    let mut rows = members(value).peekable();
    rows.peek().is_some() && rows.all(|(name, _)| name.parse::<u64>().is_ok())
}

/// The beginning of some JSON as a message shows it.
fn beginning(json: &[u8]) -> String {
    const CHARACTERS_MAX: usize = 200;
    let text = String::from_utf8_lossy(json);
    match text.char_indices().nth(CHARACTERS_MAX) {
        Some((end, _)) => format!("{}…", text.get(..end).unwrap_or_default()),
        None => text.into_owned(),
    }
}

/// Where in `text` the parser has found an error, after it began at `start`.
pub(super) fn error_place(text: &[u8], start: usize, error: &serde_json::Error) -> usize {
    let parsed = text.get(start..).unwrap_or_default();
    let line_start = match error.line().checked_sub(2) {
        Some(lines) => memchr_iter(b'\n', parsed).nth(lines).map_or(0, |at| at + 1),
        None => 0,
    };
    start + line_start + error.column().saturating_sub(1)
}

/// What breaks the syntax of JSON at this place behind the window's beginning.
pub(super) fn broken_syntax(window: &Window<'_>, at: usize, error: &serde_json::Error) -> Fault {
    let (before, behind) = window.rest().split_at_checked(at).unwrap_or_default();
    // A code page may have a backslash or a quote in the middle of a letter. The last letter here may only be cut.
    if let Err(error) = std::str::from_utf8(before)
        && error.error_len().is_some()
    {
        return Fault::not_utf8(before, error);
    }
    let lines = memchr_iter(b'\n', before).count();
    let column = match memrchr(b'\n', before) {
        Some(end) => before.len() - end,
        None => window.column() + before.len() + 1,
    };
    let line = window.line() + u64::try_from(lines).unwrap_or(0);
    let character = String::from_utf8_lossy(behind.get(..4).unwrap_or(behind));
    let character = character.chars().next().map(String::from).unwrap_or_default();
    let message = error.to_string();
    let cause = match (message.split(" at line ").next().unwrap_or_default(), &*character) {
        ("key must be a string", "}") => "the comma before `}` is one too many".to_owned(),
        (cause, _) if cause.starts_with("control character") => {
            "a string has a line break or another control character, or does not end".to_owned()
        }
        (cause, character) => match likely_cause_in_line(character, Syntax::Json) {
            Some(cause) => format!("it {cause}"),
            None => cause.to_owned(),
        },
    };
    Fault::new(format!("this is not JSON: {cause} (line {line}, column {column})"))
}

/// What is wrong with a line on which nothing begins that could be an item.
pub(super) fn no_object(line: &[u8]) -> Fault {
    let text = String::from_utf8_lossy(line);
    match likely_cause_in_line(&text, Syntax::Json) {
        Some(cause) => Fault::new(format!("the line {cause}")),
        None => {
            Fault::new(format!("{} is not the beginning of an item in JSON", shown(text.trim())))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::item::read_item;

    fn check(text: &str, expected: &str) {
        assert_eq!(read_item(text.as_bytes(), &mut Vec::new()).unwrap_err().to_string(), expected);
    }

    #[test]
    fn json_without_types_is_shown_with_them() {
        check(
            r#"{"id": "a", "n": 1}"#,
            r#"this JSON does not name the types of its values; as DynamoDB JSON it is {"id":{"S":"a"},"n":{"N":"1"}}"#,
        );
        check(
            r#"{"Item":{"id":"a"}}"#,
            r#"this JSON does not name the types of its values; as DynamoDB JSON it is {"id":{"S":"a"}}"#,
        );
    }

    #[test]
    fn the_default_of_pandas_gets_its_remedy() {
        check(
            r#"{"id":{"0":"a","7":"b"},"n":{"0":1,"7":2}}"#,
            r#"this JSON has an object for each column, not for each row: in pandas, save it with orient="records""#,
        );
    }

    #[test]
    fn the_attribute_at_fault_is_named() {
        check(
            r#"{"id":{"S":"a"},"n":{"N":"abc"}}"#,
            r#"attribute "n": The parameter cannot be converted to a numeric value: abc"#,
        );
        check(
            r#"{"Item":{"id":{"S":"a"},"n":{"N":5}}}"#,
            r#"attribute "n": {"N":5} is not a DynamoDB JSON value, such as {"S":"text"}, {"N":"1.5"} or {"BOOL":true}"#,
        );
        check(
            r#"{"id":{"S":"a"},"n":5}"#,
            r#"attribute "n": 5 is not a DynamoDB JSON value, such as {"S":"text"}, {"N":"1.5"} or {"BOOL":true}"#,
        );
        check(r#"{"id":{"SS":[]}}"#, r#"attribute "id": An string set  may not be empty"#);
    }
}
