//! The change feed, by which a storage node tells a cache which keys have changed (ADR 0104). Data only.
//!
//! A cache sends a [`Poll`] to [`PATH`], signed like any request, and gets a [`Batch`]. The node keeps nothing between two polls,
//! so any node can answer the next one. A message is a version byte and postcard (`docs/internals/formats.md`).

mod index_key;
mod versions;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub use self::index_key::IndexKey;
pub use self::versions::{CURRENT_HEADER, VERSIONS_HEADER, Versions};

/// The path of the feed on the port of the DynamoDB API. Release 0.5 answers 404.
pub const PATH: &str = "/v1/changes";

/// The longest [`Poll`] in bytes. It has space for 10,000 tables with the longest names.
pub const POLL_BYTES_MAX: usize = 4 << 20;

const MESSAGE_VERSION: u8 = 1;

/// The bytes of a `TableId`.
pub type TableId = [u8; 16];

/// The commit timestamp of a change. Of two changes of one item, the later one has the greater version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Version(pub u64);

/// A cache asks what has changed in its tables.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Poll {
    /// The position of the last [`Batch`] that the cache has applied. It is empty at first.
    pub position: Vec<u8>,
    /// The id and the name of each table.
    pub tables: Vec<(TableId, String)>,
}

/// Answers a [`Poll`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Batch {
    /// The position for the next poll. Only nodes can read it.
    pub position: Vec<u8>,
    /// One for each table of the poll.
    pub tables: Vec<TableChanges>,
}

/// What has changed in one table since the position of the poll.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableChanges {
    /// The table's id.
    pub table: TableId,
    /// Whether the feed has now reported everything.
    pub progress: Progress,
    /// The changed items: partition key and sort key in the memcomparable encoding, and the newest version.
    pub items: Vec<(Vec<u8>, Version)>,
    /// The keys of global indexes whose entries have changed.
    pub index_keys: Vec<IndexKey>,
    /// Whether the table has gained or lost a global index.
    pub has_other_indexes: bool,
}

/// How far the feed of a table has come.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Progress {
    /// A progress mark: the feed has reported every change that was applied before the poll was sent.
    Current,
    /// The feed of the table begins here, or has a gap. A cache that drops the table's entries then has a progress mark.
    Reset,
    /// A group has no leader, or has more changes than one batch holds. Later batches report what is missing.
    Behind,
    /// The name stands for no table with that id.
    Gone,
    /// The subscriber may not read all keys of the table, for this reason.
    Denied(String),
}

impl TableChanges {
    /// Returns the progress of a table without any change.
    pub fn none(table: TableId, progress: Progress) -> Self {
        let (items, index_keys) = (Vec::new(), Vec::new());
        Self { table, progress, items, index_keys, has_other_indexes: false }
    }
}

/// Returns the bytes of a message.
///
/// # Panics
/// If postcard cannot write the type. It can write every message of this crate.
pub fn encode<T: Serialize>(message: &T) -> Vec<u8> {
    postcard::to_extend(message, vec![MESSAGE_VERSION]).expect("a message has only plain data")
}

/// Reads a message. `None` if it is malformed, or of another version.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    postcard::from_bytes(bytes.strip_prefix(&[MESSAGE_VERSION])?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A cache and its database may run different releases, so these bytes never change.
    #[test]
    fn messages_keep_their_bytes() {
        let poll = Poll { position: vec![9], tables: vec![([7; 16], "t".to_owned())] };
        let bytes = [&[1, 1, 9, 1][..], &[7; 16], &[1, b't']].concat();
        assert_eq!(encode(&poll), bytes);
        assert_eq!(decode(&bytes), Some(poll));

        let changes = TableChanges {
            items: vec![(vec![5], Version(6))],
            index_keys: vec![IndexKey(8)],
            ..TableChanges::none([7; 16], Progress::Behind)
        };
        let batch = Batch { position: vec![9], tables: vec![changes] };
        let bytes = [&[1, 1, 9, 1][..], &[7; 16], &[2, 1, 1, 5, 6, 1, 8, 0]].concat();
        assert_eq!(encode(&batch), bytes);
        assert_eq!(decode::<Batch>(&[&[2], &bytes[1..]].concat()), None);
    }
}
