//! Decides what to do with one item, from its goal and its present state. Pure.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use stator_model::Item;
use stator_model::expression::{ConditionExpression, UpdateExpression};

use super::conflicts::Conflict;
use super::image::{self, Image};
use super::merge::{Revert, changed, is_same};

/// What a run wants of one item.
pub(super) enum Goal {
    Revert(Revert),
    /// A revert that only the user can decide, unless the item is already as before.
    Conflict(Revert),
    Rule(Arc<Rule>),
}

/// The flags of `update` or `delete`.
pub(super) struct Rule {
    pub(super) filter: Option<ConditionExpression>,
    /// `None` deletes the item.
    pub(super) update: Option<UpdateExpression>,
}

/// One write of one item.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Change {
    #[serde(with = "image::required")]
    pub(super) key: Item,
    #[serde(with = "image::optional")]
    pub(super) old: Image,
    #[serde(with = "image::optional")]
    pub(super) new: Image,
}

/// A write with all that it takes to send the same call again.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Intent {
    pub(super) change: Change,
    pub(super) guard: Guard,
    /// The id by which Stator recognises a retry.
    pub(super) call: u128,
}

pub(super) enum Decision {
    Leave,
    Write(Change, Guard),
    Conflict(Conflict),
}

/// What must still be as in [`Change::old`] when the write happens, beside the attributes that it changes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Guard {
    /// These attributes.
    Attributes(BTreeSet<String>),
    /// The whole item. That is for a deletion.
    Item,
}

impl Goal {
    pub(super) fn decide(&self, key: &Item, now: &Image) -> Decision {
        let revert = match self {
            Self::Revert(revert) | Self::Conflict(revert) => revert,
            Self::Rule(rule) => return rule.decide(key, now),
        };
        match revert.onto(now) {
            Some(new) if is_same(&new, now) => Decision::Leave,
            Some(new) if matches!(self, Self::Revert(_)) => {
                let guard =
                    if new.is_some() { Guard::Attributes(BTreeSet::new()) } else { Guard::Item };
                Decision::Write(Change { key: key.clone(), old: now.clone(), new }, guard)
            }
            _ => {
                Decision::Conflict(Conflict::new(key, revert.clone(), now, "it was changed again"))
            }
        }
    }
}

impl Rule {
    pub(super) fn selects(&self, item: &Item) -> bool {
        self.filter.as_ref().is_none_or(|filter| filter.evaluate(Some(item)))
    }

    fn decide(&self, key: &Item, now: &Image) -> Decision {
        let Some(item) = now.as_ref().filter(|item| self.selects(item)) else {
            return Decision::Leave;
        };
        let new = match self.update.as_ref().map(|update| update.apply(Some(item), key)) {
            None => None,
            Some(Ok(outcome)) => outcome.item,
            Some(Err(error)) => {
                let nothing = Revert { before: now.clone(), after: now.clone() };
                return Decision::Conflict(Conflict::new(
                    key,
                    nothing,
                    now,
                    &error.message.unwrap_or_default(),
                ));
            }
        };
        if is_same(&new, now) {
            return Decision::Leave;
        }
        // If the attributes that the condition reads are unchanged, the condition still holds.
        let read = self.filter.iter().flat_map(ConditionExpression::attributes).map(str::to_owned);
        Decision::Write(
            Change { key: key.clone(), old: now.clone(), new },
            Guard::Attributes(read.collect()),
        )
    }
}

impl Change {
    /// Returns the attributes that an update sets or removes. A put and a deletion have none.
    pub(super) fn attributes(&self) -> BTreeSet<&str> {
        self.old
            .as_ref()
            .zip(self.new.as_ref())
            .map(|(old, new)| changed(old, new))
            .unwrap_or_default()
    }

    /// Returns the revert that takes this write back.
    pub(super) fn revert(self) -> Revert {
        Revert { before: self.old, after: self.new }
    }

    /// Judges a write whose answer was lost, by the item as it is `now`. `None` if a third value leaves it open.
    pub(super) fn has_happened(&self, now: &Image) -> Option<bool> {
        let shows = |before: &Image, after: &Image| {
            let revert = Revert { before: before.clone(), after: after.clone() };
            is_same(&revert.forced_onto(now), now)
        };
        match (shows(&self.new, &self.old), shows(&self.old, &self.new)) {
            (true, _) => Some(true),
            (_, true) => Some(false),
            _ => None,
        }
    }

    /// Returns the conflict of a write that did not happen. The decision `before` makes it happen.
    pub(super) fn conflict(self, now: &Image, reason: &str) -> Conflict {
        Conflict::new(&self.key, Revert { before: self.new, after: self.old }, now, reason)
    }
}
