//! Messages of the change feed (ADR 0104).

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use stator_replication::{GroupId, TailPosition};
use stator_table::keys::StorageId;

/// Asks a group which keys its log has written.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct FeedMessage {
    /// The group whose log to read.
    pub group_id: GroupId,
    /// The last entry that the subscriber knows. `None` asks only for the present position.
    pub after: Option<TailPosition>,
    /// The wanted tables and global indexes, in ascending order.
    pub owners: Vec<StorageId>,
    /// Time left for the request.
    pub deadline_millis: u32,
}

/// Answers a [`FeedMessage`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FeedPage {
    /// The last entry that the page covers.
    pub position: TailPosition,
    /// How that entry relates to the request.
    pub coverage: Coverage,
    /// The engine key and the timestamp of each put or deletion, in the order of the log.
    pub writes: Vec<(Bytes, u64)>,
}

/// Which entries a [`FeedPage`] covers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Coverage {
    /// All that were committed before the request.
    Complete,
    /// The next ones, and more are waiting.
    Partial,
    /// None: the request had no position, or the log does not continue it. The page has the present position.
    Restarted,
}
