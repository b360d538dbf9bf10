//! The status of a `Table`, with ACK's field names.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::condition::{AckResourceMetadata, Condition};
use super::replication::LocalReplicaStatus;
use super::table::{KeySchemaElement, OnDemandThroughput, Projection, ThroughputOverride};

/// Observed state of the table.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TableStatus {
    /// The generation of the spec that the operator has seen when it wrote this status.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// ARN, account and Region.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ack_resource_metadata: Option<AckResourceMetadata>,
    /// Only an archived table has this.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub archival_summary: Option<ArchivalSummary>,
    /// The state of the object. `kubectl wait --for=condition=Ready` waits for `Ready`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
    /// When the table was created.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date-time"))]
    pub creation_date_time: Option<String>,
    /// Global secondary indexes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub global_secondary_indexes_descriptions: Option<Vec<GlobalSecondaryIndexDescription>>,
    /// Version of global tables.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub global_table_version: Option<String>,
    /// Number of items, rounded down to two digits. Absent while the database does not answer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub item_count: Option<i64>,
    /// ARN of the newest stream.
    #[serde(rename = "latestStreamARN", skip_serializing_if = "Option::is_none")]
    pub latest_stream_arn: Option<String>,
    /// Label of the newest stream, an ISO 8601 time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub latest_stream_label: Option<String>,
    /// Replicas in other Regions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replicas: Option<Vec<ReplicaDescription>>,
    /// Only a restored table has this.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restore_summary: Option<RestoreSummary>,
    /// Id of the table, a UUID. A table that is deleted and created again gets another one.
    #[serde(rename = "tableID", skip_serializing_if = "Option::is_none")]
    pub table_id: Option<String>,
    /// Size in bytes, rounded down to two digits. Absent while the database does not answer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub table_size_bytes: Option<i64>,
    /// Such as `CREATING`, `UPDATING`, `DELETING` or `ACTIVE`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub table_status: Option<String>,
    /// Fields that ACK does not have.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stator: Option<TableStatorStatus>,
}

/// State that ACK does not have.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TableStatorStatus {
    /// The `StorageCluster` that holds the table.
    pub storage_cluster: String,
    /// The optional fields that the manifest has.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub managed_fields: Vec<String>,
    /// The fields that were removed from the manifest, and whose settings still differ from their defaults.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub remaining_fields: Vec<String>,
    /// The table that has vanished, while the condition `DataLost` is true.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lost_table: Option<VanishedTable>,
    /// Whether the table has grants, or had some whose revocation does not hold yet.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_grants: bool,
    /// The key of `sseSpecification`, by the name that the operator last applied.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_name: Option<String>,
    /// The span to which the table can be restored. It is at most an hour old; DescribeContinuousBackups tells the present one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recovery: Option<RecoveryWindow>,
    /// `tableSizeBytes` with a unit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub size: Option<String>,
    /// How far the latest restorable time lies back: `<5m`, `<1h`, `<1d` or `>1d`. `off` without point-in-time recovery.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recovery_point: Option<String>,
    /// What the table was restored from.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restore: Option<TableRestoreStatus>,
    /// A `spec.stator.restore` that came too late and had no effect.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ignored_restore: Option<String>,
    /// The state of `spec.tableReplicas`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replication: Option<LocalReplicaStatus>,
    /// Hashes of the settings that Regions share, as last applied from this manifest. Only an edited one overrides another Region.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shared_settings: Option<BTreeMap<String, String>>,
}

/// The span to which a table with point-in-time recovery can be restored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RecoveryWindow {
    /// For how many days changes are kept.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recovery_period_in_days: Option<i64>,
    /// The earliest second.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date-time"))]
    pub earliest_restorable_date_time: Option<String>,
    /// The latest second.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date-time"))]
    pub latest_restorable_date_time: Option<String>,
}

/// A table that this object managed, and that the database no longer has.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct VanishedTable {
    /// Its id. Set the annotation `stator.dev/accept-loss` to it to end the condition.
    #[serde(rename = "tableID")]
    pub table_id: String,
    /// When the operator noticed the loss.
    #[schemars(extend("format" = "date-time"))]
    pub noticed_at: String,
    /// Whether the operator has put a new table in its place.
    pub replaced: bool,
    /// The newest backup of a table with this name.
    #[serde(rename = "backupARN", skip_serializing_if = "Option::is_none")]
    pub backup_arn: Option<String>,
    /// When that backup was made.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date-time"))]
    pub backup_creation_date_time: Option<String>,
}

