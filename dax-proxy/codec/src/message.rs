//! Messages between cache nodes and sidecars: a version byte, and the rest in postcard. A newer version is refused.
//!
//! While a cache is upgraded, two releases exchange these messages, and a sidecar may be older than its nodes for
//! weeks. So the version stays, and no existing message changes: a test compares the bytes of each. Something new gets
//! a call with its own path. A node that does not know the path answers with a status other than 200, and the caller
//! goes on without it.
//!
//! The crate of the cluster and `sidecar` in the program define the messages. `docs/internals/formats.md` describes their bytes.

use serde::Serialize;
use serde::de::DeserializeOwned;

/// The newest version that this build reads, and the only one that it writes.
const MESSAGE_VERSION: u8 = 1;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MessageError {
    #[error("message version {0} is newer than {MESSAGE_VERSION}")]
    Newer(u8),
    #[error("the message cannot be read")]
    Malformed,
}

pub fn encode<T: Serialize>(message: &T) -> Vec<u8> {
    let start = vec![MESSAGE_VERSION];
    // postcard fails only for types that it cannot write, and no message has one.
    postcard::to_extend(message, start).unwrap_or_default()
}

pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, MessageError> {
    match bytes.split_first() {
        Some((&MESSAGE_VERSION, body)) => {
            postcard::from_bytes(body).map_err(|_| MessageError::Malformed)
        }
        Some((&version, _)) if version > MESSAGE_VERSION => Err(MessageError::Newer(version)),
        _ => Err(MessageError::Malformed),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_come_back_and_others_are_refused() {
        let message = (7_u64, vec!["a".to_owned()], None::<u8>);
        let bytes = encode(&message);
        assert_eq!(decode::<(u64, Vec<String>, Option<u8>)>(&bytes), Ok(message));
        assert_eq!(decode::<(u64, Vec<String>)>(&bytes[..3]), Err(MessageError::Malformed));
        assert_eq!(decode::<u64>(&[]), Err(MessageError::Malformed));
        assert_eq!(decode::<u64>(&[2, 0]), Err(MessageError::Newer(2)));
    }
}
