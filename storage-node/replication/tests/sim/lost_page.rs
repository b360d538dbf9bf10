//! After a power cut, the journal of the engine on disk lacks one of its pages.
//!
//! The log has everything that the engine loses, so the node starts, and every acknowledged increment is there.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use stator_engine::{Engine, EngineOptions, FjallEngine, Keyspace, WriteBatch};
use stator_storage_node_replication::testing::{Loss, LossyDirectory};

use crate::crash_points::{KEY, live, value};

const PAGE: usize = 4096;

fn open(directory: &Path) -> Result<Arc<dyn Engine>, String> {
    let engine = FjallEngine::open(directory, &EngineOptions::default());
    Ok(Arc::new(engine.map_err(|error| error.to_string())?))
}

/// Copies what a disk would hold if the power failed now and all pages had reached it.
fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy(&entry.path(), &target);
        } else {
            std::fs::copy(entry.path(), target).unwrap();
        }
    }
}

fn journal(directory: &Path) -> PathBuf {
    let files = std::fs::read_dir(directory).unwrap();
    let mut journals: Vec<_> = files.map(|file| file.unwrap().path()).collect();
    journals.retain(|path| path.extension().is_some_and(|extension| extension == "jnl"));
    assert_eq!(journals.len(), 1, "one journal");
    journals.remove(0)
}

/// The number of pages that something was written to.
fn pages(journal: &Path) -> usize {
    let bytes = std::fs::read(journal).unwrap();
    bytes.iter().rposition(|byte| *byte != 0).unwrap() / PAGE + 1
}

#[test]
fn a_node_starts_without_a_page_of_its_engines_journal() {
    let folder = tempfile::tempdir().unwrap();
    let disk = LossyDirectory::new();
    let engine = open(&folder.path().join("engine")).unwrap();
    let acknowledged = live(&disk, &engine, 0, 60).unwrap();
    assert_eq!(acknowledged, 60);
    let persisted = pages(&journal(&folder.path().join("engine")));
    // The engine persists nothing of this, because the node is gone by then.
    let mut later = vec![0; 4 * PAGE];
    StdRng::seed_from_u64(1).fill_bytes(&mut later);
    let mut batch = WriteBatch::new();
    batch.put(Keyspace::Items, "later", later);
    engine.write(batch).unwrap();
    engine.write_back();
    drop(engine);

    let mut tried = 0;
    let written = pages(&journal(&folder.path().join("engine")));
    for page in 0..written {
        let copied = folder.path().join(format!("copy-{page}"));
        copy(&folder.path().join("engine"), &copied);
        let path = journal(&copied);
        let mut bytes = std::fs::read(&path).unwrap();
        bytes[page * PAGE..(page + 1) * PAGE].fill(0);
        std::fs::write(&path, bytes).unwrap();

        let log = disk.durable_copy();
        log.crash(Loss::All, &mut || 0);
        let engine = open(&copied).unwrap_or_else(|error| panic!("page {page}: {error}"));
        match live(&log, &engine, acknowledged, acknowledged + 3) {
            Ok(reached) => {
                assert_eq!(reached, acknowledged + 3, "page {page}");
                assert_eq!(value(&*engine, KEY), reached, "page {page}");
                tried += 1;
            }
            // This page was persisted and is lost all the same. The log begins later, and the node says so.
            Err(error) => {
                assert!(page < persisted, "page {page}: {error}");
                assert!(error.contains("has lost what it had persisted"), "{error}");
            }
        }
    }
    assert!(tried >= 3, "{tried} of {written} pages");
}
