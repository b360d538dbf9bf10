//! The flags of `backup-store` and `adopt-copy`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::AdminArgs;

/// Flags of `backup-store`.
#[derive(Debug, Args)]
pub struct BackupStoreArgs {
    /// What to do with the backup store.
    #[command(subcommand)]
    pub command: BackupStoreCommand,
}

/// The commands of `backup-store`.
#[derive(Debug, Subcommand)]
pub enum BackupStoreCommand {
    /// Check now that the store has every file that a restore would read. Waits, and fails if there are warnings.
    Check {
        /// Also download every file and compare its checksum.
        #[arg(long)]
        contents: bool,
        /// The node to ask, and the key to sign with.
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Stop waiting for a store that has lost the cluster's files, and begin a new history in it.
    BeginHistory {
        /// The node to ask, and the key to sign with.
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Abandon the last backup of a deleted table, so that the nodes remove its data. The table is then permanently lost.
    AbandonLastBackup {
        /// Name of the deleted table.
        table: String,
        /// The node to ask, and the key to sign with.
        #[command(flatten)]
        admin: AdminArgs,
    },
}

/// Flags of `adopt-copy`.
#[derive(Debug, Args)]
pub struct AdoptCopyArgs {
    /// Name of the copy, such as `staging`. The new cluster id is derived from it, so give the same name for every volume of the copy.
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub name: String,
    /// Data directory of the copy. No node may be running on it. Repeatable.
    #[arg(long = "data-dir", value_name = "DIR", required = true)]
    pub data_dirs: Vec<PathBuf>,
}
