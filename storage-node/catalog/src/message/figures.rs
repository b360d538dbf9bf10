//! Messages about hot keys, usage and item collections. Since format level 3.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use stator_table::keys::StorageId;

use super::Route;

/// A request about hot keys, usage or an item collection.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum FiguresRequest {
    /// Report the keys that you have counted.
    HotKeys(HotKeysMessage),
    /// Book the units that you have counted. Answered by `DataAnswer::Done`.
    SaveUsage,
    /// Add units to the catalog, as the leader of the meta group. Answered by `DataAnswer::Done`.
    BookUsage {
        /// The units to add.
        booking: Booking,
        /// Time left for the request.
        deadline_millis: u32,
    },
    /// Report the size of an item collection, as the leader of its group.
    Collection(CollectionMessage),
    /// Report what you have counted for these tables or indexes. Since format level 5.
    Activity(Vec<StorageId>),
}

/// The answer to a [`FiguresRequest`] that asks for a report.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum FiguresAnswer {
    /// For the rules PKC, PKT, SKC and SKT, in this order.
    HotKeys(Vec<CountedKeys>),
    /// The size of an item collection.
    Collection {
        /// Bytes of the collection that the leader has counted so far.
        bytes: u64,
        /// `false` while the leader still reads the collection.
        is_complete: bool,
    },
    /// The activity on one node.
    Activity {
        /// For how long the node has counted.
        seconds: u64,
        /// One for each storage id of the request, in their order.
        counts: Vec<ActivityCounts>,
    },
}

/// How a table or an index was used lately.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct ActivityCounts {
    /// Items and pages that were read.
    pub reads: u64,
    /// The read units that those reads have consumed.
    pub read_units: f64,
    /// Items or index entries that were written.
    pub writes: u64,
    /// Their write units.
    pub write_units: f64,
    /// Requests that a limit of the table or index has throttled.
    pub throttled: u64,
    /// Items that pages with a filter have read.
    pub filtered: u64,
    /// Those of them that passed the filter.
    pub passed: u64,
    /// Writes that replaced a wide item.
    pub wide_rewrites: u64,
    /// Those of them that were compared with the old item.
    pub compared: u64,
    /// Those of the compared ones that changed only a small part.
    pub small_changes: u64,
    /// The partition key that took the most of one window, if any took the majority.
    pub hot_key: Option<HotWindow>,
}

/// A partition key that took most of a table's load on one node in one window. A read weighs 1, and a write 3.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HotWindow {
    /// An engine key with that partition key.
    pub key: Bytes,
    /// A lower bound of the key's weight.
    pub weight: u64,
    /// The weight of all keys.
    pub all: u64,
}

/// Asks a node for the hot keys that it has counted of one table or global index.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct HotKeysMessage {
    /// Of the table or global index.
    pub storage_id: StorageId,
    /// When its insights were enabled.
    pub enabled_millis: u64,
    /// The first minute to report, since 1970.
    pub from_minute: u64,
}

/// The hottest keys that one node has counted for one rule of contributor insights.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct CountedKeys {
    /// The greatest sum first.
    pub keys: Vec<CountedKey>,
    /// No other key has a greater sum.
    pub floor: f64,
}

/// A hot key and its approximate count.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct CountedKey {
    /// The key attributes, memcomparable.
    pub key: Bytes,
    /// A lower bound of what the rule has counted for the key.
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

/// Asks for the size of an item collection.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct CollectionMessage {
    /// The table's name.
    pub table: String,
    /// The partition that holds the collection.
    pub route: Route,
    /// Engine key of an item of the collection.
    pub key: Bytes,
    /// Time left for the request.
    pub deadline_millis: u32,
}
