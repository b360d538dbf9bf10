//! The flags of `stator migrate`.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::{Args, Subcommand, value_parser};
use stator_consumer::state::DEFAULT_TABLE;

use super::Output;

const RUN_HELP: &str = "The source's key comes from STATOR_SOURCE_ACCESS_KEY_ID, \
STATOR_SOURCE_SECRET_ACCESS_KEY and STATOR_SOURCE_SESSION_TOKEN, or from the folder that \
STATOR_SOURCE_CREDENTIALS_DIR names, unless a flag names another way. \
The flags under Endpoint and Kubernetes name the target.

Example:
  stator migrate run orders --source-table orders --source-profile amazon \\
    --source-endpoint https://dynamodb.eu-west-1.amazonaws.com --source-region eu-west-1";

/// The commands of `stator migrate`.
#[derive(Debug, Subcommand)]
pub enum MigrateCommand {
    /// Begin or resume a migration: copy the table, and replay its changes until `finish`.
    Run(Box<MigrateOptions>),
    /// Say that the source's writers have stopped, and wait until the tables are compared.
    Finish {
        /// The migration to finish.
        #[command(flatten)]
        migration: MigrationName,
        /// Do not wait until the migration is done.
        #[arg(long)]
        no_wait: bool,
        /// How the tables are compared.
        #[command(flatten)]
        options: MigrateFinishOptions,
    },
    /// Show the phase, the progress, the lag, and how long the writers would pause.
    Status {
        /// The migration to show.
        #[command(flatten)]
        migration: MigrationName,
        /// The output format.
        #[arg(long, short, value_enum, default_value = "table")]
        output: Output,
    },
    /// Delete the state of a migration. Both tables stay.
    Delete {
        /// The migration whose state is deleted.
        #[command(flatten)]
        migration: MigrationName,
        /// Do not ask for confirmation.
        #[arg(long, short)]
        yes: bool,
    },
}

/// The arguments that identify a migration: its name and its state table.
#[derive(Debug, Args)]
pub struct MigrationName {
    /// The name of the migration.
    #[arg(value_parser = name)]
    pub name: String,
    /// The table at the target's endpoint that keeps the state.
    #[arg(long, value_name = "TABLE", default_value = DEFAULT_TABLE)]
    pub state_table: String,
}

/// The flags of `stator migrate finish` that choose the comparison and its speed.
#[derive(Debug, Args)]
pub struct MigrateFinishOptions {
    /// Compare all items, and do not trust the stream. The writers' pause then lasts a scan of the source.
    #[arg(long)]
    pub full_comparison: bool,
    /// The share of the source's read capacity to use while the writers pause. Default: the rate of `migrate run`.
    #[arg(long, value_name = "PERCENT", value_parser = value_parser!(u8).range(1..=100))]
    pub capacity_percent: Option<u8>,
    /// Read units per second to use while the writers pause, in place of a share.
    #[arg(long, value_name = "UNITS", conflicts_with = "capacity_percent", value_parser = value_parser!(u64).range(1..))]
    pub read_units: Option<u64>,
}

/// The flags of `stator migrate run`.
#[derive(Debug, Args)]
#[command(after_help = RUN_HELP)]
pub struct MigrateOptions {
    /// The migration to begin or resume.
    #[command(flatten)]
    pub migration: MigrationName,
    /// The target table. It must be empty, or missing. Default: the name of the source table.
    #[arg(long)]
    pub table: Option<String>,
    /// Enable the source's stream if it is off. Nothing else is ever written to the source.
    #[arg(long)]
    pub enable_stream: bool,
    /// The share of the source's read capacity to use. On demand, the capacity is the table's maximum, or else its warm throughput.
    #[arg(long, value_name = "PERCENT", default_value_t = 25, value_parser = value_parser!(u8).range(1..=100))]
    pub capacity_percent: u8,
    /// Read units per second to use, in place of a share.
    #[arg(long, value_name = "UNITS", conflicts_with = "capacity_percent", value_parser = value_parser!(u64).range(1..))]
    pub read_units: Option<u64>,
    /// Number of segments to scan in parallel. A resumed copy keeps the number that it began with.
    #[arg(long, default_value_t = 4, value_parser = value_parser!(u16).range(1..=256))]
    pub segments: u16,
    /// How long the source's stream keeps records. A copy that takes longer fails.
    #[arg(long, value_name = "SECONDS", default_value_t = 86_400, value_parser = value_parser!(u64).range(1..))]
    pub stream_retention_seconds: u64,
    /// The source's writers have stopped: compare the tables after the replay, and end.
    #[arg(long)]
    pub finish: bool,
    /// Compare all items after the writers have stopped, and none before. Their pause then lasts a scan of the source.
    #[arg(long)]
    pub full_comparison: bool,
    /// Serve liveness, readiness and metrics at this address.
    #[arg(long, value_name = "ADDRESS")]
    pub ops_listen: Option<SocketAddr>,
    /// Keep running, idle, after the migration is done or has failed. For a Deployment.
    #[arg(long)]
    pub stay: bool,
    /// The source table, and how to reach it.
    #[command(flatten)]
    pub source: SourceOptions,
}

/// The flags that name the source table, its endpoint and its credentials.
#[derive(Debug, Args)]
#[command(next_help_heading = "Source")]
pub struct SourceOptions {
    /// The table to migrate.
    #[arg(long, value_name = "TABLE")]
    pub source_table: String,
    /// The URL of the source's DynamoDB API.
    #[arg(long, value_name = "URL")]
    pub source_endpoint: String,
    /// The URL of the source's DynamoDB Streams. Default: --source-endpoint, or Amazon's host for streams in its Region.
    #[arg(long, value_name = "URL")]
    pub source_streams_endpoint: Option<String>,
    /// The Region of the source.
    #[arg(long, value_name = "REGION")]
    pub source_region: String,
    /// The profile of ~/.aws/credentials and ~/.aws/config that gives the source's credentials.
    #[arg(long, value_name = "PROFILE")]
    pub source_profile: Option<String>,
    /// Call the source with the role in AWS_ROLE_ARN. The target then needs an access key.
    #[arg(long, conflicts_with = "source_profile")]
    pub source_web_identity: bool,
    /// CA certificates (PEM) to verify the source against; also read from the ca_bundle of --source-profile.
    #[arg(long, value_name = "FILE", default_value = stator_kit::tls::SYSTEM_CA_FILE)]
    pub source_ca_file: PathBuf,
}

/// The name becomes a label of metrics.
fn name(text: &str) -> Result<String, &'static str> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "_-.".contains(c);
    if (1..=255).contains(&text.len()) && text.chars().all(is_plain) {
        return Ok(text.to_owned());
    }
    Err("1 to 255 letters, digits, underscores, hyphens and dots")
}
