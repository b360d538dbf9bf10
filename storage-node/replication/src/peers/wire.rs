//! Raft's messages between nodes, in our own types. `network.rs` and `serve.rs` convert them from and to openraft's.
//!
//! A message is a version byte, a CRC-32C of the rest, and the rest in postcard.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::entry::{LogEntry, LogPosition, Payload, Vote};
use crate::ids::NodeId;

const FORMAT_VERSION: u8 = 1;
const HEADER_SIZE: usize = 5;

#[derive(Copy, Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) struct WirePosition {
    term: u64,
    log_index: u64,
}

#[derive(Copy, Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) struct WireVote {
    term: u64,
    node: u64,
    committed: bool,
}

#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) struct WireEntry {
    position: WirePosition,
    /// As in the log: `Payload::encode`.
    payload: Bytes,
}

/// A request to one group of a node.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) struct Request {
    pub(crate) group: u32,
    pub(crate) ask: Ask,
}

#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) enum Ask {
    Append {
        vote: WireVote,
        previous: Option<WirePosition>,
        entries: Vec<WireEntry>,
        committed: Option<WirePosition>,
    },
    Vote {
        vote: WireVote,
        last: Option<WirePosition>,
        is_handover: bool,
    },
    PreVote {
        vote: WireVote,
        last: Option<WirePosition>,
        is_handover: bool,
    },
    TransferLeader {
        from: WireVote,
        to: u64,
        last: Option<WirePosition>,
    },
    /// One block of a snapshot, which begins `offset` bytes into the transfer.
    SnapshotBlock {
        snapshot_id: u64,
        offset: u64,
        block: Bytes,
    },
    /// All blocks were sent: install the snapshot.
    SnapshotEnd {
        vote: WireVote,
        snapshot_id: u64,
        length: u64,
    },
    /// From format level 3 on. It is meant for the node, so the request's group has no meaning.
    Probe {
        from: u64,
        groups: Vec<u32>,
    },
}

/// A replica's answer to a probe.
#[derive(Copy, Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) struct Standing {
    /// The term of its last vote.
    pub(crate) term: u64,
    /// `Some` if it leads in that term, as far as it knows.
    pub(crate) lead: Option<Lead>,
}

#[derive(Copy, Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) struct Lead {
    /// No replica has applied a later entry, unless there is a later leader.
    pub(crate) read_index: u64,
    /// The last entry that names the members.
    pub(crate) members: Option<WirePosition>,
}

impl Ask {
    /// A block of a snapshot names no sender, and has no effect by itself.
    pub(crate) fn sender(&self) -> Option<NodeId> {
        match self {
            Self::Append { vote, .. }
            | Self::Vote { vote, .. }
            | Self::PreVote { vote, .. }
            | Self::TransferLeader { from: vote, .. }
            | Self::SnapshotEnd { vote, .. } => Some(NodeId(vote.node)),
            Self::Probe { from, .. } => Some(NodeId(*from)),
            Self::SnapshotBlock { .. } => None,
        }
    }
}

#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) enum Answer {
    Appended,
    AppendedUpTo(Option<WirePosition>),
    Conflict,
    HigherVote(WireVote),
    Vote {
        vote: WireVote,
        granted: bool,
        last: Option<WirePosition>,
    },
    TransferAccepted,
    TransferVoteChanged {
        expected: WireVote,
        actual: WireVote,
    },
    TransferNotFlushed {
        expected: Option<WirePosition>,
        actual: Option<WirePosition>,
    },
    BlockTaken,
    Installed {
        vote: WireVote,
    },
    /// The node cannot answer: it lacks the group, or the group has stopped.
    Unavailable(String),
    /// Leaves out the groups that the node cannot answer for.
    Standings(Vec<(u32, Standing)>),
}

/// Why bytes are not a message.
#[derive(Debug, thiserror::Error, Eq, PartialEq)]
pub(crate) enum WireError {
    #[error("message of format version {0}, this version reads {FORMAT_VERSION}")]
    Version(u8),
    #[error("message damaged in transit")]
    Damaged,
}

