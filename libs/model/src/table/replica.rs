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
    /// How far the replica is, as the answering Region knows.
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
    /// The indexes that `ReplicaUpdates` has named for this replica.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub global_secondary_indexes: Vec<ReplicaIndex>,
    /// Which settings follow the other Regions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub global_table_settings_replication_mode: Option<String>,
}

/// A global index in one Region, with the read capacity in which it differs from the other Regions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ReplicaIndex {
    /// The name of an index of the table.
    pub index_name: Option<String>,
    /// Counts while the table is provisioned.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub provisioned_throughput_override: Option<ReadUnitsOverride>,
    /// Only its limit for reads counts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on_demand_throughput_override: Option<OnDemandThroughput>,
}

impl ReplicaIndex {
    /// Returns the read units of `ProvisionedThroughputOverride`.
    pub fn read_units(&self) -> Option<i64> {
        self.provisioned_throughput_override?.read_capacity_units
    }

    /// Returns the read limit of `OnDemandThroughputOverride`. -1 removes the limit.
    pub fn read_limit(&self) -> Option<i64> {
        self.on_demand_throughput_override?.max_read_request_units
    }
}

/// `ReplicaStatus`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum ReplicaStatus {
    /// The first copy of the items is not complete.
    Creating,
    /// The Region has not created the table.
    CreationFailed,
    /// Changes do not pass between the two Regions, in one direction or both.
    Updating,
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
