//! How far the engine has persisted each group. The log may be purged up to there.
//!
//! A replica that ends and a later one of the same group are apart: a persist that goes on meanwhile says nothing about the later
//! one.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use stator_engine::{Budget, Engine, EngineError, EngineSnapshot};

use super::rows::AppliedState;
use crate::ids::GroupId;
use crate::metrics::ReplicationMetrics;

/// The persisted state of all groups of a node.
pub(crate) struct Checkpoint {
    engine: Arc<dyn Engine>,
    groups: Mutex<BTreeMap<GroupId, Persisted>>,
    metrics: ReplicationMetrics,
}

/// The state of one replica that a crash cannot undo, once there is one.
type Persisted = Arc<Mutex<Option<AppliedState>>>;

/// What a persist covers.
#[derive(Default)]
pub(crate) struct Covered(Vec<(Persisted, AppliedState)>);

impl Checkpoint {
    pub(crate) fn new(engine: Arc<dyn Engine>, metrics: ReplicationMetrics) -> Self {
        Self { engine, groups: Mutex::default(), metrics }
    }

    /// Begins to follow a group that has come to this node.
    pub(crate) fn add(&self, group: GroupId) {
        self.groups.lock().insert(group, Persisted::default());
    }

    /// Forgets a group that has left this node.
    pub(crate) fn remove(&self, group: GroupId) {
        self.groups.lock().remove(&group);
    }

    /// The groups that live on this node, and a view of their engine.
    pub(crate) fn groups_and_view(&self) -> (Vec<GroupId>, Box<dyn EngineSnapshot>) {
        (self.groups.lock().keys().copied().collect(), self.engine.snapshot())
    }

    /// Persists the engine and notes what that covers. Blocks on disk.
    ///
    /// # Errors
    /// [`EngineError`], after which the engine refuses writes.
    pub(crate) fn persist(&self) -> Result<(), EngineError> {
        self.begin()?.note();
        Ok(())
    }

    /// Persists the engine and returns the state that this covers, for [`Covered::note`]. Blocks on disk.
    pub(crate) fn begin(&self) -> Result<Covered, EngineError> {
        // These states were written before the persist, so the persist covers them.
        let covered = self.states_in(|| Some(self.engine.snapshot()))?.unwrap_or_default();
        self.engine.persist()?;
        self.metrics.engine_persists.inc();
        let journal = self.engine.journal_size_bytes();
        self.metrics.engine_journal_bytes.set(i64::try_from(journal).unwrap_or(i64::MAX));
        Ok(covered)
    }

    /// Returns how far the engine is durable now, for [`Covered::note`]. Blocks on disk.
    ///
    /// An engine with a journal syncs it. One without flushes by itself, and is made to only if the log `is_awaiting` that.
    pub(crate) fn advance(&self, is_awaiting: bool) -> Result<Covered, EngineError> {
        match self.states_in(|| self.engine.flushed())? {
            Some(flushed) if !is_awaiting || flushed.is_news() => {
                self.metrics.engine_journal_bytes.set(0);
                Ok(flushed)
            }
            _ => self.begin(),
        }
    }

    /// Whether the Raft log is the engine's only journal.
    pub(crate) fn log_is_journal(&self) -> bool {
        self.engine.flushed().is_some()
    }

    pub(crate) fn budget(&self) -> Budget {
        self.engine.budget().clone()
    }

    /// Reads the state of each group. The view is taken second, so that it is not older than any of the replicas.
    fn states_in(
        &self,
        view: impl FnOnce() -> Option<Box<dyn EngineSnapshot>>,
    ) -> Result<Option<Covered>, EngineError> {
        let groups = self.groups.lock().clone();
        let Some(view) = view() else { return Ok(None) };
        let mut covered = Vec::with_capacity(groups.len());
        for (group, persisted) in groups {
            covered.extend(AppliedState::read(&*view, group)?.map(|state| (persisted, state)));
        }
        Ok(Some(Covered(covered)))
    }

    /// Notes a state of `group` that a crash cannot undo, such as a received snapshot that is marked.
    pub(crate) fn note(&self, group: GroupId, state: AppliedState) {
        if let Some(persisted) = self.groups.lock().get(&group) {
            raise(persisted, state);
        }
    }

    /// Takes work off the next [`Checkpoint::persist`]. Blocks on disk.
    pub(crate) fn write_back(&self) {
        self.engine.write_back();
    }

    /// The state of `group` that a crash cannot undo.
    pub(crate) fn state(&self, group: GroupId) -> Option<AppliedState> {
        let persisted = self.groups.lock().get(&group).cloned()?;
        let state = persisted.lock();
        state.clone()
    }

