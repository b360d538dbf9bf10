//! What a sidecar and a cache node send each other: a POST to [`FEED_PATH`] on the port for clients, signed like any
//! request.
//!
//! The bodies have the same form as the messages between cache nodes ([`stator_dax_codec::message`], `docs/internals/formats.md`).

use std::collections::BTreeMap;

use http::HeaderName;
use serde::{Deserialize, Serialize};
use stator_dax_cache::{CachedItem, TableId};
use uuid::Uuid;
use xxhash_rust::xxh3::xxh3_128;

pub(crate) const FEED_PATH: &str = "/v1/follow";

/// In an answer of the feed: the digest of the node's snapshot, if a policy may limit the sidecar.
pub(crate) const SNAPSHOT_HEADER: HeaderName = HeaderName::from_static("x-stator-snapshot");
/// In an answer of the feed, if the upstream encrypts at rest.
pub(crate) const ENCRYPTED_HEADER: HeaderName = HeaderName::from_static("x-stator-encrypted");
/// In an answer of the feed, if the node has fresh queries. The sidecar then has them, too.
pub(crate) const FRESH_QUERIES_HEADER: HeaderName =
    HeaderName::from_static("x-stator-fresh-queries");

/// In an answer of the feed, if the node follows Stator's change feed. It then also reports the keys of global indexes.
pub(crate) const FED_HEADER: HeaderName = HeaderName::from_static("x-stator-fed");
/// In an answer of the feed, once for each table that has no progress mark on a coherent node: its id.
pub(crate) const PAUSED_HEADER: HeaderName = HeaderName::from_static("x-stator-paused");

/// With an issued key, the names of the sidecar's tables follow the [`FeedRequest`]. Other tables are reported only as a whole.
pub(crate) const TABLE_NAMES_BYTES_MAX: usize = 4_096;

/// In JSON.
#[derive(Serialize, Deserialize)]
pub(crate) struct Permit {
    pub(crate) snapshot: String,
    /// `None`: the sidecar must pass this request on.
    pub(crate) scope: Option<Scope>,
    /// The ids of the tables to which the decision applies, by their names in the request. Empty from a node of release 0.3.
    #[serde(default)]
    pub(crate) tables: BTreeMap<String, Uuid>,
}

/// The reads with the same key that a sidecar may serve.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Scope {
    /// Those with the same operation and body.
    Request,
    /// Those with the same operation, tables and index.
    Tables,
}

/// A position in the feed of one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Cursor {
    /// A random number that the node's process has chosen at its start.
    pub(crate) epoch: u64,
    /// Number of the first change that the sidecar does not know.
    pub(crate) next: u64,
}

/// A sidecar asks for changes.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct FeedRequest {
    /// The position after the changes that the sidecar knows; `None` at its start.
    pub(crate) cursor: Option<Cursor>,
    /// Milliseconds that the node may wait for a change.
    pub(crate) wait_millis: u32,
}

/// Answers [`FeedRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FeedAnswer {
    /// The position after the changes of this answer.
    pub(crate) cursor: Cursor,
    /// Whether the node may serve hits, and so knows of every acknowledged write.
    pub(crate) serving: bool,
    /// Whether `changes` begins where the sidecar's knowledge ends. If not, every entry of the sidecar may be old.
    pub(crate) whole: bool,
    /// In the order in which they happened.
    pub(crate) changes: Vec<Invalidation>,
}

/// A change of the caches.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Invalidation {
    /// The entry of this key has changed.
    Key {
        /// See [`stator_dax_cache::CacheKey`].
        key: Vec<u8>,
        /// The new item.
        image: Image,
    },
    /// All entries of a table may be old.
    Table { table: [u8; 16] },
    /// All entries may be old.
    Everything,
}

/// The item after a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Image {
    Unknown,
    /// There is no item.
    Absent,
    /// XXH3 of the item's JSON, 128 bits, big-endian.
    Hash([u8; 16]),
}

impl Image {
    pub(crate) fn of(item: &CachedItem) -> Self {
        match item.item_json() {
            Some(json) => Self::Hash(xxh3_128(&json).to_be_bytes()),
            None => Self::Absent,
        }
    }
}

impl Invalidation {
    /// For all entries of a table; `None`: of every table.
    pub(crate) fn of_table(table: Option<TableId>) -> Self {
        match table {
            Some(id) => Self::Table { table: *id.as_bytes() },
            None => Self::Everything,
        }
    }

    /// Bytes that the change takes in the feed.
    pub(super) fn size_bytes(&self) -> usize {
        64 + match self {
            Self::Key { key, .. } => key.len(),
            Self::Table { .. } | Self::Everything => 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_those_of_every_release() {
        stator_dax_codec::frozen::hold::<FeedRequest>(FEED_PATH);
        stator_dax_codec::frozen::hold::<FeedAnswer>("/v1/follow answer");
    }
}
