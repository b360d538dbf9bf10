//! Decides when one tree is compacted: for the sizes of its levels, for its garbage, or to get out of a full disk (ADR 0063).

use std::cmp::Reverse;
use std::collections::VecDeque;
use std::io;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use lsm_tree::Table;
use tokio::time::Instant;

use super::compact::{free_tables, reserve_bytes};
use super::garbage::{self, Garbage, Wasteful};
use super::merge::Merge;
use super::output::Output;
use super::plan::{Plan, Planner, Reclaim};
use super::state::{Cause, Core, Work};
use super::trees::Trees;
use super::view::View;
use crate::tree::files::io_error;
use crate::tree::space;
use crate::{EngineError, Keyspace, Space};

/// The least time between two estimates of the garbage, and the same while disk space is tight or short.
const SURVEY_EVERY: Duration = Duration::from_secs(30);
const SURVEY_EVERY_IF_TIGHT: Duration = Duration::from_secs(2);

/// The pause after a failure doubles up to the maximum, because each attempt can fill the disk for a moment.
const BACKOFF_MIN: Duration = Duration::from_secs(4);
const BACKOFF_MAX: Duration = Duration::from_secs(256);

/// The compactions of one tree.
pub(super) struct Compactor<'a> {
    core: &'a Core,
    trees: &'a Trees,
    keyspace: Keyspace,
    /// At most two merges, of different levels. They take their steps in turn.
    running: VecDeque<Merge>,
    reclaim: Option<Reclaim>,
    health: Health,
    /// Whether the last estimate has found more garbage than the tree may keep, and enough for writers to wait for.
    has_excess: bool,
    /// What the last estimate has seen, and when.
    surveyed: Option<(Contents, Instant)>,
}

enum Health {
    Working,
    /// A compaction has failed. Until the retry, only those run that need little disk space.
    Stalled(Stall),
    /// No compaction has ended since a stall with this backoff.
    Retrying(Duration),
}

struct Stall {
    backoff: Duration,
    retry_at: Instant,
    /// The usable disk space at which the retry comes early.
    enough_bytes: u64,
    /// The tables to rewrite without their garbage, the smallest result last.
    wasteful: Vec<Wasteful>,
    /// The version of the tree in which a small compaction has failed, too.
    failed_version: Option<u64>,
}

/// A summary of a tree. While it stays the same, the garbage needs no new estimate.
#[derive(Clone, Copy, PartialEq)]
struct Contents {
    version: u64,
    rows: u64,
    tombstones: u64,
    is_short: bool,
}

impl Contents {
    /// Counts the rows in tables and in memtables.
    fn of(view: &View, keyspace: Keyspace, is_short: bool) -> Self {
        let tables = view.tables.of(keyspace);
        let in_memory = || view.sealed.iter().chain([&view.active]).map(|it| it.counts(keyspace));
        let rows = tables.iter().map(|table| table.metadata.item_count);
        let tombstones = tables.iter().map(Table::tombstone_count);
        Self {
            version: tables.version,
            rows: rows.chain(in_memory().map(|(keys, _)| keys)).sum(),
            tombstones: tombstones.chain(in_memory().map(|(_, deletions)| deletions)).sum(),
            is_short,
        }
    }

    fn has_many_tombstones(self) -> bool {
        space::is_due(self.tombstones, self.rows, self.is_short)
    }
}

impl<'a> Compactor<'a> {
    pub(super) fn new(core: &'a Core, trees: &'a Trees, keyspace: Keyspace) -> Self {
        Self {
            core,
            trees,
            keyspace,
            running: VecDeque::new(),
            reclaim: None,
            health: Health::Working,
            has_excess: false,
            surveyed: None,
        }
    }

