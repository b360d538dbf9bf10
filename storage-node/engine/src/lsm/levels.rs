//! The levels of a tree, and how an edit changes them.
//!
//! Level 0 has any number of runs, and each later level has one. The first run that has a key has its newest row.
//! Later runs may have older rows of the key, or a copy of that row.

use std::collections::BTreeSet;
use std::ops::RangeBounds;

use lsm_tree::Table;

use super::blocks::Blocks;
use super::tables::{File, Tables, overlap};
use crate::tree::version::{Entry, LEVELS, Level};
use crate::{EngineError, KeyBounds};

/// The level with the oldest rows. A tombstone there would hide nothing.
pub(super) const LAST: usize = LEVELS as usize - 1;

/// One atomic change of a tree.
pub(super) struct Edit {
    pub(super) removed: BTreeSet<u64>,
    /// These tables do not overlap each other.
    pub(super) added: Vec<Table>,
    pub(super) target: Target,
}

/// The run that gets the new tables of an edit.
#[derive(Clone, Copy)]
pub(super) enum Target {
    /// The top of level 0.
    Newest,
    /// The run of a level after level 0.
    Level(usize),
    /// The oldest run from which the edit removes a table.
    InPlace,
}

impl Edit {
    /// The edit of a flush or an ingestion.
    pub(super) fn adding(added: Vec<Table>) -> Self {
        Self { removed: BTreeSet::new(), added, target: Target::Newest }
    }
}

pub(super) fn size_bytes<'a>(files: impl IntoIterator<Item = &'a File>) -> u64 {
    files.into_iter().map(File::size_bytes).sum()
}

impl Default for Tables {
    fn default() -> Self {
        Self { version: 0, runs: vec![Vec::new(); LAST], blocks: None }
    }
}

impl Tables {
    /// Returns the tables of a version file. `open` gets each entry with its level.
    pub(super) fn open(
        version: u64,
        levels: &[Level],
        blocks: Blocks,
        open: impl Fn(Entry, usize) -> Result<Table, EngineError>,
    ) -> Result<Self, EngineError> {
        // The format allows several runs in any level. Moving all runs down to there into level 0 keeps their order.
        let lifted = levels.iter().rposition(|level| level.len() > 1).unwrap_or(0);
        let mut runs = Vec::new();
        for (number, level) in levels.iter().enumerate() {
            for run in level {
                let files = run.iter().map(|entry| open(*entry, number).map(File::new));
                runs.push(files.collect::<Result<_, _>>()?);
            }
            if number == lifted {
                runs.extend(vec![Vec::new(); lifted]);
            } else if number > lifted && level.is_empty() {
                runs.push(Vec::new());
            }
        }
        Ok(Self { version, runs, blocks: Some(blocks) })
    }

    /// Returns what the version file lists.
    pub(super) fn entries(&self) -> Vec<Level> {
        let entry = |File { table, .. }: &File| Entry {
            id: table.id(),
            checksum: table.checksum().into_u128(),
            sequence_offset: table.global_seqno(),
        };
        let level = |level| {
            let runs = self.runs_of(level).iter().filter(|run| !run.is_empty());
            runs.map(|run| run.iter().map(entry).collect()).collect()
        };
        (0..=LAST).map(level).collect()
    }

    pub(super) fn level_0_runs(&self) -> usize {
        self.runs.len() - LAST
    }

    /// Returns the runs of a level, the newest first.
    pub(super) fn runs_of(&self, level: usize) -> &[Vec<File>] {
        let (first, later) = self.runs.split_at(self.level_0_runs());
        if level == 0 {
            first
        } else {
            later.get(level - 1..level).expect("no level follows the last")
        }
    }

    /// Returns the run of a level after level 0.
    pub(super) fn run(&self, level: usize) -> &[File] {
        assert!(level > 0, "level 0 has several runs");
        self.runs_of(level).first().expect("each later level has a run")
    }

    pub(super) fn level_bytes(&self, level: usize) -> u64 {
        size_bytes(self.runs_of(level).iter().flatten())
    }

    pub(super) fn size_bytes(&self) -> u64 {
        size_bytes(self.runs.iter().flatten())
    }

    /// Returns the edit that removes the tables whose rows all lie in `range`, if there are any.
    ///
    /// A table above older tombstones stays. These would hide a copy of its row from the caller, who then would not delete it.
    /// But the copy has the greater sequence number, so the next merge would bring it back.
    pub(super) fn dropping(&self, range: KeyBounds<'_>) -> Option<Edit> {
        let has = |key: &[u8]| RangeBounds::<[u8]>::contains(&range, key);
        let mut removed = BTreeSet::new();
        let mut kept_tombstones: Vec<&File> = Vec::new();
        for file in self.runs.iter().rev().flatten() {
            let covers = |older: &&File| {
                older
                    .table
                    .metadata
                    .key_range
                    .overlaps_with_key_range(&file.table.metadata.key_range)
            };
            if has(file.first_key()) && has(file.last_key()) && !kept_tombstones.iter().any(covers)
            {
                removed.insert(file.table.id());
            } else if file.table.tombstone_count() > 0 {
                kept_tombstones.push(file);
            }
        }
        (!removed.is_empty()).then_some(Edit {
            removed,
            added: Vec::new(),
            target: Target::InPlace,
        })
    }

    /// Returns the next version.
    pub(super) fn edited(&self, Edit { removed, added, target }: Edit) -> Self {
        let is_removed = |file: &File| removed.contains(&file.table.id());
        let found = self.runs.iter().flatten().filter(|file| is_removed(file)).count();
        assert_eq!(found, removed.len(), "an edit removes only tables of the current version");
        let added: Vec<_> = added.into_iter().map(File::new).collect();
        let mut runs = self.runs.clone();
        let position = match target {
            Target::Newest => {
                let fits = |run: &Vec<File>| added.iter().all(|file| overlap(run, file).is_empty());
                if !self.runs_of(0).first().is_some_and(fits) {
                    runs.insert(0, Vec::new());
                }
                Some(0)
            }
            Target::Level(level) => Some(self.level_0_runs() + level - 1),
            Target::InPlace => runs.iter().rposition(|run| run.iter().any(is_removed)),
        };
        runs.iter_mut().for_each(|run| run.retain(|file| !is_removed(file)));
        let run = position.and_then(|position| runs.get_mut(position)).expect("an edit has a run");
        run.extend(added);
        run.sort_by(|one, other| one.first_key().cmp(other.first_key()));
        assert!(
            run.is_sorted_by(|one, next| one.last_key() < next.first_key()),
            "the tables of a run must not overlap"
        );
        let later = runs.split_off(runs.len() - LAST);
        runs.retain(|run| !run.is_empty());
        runs.extend(later);
        Self { version: self.version + 1, runs, blocks: self.blocks.clone() }
    }
}