/// A restore of this table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TableRestoreStatus {
    /// The backup, the location or the table, and the time.
    pub source: String,
    /// When the operator asked for it.
    #[schemars(extend("format" = "date-time"))]
    pub requested_at: String,
    /// When the operator saw that all data was there.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date-time"))]
    pub completed_at: Option<String>,
    /// Number of items that were restored.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub items: Option<i64>,
}

/// Why a table was archived.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ArchivalSummary {
    /// ARN of the backup that was taken.
    #[serde(rename = "archivalBackupARN", skip_serializing_if = "Option::is_none")]
    pub archival_backup_arn: Option<String>,
    /// When the table was archived.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date-time"))]
    pub archival_date_time: Option<String>,
    /// Why the table was archived.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub archival_reason: Option<String>,
}

/// A global secondary index.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct GlobalSecondaryIndexDescription {
    /// Whether the index is being filled from the table.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backfilling: Option<bool>,
    /// ARN of the index.
    #[serde(rename = "indexARN", skip_serializing_if = "Option::is_none")]
    pub index_arn: Option<String>,
    /// Name of the index.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub index_name: Option<String>,
    /// Size in bytes, rounded down to two digits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub index_size_bytes: Option<i64>,
    /// `CREATING`, `UPDATING`, `DELETING` or `ACTIVE`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub index_status: Option<String>,
    /// Number of entries, rounded down to two digits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub item_count: Option<i64>,
    /// Key of the index.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_schema: Option<Vec<KeySchemaElement>>,
    /// Upper bounds of the index's on-demand capacity.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on_demand_throughput: Option<OnDemandThroughput>,
    /// The attributes that the index holds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub projection: Option<Projection>,
    /// Provisioned capacity of the index.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub provisioned_throughput: Option<ProvisionedThroughputDescription>,
}

/// Capacity and its history.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ProvisionedThroughputDescription {
    /// When capacity was last decreased.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date-time"))]
    pub last_decrease_date_time: Option<String>,
    /// When capacity was last increased.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date-time"))]
    pub last_increase_date_time: Option<String>,
    /// Number of decreases on this UTC day.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub number_of_decreases_today: Option<i64>,
    /// Read capacity units.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub read_capacity_units: Option<i64>,
    /// Write capacity units.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub write_capacity_units: Option<i64>,
}

/// A replica in another Region.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ReplicaDescription {
    /// Global secondary indexes of the replica.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub global_secondary_indexes: Option<Vec<ReplicaIndexDescription>>,
    /// ARN of the key.
    #[serde(rename = "kmsMasterKeyID", skip_serializing_if = "Option::is_none")]
    pub kms_master_key_id: Option<String>,
    /// Read capacity, if it differs from the table's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub provisioned_throughput_override: Option<ThroughputOverride>,
    /// Name of the Region.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub region_name: Option<String>,
    /// Since when the replica cannot be reached.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date-time"))]
    pub replica_inaccessible_date_time: Option<String>,
    /// Such as `CREATING` or `ACTIVE`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replica_status: Option<String>,
    /// Details about the status.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replica_status_description: Option<String>,
    /// Progress in percent, as a string.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replica_status_percent_progress: Option<String>,
    /// Class of the replica.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replica_table_class_summary: Option<TableClassSummary>,
}

/// An index of a replica.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ReplicaIndexDescription {
    /// Name of the index.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub index_name: Option<String>,
    /// Read capacity, if it differs from the table's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub provisioned_throughput_override: Option<ThroughputOverride>,
}

/// The class of a replica.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TableClassSummary {
    /// When the class was last changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date-time"))]
    pub last_update_date_time: Option<String>,
    /// `STANDARD` or `STANDARD_INFREQUENT_ACCESS`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub table_class: Option<String>,
}

/// Where a table was restored from.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RestoreSummary {
    /// The moment whose data was restored.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date-time"))]
    pub restore_date_time: Option<String>,
    /// Whether the restore is still running.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restore_in_progress: Option<bool>,
    /// ARN of the backup that was restored.
    #[serde(rename = "sourceBackupARN", skip_serializing_if = "Option::is_none")]
    pub source_backup_arn: Option<String>,
    /// ARN of the table that was restored.
    #[serde(rename = "sourceTableARN", skip_serializing_if = "Option::is_none")]
    pub source_table_arn: Option<String>,
}
