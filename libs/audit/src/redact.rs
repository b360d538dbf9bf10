//! Removes secrets and the contents of items from bodies and error messages.

mod filter;
mod members;

use serde_json::Value;

use crate::{Body, Category, Event, Failure, Source};

/// `CloudTrail`'s placeholder.
pub(crate) const HIDDEN: &str = "HIDDEN_DUE_TO_SECURITY_REASONS";

pub(crate) struct Redacted {
    pub(crate) value: Value,
    /// The body was inspected, and nothing was removed.
    is_complete: bool,
}

pub(crate) fn body(body: &Body, category: Category) -> Redacted {
    let value = match body {
        Body::Json(bytes) if !bytes.is_empty() => return filter::body(bytes, category),
        Body::Redacted(json) => serde_json::from_str(json).unwrap_or_default(),
        _ => Value::Null,
    };
    Redacted { value, is_complete: false }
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
