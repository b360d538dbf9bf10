//! The flags of `top`, `advise` and `usage`.

use clap::{Args, value_parser};

use super::Output;

/// The flags of `stator top`.
#[derive(Debug, Args)]
pub struct TopOptions {
    /// The table. `update-table TABLE --insights on` begins to count its keys.
    pub table: String,
    /// Show the keys of this global index.
    #[arg(long, value_name = "NAME")]
    pub index: Option<String>,
    /// How many whole minutes to show beside the present one, up to 60.
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u64).range(1..=60))]
    pub minutes: u64,
    /// Keys in each list, up to 100.
    #[arg(long, default_value_t = 10, value_parser = value_parser!(u64).range(1..=100))]
    pub limit: u64,
    /// The output format.
    #[arg(long, short, value_enum, default_value = "table")]
    pub output: Output,
}

/// The flags of `stator advise`.
#[derive(Debug, Args)]
pub struct AdviseOptions {
    /// The table.
    pub table: String,
    /// The output format.
    #[arg(long, short, value_enum, default_value = "table")]
    pub output: Output,
}

/// The flags of `stator usage`.
#[derive(Debug, Args)]
pub struct UsageOptions {
    /// The table. Default: all that you may describe.
    pub table: Option<String>,
    /// How many UTC days to show, with today, up to 100.
    #[arg(long, default_value_t = 7, value_parser = value_parser!(u64).range(1..=100))]
    pub days: u64,
    /// Sum the tables of each Kubernetes namespace. A guest has those with its prefix, and the cluster's namespace all others.
    #[arg(long, conflicts_with = "table")]
    pub by_namespace: bool,
    /// The output format.
    #[arg(long, short, value_enum, default_value = "table")]
    pub output: Output,
}
