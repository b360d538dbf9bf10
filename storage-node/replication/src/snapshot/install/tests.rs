//! An install that a crash interrupts, at every point of it.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::atomic::{AtomicI64, Ordering};

use bytes::Bytes;
use stator_engine::{
    Direction, DiskEngine, EngineError, EngineOptions, EngineSnapshot, Journal, MemoryEngine,
    ScanIterator,
};

use super::*;
use crate::OwnedRange;
use crate::entry::LogPosition;
use crate::snapshot::{BlockCursor, Receiving, SnapshotView};
use crate::state::rows::AppliedState;
use crate::testing::{Loss, LossyDirectory};

const GROUP: GroupId = GroupId(3);

/// The group owns the items that begin with `a`; others' begin with `z`.
struct OwnsA;

impl GroupData for OwnsA {
    fn ranges(&self, _: &dyn EngineSnapshot, _: GroupId) -> Result<Vec<OwnedRange>, EngineError> {
        let lower = Bound::Included(b"a".to_vec());
        Ok(vec![(Keyspace::Items, lower, Bound::Excluded(b"b".to_vec()))])
    }
}

/// An engine whose writes and persists fail once its budget is spent.
pub(crate) struct Failing {
    pub(crate) inner: Arc<MemoryEngine>,
    pub(crate) budget: AtomicI64,
}

impl Failing {
    fn spend(&self) -> Result<(), EngineError> {
        let left = self.budget.fetch_sub(1, Ordering::SeqCst);
        if left > 0 { Ok(()) } else { Err(EngineError::Io("the power is off".into())) }
    }
}

impl Engine for Failing {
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
        self.spend()?;
        self.inner.write(batch)
    }

    fn persist(&self) -> Result<(), EngineError> {
        self.spend()?;
        self.inner.persist()
    }
}

fn fill(engine: &dyn Engine, rows: std::ops::Range<u32>, value: u8, log_index: u64) {
    let mut batch = WriteBatch::new();
    for row in rows {
        batch.put(Keyspace::Items, format!("a{row:05}"), vec![value; 20_000]);
    }
    let position = LogPosition { term: 2, log_index };
    let state = AppliedState { applied: Some(position), ..AppliedState::default() };
    batch.put(Keyspace::System, AppliedState::key(GROUP), state.encode());
    engine.write(batch).unwrap();
    engine.persist().unwrap();
}

type Contents = BTreeMap<(Keyspace, Bytes), Bytes>;

fn contents(engine: &dyn Engine) -> Contents {
    let mut all = Contents::new();
    for keyspace in Keyspace::ALL {
        let rows = engine.scan(keyspace, Bound::Unbounded, Bound::Unbounded, Direction::Forward);
        all.extend(rows.map(|row| row.unwrap()).map(|(key, value)| ((keyspace, key), value)));
    }
    all
}

fn installer(engine: Arc<dyn Engine>, disk: &LossyDirectory) -> Installer {
    Installer { group: GROUP, engine, data: Arc::new(OwnsA), directory: Arc::new(disk.clone()) }
}

fn blocks(view: &SnapshotView) -> Vec<Bytes> {
    let mut cursor = BlockCursor::default();
    std::iter::from_fn(|| view.block(&mut cursor).unwrap()).collect()
}

fn receive(source: &MemoryEngine, disk: &LossyDirectory) -> String {
    let view = SnapshotView::take(source.snapshot(), &OwnsA, GROUP).unwrap().unwrap();
    let mut receiving = Receiving::start(disk, GROUP, 1).unwrap();
    let blocks = blocks(&view);
    assert!(blocks.len() >= 5, "several blocks of pairs, or the crash points are few");
    for block in &blocks {
        receiving.block(GROUP, block).unwrap();
    }
    // A block is taken once.
    assert!(receiving.block(GROUP, &blocks[1]).is_err());
    assert_eq!(receiving.finish(disk).unwrap(), view.state);
    receiving.name
}

fn run<F: Future>(future: F) -> F::Output {
    tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(future)
}

