//! Compares the bytes of messages between cache nodes and sidecars, and of files, with those that commit 008d308 wrote.
//!
//! `frozen/release-1.txt` only ever grows. If the test calls a line *changed*, a node of another release cannot read
//! the message; [`crate::message`] says what to do instead.

use serde::Serialize;
use serde::de::DeserializeOwned;
use stator_kit::testing::Frozen;

use crate::message::{decode, encode};

fn release_1() -> Frozen {
    let path = concat!(env!("STATOR_WORKSPACE"), "/dax-proxy/codec/src/frozen/release-1.txt");
    Frozen::read(path).expect("the file is in the repository")
}

/// Checks all variants of one message.
pub fn hold<T: Serialize + DeserializeOwned>(kind: &str) {
    if let Err(problems) = release_1().hold::<T>(kind, encode, |bytes| decode(bytes).ok()) {
        panic!("messages are not what they were:\n{problems}");
    }
}

/// Checks one value of a format that is not postcard.
pub fn hold_bytes(kind: &str, name: &str, bytes: &[u8]) {
    if let Err(problem) = release_1().hold_bytes(kind, name, bytes) {
        panic!("formats are not what they were:\n{problem}");
    }
}
