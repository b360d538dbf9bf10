//! The update expression of a patch. Pure.
//!
//! It sets nested members by their paths, so patches of different members of one map do not conflict.

use stator_model::{AttributeValue, Item};

use crate::etag::{VERSION, new_version};
use crate::expression::Placeholders;
use crate::values::merge;

/// The most members of a patch, each counted with its depth, that are set by their paths. An expression has at most 4 KB.
const PATH_PARTS_MAX: usize = 120;

#[derive(Default)]
pub(crate) struct Update {
    set: Vec<String>,
    removed: Vec<String>,
    /// What must hold for the item, so that the update has the effect of the patch.
    pub(crate) conditions: Vec<String>,
}

impl Update {
    /// Returns the update that applies a JSON merge patch. Without a `stored` item, it assumes a map wherever the patch has one.
    pub(crate) fn of_patch(
        patch: &Item,
        stored: Option<&Item>,
        placeholders: &mut Placeholders,
    ) -> Self {
        let mut update = Self::default();
        update.set.push(placeholders.equals(VERSION, Some(&new_version())));
        if has_short_paths(patch) {
            update.add_paths("", patch, stored, placeholders);
            return update;
        }
        for (name, change) in patch {
            let old = stored.and_then(|item| item.get(name));
            if matches!(change, AttributeValue::M(_)) {
                update.conditions.push(placeholders.equals(name, old));
            }
            let path = placeholders.name(name);
            update.assign(path, merge(old.cloned(), change), placeholders);
        }
        update
    }

    /// Returns the update that gives the attributes `names` the values of `item`, or removes them. It takes the version from `item`.
    pub(crate) fn replacing<'a>(
        names: impl Iterator<Item = &'a str>,
        item: &Item,
        placeholders: &mut Placeholders,
    ) -> Self {
        let mut update = Self::default();
        for name in names.chain([VERSION]) {
            let path = placeholders.name(name);
            update.assign(path, item.get(name).cloned(), placeholders);
        }
        update
    }

    pub(crate) fn expression(&self) -> String {
        let remove = if self.removed.is_empty() { "" } else { " REMOVE " };
        format!("SET {}{remove}{}", self.set.join(","), self.removed.join(","))
    }

    fn add_paths(
        &mut self,
        parent: &str,
        patch: &Item,
        stored: Option<&Item>,
        placeholders: &mut Placeholders,
    ) {
        for (name, change) in patch {
            let path = format!("{parent}{}", placeholders.name(name));
            if let AttributeValue::M(changes) = change {
                let is_map = format!(
                    "attribute_type({path},{})",
                    placeholders.value(AttributeValue::string("M"))
                );
                let inner = match stored.map(|members| members.get(name)) {
                    None => Some(None),
                    Some(Some(AttributeValue::M(members))) => Some(Some(members)),
                    Some(_) => None,
                };
                if let Some(members) = inner {
                    self.conditions.push(is_map);
                    self.add_paths(&format!("{path}."), changes, members, placeholders);
                    continue;
                }
                self.conditions.push(format!("NOT {is_map}"));
            }
            self.assign(path, merge(None, change), placeholders);
        }
    }

    fn assign(
        &mut self,
        path: String,
        value: Option<AttributeValue>,
        placeholders: &mut Placeholders,
    ) {
        match value {
            Some(value) => self.set.push(format!("{path}={}", placeholders.value(value))),
            None => self.removed.push(path),
        }
    }
}

/// Whether a patch merges into a map.
pub(crate) fn has_maps(patch: &Item) -> bool {
    patch.values().any(|value| matches!(value, AttributeValue::M(_)))
}

/// Whether an expression can name each member of a patch. Otherwise the gateway merges the maps itself, and needs the stored item.
pub(crate) fn has_short_paths(patch: &Item) -> bool {
    fn parts(members: &Item, depth: usize) -> usize {
        let of_member = |(name, value): (&String, &AttributeValue)| match value {
            // No placeholder stands for an empty name.
            _ if name.is_empty() => PATH_PARTS_MAX + 1,
            // Its condition is as long as four parts.
            AttributeValue::M(inner) => 4 + depth + parts(inner, depth + 1),
            _ => depth,
        };
        members.iter().map(of_member).sum()
    }
    parts(patch, 1) <= PATH_PARTS_MAX
}
