//! `Migration`.

use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::{
    condition::{Condition, any_object},
    scheduling::Scheduling,
    table::DEFAULT_STORAGE_CLUSTER,
};

/// Copies a table between a storage cluster of this namespace and another DynamoDB endpoint.
#[derive(CustomResource, KubeSchema, Clone, Debug, Serialize, Deserialize)]
#[kube(
    group = "stator.dev",
    version = "v1alpha1",
    kind = "Migration",
    shortname = "ddbmigration",
    namespaced,
    status = "MigrationStatus",
    doc = "Copies a table into or out of a storage cluster while its application runs.",
    category = "stator",
    annotation("helm.sh/resource-policy", "keep"),
    printcolumn(name = "Table", type_ = "string", json_path = ".spec.tableName"),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(name = "Ready", type_ = "string", json_path = r#".status.conditions[?(@.type=="Ready")].status"#),
    printcolumn(name = "Reason", type_ = "string", json_path = r#".status.conditions[?(@.type=="Ready")].reason"#),
    printcolumn(name = "Copied", type_ = "integer", json_path = ".status.copiedItems"),
    printcolumn(name = "Lag", type_ = "integer", json_path = ".status.lagSeconds"),
    printcolumn(name = "Pause", type_ = "integer", json_path = ".status.pauseSeconds", priority = 1),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    validation = Rule::new("self.metadata.name.size() <= 50")
        .message("metadata.name: at most 50 characters, so that the name of the worker fits")
)]
#[x_kube(validation = Rule::new("has(self.source) != has(self.target)")
    .message("exactly one of source and target must be given"))]
#[x_kube(validation = Rule::new("has(self.source) == has(oldSelf.source)")
    .message("the direction of a migration cannot be changed"))]
#[x_kube(validation = Rule::new("!has(self.target) || !has(self.target.streamsEndpoint)")
    .message("streamsEndpoint: only a source has one").field_path(".target"))]
#[x_kube(validation = Rule::new("self.tableName != 'stator-consumers'")
    .message("tableName: this table holds the state of triggers and migrations").field_path(".tableName"))]
#[serde(rename_all = "camelCase")]
pub struct MigrationSpec {
    /// Name of the table in the storage cluster. Cannot be changed.
    #[schemars(length(min = 3, max = 255), regex(pattern = r"^[a-zA-Z0-9_.-]+$"))]
    #[x_kube(validation = Rule::new("self == oldSelf").message("Value is immutable once set"))]
    pub table_name: String,
    /// A `StorageCluster` of this namespace. Cannot be changed.
    #[serde(default = "default_cluster")]
    #[schemars(length(min = 1, max = 40), regex(pattern = r"^[a-z]([-a-z0-9]*[a-z0-9])?$"))]
    #[x_kube(validation = Rule::new("self == oldSelf").message("Value is immutable once set"))]
    pub storage_cluster: String,
    /// Where the table comes from.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source: Option<RemoteTable>,
    /// Where the table goes. The migration keeps its state there, so the operator calls this endpoint too.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub target: Option<RemoteTable>,
    /// Allows enabling the stream of the source table. The migration changes nothing else there.
    #[serde(default)]
    pub enable_stream: bool,
    /// The share of the source table's read capacity that the migration may use.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 100))]
    pub capacity_percent: Option<i32>,
    /// Number of segments to scan in parallel.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 256))]
    pub segments: Option<i32>,
    /// Set this once all writers of the source table have stopped. The migration then compares the tables, and ends. If it notices
    /// further writes, it asks again: unset this field, and set it once more. Unsetting it cancels nothing.
    #[serde(default)]
    pub finish: bool,
    /// Compares all items after the writers have stopped, instead of those that the stream has named. Their pause then lasts a scan of
    /// the source.
    #[serde(default)]
    pub full_comparison: bool,
    /// Resources of the worker, as in a container.
    #[serde(default, skip_serializing_if = "Map::is_empty")]
    #[schemars(schema_with = "any_object")]
    pub resources: Map<String, Value>,
    /// Where the pods run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scheduling: Option<Scheduling>,
}

fn default_cluster() -> String {
    DEFAULT_STORAGE_CLUSTER.to_owned()
}

/// A table at another DynamoDB endpoint. Each Secret needs the label `stator.dev/worker-secret: "true"`.
#[derive(KubeSchema, Clone, Debug, Serialize, Deserialize)]
#[x_kube(validation = Rule::new("has(self.tableName) == has(oldSelf.tableName) && (!has(self.tableName) || self.tableName == oldSelf.tableName)")
    .message("tableName: cannot be changed"))]
#[serde(rename_all = "camelCase")]
pub struct RemoteTable {
    /// URL of the DynamoDB API, such as `https://dynamodb.eu-west-1.amazonaws.com`. A cluster of another namespace is refused.
    #[schemars(length(max = 300), regex(pattern = r"^https?://[a-zA-Z0-9.:\[\]-]+/?$"))]
    pub endpoint: String,
    /// For a source: URL of the Streams API, if it is neither Amazon's nor at `endpoint`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 300), regex(pattern = r"^https?://[a-zA-Z0-9.:\[\]-]+/?$"))]
    pub streams_endpoint: Option<String>,
    /// The Region that requests are signed for.
    #[schemars(length(min = 1, max = 64), regex(pattern = r"^[a-z0-9-]+$"))]
    pub region: String,
    /// Name of the table there. Cannot be changed. Absent: `spec.tableName`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 3, max = 255), regex(pattern = r"^[a-zA-Z0-9_.-]+$"))]
    pub table_name: Option<String>,
    /// A Secret with `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY`, and optionally `AWS_SESSION_TOKEN`. The worker follows a
    /// renewal of it.
    #[schemars(length(max = 253), regex(pattern = r"^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$"))]
    pub credentials_secret_name: String,
    /// A Secret with `ca.crt`. Absent: the public CAs.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), regex(pattern = r"^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$"))]
    pub tls_secret_name: Option<String>,
}

/// Observed state of the migration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct MigrationStatus {
    /// The generation of the spec that the operator has seen when it wrote this status.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The state of the object. `Ready` is true once the phase is `Done`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
    /// `Preparing`, `Copying`, `Replaying`, `ReadyToSwitch`, `Comparing`, `Done`, `Failed`, or `Unknown` if the worker has not
    /// reported within a minute.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub phase: Option<String>,
    /// Items that the scan has copied.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub copied_items: Option<i64>,
    /// The source's estimate of its items.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub estimated_items: Option<i64>,
    /// How far the target is behind the source, rounded down to a multiple of 5.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag_seconds: Option<i64>,
    /// An estimate of how long the writers would pause if they stopped now, rounded up to a multiple of 5.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pause_seconds: Option<i64>,
    /// The comparison after the writers' stop: `Incremental` or `Full`. Before the stop, the one that would run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub comparison: Option<String>,
    /// Why the comparison is `Full`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub full_comparison_reason: Option<String>,
    /// Items that the latest comparison has read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compared_items: Option<i64>,
    /// Items that the comparisons have repaired.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub repaired_items: Option<i64>,
    /// The worker's last message.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}
