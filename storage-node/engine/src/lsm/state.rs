//! What readers, writers and the threads of the engine share. Nobody uses the disk while holding a lock of this file.

use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::{Condvar, Mutex, MutexGuard, RwLock};
use tokio::time::Instant;

use super::memtable::{self, Memtable};
use super::tables::Tables;
use super::view::View;
use crate::each::Each;
use crate::tree::pace;
use crate::{Budget, EngineError, EngineOptions, IsCold, KeyBounds, Space, WriteBatch};

/// The limit on memtables that wait for a flush. At the limit, writers block once the active memtable is full.
const SEALED_MAX: usize = 2;

/// The number of runs in level 0 at which compactions stop pausing, shortly before writers would slow down.
const URGENT_RUNS: usize = pace::FREE_RUNS - 1;

/// A series of ingestions counts as over after this time without one.
const INGESTING_FOR: Duration = Duration::from_secs(5);

pub(super) struct Core {
    pub(super) budget: Budget,
    pub(super) compaction_threads: u32,
    /// The disk space that the running compactions of each tree have taken, and give back at their ends.
    pub(super) compacting_bytes: Each<AtomicU64>,
    /// Whether each tree is being compacted for its garbage.
    pub(super) reclaiming: Each<AtomicBool>,
    /// Replaced only under `state`.
    view: RwLock<Arc<View>>,
    /// A writer holds this until its batch is in the memtable.
    state: Mutex<State>,
    changed: Condvar,
    memtable_size_bytes: u64,
}

#[derive(Default)]
struct State {
    phase: Phase,
    /// The size of the active memtable, and the size at which it is sealed.
    size_bytes: u64,
    size_bytes_max: u64,
    /// The seed of the next limit.
    random: u64,
    /// The numbers of memtables that were sealed and flushed since the start.
    sealed: u64,
    flushed: u64,
    /// Flushes do not pause until `flushed` reaches this number.
    hurried: u64,
    space: Space,
    last_ingestion: Option<Instant>,
    /// The flushed memtables. A reader must not be the last owner: freeing one takes milliseconds.
    old_memtables: Vec<Arc<Memtable>>,
}

#[derive(Clone, Copy, Default, PartialEq)]
enum Phase {
    #[default]
    Running,
    /// A flush or the record of a checkpoint has failed. Nothing is written any more.
    Failed,
    Stopping,
}

/// Why readers get new tables.
#[derive(Clone, Copy)]
pub(super) enum Cause<'a> {
    /// The tables have the same rows as before.
    Compaction,
    /// They have the rows of this many of the oldest sealed memtables.
    Flush(usize),
    /// Rows in this range have come or gone without a batch.
    Rows(KeyBounds<'a>),
}

/// The kinds of background work.
#[derive(Clone, Copy)]
pub(super) enum Work {
    Flush,
    Ingestion,
    Compaction,
}

/// How background work goes on after a step.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Urgency {
    /// It pauses as the budget says.
    Low,
    /// It does not pause, because writers or a caller would have to wait.
    High,
    /// It ends.
    Abort,
}

impl State {
    /// Begins an empty memtable with a limit of its own, so that replicas do not flush at the same moments.
    fn begin_memtable(&mut self, size_bytes_min: u64) {
        self.random = xxhash_rust::xxh3::xxh3_64(&self.random.to_le_bytes());
        (self.size_bytes, self.size_bytes_max) =
            (0, size_bytes_min + self.random % size_bytes_min.max(1));
    }

    fn check(&self) -> Result<(), EngineError> {
        if self.phase == Phase::Running { Ok(()) } else { Err(EngineError::Poisoned) }
    }
}

impl Core {
    pub(super) fn new(options: &EngineOptions) -> Self {
        let mut state = State { random: options.seed, ..State::default() };
        state.begin_memtable(options.memtable_size_bytes_max / 2);
        Self {
            budget: options.budget.clone(),
            compaction_threads: options.compaction_threads,
            compacting_bytes: Each::default(),
            reclaiming: Each::default(),
            view: RwLock::default(),
            state: Mutex::new(state),
            changed: Condvar::new(),
            memtable_size_bytes: options.memtable_size_bytes_max / 2,
        }
    }

    pub(super) fn view(&self) -> Arc<View> {
        Arc::clone(&self.view.read())
    }

