use std::fs;
use std::ops::Bound::Unbounded;

use super::*;
use crate::fixtures::{copy_of, round_in, wait_until, write_round};

fn open(directory: &Path, journal: Journal) -> DiskEngine {
    DiskEngine::open(directory, &EngineOptions::default(), journal).unwrap()
}

fn names(directory: &Path) -> Vec<String> {
    let entries = fs::read_dir(directory).unwrap();
    entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
}

/// Returns a closed store of fjall with round 1 in its tables, and round 2 only in its journal.
fn store_of_fjall() -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    let fjall = FjallEngine::open(directory.path(), &EngineOptions::default()).unwrap();
    write_round(&fjall, 1);
    fjall.flush().unwrap();
    write_round(&fjall, 2);
    fjall.persist().unwrap();
    directory
}

/// Checks that a start converts what is in `directory` with round 2, and that newer rows replace the converted ones.
fn check_start(directory: &Path) {
    let copy = copy_of(directory);
    let engine = open(copy.path(), Journal::Log);
    assert_eq!((round_in(&engine), names(copy.path())), (2, vec!["trees".to_owned()]));
    write_round(&engine, 3);
    engine.persist().unwrap();
    drop(engine);
    assert_eq!(round_in(&open(copy.path(), Journal::Own)), 3);
}

#[test]
fn below_level_4_a_volume_stays_one_of_fjall() {
    let directory = store_of_fjall();
    let engine = open(directory.path(), Journal::Own);
    assert!(engine.flushed().is_none());
    write_round(&engine, 3);
    engine.persist().unwrap();
    drop(engine);
    assert_eq!(
        round_in(&FjallEngine::open(directory.path(), &EngineOptions::default()).unwrap()),
        3
    );
}

#[test]
fn a_conversion_resumes_after_a_crash_at_any_point() {
    let directory = store_of_fjall();
    let (path, options) = (directory.path(), EngineOptions::default());
    check_start(path);
    for stop_at in Keyspace::ALL {
        let fjall = FjallEngine::open(path, &options).unwrap();
        fjall.flush().unwrap();
        let interrupted = lsm::create(path, |keyspace, folder| {
            let version = fjall.export(keyspace, folder)?;
            if keyspace == stop_at { Err(EngineError::Poisoned) } else { Ok(version) }
        });
        drop((interrupted.unwrap_err(), fjall));
        check_start(path);
        assert_eq!(round_in(&open(path, Journal::Own)), 2, "fjall is still whole");
    }
    export(&FjallEngine::open(path, &options).unwrap(), path).unwrap();
    check_start(path);
    for name in names(path).into_iter().filter(|name| name != "trees") {
        fs::remove_file(path.join(&name))
            .or_else(|_| fs::remove_dir_all(path.join(&name)))
            .unwrap();
        check_start(path);
    }
}

#[test]
fn a_conversion_under_load_loses_no_write_and_waits_for_readers_of_fjall() {
    let directory = store_of_fjall();
    let engine = open(directory.path(), Journal::Own);
    let (snapshot, held) = (engine.snapshot(), engine.hold(Keyspace::Items, Unbounded, Unbounded));
    let last = std::thread::scope(|scope| {
        let converter = scope.spawn(|| {
            wait_until("the conversion", || {
                !engine.drop_journal().unwrap() && engine.flushed().is_some()
            });
        });
        let write = |round: &u8| {
            write_round(&engine, *round);
            assert_eq!(round_in(&engine), *round);
            !converter.is_finished() && *round < 200
        };
        (3..).find(|round| !write(round)).unwrap()
    });
    assert_eq!((round_in(&engine), round_in(&*snapshot), held.count()), (last, 2, 10));
    assert!(has_store(directory.path()).unwrap());
    drop(snapshot);
    assert!(engine.drop_journal().unwrap());
    assert_eq!(names(directory.path()), ["trees"]);
    engine.persist().unwrap();
    drop(engine);
    assert_eq!(round_in(&open(directory.path(), Journal::Log)), last);
}

#[test]
fn an_incomplete_store_of_fjall_is_not_converted() {
    let directory = store_of_fjall();
    fs::remove_dir_all(directory.path().join("keyspaces")).unwrap();
    let refused = DiskEngine::open(directory.path(), &EngineOptions::default(), Journal::Log);
    assert!(matches!(refused.err(), Some(EngineError::Incomplete { .. })));
    assert!(!lsm::exists(directory.path()).unwrap());
}