    /// Takes one step of a compaction, and removes the files that it has replaced. Returns whether the tree has changed.
    pub(super) fn step(&mut self, now: Instant) -> bool {
        let keyspace = self.keyspace;
        if let Err(problem) = self.survey(now)
            && self.core.check().is_ok()
        {
            tracing::warn!(%problem, ?keyspace, "cannot estimate the space of deleted rows");
        }
        self.report_reclaim();
        let has_changed = self.compact(now).unwrap_or_else(|problem| {
            // This loses nothing. Most likely the output does not fit on the disk.
            if self.core.check().is_ok() {
                tracing::warn!(%problem, ?keyspace, "a compaction failed; will retry");
            }
            self.stall(now);
            false
        });
        free_tables(self.core);
        let copied_bytes = self.running.iter().map(Merge::growth_bytes).sum();
        self.core.compacting_bytes.of(keyspace).store(copied_bytes, Relaxed);
        self.report_reclaim();
        has_changed
    }

    /// Writers keep their pace between two reclaims. They gain nothing by waiting for a stalled one.
    fn report_reclaim(&self) {
        let is_reclaiming = self.has_excess && !matches!(self.health, Health::Stalled(_));
        self.core.reclaiming.of(self.keyspace).store(is_reclaiming, Relaxed);
    }

    /// Begins a reclaim, unless one is running.
    pub(super) fn begin_reclaim(&mut self) {
        let before_id = self.trees.table_ids.of(self.keyspace).get();
        self.reclaim.get_or_insert(Reclaim { level: 0, before_id });
    }

    /// Returns the time of the last estimate of the garbage.
    #[cfg(test)]
    pub(super) fn surveyed_at(&self) -> Option<Instant> {
        self.surveyed.map(|(_, at)| at)
    }

    /// Begins to remove tombstones and garbage, if the tree has enough of either.
    fn survey(&mut self, now: Instant) -> Result<(), EngineError> {
        let (core, keyspace) = (self.core, self.keyspace);
        if self.reclaim.is_some() && !matches!(self.health, Health::Stalled(_)) {
            return Ok(());
        }
        let contents = Contents::of(&core.view(), keyspace, core.space() == Space::Short);
        let garbage = self.excess_garbage(contents, now)?;
        // Each case flushes first, because a row may go only once the row that replaces it is durable.
        match (&mut self.health, garbage) {
            (Health::Stalled(stall), Some(Garbage { mut tables, .. })) if contents.is_short => {
                let usable_bytes = self.trees.disk.usable_bytes(core);
                tables.retain(|table| table.live_bytes <= usable_bytes);
                tables.sort_by_key(|table| Reverse(table.live_bytes));
                if !tables.is_empty() {
                    core.flush_paced()?;
                }
                stall.wasteful = tables;
            }
            (Health::Stalled(_), _) => {}
            (_, Some(_)) => {
                core.flush_paced()?;
                self.begin_reclaim();
            }
            (_, None) if contents.has_many_tombstones() => {
                core.flush_paced()?;
                // The flush may have dropped them.
                let flushed = core.view().without_memtables();
                if Contents::of(&flushed, keyspace, contents.is_short).has_many_tombstones() {
                    self.begin_reclaim();
                }
            }
            (_, None) => {}
        }
        Ok(())
    }

    /// Estimates the garbage if that is due. Returns it if it is more than the tree may keep.
    fn excess_garbage(
        &mut self,
        contents: Contents,
        now: Instant,
    ) -> Result<Option<Garbage>, EngineError> {
        let is_ample = self.core.space() == Space::Ample;
        let every = if is_ample { SURVEY_EVERY } else { SURVEY_EVERY_IF_TIGHT };
        if self.surveyed.is_some_and(|(seen, at)| seen == contents || now < at + every) {
            return Ok(None);
        }
        let (view, disk) = (self.core.view(), &self.trees.disk);
        let tree_bytes = view.tables.of(self.keyspace).size_bytes();
        let spare_bytes = match is_ample {
            true => (disk.free_bytes)().saturating_sub(reserve_bytes(self.core, disk.file_bytes)),
            false => 0,
        };
        let tolerated_bytes =
            tolerated_bytes(tree_bytes, disk.file_bytes, contents.is_short, spare_bytes);
        if tree_bytes <= tolerated_bytes {
            self.has_excess = false;
            return Ok(None);
        }
        self.surveyed = Some((contents, now));
        let garbage = garbage::estimate(&view, self.keyspace)?;
        self.has_excess = garbage.size_bytes > tolerated_bytes.max(disk.file_bytes);
        Ok((garbage.size_bytes > tolerated_bytes).then_some(garbage))
    }

