//! `GlobalTable`: ACK's resource of that name under our group, with our additions in `spec.stator`.

use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{
    TableSpec,
    condition::{AckResourceMetadata, Condition},
    replication::LocalReplicaStatus,
};

/// A table with replicas in several Regions.
#[derive(CustomResource, KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "stator.dev",
    version = "v1alpha1",
    kind = "GlobalTable",
    shortname = "ddbglobal",
    namespaced,
    status = "GlobalTableStatus",
    derive = "PartialEq",
    doc = "A table with replicas in several Regions. Apply the same manifest in each of them.",
    category = "stator",
    annotation("helm.sh/resource-policy", "keep"),
    printcolumn(name = "Status", type_ = "string", json_path = ".status.globalTableStatus"),
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = r#".status.conditions[?(@.type=="Ready")].status"#
    ),
    printcolumn(
        name = "Reason",
        type_ = "string",
        json_path = r#".status.conditions[?(@.type=="Ready")].reason"#
    ),
    printcolumn(name = "Regions", type_ = "string", json_path = ".status.stator.regions"),
    printcolumn(name = "Lag", type_ = "integer", json_path = ".status.stator.lagSeconds"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[serde(rename_all = "camelCase")]
pub struct GlobalTableSpec {
    /// Name of the table, the same in every Region. Cannot be changed.
    #[schemars(length(min = 3, max = 255), regex(pattern = r"^[a-zA-Z0-9_.-]+$"))]
    #[x_kube(validation = Rule::new("self == oldSelf").message("Value is immutable once set"))]
    pub global_table_name: String,
    /// The Regions that hold a replica. A Region that leaves the list keeps its items.
    #[schemars(length(max = 50))]
    pub replication_group: Vec<Replica>,
    /// Fields that ACK does not have.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stator: Option<GlobalTableStator>,
}

impl GlobalTableSpec {
    pub fn table(&self) -> Option<&TableSpec> {
        self.stator.as_ref()?.table.as_ref()
    }

    pub fn local_regions(&self) -> &[String] {
        self.stator.as_ref().map(|stator| stator.local_regions.as_slice()).unwrap_or_default()
    }
}

/// Settings that ACK does not have.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct GlobalTableStator {
    /// The spec of the `Table` that the operator writes for each local replica that has none of yours. Absent: your own `Table`
    /// declares the table.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub table: Option<TableSpec>,
    /// Regions that run in this namespace. If one has no `StorageCluster`, the operator creates one with the Region's name.
    /// If one has no `Table`, it gets one from `table`, or else a copy of yours.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 50))]
    pub local_regions: Vec<String>,
    /// Allows joining tables that both have items. For each key, the later write wins.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub merge: Option<bool>,
}

/// One Region of a global table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Replica {
    /// Name of the Region.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub region_name: Option<String>,
}

/// Observed state of the global table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct GlobalTableStatus {
    /// The generation of the spec that the operator has seen when it wrote this status.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// ARN, account and Region.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ack_resource_metadata: Option<AckResourceMetadata>,
    /// The state of the object. `kubectl wait --for=condition=Ready` waits for `Ready`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
    /// When the global table first became ready.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date-time"))]
    pub creation_date_time: Option<String>,
    /// `CREATING`, `ACTIVE`, `DELETING` or `UPDATING`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub global_table_status: Option<String>,
    /// Fields that ACK does not have.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stator: Option<GlobalTableStatorStatus>,
}

/// State that ACK does not have.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct GlobalTableStatorStatus {
    /// All Regions in `replicas`, separated by commas.
    pub regions: String,
    /// The largest lag in `replicas`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag_seconds: Option<i64>,
    /// The replicas in this namespace.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replicas: Vec<LocalReplicaStatus>,
}
