//! The replication status that `Table` and `GlobalTable` share.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A replica in a storage cluster of this namespace.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct LocalReplicaStatus {
    /// The `StorageCluster` that holds the replica.
    pub storage_cluster: String,
    /// The Region of that cluster.
    pub region_name: String,
    /// The other Regions in the manifest when the operator last applied it. The operator does not add them a second time.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub applied_regions: Vec<String>,
    /// Those of them that the cluster has been paired with. The operator does not restore a pairing that somebody removed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub paired_regions: Vec<String>,
    /// How the changes of each other Region arrive. Absent while that is unknown.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub peers: Vec<PeerStatus>,
}

/// Replication from another Region.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PeerStatus {
    /// Name of the Region.
    pub region_name: String,
    /// `Active`, `CatchingUp`, `Creating`, `Repairing`, `WaitingForPeer`, `Unreachable`, `Stopped` or `Unknown`.
    pub state: String,
    /// How far the local replica is behind, rounded down to one significant digit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag_seconds: Option<i64>,
    /// Time since the Region last answered, rounded in the same way. It is 0 below ten seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_contact_seconds: Option<i64>,
    /// What is wrong, and the remedy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}
