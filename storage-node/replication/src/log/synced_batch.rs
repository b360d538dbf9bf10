//! A lower bound on the log that is kept outside its directory. It shows a directory that was rolled back with its watermark.

use std::io;

use serde::{Deserialize, Serialize};

use super::recovery::recover;
use stator_log_directory::LogDirectory;
use stator_log_directory::watermark::Watermark;

/// A batch that the log with this salt has synced.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct SyncedBatch {
    salt: u64,
    batch: u64,
}

impl SyncedBatch {
    /// The newest batch that the watermark names. The log may be open.
    ///
    /// # Errors
    /// Any error of the file system.
    pub fn read(directory: &dyn LogDirectory) -> io::Result<Option<Self>> {
        let watermark = Watermark::read(directory)?;
        Ok(watermark.map(|watermark| Self { salt: watermark.salt, batch: watermark.last_batch }))
    }

    /// Checks a log that is not open. A log with another salt passes, because a repair begins a new log.
    ///
    /// # Errors
    /// [`io::ErrorKind::InvalidData`] if the log ends before this batch, and the errors of opening the log.
    pub fn check(self, directory: &dyn LogDirectory) -> io::Result<()> {
        if Self::read(directory)?.is_some_and(|newest| newest.batch >= self.batch) {
            return Ok(());
        }
        // After a power loss, the watermark may lag behind the segments.
        let log = recover(directory)?;
        if log.salt == Some(self.salt) && log.next_batch <= self.batch {
            let message = format!(
                "the directory log is outdated: it ends before batch {}, which it had synced",
                self.batch
            );
            return Err(io::Error::new(io::ErrorKind::InvalidData, message));
        }
        Ok(())
    }
}
