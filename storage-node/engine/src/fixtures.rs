//! What the tests of the engines on disk share.

use std::collections::BTreeMap;
use std::fs;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::path::{Path, PathBuf};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use tempfile::TempDir;
use tokio::time::Instant;

use crate::{Direction, Engine, EngineSnapshot, Keyspace, WriteBatch};

/// The longest wait for anything that must happen.
const SOON: Duration = Duration::from_secs(60);
const ROUND_ROWS: u8 = 10;

/// Key `number` of the rows that begin with `prefix`.
pub(crate) fn key(prefix: u8, number: u64) -> Vec<u8> {
    [&[prefix][..], &number.to_be_bytes()].concat()
}

/// Puts rows of 1 KB that no compression makes smaller.
pub(crate) fn fill(engine: &dyn Engine, prefix: u8, rows: u64) {
    let mut random = StdRng::seed_from_u64(u64::from(prefix));
    for first in (0..rows).step_by(500) {
        let mut batch = WriteBatch::new();
        for number in first..rows.min(first + 500) {
            let mut value = vec![0; 1_000];
            random.fill_bytes(&mut value);
            batch.put(Keyspace::Items, key(prefix, number), value);
        }
        engine.write(batch).unwrap();
    }
}

pub(crate) fn count(engine: &dyn Engine, prefix: u8) -> usize {
    let rows = engine.scan(
        Keyspace::Items,
        Included(&[prefix]),
        Excluded(&[prefix + 1]),
        Direction::Forward,
    );
    rows.map(Result::unwrap).count()
}

/// Writes one batch to all keyspaces. It deletes a row, replaces most, and adds one. All values are the round's number.
pub(crate) fn write_round(engine: &dyn Engine, round: u8) {
    let mut batch = WriteBatch::new();
    for keyspace in Keyspace::ALL {
        (0..round).for_each(|key| batch.delete(keyspace, vec![key]));
        (round..round + ROUND_ROWS).for_each(|key| batch.put(keyspace, vec![key], vec![round]));
    }
    engine.write(batch).unwrap();
}

/// An engine or a snapshot.
pub(crate) trait Readable {
    fn read<T>(&self, read: impl FnOnce(&dyn EngineSnapshot) -> T) -> T;
}

impl<E: Engine> Readable for E {
    fn read<T>(&self, read: impl FnOnce(&dyn EngineSnapshot) -> T) -> T {
        read(&*self.snapshot())
    }
}

impl Readable for dyn EngineSnapshot + '_ {
    fn read<T>(&self, read: impl FnOnce(&dyn EngineSnapshot) -> T) -> T {
        read(self)
    }
}

/// Returns the last round that was written. Panics unless every keyspace has exactly the rows of that round.
pub(crate) fn round_in(readable: &(impl Readable + ?Sized)) -> u8 {
    readable.read(|snapshot| {
        let rows = |keyspace| -> Vec<(u8, u8)> {
            let rows = snapshot.scan(keyspace, Unbounded, Unbounded, Direction::Forward);
            rows.map(|row| row.map(|(key, value)| (key[0], value[0])).unwrap()).collect()
        };
        let round = rows(Keyspace::System)[0].1;
        let expected: Vec<_> = (round..round + ROUND_ROWS).map(|key| (key, round)).collect();
        for keyspace in Keyspace::ALL {
            assert_eq!(rows(keyspace), expected, "{keyspace:?}");
            assert_eq!(snapshot.get(keyspace, &[round - 1]).unwrap(), None);
            assert_eq!(snapshot.get(keyspace, &[round]).unwrap().unwrap()[0], round);
        }
        round
    })
}

/// The contents of all files below `directory`, by their path from there.
pub(crate) fn all_files(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(directory).unwrap().map(Result::unwrap) {
        let name = PathBuf::from(entry.file_name());
        if entry.path().is_dir() {
            files.extend(
                all_files(&entry.path()).into_iter().map(|(path, bytes)| (name.join(path), bytes)),
            );
        } else {
            files.insert(name, fs::read(entry.path()).unwrap());
        }
    }
    files
}

/// Returns what a process would leave of `directory` if it died now.
pub(crate) fn copy_of(directory: &Path) -> TempDir {
    let copy = tempfile::tempdir().unwrap();
    let status = std::process::Command::new("cp")
        .arg("-a")
        .arg(directory.join("."))
        .arg(copy.path())
        .status();
    assert!(status.unwrap().success());
    copy
}

pub(crate) fn wait_until(what: &str, mut is_done: impl FnMut() -> bool) {
    let start = Instant::now();
    while !is_done() {
        assert!(start.elapsed() < SOON, "{what} did not happen");
        std::thread::sleep(Duration::from_millis(20));
    }
}
