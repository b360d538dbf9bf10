//! The flags.

mod access;
mod backups;
mod cluster;
mod connection;
mod figures;
mod gateway;
mod help;
mod items;
mod maintenance;
mod migrate;
mod plan;
mod regions;
mod security;
mod tables;
mod trigger;
mod undo;

use std::env;
use std::path::{Path, PathBuf};

use clap::{Args, CommandFactory as _, FromArgMatches as _, Parser, Subcommand, ValueEnum};
use jiff::Timestamp;
use stator_exchange::ColumnType;

pub use self::access::{AccessCommand, ExplainOptions, PolicyFiles, SetKeysOptions};
pub use self::backups::{BackupOptions, BackupsOptions, DeleteBackupOptions, RestoreOptions};
pub use self::cluster::{
    ChooseStateOptions, ConsoleOptions, DrainOptions, LogsOptions, ReportOptions, StatusOptions,
    TablesOptions,
};
pub use self::connection::{Connection, Invocation, KubernetesOptions};
pub use self::figures::{AdviseOptions, TopOptions, UsageOptions};
pub use self::gateway::GatewayOptions;
pub use self::items::{
    DeleteOptions, GetOptions, ItemOutput, ListOptions, PutOptions, QueryOptions, ScanOptions,
    SearchOptions, SelectionOptions, SortKeyOptions, SqlOptions, UpdateOptions,
};
pub use self::maintenance::{BackupStoreCommand, MaintenanceCommand, TrimStreamOptions};
pub use self::migrate::{
    MigrateCommand, MigrateFinishOptions, MigrateOptions, MigrationName, SourceOptions,
};
pub use self::plan::{PlanOptions, StreamView};
pub use self::regions::{OwnAddress, PeerCommand, ReplicaCommand, TableAndRegion};
pub use self::security::{AuditCommand, KeysCommand, VerifyOptions};
pub use self::tables::{
    Capacity, CreateTableOptions, DeleteTableOptions, IndexArgument, KeyArgument, MaxUnits, Switch,
    TableSettingsOptions, UpdateTableOptions, VectorIndexArgument,
};
pub use self::trigger::{TriggerCommand, TriggerName, TriggerRunOptions, TriggerSettingsOptions};
pub use self::undo::{BulkOptions, HistoryOptions, Take, UndoOptions};

/// The name under which kubectl finds this program.
const PLUGIN_NAME: &str = "kubectl-stator";

const EXIT_CODES: &str = "Exit codes: 0 success, 1 failure, 2 usage error, 3 negative result: \
                          no such item, a condition is not met, policies deny the request, or the cluster needs attention.";

/// A client for DynamoDB-compatible tables.
#[derive(Debug, Parser)]
#[command(name = "stator", version, about = "A client for DynamoDB-compatible tables")]
#[command(after_help = EXIT_CODES)]
pub struct Cli {
    /// Where the database is, and who calls it.
    #[command(flatten)]
    pub connection: Connection,
    /// The command to run.
    #[command(subcommand)]
    pub command: Command,
}

