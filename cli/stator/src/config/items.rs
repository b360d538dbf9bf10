//! The flags of the commands that read and write items.

use std::path::PathBuf;

use clap::{ArgGroup, Args, ValueEnum};

use super::BulkOptions;

const GET_EXAMPLES: &str = r#"Examples:
  stator get orders alice o-17
  stator get orders customerId=alice orderId=o-17
  stator get orders '{"customerId": "alice", "orderId": "o-17"}' -o json"#;

const PUT_EXAMPLES: &str = r#"Examples:
  stator put orders customerId=alice orderId=o-17 note='ring twice' total:=19.90 paid:=true
  stator put orders '{"customerId": "alice", "orderId": "o-17", "total": 19.90}'
  stator put orders --file order.json"#;

const QUERY_EXAMPLES: &str = "Examples:
  stator query orders alice
  stator query orders alice --begins-with 2026-05 --descending --limit 10
  stator query orders open --index byStatus --from 100 --to 200 -o json";

const SCAN_EXAMPLES: &str = r#"Examples:
  stator scan orders --filter "status = 'open' AND total > 100" --attributes orderId,total
  stator scan orders --filter 'attribute_not_exists(`paid-at`)' --count"#;

const SEARCH_EXAMPLES: &str = r#"Examples:
  stator search docs '[0.12, -0.4, 0.9]' --limit 5
  embed.py 'How do I restore a table?' | stator search docs --filter "lang = 'en' AND year >= 2025""#;

const UPDATE_EXAMPLES: &str = r#"Examples:
  stator update orders alice o-17 --set status=paid --add version=1 --remove note
  stator update orders alice o-17 --set total:=24.90 --if "status = 'open'"
  stator update orders --where "status = 'payed'" --set status=paid --apply

NAME is a top-level attribute. `stator sql` changes nested attributes and sets."#;

const SQL_EXAMPLES: &str = r#"Examples:
  stator sql "SELECT * FROM orders WHERE customerId = 'alice'"
  stator sql 'SELECT * FROM orders WHERE customerId = ? AND total > ?' -p '"alice"' -p 100"#;

/// How items are printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ItemOutput {
    /// Text for people.
    Table,
    /// `{"id":"a"}`, one item a line. Sets and binary values lose their type.
    Json,
    /// `{"id":{"S":"a"}}`, one item a line.
    DynamodbJson,
}

/// The flags of `stator get`.
#[derive(Debug, Args)]
#[command(after_help = GET_EXAMPLES, allow_negative_numbers = true)]
pub struct GetOptions {
    /// The table.
    pub table: String,
    /// The key values in schema order, or NAME=VALUE, or JSON with or without types. Binary values are base64.
    pub key: Vec<String>,
    /// Read the key from a JSON file; `-` is standard input.
    #[arg(long, short, conflicts_with = "key")]
    pub file: Option<PathBuf>,
    /// Use strongly consistent reads.
    #[arg(long)]
    pub consistent: bool,
    /// The output format.
    #[arg(long, short, value_enum, default_value = "table")]
    pub output: ItemOutput,
}

/// The flags of `stator put`.
#[derive(Debug, Args)]
#[command(after_help = PUT_EXAMPLES)]
pub struct PutOptions {
    /// The table.
    pub table: String,
    /// NAME=TEXT and NAME:=JSON for each attribute, or the item as JSON with or without types. Default: standard input.
    pub item: Vec<String>,
    /// Read up to 1,000 items from a file: JSON, or CSV and Ion by file extension. `-` is standard input.
    #[arg(long, short, conflicts_with = "item")]
    pub file: Option<PathBuf>,
    /// Read the file as Windows-1252 instead of Unicode.
    #[arg(long)]
    pub windows_1252: bool,
    /// Do not overwrite existing items.
    #[arg(long)]
    pub if_absent: bool,
}

/// The flags of `stator update`.
#[derive(Debug, Args)]
#[command(after_help = UPDATE_EXAMPLES, allow_negative_numbers = true)]
#[command(group = ArgGroup::new("change").required(true).multiple(true))]
pub struct UpdateOptions {
    /// The table.
    pub table: String,
    /// The key, as for `get`.
    pub key: Vec<String>,
    /// Set an attribute: NAME=TEXT or NAME:=JSON.
    #[arg(long, value_name = "NAME=VALUE", group = "change")]
    pub set: Vec<String>,
    /// Add to a number. An absent attribute counts as 0.
    #[arg(long, value_name = "NAME=NUMBER", group = "change")]
    pub add: Vec<String>,
    /// Remove an attribute.
    #[arg(long, value_name = "NAME", group = "change")]
    pub remove: Vec<String>,
    /// Only if the item meets this condition, written as for `scan --filter`.
    #[arg(long = "if")]
    pub condition: Option<String>,
    /// Create the item if it does not exist.
    #[arg(long, conflicts_with = "selection")]
    pub upsert: bool,
    /// Which items to change in place of one key.
    #[command(flatten)]
    pub selection: SelectionOptions,
    /// The output format.
    #[arg(long, short, value_enum, default_value = "table")]
    pub output: ItemOutput,
}

/// The flags of `stator delete`.
#[derive(Debug, Args)]
#[command(allow_negative_numbers = true)]
pub struct DeleteOptions {
    /// The table.
    pub table: String,
    /// The key, as for `get`.
    pub key: Vec<String>,
    /// Only if the item meets this condition, written as for `scan --filter`.
    #[arg(long = "if")]
    pub condition: Option<String>,
    /// Which items to delete in place of one key.
    #[command(flatten)]
    pub selection: SelectionOptions,
}

