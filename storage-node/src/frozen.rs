//! Helpers for tests that compare today's formats with the bytes of each level. Those of level 1 are as commit 008d308 wrote them.
//!
//! The files in `frozen/` only ever grow. A new kind of message or row needs a new line, which the failing test prints. When a
//! test calls a line *changed*, another release cannot read the format any more; `docs/internals/formats.md`, section "Changing a
//! format", says what to do instead.

use serde::Serialize;
use serde::de::DeserializeOwned;
use stator_kit::frozen::Frozen;

use crate::cluster::catalog::rows::Row;
use crate::formats::message::{decode, encode};

fn level_1() -> Frozen {
    level(1)
}

fn level(number: u8) -> Frozen {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/src/frozen");
    Frozen::read(&format!("{folder}/level-{number}.txt")).unwrap()
}

/// Compares a format that has its own functions to encode and decode.
pub(crate) fn hold<T: DeserializeOwned>(
    kind: &str,
    encode: impl Fn(&T) -> Vec<u8>,
    decode: impl Fn(&[u8]) -> Option<T>,
) {
    if let Err(problems) = level_1().hold(kind, encode, decode) {
        panic!("the formats of level 1 are not what they were:\n{problems}");
    }
}

/// Compares a format that begins with level 2.
pub(crate) fn hold_of_level_2<T: DeserializeOwned>(
    kind: &str,
    encode: impl Fn(&T) -> Vec<u8>,
    decode: impl Fn(&[u8]) -> Option<T>,
) {
    if let Err(problems) = level(2).hold(kind, encode, decode) {
        panic!("the formats of level 2 are not what they were:\n{problems}");
    }
}

/// Compares one value of a format of level 2 that is not in postcard.
pub(crate) fn hold_bytes_of_level_2(kind: &str, name: &str, bytes: &[u8]) {
    if let Err(problem) = level(2).hold_bytes(kind, name, bytes) {
        panic!("the formats of level 2 are not what they were:\n{problem}");
    }
}

/// Compares a message between nodes.
pub(crate) fn hold_message<T: Serialize + DeserializeOwned>(kind: &str) {
    hold::<T>(kind, |message| encode(message).to_vec(), |bytes| decode(bytes).ok());
}

/// Compares a row that `Row::encode` writes.
pub(crate) fn hold_row<R: Row>() {
    let kind = format!("{} row, version {}", R::KIND, R::VERSION);
    hold::<R>(&kind, |row| row.encode().to_vec(), |bytes| R::decode(bytes).ok());
}

/// Compares a row that begins with level 2.
pub(crate) fn hold_row_of_level_2<R: Row>() {
    let kind = format!("{} row, version {}", R::KIND, R::VERSION);
    hold_of_level_2::<R>(&kind, |row| row.encode().to_vec(), |bytes| R::decode(bytes).ok());
}

/// Compares a row that format level 3 has introduced.
pub(crate) fn hold_row_of_level_3<R: Row>() {
    let kind = format!("{} row, version {}", R::KIND, R::VERSION);
    let held =
        level(3).hold::<R>(&kind, |row| row.encode().to_vec(), |bytes| R::decode(bytes).ok());
    if let Err(problems) = held {
        panic!("the formats of level 3 are not what they were:\n{problems}");
    }
}

/// Compares one value of a format that is not in postcard.
pub(crate) fn hold_bytes(kind: &str, name: &str, bytes: &[u8]) {
    if let Err(problem) = level_1().hold_bytes(kind, name, bytes) {
        panic!("the formats of level 1 are not what they were:\n{problem}");
    }
}