#[test]
fn an_interrupted_install_ends_in_the_old_state_or_the_new() {
    let source = MemoryEngine::new();
    fill(&source, 40..140, 2, 9);
    let (mut kept_old, mut taken_up, mut finished) = (0, 0, 0);
    for budget in 0..18 {
        for surviving in 0..12 {
            let engine = Arc::new(MemoryEngine::crashable());
            fill(&*engine, 0..60, 1, 5);
            let mut foreign = WriteBatch::new();
            foreign.put(Keyspace::Items, "z", "another group's");
            engine.write(foreign).unwrap();
            engine.persist().unwrap();
            let old = contents(&*engine);
            let mut new = contents(&source);
            new.insert((Keyspace::Items, "z".into()), "another group's".into());

            let disk = LossyDirectory::new();
            let file = receive(&source, &disk);
            let failing = Failing { inner: engine.clone(), budget: AtomicI64::new(budget) };
            let installer_of = installer(Arc::new(failing), &disk);
            let installed =
                installer_of.mark(&file).and_then(|(_, mark)| run(installer_of.install(&mark)));
            engine.crash(surviving.min(engine.unpersisted_batches()));
            disk.crash(Loss::All, &mut || 0);
            let marked = Installing::read(&*engine.snapshot(), GROUP).unwrap().is_some();
            run(installer(engine.clone(), &disk).resume()).unwrap();

            let found = contents(&*engine);
            if installed.is_ok() || marked {
                assert!(found == new, "budget {budget}, {surviving} survive: not the new state");
                if marked { taken_up += 1 } else { finished += 1 }
            } else if found == old {
                kept_old += 1;
            } else {
                assert!(found == new, "budget {budget}, {surviving} survive: a mixture");
            }
            assert!(disk.list().unwrap().is_empty(), "a received file is left over");
        }
    }
    assert!(kept_old > 0 && taken_up > 0 && finished > 0, "{kept_old} {taken_up} {finished}");
}

#[test]
fn a_damaged_or_foreign_snapshot_is_not_received() {
    let source = MemoryEngine::new();
    fill(&source, 0..10, 2, 9);
    let view = SnapshotView::take(source.snapshot(), &OwnsA, GROUP).unwrap().unwrap();
    let blocks = blocks(&view);
    let disk = LossyDirectory::new();

    let mut foreign = Receiving::start(&disk, GroupId(4), 1).unwrap();
    assert!(foreign.block(GroupId(4), &blocks[0]).is_err());

    let mut cut = Receiving::start(&disk, GROUP, 1).unwrap();
    cut.block(GROUP, &blocks[0]).unwrap();
    assert!(cut.finish(&disk).is_err());

    let mut damaged = blocks[1].to_vec();
    let last = damaged.len() - 1;
    damaged[last] ^= 1;
    assert!(cut.block(GROUP, &damaged.into()).is_err());
}

#[test]
fn an_install_on_disk_ingests_the_items_and_survives_a_crash_after_them() {
    let source = MemoryEngine::new();
    fill(&source, 40..1_000, 2, 9);
    let (directory, disk) = (tempfile::tempdir().unwrap(), LossyDirectory::new());
    let open = || {
        let engine = DiskEngine::open(directory.path(), &EngineOptions::default(), Journal::Log);
        installer(Arc::new(engine.unwrap()), &disk)
    };
    let first = open();
    fill(&*first.engine, 0..60, 1, 5);
    let (_, mark) = first.mark(&receive(&source, &disk)).unwrap();
    run(first.delete(&mark.ranges)).unwrap();
    run(first.write(&mark)).unwrap();
    let items = |engine: &dyn Engine| {
        Vec::from_iter(
            contents(engine).into_iter().filter(|((keyspace, _), _)| *keyspace == Keyspace::Items),
        )
    };
    assert!(items(&*first.engine) == items(&source));
    drop(first);

    let second = open();
    let has = |key: &[u8]| second.engine.get(Keyspace::Items, key).unwrap().is_some();
    assert!(
        has(b"a00000") && has(b"a00999"),
        "the crash undoes the deletions, but not the ingestion"
    );
    run(second.resume()).unwrap();
    drop(second);
    assert!(contents(&*open().engine) == contents(&source));
}
