//! Requests about the backup store, to the leader of the meta group. Release 0.2 refuses them.

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreMessage {
    pub request: StoreRequest,
    /// Time left for the request.
    pub deadline_millis: u32,
}

/// The answer to each is `Done`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum StoreRequest {
    /// Confirm a marker whose sequence number is greater than `above`.
    Mark {
        above: u64,
        /// Timestamp of the newest change that the sender will write.
        reach: u64,
    },
    /// List the markers now.
    Look,
    /// The history with this number has changes that the sender's group never made.
    OtherWriter { history: u32 },
    /// Stop waiting for the missing files of the history with this number.
    BeginHistory { after: u32 },
    /// Begin a check of all backups and recovery windows.
    Check {
        reads_contents: bool,
        /// The check counts as begun at this time, or later.
        at_millis: u64,
    },
    /// Give up the backups that keep the data of deleted tables with this name.
    AbandonLastBackup { table: String },
}