    /// How long a batch waits for compactions.
    pub(super) fn pause(&self, batch: &WriteBatch) -> Duration {
        let runs = self.level_0_runs();
        if runs <= pace::FREE_RUNS {
            return Duration::ZERO;
        }
        pace::pause(
            runs,
            batch.writes.iter().map(memtable::size_bytes).sum(),
            self.memtable_size_bytes,
        )
    }

    fn level_0_runs(&self) -> usize {
        self.view.read().tables.iter().map(|tables| tables.level_0_runs()).max().unwrap_or_default()
    }

    /// Adds a batch to the memtable, and waits for a flush if there is no space.
    pub(super) fn write(&self, mut batch: WriteBatch) -> Result<(), EngineError> {
        let mut state = self.state.lock();
        while let Some(refused) = self.insert(&mut state, batch)? {
            batch = refused;
            self.changed.wait(&mut state);
        }
        Ok(())
    }

    /// Adds a batch to the memtable, or returns it if there is no space.
    pub(super) fn try_write(&self, batch: WriteBatch) -> Result<Option<WriteBatch>, EngineError> {
        self.insert(&mut self.state.lock(), batch)
    }

    fn insert(
        &self,
        state: &mut State,
        batch: WriteBatch,
    ) -> Result<Option<WriteBatch>, EngineError> {
        state.check()?;
        if state.size_bytes >= state.size_bytes_max {
            if self.view.read().sealed.len() >= SEALED_MAX {
                return Ok(Some(batch));
            }
            self.seal(state);
        }
        state.size_bytes += batch.writes.iter().map(memtable::size_bytes).sum::<u64>();
        self.view.read().active.insert(batch);
        Ok(None)
    }

    fn seal(&self, state: &mut State) {
        let mut view = View::clone(&self.view());
        let successor = Arc::new(view.active.successor());
        view.sealed.insert(0, std::mem::replace(&mut view.active, successor));
        *self.view.write() = Arc::new(view);
        state.sealed += 1;
        state.begin_memtable(self.memtable_size_bytes);
        self.changed.notify_all();
    }

    #[cfg(test)]
    pub(super) fn seal_now(&self) {
        self.seal(&mut self.state.lock());
    }

    /// Waits until everything that was written before the call is in the checkpoint. The flush does not pause.
    pub(super) fn flush(&self) -> Result<(), EngineError> {
        let mut state = self.seal_if_written();
        state.hurried = state.sealed;
        self.await_flush(state)
    }

    /// As [`Self::flush`], at the pace of the budget.
    pub(super) fn flush_paced(&self) -> Result<(), EngineError> {
        self.await_flush(self.seal_if_written())
    }

