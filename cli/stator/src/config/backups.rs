//! The flags of the commands for backups.

use clap::{ArgGroup, Args};

use super::{Output, time};

const RESTORE_EXAMPLES: &str = "Examples:
  stator restore orders-copy --backup before-migration
  stator restore orders-then --from orders --at 2026-05-01T11:59:59Z";

/// The flags of `stator backup`.
#[derive(Debug, Args)]
pub struct BackupOptions {
    /// The table.
    pub table: String,
    /// The name of the backup. Default: the table's name and the time.
    pub name: Option<String>,
    /// Do not wait until the backup is available.
    #[arg(long)]
    pub no_wait: bool,
}

/// The flags of `stator backups`.
#[derive(Debug, Args)]
pub struct BackupsOptions {
    /// Only the backups of this table.
    pub table: Option<String>,
    /// The output format.
    #[arg(long, short, value_enum, default_value = "table")]
    pub output: Output,
}

/// The flags of `stator delete-backup`.
#[derive(Debug, Args)]
pub struct DeleteBackupOptions {
    /// The backup's ARN, or its name if that is unique.
    pub backup: String,
    /// Do not ask for confirmation.
    #[arg(long, short)]
    pub yes: bool,
}

/// The flags of `stator restore`.
#[derive(Debug, Args)]
#[command(after_help = RESTORE_EXAMPLES, group = ArgGroup::new("source").required(true))]
pub struct RestoreOptions {
    /// The table to create.
    pub new_table: String,
    /// The backup's ARN, or its name if that is unique.
    #[arg(long, group = "source")]
    pub backup: Option<String>,
    /// A table with point-in-time recovery.
    #[arg(long, value_name = "TABLE", group = "source")]
    pub from: Option<String>,
    /// With --from: the time, such as 2026-05-01T12:00:00Z. Default: the latest restorable time.
    #[arg(long, value_name = "TIME", value_parser = time, conflicts_with = "backup")]
    pub at: Option<f64>,
    /// Do not wait until the table is active.
    #[arg(long)]
    pub no_wait: bool,
}
