//! Reads JSON one level at a time. Unlike `serde_json::Value`, this shows duplicate keys and keeps the digits of numbers.

use std::collections::BTreeMap;
use std::fmt;

use serde::Deserializer as _;
use serde::de::{MapAccess, Visitor};
use serde_json::value::RawValue;

use crate::{Invalid, invalid};

pub(super) type Object<'a> = BTreeMap<String, &'a RawValue>;

struct Members;

impl<'a> Visitor<'a> for Members {
    type Value = Vec<(String, &'a RawValue)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        std::iter::from_fn(|| map.next_entry().transpose()).collect()
    }
}

pub(super) fn object(json: &RawValue) -> Result<Object<'_>, Invalid> {
    let members = serde_json::Deserializer::from_str(json.get()).deserialize_map(Members);
    let mut object = Object::new();
    for (name, value) in members.map_err(|_| invalid!("expected a JSON object"))? {
        if object.insert(name.clone(), value).is_some() {
            return Err(invalid!("the key {name:?} appears twice"));
        }
    }
    Ok(object)
}

pub(super) fn nonempty_object(json: &RawValue) -> Result<Object<'_>, Invalid> {
    let object = object(json)?;
    if object.is_empty() { Err(invalid!("the object is empty")) } else { Ok(object) }
}

pub(super) fn check_names(object: &Object<'_>, known: &[&str]) -> Result<(), Invalid> {
    match object.keys().find(|name| !known.contains(&name.as_str())) {
        Some(name) => Err(invalid!("unknown element {name:?}; expected {}", known.join(", "))),
        None => Ok(()),
    }
}

/// A single value counts as a list of one.
pub(super) fn list(json: &RawValue) -> Result<Vec<&RawValue>, Invalid> {
    let list = serde_json::from_str(json.get()).unwrap_or_else(|_| vec![json]);
    if list.is_empty() { Err(invalid!("the list is empty")) } else { Ok(list) }
}

pub(super) fn string(json: &RawValue) -> Result<String, Invalid> {
    serde_json::from_str(json.get()).map_err(|_| invalid!("expected a string"))
}

pub(super) fn strings<T>(
    json: &RawValue,
    parse: impl Fn(&str) -> Result<T, Invalid>,
) -> Result<Vec<T>, Invalid> {
    list(json)?.into_iter().map(|json| parse(&string(json)?)).collect()
}

/// A string, or the text of a number or boolean.
pub(super) fn scalar(json: &RawValue) -> Result<String, Invalid> {
    match json.get().as_bytes() {
        b"true" | b"false" | [b'-' | b'0'..=b'9', ..] => Ok(json.get().to_owned()),
        _ => string(json),
    }
}

/// Parses an optional member, and puts its name in front of an error.
pub(super) fn member<'a, T>(
    object: &Object<'a>,
    name: &str,
    parse: impl Fn(&'a RawValue) -> Result<T, Invalid>,
) -> Result<Option<T>, Invalid> {
    object
        .get(name)
        .map(|json| parse(json).map_err(|cause| invalid!("{name}: {cause}")))
        .transpose()
}
