//! The writes that a log command makes in the engine.

use bytes::{BufMut, Bytes, BytesMut};

use crate::{KEY_SIZE_BYTES_MAX, Keyspace};

/// One put or delete of a command.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct EngineWrite {
    /// The keyspace that has the key.
    pub keyspace: Keyspace,
    /// In the system keyspace the first byte is at least [`SYSTEM_KEY_MIN`].
    pub key: Bytes,
    /// The new value, or `None` to delete.
    pub value: Option<Bytes>,
}

/// A record that gets its place when its command is applied.
///
/// Its key is `prefix`, the log index of its entry (u64) and its number within the command (u16), both big-endian. So the
/// records under one prefix lie in commit order. No timestamp that is given out before the log could promise that.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Append {
    /// The keyspace that gets the record.
    pub keyspace: Keyspace,
    /// The beginning of the key. In the system keyspace its first byte is at least [`SYSTEM_KEY_MIN`].
    pub prefix: Bytes,
    /// The record, which is stored unchanged.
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

    /// Whether a command may hold this record.
    #[must_use]
    pub fn is_allowed(&self) -> bool {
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
