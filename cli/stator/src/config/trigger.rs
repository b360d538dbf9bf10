//! The flags of the commands for triggers.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::{ArgAction, Args, Subcommand};
use jiff::Timestamp;
use stator_consumer::reader::OLDEST;
use stator_consumer::state::DEFAULT_TABLE;
use stator_consumer::trigger::parse_time;
use stator_kit::telemetry::TelemetryArgs;

use super::Output;

const RUN_EXAMPLES: &str = r#"Examples:
  stator trigger run mail --table orders --url http://localhost:8080/
  stator trigger run mail --table orders --url http://localhost:8080/ --filter '{"eventName": ["INSERT"]}'
  stator trigger run mail --config mail.json"#;

/// The commands of `stator trigger`.
#[derive(Debug, Subcommand)]
pub enum TriggerCommand {
    /// Run a worker until SIGTERM or Ctrl-C. Workers with the same name and settings share the shards.
    Run(Box<TriggerRunOptions>),
    /// Show lag, counts, blocked records and the last error.
    Status {
        /// The trigger to show.
        #[command(flatten)]
        trigger: TriggerName,
        /// The output format.
        #[arg(long, short, value_enum, default_value = "table")]
        output: Output,
    },
    /// List the triggers.
    List {
        /// The table that holds the checkpoints.
        #[arg(long, value_name = "TABLE", default_value = DEFAULT_TABLE)]
        state_table: String,
        /// The output format.
        #[arg(long, short, value_enum, default_value = "table")]
        output: Output,
    },
    /// Stop delivering. Records still expire from the stream.
    Pause(TriggerName),
    /// Continue after a pause.
    Resume(TriggerName),
    /// Print the records of the blocked batches, as JSON lines.
    Show {
        /// The trigger that is blocked.
        #[command(flatten)]
        trigger: TriggerName,
        /// The URL of DynamoDB Streams, if it is not at --endpoint.
        #[arg(long, value_name = "URL")]
        streams_endpoint: Option<String>,
    },
    /// Give up a record of a blocked batch. Only the failure destination gets it.
    Skip {
        /// The trigger that is blocked.
        #[command(flatten)]
        trigger: TriggerName,
        /// The record, as `status` or `show` names it.
        #[arg(value_parser = sequence_number)]
        sequence_number: String,
        /// The record's shard. It is needed if the number lies in the batches of several shards.
        #[arg(long, value_name = "ID")]
        shard: Option<String>,
    },
    /// Clear the reports of discarded records and of a gap between two streams.
    Acknowledge(TriggerName),
    /// Deliver the stream's records again, from a time on.
    Replay {
        /// The trigger that delivers the records again.
        #[command(flatten)]
        trigger: TriggerName,
        /// TRIM_HORIZON, or a time such as 2026-05-01T12:00:00Z. Without an offset it is in UTC.
        #[arg(long, value_name = "TIME", value_parser = replay_time)]
        from: Timestamp,
    },
    /// Delete the checkpoints and counts of a trigger whose workers have stopped.
    Delete {
        /// The trigger whose state is deleted.
        #[command(flatten)]
        trigger: TriggerName,
        /// Do not ask for confirmation.
        #[arg(long, short)]
        yes: bool,
    },
}

/// The arguments that identify a trigger: its name and its state table.
#[derive(Debug, Args)]
pub struct TriggerName {
    /// The trigger.
    #[arg(value_parser = name)]
    pub name: String,
    /// The table that holds the checkpoints. A worker creates it if it is missing.
    #[arg(long, value_name = "TABLE", default_value = DEFAULT_TABLE)]
    pub state_table: String,
}

/// The flags of `stator trigger run`.
#[derive(Debug, Args)]
#[command(after_help = RUN_EXAMPLES)]
pub struct TriggerRunOptions {
    /// The trigger that the worker belongs to.
    #[command(flatten)]
    pub trigger: TriggerName,
    /// What the trigger delivers, and where to.
    #[command(flatten)]
    pub settings: TriggerSettingsOptions,
    /// Pause or resume all workers of the trigger at the start.
    #[arg(long, action = ArgAction::Set)]
    pub paused: Option<bool>,
    /// Replay from this time, or from TRIM_HORIZON. A restart with the same value does not replay again.
    #[arg(long, value_name = "TIME", value_parser = replay_time)]
    pub replay_from: Option<Timestamp>,
    /// The URL of DynamoDB Streams, if it is not at --endpoint.
    #[arg(long, value_name = "URL")]
    pub streams_endpoint: Option<String>,
    /// Serve liveness, readiness and metrics at this address.
    #[arg(long, value_name = "ADDRESS")]
    pub ops_listen: Option<SocketAddr>,
    /// The flags for logging.
    #[command(flatten)]
    pub telemetry: TelemetryArgs,
}

/// The flags that give a trigger's settings, as JSON or one by one.
#[derive(Debug, Args)]
pub struct TriggerSettingsOptions {
    /// The settings, as the JSON of Lambda's CreateEventSourceMapping. Flags override its members.
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// The JSON itself. --config takes precedence.
    #[arg(long, value_name = "JSON", env = "STATOR_TRIGGER_JSON", hide_env_values = true)]
    pub config_json: Option<String>,
    /// The table whose changes are delivered.
    #[arg(long, short, required_unless_present_any = ["config", "config_json"])]
    pub table: Option<String>,
    /// The handler's URL, an s3://, gs://, az:// or file:// URL for files, or the ARN of a Kinesis or Firehose stream.
    #[arg(long, required_unless_present_any = ["config", "config_json"])]
    pub url: Option<String>,
    /// Keep a copy of the table, and its changes, as Parquet files at --url.
    #[arg(long, requires = "url")]
    pub parquet: bool,
    /// Renew the Parquet copy as it ages, and delete its predecessor, with that part of the history, this long afterwards.
    #[arg(long, value_name = "SECONDS", requires = "parquet")]
    pub retire_after_seconds: Option<u32>,
    /// The most records in a batch. Default: 100, and 10000 for files.
    #[arg(long, value_name = "RECORDS")]
    pub batch_size: Option<u32>,
    /// Where a new trigger begins: LATEST, TRIM_HORIZON, or a time. Default: LATEST.
    #[arg(long, value_name = "POSITION")]
    pub starting_position: Option<String>,
    /// Deliver only the records that match this pattern. With several, one must match. It also takes
    /// {"Filters": […]}, and file://PATH.
    #[arg(long, value_name = "JSON")]
    pub filter: Vec<String>,
}

/// The name becomes part of metric labels, object keys and ARNs.
fn name(text: &str) -> Result<String, &'static str> {
    let is_valid = text.len() <= 253
        && text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "_.-".contains(c));
    is_valid.then(|| text.to_owned()).ok_or(
        "a name has up to 253 letters, digits, underscores, dots or hyphens, and begins with a letter or digit",
    )
}

fn replay_time(text: &str) -> Result<Timestamp, &'static str> {
    let is_oldest = text.replace('-', "_").eq_ignore_ascii_case("TRIM_HORIZON");
    is_oldest.then_some(OLDEST).or_else(|| parse_time(text)).ok_or(
        "write TRIM_HORIZON, a date such as 2026-05-01, or a time such as 2026-05-01T12:00:00Z",
    )
}

fn sequence_number(text: &str) -> Result<String, &'static str> {
    let is_valid = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    is_valid.then(|| text.to_owned()).ok_or("a sequence number has only digits")
}
