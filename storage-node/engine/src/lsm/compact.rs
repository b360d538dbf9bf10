//! The threads that compact the trees and remove replaced files. Each takes one step of one tree at a time.
//!
//! A tree is compacted when flushes have added tables to it, and when it is full of tombstones. Without the second reason, deletions
//! after the last write would never give their space back.

use std::collections::BTreeSet;
use std::fs::File;
use std::sync::Arc;
use std::time::Duration;

use lsm_tree::compaction::Leveled;
use lsm_tree::{AbstractTree as _, Table};

use super::state::{Core, Urgency, Work};
use super::tables::Tables;
use super::trees::{Trees, WATERMARK};
use super::view::View;
use crate::each::Each;
use crate::tree::space::{self, FILE_SIZE_BYTES, LEVEL_SIZE_BYTES, Trouble};
use crate::tree::verify::error;
use crate::{EngineError, Keyspace, shrink_removed};

/// The pause between two looks while there is nothing to do.
const LOOK_EVERY: Duration = Duration::from_secs(2);

/// Every flush adds a table to each tree, however small. Merging level 0 rewrites the next level. So it waits until level 0 has
/// `1 / PARTS_MAX` of that level's size, or `DEFERRED_RUNS_MAX` runs.
const PARTS_MAX: u64 = 8;
const DEFERRED_RUNS_MAX: usize = 7;

/// What the thread knows of one tree.
#[derive(Default)]
struct Job {
    phase: Phase,
    /// The tombstones that the last reclaim has left.
    left: u64,
    trouble: Trouble,
    /// The number of flushed tombstones at the start of the last step. A higher count means new deletions.
    tried: u64,
}

#[derive(Clone, Copy, Default)]
enum Phase {
    /// Compacts until every level is within its size.
    #[default]
    Leveling,
    /// Compacts down to the last level, which drops tombstones. The field is the number of tombstones that may remain.
    Reclaiming(u64),
    /// This version needs no compaction.
    Resting(u64),
}

/// Returns the keyspaces of each thread. No two compactions run in one tree, because [`Trees::remove_orphans`] could not tell their files apart.
pub(super) fn keyspaces_of_threads(threads: u32) -> &'static [&'static [Keyspace]] {
    use Keyspace::{Catalog, Changes, Items, System};
    match threads {
        ..=1 => &[&Keyspace::ALL],
        2 => &[&[Items], &[System, Catalog, Changes]],
        _ => &[&[Items], &[Changes], &[System, Catalog]],
    }
}

pub(super) fn run(core: &Arc<Core>, trees: &Trees, keyspaces: &[Keyspace]) {
    let mut jobs = Each::<Job>::default();
    let mut has_worked = true;
    while core.rest(LOOK_EVERY, |_| has_worked) {
        let may_retry = !std::mem::take(&mut has_worked);
        for &keyspace in keyspaces {
            let job = jobs.of_mut(keyspace);
            if job.trouble.is_resting() {
                if may_retry && job.has_new_deletions(core, keyspace) {
                    if core.flush().is_err() {
                        return;
                    }
                } else if !may_retry || job.trouble.rests() {
                    continue;
                }
            }
            let first_id = trees.tree(keyspace).next_table_id();
            match job.step(core, trees, keyspace) {
                Ok(worked) => {
                    (has_worked, job.trouble) = (has_worked || worked, Trouble::default())
                }
                Err(_) if core.check().is_err() => return,
                Err(problem) => {
                    // This loses nothing. Most likely the disk has no room for the output.
                    tracing::warn!(%problem, ?keyspace, "a compaction failed; will retry");
                    job.trouble.add();
                    trees.remove_orphans(core, keyspace, first_id);
                }
            }
            free_tables(core);
        }
    }
}

/// Removes the replaced table files that no reader has any more.
pub(super) fn free_tables(core: &Core) {
    let old = core.take_old_tables();
    if old.is_empty() {
        return;
    }
    let view = core.view();
    let tables = view.tables.iter().flat_map(|tables| tables.iter());
    let in_use: BTreeSet<_> = tables.map(|table| &table.path).collect();
    let tables = old.iter().flat_map(|tables| tables.iter());
    let replaced: Vec<Table> = tables.filter(|it| !in_use.contains(&it.path)).cloned().collect();
    drop(in_use);
    drop((view, old));
    for table in replaced {
        let file = File::options().write(true).open(&*table.path);
        // The last handle removes the file's name.
        drop(table);
        if let Ok(file) = file {
            shrink_removed(&file, |took| {
                core.pause_work(Work::Compaction, core.budget.spend(took, 0)) == Urgency::Low
            });
        }
    }
}

