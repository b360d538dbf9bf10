//! Chooses the next compaction of a tree from the sizes and key ranges of its tables. Reads no file (ADR 0063).

use std::ops::Range;

use super::levels::{LAST, size_bytes};
use super::tables::{File, Tables, overlap};

/// Each level may have `1 / LEVEL_RATIO` of the size of the next one. So the last level has nearly all bytes, at any size.
const LEVEL_RATIO: u64 = 8;
/// The size of the level that level 0 is merged into, in full files. It is also the most that one compaction takes from level 0.
const BASE_FILES: u64 = 5;
/// A table is small below `1 / SMALL_PART` of a full file. A compaction joins it with its neighbours, and never just moves it.
const SMALL_PART: u64 = 8;

/// Level 0 is compacted from this many tables on.
const LEVEL_0_TABLES: usize = 4;
/// Every flush adds a table to each tree, however small. Merging level 0 rewrites the next level. So it waits until level 0 has
/// `1 / LEVEL_RATIO` of that level's size, or one of these numbers.
const DEFERRED_RUNS_MAX: usize = 7;
const DEFERRED_TABLES_MAX: usize = 32;
/// The most runs in one compaction, which keeps a file of each open.
const MERGED_RUNS_MAX: usize = 32;

/// A compaction. Each list of runs has the newest first.
pub(super) enum Plan {
    /// Moves a table to a level in which it overlaps nothing.
    Move(File, usize),
    /// Merges runs into a later level.
    Descend(Vec<Vec<File>>, usize),
    /// Replaces one table, or the newest runs of level 0, by their rows that no other table has replaced.
    Rewrite(Vec<Vec<File>>),
}

/// The position of a reclaim, which compacts level after level into the last one. That removes all replaced rows and tombstones.
#[derive(Clone, Copy)]
pub(super) struct Reclaim {
    pub(super) level: usize,
    /// Newer tables stay in the level, so that the reclaim ends while writes go on.
    pub(super) before_id: u64,
}

pub(super) struct Planner<'a> {
    pub(super) tables: &'a Tables,
    pub(super) file_bytes: u64,
    /// The free disk space that a compaction may use.
    pub(super) usable_bytes: u64,
}

