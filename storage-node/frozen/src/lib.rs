//! Helpers for tests that compare today's formats with the bytes of each level. Those of level 1 are as commit 008d308 wrote them.
//!
//! The files `level-N.txt` only ever grow. A new kind of message or row needs a new line, which the failing test prints. When a
//! test calls a line *changed*, another release cannot read the format any more; `docs/internals/formats.md`, section "Changing a
//! format", says what to do instead.

use serde::Serialize;
use serde::de::DeserializeOwned;
use stator_formats::message::{decode, encode};
use stator_kit::testing::Frozen;

/// Compares every variant of a format that begins with `level`.
#[track_caller]
pub fn hold<T: DeserializeOwned>(
    level: u8,
    kind: &str,
    encode: impl Fn(&T) -> Vec<u8>,
    decode: impl Fn(&[u8]) -> Option<T>,
) {
    check(level, |frozen| frozen.hold(kind, encode, decode));
}

/// Compares every variant of a message between nodes, in the envelope of level 1.
#[track_caller]
pub fn hold_message<T: Serialize + DeserializeOwned>(kind: &str) {
    hold::<T>(1, kind, |message| encode(message).to_vec(), |bytes| decode(bytes).ok());
}

/// Compares one value of a format that begins with `level` and is not in postcard.
#[track_caller]
pub fn hold_bytes(level: u8, kind: &str, name: &str, bytes: &[u8]) {
    check(level, |frozen| frozen.hold_bytes(kind, name, bytes));
}

#[track_caller]
fn check(level: u8, compare: impl FnOnce(Frozen) -> Result<(), String>) {
    let path = format!("{}/storage-node/frozen/level-{level}.txt", env!("STATOR_WORKSPACE"));
    let frozen = Frozen::read(&path).map_err(|error| format!("{path}: {error}"));
    if let Err(problems) = frozen.and_then(compare) {
        panic!("the formats of level {level} are not what they were:\n{problems}");
    }
}
