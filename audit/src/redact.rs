//! Removes secrets and the contents of items from bodies and error messages.

mod members;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::{Body, Category, Event, Failure, Source};

/// `CloudTrail`'s placeholder.
pub(crate) const HIDDEN: &str = "HIDDEN_DUE_TO_SECURITY_REASONS";
/// `CloudTrail`'s limit for the parameters, and for the response.
const BODY_BYTES_MAX: usize = 100 << 10;

pub(crate) struct Redacted {
    pub(crate) value: Value,
    /// The body was inspected, and nothing was removed.
    is_complete: bool,
}

/// The parser skips all other members, so it never builds an item.
#[derive(Deserialize, Serialize)]
#[serde(rename_all(deserialize = "PascalCase", serialize = "camelCase"))]
struct DataParameters {
    table_name: Option<String>,
    index_name: Option<String>,
    select: Option<String>,
    return_values: Option<String>,
    return_values_on_condition_check_failure: Option<String>,
    consistent_read: Option<bool>,
    scan_index_forward: Option<bool>,
    limit: Option<i64>,
    segment: Option<i64>,
    total_segments: Option<i64>,
}

pub(crate) fn body(body: &Body, category: Category) -> Redacted {
    let omitted = |reason| Redacted { value: json!({"omitted": reason}), is_complete: false };
    let mut is_complete = category == Category::Management;
    let parsed = match (body, category) {
        (Body::Json(bytes), Category::Management) if !bytes.is_empty() => {
            serde_json::from_slice(bytes)
                .map(|members| filter(Value::Object(members), &mut is_complete))
        }
        (Body::Json(bytes), Category::Data) => {
            serde_json::from_slice::<DataParameters>(bytes).map(|known| without_nulls(json!(known)))
        }
        (Body::TooLarge, _) => return omitted("too large"),
        _ => return Redacted { value: Value::Null, is_complete: false },
    };
    match parsed {
        Ok(value) if value.to_string().len() > BODY_BYTES_MAX => omitted("too large"),
        Ok(value) => Redacted { value, is_complete },
        Err(_) => omitted("malformed"),
    }
}

/// A message may quote any part of its request, so it is logged only if the whole request is. Signature errors also quote
/// session tokens, and errors of the admin API quote the URLs of stores.
pub(crate) fn message<'a>(event: &Event, error: &'a Failure, request: &Redacted) -> &'a str {
    let is_safe = error.is_refusal || (request.is_complete && event.source != Source::Admin);
    if is_safe && event.is_authenticated() { &error.message } else { HIDDEN }
}

/// A client that swaps its two credentials sends the secret, usually 40 characters, as the key id.
pub(crate) fn claimed_key_id(id: &str) -> &str {
    if id.len() < 32 { id } else { HIDDEN }
}

pub(crate) fn without_nulls(mut object: Value) -> Value {
    if let Value::Object(members) = &mut object {
        members.retain(|_, value| !value.is_null());
    }
    object
}

/// The parser's depth limit bounds the recursion.
fn filter(value: Value, is_complete: &mut bool) -> Value {
    match value {
        Value::Array(values) => {
            values.into_iter().map(|value| filter(value, is_complete)).collect()
        }
        Value::Object(mut members) => {
            members.sort_keys();
            let mut kept = Map::new();
            for (name, value) in members {
                let name = lower_first(&name);
                // Upper case sorts first, so an ignored `tableName` cannot replace the effective `TableName`.
                if is_allowed(&name, &value) && !kept.contains_key(&name) {
                    kept.insert(name, filter(value, is_complete));
                } else {
                    *is_complete = false;
                }
            }
            Value::Object(kept)
        }
        scalar => scalar,
    }
}

fn is_allowed(name: &str, value: &Value) -> bool {
    match name {
        // The user information and the query of a URL may hold credentials.
        "location" | "url" | "address" | "path" => {
            value.as_str().is_some_and(|url| !url.contains(['@', '?', '#']))
        }
        // Those of a tag, not of an item.
        "key" | "value" => value.is_string(),
        "credentials" | "accessKey" => value.is_object(),
        // The query protocol flattens lists: `Tags.member.1.Key`.
        _ => name.split('.').enumerate().all(|(position, part)| {
            members::ALLOWED.contains(lower_first(part).as_str())
                || (position > 0 && part.parse::<u8>().is_ok())
        }),
    }
}

fn lower_first(name: &str) -> String {
    let mut name = name.to_owned();
    if let Some(first) = name.get_mut(..1) {
        first.make_ascii_lowercase();
    }
    name
}
