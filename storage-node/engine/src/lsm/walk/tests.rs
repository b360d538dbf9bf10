use std::ops::Bound::Unbounded;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::*;
use crate::fixtures::key;
use crate::lsm::tests::{open, reclaim, without_threads};
use crate::lsm::{LsmEngine, flush};
use crate::{Engine as _, EngineSnapshot, WriteBatch};

const BOTH: [Direction; 2] = [Direction::Forward, Direction::Backward];

fn write(engine: &LsmEngine, numbers: impl IntoIterator<Item = u64>, value: Option<&'static str>) {
    let mut batch = WriteBatch::new();
    for key in numbers.into_iter().map(|number| key(1, number)) {
        match value {
            Some(value) => batch.put(Keyspace::Items, key, value),
            None => batch.delete(Keyspace::Items, key),
        }
    }
    engine.write(batch).unwrap();
}

/// Returns the steps without a row that it takes to find the first row, and that row's key.
fn poll(engine: &LsmEngine, direction: Direction) -> (usize, Option<Vec<u8>>) {
    let (snapshot, mut skipped) = (engine.snapshot(), 0);
    for step in snapshot.walk_items(Unbounded, Unbounded, direction) {
        match step.unwrap() {
            Step::Row(key, _) => return (skipped, Some(key.to_vec())),
            Step::Skipped => skipped += 1,
        }
    }
    (skipped, None)
}

#[test]
fn the_deleted_jobs_of_a_queue_cost_one_poll_and_not_every_poll() {
    const JOBS: u64 = 15_000;
    for direction in BOTH {
        let directory = tempfile::tempdir().unwrap();
        let engine = open(directory.path());
        let job = |nth: u64| if direction == Direction::Forward { nth } else { 2 * JOBS - nth };
        write(&engine, (0..JOBS).map(job), Some("job"));
        engine.persist().unwrap();
        write(&engine, (0..5_000).map(job), None);
        engine.persist().unwrap();
        write(&engine, (5_000..10_000).map(job), None);
        assert_eq!(poll(&engine, direction), (10_000 / 128, Some(key(1, job(10_000)))));
        // The queue drains and gets new jobs, through flushes.
        for nth in 10_000..JOBS + 1_000 {
            write(&engine, (nth >= JOBS).then(|| job(nth)), Some("job"));
            assert_eq!(poll(&engine, direction), (0, Some(key(1, job(nth)))));
            write(&engine, [job(nth)], None);
            if nth % 2_500 == 0 {
                engine.persist().unwrap();
            }
        }
        assert_eq!(poll(&engine, direction), (0, None));
    }
}

#[test]
fn a_step_passes_few_tombstones_if_they_hide_large_rows() {
    let directory = tempfile::tempdir().unwrap();
    let engine = open(directory.path());
    write(&engine, 0..8, Some("x".repeat(300_000).leak()));
    engine.persist().unwrap();
    write(&engine, 0..8, None);
    assert_eq!(poll(&engine, Direction::Forward), (8, None));
    assert!(poll(&engine, Direction::Forward).0 <= 1);
}

#[test]
fn a_snapshot_keeps_a_dropped_row_although_a_later_walk_has_found_none() {
    let directory = tempfile::tempdir().unwrap();
    let engine = open(directory.path());
    write(&engine, [500], Some("dropped"));
    engine.persist().unwrap();
    write(&engine, (0..1_000).filter(|number| *number != 500), None);
    let snapshot = engine.snapshot();
    engine.trees.drop_range(&engine.core, Keyspace::Items, (Unbounded, Unbounded)).unwrap();
    assert_eq!(poll(&engine, Direction::Forward).1, None);
    let mut steps = snapshot.walk_items(Unbounded, Unbounded, Direction::Forward);
    assert!(steps.any(|step| matches!(step, Ok(Step::Row(..)))));
}

/// Compares a walk with a scan, which knows no empty ranges. `meanwhile` runs between the steps.
fn compare(snapshot: &dyn EngineSnapshot, random: &mut StdRng, mut meanwhile: impl FnMut()) {
    let [lower, upper] = [0..1_000, 500..2_500].map(|numbers| match random.random_range(0..3) {
        0 => Unbounded,
        1 => Included(key(1, random.random_range(numbers))),
        _ => Excluded(key(1, random.random_range(numbers))),
    });
    let (lower, upper) = (lower.as_ref().map(Vec::as_slice), upper.as_ref().map(Vec::as_slice));
    let direction = BOTH[random.random_range(0..2)];
    let walked =
        snapshot.walk_items(lower, upper, direction).filter_map(|step| match step.unwrap() {
            Step::Row(key, value) => Some((key, value)),
            Step::Skipped => {
                meanwhile();
                None
            }
        });
    let scanned = snapshot.scan(Keyspace::Items, lower, upper, direction).map(Result::unwrap);
    assert!(walked.eq(scanned), "{direction:?} {lower:?} {upper:?}");
}

#[test]
fn a_walk_finds_what_a_scan_finds_whatever_happens_around_it() {
    let large = Bytes::from(vec![1; 600_000]);
    for seed in stator_kit::testing::seeds(0..2, 2) {
        let directory = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
        drop(open(directory.path()));
        let engine = without_threads(directory.path());
        let (mut random, mut snapshots) = (StdRng::seed_from_u64(seed), Vec::new());
        let flush = || {
            engine.core.seal_now();
            flush::flush(&engine.core, &engine.trees).unwrap();
        };
        for _ in 0..250 {
            let first = random.random_range(0..2_000);
            let span = first..first + random.random_range(1..600);
            let ends = [key(1, span.start), key(1, span.end)];
            match random.random_range(0..20) {
                0..2 => write(&engine, span, Some("many")),
                2..8 => write(&engine, span, None),
                8..12 => write(&engine, [first], Some("one")),
                12 | 13 => flush(),
                14 if engine.core.view().tables.of(Keyspace::Items).level_0_runs() > 6 => {
                    reclaim(&engine);
                }
                15 | 16 => {
                    flush();
                    snapshots.push(engine.snapshot());
                    let rows = ends.map(|key| (key.into(), large.clone()));
                    engine.try_ingest(Keyspace::Items, &rows).unwrap();
                }
                17 => {
                    snapshots.push(engine.snapshot());
                    let range = (Included(&ends[0][..]), Unbounded);
                    engine.trees.drop_range(&engine.core, Keyspace::Items, range).unwrap();
                }
                _ => snapshots.push(engine.snapshot()),
            }
            if snapshots.len() > 3 {
                snapshots.remove(0);
            }
            let mut late = (random.random_ratio(1, 4)).then(|| random.random_range(0..2_500));
            let mut meanwhile = || write(&engine, late.take(), Some("late"));
            for snapshot in snapshots.iter().chain([&engine.snapshot()]) {
                compare(&**snapshot, &mut random, &mut meanwhile);
            }
        }
    }
}
