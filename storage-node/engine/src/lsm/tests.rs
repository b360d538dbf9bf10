use std::collections::BTreeMap;
use std::fs;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::path::PathBuf;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use tokio::time::Instant;

use super::compactor::Compactor;
use super::*;
use crate::each::Each;
use crate::fixtures::{all_files, copy_of, count, fill, key, round_in, wait_until, write_round};

fn open_with(directory: &Path, options: &EngineOptions) -> LsmEngine {
    if !exists(directory).unwrap() {
        create(directory, empty).unwrap();
    }
    LsmEngine::open(directory, options).unwrap()
}

pub(super) fn open(directory: &Path) -> LsmEngine {
    open_with(directory, &EngineOptions::default())
}

/// Returns an engine without threads, whose background work the test does step by step. It has flushed rounds 1 and 2.
fn by_hand(directory: &Path) -> LsmEngine {
    for round in [1, 2] {
        let engine = open(directory);
        write_round(&engine, round);
        engine.persist().unwrap();
    }
    without_threads(directory)
}

pub(super) fn without_threads(directory: &Path) -> LsmEngine {
    let options = EngineOptions::default();
    let core = Arc::new(Core::new(&options));
    let trees = Arc::new(Trees::open(directory, &options, Disk::of(directory), &core).unwrap());
    LsmEngine { core, trees, threads: Vec::new() }
}

/// Returns the round that a start finds if the process dies now. The recovered engine must then work as any other.
fn round_after_a_crash(directory: &Path) -> u8 {
    let copy = copy_of(directory);
    let engine = open(copy.path());
    let found = round_in(&engine);
    write_round(&engine, 9);
    engine.persist().unwrap();
    drop(engine);
    assert_eq!(round_in(&open(copy.path())), 9);
    found
}

/// Compacts all tables of items into the last level.
pub(super) fn reclaim(engine: &LsmEngine) {
    let mut compactor = Compactor::new(&engine.core, &engine.trees, Keyspace::Items);
    compactor.begin_reclaim();
    while compactor.step(Instant::now()) {}
}

fn tables_size_bytes(directory: &Path) -> usize {
    let tables =
        all_files(directory).into_iter().filter(|(path, _)| path.starts_with("trees/items/tables"));
    tables.map(|(_, bytes)| bytes.len()).sum()
}