/// The commands of `stator`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Show nodes, replica groups and caches, and any problems with their remedies.
    Status(StatusOptions),
    /// List the tables, or describe one.
    #[command(aliases = ["describe", "describe-table", "list-tables"])]
    Tables(TablesOptions),
    /// Create a table, and wait until it is active.
    CreateTable(CreateTableOptions),
    /// Change the settings or the global indexes of a table.
    UpdateTable(UpdateTableOptions),
    /// Delete a table with all its items.
    DeleteTable(DeleteTableOptions),
    /// Show the most used and most throttled keys of a table.
    Top(TopOptions),
    /// Name what costs a table more than it should, with the evidence.
    Advise(AdviseOptions),
    /// Show read units, write units and size for each table and day.
    Usage(UsageOptions),
    /// Read one item.
    Get(GetOptions),
    /// Write one or more items.
    Put(PutOptions),
    /// Change attributes of one item, or of all that meet a condition.
    Update(UpdateOptions),
    /// Delete one item, or all that meet a condition.
    Delete(DeleteOptions),
    /// Read the items of one partition key, from the table or from an index.
    Query(QueryOptions),
    /// Scan a table or an index.
    Scan(ScanOptions),
    /// Print the items whose vectors are most similar to a given one.
    Search(SearchOptions),
    /// Run a PartiQL statement, or several as one transaction.
    #[command(visible_alias = "partiql")]
    Sql(SqlOptions),
    /// Open the console in a browser.
    Console(ConsoleOptions),
    /// Show the logs of the pods, in chronological order.
    Logs(LogsOptions),
    /// Move leadership off a storage node. With --replicas, remove the node from the cluster.
    Drain(DrainOptions),
    /// Resume a cluster after several volumes were rolled back to snapshots or copies. All nodes restart.
    ChooseState(ChooseStateOptions),
    /// The commands that repair, check and upgrade a cluster.
    #[command(flatten)]
    Maintenance(MaintenanceCommand),
    /// Write a support bundle: status, metrics and logs, without Secrets, keys or items.
    Report(ReportOptions),
    /// Estimate capacity units and nodes from item sizes and request rates.
    Plan(PlanOptions),
    /// Import files into a table: CSV, DynamoDB JSON, JSON, Ion or Parquet, plain or compressed.
    Import(ImportOptions),
    /// Export a table to a file.
    Export(ExportOptions),
    /// Move a table here from another endpoint while the application writes to it.
    #[command(subcommand)]
    Migrate(MigrateCommand),
    /// Back up a table, and print the backup's ARN.
    Backup(BackupOptions),
    /// List the backups.
    Backups(BackupsOptions),
    /// Delete a backup.
    DeleteBackup(DeleteBackupOptions),
    /// List the versions of an item in the recovery window.
    History(HistoryOptions),
    /// Take back the changes of a period, while the application runs.
    Undo(UndoOptions),
    /// Restore a backup, or a table as it was at some time, into a new table.
    Restore(RestoreOptions),
    /// Restore all tables of a lost cluster into a new one, from its backup store.
    Recover(RecoverOptions),
    /// Deliver the changes of a table to a handler, to Kafka or to files.
    #[command(subcommand)]
    Trigger(TriggerCommand),
    /// Serve tables as REST routes, to callers with a bearer token.
    Gateway(GatewayOptions),
    /// Pair this cluster with those of other Regions.
    #[command(subcommand)]
    Peer(PeerCommand),
    /// Show or change the Regions of global tables.
    #[command(subcommand)]
    Replica(ReplicaCommand),
    /// Explain access decisions, and set the keys of identity providers.
    #[command(subcommand)]
    Access(AccessCommand),
    /// Change the keys of encryption at rest.
    #[command(subcommand)]
    Keys(KeysCommand),
    /// Verify an audit log.
    #[command(subcommand)]
    Audit(AuditCommand),
}

/// For whom a result is printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Output {
    /// Text for people.
    Table,
    /// JSON for programs.
    Json,
}

impl Cli {
    /// Reads the arguments of this process. Ends it if they are wrong, or ask for help.
    #[must_use]
    pub fn of_process() -> (Self, Invocation) {
        let program = env::args_os().next().unwrap_or_default();
        let is_plugin = Path::new(&program).file_stem().is_some_and(|name| name == PLUGIN_NAME);
        let name = if is_plugin { "kubectl stator" } else { "stator" };
        let matches = help::grouped(Self::command()).bin_name(name).get_matches();
        let cli = Self::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
        (cli, Invocation::new(is_plugin, &matches))
    }
}

/// The flags of `stator import`.
#[derive(Debug, Args)]
pub struct ImportOptions {
    /// The table. It must exist.
    #[arg(value_name = "TABLE")]
    first: PathBuf,
    /// The files, or folders of files in one format; `-` is standard input.
    #[arg(required_unless_present = "table")]
    files: Vec<PathBuf>,
    /// The table, in place of the first argument.
    #[arg(long, short)]
    table: Option<String>,
    /// The input format. Default: inferred from the file extension, otherwise JSON with or without types.
    #[arg(long, value_enum)]
    pub format: Option<FileFormat>,
    /// CSV: the field delimiter, `tab` for a tab. Default: auto-detected.
    #[arg(long, value_parser = delimiter)]
    pub delimiter: Option<u8>,
    /// CSV: the names of the columns, separated by commas. The first line is then an item.
    #[arg(long, value_delimiter = ',')]
    pub columns: Option<Vec<String>>,
    /// CSV and Parquet: the types of columns, such as total=N,paid=BOOL. Types: S, N, B, BOOL, L, M, SS, NS, BS, JSON.
    #[arg(long, value_name = "NAME=TYPE", value_delimiter = ',', value_parser = column_type)]
    pub types: Vec<(String, ColumnType)>,
    /// CSV: read values that look like numbers, booleans or JSON as such. Default: they are strings.
    #[arg(long)]
    pub infer_types: bool,
    /// CSV: accept rows with fewer values than columns, as if the others were empty.
    #[arg(long)]
    pub short_rows: bool,
    /// CSV: strip the apostrophes that `export --format spreadsheet` puts in front of formulas.
    #[arg(long)]
    pub apostrophes: bool,
    /// The decimal places of times from Parquet and from folder names: `fixed` for those of the unit, `short` for no trailing zeros, or
    /// 0 to 9 for keys. Default: keys follow the table, and other times are `fixed`.
    #[arg(long, value_name = "SPELLING")]
    pub timestamps: Option<Timestamps>,
    /// Parquet: treat NaN as NULL. Default: its row is left out.
    #[arg(long)]
    pub nan_as_null: bool,
    /// Read the file as Windows-1252 instead of Unicode.
    #[arg(long)]
    pub windows_1252: bool,
    /// Keep existing items. Default: overwrite them.
    #[arg(long)]
    pub if_absent: bool,
    /// Continue an import that stopped: skip this many rows, counted over all files.
    #[arg(long, value_name = "ROWS", default_value_t = 0)]
    pub skip_rows: u64,
    /// Write a line for each rejected row to this file: file, line and reason, separated by tabs.
    #[arg(long)]
    pub rejects: Option<PathBuf>,
    /// Number of concurrent requests.
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u16).range(1..=256))]
    pub requests: u16,
    /// Validate the files without writing any items.
    #[arg(long)]
    pub dry_run: bool,
}

