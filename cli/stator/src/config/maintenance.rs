//! The flags of the commands that repair, check and upgrade a cluster.

use clap::{Args, Subcommand};
use jiff::{Span, SpanRelativeTo};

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
    /// Remove old records from the stream of a table, to free disk space. Names the readers that lose records first.
    TrimStream(TrimStreamOptions),
    /// Move a table's partitions into as few groups as their nodes need, which makes its writes cheaper. This copies its items.
    Pack {
        /// The table.
        table: String,
    },
    /// Check the backup store, or recover from its loss.
    #[command(subcommand)]
    BackupStore(BackupStoreCommand),
}

/// The flags of `stator trim-stream`.
#[derive(Debug, Args)]
pub struct TrimStreamOptions {
    /// The table.
    pub table: String,
    /// The age of the oldest record that stays, such as 30m or 2h. With 0s, no record stays.
    #[arg(long, value_name = "AGE", value_parser = seconds)]
    pub keep: u64,
    /// Trim the streams of the deleted tables of this name, and not that of the existing one.
    #[arg(long)]
    pub deleted: bool,
    /// Only name the readers that would lose records.
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask for confirmation.
    #[arg(long, short)]
    pub yes: bool,
}

fn seconds(text: &str) -> Result<u64, &'static str> {
    let span =
        text.parse::<Span>().and_then(|span| span.to_duration(SpanRelativeTo::days_are_24_hours()));
    let seconds = span.ok().and_then(|span| u64::try_from(span.as_secs()).ok());
    seconds.ok_or("write a number with a unit, such as 90s, 30m or 2h")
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
