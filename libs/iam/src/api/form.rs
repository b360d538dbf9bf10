//! The form of the query protocol. A list is `Name.member.1`, `Name.member.2`, …, or `Name=` if it is empty.

use std::collections::BTreeMap;

use percent_encoding::percent_decode;
use serde_json::Value;

use crate::Call;
use crate::error::{Result, ensure, error};

const PARAMETERS_MAX: usize = 512;

#[derive(Clone)]
pub(super) struct Form(BTreeMap<String, String>);

impl Form {
    pub(super) fn parse(body: &[u8]) -> Result<Self> {
        ensure!(
            body.len() <= Call::BYTES_MAX,
            ValidationError,
            "The request has more than {} bytes.",
            Call::BYTES_MAX
        );
        ensure!(
            percent_decode(body).decode_utf8().is_ok(),
            ValidationError,
            "The request is not UTF-8."
        );
        let mut pairs = BTreeMap::new();
        for (name, value) in form_urlencoded::parse(body) {
            ensure!(
                pairs.len() < PARAMETERS_MAX,
                ValidationError,
                "The request has more than {PARAMETERS_MAX} parameters."
            );
            let earlier = pairs.insert(name.to_string(), value.into_owned());
            ensure!(earlier.is_none(), ValidationError, "The parameter {name:.64} occurs twice.");
        }
        Ok(Self(pairs))
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    pub(super) fn required(&self, name: &str) -> Result<&str> {
        self.get(name).ok_or_else(|| {
            let member = super::lower_first(name);
            error!(ValidationError, "1 validation error detected: Value null at '{member}' failed to satisfy constraint: Member must not be null")
        })
    }

    pub(super) fn number(&self, name: &str) -> Option<u64> {
        self.get(name)?.parse().ok()
    }

    pub(super) fn is_true(&self, name: &str) -> bool {
        self.get(name) == Some("true")
    }

    /// Whether the form has this scalar, list or structure.
    pub(super) fn has(&self, name: &str) -> bool {
        let prefix = format!("{name}.");
        self.0.contains_key(name)
            || self
                .0
                .range::<String, _>(&prefix..)
                .next()
                .is_some_and(|(key, _)| key.starts_with(&prefix))
    }

    /// The names of a list's members, up to the first gap.
    pub(super) fn members(&self, list: &str) -> Vec<String> {
        (1..)
            .map(|number| format!("{list}.member.{number}"))
            .take_while(|name| self.has(name))
            .collect()
    }

    pub(super) fn list(&self, list: &str) -> Vec<&str> {
        self.members(list).iter().filter_map(|name| self.get(name)).collect()
    }

    pub(super) fn json(&self, name: &str) -> Value {
        let Some(fields) = list_fields(name).filter(|_| self.has(name)) else {
            return self.get(name).into();
        };
        let member = |member: &String| match fields {
            [] => Value::from(self.get(member)),
            _ => fields
                .iter()
                .map(|field| (*field, self.get(&format!("{member}.{field}"))))
                .collect(),
        };
        self.members(name).iter().map(member).collect()
    }
}

/// The fields of a list's members. A list of strings has none. `None` for a scalar.
pub(super) fn list_fields(name: &str) -> Option<&'static [&'static str]> {
    match name {
        "Tags" => Some(&["Key", "Value"]),
        "PolicyArns" => Some(&["arn"]),
        "ContextEntries" => Some(&["ContextKeyName", "ContextKeyValues", "ContextKeyType"]),
        "ActionNames" | "ContextKeyValues" | "Filter" | "ResourceArns" | "TagKeys"
        | "TransitiveTagKeys" => Some(&[]),
        _ => name.ends_with("List").then_some(&[]),
    }
}
