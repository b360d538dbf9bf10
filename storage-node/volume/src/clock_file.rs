//! The file `clock` of a volume, by which a node notices that its clock has jumped while it was stopped.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use crate::clock_jumps::ClockRecord;

/// Reads and writes the file. Older releases ignore it.
#[derive(Clone, Debug)]
pub struct ClockFile {
    directory: PathBuf,
}

impl ClockFile {
    /// Returns the clock file of the volume in `directory`.
    #[must_use]
    pub fn of(directory: &Path) -> Self {
        Self { directory: directory.to_owned() }
    }

    /// Returns the record; `None` if the file is missing or damaged.
    #[must_use]
    pub fn read(&self) -> Option<ClockRecord> {
        serde_json::from_slice(&fs::read(self.directory.join("clock")).ok()?).ok()
    }

    /// Replaces the record, and blocks until it is durable.
    ///
    /// # Errors
    /// Any error of the file system.
    pub fn write(&self, record: &ClockRecord) -> io::Result<()> {
        replace(&self.directory, "clock", &serde_json::to_vec(record)?)
    }
}

/// Replaces a small file of a volume as a whole, durably.
pub(crate) fn replace(directory: &Path, name: &str, contents: &[u8]) -> io::Result<()> {
    let fresh = directory.join(format!("{name}.new"));
    let mut file = File::create(&fresh)?;
    file.write_all(contents)?;
    file.sync_all()?;
    fs::rename(&fresh, directory.join(name))?;
    File::open(directory)?.sync_all()
}
