//! Plain JSON shows a set as an array, and a binary value as a string. When a caller sends one back, it keeps its stored type. Pure.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use stator_exchange::write_plain_value;
use stator_model::AttributeValue::{self, B, Bs, L, M, N, Ns, S, Ss};
use stator_model::Item;

use crate::config::{AttributeType as Type, Route};
use crate::values::convert;

impl Route {
    /// Whether the type of a value in `body` may depend on the stored item.
    pub(crate) fn has_ambiguous_values(&self, body: &Item) -> bool {
        body.iter().any(|(name, value)| match (self.types.get(name), value) {
            (Some(Type::L), L(members)) => members.iter().any(is_ambiguous),
            (None | Some(Type::M), _) => is_ambiguous(value),
            _ => false,
        })
    }

    /// Gives the values of `body` the types that they have in `stored`, where they fit. A declared type takes precedence.
    pub(crate) fn keep_types(&self, body: &mut Item, stored: &Item) {
        for (name, value) in body {
            match (self.types.get(name), stored.get(name)) {
                (None, Some(old))
                | (Some(Type::L), Some(old @ L(_)))
                | (Some(Type::M), Some(old @ M(_))) => {
                    keep_type(value, old);
                }
                _ => {}
            }
        }
    }
}

fn is_ambiguous(value: &AttributeValue) -> bool {
    match value {
        S(text) => BASE64_STANDARD.decode(text).is_ok(),
        L(members) => could_be_set(members) || members.iter().any(is_ambiguous),
        M(members) => members.values().any(is_ambiguous),
        _ => false,
    }
}

fn could_be_set(members: &[AttributeValue]) -> bool {
    let is_uniform =
        members.iter().all(|it| matches!(it, S(_))) || members.iter().all(|it| matches!(it, N(_)));
    !members.is_empty()
        && is_uniform
        && BTreeSet::from_iter(members.iter().map(plain)).len() == members.len()
}

fn keep_type(value: &mut AttributeValue, old: &AttributeValue) {
    let kind = match (&mut *value, old) {
        (M(members), M(olds)) => {
            let pairs = members.iter_mut().filter_map(|(name, it)| Some((it, olds.get(name)?)));
            return pairs.for_each(|(member, old)| keep_type(member, old));
        }
        (L(members), L(olds)) => return keep_element_types(members, olds),
        (S(_), B(_)) => Type::B,
        (L(members), Ss(_)) if could_be_set(members) => Type::Ss,
        (L(members), Ns(_)) if could_be_set(members) => Type::Ns,
        (L(members), Bs(_)) if could_be_set(members) => Type::Bs,
        _ => return,
    };
    // The caller must get back what it has sent.
    if let Some(typed) =
        convert("", value.clone(), kind).ok().filter(|it| plain(it) == plain(value))
    {
        *value = typed;
    }
}

/// An element that is unchanged may have moved. A changed one is compared with the element that had its place.
fn keep_element_types(members: &mut [AttributeValue], olds: &[AttributeValue]) {
    let by_json = BTreeMap::from_iter(olds.iter().map(|old| (plain(old), old)));
    for (at, member) in members.iter_mut().enumerate() {
        let (json, in_place) = (plain(member), olds.get(at));
        match in_place.filter(|old| plain(old) == json).or_else(|| by_json.get(&json).copied()) {
            Some(unchanged) => member.clone_from(unchanged),
            None => in_place.into_iter().for_each(|old| keep_type(member, old)),
        }
    }
}

fn plain(value: &AttributeValue) -> Vec<u8> {
    let mut json = Vec::new();
    write_plain_value(value, &mut json);
    json
}
