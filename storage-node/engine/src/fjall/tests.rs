use std::time::Duration;

use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use tokio::time::Instant;

use super::*;
use crate::fixtures::{count, fill, key};

/// Longest wait for anything that must happen.
const SOON: Duration = Duration::from_secs(60);

fn open(directory: &Path) -> FjallEngine {
    FjallEngine::open(directory, &EngineOptions::default()).unwrap()
}

/// Bytes of all files that hold rows; journals are not among them.
fn files_size_bytes(directory: &Path) -> u64 {
    let mut sum = 0;
    for entry in std::fs::read_dir(directory).into_iter().flatten() {
        // Files go while this looks.
        let Ok(entry) = entry else { continue };
        let Ok(data) = entry.metadata() else { continue };
        sum += match data.is_dir() {
            true => files_size_bytes(&entry.path()),
            false => data.len(),
        };
    }
    sum
}

pub(super) fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + SOON;
    while !condition() {
        assert!(Instant::now() < deadline, "not {what} within {SOON:?}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Fjall compacts when it has flushed enough, so that deletions after the last write gave nothing back.
#[test]
fn deleted_rows_give_their_space_back_without_more_writes() {
    let directory = tempfile::tempdir().unwrap();
    let engine = open(directory.path());
    let keyspaces = directory.path().join("keyspaces");
    let rows = 30_000;
    fill(&engine, 1, rows);
    let mut batch = WriteBatch::new();
    (0..rows).for_each(|number| batch.delete(Keyspace::Items, key(1, number)));
    engine.write(batch).unwrap();
    wait_until("smaller", || files_size_bytes(&keyspaces) < 1 << 20);
    assert_eq!(count(&engine, 1), 0);
}

#[test]
fn few_deletions_count_when_the_disk_is_short() {
    let directory = tempfile::tempdir().unwrap();
    let engine = open(directory.path());
    let keyspaces = directory.path().join("keyspaces");
    fill(&engine, 1, 20_000);
    wait_until("flushed", || files_size_bytes(&keyspaces) > 10 << 20);
    let before = files_size_bytes(&keyspaces);
    let mut batch = WriteBatch::new();
    (0..10_000).for_each(|number| batch.delete(Keyspace::Items, key(1, number)));
    engine.write(batch).unwrap();
    engine.set_space(crate::Space::Short);
    wait_until("smaller", || files_size_bytes(&keyspaces) < before.min(11 << 20));
    assert_eq!(count(&engine, 1), 10_000);
}

#[test]
fn held_rows_stay_as_they_were_and_then_give_their_space_back() {
    let directory = tempfile::tempdir().unwrap();
    let engine = open(directory.path());
    let keyspaces = directory.path().join("keyspaces");
    let rows = 30_000;
    fill(&engine, 1, rows);
    let range = (Bound::Included(&[1_u8][..]), Bound::Excluded(&[2_u8][..]));
    let before = engine.scan(Keyspace::Items, range.0, range.1, Direction::Forward);
    let before: Vec<_> = before.map(Result::unwrap).collect();
    let mut held = engine.hold(Keyspace::Items, range.0, range.1);
    assert_eq!(held.next().unwrap().unwrap(), before[0]);
    let mut batch = WriteBatch::new();
    (0..rows).for_each(|number| batch.put(Keyspace::Items, key(1, number), "new"));
    engine.write(batch).unwrap();
    let mut batch = WriteBatch::new();
    (0..rows).for_each(|number| batch.delete(Keyspace::Items, key(1, number)));
    engine.write(batch).unwrap();
    engine.drop_files(Keyspace::Items, range.0, range.1).unwrap();
    assert_eq!(count(&engine, 1), 0);
    let rest: Vec<_> = held.by_ref().map(Result::unwrap).collect();
    assert!(rest == before[1..], "{} rows of {}", rest.len(), before.len());
    drop((rest, before, held));
    wait_until("smaller", || files_size_bytes(&keyspaces) < 1 << 20);
}

#[test]
fn files_of_one_range_go_at_once_and_others_stay_over_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let engine = open(directory.path());
    let keyspaces = directory.path().join("keyspaces");
    // Few enough for one file each, and for fjall not to compact them into one.
    let rows = 12_000;
    for prefix in 1..=3 {
        fill(&engine, prefix, rows);
        engine.seal(&mut engine.writing.lock(), Keyspace::Items).unwrap();
        engine.keeper.wait_until_flushed(Keyspace::Items).unwrap();
    }
    let before = files_size_bytes(&keyspaces);
    let (lower, upper) = (Bound::Included(&[2_u8][..]), Bound::Excluded(&[3_u8][..]));
    engine.drop_files(Keyspace::Items, lower, upper).unwrap();
    wait_until("smaller", || files_size_bytes(&keyspaces) + (10 << 20) < before);
    let check = |engine: &FjallEngine| {
        let counts = [1, 2, 3].map(|prefix| count(engine, prefix));
        assert_eq!(counts, [12_000, 0, 12_000]);
    };
    check(&engine);
    drop(engine);
    let engine = open(directory.path());
    check(&engine);

    // The newest rows of all: the journal has them still, and must not bring them back.
    let (lower, upper) = (Bound::Included(&[3_u8][..]), Bound::Excluded(&[4_u8][..]));
    engine.drop_files(Keyspace::Items, lower, upper).unwrap();
    drop(engine);
    let engine = open(directory.path());
    assert_eq!([1, 2, 3].map(|prefix| count(&engine, prefix)), [12_000, 0, 0]);
}

/// Fjall's worker sends to the bounded queue that only it reads, and writers with a full memtable filled that queue.
/// Once it was full when the worker sent, nothing was flushed ever again. That took minutes, so the writers also check the
/// causes: no memtable may be full, and the queue stays short.
///
/// `STATOR_ENGINE_WRITE_SECONDS` makes it longer, and prints the figures.
#[test]
fn writing_at_full_speed_never_stands_still() {
    let seconds = std::env::var("STATOR_ENGINE_WRITE_SECONDS").ok();
    let seconds = seconds.map_or(4, |seconds| seconds.parse().unwrap());
    let directory = tempfile::tempdir().unwrap();
    // Small, so that a short run flushes and compacts as often as a long one.
    let options = EngineOptions { memtable_size_bytes_max: 2 << 20, ..EngineOptions::default() };
    let engine = FjallEngine::open(directory.path(), &options).unwrap();
    // Made ahead: random bytes cost more than writing them.
    let mut noise = vec![0; 1 << 20];
    StdRng::seed_from_u64(0).fill_bytes(&mut noise);
    let noise = Bytes::from(noise);
    let until = Instant::now() + Duration::from_secs(seconds);
    let tree = &engine.keyspaces.of(Keyspace::Items).tree;
    let writer = |seed: u64| {
        let mut random = StdRng::seed_from_u64(seed);
        let (mut longest, mut written) = (Duration::ZERO, 0_u64);
        while Instant::now() < until {
            let mut batch = WriteBatch::new();
            for _ in 0..4 {
                let number = random.next_u64() % 1_000_000;
                let value = usize::try_from(number).unwrap();
                batch.put(Keyspace::Items, key(1, number), noise.slice(value..value + 1_000));
                batch.put(Keyspace::System, key(1, number % 100_000), vec![0; 50]);
            }
            let before = (tree.l0_run_count(), tree.sealed_memtable_count());
            let started = Instant::now();
            engine.write(batch).unwrap();
            if started.elapsed() > Duration::from_millis(500) {
                println!("a write took {:?} with (runs, memtables) {before:?}", started.elapsed());
            }
            longest = longest.max(started.elapsed());
            written += 4;
            let queued = engine.database.outstanding_flushes();
            assert!(queued < 16, "{queued} flushes wait for the worker");
            assert!(tree.l0_run_count() < 30, "fjall stops writers at 30 runs");
            for keyspace in [Keyspace::Items, Keyspace::System] {
                let held = engine.keyspaces.of(keyspace).tree.active_memtable().size();
                let is_sealed_early = held <= engine.memtable_size_bytes_max;
                assert!(is_sealed_early, "a memtable of {keyspace:?} grew to {held} bytes");
            }
        }
        (longest, written)
    };
    // Readers are on the threads that carry heartbeats.
    let reader = || {
        let mut longest = Duration::ZERO;
        for number in 0_u64.. {
            let started = Instant::now();
            if started >= until {
                break;
            }
            let read = engine.get(Keyspace::Items, &key(1, number * 7_919 % 1_000_000));
            read.unwrap();
            longest = longest.max(started.elapsed());
            std::thread::sleep(Duration::from_millis(1));
        }
        longest
    };
    let (results, longest_read): (Vec<_>, _) = std::thread::scope(|scope| {
        let reader = scope.spawn(reader);
        let writers: Vec<_> = (0..3).map(|seed| scope.spawn(move || writer(seed))).collect();
        let written = writers.into_iter().map(|writer| writer.join().unwrap()).collect();
        (written, reader.join().unwrap())
    });
    let longest = results.iter().map(|(longest, _)| *longest).max().unwrap();
    let written: u64 = results.iter().map(|(_, written)| written).sum();
    let (runs, sealed) = (tree.l0_run_count(), tree.sealed_memtable_count());
    println!(
        "{written} rows in {seconds} s, longest write {longest:?}, longest read {longest_read:?}, {runs} runs, {sealed} memtables wait"
    );
    assert!(longest < Duration::from_secs(1), "a write took {longest:?}");
    assert!(sealed <= 3 && written > 100 * seconds);
}

#[test]
fn the_journal_that_is_written_back_is_fjalls_newest() {
    let directory = tempfile::tempdir().unwrap();
    assert!(newest_journal(directory.path()).is_err());
    let engine = FjallEngine::open(directory.path(), &EngineOptions::default()).unwrap();
    let first = newest_journal(directory.path()).unwrap();
    assert!(first.is_file());
    engine.write_back();
    for name in ["9.jnl", "10.jnl", "11.jnl.tmp", "x.jnl"] {
        File::create(directory.path().join(name)).unwrap();
    }
    let newest = newest_journal(directory.path()).unwrap();
    assert_eq!(newest, directory.path().join("10.jnl"));
}

/// The place behind the last byte that is not zero.
fn written(path: &Path) -> usize {
    let bytes = std::fs::read(path).unwrap();
    bytes.iter().rposition(|byte| *byte != 0).unwrap() + 1
}

/// A power cut may keep a later page of what was not synced and lose an earlier one. Seen failing: fjall refuses such a
/// journal when the page is inside of a value.
#[test]
fn a_journal_that_lacks_a_page_goes_back_to_before_it() {
    const PAGE: usize = 4096;
    let mut kept = 0;
    for lost in [1, 2, 6, 11] {
        let directory = tempfile::tempdir().unwrap();
        let engine = FjallEngine::open(directory.path(), &EngineOptions::default()).unwrap();
        let write = |number: u8| {
            let mut batch = WriteBatch::new();
            batch.put(Keyspace::Items, vec![number], vec![number; 3000]);
            batch.put(Keyspace::System, "last", vec![number]);
            engine.write(batch).unwrap();
        };
        (1..4).for_each(write);
        engine.persist().unwrap();
        let journal = newest_journal(directory.path()).unwrap();
        let persisted = written(&journal);
        (4..30).for_each(write);
        drop(engine);

        let mut bytes = std::fs::read(&journal).unwrap();
        let page = (persisted / PAGE + lost) * PAGE;
        bytes[page..page + PAGE].fill(0);
        std::fs::write(&journal, &bytes).unwrap();

        let engine = FjallEngine::open(directory.path(), &EngineOptions::default()).unwrap();
        let last = engine.get(Keyspace::System, b"last").unwrap().unwrap()[0];
        assert!((3..29).contains(&last), "page {lost}: back to {last}");
        for number in 1..30 {
            let item = engine.get(Keyspace::Items, &[number]).unwrap();
            let expected = (number <= last).then(|| Bytes::from(vec![number; 3000]));
            assert_eq!(item, expected, "page {lost}, item {number}");
        }
        kept = kept.max(last);
    }
    assert!(kept > 10, "everything is given up");
}

#[test]
fn a_whole_journal_loses_nothing_but_zeros_and_only_when_it_is_free() {
    let directory = tempfile::tempdir().unwrap();
    let engine = FjallEngine::open(directory.path(), &EngineOptions::default()).unwrap();
    let mut batch = WriteBatch::new();
    batch.put(Keyspace::Items, "key", vec![7; 10_000]);
    batch.delete(Keyspace::Catalog, "other");
    engine.write(batch).unwrap();
    engine.persist().unwrap();
    let path = newest_journal(directory.path()).unwrap();
    let before = std::fs::read(&path).unwrap();
    assert!(prepare(directory.path()).is_err());
    assert!(std::fs::read(&path).unwrap() == before, "it is in use");
    drop(engine);
    let written = written(&path);
    prepare(directory.path()).unwrap();
    assert!(std::fs::read(&path).unwrap() == before[..written]);
}

/// Fails if a new version of fjall has a smaller buffer, or writes more for a row.
#[test]
fn try_write_takes_only_what_needs_neither_the_disk_nor_a_wait() {
    let directory = tempfile::tempdir().unwrap();
    let engine = open(directory.path());
    let batch = |number| {
        let mut batch = WriteBatch::new();
        batch.put(Keyspace::Items, key(1, number), vec![7; 1_000]);
        batch
    };
    let is_taken = |number| engine.try_write(batch(number)).unwrap().is_none();
    let written = || {
        let journal = File::open(newest_journal(directory.path()).unwrap()).unwrap();
        let mut start = Vec::new();
        io::Read::read_to_end(&mut io::Read::take(journal, 1 << 16), &mut start).unwrap();
        start
    };
    engine.persist().unwrap();
    let before = written();
    let taken = (0..100).take_while(|number| is_taken(*number)).count();
    assert_eq!((taken, count(&engine, 1)), (7, 7));
    assert!(written() == before, "the journal was written");

    engine.write(batch(7)).unwrap();
    assert!(written() != before, "the buffer was not emptied");
    let syncing = engine.writing.lock();
    assert!(!is_taken(8));
    drop(syncing);
    assert!(is_taken(8));
}