    fn compact(&mut self, now: Instant) -> Result<bool, EngineError> {
        let Self { core, trees, keyspace, .. } = *self;
        let _compacting = trees.compacting.of(keyspace).lock();
        let tables = core.view().tables.of(keyspace).clone();
        let planner = Planner {
            tables: &tables,
            file_bytes: trees.disk.file_bytes,
            usable_bytes: trees.disk.usable_bytes(core),
        };
        self.running.retain(|merge| merge.is_pending(&tables));
        let plan = match self.running.make_contiguous() {
            [] => self.plan(&planner, now)?,
            [only] => planner.beside(only.level(&tables)),
            _ => None,
        };
        self.running.extend(plan.map(Merge::new));
        let Some(mut merge) = self.running.pop_front() else { return Ok(false) };
        let output = Output::new(core, trees, keyspace, Work::Compaction);
        let edit = merge.step(&tables, output, trees.disk.file_bytes)?;
        trees.commit(core, vec![(keyspace, edit)], Cause::Compaction)?;
        if !merge.has_ended() {
            self.running.push_back(merge);
        } else if matches!(self.health, Health::Retrying(_)) {
            self.health = Health::Working;
        }
        Ok(true)
    }

    fn plan(&mut self, planner: &Planner<'_>, now: Instant) -> Result<Option<Plan>, EngineError> {
        if let Health::Stalled(stall) = &mut self.health {
            let plan = stall.plan(planner);
            if plan.is_some() || (now < stall.retry_at && planner.usable_bytes < stall.enough_bytes)
            {
                return Ok(plan);
            }
            self.health = Health::Retrying(stall.backoff);
            // The estimates of the stall may have left garbage alone.
            self.surveyed = None;
        }
        let plan = planner.leveling(self.core.is_ingesting()).or_else(|| {
            let mut reclaim = self.reclaim.take()?;
            let plan =
                planner.reclaiming(&mut reclaim, self.trees.table_ids.of(self.keyspace).get())?;
            self.reclaim = Some(reclaim);
            Some(plan)
        });
        if plan.as_ref().is_some_and(|plan| !planner.fits(plan)) {
            return Err(io_error(io::ErrorKind::StorageFull.into()));
        }
        Ok(plan)
    }

    fn stall(&mut self, now: Instant) {
        self.running.clear();
        let backoff = match &mut self.health {
            Health::Stalled(stall) => {
                stall.failed_version = Some(self.core.view().tables.of(self.keyspace).version);
                return;
            }
            Health::Working => BACKOFF_MIN,
            Health::Retrying(backoff) => BACKOFF_MAX.min(*backoff * 2),
        };
        let disk = &self.trees.disk;
        let enough_bytes = disk.usable_bytes(self.core).saturating_add(disk.file_bytes / 4);
        self.health = Health::Stalled(Stall {
            backoff,
            retry_at: now + backoff,
            enough_bytes,
            wasteful: Vec::new(),
            failed_version: None,
        });
        self.surveyed = None;
    }
}

impl Stall {
    fn plan(&mut self, planner: &Planner<'_>) -> Option<Plan> {
        let tables = planner.tables;
        if self.failed_version != Some(tables.version)
            && let Some(plan) = planner.joining_runs()
        {
            return Some(plan);
        }
        let find = |wasteful: Wasteful| {
            tables.runs.iter().flatten().find(|file| file.table.id() == wasteful.id)
        };
        let file = std::iter::from_fn(|| self.wasteful.pop()).find_map(find)?;
        Some(Plan::Rewrite(vec![vec![file.clone()]]))
    }
}

/// Returns the garbage that a tree may keep. A reclaim can rewrite the whole tree, so it must free a share of it.
///
/// That share falls with `spare_bytes`, the free space beyond the engine's reserve. So a reclaim begins before garbage stops writes.
fn tolerated_bytes(tree_bytes: u64, file_bytes: u64, is_short: bool, spare_bytes: u64) -> u64 {
    if is_short {
        return tree_bytes.max(file_bytes) / 64;
    }
    (spare_bytes / 2).clamp(tree_bytes / 8, tree_bytes / 3).max(file_bytes / 8)
}
