//! `spec.guests` of a `StorageCluster`: the other namespaces that keep tables in it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A namespace whose Tables, Backups, Roles, AccessKeys and pods may name the cluster as `NAMESPACE/NAME`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Guest {
    /// The namespace.
    #[schemars(length(min = 1, max = 63), regex(pattern = r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub namespace: String,
    /// The start of the names of all its tables, such as `blog.`. The namespace owns every table with such a name.
    #[schemars(length(min = 1, max = 128), regex(pattern = r"^[a-zA-Z0-9_.-]+$"))]
    pub table_prefix: String,
    /// Gives the namespace the tables with this prefix that exist already. A recovered cluster needs it, and so does a `StorageCluster`
    /// that is deleted and applied again. Absent: such tables keep the guest from being admitted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub adopt_tables: Option<bool>,
    /// The most tables, with those whose `Table` was deleted. Absent: only the cluster's quota applies.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 10_000))]
    pub max_tables: Option<i32>,
    /// The most read units, and the most write units, of its tables and global indexes together. Those on demand count with their
    /// `onDemandThroughput`, which they must then set. Absent: no limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1_000_000_000))]
    pub max_capacity_units: Option<i64>,
    /// The most identities: the service accounts that its Tables give grants to, and its Triggers, Roles and AccessKeys. Each takes
    /// from the cluster's space for identities. Absent: no limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 10_000))]
    pub max_service_accounts: Option<i32>,
    /// The size of the items and index entries of its tables from which they take only deletions, such as `50Gi`. It needs format
    /// level 5. Absent: no limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(max = 20),
        regex(pattern = r"^[0-9]+(\.[0-9]+)?(Ki|Mi|Gi|Ti|Pi|k|M|G|T|P)?$")
    )]
    pub max_size: Option<String>,
}

/// Whether a guest is admitted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct GuestStatus {
    /// The namespace.
    pub namespace: String,
    /// The prefix that the operator has checked.
    pub table_prefix: String,
    /// Why the guest is not admitted. Absent: it is.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}