/// The spelling of imported timestamps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Timestamps {
    /// As many as the column's unit has, so that they sort by time: 12:00:00.100Z.
    Fixed,
    /// Without trailing zeros, as in release 0.4: 12:00:00.1Z.
    Short,
    /// Keys get so many, and more where a time needs them. Other times are as with `Fixed`.
    Places(usize),
}

impl std::str::FromStr for Timestamps {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match (text, text.parse()) {
            ("fixed", _) => Ok(Self::Fixed),
            ("short", _) => Ok(Self::Short),
            (_, Ok(places @ 0..=9)) => Ok(Self::Places(places)),
            _ => Err("write fixed, short, or 0 to 9 decimal places"),
        }
    }
}

impl ImportOptions {
    pub(crate) fn table(&self) -> String {
        self.table.clone().unwrap_or_else(|| self.first.to_string_lossy().into_owned())
    }

    pub(crate) fn files(&self) -> impl Iterator<Item = &PathBuf> {
        self.table.is_some().then_some(&self.first).into_iter().chain(&self.files)
    }
}

/// The flags of `stator export`.
#[derive(Debug, Args)]
pub struct ExportOptions {
    /// The table.
    #[arg(value_name = "TABLE", required_unless_present_any = ["table", "from"])]
    pub name: Option<String>,
    /// The table, in place of the argument.
    #[arg(long, short, conflicts_with = "name")]
    pub table: Option<String>,
    /// The file. It must not exist, unless `--force` is given. Default: standard output. A name that ends with `.gz` is compressed.
    /// For Parquet it can also be the URL of a folder, such as s3://lake/orders.
    #[arg(long, short)]
    pub out: Option<PathBuf>,
    /// Replace the file if it exists.
    #[arg(long)]
    pub force: bool,
    /// The output format. Default: inferred from the file extension, otherwise DynamoDB JSON.
    #[arg(long, value_enum)]
    pub format: Option<FileFormat>,
    /// Number of segments to scan in parallel.
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u16).range(1..=256))]
    pub segments: u16,
    /// Use strongly consistent reads, as by default.
    #[arg(long)]
    pub consistent: bool,
    /// Use eventually consistent reads, which cost half the capacity. The file can then lack earlier writes, through a cache those of
    /// the last minutes.
    #[arg(long, conflicts_with = "consistent")]
    pub eventual: bool,
    /// Use at most this share of the table's read capacity. Default: no limit.
    #[arg(long, value_name = "PERCENT", value_parser = clap::value_parser!(u8).range(1..=100))]
    pub capacity_percent: Option<u8>,
    /// Read a finished full export instead of a table: s3://BUCKET/PREFIX/AWSDynamoDB/EXPORT_ID, or a local copy of that folder.
    #[arg(long, value_name = "URL", conflicts_with_all = ["name", "table", "consistent", "eventual", "capacity_percent"])]
    pub from: Option<String>,
    /// The types of Parquet columns: string, integer, decimal:SCALE, double, boolean, binary or json. The others are inferred.
    #[arg(long, value_name = "NAME=TYPE", value_delimiter = ',', value_parser = parquet_type)]
    pub types: Vec<(String, stator_parquet::ColumnType)>,
    /// The endpoint of the object store, unless it is the cloud's own. Default for S3: AWS_ENDPOINT_URL_S3.
    #[arg(long, value_name = "URL")]
    pub store_endpoint: Option<String>,
    /// A folder with the object store's credentials, one file for each, and optionally ca.crt. Default: static keys in the environment.
    #[arg(long, value_name = "FOLDER")]
    pub store_credentials: Option<PathBuf>,
}

