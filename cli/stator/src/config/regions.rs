//! The flags of the commands for global tables.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::Output;

/// The commands of `stator peer`.
#[derive(Debug, Subcommand)]
pub enum PeerCommand {
    /// Pair with other clusters through a directory. Run it once for each cluster, at the same time.
    Exchange {
        /// The Regions to trust.
        #[arg(required = true, value_name = "REGION")]
        others: Vec<String>,
        /// Where other Regions reach this cluster.
        #[command(flatten)]
        own: OwnAddress,
        /// Where this command writes its peer file, and waits for those of the other Regions.
        #[arg(long, default_value = ".")]
        dir: PathBuf,
    },
    /// Print this cluster's peer file: Region, address and certificate. It has no secret.
    Show(OwnAddress),
    /// Trust another cluster. This replaces an earlier peer of its Region.
    Add {
        /// Its peer file, or - for standard input.
        file: PathBuf,
    },
    /// Replace this cluster's authority in all paired Regions, while replication goes on. Earlier copies of its volumes then read nothing.
    Rotate {
        /// Wait up to this many seconds. The rotation continues afterwards.
        #[arg(long, value_name = "SECONDS", default_value = "60")]
        wait: u32,
    },
    /// List the paired Regions.
    List,
    /// Stop trusting a Region. Its tables stay replicas until `stator replica remove`.
    Remove {
        /// The Region.
        #[arg(value_name = "REGION")]
        other: String,
    },
}

/// The flag with the address that this cluster's peer file names.
#[derive(Debug, Args)]
pub struct OwnAddress {
    /// Where other Regions reach this cluster's replication port. Separate several addresses with commas.
    #[arg(long, value_name = "HOST:PORT")]
    pub address: String,
}

/// The commands of `stator replica`.
#[derive(Debug, Subcommand)]
pub enum ReplicaCommand {
    /// Show state, lag and last contact of the other Regions.
    Status {
        /// Only this table.
        table: Option<String>,
        /// Wait up to this many seconds until this Region has every change that the others have made so far.
        #[arg(long, value_name = "SECONDS", default_value = "0")]
        wait: u32,
        /// The output format.
        #[arg(long, short, value_enum, default_value = "table")]
        output: Output,
    },
    /// Create the table in another Region, as a replica of this one.
    Create(TableAndRegion),
    /// Replicate with existing tables in other Regions. Run it in each Region.
    Join {
        /// The table.
        table: String,
        /// The other Regions.
        #[arg(required = true, value_name = "REGION")]
        others: Vec<String>,
        /// Join even if both tables have items. For each key the later write wins.
        #[arg(long)]
        merge: bool,
    },
    /// Remove another Region from the table, without its help. It keeps its items.
    Remove(TableAndRegion),
    /// End replication in this Region, and keep the items.
    Detach {
        /// The table.
        table: String,
    },
    /// Complete the deletion or disassociation of this Region's replica, and give up the writes that no other Region has.
    Force {
        /// The table.
        table: String,
        /// Do not ask for confirmation.
        #[arg(long, short)]
        yes: bool,
    },
    /// Bring back a table that was restored, rolled back or detached. It loses the items that other Regions have deleted, and adopts
    /// their settings.
    Rejoin {
        /// The table.
        table: String,
        /// The other Regions. A table that was restored from a backup needs them.
        #[arg(value_name = "REGION")]
        others: Vec<String>,
        /// Keep old items that the other Regions lack. Use it in one Region if all were restored.
        #[arg(long)]
        keep_items: bool,
        /// Only count what would change.
        #[arg(long, conflicts_with = "keep_items")]
        dry_run: bool,
    },
}

/// The arguments that name one replica of a global table.
#[derive(Debug, Args)]
pub struct TableAndRegion {
    /// The table.
    pub table: String,
    /// The other Region.
    #[arg(value_name = "REGION")]
    pub other: String,
}
