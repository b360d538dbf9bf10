//! `Trigger`. Field names are those of Lambda's event source mapping where it has them.

use std::collections::BTreeMap;

use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::{
    blank::{Blankable, present},
    condition::{Condition, any_object},
    scheduling::Scheduling,
    trigger_target::Target,
};

/// Delivers the changes of a table to a target.
#[derive(CustomResource, KubeSchema, Clone, Debug, Serialize, Deserialize)]
#[kube(
    group = "stator.dev",
    version = "v1alpha1",
    kind = "Trigger",
    shortname = "ddbtrigger",
    namespaced,
    status = "TriggerStatus",
    doc = "Delivers the changes of a table to an HTTP service, Kafka or an object store. For kubectl, its name is trigger.stator.dev.",
    category = "stator",
    annotation("helm.sh/resource-policy", "keep"),
    printcolumn(name = "Table", type_ = "string", json_path = ".spec.table"),
    printcolumn(name = "State", type_ = "string", json_path = ".status.state"),
    printcolumn(name = "Ready", type_ = "string", json_path = r#".status.conditions[?(@.type=="Ready")].status"#),
    printcolumn(name = "Reason", type_ = "string", json_path = r#".status.conditions[?(@.type=="Ready")].reason"#),
    printcolumn(name = "Lag", type_ = "integer", json_path = ".status.lagSeconds"),
    printcolumn(name = "Delivered", type_ = "integer", json_path = ".status.counts.delivered"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    validation = Rule::new("self.metadata.name.size() <= 50")
        .message("metadata.name: at most 50 characters, so that the names of the workers fit")
)]
#[x_kube(validation = Rule::new("(self.startingPosition == 'AT_TIMESTAMP') == has(self.startingPositionTimestamp)")
    .message("startingPositionTimestamp: is needed for startingPosition AT_TIMESTAMP, and only for that")
    .field_path(".startingPositionTimestamp"))]
#[x_kube(validation = Rule::new(
    "!has(self.maximumRecordAgeInSeconds) || self.maximumRecordAgeInSeconds == -1 || self.maximumRecordAgeInSeconds >= 60")
    .message("maximumRecordAgeInSeconds: must be -1, or 60 to 604800").field_path(".maximumRecordAgeInSeconds"))]
#[x_kube(validation = Rule::new(
    "!has(self.tumblingWindowInSeconds) || self.tumblingWindowInSeconds == 0 || \
     (has(self.target.http) && (!has(self.parallelizationFactor) || self.parallelizationFactor == 1))")
    .message("tumblingWindowInSeconds: needs target.http and a parallelizationFactor of 1").field_path(".tumblingWindowInSeconds"))]
#[x_kube(validation = Rule::new("!has(self.functionResponseTypes) || self.functionResponseTypes.size() == 0 || has(self.target.http)")
    .message("functionResponseTypes: needs target.http").field_path(".functionResponseTypes"))]
#[serde(rename_all = "camelCase")]
pub struct TriggerSpec {
    /// A `Table` of this namespace that has a stream. Cannot be changed.
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$"))]
    #[x_kube(validation = Rule::new("self == oldSelf").message("Value is immutable once set"))]
    pub table: String,
    /// Where the records go.
    pub target: Target,
    /// Where a new trigger begins: `LATEST`, `TRIM_HORIZON` or `AT_TIMESTAMP`. Later, use `replayFrom`.
    #[serde(default = "latest")]
    #[schemars(extend("enum" = ["LATEST", "TRIM_HORIZON", "AT_TIMESTAMP"]))]
    pub starting_position: String,
    /// The time of `AT_TIMESTAMP`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date-time"))]
    pub starting_position_timestamp: Option<String>,
    /// The most records in a batch. Absent: 100, and 10000 for `files`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 10_000))]
    pub batch_size: Option<i32>,
    /// How long a batch may wait for more records. Absent: 0, and 60 for `files`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 300))]
    pub maximum_batching_window_in_seconds: Option<i32>,
    /// Which records the target gets. Absent: all. Without a value, the trigger is refused.
    #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    pub filter_criteria: Blankable<FilterCriteria>,
    /// Concurrent batches for each shard. The changes of one item stay in order. Absent: 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 10))]
    pub parallelization_factor: Option<i32>,
    /// Retries before a batch is given up. Absent or -1: no limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = -1, max = 10_000))]
    pub maximum_retry_attempts: Option<i32>,
    /// The age at which a record is given up. Absent or -1: no limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = -1, max = 604_800))]
    pub maximum_record_age_in_seconds: Option<i32>,
    /// Splits a failed batch in two before the retry.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bisect_batch_on_function_error: Option<bool>,
    /// With `ReportBatchItemFailures`, the handler's answer may name the records that failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1), inner(regex(pattern = r"^ReportBatchItemFailures$")))]
    pub function_response_types: Option<Vec<String>>,
    /// The length of the windows over which the handler keeps a state. Absent: none.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 900))]
    pub tumbling_window_in_seconds: Option<i32>,
    /// Where batches go that are given up.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub destination_config: Option<DestinationConfig>,
    /// Stops the delivery, and keeps the checkpoints. The stream keeps its records for 24 hours.
    #[serde(default)]
    pub paused: bool,
    /// Reads the stream again from this time, once for each new value. It also clears `RecordsExpired` and `StreamGap`, and accepts a
    /// new table of the same name.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date-time"))]
    pub replay_from: Option<String>,
    /// Number of pods. They share the shards.
    #[serde(default = "one")]
    #[schemars(range(min = 1, max = 32))]
    pub workers: i32,
    /// Resources of each worker, as in a container.
    #[serde(default, skip_serializing_if = "Map::is_empty")]
    #[schemars(schema_with = "any_object")]
    pub resources: Map<String, Value>,
    /// Where the pods run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scheduling: Option<Scheduling>,
}

