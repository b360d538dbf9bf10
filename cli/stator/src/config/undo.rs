//! The flags of `history` and `undo`, and those that all changes of many items share.

use std::path::PathBuf;

use clap::{ArgGroup, Args, ValueEnum};

use super::Output;

const TIMES: &str = "TIME is `10m ago`, `14:05`, `yesterday 14:05`, `2026-05-01 14:05:30` or \
    `2026-05-01T12:05:30Z`. Without a zone it is in this machine's.";

const HISTORY_EXAMPLES: &str = "Examples:
  stator history orders alice o-17
  stator history orders alice o-17 --from '1h ago' -o json";

const UNDO_EXAMPLES: &str = r#"Examples:
  stator undo orders --from '10m ago'
  stator undo orders --from 14:05 --to 14:20 --where "new.total = 0 AND old.total <> 0" --apply
  stator undo orders --from 14:05 --where "attribute_not_exists(new)" --apply
  stator undo orders --journal orders-update-20260501T120000Z.journal --apply
  stator undo orders --conflicts orders-undo-20260501T123000Z.conflicts.jsonl --apply"#;

/// The flags of `stator history`.
#[derive(Debug, Args)]
#[command(after_help = format!("{HISTORY_EXAMPLES}\n\n{TIMES}"), allow_negative_numbers = true)]
pub struct HistoryOptions {
    /// The table. It needs point-in-time recovery.
    pub table: String,
    /// The key, as for `get`.
    pub key: Vec<String>,
    /// Begin at this time. Default: the start of the recovery window.
    #[arg(long, value_name = "TIME")]
    pub from: Option<String>,
    /// End at this time. Default: now.
    #[arg(long, value_name = "TIME")]
    pub to: Option<String>,
    /// The output format. JSON has one version a line, with the whole item.
    #[arg(long, short, value_enum, default_value = "table")]
    pub output: Output,
}

/// The flags of `stator undo`.
#[derive(Debug, Args)]
#[command(after_help = format!("{UNDO_EXAMPLES}\n\n{TIMES}"))]
#[command(group = ArgGroup::new("source").required(true))]
pub struct UndoOptions {
    /// The table.
    pub table: String,
    /// Take back the changes from this time on. The table needs point-in-time recovery.
    #[arg(long, value_name = "TIME", group = "source")]
    pub from: Option<String>,
    /// Take back the changes up to this time. Default: now.
    #[arg(long, value_name = "TIME", conflicts_with_all = ["journal", "conflicts"])]
    pub to: Option<String>,
    /// Only the changes where the item before or after meets this condition, written as for `scan --filter`. In it, `old` is
    /// the item before the change and `new` the item after it.
    #[arg(long = "where", value_name = "CONDITION", conflicts_with_all = ["journal", "conflicts"])]
    pub filter: Option<String>,
    /// Take back the run of `update`, `delete` or `undo` that wrote this journal.
    #[arg(long, value_name = "FILE", group = "source")]
    pub journal: Option<PathBuf>,
    /// Apply the decisions in this file of conflicts.
    #[arg(long, value_name = "FILE", group = "source")]
    pub conflicts: Option<PathBuf>,
    /// The decision for each conflict that has none in the file.
    #[arg(long, value_enum, conflicts_with_all = ["from", "journal"])]
    pub take: Option<Take>,
    /// Whether to write, and how fast.
    #[command(flatten)]
    pub bulk: BulkOptions,
}

/// How a conflict is decided.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Take {
    /// Write the values of Before, also over a later write.
    Before,
    /// Leave the item as it is.
    Now,
}

/// The flags of all commands that change many items.
#[derive(Debug, Args)]
pub struct BulkOptions {
    /// Write the changes. Without it, the command only shows them. After a kill, the same command resumes the run.
    #[arg(long)]
    pub apply: bool,
    /// Write to a global table, although a later write of another Region may still be on its way and can be overwritten.
    #[arg(long)]
    pub allow_global: bool,
    /// Use at most this share of the table's read and write capacity. Default: 25.
    #[arg(long, value_name = "PERCENT", value_parser = clap::value_parser!(u8).range(1..=100))]
    pub capacity_percent: Option<u8>,
    /// Where the run keeps its journal and its conflicts. Default: the current directory.
    #[arg(long, value_name = "DIRECTORY")]
    pub journal_dir: Option<PathBuf>,
}
