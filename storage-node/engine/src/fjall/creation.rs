//! Removes what a crash has left while fjall was creating a store.
//!
//! Fjall creates the journal, then its version marker, then its keyspaces. It can neither open nor create a store that has only some
//! of these. Such a store has never taken a write, so nothing is lost with it.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::Path;

use crate::tree::files::if_found;

const FIRST_JOURNAL: &str = "0.jnl";
/// The keyspace in which fjall lists the others.
const OWN_KEYSPACE: &str = "0";

/// Does nothing if the store may have data. The caller holds fjall's lock.
///
/// # Errors
/// Any error of the file system.
pub(super) fn undo_if_interrupted(directory: &Path) -> io::Result<()> {
    if !may_have_data(directory)? {
        tracing::warn!(directory = %directory.display(), "creating the engine again after an interrupted start");
        if_found(fs::remove_file(directory.join("version")))?;
        if_found(fs::remove_file(directory.join(FIRST_JOURNAL)))?;
        if_found(fs::remove_dir_all(directory.join("keyspaces")))?;
    }
    Ok(())
}

/// Whether there is a keyspace for data, a later journal, or a write in the first journal.
fn may_have_data(directory: &Path) -> io::Result<bool> {
    for entry in if_found(fs::read_dir(directory.join("keyspaces")))?.into_iter().flatten() {
        if entry?.file_name() != OWN_KEYSPACE {
            return Ok(true);
        }
    }
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.extension().is_some_and(|ending| ending == "jnl") && !path.ends_with(FIRST_JOURNAL)
        {
            return Ok(true);
        }
    }
    let Some(mut journal) = if_found(File::open(directory.join(FIRST_JOURNAL)))? else {
        return Ok(false);
    };
    // Fjall fills a new journal with zeros.
    let mut buffer = vec![0; 1 << 16];
    loop {
        let length = journal.read(&mut buffer)?;
        if length == 0 || buffer.iter().take(length).any(|byte| *byte != 0) {
            return Ok(length != 0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Engine as _, EngineOptions, FjallEngine, Keyspace, WriteBatch};

    fn directory_with(files: &[(&str, &[u8])]) -> tempfile::TempDir {
        let directory = tempfile::tempdir().unwrap();
        for (name, bytes) in files {
            let path = directory.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, bytes).unwrap();
        }
        directory
    }

    #[test]
    fn the_engine_opens_after_a_crash_at_any_step_of_its_creation() {
        let steps: [(&str, &[u8]); 6] = [
            ("lock", b""),
            ("0.jnl", b""),
            ("0.jnl", &[0; 100_000]),
            ("version", b""),
            ("version", b"FJL\x03"),
            ("keyspaces/0/v0", b""),
        ];
        for done in 1..=steps.len() {
            let directory = directory_with(&steps[..done]);
            let open = || FjallEngine::open(directory.path(), &EngineOptions::default());
            let engine = open().unwrap_or_else(|error| panic!("after {done} steps: {error}"));
            let mut batch = WriteBatch::new();
            batch.put(Keyspace::Items, "a", "1");
            engine.write(batch).unwrap();
            engine.persist().unwrap();
            drop(engine);
            assert_eq!(open().unwrap().get(Keyspace::Items, b"a").unwrap().unwrap(), "1");
        }
    }

    #[test]
    fn a_store_that_may_have_data_or_is_open_keeps_its_files() {
        let late_write = [&[0; 100_000][..], &[1]].concat();
        let signs: [(&str, &[u8]); 3] =
            [("keyspaces/1/current", b""), ("1.jnl", b""), ("0.jnl", &late_write)];
        for sign in signs {
            let directory = directory_with(&[("lock", b""), ("0.jnl", b""), sign]);
            undo_if_interrupted(directory.path()).unwrap();
            assert!(directory.path().join("0.jnl").exists(), "{}", sign.0);
        }
        let directory = directory_with(&[("lock", b""), ("0.jnl", b"")]);
        let lock = File::open(directory.path().join("lock")).unwrap();
        lock.lock().unwrap();
        assert!(FjallEngine::open(directory.path(), &EngineOptions::default()).is_err());
        assert!(directory.path().join("0.jnl").exists());
    }
}