pub(crate) fn encode(message: &impl Serialize) -> Result<Bytes, WireError> {
    let size = postcard::experimental::serialized_size(message).map_err(|_| WireError::Damaged)?;
    let mut out = vec![0; HEADER_SIZE + size];
    let (mut header, body) = out.split_at_mut(HEADER_SIZE);
    postcard::to_slice(message, body).map_err(|_| WireError::Damaged)?;
    header.put_u8(FORMAT_VERSION);
    header.put_u32(crc32c::crc32c(body));
    Ok(out.into())
}

pub(crate) fn decode<T: DeserializeOwned>(mut bytes: Bytes) -> Result<T, WireError> {
    let version = bytes.try_get_u8().map_err(|_| WireError::Damaged)?;
    if version != FORMAT_VERSION {
        return Err(WireError::Version(version));
    }
    let checksum = bytes.try_get_u32().map_err(|_| WireError::Damaged)?;
    if crc32c::crc32c(&bytes) != checksum {
        return Err(WireError::Damaged);
    }
    postcard::from_bytes(&bytes).map_err(|_| WireError::Damaged)
}

impl From<LogPosition> for WirePosition {
    fn from(position: LogPosition) -> Self {
        Self { term: position.term, log_index: position.log_index }
    }
}

impl From<WirePosition> for LogPosition {
    fn from(position: WirePosition) -> Self {
        Self { term: position.term, log_index: position.log_index }
    }
}

impl From<Vote> for WireVote {
    fn from(vote: Vote) -> Self {
        Self { term: vote.term, node: vote.node.0, committed: vote.committed }
    }
}

impl From<WireVote> for Vote {
    fn from(vote: WireVote) -> Self {
        Self { term: vote.term, node: NodeId(vote.node), committed: vote.committed }
    }
}

impl From<LogEntry> for WireEntry {
    fn from(entry: LogEntry) -> Self {
        let mut payload = BytesMut::with_capacity(entry.payload.size_bytes());
        entry.payload.encode(&mut payload);
        Self { position: entry.position.into(), payload: payload.freeze() }
    }
}

impl TryFrom<WireEntry> for LogEntry {
    type Error = WireError;

    fn try_from(entry: WireEntry) -> Result<Self, WireError> {
        let payload = Payload::decode(&entry.payload).ok_or(WireError::Damaged)?;
        Ok(Self { position: entry.position.into(), payload })
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn request() -> Request {
        let position = LogPosition { term: 3, log_index: 4 };
        let entry = LogEntry { position, payload: Payload::Command("payload".into()) };
        Request {
            group: 7,
            ask: Ask::Append {
                vote: Vote { term: 3, node: NodeId(1), committed: true }.into(),
                previous: Some(position.into()),
                entries: vec![entry.into()],
                committed: None,
            },
        }
    }

    #[test]
    fn a_message_is_read_as_it_was_written() {
        assert_eq!(decode(encode(&request()).unwrap()), Ok(request()));
    }

    #[test]
    fn messages_are_those_of_every_release() {
        let decode_request = |bytes: &[u8]| decode(Bytes::copy_from_slice(bytes)).ok();
        let encode_request = |message: &Request| encode(message).unwrap().to_vec();
        stator_frozen::hold::<Request>(1, "raft request", encode_request, decode_request);
        let decode_answer = |bytes: &[u8]| decode(Bytes::copy_from_slice(bytes)).ok();
        let encode_answer = |message: &Answer| encode(message).unwrap().to_vec();
        stator_frozen::hold::<Answer>(1, "raft answer", encode_answer, decode_answer);
    }

    #[test]
    fn a_flipped_bit_is_found() {
        let bytes = encode(&request()).unwrap();
        for position in 0..bytes.len() {
            let mut flipped = bytes.to_vec();
            flipped[position] ^= 4;
            assert!(decode::<Request>(flipped.into()).is_err());
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        /// Invariant 8 for messages, with a right checksum so that the decoder behind it is reached.
        #[test]
        fn arbitrary_bytes_do_not_panic(noise in vec(any::<u8>(), 0..100)) {
            let mut framed = vec![FORMAT_VERSION];
            framed.extend_from_slice(&crc32c::crc32c(&noise).to_be_bytes());
            framed.extend_from_slice(&noise);
            drop(decode::<Request>(framed.clone().into()));
            drop(decode::<Answer>(framed.into()));
            drop(decode::<Request>(noise.into()));
        }
    }
}
