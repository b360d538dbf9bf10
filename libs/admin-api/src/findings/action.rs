//! The machine-readable remedy of a finding.

use serde::{Deserialize, Serialize};

/// What an administrator does about a finding. The remedy's text states the preconditions, such as that a volume is really lost.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "camelCase")]
pub enum Action {
    /// Nothing: the problem ends by itself, or with the remedy of another finding.
    Wait,
    /// Start these nodes with their volumes.
    Start {
        /// The names of the nodes.
        nodes: Vec<String>,
    },
    /// Put the volumes of these nodes aside, and start the nodes with empty ones.
    StartEmpty {
        /// The names of the nodes.
        nodes: Vec<String>,
    },
    /// Stop the process that calls under this name from another address.
    StopStranger {
        /// The member's name.
        node: String,
    },
    /// Run `replace-node`.
    ReplaceNode {
        /// The member's name.
        node: String,
        /// The value of `--address`.
        address: Option<String>,
    },
    /// Run `choose-state`.
    ChooseState {
        /// Whether it needs `--discard`, and so may lose writes.
        discard: bool,
    },
    /// Run `raise-formats`.
    RaiseFormats,
    /// Run `trust-clock` if the time is right, and correct the clocks otherwise.
    TrustClock,
    /// Correct the clocks.
    SynchronizeClocks,
    /// Repair the network.
    RepairNetwork,
    /// Run `backup-store check`.
    CheckBackups,
    /// Run `trim-stream`. Readers lose the records that they have not read.
    TrimStream {
        /// The name of the table.
        table: String,
        /// Whether it needs `--deleted`.
        deleted: bool,
    },
    /// Delete items of a table, or the table.
    DeleteItems {
        /// The name of the table.
        table: String,
    },
    /// Delete a table. The disks are too full for deletions of items.
    DeleteTable {
        /// The name of the table.
        table: String,
    },
    /// Let the last backup of a deleted table finish, or run `backup-store abandon-last-backup`.
    AbandonLastBackup {
        /// The name that the table had.
        table: String,
    },
    /// Repair the backup store, or the link to the Region, for which the changes of a table wait.
    DrainChangeLog {
        /// The name of the table.
        table: String,
    },
    /// Remove the files of other programs from a node's disk.
    RemoveOtherFiles {
        /// The member's name.
        node: String,
    },
    /// Send fewer or cheaper requests to a table, or add capacity.
    ReduceLoad {
        /// The name of the table.
        table: String,
    },
    /// Follow the text. An action of a later release is read as this one.
    #[default]
    #[serde(other)]
    Other,
}