    fn seal_if_written(&self) -> MutexGuard<'_, State> {
        let mut state = self.state.lock();
        if state.size_bytes > 0 && state.phase == Phase::Running {
            self.seal(&mut state);
        }
        state
    }

    fn await_flush(&self, mut state: MutexGuard<'_, State>) -> Result<(), EngineError> {
        let sealed = state.sealed;
        self.changed.notify_all();
        self.changed.wait_while(&mut state, |state| {
            state.flushed < sealed && state.phase == Phase::Running
        });
        state.check()
    }

    /// Gives readers new tables.
    pub(super) fn publish(&self, tables: Each<Arc<Tables>>, cause: Cause<'_>) {
        let mut state = self.state.lock();
        let mut view = View::clone(&self.view());
        let flushed = match cause {
            Cause::Compaction => 0,
            Cause::Flush(memtables) => memtables,
            Cause::Rows(range) => {
                view.generation = view.active.invalidate_empty_ranges(range);
                0
            }
        };
        let kept = view.sealed.len() - flushed;
        state.old_memtables.extend(view.sealed.drain(kept..));
        let before = std::mem::replace(&mut view.tables, tables);
        let replaced =
            before.into_iter().zip(view.tables.iter()).filter(|(old, new)| !Arc::ptr_eq(old, new));
        view.old_tables.lock().extend(replaced.map(|(old, _)| old));
        *self.view.write() = Arc::new(view);
        state.flushed += flushed as u64;
        self.changed.notify_all();
    }

    /// Takes the flushed memtables that no reader has any more.
    pub(super) fn take_old_memtables(&self) -> Vec<Memtable> {
        let mut state = self.state.lock();
        let unused = state.old_memtables.extract_if(.., |old| Arc::strong_count(old) == 1);
        unused.filter_map(Arc::into_inner).collect()
    }

    /// Takes the replaced lists of tables that no reader has any more.
    pub(super) fn take_old_tables(&self) -> Vec<Arc<Tables>> {
        self.view().old_tables.lock().extract_if(.., |old| Arc::strong_count(old) == 1).collect()
    }

    /// Waits for `timeout`, or for a change. Returns at once if `is_due`. Returns whether the engine still runs.
    pub(super) fn rest(&self, timeout: Duration, is_due: impl FnOnce(&View) -> bool) -> bool {
        let mut state = self.state.lock();
        if state.phase == Phase::Running && !is_due(&self.view()) {
            self.changed.wait_for(&mut state, timeout);
        }
        state.phase == Phase::Running
    }

    /// Pauses `work` after a step, unless it is or becomes urgent.
    pub(super) fn pause_work(&self, work: Work, pause: Duration) -> Urgency {
        let mut state = self.state.lock();
        if !pause.is_zero() && self.urgency(&state, work) == Urgency::Low {
            self.changed.wait_for(&mut state, pause);
        }
        self.urgency(&state, work)
    }

    fn urgency(&self, state: &MutexGuard<'_, State>, work: Work) -> Urgency {
        let is_urgent = match work {
            _ if state.phase != Phase::Running => return Urgency::Abort,
            _ if state.space == Space::Short => true,
            Work::Flush => {
                state.flushed < state.hurried
                    || state.sealed - state.flushed > 1
                    || state.size_bytes > state.size_bytes_max / 2
            }
            Work::Ingestion => false,
            Work::Compaction => {
                self.level_0_runs() >= URGENT_RUNS
                    || state.space == Space::Tight && self.is_reclaiming()
            }
        };
        if is_urgent { Urgency::High } else { Urgency::Low }
    }

    pub(super) fn set_cold(&self, is_cold: IsCold) {
        let _state = self.state.lock();
        let view = View { is_cold: Some(is_cold), ..View::clone(&self.view()) };
        *self.view.write() = Arc::new(view);
    }

    pub(super) fn note_ingestion(&self) {
        self.state.lock().last_ingestion = Some(Instant::now());
    }

    /// Whether more ingested tables are likely to follow.
    pub(super) fn is_ingesting(&self) -> bool {
        self.state.lock().last_ingestion.is_some_and(|last| last.elapsed() < INGESTING_FOR)
    }

    pub(super) fn set_space(&self, space: Space) {
        self.state.lock().space = space;
    }

    pub(super) fn space(&self) -> Space {
        self.state.lock().space
    }

    pub(super) fn is_reclaiming(&self) -> bool {
        self.reclaiming.iter().any(|tree| tree.load(Relaxed))
    }

    /// # Errors
    /// [`EngineError::Poisoned`] once the engine has failed or stops.
    pub(super) fn check(&self) -> Result<(), EngineError> {
        self.state.lock().check()
    }

    /// Refuses all further writes.
    pub(super) fn fail(&self, problem: &dyn Display) {
        let mut state = self.state.lock();
        if state.phase == Phase::Running {
            state.phase = Phase::Failed;
            drop(state);
            self.changed.notify_all();
            tracing::error!(%problem, "the engine cannot write its files, and refuses writes until restarted");
        }
    }

    pub(super) fn stop(&self) {
        self.state.lock().phase = Phase::Stopping;
        self.changed.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Keyspace;

    #[test]
    fn a_flush_hurries_only_for_a_caller_who_needs_that_or_a_full_disk() {
        let urgency_during = |flush: fn(&Core) -> Result<(), EngineError>, space| {
            let core = Core::new(&EngineOptions::default());
            core.set_space(space);
            let mut batch = WriteBatch::new();
            batch.put(Keyspace::Items, "key", "value");
            core.write(batch).unwrap();
            std::thread::scope(|scope| {
                scope.spawn(|| flush(&core).unwrap());
                crate::fixtures::wait_until("the seal", || !core.view().sealed.is_empty());
                let urgency = core.pause_work(Work::Flush, Duration::ZERO);
                core.publish(Each::default(), Cause::Flush(1));
                urgency
            })
        };
        assert!(urgency_during(Core::flush, Space::Ample) == Urgency::High);
        assert!(urgency_during(Core::flush_paced, Space::Ample) == Urgency::Low);
        assert!(urgency_during(Core::flush_paced, Space::Short) == Urgency::High);
    }
}