    /// The greatest log index of `group` whose effect a crash cannot undo.
    pub(crate) fn persisted(&self, group: GroupId) -> Option<u64> {
        let persisted = self.groups.lock().get(&group).cloned()?;
        let applied = persisted.lock().as_ref()?.applied;
        applied.map(|applied| applied.log_index)
    }
}

impl Covered {
    fn is_news(&self) -> bool {
        self.0.iter().any(|(persisted, state)| {
            persisted.lock().as_ref().and_then(|it| it.applied) < state.applied
        })
    }

    /// Notes what the persist has covered, once it has ended.
    pub(crate) fn note(self) {
        for (persisted, state) in self.0 {
            raise(&persisted, state);
        }
    }
}

/// A later call may bring an older state: of two persists, the one that began first can end last.
fn raise(persisted: &Persisted, state: AppliedState) {
    let mut held = persisted.lock();
    if held.as_ref().is_none_or(|held| held.applied <= state.applied) {
        *held = Some(state);
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Bound;
    use std::sync::Barrier;
    use std::sync::atomic::{AtomicBool, Ordering};

    use bytes::Bytes;
    use stator_engine::{Direction, Keyspace, MemoryEngine, ScanIterator, WriteBatch};

    use super::*;
    use crate::entry::LogPosition;

    const GROUP: GroupId = GroupId(3);

    /// An engine whose first persist waits at both barriers, once it has begun and before it ends.
    struct SlowOnce {
        inner: MemoryEngine,
        is_slow: AtomicBool,
        begun: Barrier,
        end: Barrier,
    }

    impl Engine for SlowOnce {
        fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
            self.inner.get(keyspace, key)
        }

        fn snapshot(&self) -> Box<dyn EngineSnapshot> {
            self.inner.snapshot()
        }

        fn scan(
            &self,
            keyspace: Keyspace,
            lower: Bound<&[u8]>,
            upper: Bound<&[u8]>,
            direction: Direction,
        ) -> ScanIterator<'_> {
            self.inner.scan(keyspace, lower, upper, direction)
        }

        fn write(&self, batch: WriteBatch) -> Result<(), EngineError> {
            self.inner.write(batch)
        }

        fn persist(&self) -> Result<(), EngineError> {
            if self.is_slow.swap(false, Ordering::SeqCst) {
                self.begun.wait();
                self.end.wait();
            }
            self.inner.persist()
        }
    }

    fn apply(engine: &SlowOnce, log_index: u64) {
        let state = AppliedState {
            applied: Some(LogPosition { term: 1, log_index }),
            ..AppliedState::default()
        };
        let mut batch = WriteBatch::new();
        batch.put(Keyspace::System, AppliedState::key(GROUP), state.encode());
        engine.write(batch).unwrap();
    }

    #[test]
    fn a_slow_persist_does_not_undo_what_a_later_one_has_told() {
        let engine = Arc::new(SlowOnce {
            inner: MemoryEngine::new(),
            is_slow: AtomicBool::new(true),
            begun: Barrier::new(2),
            end: Barrier::new(2),
        });
        let checkpoint = Checkpoint::new(engine.clone(), ReplicationMetrics::default());
        checkpoint.add(GROUP);
        apply(&engine, 5);
        std::thread::scope(|scope| {
            let slow = scope.spawn(|| checkpoint.persist());
            engine.begun.wait();
            apply(&engine, 9);
            checkpoint.persist().unwrap();
            assert_eq!(checkpoint.persisted(GROUP), Some(9));
            engine.end.wait();
            slow.join().unwrap().unwrap();
        });
        assert_eq!(checkpoint.persisted(GROUP), Some(9));
    }

    #[test]
    fn a_persist_of_an_ended_replica_says_nothing_about_the_next_one() {
        let engine = Arc::new(SlowOnce {
            inner: MemoryEngine::new(),
            is_slow: AtomicBool::new(false),
            begun: Barrier::new(1),
            end: Barrier::new(1),
        });
        let checkpoint = Checkpoint::new(engine.clone(), ReplicationMetrics::default());
        checkpoint.add(GROUP);
        apply(&engine, 5);
        let covered = checkpoint.begin().unwrap();
        checkpoint.remove(GROUP);
        assert_eq!(checkpoint.persisted(GROUP), None);
        checkpoint.add(GROUP);
        covered.note();
        assert_eq!(checkpoint.persisted(GROUP), None);
        checkpoint.persist().unwrap();
        assert_eq!(checkpoint.persisted(GROUP), Some(5));
    }
}
