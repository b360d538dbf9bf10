//! Items in JSON, with DynamoDB's types and without.

pub(crate) mod detect;
mod explain;
mod item;
mod plain;
mod put_condition;
mod rows;
mod type_names;
mod workbench;

pub use plain::{parse_plain_value, write_plain_item, write_plain_value};
pub(crate) use rows::JsonRows;
pub(crate) use type_names::strictly_typed;
