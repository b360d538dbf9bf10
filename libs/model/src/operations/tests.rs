//! Tests of operations through their requests: the errors, and that a request or answer that was written can be parsed.

use crate::error::{ApiError, ErrorCode};
use crate::value::{AttributeValue, Item};

mod backups;
mod batches;
mod bulk_operations;
mod control;
mod exports;
mod imports;
mod indexes;
mod items;
mod reads;
mod restores;
mod settings;
mod statements;
mod transactions;
mod unbuilt;
mod wording;

fn text(error: ApiError) -> String {
    assert_eq!(error.code, ErrorCode::ValidationException, "{error}");
    error.message.unwrap()
}

fn item(members: &[(&str, &str)]) -> Item {
    members
        .iter()
        .map(|(name, value)| ((*name).to_owned(), AttributeValue::string(*value)))
        .collect()
}

/// The body of a request: a JSON object with these members.
fn body(parts: &[&str]) -> Vec<u8> {
    format!("{{{}}}", parts.join(",")).into_bytes()
}