#[test]
fn a_crash_at_any_point_of_a_flush_leads_to_one_checkpoint_of_all_trees() {
    let directory = tempfile::tempdir().unwrap();
    let (engine, root) = (by_hand(directory.path()), checkpoint::root(directory.path()));
    let crash = || round_after_a_crash(directory.path());
    write_round(&engine, 3);
    assert_eq!(crash(), 2, "in the memtable");
    engine.core.seal_now();
    let write_tables =
        || flush::write_tables(&engine.core, &engine.trees, &engine.core.view()).unwrap();
    let edits = write_tables();
    assert_eq!(crash(), 2, "in tables of no tree");
    let mut versions = Each::default();
    for (keyspace, edit) in edits {
        let edited = engine.core.view().tables.of(keyspace).edited(edit);
        trees::write_version(&engine.trees.folder(keyspace), &edited).unwrap();
        *versions.of_mut(keyspace) = edited.version;
        assert_eq!(crash(), 2, "in the trees up to {keyspace:?}");
        assert_eq!(round_in(&*engine.flushed().unwrap()), 2);
    }
    fs::write(root.join("cut.new"), r#"{"formatVers"#).unwrap();
    assert_eq!(crash(), 2, "with half of the new checkpoint");
    checkpoint::record(&root, &versions).unwrap();
    assert_eq!(crash(), 3, "with the new checkpoint and the old versions");
    engine.trees.commit(&engine.core, write_tables(), state::Cause::Flush(1)).unwrap();
    assert_eq!(crash(), 3, "at the end");
    assert_eq!((round_in(&engine), round_in(&*engine.flushed().unwrap())), (3, 3));
}

#[test]
fn a_compaction_removes_no_file_of_the_checkpoint_before_the_next_checkpoint() {
    let directory = tempfile::tempdir().unwrap();
    let engine = by_hand(directory.path());
    let files = || all_files(&checkpoint::root(directory.path()).join("items/tables")).len();
    let snapshot = engine.snapshot();
    std::thread::scope(|scope| {
        let _committing = engine.trees.committing.lock();
        scope.spawn(|| reclaim(&engine));
        wait_until("the output", || files() == 3);
        compact::free_tables(&engine.core);
        assert_eq!(round_after_a_crash(directory.path()), 2);
    });
    compact::free_tables(&engine.core);
    assert_eq!((round_after_a_crash(directory.path()), round_in(&*snapshot), files()), (2, 2, 3));
    drop(snapshot);
    compact::free_tables(&engine.core);
    assert_eq!((round_after_a_crash(directory.path()), files()), (2, 1));
}

#[test]
fn an_engine_that_ends_between_a_compaction_and_its_checkpoint_keeps_the_input() {
    let directory = tempfile::tempdir().unwrap();
    let engine = by_hand(directory.path());
    let obstacle = checkpoint::root(directory.path()).join("cut.new");
    fs::create_dir(&obstacle).unwrap();
    reclaim(&engine);
    assert!(engine.core.check().is_err());
    drop(engine);
    fs::remove_dir(obstacle).unwrap();
    assert_eq!(round_after_a_crash(directory.path()), 2);
}

#[test]
fn a_start_refuses_a_missing_or_truncated_file_of_the_checkpoint_and_changes_nothing() {
    let directory = tempfile::tempdir().unwrap();
    drop(by_hand(directory.path()));
    let harms: [fn(&Path); 2] = [
        |path| fs::remove_file(path).unwrap(),
        |path| fs::write(path, &fs::read(path).unwrap()[..9]).unwrap(),
    ];
    let files: Vec<PathBuf> = all_files(directory.path()).into_keys().collect();
    assert_eq!(
        files.len(),
        1 + 4 * 3,
        "the checkpoint, and for each tree a version and two tables"
    );
    for (file, harm) in files.iter().flat_map(|file| harms.map(|harm| (file, harm))) {
        let copy = copy_of(directory.path());
        harm(&copy.path().join(file));
        let before = all_files(copy.path());
        match LsmEngine::open(copy.path(), &EngineOptions::default()) {
            Ok(_) => panic!("{file:?} is not checked"),
            Err(EngineError::Incomplete { path, .. }) => {
                let is_checkpoint =
                    path.ends_with("cut-*") && file.to_str().unwrap().contains("cut-");
                assert!(is_checkpoint || path.ends_with(file), "{path:?}, {file:?}");
                assert!(all_files(copy.path()) == before, "{file:?}");
            }
            Err(other) => panic!("{file:?}: {other}"),
        }
    }
}

#[test]
fn an_old_copy_over_the_engine_loses_nothing_and_an_old_checkpoint_alone_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    drop(by_hand(directory.path()));
    let (old, engine) = (all_files(directory.path()), open(directory.path()));
    write_round(&engine, 3);
    engine.persist().unwrap();
    drop(engine);
    let is_checkpoint = |path: &&PathBuf| path.to_str().unwrap().contains("cut-");
    let (new, only_the_checkpoint) = (all_files(directory.path()), copy_of(directory.path()));
    for (path, bytes) in &old {
        fs::write(directory.path().join(path), bytes).unwrap();
    }
    assert_eq!(round_after_a_crash(directory.path()), 3);

    let (old_checkpoint, new_checkpoint) =
        (old.keys().find(is_checkpoint).unwrap(), new.keys().find(is_checkpoint).unwrap());
    fs::remove_file(only_the_checkpoint.path().join(new_checkpoint)).unwrap();
    fs::write(only_the_checkpoint.path().join(old_checkpoint), &old[old_checkpoint]).unwrap();
    let refused =
        LsmEngine::open(only_the_checkpoint.path(), &EngineOptions::default()).err().unwrap();
    assert!(refused.to_string().ends_with("engine/trees/cut-* is outdated"), "{refused}");
}

#[test]
fn reads_and_writes_go_on_while_every_tree_is_locked_as_for_a_sync() {
    let directory = tempfile::tempdir().unwrap();
    let engine = by_hand(directory.path());
    let _locks = Keyspace::ALL.map(|keyspace| engine.trees.compacting.of(keyspace).lock());
    let _committing = engine.trees.committing.lock();
    assert_eq!(round_in(&engine), 2);
    write_round(&engine, 3);
    assert_eq!((round_in(&engine), engine.files().len()), (3, 8));
}

