//! The flags of the commands that look after a cluster.

use std::path::PathBuf;

use clap::Args;

use super::Output;

/// The flags of `stator status`.
#[derive(Debug, Args)]
pub struct StatusOptions {
    /// Also list every replica group.
    #[arg(long)]
    pub groups: bool,
    /// Also list what takes the disk space of each node, and when its disk will be full.
    #[arg(long)]
    pub space: bool,
    /// Also list the cache's hit rate for each table, and the read units that its hits have saved.
    #[arg(long)]
    pub hits: bool,
    /// The output format.
    #[arg(long, short, value_enum, default_value = "table")]
    pub output: Output,
}

/// The flags of `stator tables`.
#[derive(Debug, Args)]
pub struct TablesOptions {
    /// The table to describe.
    pub table: Option<String>,
    /// The output format. JSON is the full DescribeTable response.
    #[arg(long, short, value_enum, default_value = "table")]
    pub output: Output,
}

/// The flags of `stator console`.
#[derive(Debug, Args)]
pub struct ConsoleOptions {
    /// The port on 127.0.0.1. Default: a free port.
    #[arg(long)]
    pub port: Option<u16>,
    /// Only print the URL.
    #[arg(long)]
    pub no_browser: bool,
}

/// The flags of `stator logs`.
#[derive(Debug, Args)]
pub struct LogsOptions {
    /// `storage`, `cache`, `operator`, or the name of a pod.
    #[arg(default_value = "storage")]
    pub pods: Vec<String>,
    /// Stream new lines.
    #[arg(long, short)]
    pub follow: bool,
    /// Number of most recent lines to show for each pod.
    #[arg(
        long,
        value_name = "LINES",
        default_value_t = 100,
        value_parser = clap::value_parser!(u32).range(..=100_000)
    )]
    pub tail: u32,
    /// Only lines newer than this duration, such as 30s, 5m or 2h.
    #[arg(long, value_name = "AGE")]
    pub since: Option<String>,
    /// The logs from before the last restart.
    #[arg(long, short, conflicts_with = "follow")]
    pub previous: bool,
}

/// The flags of `stator drain`.
#[derive(Debug, Args)]
pub struct DrainOptions {
    /// The storage node, as `status` lists it. On Kubernetes: its pod.
    pub node: String,
    /// Also move its replicas to the other nodes. The node then leaves the cluster permanently.
    #[arg(long)]
    pub replicas: bool,
    /// With --replicas: do not wait until the node has left.
    #[arg(long, requires = "replicas")]
    pub no_wait: bool,
    /// Cancel the removal of a node.
    #[arg(long, conflicts_with = "replicas")]
    pub cancel: bool,
}

/// The flags of `stator choose-state`.
#[derive(Debug, Args)]
pub struct ChooseStateOptions {
    /// The node whose side continues. Required only if the nodes have diverged into two histories.
    pub node: Option<String>,
    /// Give up the data of nodes that have diverged, have an empty volume or do not answer. Their replicas are rebuilt.
    #[arg(long)]
    pub discard: bool,
}

/// The flags of `stator report`.
#[derive(Debug, Args)]
pub struct ReportOptions {
    /// The file; `-` is standard output. Default: stator-report-TIME.tar.gz.
    #[arg(long, short, value_name = "FILE")]
    pub out: Option<PathBuf>,
    /// Replace the file if it exists.
    #[arg(long)]
    pub force: bool,
}
