//! The parts of a table's row for indexes, streams, expiry and settings.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use stator_model::table::DistanceFunction;
use stator_model::table::StreamViewType;
use stator_table::keys::StorageId;

use super::{ArchiveReaderRow, KeyRow, PartitionRow};

/// `Projection` of an index.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProjectionRow {
    /// All attributes of the item.
    All,
    /// Only the keys of the table and of the index.
    KeysOnly,
    /// The keys and these attributes.
    Include(Vec<String>),
    /// The entries hold a vector, which makes a [`GlobalIndexRow`] a vector index. Since format level 4.
    Vector(Box<VectorRow>),
}

/// What the entries of a vector index hold.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VectorRow {
    /// `VectorAttribute`.
    pub attribute: String,
    /// `Dimensions`.
    pub dimensions: u16,
    /// `DistanceFunction`.
    pub distance: DistanceFunction,
    /// `SearchSchema`. Its HASH attribute is also in [`GlobalIndexRow::hash_keys`].
    pub search_schema: Vec<KeyRow>,
    /// `NonKeyAttributes`: empty for `KEYS_ONLY`, and `None` for `ALL`.
    pub projected: Option<Vec<String>>,
}

impl ProjectionRow {
    /// Returns the `NonKeyAttributes`: empty for `KEYS_ONLY`, and `None` for `ALL`.
    pub fn names(&self) -> Option<&[String]> {
        match self {
            Self::All => None,
            Self::KeysOnly => Some(&[]),
            Self::Include(names) => Some(names),
            Self::Vector(vector) => vector.projected.as_deref(),
        }
    }
}

/// A local secondary index.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalIndexRow {
    /// `IndexName`.
    pub name: String,
    /// Prefix of its keys on disk.
    pub storage_id: StorageId,
    /// The partition key is the table's.
    pub sort_key: KeyRow,
    /// The attributes that its entries hold.
    pub projection: ProjectionRow,
}

/// `IndexStatus`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum IndexStatusRow {
    /// Its table is being created.
    Creating,
    /// Added by UpdateTable. First all partitions learn of it, and then it gets the existing items.
    Backfilling,
    /// Serves requests.
    Active,
    /// Its throughput is being changed.
    Updating,
    /// It gets no more changes, and its partitions are being closed.
    Deleting,
}

/// Throughput settings of a global secondary index.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct IndexBillingRow {
    /// Provisioned units. 0 if on-demand.
    pub read_units: u64,
    /// Provisioned units. 0 if on-demand.
    pub write_units: u64,
    /// When throughput was last raised, milliseconds since 1970.
    pub last_increase_millis: Option<u64>,
    /// When throughput was last lowered, milliseconds since 1970.
    pub last_decrease_millis: Option<u64>,
    /// `OnDemandThroughput.MaxReadRequestUnits`.
    pub max_read_request_units: Option<i64>,
    /// `OnDemandThroughput.MaxWriteRequestUnits`.
    pub max_write_request_units: Option<i64>,
    /// `WarmThroughput`, if ever set.
    pub warm: Option<WarmRow>,
}

/// A global secondary index and its partitions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GlobalIndexRow {
    /// `IndexName`.
    pub name: String,
    /// Prefix of its keys on disk.
    pub storage_id: StorageId,
    /// One to four attributes.
    pub hash_keys: Vec<KeyRow>,
    /// Up to four attributes.
    pub range_keys: Vec<KeyRow>,
    /// The attributes that its entries hold.
    pub projection: ProjectionRow,
    /// `IndexStatus`.
    pub status: IndexStatusRow,
    /// The index's own throughput settings.
    pub billing: IndexBillingRow,
    /// Ascending, covering the whole hash space.
    pub partitions: Vec<PartitionRow>,
}

impl GlobalIndexRow {
    /// Returns the settings of a vector index. `None` for a global secondary index.
    pub fn vector(&self) -> Option<&VectorRow> {
        match &self.projection {
            ProjectionRow::Vector(vector) => Some(vector),
            _ => None,
        }
    }
}

/// `StreamViewType`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum StreamViewRow {
    /// Only the key attributes of the item.
    KeysOnly,
    /// The item after the change.
    NewImage,
    /// The item before the change.
    OldImage,
    /// The item before and after the change.
    NewAndOldImages,
}

impl From<StreamViewRow> for StreamViewType {
    fn from(row: StreamViewRow) -> Self {
        match row {
            StreamViewRow::KeysOnly => Self::KeysOnly,
            StreamViewRow::NewImage => Self::NewImage,
            StreamViewRow::OldImage => Self::OldImage,
            StreamViewRow::NewAndOldImages => Self::NewAndOldImages,
        }
    }
}

impl From<StreamViewType> for StreamViewRow {
    fn from(view: StreamViewType) -> Self {
        match view {
            StreamViewType::KeysOnly => Self::KeysOnly,
            StreamViewType::NewImage => Self::NewImage,
            StreamViewType::OldImage => Self::OldImage,
            StreamViewType::NewAndOldImages => Self::NewAndOldImages,
        }
    }
}

/// The table's stream, or an earlier one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamRow {
    /// When it was enabled, milliseconds since 1970. That is its label and identifies it within the table.
    pub enabled_millis: u64,
    /// What its records hold.
    pub view: StreamViewRow,
    /// Milliseconds since 1970. Its records can be read for another 24 hours.
    pub disabled_millis: Option<u64>,
}