#[test]
fn readers_see_whole_batches_through_flushes_and_compactions() {
    let directory = tempfile::tempdir().unwrap();
    let options = EngineOptions {
        memtable_size_bytes_max: 64 << 10,
        compaction_threads: 3,
        ..EngineOptions::default()
    };
    let engine = open_with(directory.path(), &options);
    write_round(&engine, 1);
    let first = engine.snapshot();
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| (2..=100).for_each(|round| write_round(&engine, round)));
        let mut seen = 0;
        while !writer.is_finished() {
            let round = round_in(&*engine.snapshot());
            assert!(round >= std::mem::replace(&mut seen, round));
        }
    });
    assert!(round_in(&*engine.flushed().unwrap()) > 50);
    assert_eq!((round_in(&*first), round_in(&engine)), (1, 100));
}

/// Puts and deletes random rows under `prefix`. Returns the rows that must exist, each with the first bytes of its value.
fn write_until(engine: &LsmEngine, prefix: u8, until: Instant) -> BTreeMap<Vec<u8>, [u8; 8]> {
    let (mut random, mut rows) = (StdRng::seed_from_u64(prefix.into()), BTreeMap::new());
    let mut value = vec![0; 1_000];
    random.fill_bytes(&mut value);
    while Instant::now() < until {
        let mut batch = WriteBatch::new();
        let (kept, deleted) = (random.next_u64() % 200_000, random.next_u64() % 200_000);
        for number in kept..kept + 4 {
            let stamp = random.next_u64().to_le_bytes();
            value[..8].copy_from_slice(&stamp);
            batch.put(Keyspace::Items, key(prefix, number), value.clone());
            rows.insert(key(prefix, number), stamp);
        }
        if !(kept..kept + 4).contains(&deleted) {
            batch.delete(Keyspace::Items, key(prefix, deleted));
            rows.remove(&key(prefix, deleted));
        }
        batch.put(Keyspace::System, key(prefix, kept), vec![0; 50]);
        engine.budget().note_request();
        engine.write(batch).unwrap();
        let runs = engine.core.view().tables.of(Keyspace::Items).level_0_runs();
        assert!(runs < 40, "compactions do not keep up: {runs} runs");
    }
    rows
}

/// Background work has the budget of a node, so it pauses until it becomes urgent. `STATOR_ENGINE_WRITE_SECONDS` makes this longer.
#[test]
fn writing_at_full_speed_never_stands_still_and_loses_no_row() {
    let seconds = std::env::var("STATOR_ENGINE_WRITE_SECONDS").map_or(2, |it| it.parse().unwrap());
    let directory = tempfile::tempdir().unwrap();
    // Small, so that a short run flushes and compacts as often as a long one.
    let options = EngineOptions {
        memtable_size_bytes_max: 2 << 20,
        budget: Budget::of(2),
        ..EngineOptions::default()
    };
    let (engine, until) =
        (open_with(directory.path(), &options), Instant::now() + Duration::from_secs(seconds));
    let expected: Vec<_> = std::thread::scope(|scope| {
        let engine = &engine;
        let writers = [1, 2, 3].map(|at| scope.spawn(move || write_until(engine, at, until)));
        writers.into_iter().flat_map(|writer| writer.join().unwrap()).collect()
    });
    let check = |engine: &LsmEngine| {
        let rows = engine.scan(Keyspace::Items, Unbounded, Unbounded, Direction::Forward);
        let rows = rows.map(Result::unwrap);
        let found = rows.map(|(key, value)| (key.to_vec(), *value.first_chunk().unwrap()));
        assert!(found.eq(expected.iter().cloned()), "{} rows were expected", expected.len());
    };
    check(&engine);
    engine.persist().unwrap();
    drop(engine);
    check(&open(directory.path()));
}

#[test]
fn replicas_flush_after_different_numbers_of_writes() {
    let writes_until_sealed = |seed| {
        let core = Core::new(&EngineOptions { seed, ..EngineOptions::default() });
        let value = Bytes::from(vec![0; 1_000]);
        let write = |_: &usize| {
            let mut batch = WriteBatch::new();
            batch.put(Keyspace::Items, "key", value.clone());
            core.write(batch).is_ok() && core.view().sealed.is_empty()
        };
        (0..).take_while(write).count()
    };
    let mut counts = [1, 2, 3].map(writes_until_sealed);
    counts.sort_unstable();
    assert!(counts.windows(2).all(|pair| pair[1] - pair[0] > 100), "{counts:?}");
}

