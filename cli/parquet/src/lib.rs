//! Items as Parquet files, and back (ADR 0060).
//!
//! Each top-level attribute gets a typed column. A value that its column cannot hold exactly is also in the column `_rest`, as DynamoDB
//! JSON, so a file loses nothing. The crate calls neither a database nor an object store.

mod cell;
mod infer;
mod read;
mod schema;
mod sql;
#[cfg(test)]
mod tests;
mod write;

pub use self::infer::{Census, Coverage};
pub use self::read::{MAGIC, ReadOptions, Rows, Spelling, TimeKey};
pub use self::schema::{ColumnType, Schema};
pub use self::sql::Dataset;
pub use self::write::{Event, Layout, Writer};
