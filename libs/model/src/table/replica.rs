//! The replicas of a global table, as DescribeTable lists them.

use serde::{Deserialize, Serialize};

use super::{OnDemandThroughput, TableClassSummary};

/// `GlobalTableVersion`.
pub const GLOBAL_TABLE_VERSION: &str = "2019.11.21";

/// The table in another Region.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ReplicaDescription {
    /// Never the Region that answers.
    pub region_name: String,
    /// An unreachable replica stays active.
    pub replica_status: ReplicaStatus,
    /// Why replication has stalled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replica_status_description: Option<String>,
    /// As `ReplicaUpdates` last set it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub provisioned_throughput_override: Option<ReadUnitsOverride>,
    /// As `ReplicaUpdates` last set it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on_demand_throughput_override: Option<OnDemandThroughput>,
    /// As `ReplicaUpdates` last set it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replica_table_class_summary: Option<TableClassSummary>,
}

/// `ReplicaStatus`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum ReplicaStatus {
    /// The first copy of the items is not complete.
    Creating,
    /// The Region has not created the table.
    CreationFailed,
    /// Its last writes are being fetched, or its table is being deleted.
    Deleting,
    /// Both Regions have copied the items of the other.
    Active,
    /// A status that only DynamoDB reports.
    #[default]
    #[serde(other)]
    Other,
}

/// `ProvisionedThroughputOverride`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ReadUnitsOverride {
    /// At least 1.
    pub read_capacity_units: Option<i64>,
}
