//! Counting the items of a table, to compare it with the files from which it was restored. Nodes ask since format level 2.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::Route;
use crate::rows::{ContentsRow, LoadId};

/// Has the leader of the meta group begin a comparison, unless somebody has asked before.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompareMessage {
    /// The restore.
    pub job: LoadId,
    /// Time left for the request.
    pub deadline_millis: u32,
}

/// Counts the next items of a partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CountMessage {
    /// The table's name.
    pub table: String,
    /// The partition whose items to count.
    pub route: Route,
    /// Engine key of the last item that was counted. `None` at the beginning.
    pub after: Option<Bytes>,
    /// Time left for the request.
    pub deadline_millis: u32,
}

/// The answer to a [`CountMessage`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CountAnswer {
    /// Number, size and checksum of the items that this step has counted.
    pub contents: ContentsRow,
    /// For the next question. `None` at the end of the partition.
    pub next: Option<Bytes>,
}
