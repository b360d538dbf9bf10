//! The file of conflicts: a line of JSON for each item that a run has left to the user.

use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use serde::{Deserialize, Serialize};
use stator_kit::text::{Encoding, Utf8Reader};
use stator_model::Item;

use super::goal::Goal;
use super::image::{self, Image};
use super::merge::Revert;
use crate::config::Take;
use crate::items::key_of;
use crate::table::Table;

/// An item with its three versions.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub(super) struct Conflict {
    /// The user's decision.
    take: Option<Take>,
    #[serde(with = "image::required")]
    pub(super) key: Item,
    #[serde(default)]
    pub(super) reason: String,
    /// The item that the run wanted.
    #[serde(with = "image::optional")]
    pub(super) before: Image,
    /// The item that the run expected to find.
    #[serde(with = "image::optional")]
    pub(super) after: Image,
    #[serde(with = "image::optional")]
    pub(super) now: Image,
}

impl Conflict {
    pub(super) fn new(key: &Item, revert: Revert, now: &Image, reason: &str) -> Self {
        let Revert { before, after } = revert;
        Self {
            take: None,
            key: key.clone(),
            reason: reason.to_owned(),
            before,
            after,
            now: now.clone(),
        }
    }

    /// Returns the key, and the goal that the decision gives. It only overwrites what the user has seen in `now`.
    pub(super) fn decided(self, default: Option<Take>) -> (Item, Goal) {
        let Self { take, key, before, after, now, .. } = self;
        let revert = Revert { before, after };
        let goal = match take.or(default) {
            Some(Take::Before) => {
                Goal::Revert(Revert { before: revert.forced_onto(&now), after: now })
            }
            Some(Take::Now) => Goal::Revert(Revert { before: now.clone(), after: now }),
            None => Goal::Conflict(revert),
        };
        (key, goal)
    }

    fn parse(line: &str, table: &Table) -> Result<Self> {
        let conflict: Self = serde_json::from_str(line.trim_start_matches('\u{feff}'))?;
        let key = key_of(&conflict.key, table)?;
        ensure!(key == conflict.key, "Key has other attributes than the table's key");
        for item in [&conflict.before, &conflict.after, &conflict.now].into_iter().flatten() {
            let has_key = key.iter().all(|(name, value)| item.get(name) == Some(value));
            ensure!(has_key, "a version has another key than Key");
        }
        Ok(conflict)
    }
}

/// Reads a file of conflicts as an editor has saved it.
pub(super) fn read<'a>(
    path: &Path,
    table: &'a Table,
) -> Result<impl Iterator<Item = Result<Conflict>> + use<'a>> {
    let name = path.display().to_string();
    let file = File::open(path).with_context(|| name.clone())?;
    let text = Utf8Reader::new(file, Encoding::Unicode).with_context(|| name.clone())?;
    let lines = (1_u64..).zip(BufReader::new(text).lines());
    let lines = lines.filter(|(_, line)| !line.as_ref().is_ok_and(|line| line.trim().is_empty()));
    Ok(lines.map(move |(number, line)| {
        let conflict =
            line.map_err(anyhow::Error::from).and_then(|line| Conflict::parse(&line, table));
        conflict.with_context(|| format!("{name}, line {number}, must have one conflict as JSON"))
    }))
}