#[test]
fn memory_is_bounded_while_no_flush_ends() {
    let core =
        Core::new(&EngineOptions { memtable_size_bytes_max: 8 << 10, ..EngineOptions::default() });
    let write = |_: &usize| {
        let mut batch = WriteBatch::new();
        batch.put(Keyspace::Items, "key", vec![0; 8 << 10]);
        core.try_write(batch).unwrap().is_none()
    };
    assert_eq!((0..10).take_while(write).count(), 3);
}

#[test]
fn a_failed_flush_refuses_writes_and_keeps_the_last_checkpoint() {
    let directory = tempfile::tempdir().unwrap();
    drop(by_hand(directory.path()));
    let (engine, obstacle) =
        (open(directory.path()), checkpoint::root(directory.path()).join("cut.new"));
    fs::create_dir(&obstacle).unwrap();
    write_round(&engine, 3);
    assert!(engine.persist().is_err());
    assert!(matches!(engine.write(WriteBatch::new()), Err(EngineError::Poisoned)));
    assert_eq!((round_in(&engine), round_in(&*engine.flushed().unwrap())), (3, 2));
    drop(engine);
    fs::remove_dir(obstacle).unwrap();
    assert_eq!(round_after_a_crash(directory.path()), 2);
}

#[test]
fn deleted_rows_give_their_space_back_once_no_reader_holds_them() {
    let directory = tempfile::tempdir().unwrap();
    let engine = open(directory.path());
    fill(&engine, 1, 2_000);
    engine.persist().unwrap();
    let held = engine.hold(Keyspace::Items, Unbounded, Unbounded);
    let mut batch = WriteBatch::new();
    for row in engine.scan(Keyspace::Items, Unbounded, Unbounded, Direction::Forward).skip(10) {
        batch.delete(Keyspace::Items, row.unwrap().0);
    }
    engine.set_space(Space::Short);
    engine.write(batch).unwrap();
    wait_until("the compaction", || {
        engine.files().iter().map(|file| file.size_bytes).sum::<u64>() < 50_000
    });
    assert_eq!(held.map(Result::unwrap).count(), 2_000);
    wait_until("the removal", || {
        compact::free_tables(&engine.core);
        std::thread::sleep(Duration::from_millis(10));
        fs::read_dir(checkpoint::root(directory.path()).join("items/tables")).unwrap().count() == 1
    });
    assert_eq!(count(&engine, 1), 10);
}

#[test]
fn files_of_one_range_go_at_once_and_others_stay_over_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let engine = open(directory.path());
    for prefix in [1, 2] {
        fill(&engine, prefix, 1_000);
        engine.persist().unwrap();
    }
    engine.drop_files(Keyspace::Items, Included(&[1]), Excluded(&[2])).unwrap();
    assert_eq!((count(&engine, 1), count(&engine, 2)), (0, 1_000));
    drop(engine);
    assert!(tables_size_bytes(directory.path()) < 1_500_000);
    let engine = open(directory.path());
    assert_eq!((count(&engine, 1), count(&engine, 2)), (0, 1_000));
}

#[test]
fn deletions_that_are_flushed_during_a_reclaim_get_a_reclaim_of_their_own() {
    let directory = tempfile::tempdir().unwrap();
    let mut engine = by_hand(directory.path());
    engine.spawn("flush", flush::run).unwrap();
    let delete = |numbers: std::ops::Range<u64>| {
        let mut batch = WriteBatch::new();
        numbers.for_each(|number| batch.delete(Keyspace::Items, key(200, number)));
        engine.write(batch).and_then(|()| engine.persist()).unwrap();
    };
    fill(&engine, 200, 500);
    delete(0..0);
    reclaim(&engine);
    delete(0..20);
    engine.set_space(Space::Short);
    let mut compactor = Compactor::new(&engine.core, &engine.trees, Keyspace::Items);
    assert!(compactor.step(Instant::now()));
    delete(20..500);
    wait_until("the second reclaim", || {
        compactor.step(Instant::now());
        engine.files().iter().map(|file| file.size_bytes).sum::<u64>() < 50_000
    });
}

