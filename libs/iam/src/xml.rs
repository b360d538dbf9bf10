//! The XML of the query protocol.

use serde_json::Value;

/// Null writes nothing, and each item of an array is a `member`.
pub(crate) fn element(name: &str, value: &Value) -> String {
    let content = match value {
        Value::Null => return String::new(),
        Value::String(text) => escaped(text),
        Value::Array(items) => items.iter().map(|item| element("member", item)).collect(),
        Value::Object(members) => {
            members.iter().map(|(name, value)| element(name, value)).collect()
        }
        Value::Bool(_) | Value::Number(_) => value.to_string(),
    };
    format!("<{name}>{content}</{name}>")
}

fn escaped(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '&' => escaped.push_str("&amp;"),
            '<' => escaped.push_str("&lt;"),
            '>' => escaped.push_str("&gt;"),
            '\r' => escaped.push_str("&#13;"),
            '\t' | '\n' | ' '..='\u{fffd}' | '\u{10000}'.. => escaped.push(character),
            // XML 1.0 has no form for the rest.
            _ => escaped.push(char::REPLACEMENT_CHARACTER),
        }
    }
    escaped
}
