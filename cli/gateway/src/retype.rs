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

/// Returns the positions of the elements of a list, by their JSON.
fn places(list: &[AttributeValue]) -> BTreeMap<Vec<u8>, BTreeSet<usize>> {
    let mut places = BTreeMap::<_, BTreeSet<_>>::new();
    for (at, element) in list.iter().enumerate() {
        places.entry(plain(element)).or_default().insert(at);
    }
    places
}

/// Returns the old position of each unchanged element, by its new one.
///
/// Elements with the same JSON keep their order. If their number has changed, those that are still in their place go first.
fn unchanged(members: &[AttributeValue], olds: &[AttributeValue]) -> BTreeMap<usize, usize> {
    let (old_places, mut moves) = (places(olds), BTreeMap::new());
    for (json, new) in places(members) {
        let Some(old) = old_places.get(&json) else { continue };
        let stayed = if new.len() == old.len() { BTreeSet::new() } else { &new & old };
        moves.extend(stayed.iter().map(|at| (*at, *at)));
        moves.extend((&new - &stayed).into_iter().zip(old - &stayed));
    }
    moves
}

/// Elements may have moved. A changed one takes its types from its likeliest origin.
fn keep_element_types(members: &mut [AttributeValue], olds: &[AttributeValue]) {
    let (moves, mut changed) = (unchanged(members, olds), Vec::new());
    let mut gone = BTreeMap::from_iter(olds.iter().enumerate());
    for (at, member) in members.iter_mut().enumerate() {
        match moves.get(&at).and_then(|from| gone.remove(from)) {
            Some(old) => member.clone_from(old),
            None => changed.push((at, member)),
        }
    }
    let origins = Origins::of(gone.values().copied());
    let copied = BTreeMap::from_iter(olds.iter().map(|old| (plain(old), old)));
    // If as many have gone as have changed, the caller has edited them where they were.
    let is_paired = gone.len() == changed.len();
    let mut in_order = gone.values().copied().filter(|_| is_paired);
    for (at, member) in changed {
        let by_place = in_order.next().or_else(|| olds.get(at));
        let copy = copied.get(&plain(member)).copied();
        if let Some(old) = copy.or_else(|| origins.of_member(member)).or(by_place) {
            keep_type(member, old);
        }
    }
}

/// The stored maps of a list, by each member that only one of them has.
struct Origins<'a>(BTreeMap<(String, Vec<u8>), Option<Origin<'a>>>);

/// A stored map with its position.
type Origin<'a> = (usize, &'a AttributeValue);

impl<'a> Origins<'a> {
    fn of(olds: impl Iterator<Item = &'a AttributeValue>) -> Self {
        let mut by_member = BTreeMap::new();
        for (at, old) in olds.enumerate() {
            let M(members) = old else { continue };
            for (name, value) in members {
                let entry = by_member.entry((name.clone(), plain(value)));
                entry.and_modify(|shared| *shared = None).or_insert(Some((at, old)));
            }
        }
        Self(by_member)
    }

    /// Returns the stored map with which `changed` shares the most members, if any.
    fn of_member(&self, changed: &AttributeValue) -> Option<&'a AttributeValue> {
        let M(members) = changed else { return None };
        let mut votes = BTreeMap::new();
        for (name, value) in members {
            if let Some(Some((at, old))) = self.0.get(&(name.clone(), plain(value))) {
                votes.entry(*at).or_insert((0, *old)).0 += 1;
            }
        }
        votes.into_values().max_by_key(|(count, _)| *count).map(|(_, old)| old)
    }
}

fn plain(value: &AttributeValue) -> Vec<u8> {
    let mut json = Vec::new();
    write_plain_value(value, &mut json);
    json
}