/// The flags of `stator recover`.
#[derive(Debug, Args)]
pub struct RecoverOptions {
    /// The location of the lost cluster: the folder in the backup store that is named after the cluster's id.
    pub location: String,
    /// The time to restore all tables to, such as 2026-05-01T12:00:00Z. Default: the latest that they have in common.
    #[arg(long, value_parser = time)]
    pub at: Option<f64>,
    /// Only list what can be restored. For a backup store with several clusters, list those.
    #[arg(long)]
    pub list: bool,
}

/// What a file holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum FileFormat {
    /// `{"Item":{"id":{"S":"a"}}}`: keeps all types.
    DynamodbJson,
    /// `{"id":"a"}`: for other programs. Sets and binary values lose their type.
    Json,
    /// Comma-separated values, one item a row.
    Csv,
    /// CSV for spreadsheets: with a byte-order mark, and with formulas escaped.
    Spreadsheet,
    /// Amazon Ion in its text form.
    Ion,
    /// Typed columns for query engines. It keeps all types.
    Parquet,
}

impl FileFormat {
    /// By the end of a file's name, compression aside.
    #[must_use]
    pub fn of_name(name: &str) -> Option<Self> {
        let name = name.to_ascii_lowercase();
        let name = name.trim_end_matches(".gz").trim_end_matches(".zst");
        match name.rsplit_once('.')?.1 {
            "csv" | "tsv" | "tab" => Some(Self::Csv),
            "ion" => Some(Self::Ion),
            "parquet" | "pq" => Some(Self::Parquet),
            "json" | "jsonl" | "ndjson" => Some(Self::DynamodbJson),
            _ => None,
        }
    }
}

/// Seconds since 1970.
fn time(text: &str) -> Result<f64, String> {
    let time: Timestamp = text.parse().map_err(|_| {
        "a date and time with its zone, such as 2026-05-01T12:00:00Z or 2026-05-01T14:00:00+02:00"
    })?;
    Ok(time.as_duration().as_secs_f64())
}

fn column_type(text: &str) -> Result<(String, ColumnType), &'static str> {
    let (name, column_type) = text.rsplit_once('=').ok_or("write NAME=TYPE, such as total=N")?;
    Ok((name.trim().to_owned(), column_type.trim().parse()?))
}

fn parquet_type(text: &str) -> Result<(String, stator_parquet::ColumnType), &'static str> {
    let (name, column_type) =
        text.rsplit_once('=').ok_or("write NAME=TYPE, such as total=decimal:2")?;
    Ok((name.trim().to_owned(), column_type.trim().parse()?))
}

fn delimiter(text: &str) -> Result<u8, String> {
    match text.as_bytes() {
        b"tab" | b"\\t" => Ok(b'\t'),
        [byte @ (b',' | b';' | b'\t' | b'|' | b':' | b' ')] => Ok(*byte),
        _ => Err("one of , ; | : tab, or a space in quotes".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_flags_are_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn the_end_of_a_name_tells_the_format() {
        let check = |name, expected| assert_eq!(FileFormat::of_name(name), expected, "{name}");
        check("items.csv", Some(FileFormat::Csv));
        check("ITEMS.TSV.GZ", Some(FileFormat::Csv));
        check("dump.json.zst", Some(FileFormat::DynamodbJson));
        check("a.b/items.ion.gz", Some(FileFormat::Ion));
        check("items", None);
        check("items.txt", None);
    }

    #[test]
    fn a_time_has_to_name_its_zone() {
        assert_eq!(time("1970-01-01T02:00:01+02:00"), Ok(1.0));
        assert!(time("1970-01-01T02:00:01").is_err());
        assert!(time("yesterday").is_err());
    }

    #[test]
    fn a_tab_can_be_typed_as_a_delimiter() {
        assert_eq!(delimiter("tab"), Ok(b'\t'));
        assert_eq!(delimiter("\\t"), Ok(b'\t'));
        assert_eq!(delimiter(";"), Ok(b';'));
        assert!(delimiter("ab").is_err());
    }
}
