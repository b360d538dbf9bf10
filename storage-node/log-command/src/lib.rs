//! The log command: one change as the leader evaluated it, in the bytes that every replica writes.

mod encoding;
mod ids;

use bytes::Bytes;
use stator_types::{Append, Cause, ChangeKind, EngineWrite, Hlc};

use self::encoding::FORMAT_VERSION;
pub use self::ids::{Epoch, GroupId, PartitionId, RequestId};

/// One change, as it stands in the log.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct LogCommand {
    /// The request that asked for the change. A second command with the same id takes no effect.
    pub request_id: RequestId,
    /// The partition that the command changes.
    pub partition: PartitionId,
    /// The epoch of the partition at evaluation.
    pub epoch: u64,
    /// The Raft term in which the leader evaluated the command. Replicas apply it only if it was logged in the same term.
    pub evaluation_term: u64,
    /// The timestamp of the change, which the leader assigns.
    pub hlc: Hlc,
    /// The time of the item's previous change, if the item was there.
    pub previous_hlc: Option<Hlc>,
    /// The keys that every replica puts or deletes, in one batch of the engine.
    pub writes: Vec<EngineWrite>,
    /// Records that go behind earlier ones, see [`Append`].
    pub appends: Vec<Append>,
    /// What happened to the item.
    pub change: ChangeKind,
    /// Who asked for the change.
    pub cause: Cause,
    /// The Region in which the change was first made.
    pub origin_region: String,
    /// Empty until a reader of the change log needs them.
    pub images: Images,
    /// The answer to the request. The group remembers it, and gives it again when the request is repeated.
    pub outcome: Bytes,
}

/// The item before and after a change, as stored bytes.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Images {
    /// The item before the change, if the command carries it.
    pub old: Option<Bytes>,
    /// The item after the change, if the command carries it.
    pub new: Option<Bytes>,
}

/// Why bytes are not a command.
#[derive(Debug, thiserror::Error, Eq, PartialEq)]
#[non_exhaustive]
pub enum CommandError {
    /// A newer version wrote it.
    #[error("log command of format version {0}, this version reads up to {FORMAT_VERSION}")]
    Version(u8),
    /// The bytes end too early or go on too long.
    #[error("log command of a wrong length")]
    Length,
    /// A code or key that no version writes.
    #[error("log command with an unknown code or bad key")]
    Value,
}

#[cfg(test)]
mod tests;
