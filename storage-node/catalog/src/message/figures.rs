//! Messages about hot keys, usage and item collections. Since format level 3.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use stator_table::keys::StorageId;

use super::Route;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum FiguresRequest {
    /// Report the keys that you have counted.
    HotKeys(HotKeysMessage),
    /// Book the units that you have counted. Answered by `DataAnswer::Done`.
    SaveUsage,
    /// Add units to the catalog, as the leader of the meta group. Answered by `DataAnswer::Done`.
    BookUsage { booking: Booking, deadline_millis: u32 },
    /// Report the size of an item collection, as the leader of its group.
    Collection(CollectionMessage),
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum FiguresAnswer {
    /// For the rules PKC, PKT, SKC and SKT, in this order.
    HotKeys(Vec<CountedKeys>),
    Collection {
        bytes: u64,
        /// `false` while the leader still reads the collection.
        is_complete: bool,
    },
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct HotKeysMessage {
    /// Of the table or global index.
    pub storage_id: StorageId,
    /// When its insights were enabled.
    pub enabled_millis: u64,
    /// The first minute to report, since 1970.
    pub from_minute: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct CountedKeys {
    /// The greatest sum first.
    pub keys: Vec<CountedKey>,
    /// No other key has a greater sum.
    pub floor: f64,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct CountedKey {
    /// The key attributes, memcomparable.
    pub key: Bytes,
    pub sum: f64,
    /// The true sum is greater by at most this.
    pub error: f64,
}

/// Units that one process has served on one day. It repeats a booking, unchanged, until it gets an answer.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Booking {
    /// Random, for each start of a process.
    pub run: u128,
    /// Grows within a run, from 1.
    pub sequence: u64,
    /// UTC days since 1970.
    pub day: u64,
    /// Name of the table, read units, write units.
    pub tables: Vec<(String, f64, f64)>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct CollectionMessage {
    /// The table's name.
    pub table: String,
    pub route: Route,
    /// Engine key of an item of the collection.
    pub key: Bytes,
    pub deadline_millis: u32,
}
