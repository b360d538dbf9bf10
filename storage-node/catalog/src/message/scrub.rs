//! Checking data for damage. Nodes ask since format level 2, or go on without an answer.

use serde::{Deserialize, Serialize};
use stator_replication::{GroupId, PieceStart, Sight};

/// A request to check data for damage.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ScrubRequest {
    /// Check all your data soon.
    Hurry {
        /// A pass that has begun at this time or later will do. Without it, a new one is needed.
        since_millis: Option<u64>,
    },
    /// Digest a piece of your replica.
    Digest {
        /// The group whose replica to digest.
        group: GroupId,
        /// The log index at which the replicas are compared.
        log_index: u64,
        /// The first key of the piece.
        start: PieceStart,
        /// How long to wait for the entry at this index.
        deadline_millis: u32,
    },
}

/// The answer to a [`ScrubRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ScrubAnswer {
    /// To `Hurry`: the time of the node.
    Hurrying {
        /// The clock of the answering node, milliseconds since 1970.
        now_millis: u64,
    },
    /// To `Digest`.
    Digest(Sight),
}
