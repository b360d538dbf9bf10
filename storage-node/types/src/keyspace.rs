//! The engine's keyspaces, and the limit of their keys.

/// The longest key an engine takes, in bytes.
///
/// This is fjall's limit. Our longest key is a group prefix, a table prefix and both key attributes with every byte escaped:
/// 4 + 16 + 2 × 2,048 + 2 × 1,024 and a few terminators, a tenth of the limit.
pub const KEY_SIZE_BYTES_MAX: usize = 65_535;

/// One of the fixed maps of an engine. Tables are key prefixes, never keyspaces.
#[derive(Copy, Clone, Debug, Eq, PartialEq, Ord, PartialOrd, Hash)]
#[repr(u8)]
pub enum Keyspace {
    /// Rows of the replication layer and the node themselves: applied index, remembered requests, identity.
    System = 0,
    /// Rows of the meta group: tables, partitions, nodes.
    Catalog = 1,
    /// Stored items, and entries of indexes.
    Items = 2,
    /// Change logs of partitions: records of streams, and changes on their way to global secondary indexes.
    Changes = 3,
}

impl Keyspace {
    /// Every keyspace, in the order of their codes.
    pub const ALL: [Self; 4] = [Self::System, Self::Catalog, Self::Items, Self::Changes];

    /// The code that stands for this keyspace on disk and on the wire.
    #[must_use]
    pub const fn code(self) -> u8 {
        self as u8
    }

    /// The keyspace with this code; `None` for a code of a newer version.
    #[must_use]
    pub const fn from_code(code: u8) -> Option<Self> {
        match code {
            0 => Some(Self::System),
            1 => Some(Self::Catalog),
            2 => Some(Self::Items),
            3 => Some(Self::Changes),
            _ => None,
        }
    }
}