#[test]
fn a_few_large_rows_give_their_space_back_although_the_disk_has_space() {
    let directory = tempfile::tempdir().unwrap();
    let engine = open(directory.path());
    let size_bytes = || engine.files().iter().map(|file| file.size_bytes).sum::<u64>();
    let (mut puts, mut deletions) = (WriteBatch::new(), WriteBatch::new());
    for number in 0..100 {
        puts.put(Keyspace::Items, key(1, number), vec![1; 200_000]);
        deletions.delete(Keyspace::Items, key(1, number));
    }
    engine.write(puts).unwrap();
    engine.persist().unwrap();
    assert!(size_bytes() > 20_000_000);
    engine.write(deletions).unwrap();
    engine.persist().unwrap();
    wait_until("the compaction", || size_bytes() < 50_000);
}

/// Returns an engine whose files have 40,000 items, under their numbers.
fn with_flushed_items(directory: &Path) -> LsmEngine {
    let (engine, mut batch) = (open(directory), WriteBatch::new());
    (0..40_000_u32)
        .for_each(|number| batch.put(Keyspace::Items, number.to_be_bytes().to_vec(), vec![7; 100]));
    engine.write(batch).unwrap();
    engine.persist().unwrap();
    engine
}

#[test]
fn filters_and_indexes_of_items_take_no_memory_outside_the_cache() {
    let directory = tempfile::tempdir().unwrap();
    let view = with_flushed_items(directory.path()).core.view();
    let tables = view.tables.of(Keyspace::Items).iter();
    let pinned_bytes: usize =
        tables.map(|table| table.pinned_filter_size() + table.pinned_block_index_size()).sum();
    assert!((1..1_000).contains(&pinned_bytes), "{pinned_bytes}");
}

#[test]
fn cold_items_and_held_scans_stay_out_of_the_cache() {
    let directory = tempfile::tempdir().unwrap();
    let engine = with_flushed_items(directory.path());
    let cached_bytes = || engine.trees.caches.warm.size();
    let [warm, cold] = [0_u32, 20_000].map(u32::to_be_bytes);
    engine.set_cold(Arc::new(move |key| *key >= cold[..]));
    assert!(engine.get(Keyspace::Items, &cold).unwrap().is_some());
    let top_level_bytes = cached_bytes();
    assert!(top_level_bytes < 1_000, "more than the top-level indexes: {top_level_bytes}");
    assert_eq!(
        engine.scan(Keyspace::Items, Included(&cold), Unbounded, Direction::Backward).count(),
        20_000
    );
    assert_eq!(engine.hold(Keyspace::Items, Included(&warm), Unbounded).count(), 40_000);
    assert_eq!(cached_bytes(), top_level_bytes);
    assert!(engine.get(Keyspace::Items, &warm).unwrap().is_some());
    assert!(cached_bytes() > top_level_bytes);
}

/// Returns 2 MiB of ascending rows whose keys begin with `prefix`.
fn sorted_rows(prefix: &str, value: u8) -> Vec<(Bytes, Bytes)> {
    (0..64).map(|row| (format!("{prefix}{row:02}").into(), vec![value; 32 << 10].into())).collect()
}

fn first_byte(engine: &LsmEngine, key: &str) -> Option<u8> {
    engine.get(Keyspace::Items, key.as_bytes()).unwrap().map(|value| value[0])
}

#[test]
fn ingested_rows_replace_older_writes_and_yield_to_later_ones() {
    let directory = tempfile::tempdir().unwrap();
    let mut engine = by_hand(directory.path());
    engine.spawn("flush", flush::run).unwrap();
    let write = |put: &'static str, deleted: &'static str| {
        let mut batch = WriteBatch::new();
        batch.put(Keyspace::Items, put, vec![9]);
        batch.delete(Keyspace::Items, deleted);
        engine.write(batch).unwrap();
    };
    let ingest = |value| engine.try_ingest(Keyspace::Items, &sorted_rows("a", value)).unwrap();
    let found =
        |engine: &LsmEngine| ["a01", "a02", "a03", "a04"].map(|key| first_byte(engine, key));
    assert!(ingest(1));
    write("a01", "a02");
    assert!(!ingest(2), "the memtable would hide two rows");
    assert_eq!(found(&engine), [Some(9), None, Some(1), Some(1)]);
    engine.persist().unwrap();
    assert!(ingest(2));
    assert_eq!(found(&open(copy_of(directory.path()).path())), [Some(2); 4], "after a crash");
    write("a03", "a04");
    engine.persist().unwrap();
    reclaim(&engine);
    assert_eq!(found(&engine), [Some(2), Some(2), Some(9), None]);
}

