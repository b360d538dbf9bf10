//! The kind and the cause of a change of an item.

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
