//! Carries out a compaction, in steps that each end with a checkpoint (ADR 0063).
//!
//! A step copies a range of the upper tables' rows into the next level, and replaces about one table there. Only the last step
//! removes the upper tables. Until then they hide their own copies, so a crash or a failure between two steps changes no read.

use std::collections::BTreeSet;
use std::iter::Peekable;

use lsm_tree::merge::Merger;
use lsm_tree::{InternalValue, Table};

use super::levels::{Edit, LAST, Target, size_bytes};
use super::output::Output;
use super::plan::{Plan, slice};
use super::tables::{File, Tables};
use crate::EngineError;
use crate::tree::verify::error;

/// Rows in ascending order of their keys. Of the rows of one key, the newest comes first.
type Rows<'a> = Box<dyn Iterator<Item = lsm_tree::Result<InternalValue>> + 'a>;

/// A running compaction. No other one may change its two levels meanwhile.
pub(super) struct Merge {
    plan: Plan,
    inputs: BTreeSet<u64>,
    /// The tables to which earlier steps have copied rows of the inputs.
    copies: BTreeSet<u64>,
    /// The sizes of the tables that its steps have added to the lower level, and removed from it.
    added_bytes: u64,
    removed_bytes: u64,
    /// The rows of the plan's tables that no step has taken yet.
    rows: Peekable<Merger<Rows<'static>>>,
}

impl Merge {
    pub(super) fn new(plan: Plan) -> Self {
        let (inputs, rows) = match &plan {
            Plan::Move(file, _) => (ids([file]), Vec::new()),
            Plan::Descend(runs, _) | Plan::Rewrite(runs) => {
                (ids(runs.iter().flatten()), runs.iter().cloned().map(scan).collect())
            }
        };
        let rows = Merger::new(rows).peekable();
        Self { plan, inputs, copies: BTreeSet::new(), added_bytes: 0, removed_bytes: 0, rows }
    }

    /// Whether all inputs and copies are still in the tree. A dropped range can take some away between two steps.
    pub(super) fn is_pending(&self, tables: &Tables) -> bool {
        let is_own = |id: &u64| self.inputs.contains(id) || self.copies.contains(id);
        tables.iter().map(Table::id).filter(is_own).count() == self.inputs.len() + self.copies.len()
    }

    /// Returns how much the steps so far have enlarged the tree. The last step frees the inputs, which are at least about as large.
    pub(super) fn growth_bytes(&self) -> u64 {
        self.added_bytes.saturating_sub(self.removed_bytes)
    }

    /// Returns the level of the inputs.
    pub(super) fn level(&self, tables: &Tables) -> usize {
        let has_input = |level: &usize| {
            tables
                .runs_of(*level)
                .iter()
                .flatten()
                .any(|file| self.inputs.contains(&file.table.id()))
        };
        (0..=LAST).find(has_input).expect("a pending merge has its inputs")
    }

    /// Whether the step before was the last one.
    pub(super) fn has_ended(&mut self) -> bool {
        self.rows.peek().is_none()
    }

    /// Writes the tables of the next step, and returns the edit that completes it. After an error, drop the merge.
    pub(super) fn step(
        &mut self,
        tables: &Tables,
        output: Output<'_>,
        file_bytes: u64,
    ) -> Result<Edit, EngineError> {
        let (added, target) = match &self.plan {
            Plan::Move(file, level) => (vec![file.table.clone()], Target::Level(*level)),
            Plan::Descend(_, level) => return self.descend(tables, *level, output, file_bytes),
            Plan::Rewrite(_) => {
                let is_input = |table: &Table| self.inputs.contains(&table.id());
                let is_last = self.level(tables) == LAST;
                let is_needless = |row: &InternalValue| {
                    Ok((is_last && row.is_tombstone())
                        || tables.has_newer(&row.key.user_key, row.key.seqno, is_input)?)
                };
                (write(&mut self.rows, output, is_needless)?, Target::InPlace)
            }
        };
        Ok(Edit { removed: self.inputs.clone(), added, target })
    }

    fn descend(
        &mut self,
        tables: &Tables,
        level: usize,
        output: Output<'_>,
        file_bytes: u64,
    ) -> Result<Edit, EngineError> {
        let first = self.rows.next().expect("a pending merge has a row").map_err(error)?;
        let run = tables.run(level);
        let positions = slice(run, &first.key.user_key, file_bytes);
        let end = run.get(positions.end).map(File::first_key);
        let lower = run.get(positions).expect("a slice is within its run");
        let is_in_step = |row: &lsm_tree::Result<InternalValue>| match (row, end) {
            (Ok(row), Some(end)) => *row.key.user_key < *end,
            _ => true,
        };
        let upper =
            std::iter::once(Ok(first)).chain(std::iter::from_fn(|| self.rows.next_if(is_in_step)));
        let rows = Merger::<Rows<'_>>::new(vec![Box::new(upper), scan(lower.to_vec())]);
        let added = write(rows, output, |row| Ok(level == LAST && row.is_tombstone()))?;
        self.added_bytes += added.iter().map(|table| table.metadata.file_size).sum::<u64>();
        self.removed_bytes += size_bytes(lower);
        let mut removed = ids(lower);
        self.copies.retain(|id| !removed.contains(id));
        self.copies.extend(added.iter().map(Table::id));
        if self.has_ended() {
            removed.extend(&self.inputs);
        }
        Ok(Edit { removed, added, target: Target::Level(level) })
    }
}

fn ids<'a>(files: impl IntoIterator<Item = &'a File>) -> BTreeSet<u64> {
    files.into_iter().map(|file| file.table.id()).collect()
}

/// Reads a run past the cache, with one open file at a time.
fn scan(run: Vec<File>) -> Rows<'static> {
    Box::new(run.into_iter().flat_map(|file| -> Rows<'static> {
        match file.table.scan() {
            Ok(rows) => Box::new(rows),
            Err(problem) => Box::new(std::iter::once(Err(problem))),
        }
    }))
}

/// Writes the newest row of each key, unless it `is_needless`.
fn write(
    rows: impl Iterator<Item = lsm_tree::Result<InternalValue>>,
    mut output: Output<'_>,
    is_needless: impl Fn(&InternalValue) -> Result<bool, EngineError>,
) -> Result<Vec<Table>, EngineError> {
    let mut last_key = None;
    for row in rows {
        let row = row.map_err(error)?;
        let key = &row.key.user_key;
        if last_key.replace(key.clone()).is_some_and(|last| last == *key) || is_needless(&row)? {
            output.count(key.len() + row.value.len())?;
        } else {
            output.write(row)?;
        }
    }
    output.finish()
}
