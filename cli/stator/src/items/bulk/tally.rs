//! The counts and samples of a run, as its preview and its result show them.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::conflicts::Conflict;
use super::goal::Change;
use super::journal::Record;
use crate::display::plain;
use crate::items::shown::difference;
use crate::output::{counted, harmless, shortened};

/// The samples of each kind.
const SAMPLES_MAX: usize = 3;
const SAMPLE_WIDTH_MAX: usize = 200;
/// Each item may have other names.
const ATTRIBUTES_MAX: usize = 20;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Changed,
    PutBack,
    Deleted,
    Conflict,
}

#[derive(Default)]
pub(super) struct Tally {
    /// The number of items of each kind, and the first ones.
    kinds: BTreeMap<Kind, (u64, Vec<String>)>,
    /// How many of the changed items differ in each attribute.
    attributes: BTreeMap<String, u64>,
    has_more_attributes: bool,
}

impl Tally {
    pub(super) fn add(&mut self, record: &Record) {
        match record {
            Record::Written(change) => self.add_change(change),
            Record::Conflict(conflict) => self.count(Kind::Conflict, || conflict_sample(conflict)),
            _ => {}
        }
    }

    pub(super) fn conflicts(&self) -> u64 {
        self.kinds.get(&Kind::Conflict).map_or(0, |(count, _)| *count)
    }

    /// Returns the counts with their samples.
    pub(super) fn preview(&self) -> String {
        if self.kinds.is_empty() {
            return "No item would change.\n".to_owned();
        }
        let section = |(kind, (count, samples)): (&Kind, &(u64, Vec<String>))| {
            let samples = String::from_iter(samples.iter().map(|sample| format!("  {sample}\n")));
            format!("{} would be {}\n{samples}", counted(*count, "item"), self.outcome(*kind))
        };
        self.kinds.iter().map(section).collect()
    }

    /// Returns the counts.
    pub(super) fn result(&self) -> String {
        if self.kinds.is_empty() {
            return "No item was changed.\n".to_owned();
        }
        let line = |(kind, (count, _)): (&Kind, &(u64, _))| {
            format!("{} {}\n", counted(*count, "item"), self.outcome(*kind))
        };
        self.kinds.iter().map(line).collect()
    }

    fn outcome(&self, kind: Kind) -> String {
        match kind {
            Kind::Changed => {
                let mut counts = Vec::from_iter(&self.attributes);
                counts.sort_by_key(|(_, count)| Reverse(**count));
                let names =
                    counts.into_iter().map(|(name, count)| format!("{} ({count})", harmless(name)));
                let more = self.has_more_attributes.then(|| "and other attributes".to_owned());
                format!("changed: {}", Vec::from_iter(names.chain(more)).join(", "))
            }
            Kind::PutBack => "put back".to_owned(),
            Kind::Deleted => "deleted".to_owned(),
            Kind::Conflict => "left in conflict".to_owned(),
        }
    }

    fn add_change(&mut self, change: &Change) {
        let Change { key, old, new } = change;
        let kind = match (old, new) {
            (_, None) => Kind::Deleted,
            (None, Some(_)) => Kind::PutBack,
            (Some(_), Some(_)) => Kind::Changed,
        };
        self.count(kind, || {
            let changes = new.as_ref().map(|new| difference(old.as_ref().unwrap_or(key), new));
            format!("{}  {}", plain(key), changes.unwrap_or_default())
        });
        for name in change.attributes() {
            if self.attributes.len() < ATTRIBUTES_MAX || self.attributes.contains_key(name) {
                *self.attributes.entry(name.to_owned()).or_default() += 1;
            } else {
                self.has_more_attributes = true;
            }
        }
    }

    fn count(&mut self, kind: Kind, sample: impl FnOnce() -> String) {
        let (count, samples) = self.kinds.entry(kind).or_default();
        *count += 1;
        if samples.len() < SAMPLES_MAX {
            samples.push(shortened(&harmless(sample().trim_end()), SAMPLE_WIDTH_MAX));
        }
    }
}

fn conflict_sample(Conflict { key, reason, after, now, .. }: &Conflict) -> String {
    let since = match (after, now) {
        (Some(after), Some(now)) => difference(after, now),
        (None, Some(_)) => "created".to_owned(),
        (_, None) => "deleted".to_owned(),
    };
    let since = if since.is_empty() { since } else { format!(" ({since})") };
    format!("{}  {reason}{since}", plain(key))
}
