//! The envelope of messages between nodes: a version byte, then postcard.
//!
//! The messages are defined by those who send them, such as `storage-node/catalog/src/message.rs`. The senders keep them
//! readable for neighbouring releases.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The version byte of every message, sent and read. It never changes: another one would part the nodes of a cluster
/// that is being upgraded. Version 1 was that of 0.1.
pub const MESSAGE_VERSION: u8 = 2;

/// A message that cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum MessageError {
    /// Another release sent it.
    #[error("message has format version {found}, this release speaks {MESSAGE_VERSION}")]
    OtherVersion {
        /// The version byte of the message.
        found: u8,
    },
    /// The bytes are no message, or one of a kind that a later release has added.
    #[error(
        "message cannot be read by storage-node {}: it is damaged, or of a kind that a newer release has added",
        env!("CARGO_PKG_VERSION")
    )]
    Unreadable,
}

/// Writes a message.
pub fn encode<T: Serialize>(message: &T) -> Bytes {
    let size = postcard::experimental::serialized_size(message).unwrap_or_default();
    let mut out = Vec::with_capacity(1 + size);
    out.push(MESSAGE_VERSION);
    let encoded = postcard::to_extend(message, out);
    assert!(encoded.is_ok(), "messages hold only types that postcard can write");
    Bytes::from(encoded.unwrap_or_default())
}

/// Reads a message.
///
/// # Errors
/// [`MessageError`] for another version, or bytes that are no such message.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, MessageError> {
    let (&version, body) = bytes.split_first().ok_or(MessageError::Unreadable)?;
    if version != MESSAGE_VERSION {
        return Err(MessageError::OtherVersion { found: version });
    }
    postcard::from_bytes(body).map_err(|_| MessageError::Unreadable)
}
