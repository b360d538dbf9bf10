//! `spec.lineage` of a `StorageCluster`: the lost clusters that it follows.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::backup_store::{ClusterRestore, LostTable};

/// A series of clusters in one backup store, of which each replaces the lost one before it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Lineage {
    /// The name, such as `shop-production`. Give each environment its own.
    #[schemars(length(min = 1, max = 63), regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub name: String,
    /// A new cluster restores the latest cluster of the lineage, or starts empty if there is none. If the store is unreadable, damaged
    /// or ambiguous, it waits. Absent: false.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restore_latest: Option<bool>,
}

/// How a cluster stands to the earlier clusters in its backup store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct LineageStatus {
    /// The cluster that this status is about.
    pub cluster_id: String,
    /// `Searching`: a new cluster looks for predecessors, or waits for a decision. `Unrecorded`: the same for a cluster that serves
    /// already. `Restoring`: Tables wait for its restore. `Provisional`: it serves, but has not replaced its predecessors.
    /// `Established`: it is the latest of its lineage.
    pub phase: Phase,
    /// The backup store that this status is about. The operator searches again when the nodes get another one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub store: Option<String>,
    /// The restore that the operator has chosen.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restore: Option<ClusterRestore>,
    /// A `spec.restore` that an earlier cluster has carried out already.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub obsolete_restore: Option<ClusterRestore>,
    /// The folders of the earlier clusters.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub predecessors: Vec<Predecessor>,
    /// The folders that named no owner when this cluster began. They do not hold up its successors.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unrelated: Vec<String>,
    /// Which data of its predecessors the cluster lacks. The condition `DataLost` shows it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub loss: Option<String>,
    /// The first 100 tables whose restore has failed. Their Tables wait until somebody restores them, or accepts the loss.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failed: Vec<LostTable>,
    /// Why the operator cannot read or write the records in the backup store.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

// Documented at `LineageStatus::phase`: comments on variants would make the schema a `oneOf`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Phase {
    #[default]
    Searching,
    Unrecorded,
    Restoring,
    Provisional,
    Established,
}

/// The folder of an earlier cluster, as it was when this one began.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Predecessor {
    /// The name of the folder in the backup store.
    pub folder: String,
    /// The number of its newest marker. A greater one shows that the earlier cluster has gone on writing.
    pub last_marker: i64,
}
