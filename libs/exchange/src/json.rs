//! Items in JSON, with DynamoDB's types and without.

pub(crate) mod detect;
mod explain;
mod item;
mod plain;
mod put_condition;
mod rows;
mod tokens;
mod type_names;
mod workbench;

pub use item::parse_typed_item;
pub use plain::{parse_plain_value, parse_plain_value_within, write_plain_item, write_plain_value};
pub(crate) use rows::JsonRows;
pub(crate) use tokens::tokens;
pub(crate) use type_names::strictly_typed;
