//! Each file of a store is removed, emptied, truncated, or replaced by an earlier version of itself.

use std::ops::Bound::Unbounded;
use std::process::Command;

use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

use super::*;
use crate::fjall::tests::wait_until;
use crate::fjall::{EngineOptions, FjallEngine};
use crate::{Direction, Engine as _, Keyspace, WriteBatch};

struct Store {
    folder: tempfile::TempDir,
    engine: Option<FjallEngine>,
    batches: u32,
}

fn open(directory: &Path) -> Result<FjallEngine, EngineError> {
    FjallEngine::open(directory, &EngineOptions::default())
}

fn copy(from: &Path, to: &Path) {
    drop(fs::remove_dir_all(to));
    assert!(Command::new("cp").arg("-a").args([from, to]).status().unwrap().success());
}

fn files(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    entries.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

impl Store {
    fn new() -> Self {
        Self { folder: tempfile::tempdir().unwrap(), engine: None, batches: 0 }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn engine(&mut self) -> &FjallEngine {
        let path = self.path("engine");
        self.engine.get_or_insert_with(|| open(&path).unwrap())
    }

    /// Each batch adds a row to each keyspace.
    fn write(&mut self, batches: u32, item_size: usize) {
        let mut item = vec![0; item_size];
        StdRng::seed_from_u64(0).fill_bytes(&mut item);
        for _ in 0..batches {
            self.batches += 1;
            let mut batch = WriteBatch::new();
            for keyspace in Keyspace::ALL {
                let value = if keyspace == Keyspace::Items { item.clone() } else { vec![1] };
                batch.put(keyspace, self.batches.to_be_bytes().to_vec(), value);
            }
            self.engine().write(batch).unwrap();
        }
        self.engine().persist().unwrap();
    }

    fn flush(&mut self, keyspace: Keyspace) {
        self.engine().keyspaces.of(keyspace).rotate_memtable_and_wait().unwrap();
    }

    /// Closes the engine, and keeps a copy of its files as `earlier`.
    fn remember(&mut self) {
        self.engine = None;
        copy(&self.path("engine"), &self.path("earlier"));
    }

    /// Does each harm to each chosen file. Returns the number of refusals.
    ///
    /// The engine must name the file and change nothing, or open with all keyspaces at the same batch. Only the end of the newest journal
    /// may be lost.
    fn harm(&mut self, is_chosen: impl Fn(&Path) -> bool) -> usize {
        self.engine = None;
        let (directory, mut refusals) = (self.path("engine"), 0);
        let newest = crate::fjall::newest_journal(&directory).unwrap();
        for path in files(&directory).into_iter().filter(|path| is_chosen(path)) {
            let intact = fs::read(&path).unwrap();
            let earlier =
                fs::read(self.path("earlier").join(path.strip_prefix(&directory).unwrap()));
            let earlier = earlier.ok().filter(|earlier| *earlier != intact);
            let used = intact.chunks(64).take_while(|part| **part != [0; 64]).count() * 64;
            let used = if path == newest { used.min(intact.len()) } else { intact.len() };
            let cut = |length: usize| Some(intact[..length].to_vec());
            for harmed in [None, cut(0), cut(used / 2)].into_iter().chain(earlier.map(Some)) {
                let what =
                    format!("{} with {:?} bytes", path.display(), harmed.as_ref().map(Vec::len));
                harmed
                    .map_or_else(|| fs::remove_file(&path), |bytes| fs::write(&path, bytes))
                    .unwrap();
                if check(&directory).is_err() {
                    let refused = open(&directory).err().unwrap();
                    let is_named = matches!(&refused, EngineError::Incomplete { path: named, .. } if *named == path);
                    assert!(is_named, "{what}: {refused}");
                    refusals += 1;
                } else {
                    let batches = self.batches_in_a_copy(&what);
                    assert!(batches == self.batches || path == newest, "{what}: {batches} batches");
                }
                fs::write(&path, &intact).unwrap();
            }
        }
        assert_eq!(self.batches_in_a_copy("all files are back"), self.batches);
        refusals
    }

    fn batches_in_a_copy(&self, what: &str) -> u32 {
        copy(&self.path("engine"), &self.path("copy"));
        let engine = open(&self.path("copy")).unwrap_or_else(|error| panic!("{what}: {error}"));
        let keys = Keyspace::ALL.map(|keyspace| {
            let rows = engine.scan(keyspace, Unbounded, Unbounded, Direction::Forward);
            rows.map(|row| u32::from_be_bytes(row.unwrap().0[..].try_into().unwrap()))
                .collect::<Vec<_>>()
        });
        let batches = keys[0].last().copied().unwrap_or(0);
        assert!(keys.iter().all(|keys| keys.iter().copied().eq(1..=batches)), "{what}: {keys:?}");
        batches
    }
}

fn is_journal(path: &Path) -> bool {
    path.extension().is_some_and(|ending| ending == "jnl")
}

#[test]
fn every_harm_to_every_file_is_refused_or_harmless() {
    for has_manifest in [true, false] {
        let mut store = Store::new();
        store.write(3, 100);
        store.flush(Keyspace::Items);
        store.remember();
        store.write(3, 100);
        store.flush(Keyspace::System);
        store.flush(Keyspace::Items);
        store.write(2, 100);
        store.engine = None;
        if !has_manifest {
            // As after an earlier release.
            fs::remove_file(store.path("engine/manifest")).unwrap();
        }
        let refusals =
            store.harm(|path| has_manifest || is_journal(path) || !path.ends_with("current"));
        assert!(refusals >= 30, "{refusals} refusals");
    }
}

#[test]
fn a_keyspace_without_its_marker_or_its_folder_is_refused_without_a_manifest() {
    let mut store = Store::new();
    store.write(1, 100);
    store.engine = None;
    fs::remove_file(store.path("engine/manifest")).unwrap();
    for id in 0..=4 {
        for lost in [format!("engine/keyspaces/{id}/current"), format!("engine/keyspaces/{id}")] {
            fs::rename(store.path(&lost), store.path("away")).unwrap();
            let refused = open(&store.path("engine")).err().unwrap().to_string();
            assert!(refused.contains(&format!("{id}/current is missing")), "{lost}: {refused}");
            fs::rename(store.path("away"), store.path(&lost)).unwrap();
        }
    }
    assert_eq!(store.batches_in_a_copy("all files are back"), 1);
}

#[test]
fn a_marker_that_names_a_removed_version_is_suspected_without_a_manifest() {
    let mut store = Store::new();
    let marker = store.path("engine/keyspaces/3/current");
    store.write(1, 100);
    let outdated = fs::read(&marker).unwrap();
    store.flush(Keyspace::Items);
    store.engine = None;
    // Opening removes old versions.
    drop(open(&store.path("engine")).unwrap());
    fs::remove_file(store.path("engine/manifest")).unwrap();
    fs::write(marker, outdated).unwrap();
    let refused = open(&store.path("engine")).err().unwrap().to_string();
    assert!(refused.contains("or the file `current` beside it is outdated"), "{refused}");
}

#[test]
fn a_sealed_journal_is_needed_until_tables_have_its_rows() {
    let mut store = Store::new();
    // Any flush seals a journal of 64 MB, also a late one in the background. So the journal stays below that until it is copied.
    store.write(58, 1 << 20);
    store.remember();
    // The first batches of three keyspaces are only in the sealed journal.
    store.write(5, 1 << 20);
    store.flush(Keyspace::Items);
    wait_until("sealed", || store.path("engine/1.jnl").exists());
    store.write(2, 100);
    store.flush(Keyspace::System);
    store.write(1, 100);
    assert_eq!(store.harm(is_journal), 7);

    // A release that ignores the manifest goes on, and fjall removes the journal.
    let manifest = fs::read(store.path("engine/manifest")).unwrap();
    store.write(1, 100);
    for keyspace in Keyspace::ALL {
        store.flush(keyspace);
    }
    wait_until("removed", || !store.path("engine/0.jnl").exists());
    store.engine = None;
    fs::write(store.path("engine/manifest"), manifest).unwrap();
    assert_eq!(store.batches_in_a_copy("an old manifest"), store.batches);
}
