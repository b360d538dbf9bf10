//! Files of items that people bring and take away: CSV, DynamoDB JSON and Ion, plain or compressed.
//!
//! [`read()`] turns any of them into rows, each with an item or the reason why it has none. [`export`] writes what
//! ExportTableToPointInTime leaves in a bucket, and [`CsvWriter`] and [`write_plain_item`] write files for people.
//! The crate knows neither tables on a server nor where a file lies. No input makes it panic.
//! A row has two limits: [`ROW_BYTES_MAX`] for its text, and a [`RowBudget`] for its values.

mod budget;
mod compression;
mod csv;
pub mod export;
mod fault;
mod ion;
mod json;
mod put_condition;
mod read;
mod recovery;
mod table_keys;
mod window;

pub use budget::{ROW_MEMORY_BYTES, RowBudget, TooLarge};
pub use compression::{Compression, check_compressed};
pub use csv::{ColumnType, Columns, CsvOptions, CsvStyle, CsvWriter};
pub use fault::{Fault, FileError, Remedy};
pub use json::{
    parse_plain_value, parse_plain_value_within, parse_typed_item, write_plain_item,
    write_plain_value,
};
pub use put_condition::PutCondition;
pub use read::{Format, ReadOptions, Row, Rows, read};
pub use table_keys::TableKeys;
pub use window::ROW_BYTES_MAX;
