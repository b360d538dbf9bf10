//! The rows of names that have had more than a founder: their nodes joined later, left, or were replaced because their volume was lost.
//! Since format level 2.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use stator_replication::NodeId;

use super::{Row, prefixed};

// 0x0f is left free.
const REPLACEMENT: u8 = 0x10;

/// Prefix of [`ReplacementRow`]s.
pub const REPLACEMENT_PREFIX: &[u8] = &[REPLACEMENT];

/// A name, the node that has it, and those that had it before.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplacementRow {
    /// The name in `--peers`.
    pub name: String,
    /// The node that has the name now, or had it last.
    pub node_id: NodeId,
    /// Only the process that has told this random number may become the node. A process has another number after a restart, so
    /// an id never comes twice to an empty volume.
    pub token: u128,
    /// The nodes that had the name before, oldest first. Their volumes take no part any more. A node that has left is among them.
    pub replaced: Vec<NodeId>,
    /// Whether the node votes in all groups in which its predecessor did.
    pub is_finished: bool,
}

impl Row for ReplacementRow {
    const KIND: &'static str = "replacement";
}

/// Key of a [`ReplacementRow`].
pub fn replacement_key(name: &str) -> Bytes {
    prefixed(REPLACEMENT, name.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_row_is_that_of_level_2() {
        let kind = format!("{} row, version {}", ReplacementRow::KIND, ReplacementRow::VERSION);
        let encode = |row: &ReplacementRow| row.encode().to_vec();
        stator_frozen::hold(2, &kind, encode, |bytes| ReplacementRow::decode(bytes).ok());
    }
}