impl Job {
    /// Whether a failed compaction should skip its backoff: disk space is low, and enough rows were deleted since the failure.
    fn has_new_deletions(&self, core: &Core, keyspace: Keyspace) -> bool {
        let (rows, tombstones) = counts(&core.view(), keyspace);
        core.is_short() && space::is_due(tombstones.saturating_sub(self.tried), rows, true)
    }

    /// Returns whether there may be more to do.
    fn step(
        &mut self,
        core: &Core,
        trees: &Trees,
        keyspace: Keyspace,
    ) -> Result<bool, EngineError> {
        let tree = trees.tree(keyspace);
        let (version, size_bytes) = {
            let view = core.view();
            let tables = view.tables.of(keyspace);
            self.tried = tombstones(tables);
            (tables.version, tables.level_sizes.iter().sum::<u64>())
        };
        let compacted = match self.phase {
            Phase::Resting(rested) => return self.look(core, keyspace, rested),
            Phase::Leveling => tree.compact(Arc::new(Leveled::default()), WATERMARK),
            // One compaction of everything needs no more room than others, and leaves no tombstone.
            Phase::Reclaiming(_) if size_bytes <= LEVEL_SIZE_BYTES => {
                tree.major_compact(FILE_SIZE_BYTES, WATERMARK)
            }
            // With no room in any level but the last, every level is worth compacting into the one below.
            Phase::Reclaiming(_) => {
                tree.compact(Arc::new(Leveled::default().with_l0_threshold(0)), WATERMARK)
            }
        };
        compacted.map_err(error)?;
        let has_changed = tree.current_version().id() != version;
        if has_changed {
            trees.commit(core, None)?;
        }
        if let Phase::Reclaiming(goal) = self.phase
            && (!has_changed || size_bytes <= LEVEL_SIZE_BYTES || tree.tombstone_count() <= goal)
        {
            (self.phase, self.left) = (Phase::Leveling, space::tombstones_left(tree));
        } else if !has_changed {
            self.phase = Phase::Resting(version);
        }
        Ok(true)
    }

    /// Decides whether a resting tree needs work, and returns that.
    fn look(&mut self, core: &Core, keyspace: Keyspace, rested: u64) -> Result<bool, EngineError> {
        let is_short = core.is_short();
        if self.has_many_tombstones(&core.view(), keyspace, is_short) {
            core.flush_paced()?;
            // The flush may have dropped them.
            let flushed = core.view().without_memtables();
            if self.has_many_tombstones(&flushed, keyspace, is_short) {
                self.phase = Phase::Reclaiming(tombstones(flushed.tables.of(keyspace)) / PARTS_MAX);
                return Ok(true);
            }
        }
        let view = core.view();
        let tables = view.tables.of(keyspace);
        let is_due = tables.version != rested && !is_deferred(tables, core.is_ingesting());
        if is_due {
            self.phase = Phase::Leveling;
        }
        Ok(is_due)
    }

    fn has_many_tombstones(&mut self, view: &View, keyspace: Keyspace, is_short: bool) -> bool {
        let tables = view.tables.of(keyspace);
        let flushed = tombstones(tables);
        self.left = self.left.min(flushed);
        let (rows, tombstones) = counts(view, keyspace);
        // The size rule ignores memtables. Otherwise repeated deletions of one key would force a flush every few seconds.
        space::is_due(tombstones - self.left, rows, is_short)
            || space::is_due_by_size(flushed - self.left, rows, tables.level_sizes.iter().sum())
    }
}

/// Returns the rows and the tombstones in all tables and memtables.
fn counts(view: &View, keyspace: Keyspace) -> (u64, u64) {
    let tables = view.tables.of(keyspace);
    let flushed = (tables.iter().map(|table| table.metadata.item_count).sum(), tombstones(tables));
    let in_memory = view.sealed.iter().chain([&view.active]).map(|it| it.counts(keyspace));
    in_memory.fold(flushed, |(rows, tombstones), (keys, deletions)| {
        (rows + keys, tombstones + deletions)
    })
}

fn tombstones(tables: &Tables) -> u64 {
    tables.iter().map(Table::tombstone_count).sum()
}

/// Whether level 0 waits for more tables. Ingested tables do not overlap each other, so they add no run, and are merged together.
fn is_deferred(tables: &Tables, is_ingesting: bool) -> bool {
    let mut sizes = tables.level_sizes.iter().copied();
    let (first, next) =
        (sizes.next().unwrap_or_default(), sizes.find(|size| *size > 0).unwrap_or_default());
    tables.level_0_runs < DEFERRED_RUNS_MAX
        && (is_ingesting || first * PARTS_MAX < next.min(LEVEL_SIZE_BYTES))
}
