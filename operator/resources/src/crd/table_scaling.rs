//! `spec.autoScaling` of a `Table`.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Auto scaling of provisioned capacity.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AutoScaling {
    /// Read capacity of the table.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reads: Option<ScalingRange>,
    /// Write capacity of the table.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub writes: Option<ScalingRange>,
    /// The same for global secondary indexes.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 20), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["indexName"]))]
    pub global_secondary_indexes: Option<Vec<IndexScaling>>,
}

/// Auto scaling of a global secondary index.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct IndexScaling {
    /// Name of the index.
    #[schemars(length(min = 3, max = 255), regex(pattern = r"^[a-zA-Z0-9_.-]+$"))]
    pub index_name: String,
    /// Read capacity of the index.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reads: Option<ScalingRange>,
    /// Write capacity of the index.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub writes: Option<ScalingRange>,
}

/// The bounds and the target of one capacity. If you add scheduled actions, the operator leaves the bounds to them.
#[derive(KubeSchema, Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(validation = Rule::new("self.minimum <= self.maximum")
    .message("maximum: must not be less than minimum").field_path(".maximum"))]
#[serde(rename_all = "camelCase")]
pub struct ScalingRange {
    /// The lowest capacity, in units.
    #[schemars(range(min = 1))]
    pub minimum: i32,
    /// The highest capacity, in units.
    #[schemars(range(min = 1))]
    pub maximum: i32,
    /// The target utilization, 20 to 90.
    #[schemars(range(min = 20, max = 90))]
    pub target_percent: i32,
}
