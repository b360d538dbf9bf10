//! The description of a backup, and of the table that it was made of.

use serde::{Deserialize, Serialize};

use crate::operations::time_to_live::{TimeToLiveDescription, TimeToLiveStatus};
use crate::table::VectorIndex;
use crate::table::{
    BillingMode, KeySchemaElement, NewGlobalSecondaryIndex, NewLocalSecondaryIndex,
    OnDemandThroughput, OnDemandThroughputDescription, ProvisionedThroughput,
    ProvisionedThroughputDescription, SseDescription, StreamSpecification, TableDescription,
};

/// A backup by itself.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct BackupDetails {
    /// ARN of the backup.
    pub backup_arn: String,
    /// The name from the request, or [`system_backup_name`].
    pub backup_name: String,
    /// The size that the table had when the backup was requested.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup_size_bytes: Option<u64>,
    /// The state of the backup.
    pub backup_status: BackupStatus,
    /// Who made the backup.
    pub backup_type: BackupType,
    /// When the backup was requested: seconds since 1970. The ARN has the same time.
    pub backup_creation_date_time: f64,
    /// When the backup will be deleted: seconds since 1970. Only a [`BackupType::System`] has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup_expiry_date_time: Option<f64>,
}

/// The state of a backup. The service has none for a backup that failed: it is gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum BackupStatus {
    /// The backup is being made.
    Creating,
    /// Tables can be restored from the backup.
    Available,
    /// The backup has just been deleted.
    Deleted,
}

/// Who made a backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum BackupType {
    /// A user, by CreateBackup.
    User,
    /// The service, when a table with point-in-time recovery was deleted.
    System,
    /// AWS Backup.
    AwsBackup,
}

/// A backup and its table.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct BackupDescription {
    /// The backup by itself.
    pub backup_details: BackupDetails,
    /// The table when the backup was requested.
    pub source_table_details: SourceTableDetails,
    /// Indexes, stream, expiry and encryption of that table.
    pub source_table_feature_details: SourceTableFeatureDetails,
}

/// The table of a backup when the backup was requested.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct SourceTableDetails {
    /// The name of the table.
    pub table_name: String,
    /// The UUID, which tells apart tables that had the same name.
    pub table_id: String,
    /// ARN of the table.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub table_arn: Option<String>,
    /// Bytes of all items. The number may lag behind.
    #[serde(default)]
    pub table_size_bytes: u64,
    /// The primary key.
    pub key_schema: Vec<KeySchemaElement>,
    /// When the table was made: seconds since 1970.
    pub table_creation_date_time: f64,
    /// The provisioned units; zeros for an on-demand table.
    pub provisioned_throughput: ProvisionedThroughput,
    /// Upper limits of an on-demand table.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_demand_throughput: Option<OnDemandThroughput>,
    /// Number of items. The number may lag behind.
    #[serde(default)]
    pub item_count: u64,
    /// Whether capacity was provisioned or on-demand.
    #[serde(default)]
    pub billing_mode: BillingMode,
}

/// Settings of a backup's table when the backup was requested. What was off is absent, and so is everything in a
/// [`BackupType::System`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct SourceTableFeatureDetails {
    /// Local indexes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub local_secondary_indexes: Vec<NewLocalSecondaryIndex>,
    /// Global indexes, without warm throughput.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub global_secondary_indexes: Vec<NewGlobalSecondaryIndex>,
    /// The vector indexes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub vector_indexes: Vec<VectorIndex>,
    /// The stream.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stream_description: Option<StreamSpecification>,
    /// By which attribute items expired.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_to_live_description: Option<TimeToLiveDescription>,
    /// Encryption under a key of KMS.
    #[serde(rename = "SSEDescription", default, skip_serializing_if = "Option::is_none")]
    pub sse_description: Option<SseDescription>,
}

/// The name of the backup that is made when a table with point-in-time recovery is deleted.
pub fn system_backup_name(table_name: &str) -> String {
    format!("{table_name}$DeletedTableBackup")
}

impl SourceTableDetails {
    /// What a backup says of a table.
    pub fn of(table: &TableDescription) -> SourceTableDetails {
        SourceTableDetails {
            table_name: table.table_name.clone(),
            table_id: table.table_id.clone(),
            table_arn: Some(table.table_arn.clone()),
            table_size_bytes: table.table_size_bytes,
            key_schema: table.key_schema.clone(),
            table_creation_date_time: table.creation_date_time.unwrap_or_default(),
            provisioned_throughput: units(table.provisioned_throughput),
            on_demand_throughput: table.on_demand_throughput.map(limits),
            item_count: table.item_count,
            billing_mode: table
                .billing_mode_summary
                .map_or(BillingMode::Provisioned, |summary| summary.billing_mode),
        }
    }
}

impl SourceTableFeatureDetails {
    /// What a backup says of a table's settings. `time_to_live` is the attribute by which items expire.
    pub fn of(table: &TableDescription, time_to_live: Option<&str>) -> SourceTableFeatureDetails {
        let local = table.local_secondary_indexes.iter().map(|index| NewLocalSecondaryIndex {
            index_name: index.index_name.clone(),
            key_schema: index.key_schema.clone(),
            projection: index.projection.clone(),
        });
        let global = table.global_secondary_indexes.iter().map(|index| NewGlobalSecondaryIndex {
            index_name: index.index_name.clone(),
            key_schema: index.key_schema.clone(),
            projection: index.projection.clone(),
            provisioned_throughput: Some(units(index.provisioned_throughput)),
            on_demand_throughput: index.on_demand_throughput.map(limits),
            warm_throughput: None,
        });
        SourceTableFeatureDetails {
            local_secondary_indexes: local.collect(),
            global_secondary_indexes: global.collect(),
            vector_indexes: table.vector_indexes.iter().map(|it| it.index.clone()).collect(),
            stream_description: table.stream_specification,
            time_to_live_description: time_to_live.map(|attribute| TimeToLiveDescription {
                time_to_live_status: TimeToLiveStatus::Enabled,
                attribute_name: Some(attribute.to_owned()),
            }),
            sse_description: table.sse_description.clone(),
        }
    }
}

fn units(described: ProvisionedThroughputDescription) -> ProvisionedThroughput {
    ProvisionedThroughput {
        read_capacity_units: described.read_capacity_units,
        write_capacity_units: described.write_capacity_units,
    }
}

fn limits(described: OnDemandThroughputDescription) -> OnDemandThroughput {
    OnDemandThroughput {
        max_read_request_units: described.max_read_request_units,
        max_write_request_units: described.max_write_request_units,
    }
}
