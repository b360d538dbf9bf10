//! The file `manifest`: what the engine's other files must contain (ADR 0034). [`super::completeness`] checks it.
//!
//! Every member is a lower bound on synced state, and stays true while fjall works on. So an old manifest raises no false alarm: not
//! after a crash, and not after a release that ignores the file has used the volume.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use fjall::{AbstractTree as _, Database, PersistMode};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::folders::{OWN_KEYSPACE, folder_of};
use super::seal::Sealer;
use super::watch::Watch;
use super::{Keyspaces, journal, journal_path, journals};
use crate::tree::files::{current_version, if_found};

const FILE: &str = "manifest";
const FRESH_FILE: &str = "manifest.new";

/// A periodic check writes the manifest only after a flush, a compaction or a new journal.
const LOOK_EVERY: Duration = Duration::from_millis(100);

#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Manifest {
    /// By fjall's id, which names the folder.
    pub(super) keyspaces: BTreeMap<u64, KeyspaceState>,
    pub(super) newest_journal: u64,
    /// The length of each sealed journal, without the zeros at its end.
    pub(super) sealed_journals: BTreeMap<u64, u64>,
}

#[derive(Copy, Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct KeyspaceState {
    /// The id of the keyspace's list of tables.
    pub(super) version: u64,
    /// The sequence number of a row that no table of this version has. While the version is current, a journal must have it.
    pub(super) unflushed: Option<u64>,
}

impl Manifest {
    /// `None` if the file is missing or invalid. Earlier releases do not write it, and the engine is complete without it.
    pub(super) fn read(directory: &Path) -> io::Result<Option<Self>> {
        let bytes = if_found(fs::read(directory.join(FILE)))?;
        Ok(bytes.and_then(|bytes| serde_json::from_slice(&bytes).ok()))
    }

    /// The directory needs no sync, because the previous manifest stays true.
    fn write(&self, directory: &Path) -> io::Result<()> {
        let fresh = directory.join(FRESH_FILE);
        let mut file = File::create(&fresh)?;
        file.write_all(&serde_json::to_vec(self)?)?;
        file.sync_all()?;
        fs::rename(fresh, directory.join(FILE))
    }
}

/// Keeps the manifest current, until the result is dropped.
pub(super) fn start(
    database: Database,
    keyspaces: Keyspaces,
    directory: PathBuf,
    writing: Arc<Mutex<Sealer>>,
) -> io::Result<Watch> {
    // Fjall does not sync the names of its keyspaces' folders.
    let own = folder_of(&directory, OWN_KEYSPACE);
    File::open(own.with_file_name(""))?.sync_all()?;
    let own = KeyspaceState { version: current_version(&own)?.0, unflushed: None };
    let written = Manifest { keyspaces: [(OWN_KEYSPACE, own)].into(), ..Manifest::default() };
    let mut recorder =
        Recorder { database: database.clone(), keyspaces, directory, writing, written };
    recorder.look();
    Watch::start("engine manifest", database, move || {
        recorder.look();
        LOOK_EVERY
    })
}

struct Recorder {
    database: Database,
    keyspaces: Keyspaces,
    directory: PathBuf,
    writing: Arc<Mutex<Sealer>>,
    written: Manifest,
}

impl Recorder {
    fn look(&mut self) {
        if let Err(error) = self.record() {
            tracing::debug!(%error, "cannot write the engine's manifest; will retry");
        }
    }

    fn record(&mut self) -> io::Result<()> {
        let manifest = self.observe()?;
        if manifest == self.written {
            return Ok(());
        }
        // Observe, sync, write: the manifest names only synced rows. The first sync shortens the second, which blocks writers.
        File::open(journal_path(&self.directory, manifest.newest_journal))?.sync_data()?;
        let writing = self.writing.lock();
        self.database.persist(PersistMode::SyncAll).map_err(io::Error::other)?;
        drop(writing);
        manifest.write(&self.directory)?;
        self.written = manifest;
        Ok(())
    }

    fn observe(&self) -> io::Result<Manifest> {
        let mut keyspaces = self.written.keyspaces.clone();
        for keyspace in &self.keyspaces.0 {
            // The version first: it has no row of a memtable that is still active afterwards.
            let version = keyspace.tree.current_version().id();
            let known = keyspaces.get(&keyspace.id()).filter(|known| known.version == version);
            let unflushed = known
                .and_then(|known| known.unflushed)
                .or_else(|| keyspace.tree.active_memtable().iter().map(|row| row.key.seqno).min());
            keyspaces.insert(keyspace.id(), KeyspaceState { version, unflushed });
        }
        let numbers = journals(&self.directory)?;
        let newest_journal = numbers.iter().copied().max().ok_or(io::ErrorKind::NotFound)?;
        let mut sealed_journals = BTreeMap::new();
        for number in numbers.into_iter().filter(|number| *number < newest_journal) {
            let length = match self.written.sealed_journals.get(&number) {
                Some(length) => *length,
                None => journal::sealed_length(&journal_path(&self.directory, number))?,
            };
            sealed_journals.insert(number, length);
        }
        Ok(Manifest { keyspaces, newest_journal, sealed_journals })
    }
}

impl Drop for Recorder {
    fn drop(&mut self) {
        self.look();
    }
}
