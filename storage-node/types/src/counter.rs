//! Rows that a log command adds to, instead of replacing them. Since format level 4 (ADR 0058).
//!
//! Concurrent commands do not know their order in the log, so none of them could write a sum.

use std::ops::AddAssign;

use crate::{EngineWrite, Keyspace};

/// The first byte of the key of a counter, in the system keyspace.
pub const COUNTER: u8 = 0x8c;

/// The value of a counter, or what a command adds to it. The sums wrap, so that no command can make a replica panic.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Count {
    /// A number of items.
    pub items: i64,
    /// Their size.
    pub bytes: i64,
}

impl Count {
    /// Returns both numbers, big-endian.
    #[must_use]
    pub fn encode(self) -> [u8; 16] {
        (u128::from(self.items.cast_unsigned()) << 64 | u128::from(self.bytes.cast_unsigned()))
            .to_be_bytes()
    }

    /// Reverses [`Self::encode`]. Other bytes count as zero.
    #[must_use]
    pub fn decode(value: &[u8]) -> Self {
        match value.as_chunks() {
            ([items, bytes], []) => {
                Self { items: i64::from_be_bytes(*items), bytes: i64::from_be_bytes(*bytes) }
            }
            _ => Self::default(),
        }
    }

    /// Returns what has to be added to `other` to get this count.
    #[must_use]
    pub fn minus(self, other: Self) -> Self {
        Self {
            items: self.items.wrapping_sub(other.items),
            bytes: self.bytes.wrapping_sub(other.bytes),
        }
    }
}

impl AddAssign for Count {
    fn add_assign(&mut self, other: Self) {
        *self = Self {
            items: self.items.wrapping_add(other.items),
            bytes: self.bytes.wrapping_add(other.bytes),
        };
    }
}

impl EngineWrite {
    /// Whether the write adds its value to a counter, or deletes a counter.
    #[must_use]
    pub fn is_counter(&self) -> bool {
        self.keyspace == Keyspace::System && self.key.first() == Some(&COUNTER)
    }
}