/// The flags with which `update` and `delete` take many items.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("selection").conflicts_with_all(["key", "condition"]))]
#[command(mut_group("BulkOptions", |group| group.requires("selection")))]
pub struct SelectionOptions {
    /// All items that meet this condition, written as for `scan --filter`. Each write checks it again.
    #[arg(long = "where", value_name = "CONDITION", group = "selection")]
    pub filter: Option<String>,
    /// All items of the table.
    #[arg(long, group = "selection")]
    pub all: bool,
    /// Whether to write, and how fast.
    #[command(flatten)]
    pub bulk: BulkOptions,
}

impl SelectionOptions {
    /// Whether the command takes many items.
    #[must_use]
    pub fn is_given(&self) -> bool {
        self.all || self.filter.is_some()
    }
}

/// The flags of `stator sql`.
#[derive(Debug, Args)]
#[command(after_help = SQL_EXAMPLES, allow_negative_numbers = true)]
pub struct SqlOptions {
    /// The statement. Several arguments run as one transaction.
    #[arg(required = true, value_name = "STATEMENT")]
    pub statements: Vec<String>,
    /// The value of the next `?` of a single statement.
    #[arg(long = "parameter", short, value_name = "JSON")]
    pub parameters: Vec<String>,
    /// Print at most this many items. Default: 100 for table output, unlimited for JSON.
    #[arg(long, value_name = "ITEMS", value_parser = clap::value_parser!(u64).range(1..))]
    pub limit: Option<u64>,
    /// Use strongly consistent reads.
    #[arg(long)]
    pub consistent: bool,
    /// The output format.
    #[arg(long, short, value_enum, default_value = "table")]
    pub output: ItemOutput,
}

/// The flags of `stator query`.
#[derive(Debug, Args)]
#[command(after_help = QUERY_EXAMPLES, allow_negative_numbers = true)]
pub struct QueryOptions {
    /// The table.
    pub table: String,
    /// The value of the partition key, and optionally of the sort key: in schema order, or NAME=VALUE, or JSON.
    pub key: Vec<String>,
    /// The range of sort keys to read.
    #[command(flatten)]
    pub sort_key: SortKeyOptions,
    /// Begin with the highest sort key.
    #[arg(long)]
    pub descending: bool,
    /// Which items and attributes to print, and how.
    #[command(flatten)]
    pub list: ListOptions,
}

/// The flags that limit a query to a range of sort keys.
#[derive(Debug, Default, Args)]
pub struct SortKeyOptions {
    /// Only sort keys that begin with this.
    #[arg(long, value_name = "VALUE", conflicts_with_all = ["from", "to"])]
    pub begins_with: Option<String>,
    /// Only this sort key and higher ones.
    #[arg(long, value_name = "VALUE")]
    pub from: Option<String>,
    /// Only this sort key and lower ones.
    #[arg(long, value_name = "VALUE")]
    pub to: Option<String>,
}

/// The flags of `stator scan`.
#[derive(Debug, Args)]
#[command(after_help = SCAN_EXAMPLES)]
pub struct ScanOptions {
    /// The table.
    pub table: String,
    /// Which items and attributes to print, and how.
    #[command(flatten)]
    pub list: ListOptions,
}

/// The flags of `stator search`.
#[derive(Debug, Args)]
#[command(after_help = SEARCH_EXAMPLES)]
pub struct SearchOptions {
    /// The table.
    pub table: String,
    /// The vector: numbers in brackets, separated by commas or spaces. Default: standard input.
    pub vector: Option<String>,
    /// Read the vector from a file.
    #[arg(long, short, conflicts_with = "vector")]
    pub file: Option<PathBuf>,
    /// The vector index. Default: the table's only one.
    #[arg(long, short)]
    pub index: Option<String>,
    /// A condition on the index's HASH and filter attributes, written as for `scan --filter`.
    #[arg(long, value_name = "CONDITION")]
    pub filter: Option<String>,
    /// Only these top-level attributes, separated by commas. The vector is printed only if it is named.
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    pub attributes: Vec<String>,
    /// The number of results.
    #[arg(long, visible_alias = "top-k", value_name = "ITEMS", default_value_t = 10, value_parser = clap::value_parser!(u8).range(1..=100))]
    pub limit: u8,
    /// The output format. A line of JSON has the members Score and Item.
    #[arg(long, short, value_enum, default_value = "table")]
    pub output: ItemOutput,
}

/// What `query` and `scan` share.
#[derive(Debug, Args)]
pub struct ListOptions {
    /// Read this index of the table.
    #[arg(long, short)]
    pub index: Option<String>,
    /// Only items that meet a DynamoDB condition with inline values. Strings go in quotes, and unusual names in backticks.
    #[arg(long, value_name = "CONDITION")]
    pub filter: Option<String>,
    /// Only these top-level attributes, separated by commas.
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    pub attributes: Vec<String>,
    /// Print only the number of items.
    #[arg(long, conflicts_with_all = ["attributes", "limit"])]
    pub count: bool,
    /// At most this many items. Default: 100 for table output, unlimited for JSON.
    #[arg(long, value_name = "ITEMS", value_parser = clap::value_parser!(u64).range(1..))]
    pub limit: Option<u64>,
    /// Use strongly consistent reads.
    #[arg(long)]
    pub consistent: bool,
    /// The output format.
    #[arg(long, short, value_enum, default_value = "table")]
    pub output: ItemOutput,
}
