//! The log command: one change as the leader evaluated it, in the bytes that every replica writes.

mod encoding;

use bytes::{BufMut, Bytes, BytesMut};

use self::encoding::FORMAT_VERSION;

use super::ids::{PartitionId, RequestId};
use crate::engine::{KEY_SIZE_BYTES_MAX, Keyspace};
use crate::hlc::Hlc;

/// One change, as it stands in the log.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct LogCommand {
    /// The request that asked for the change. A second command with the same id takes no effect.
    pub request_id: RequestId,
    pub partition: PartitionId,
    /// The epoch of the partition at evaluation.
    pub epoch: u64,
    /// The Raft term in which the leader evaluated the command. Replicas apply it only if it was logged in the same term.
    pub evaluation_term: u64,
    pub hlc: Hlc,
    /// The time of the item's previous change, if the item was there.
    pub previous_hlc: Option<Hlc>,
    pub writes: Vec<EngineWrite>,
    /// Records that go behind earlier ones, see [`Append`].
    pub appends: Vec<Append>,
    pub change: ChangeKind,
    pub cause: Cause,
    /// The Region in which the change was first made.
    pub origin_region: String,
    /// Empty until a reader of the change log needs them.
    pub images: Images,
    /// The answer to the request. The group remembers it, and gives it again when the request is repeated.
    pub outcome: Bytes,
}

/// One put or delete of a command.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct EngineWrite {
    pub keyspace: Keyspace,
    /// In the system keyspace the first byte is at least [`SYSTEM_KEY_MIN`].
    pub key: Bytes,
    /// The new value, or `None` to delete.
    pub value: Option<Bytes>,
}

/// A record that gets its place when its command is applied.
///
/// Its key is `prefix`, the log index of its entry (u64) and its number within the command (u16), both big-endian. So the
/// records under one prefix lie in commit order. No stamp that is given out before the log could promise that.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Append {
    pub keyspace: Keyspace,
    /// The beginning of the key. In the system keyspace its first byte is at least [`SYSTEM_KEY_MIN`].
    pub prefix: Bytes,
    pub value: Bytes,
}

/// Bytes that [`Append::key`] adds to the prefix.
pub const APPEND_SUFFIX_LEN: usize = 10;

/// The most appends of one command: the number of a record within it has two bytes.
pub const APPENDS_MAX: usize = 65_535;

impl Append {
    /// The key of the record with number `ordinal` in the entry at `log_index`.
    #[must_use]
    pub fn key(&self, log_index: u64, ordinal: u16) -> Bytes {
        let mut key = BytesMut::with_capacity(self.prefix.len() + APPEND_SUFFIX_LEN);
        key.put_slice(&self.prefix);
        key.put_u64(log_index);
        key.put_u16(ordinal);
        key.freeze()
    }

    fn is_allowed(&self) -> bool {
        let Some(first) = self.prefix.first() else {
            return false;
        };
        let own = self.keyspace != Keyspace::System || *first >= SYSTEM_KEY_MIN;
        own && self.prefix.len() + APPEND_SUFFIX_LEN <= KEY_SIZE_BYTES_MAX
    }
}

/// Keys of the system keyspace whose first byte is below this are replication's own rows, which no command may write. The
/// others belong to the layers above.
pub const SYSTEM_KEY_MIN: u8 = 0x80;

impl EngineWrite {
    /// Whether a command may hold this write.
    #[must_use]
    pub fn is_allowed(&self) -> bool {
        let Some(first) = self.key.first() else {
            return false;
        };
        let own = self.keyspace != Keyspace::System || *first >= SYSTEM_KEY_MIN;
        own && self.key.len() <= KEY_SIZE_BYTES_MAX
    }
}

/// What a command does to its item.
#[derive(Copy, Clone, Debug, Eq, PartialEq)]
pub enum ChangeKind {
    /// The item is new.
    Insert,
    /// The item was there and differs now.
    Modify,
    /// The item was there and is gone.
    Remove,
    /// Nothing that a reader of the change log sees.
    None,
}

/// Who asked for a change.
#[derive(Copy, Clone, Debug, Eq, PartialEq)]
pub enum Cause {
    /// A request of a client.
    Client,
    /// An item has expired.
    Ttl,
    /// Another Region of a global table.
    Replication,
}

/// The item before and after a change, as stored bytes.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Images {
    pub old: Option<Bytes>,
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
