//! The flags of the commands that repair, check and upgrade a cluster.

use clap::Subcommand;

/// The commands that repair, check and upgrade a cluster. `storage-node` has most of them under the same names.
#[derive(Debug, Subcommand)]
pub enum MaintenanceCommand {
    /// Replace a node that has lost its volume. The node must be running with an empty volume.
    ReplaceNode {
        /// The storage node, as `status` lists it. On Kubernetes: its pod.
        node: String,
        /// Where the process with the empty volume runs, if that is a new machine. The node has this address from then on.
        #[arg(long, value_name = "HOST:PORT")]
        address: Option<String>,
    },
    /// Confirm the time of the cluster after its clocks have jumped forward. Expiry and retention then go by that time.
    TrustClock,
    /// Remove a node from its cluster, after its replicas have moved. The same as `drain --replicas`.
    RemoveNode {
        /// The storage node, as `status` lists it.
        node: String,
        /// Do not wait until the node has left.
        #[arg(long)]
        no_wait: bool,
    },
    /// Cancel the removal of a node. The same as `drain --cancel`.
    KeepNode {
        /// The storage node, as `status` lists it.
        node: String,
    },
    /// Have all nodes verify their files and compare their replicas now, and wait for the results.
    Scrub {
        /// Return as soon as the nodes have begun.
        #[arg(long)]
        no_wait: bool,
    },
    /// Raise the format level of a cluster. This cannot be undone: older programs refuse the volumes afterwards.
    RaiseFormats {
        /// The format level to raise the cluster to. Default: the newest that its nodes know.
        #[arg(long, value_parser = clap::value_parser!(u8).range(1..))]
        level: Option<u8>,
        /// Do not ask for confirmation.
        #[arg(long, short)]
        yes: bool,
    },
    /// Check the backup store, or recover from its loss.
    #[command(subcommand)]
    BackupStore(BackupStoreCommand),
}

/// The subcommands of `backup-store`.
#[derive(Debug, Subcommand)]
pub enum BackupStoreCommand {
    /// Check now that the store has every file that a restore would read, and wait for the result.
    Check {
        /// Also download every file and compare its checksum.
        #[arg(long)]
        contents: bool,
    },
    /// Stop waiting for a store that has lost the cluster's files, and begin a new history in it.
    BeginHistory,
    /// Abandon the last backup of a deleted table, so that the nodes remove its data. The table is then permanently lost.
    AbandonLastBackup {
        /// The name of the deleted table.
        table: String,
        /// Do not ask for confirmation.
        #[arg(long, short)]
        yes: bool,
    },
}