#[test]
fn few_or_unsorted_rows_are_not_ingested() {
    let directory = tempfile::tempdir().unwrap();
    let (engine, mut rows) = (open(directory.path()), sorted_rows("a", 1));
    assert!(!engine.try_ingest(Keyspace::Items, &rows[..3]).unwrap());
    rows.swap(7, 8);
    assert!(!engine.try_ingest(Keyspace::Items, &rows).unwrap());
    assert_eq!(first_byte(&engine, "a00"), None);
}

#[test]
fn a_held_range_keeps_only_the_files_that_overlap_it() {
    let directory = tempfile::tempdir().unwrap();
    let engine = by_hand(directory.path());
    for prefix in ["~a", "~b", "~c", "~d"] {
        assert!(engine.try_ingest(Keyspace::Items, &sorted_rows(prefix, 1)).unwrap());
    }
    let held = engine.hold(Keyspace::Items, Included(b"~b63"), Excluded(b"~d00"));
    reclaim(&engine);
    let files = || all_files(&checkpoint::root(directory.path()).join("items/tables")).len();
    compact::free_tables(&engine.core);
    assert_eq!(files(), 3, "the compaction's output, and those of b and c");
    assert_eq!(held.map(Result::unwrap).count(), 65);
    assert_eq!(files(), 3, "a reader removes no file");
    compact::free_tables(&engine.core);
    assert_eq!(files(), 1);
}

/// Each read waits for the others, so they end only if they are in flight together.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_keys_of_a_batch_wait_for_the_disk_side_by_side() {
    const KEYS: u64 = 20;
    let directory = tempfile::tempdir().unwrap();
    let engine = open(directory.path());
    fill(&engine, 1, 100 * KEYS);
    engine.persist().unwrap();
    let waiting = std::sync::atomic::AtomicU64::new(0);
    let wait_for_all = move || {
        waiting.fetch_add(1, Relaxed);
        wait_until("all reads in flight", || waiting.load(Relaxed) >= KEYS);
    };
    assert!(engine.trees.caches.slow_disk.set(Box::new(wait_for_all)).is_ok());
    let keys = Vec::from_iter((0..=KEYS).map(|number| bytes::Bytes::from(key(1, 100 * number))));
    let values = crate::get_items(&engine.snapshot().into(), keys.clone()).unwrap();
    let one_by_one = keys.iter().map(|key| engine.get(Keyspace::Items, key).unwrap());
    assert_eq!(values, Vec::from_iter(one_by_one));
    assert_eq!(values.iter().flatten().count() as u64, KEYS);
}

/// Each read waits for all the others, so they end only if the one worker has started them all.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn reads_from_the_disk_leave_the_worker_to_other_tasks() {
    const READERS: u64 = 64;
    let directory = tempfile::tempdir().unwrap();
    let engine = Arc::new(open(directory.path()));
    fill(&*engine, 1, 100 * READERS);
    engine.persist().unwrap();
    let waiting = Arc::new(std::sync::atomic::AtomicU64::new(0));
    let wait_for_all = move || {
        waiting.fetch_add(1, Relaxed);
        wait_until("all reads in flight", || waiting.load(Relaxed) >= READERS);
    };
    assert!(engine.trees.caches.slow_disk.set(Box::new(wait_for_all)).is_ok());
    let mut readers = tokio::task::JoinSet::new();
    for number in 0..READERS {
        let (engine, key) = (Arc::clone(&engine), key(1, 100 * number));
        readers.spawn(async move {
            let mut rows =
                engine.scan(Keyspace::Items, Included(&key), Unbounded, Direction::Forward);
            match number % 2 {
                0 => engine.get(Keyspace::Items, &key).unwrap(),
                _ => rows.next().map(|row| row.unwrap().1),
            }
        });
    }
    assert!(readers.join_all().await.iter().all(Option::is_some));
}
