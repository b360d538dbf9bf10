//! What the log holds of a group: entries, votes, members. The same bytes go to other nodes and into the engine.

use bytes::{Buf, BufMut, Bytes, BytesMut};

use crate::ids::NodeId;

/// A place in a group's log. The term comes first, so that positions compare as Raft compares logs.
#[derive(Copy, Clone, Debug, Eq, PartialEq, Ord, PartialOrd)]
pub(crate) struct LogPosition {
    pub(crate) term: u64,
    pub(crate) log_index: u64,
}

/// The promise of a node: for whom it voted in which term, and whether that node has become leader.
#[derive(Copy, Clone, Debug, Eq, PartialEq)]
pub(crate) struct Vote {
    pub(crate) term: u64,
    pub(crate) node: NodeId,
    pub(crate) committed: bool,
}

/// One entry of a group's log.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct LogEntry {
    pub(crate) position: LogPosition,
    pub(crate) payload: Payload,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) enum Payload {
    /// Nothing: the first entry of a leader's term.
    Blank,
    /// One or several commands, in the bytes of `LogCommand::encode_entry`.
    Command(Bytes),
    /// The members from here on.
    Members(Members),
}

/// The members of a group: joint voter sets (one of them outside a change), and all members, learners included.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(crate) struct Members {
    pub(crate) voters: Vec<Vec<NodeId>>,
    pub(crate) nodes: Vec<NodeId>,
}

impl Payload {
    pub(crate) fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Blank => out.put_u8(0),
            Self::Command(bytes) => {
                out.put_u8(1);
                out.put_slice(bytes);
            }
            Self::Members(members) => {
                out.put_u8(2);
                members.encode(out);
            }
        }
    }

    pub(crate) fn decode(bytes: &Bytes) -> Option<Self> {
        let mut rest = bytes.clone();
        match rest.try_get_u8().ok()? {
            0 => rest.is_empty().then_some(Self::Blank),
            1 => Some(Self::Command(rest)),
            2 => Members::decode(&mut rest).filter(|_| rest.is_empty()).map(Self::Members),
            _ => None,
        }
    }

    /// About how much memory the payload takes, in bytes.
    pub(crate) fn size_bytes(&self) -> usize {
        match self {
            Self::Command(bytes) => 64 + bytes.len(),
            Self::Blank | Self::Members(_) => 64,
        }
    }
}

impl Members {
    pub(crate) fn encode(&self, out: &mut BytesMut) {
        // A group has a handful of members, so the counts fit.
        out.put_u32(u32::try_from(self.voters.len()).unwrap_or(u32::MAX));
        for set in &self.voters {
            put_nodes(out, set);
        }
        put_nodes(out, &self.nodes);
    }

    pub(crate) fn decode(rest: &mut Bytes) -> Option<Self> {
        let mut voters = Vec::new();
        for _ in 0..rest.try_get_u32().ok()? {
            voters.push(get_nodes(rest)?);
        }
        Some(Self { voters, nodes: get_nodes(rest)? })
    }
}

fn put_nodes(out: &mut BytesMut, nodes: &[NodeId]) {
    out.put_u32(u32::try_from(nodes.len()).unwrap_or(u32::MAX));
    for node in nodes {
        out.put_u64(node.0);
    }
}

fn get_nodes(rest: &mut Bytes) -> Option<Vec<NodeId>> {
    let mut nodes = Vec::new();
    for _ in 0..rest.try_get_u32().ok()? {
        nodes.push(NodeId(rest.try_get_u64().ok()?));
    }
    Some(nodes)
}

pub(crate) fn put_position(out: &mut BytesMut, position: LogPosition) {
    out.put_u64(position.term);
    out.put_u64(position.log_index);
}

pub(crate) fn get_position(rest: &mut Bytes) -> Option<LogPosition> {
    Some(LogPosition { term: rest.try_get_u64().ok()?, log_index: rest.try_get_u64().ok()? })
}
