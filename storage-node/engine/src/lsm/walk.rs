//! A scan of items that does bounded work in each step, and remembers long runs of tombstones as [empty ranges](super::empty_ranges).

use std::ops::Bound::{self, Excluded, Included};

use bytes::Bytes;

use super::empty_ranges::after;
use super::view::{Merged, Snapshot};
use crate::{Direction, EngineError, Keyspace, Step};

/// Work is counted in bytes. A tombstone counts as this, beside the rows that it hides.
const TOMBSTONE_BYTES: usize = 2 << 10;
/// A jump searches every run of the tree anew.
const JUMP_BYTES: usize = 32 * TOMBSTONE_BYTES;
/// The work after which a walk looks for an empty range. So a few tombstones cost no lock.
const LOOK_BYTES: usize = 8 * TOMBSTONE_BYTES;
/// A run is worth an empty range if it has cost more than finding one would.
const SAVE_BYTES: usize = LOOK_BYTES + 2 * JUMP_BYTES;
/// The work of a step that returns no row: about a tenth of a millisecond.
const STEP_BYTES: usize = 128 * TOMBSTONE_BYTES;

pub(super) struct Walk<'a> {
    snapshot: &'a Snapshot,
    bounds: (Bound<Bytes>, Bound<Bytes>),
    direction: Direction,
    rows: Merged,
    /// The tombstones since the last row.
    run: Option<Run>,
}

struct Run {
    first: Bytes,
    last: Bytes,
    /// The work since the run was last remembered, and since the last look for an empty range.
    unsaved_bytes: usize,
    unlooked_bytes: usize,
}

impl<'a> Walk<'a> {
    pub(super) fn new(
        snapshot: &'a Snapshot,
        bounds: (Bound<Bytes>, Bound<Bytes>),
        direction: Direction,
    ) -> Self {
        let rows = snapshot.merged(Keyspace::Items, &bounds, direction);
        Self { snapshot, bounds, direction, rows, run: None }
    }

    /// Passes the tombstone of `key`, and perhaps an empty range around it. Returns the work.
    fn skip(&mut self, key: Bytes) -> usize {
        let mut work = TOMBSTONE_BYTES + self.rows.hidden_bytes();
        let run = self.run.get_or_insert_with(|| Run {
            first: key.clone(),
            last: Bytes::new(),
            unsaved_bytes: 0,
            unlooked_bytes: 0,
        });
        run.unlooked_bytes += work;
        if run.unlooked_bytes >= LOOK_BYTES {
            run.unlooked_bytes = 0;
            if let Some(empty) = self.snapshot.empty_range_around(&key) {
                match self.direction {
                    Direction::Forward => self.bounds.0 = Included(empty.end),
                    Direction::Backward => self.bounds.1 = Excluded(empty.start),
                }
                self.rows = self.snapshot.merged(Keyspace::Items, &self.bounds, self.direction);
                work += JUMP_BYTES;
            }
        }
        run.last = key;
        run.unsaved_bytes += work;
        work
    }

    fn save_run(&mut self) {
        if let Some(run) = self.run.as_mut().filter(|run| run.unsaved_bytes >= SAVE_BYTES) {
            run.unsaved_bytes = 0;
            let (least, greatest) = ((&run.first).min(&run.last), (&run.first).max(&run.last));
            // A copy, because a scanned key shares the memory of its block.
            self.snapshot.add_empty_range(Bytes::copy_from_slice(least)..after(greatest));
        }
    }

    fn end_run(&mut self) {
        self.save_run();
        self.run = None;
    }
}

impl Iterator for Walk<'_> {
    type Item = Result<Step, EngineError>;

    fn next(&mut self) -> Option<Self::Item> {
        let mut work = 0;
        while work < STEP_BYTES {
            match self.rows.next() {
                Some(Ok((key, None))) => work += self.skip(key),
                Some(Ok((key, Some(value)))) => {
                    self.end_run();
                    return Some(Ok(Step::Row(key, value)));
                }
                Some(Err(error)) => return Some(Err(error)),
                None => {
                    self.end_run();
                    return None;
                }
            }
        }
        // A request that times out within a long run leaves its progress to the next one.
        self.save_run();
        Some(Ok(Step::Skipped))
    }
}

#[cfg(test)]
mod tests;
