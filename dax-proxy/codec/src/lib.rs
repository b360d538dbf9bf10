//! The codecs of the cache, as pure functions on bytes.
//!
//! [`wire`] reads DynamoDB JSON, and [`native`] the native DAX protocol. Both parse a read into the same
//! [`read::ReadRequest`]. [`message`] is the envelope of the messages between cache nodes and sidecars.

#![expect(missing_docs, reason = "only the other crates of the cache use these items")]

#[cfg(feature = "testing")]
pub mod frozen;
pub mod fuzzing;
pub mod memo;
pub mod message;
pub mod native;
pub mod read;
pub mod wire;
