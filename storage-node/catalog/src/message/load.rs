//! Messages about tables that are being filled. Nodes send them since format level 2.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use stator_table::version::Version;

use super::archive::ArchiveRequest;
use super::{DataRequest, Route};
use crate::rows::{BackupIdRow, ContentsRow, LoadId, TransferCountsRow};

/// Puts items into one partition of a table that is being filled. Without items it only asks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadMessage {
    /// The table's name.
    pub table: String,
    /// The partition to fill.
    pub route: Route,
    /// The job that fills the table. Any other one is refused.
    pub job: LoadId,
    /// The items to put. Empty to ask only for the state of the partition.
    pub items: Vec<LoadedItem>,
    /// Time left for the request.
    pub deadline_millis: u32,
}

impl LoadMessage {
    /// Wraps the message in a request: that of format level 2, unless an item has an origin.
    pub fn into_request(mut self) -> DataRequest {
        if self.items.iter().all(|item| item.origin.is_none()) {
            return DataRequest::Load(self);
        }
        let origins = self.items.iter_mut().map(|item| item.origin.take()).collect();
        DataRequest::Archive(ArchiveRequest::Load(self, origins))
    }

    /// Gives the items back their origins, which [`Self::into_request`] has sent beside the message.
    pub fn with_origins(mut self, origins: Vec<Option<Version>>) -> Self {
        for (item, origin) in self.items.iter_mut().zip(origins) {
            item.origin = origin;
        }
        self
    }
}

/// An item on its way into a table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadedItem {
    /// Its key in the engine.
    pub key: Bytes,
    /// DynamoDB's size of the item.
    pub size_bytes: u32,
    /// The item's attributes, as `stator_table::codec` writes them.
    pub attributes: Bytes,
    /// When it was last written. An item in the table that is as new or newer stays.
    pub hlc: Option<u64>,
    /// The item's version in a global table. It is sent beside the message, in [`ArchiveRequest::Load`].
    #[serde(skip)]
    pub origin: Option<Version>,
}

/// The state of a partition that is being filled.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadAnswer {
    /// Whether the items were put. If not, the partition has to rest for a moment.
    pub taken: bool,
    /// Entries of global indexes that still have to be carried there.
    pub waiting: u64,
}

/// Has another node load a part of a restore or import, or polls it. Since format level 4.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct PartMessage {
    /// Identifies the attempt across polls.
    pub id: u128,
    /// What to load. Only the first message has it.
    pub part: Option<Part>,
}

/// Files that one node loads into a table.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Part {
    /// A partition of the source of this restore: `PartitionFiles` as JSON.
    Restore(LoadId, Bytes),
    /// Files of this import, each with its path and size.
    Import(BackupIdRow, Vec<(String, u64)>),
}

/// The answer to a [`PartMessage`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum PartAnswer {
    /// Poll again.
    Running,
    /// The node is busy, has failed, or does not know the attempt.
    Declined,
    /// The partition had these items.
    Restored(ContentsRow),
    /// The files had these rows.
    Imported(TransferCountsRow),
}
