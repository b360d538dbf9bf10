//! Messages about tables that are being filled. Nodes send them since format level 2.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::Route;
use crate::cluster::catalog::rows::LoadId;

/// Puts items into one partition of a table that is being filled. Without items it only asks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadMessage {
    /// The table's name.
    pub table: String,
    pub route: Route,
    /// The job that fills the table. Any other one is refused.
    pub job: LoadId,
    pub items: Vec<LoadedItem>,
    /// Time left for the request.
    pub deadline_millis: u32,
}

/// An item on its way into a table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadedItem {
    /// Its key in the engine.
    pub key: Bytes,
    /// DynamoDB's size of the item.
    pub size_bytes: u32,
    /// As `table::codec` writes them.
    pub attributes: Bytes,
    /// When it was last written. An item in the table that is as new or newer stays.
    pub hlc: Option<u64>,
}

/// How a partition is that is being filled.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadAnswer {
    /// Whether the items were put. If not, the partition has to rest for a moment.
    pub taken: bool,
    /// Entries of global indexes that still have to be carried there.
    pub waiting: u64,
}
