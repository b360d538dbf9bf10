//! Converts between plain JSON and attribute values. Pure.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD_NO_PAD;
use http::StatusCode;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;
use stator_exchange::{parse_plain_value, write_plain_value};
use stator_model::AttributeValue::{self, B, Bool, Bs, L, M, N, Ns, Null, S, Ss};
use stator_model::Item;
use stator_model::json::{Object, parse_item};

use crate::config::{AttributeType as Type, Route};
use crate::etag::VERSION;
use crate::problem::Problem;

impl Route {
    /// Converts a segment of a path, or a query parameter.
    pub(crate) fn key_value(&self, name: &str, text: &str) -> Result<AttributeValue, Problem> {
        match self.key_type(name) {
            Type::N => text.parse().map(N).map_err(|error| {
                Problem::bad_request(format!("{name:?} must be a number: {error}"))
            }),
            kind => convert(name, S(text.to_owned()), kind),
        }
    }

    /// Returns the attributes of a body, without those of `key`. An empty set, and a declared attribute that is null, are [`Null`].
    pub(crate) fn attributes(&self, body: &[u8], key: &Item) -> Result<Item, Problem> {
        let text = str::from_utf8(body)
            .map_err(|_| Problem::bad_request("the body is not UTF-8"))?
            .trim_start_matches('\u{feff}');
        serde_json::from_str::<IgnoredAny>(text)
            .map_err(|error| Problem::bad_request(format!("the body is not JSON: {error}")))?;
        let M(members) =
            parse_plain_value(text).map_err(|fault| Problem::bad_request(fault.to_string()))?
        else {
            return Err(Problem::bad_request("the body must be a JSON object"));
        };
        let mut item = Item::new();
        for (name, value) in members {
            let value = match self.types.get(&name) {
                Some(kind) => convert(&name, value, *kind)?,
                None => value,
            };
            match key.get(&name) {
                Some(in_path) if *in_path == value => {}
                Some(_) => {
                    return Err(Problem::bad_request(format!(
                        "{name:?} differs between the body and the path"
                    )));
                }
                None if name == VERSION => {
                    return Err(Problem::bad_request(format!(
                        "the attribute {VERSION} is reserved"
                    )));
                }
                None if !self.shows(&name) => {
                    return Err(Problem::bad_request(format!(
                        "this route has no attribute {name:?}"
                    )));
                }
                None => drop(item.insert(name, value)),
            }
        }
        Ok(item)
    }
}

/// Parses an item in an answer of the database.
pub(crate) fn stored(json: &RawValue) -> Result<Item, Problem> {
    parse_item(json.get().as_bytes())
        .map_err(|_| Problem::new(StatusCode::BAD_GATEWAY, "the database returned an invalid item"))
}

/// Appends an item as callers see it.
pub(crate) fn write_item(item: &Item, out: &mut Vec<u8>) {
    let mut object = Object::begin(out);
    for (name, value) in item.iter().filter(|(name, _)| *name != VERSION) {
        write_plain_value(value, object.member(name));
    }
    object.end();
}

/// Applies a JSON merge patch (RFC 7396) to a value. `None` stands for an absent value.
pub(crate) fn merge(
    target: Option<AttributeValue>,
    patch: &AttributeValue,
) -> Option<AttributeValue> {
    let M(changes) = patch else { return (*patch != Null).then(|| patch.clone()) };
    let mut members = if let Some(M(members)) = target { members } else { Item::new() };
    for (name, change) in changes {
        let merged = merge(members.remove(name), change);
        members.extend(merged.map(|value| (name.clone(), value)));
    }
    Some(M(members))
}

/// Gives the value of the attribute `name` a declared type.
pub(crate) fn convert(
    name: &str,
    value: AttributeValue,
    kind: Type,
) -> Result<AttributeValue, Problem> {
    let text = |value| if let S(text) = value { Some(text) } else { None };
    let number = |value| if let N(number) = value { Some(number) } else { None };
    // Both alphabets, because a path cannot have a slash.
    let binary = |value| {
        let standard = text(value)?.trim_end_matches('=').replace('-', "+").replace('_', "/");
        BASE64_STANDARD_NO_PAD.decode(standard).ok().map(Into::into)
    };
    let converted = match (kind, value) {
        (_, Null) => Some(Null),
        (Type::Ss | Type::Ns | Type::Bs, L(members)) if members.is_empty() => Some(Null),
        (Type::Ss, L(members)) => members.into_iter().map(text).collect::<Option<_>>().map(Ss),
        (Type::Ns, L(members)) => members.into_iter().map(number).collect::<Option<_>>().map(Ns),
        (Type::Bs, L(members)) => members.into_iter().map(binary).collect::<Option<_>>().map(Bs),
        (Type::B, value) => binary(value).map(B),
        (Type::S, value @ S(_))
        | (Type::N, value @ N(_))
        | (Type::Bool, value @ Bool(_))
        | (Type::L, value @ L(_))
        | (Type::M, value @ M(_)) => Some(value),
        _ => None,
    };
    let expected = match kind {
        Type::S => "a string",
        Type::N => "a number",
        Type::B => "a string in base64",
        Type::Ss => "an array of strings",
        Type::Ns => "an array of numbers",
        Type::Bs => "an array of strings in base64",
        Type::Bool => "true or false",
        Type::L => "an array",
        Type::M => "an object",
    };
    converted.ok_or_else(|| Problem::bad_request(format!("{name:?} must be {expected}")))
}
