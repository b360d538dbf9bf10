//! The file `lineage` of a volume.
//!
//! It holds its own creation time. A clone made file by file has another one, so the node can tell a clone from the original. A snapshot
//! of the block device keeps the time.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::path::PathBuf;
use std::time::{Duration, SystemTime};
use std::{fs, io};

use serde::{Deserialize, Serialize};
use stator_replication::{DiskDirectory, SyncedBatch};
use stator_volume::identity::volume::LOG;

use super::record::Record;

const FILE: &str = "lineage";
const FRESH_FILE: &str = "lineage.new";

/// Keeps a [`Record`] across crashes.
pub trait RecordStore: Send + Sync {
    /// Returns only a record that is durable.
    fn read(&self) -> io::Result<Option<Record>>;
    /// Blocks until the record is durable.
    fn write(&self, record: &Record) -> io::Result<()>;
}

/// Keeps the record in the file `lineage` of a volume's directory.
pub struct RecordFile {
    /// The volume's directory.
    pub directory: PathBuf,
}

/// What the file holds: the record, and what shows a clone or an older log.
#[derive(Serialize, Deserialize)]
struct Contents {
    /// Since 1970. `None` if the file system keeps no creation times.
    created: Option<Duration>,
    record: Record,
    /// Peers assume that the version in `record` describes the log, so the log must not be older.
    log: Option<SyncedBatch>,
}

/// Returns the contents of the file for an empty volume that begins with `record`.
pub(super) fn first_contents(record: Record) -> String {
    serde_json::to_string(&Contents { created: None, record, log: None }).unwrap_or_default()
}

impl RecordFile {
    /// Returns the log's synced position as the file records it. `None` if the file is missing or damaged.
    pub(super) fn synced_batch(&self) -> Option<SyncedBatch> {
        serde_json::from_slice::<Contents>(&fs::read(self.directory.join(FILE)).ok()?).ok()?.log
    }
}

fn created(file: &File) -> Option<Duration> {
    file.metadata().ok()?.created().ok()?.duration_since(SystemTime::UNIX_EPOCH).ok()
}

impl RecordStore for RecordFile {
    fn read(&self) -> io::Result<Option<Record>> {
        let mut file = match File::open(self.directory.join(FILE)) {
            Err(problem) if problem.kind() == io::ErrorKind::NotFound => return Ok(None),
            opened => opened?,
        };
        let mut json = Vec::new();
        file.read_to_end(&mut json)?;
        // The last process may have ended between its rename and its sync.
        File::open(&self.directory)?.sync_all()?;
        match serde_json::from_slice(&json) {
            Ok(Contents { created: noted, mut record, .. }) => {
                record.is_unconfirmed |=
                    noted.zip(created(&file)).is_some_and(|(noted, now)| noted != now);
                Ok(Some(record))
            }
            Err(problem) => {
                tracing::warn!(%problem, "the file `lineage` is damaged; peers will treat this volume as outdated");
                Ok(None)
            }
        }
    }

    fn write(&self, record: &Record) -> io::Result<()> {
        let fresh = self.directory.join(FRESH_FILE);
        let mut file = File::create(&fresh)?;
        let log = SyncedBatch::read(&DiskDirectory::existing(&self.directory.join(LOG)))?;
        let contents = Contents { created: created(&file), record: record.clone(), log };
        file.write_all(&serde_json::to_vec(&contents)?)?;
        file.sync_all()?;
        fs::rename(&fresh, self.directory.join(FILE))?;
        File::open(&self.directory)?.sync_all()
    }
}

#[cfg(test)]
mod tests {
    use stator_replication::NodeId;

    use super::*;

    #[test]
    fn a_renamed_directory_is_the_original_and_a_copy_is_not() {
        let root = tempfile::tempdir().unwrap();
        let [first, renamed, copy] =
            ["a", "b", "c"].map(|name| RecordFile { directory: root.path().join(name) });
        fs::create_dir(&first.directory).unwrap();
        assert_eq!(first.read().unwrap(), None);
        first.write(&Record::new(NodeId(3))).unwrap();
        fs::rename(&first.directory, &renamed.directory).unwrap();
        assert_eq!(renamed.read().unwrap(), Some(Record::new(NodeId(3))));

        // File systems take creation times from a coarse clock.
        std::thread::sleep(Duration::from_millis(20));
        fs::create_dir(&copy.directory).unwrap();
        fs::copy(renamed.directory.join(FILE), copy.directory.join(FILE)).unwrap();
        let has_times = created(&File::open(root.path()).unwrap()).is_some();
        assert_eq!(copy.read().unwrap().unwrap().is_unconfirmed, has_times);
    }
}