impl Planner<'_> {
    /// Returns a compaction of the level that most needs one.
    pub(super) fn leveling(&self, is_ingesting: bool) -> Option<Plan> {
        self.leveling_before(LAST + 1, is_ingesting)
    }

    /// Returns a compaction that can run beside a merge of `busy_level`, if level 0 cannot wait for the end of that.
    ///
    /// One table of scattered tombstones can overlap the whole last level, so its merge can take hours.
    pub(super) fn beside(&self, busy_level: usize) -> Option<Plan> {
        let is_urgent = self.tables.level_0_runs() >= DEFERRED_RUNS_MAX;
        is_urgent.then(|| self.leveling_before(busy_level, false))?.filter(|plan| self.fits(plan))
    }

    /// Whether the disk has space for the copies that `plan` makes. They stay after a failure, so they must not fill it.
    pub(super) fn fits(&self, plan: &Plan) -> bool {
        match plan {
            Plan::Descend(runs, _) => size_bytes(runs.iter().flatten()) <= self.usable_bytes / 2,
            Plan::Move(..) | Plan::Rewrite(_) => true,
        }
    }

    fn leveling_before(&self, end_level: usize, is_ingesting: bool) -> Option<Plan> {
        let top = self.first_filled(1);
        let mut due = Vec::new();
        if self.is_level_0_due(is_ingesting) {
            let by_runs = (100 * self.tables.level_0_runs() / LEVEL_0_TABLES) as u64;
            due.push((by_runs.max(100 * self.tables.level_bytes(0) / self.base_bytes()), 0));
        }
        // Urgency goes by the largest size of a level. Otherwise a shrinking last level would make writers wait for all others.
        let mut largest_bytes = self.base_bytes();
        for level in top..LAST {
            let bytes = self.tables.level_bytes(level);
            if bytes > self.target_bytes(level) {
                due.push((100 * bytes / largest_bytes, level));
            }
            largest_bytes *= LEVEL_RATIO;
        }
        let (_, level) =
            due.into_iter().filter(|(_, level)| self.next_level(*level) < end_level).max()?;
        self.compaction_of(level, u64::MAX)
    }

    /// Returns the next compaction of a reclaim, or `None` at its end. `next_id` is the id that the next table will get.
    pub(super) fn reclaiming(&self, reclaim: &mut Reclaim, next_id: u64) -> Option<Plan> {
        while reclaim.level < LAST {
            if let Some(plan) = self.compaction_of(reclaim.level, reclaim.before_id) {
                return Some(plan);
            }
            *reclaim = Reclaim { level: reclaim.level + 1, before_id: next_id };
        }
        // Release 0.4 moved tables into the last level with their tombstones.
        let file = self.tables.run(LAST).iter().find(|file| file.table.tombstone_count() > 0)?;
        Some(Plan::Rewrite(vec![vec![file.clone()]]))
    }

    /// Returns a merge of the newest runs of level 0, which keeps reads fast while larger compactions fail.
    pub(super) fn joining_runs(&self) -> Option<Plan> {
        let mut bytes = 0;
        let runs = self.tables.runs_of(0).iter().take(MERGED_RUNS_MAX).take_while(|run| {
            bytes += size_bytes(*run);
            bytes <= self.file_bytes.min(self.usable_bytes / 2)
        });
        let runs: Vec<_> = runs.cloned().collect();
        (self.tables.level_0_runs() > DEFERRED_RUNS_MAX && runs.len() > 1)
            .then_some(Plan::Rewrite(runs))
    }

    fn base_bytes(&self) -> u64 {
        BASE_FILES * self.file_bytes
    }

    /// Returns the size above which a level is compacted. It is zero for the levels that a tree of this size does not need.
    fn target_bytes(&self, level: usize) -> u64 {
        let above = |bytes, _| if bytes > self.base_bytes() { bytes / LEVEL_RATIO } else { 0 };
        (level..LAST).fold(self.tables.level_bytes(LAST), above)
    }

    fn first_filled(&self, from: usize) -> usize {
        (from..LAST).find(|level| !self.tables.run(*level).is_empty()).unwrap_or(LAST)
    }

    /// Returns the level that gets the rows of `level`. It skips only empty levels, so no row passes an older one.
    fn next_level(&self, level: usize) -> usize {
        let filled = self.first_filled(level + 1);
        (level + 1..filled).find(|level| self.target_bytes(*level) > 0).unwrap_or(filled)
    }

    /// Ingested tables do not overlap each other, so they add no run, and are merged together.
    fn is_level_0_due(&self, is_ingesting: bool) -> bool {
        let tables = self.tables.runs_of(0).iter().flatten().count();
        let next_bytes = self.tables.level_bytes(self.next_level(0)).min(self.base_bytes());
        let is_large = self.tables.level_bytes(0) * LEVEL_RATIO >= next_bytes;
        let is_worth_it = tables >= if is_large { LEVEL_0_TABLES } else { DEFERRED_TABLES_MAX };
        self.tables.level_0_runs() >= DEFERRED_RUNS_MAX || (is_worth_it && !is_ingesting)
    }

    /// Returns `None` if `level` has no table older than `before_id`.
    fn compaction_of(&self, level: usize, before_id: u64) -> Option<Plan> {
        let next = self.next_level(level);
        let lower = self.tables.run(next);
        let files =
            self.tables.runs_of(level).iter().flatten().filter(|file| file.table.id() < before_id);
        let cheapest =
            files.min_by_key(|file| 100 * size_bytes(overlap(lower, file)) / file.size_bytes())?;
        let runs = if level == 0 { self.oldest_runs() } else { vec![vec![cheapest.clone()]] };
        let is_movable = |file: &&File| {
            file.size_bytes() >= self.file_bytes / SMALL_PART
                && overlap(lower, file).is_empty()
                && (next < LAST || file.table.tombstone_count() == 0)
        };
        let movable = runs.last()?.iter().find(is_movable).cloned();
        Some(movable.map_or(Plan::Descend(runs, next), |file| Plan::Move(file, next)))
    }

    /// Returns as many of the oldest tables of level 0 as one compaction takes, and at least one.
    fn oldest_runs(&self) -> Vec<Vec<File>> {
        let bytes_max = self.base_bytes().min(self.usable_bytes / 2);
        let mut bytes = 0;
        let mut fits = |file: &&File| {
            let is_first = bytes == 0;
            bytes += file.size_bytes();
            is_first || bytes <= bytes_max
        };
        let oldest_first = self.tables.runs_of(0).iter().rev().take(MERGED_RUNS_MAX);
        let runs = oldest_first.map(|run| run.iter().take_while(&mut fits).cloned().collect());
        let mut runs: Vec<Vec<File>> = runs.collect();
        runs.retain(|run| !run.is_empty());
        runs.reverse();
        runs
    }
}

/// Returns the positions of the tables in `run` that one step of a merge replaces, if the step begins with `key`.
///
/// That is the table whose range has the key, and its small neighbours.
pub(super) fn slice(run: &[File], key: &[u8], file_bytes: u64) -> Range<usize> {
    let start = run.partition_point(|file| file.last_key() < key);
    let end = run.partition_point(|file| file.first_key() <= key);
    let mut bytes = 0;
    let mut is_joined = |file: &&File| {
        let is_small = file.size_bytes() < file_bytes / SMALL_PART;
        bytes += if is_small { file.size_bytes() } else { 0 };
        is_small && bytes <= file_bytes / 2
    };
    let before = run.iter().take(start).rev().take_while(&mut is_joined).count();
    let after = run.iter().skip(end).take_while(&mut is_joined).count();
    start - before..end + after
}

/// Returns the most disk space that the next compactions of the trees of one thread take.
///
/// Each tree keeps a copy of the upper tables of two merges from step to step. Only the running step also has a copy of a slice.
pub(super) fn reserve_bytes<'a>(trees: impl Iterator<Item = &'a Tables>, file_bytes: u64) -> u64 {
    let (mut all_upper_bytes, mut slice_bytes) = (0, 0);
    for tables in trees {
        // Release 0.4 wrote large tables on a small disk, too.
        let largest_bytes = tables.runs.iter().flatten().map(File::size_bytes).max().unwrap_or(0);
        let table_bytes = if largest_bytes > 2 * file_bytes { largest_bytes } else { file_bytes };
        let level_0_bytes = tables.level_bytes(0).min(BASE_FILES * file_bytes);
        let upper_bytes = level_0_bytes.max(table_bytes) + table_bytes;
        let upper_bytes = upper_bytes.min(tables.size_bytes() - tables.level_bytes(LAST));
        all_upper_bytes += upper_bytes;
        slice_bytes = slice_bytes.max((tables.size_bytes() - upper_bytes).min(2 * table_bytes));
    }
    all_upper_bytes + slice_bytes
}