impl StreamRow {
    /// Whether the stream still gets records.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        self.disabled_millis.is_none()
    }

    /// Whether it may have records that are newer than `horizon_millis`.
    #[must_use]
    pub fn is_readable(&self, horizon_millis: u64) -> bool {
        self.disabled_millis.is_none_or(|disabled| disabled >= horizon_millis)
    }

    /// The stream as partitions know it.
    #[must_use]
    pub fn reader(&self) -> StreamReaderRow {
        StreamReaderRow { enabled_millis: self.enabled_millis, view: self.view }
    }
}

/// `TimeToLiveSpecification`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TtlRow {
    /// `AttributeName`.
    pub attribute: String,
    /// Whether items expire.
    pub enabled: bool,
    /// When it was last changed, milliseconds since 1970.
    pub changed_millis: u64,
}

/// `WarmThroughput`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct WarmRow {
    /// Reads a second.
    pub read_units: u64,
    /// Writes a second.
    pub write_units: u64,
}

/// `SSESpecification`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SseRow {
    /// `KMSMasterKeyId`, if given.
    pub kms_key: Option<String>,
}

/// Settings that do not concern reads and writes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettingsRow {
    /// `SSESpecification`, if the table has one.
    pub sse: Option<SseRow>,
    /// How many days recovery reaches back, and since when it is enabled (milliseconds since 1970).
    pub point_in_time_recovery: Option<(u32, u64)>,
    /// By index name. The table's own has the empty name.
    pub contributor_insights: BTreeMap<String, InsightsRow>,
    /// Resource policies by the label of a stream, or by the empty label for the table itself: JSON text and revision. The tags
    /// of a stream are here, too, under `tags/` and its label: a JSON object, revision 0.
    /// A policy takes effect only with an empty entry under `enforced/` and its label, which needs format level 3.
    pub resource_policies: BTreeMap<String, (String, u64)>,
    /// `WarmThroughput`, if ever set.
    pub warm: Option<WarmRow>,
    /// Decreases of throughput on one UTC day, by index name: day number since 1970, how many, time of the first (milliseconds
    /// since 1970). The table's own have the empty name.
    pub decreases: BTreeMap<String, (u64, u32, u64)>,
    /// Switches to on-demand in the last 24 hours, milliseconds since 1970, oldest first.
    pub on_demand_switches: Vec<u64>,
}

impl SettingsRow {
    /// Returns the JSON text of a resource policy, if it is in effect. `label` is that of a stream, or empty for the table.
    #[must_use]
    pub fn enforced_policy(&self, label: &str) -> Option<&str> {
        let (text, _) = self.resource_policies.get(label)?;
        self.resource_policies.contains_key(&enforced_key(label)).then_some(text)
    }

    /// Stores the resource policy of the stream `label`, or of the table if that is empty.
    /// `is_enforced` puts the policy into effect; false leaves an earlier enforcement in place.
    pub fn set_policy(&mut self, label: &str, text: String, revision: u64, is_enforced: bool) {
        self.resource_policies.insert(label.to_owned(), (text, revision));
        if is_enforced {
            self.resource_policies.insert(enforced_key(label), (String::new(), 0));
        }
    }

    /// Removes the resource policy under `label`, and returns its revision. `None` if there was none.
    pub fn remove_policy(&mut self, label: &str) -> Option<u64> {
        self.resource_policies.remove(&enforced_key(label));
        self.resource_policies.remove(label).map(|(_, revision)| revision)
    }

    /// Returns the tags of the stream with this label.
    #[must_use]
    pub fn stream_tags(&self, label: &str) -> BTreeMap<String, String> {
        let held = self.resource_policies.get(&stream_tags_key(label));
        held.and_then(|(json, _)| serde_json::from_str(json).ok()).unwrap_or_default()
    }

    /// Replaces all tags of the stream with this label.
    pub fn set_stream_tags(&mut self, label: &str, tags: &BTreeMap<String, String>) {
        let key = stream_tags_key(label);
        if tags.is_empty() {
            self.resource_policies.remove(&key);
        } else {
            // Strings cannot fail to serialize.
            let json = serde_json::to_string(tags).unwrap_or_default();
            self.resource_policies.insert(key, (json, 0));
        }
    }
}

fn enforced_key(label: &str) -> String {
    format!("enforced/{label}")
}

fn stream_tags_key(label: &str) -> String {
    format!("tags/{label}")
}

/// Contributor insights of a table or an index.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct InsightsRow {
    /// Whether keys are watched.
    pub enabled: bool,
    /// When the setting last changed, milliseconds since 1970.
    pub changed_millis: u64,
    /// Whether only throttled keys are watched, and not the most accessed ones, too.
    pub throttled_keys_only: bool,
}

/// The readers of a partition's changes.
///
/// They are part of the partition's own replicated state, because the leader's cached catalog may be stale. A leader that does
/// not know of a new index must not acknowledge a write that the index never sees.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadersRow {
    /// The catalog version that these readers are from. Later ones replace earlier ones. A leader evaluates no write before its
    /// catalog has this version.
    pub catalog_version: u64,
    /// The enabled stream, if there is one.
    pub stream: Option<StreamReaderRow>,
    /// Global secondary indexes, by storage id. A global table also lists that of its tombstones.
    pub indexes: Vec<StorageId>,
    /// Since format level 2. It travels and is stored apart from the fields above (`extras.rs`, `message/archive.rs`).
    #[serde(skip)]
    pub archive: Option<ArchiveReaderRow>,
}

/// The enabled stream, as partitions know it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamReaderRow {
    /// Identifies it within the table.
    pub enabled_millis: u64,
    /// What its records hold.
    pub view: StreamViewRow,
}
