//! `GET /v1/tables/{name}/versions`: the versions of items in the recovery window.

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

/// The query string of a request for versions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct VersionsRequest {
    /// The first millisecond of the period, since 1970. The default is the start of the recovery window.
    pub from: Option<u64>,
    /// The last millisecond of the period. The default includes every write that was acknowledged before the request.
    pub to: Option<u64>,
    /// Only the item with this key, as DynamoDB JSON. The default is all items that changed in the period.
    pub key: Option<String>,
    /// Only the versions after the one with this position.
    pub after: Option<String>,
}

/// One page of versions. A page may be empty while the node reads the archive.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VersionsPage {
    /// The id of the table. It changes if the table is deleted and created again.
    pub table_id: String,
    /// The first millisecond of the period. The request for the next page must name it.
    pub from: u64,
    /// The last millisecond of the period. The request for the next page must name it.
    pub to: u64,
    /// For each item: its version at the start of the period, and then its changes, oldest first.
    pub versions: Vec<ItemVersion>,
    /// Whether no more versions follow.
    pub is_last: bool,
}

/// An item at the start of a period, or after one of its changes.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ItemVersion {
    /// The value of `after` that continues the list behind this version, on any node.
    pub position: String,
    /// Whether this is the item at the start of the period.
    pub is_start: bool,
    /// When the version was written, in milliseconds since 1970. Absent if the archive has no trace of an earlier item.
    pub millis: Option<u64>,
    /// What wrote the version.
    pub cause: VersionCause,
    /// The Region that made the write, if the cause is replication and the table still has that replica.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub region: Option<String>,
    /// The key attributes, as DynamoDB JSON.
    pub key: Box<RawValue>,
    /// The item as DynamoDB JSON. Absent if there was none.
    pub item: Option<Box<RawValue>>,
}

/// What wrote a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum VersionCause {
    /// A client of this Region.
    Client,
    /// The item's time to live has ended.
    Expiry,
    /// Another Region of a global table.
    Replication,
    /// The version comes from a daily copy, or from a release before 0.6.
    #[serde(other)]
    Unknown,
}
