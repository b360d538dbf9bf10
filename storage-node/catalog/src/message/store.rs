//! Requests about the backup store, to the leader of the meta group. Release 0.2 refuses them.

use serde::{Deserialize, Serialize};

/// A request about the backup store, with its deadline.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreMessage {
    /// What the leader of the meta group is asked to do.
    pub request: StoreRequest,
    /// Time left for the request.
    pub deadline_millis: u32,
}

/// What a [`StoreMessage`] asks of the leader of the meta group. The answer to each is `Done`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum StoreRequest {
    /// Confirm a marker whose sequence number is greater than `above`.
    Mark {
        /// The sequence number that the marker must exceed.
        above: u64,
        /// Timestamp of the newest change that the sender will write.
        reach: u64,
    },
    /// List the markers now.
    Look,
    /// The history with this number has changes that the sender's group never made.
    OtherWriter {
        /// Number of the history in which the sender found the changes.
        history: u32,
    },
    /// Stop waiting for the missing files of the history with this number.
    BeginHistory {
        /// Number of the history to leave.
        after: u32,
    },
    /// Begin a check of all backups and recovery windows.
    Check {
        /// Whether the check reads the files, and does not only list them.
        reads_contents: bool,
        /// The check counts as begun at this time, or later.
        at_millis: u64,
    },
    /// Give up the backups that keep the data of deleted tables with this name.
    AbandonLastBackup {
        /// The name that clients gave the tables.
        table: String,
    },
}