fn latest() -> String {
    "LATEST".to_owned()
}

fn one() -> i32 {
    1
}

/// Filters in Lambda's syntax.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct FilterCriteria {
    /// A record must match one of these.
    #[schemars(length(max = 5))]
    pub filters: Vec<Filter>,
}

/// One filter.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Filter {
    /// An event pattern, as a JSON document.
    #[schemars(length(min = 2, max = 4096))]
    pub pattern: String,
}

/// Destinations besides the target.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct DestinationConfig {
    /// Gets the batches that are given up.
    pub on_failure: Target,
}

/// Observed state of the trigger.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TriggerStatus {
    /// The generation of the spec that the operator has seen when it wrote this status.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The state of the object. `kubectl wait --for=condition=Ready` waits for `Ready`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
    /// The `StorageCluster` that holds the checkpoints.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub storage_cluster: Option<String>,
    /// `Running`, `Paused`, or `Unknown` if no worker has reported within a minute.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub state: Option<String>,
    /// The age of the oldest record that is not done, rounded down to a multiple of 5. Present only while the state is `Running`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag_seconds: Option<i64>,
    /// Records so far: `delivered`, `filtered` and `givenUp`. Those of the last that no failure destination got are also `discarded`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub counts: BTreeMap<String, i64>,
    /// The last failure. It stays after the trigger has recovered.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_error: Option<LastError>,
    /// The records that hold up their shards, up to 10 of them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub blocked: Vec<BlockedRecord>,
    /// Set once records have left the stream unread.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expired: Option<ExpiredRecords>,
    /// Set once the trigger has gone on with a new stream.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gap: Option<StreamGap>,
    /// Records that were given up without a failure destination, until `stator trigger acknowledge`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub discarded: Option<i64>,
}

/// The time between two streams of the table. No stream has the changes of that time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct StreamGap {
    /// The stream that ended.
    pub after_stream_arn: String,
    /// When the next stream began.
    #[schemars(extend("format" = "date-time"))]
    pub until: String,
}

/// A failure.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LastError {
    /// When it happened.
    #[schemars(extend("format" = "date-time"))]
    pub at: String,
    /// What happened.
    pub message: String,
}

/// The first record of a batch that fails.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BlockedRecord {
    /// Its shard.
    pub shard_id: String,
    /// Its sequence number.
    pub sequence_number: String,
    /// Failed attempts so far.
    pub attempts: i64,
    /// The time of the first one.
    #[schemars(extend("format" = "date-time"))]
    pub since: String,
    /// Why the last one failed.
    pub message: String,
    /// The batch that begins with it. Any record of that batch may be at fault.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub batch: Option<BlockedBatch>,
}

/// The extent of a batch that fails. The failing record's key is left out, because it is data of the table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BlockedBatch {
    /// The sequence number of its last record.
    pub last_sequence_number: String,
    /// How many records it has.
    pub records: i64,
}

/// Records that left the stream unread.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ExpiredRecords {
    /// How often a shard has lost records.
    pub times: i64,
    /// When a worker last noticed it.
    #[schemars(extend("format" = "date-time"))]
    pub last_at: String,
}
