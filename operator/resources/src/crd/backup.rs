//! `Backup`: ACK's resource of that name under our group, with our additions in `spec.stator`.

use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::condition::{AckResourceMetadata, Condition};

/// A backup of a table.
#[derive(
    CustomResource, KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize,
)]
#[kube(
    group = "stator.dev",
    version = "v1alpha1",
    kind = "Backup",
    shortname = "ddbbackup",
    namespaced,
    status = "BackupStatus",
    derive = "PartialEq",
    doc = "A backup of a table. Field names are those of ACK's dynamodb.services.k8s.aws/v1alpha1 Backup.",
    category = "stator",
    annotation("helm.sh/resource-policy", "keep"),
    printcolumn(name = "Table", type_ = "string", json_path = ".spec.tableName"),
    printcolumn(name = "Status", type_ = "string", json_path = ".status.backupStatus"),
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
    printcolumn(name = "Verified", type_ = "date", json_path = ".status.stator.verifiedAt"),
    printcolumn(name = "Copied", type_ = "date", json_path = ".status.stator.copiedAt"),
    printcolumn(
        name = "ARN",
        type_ = "string",
        json_path = ".status.ackResourceMetadata.arn",
        priority = 1
    ),
    printcolumn(
        name = "Size",
        type_ = "integer",
        json_path = ".status.backupSizeBytes",
        priority = 1
    ),
    printcolumn(name = "Type", type_ = "string", json_path = ".status.backupType", priority = 1),
    printcolumn(
        name = "Location",
        type_ = "string",
        json_path = ".status.stator.location",
        priority = 1
    ),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[x_kube(validation = Rule::new("self.backupName == oldSelf.backupName && self.tableName == oldSelf.tableName")
    .message("a backup cannot be changed"))]
#[x_kube(validation = Rule::new(
    "(has(self.stator) && has(self.stator.storageCluster) ? self.stator.storageCluster : '') == \
     (has(oldSelf.stator) && has(oldSelf.stator.storageCluster) ? oldSelf.stator.storageCluster : '')")
    .message("stator.storageCluster: a backup cannot be changed").field_path(".stator"))]
#[serde(rename_all = "camelCase")]
pub struct BackupSpec {
    /// Name of the backup. Several backups may have the same.
    #[schemars(length(min = 3, max = 255), regex(pattern = r"^[a-zA-Z0-9_.-]+$"))]
    pub backup_name: String,
    /// Name or ARN of the table.
    #[schemars(length(min = 1, max = 1024))]
    pub table_name: String,
    /// Fields that ACK does not have.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stator: Option<BackupStator>,
}

/// Settings that ACK does not have.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BackupStator {
    /// The `StorageCluster` that holds the table, as `NAME` or `NAMESPACE/NAME`. Absent: that of the `Table` object with this
    /// `tableName`, and `default` if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(min = 1, max = 104),
        regex(
            pattern = r"^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?/)?[a-z]([-a-z0-9]{0,38}[a-z0-9])?$"
        )
    )]
    pub storage_cluster: Option<String>,
    /// Restore the backup into a table of its own for a check, and delete that table again. It can be asked for at any time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub verify: Option<bool>,
}

/// Observed state of the backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BackupStatus {
    /// The generation of the spec that the operator has seen when it wrote this status.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// ARN, account and Region.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ack_resource_metadata: Option<AckResourceMetadata>,
    /// When the backup was created.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date-time"))]
    pub backup_creation_date_time: Option<String>,
    /// When the backup is deleted. Only backups of type `SYSTEM` have this.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date-time"))]
    pub backup_expiry_date_time: Option<String>,
    /// Size in bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup_size_bytes: Option<i64>,
    /// `CREATING`, `AVAILABLE` or `DELETED`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup_status: Option<String>,
    /// `USER`, `SYSTEM` or `AWS_BACKUP`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup_type: Option<String>,
    /// The state of the object. `kubectl wait --for=condition=Ready` waits for `Ready`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
    /// Fields that ACK does not have.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stator: Option<BackupStatorStatus>,
}

/// State that ACK does not have.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BackupStatorStatus {
    /// The `StorageCluster` that has made the backup.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub storage_cluster: Option<String>,
    /// URL of the folder with all files of the backup. It can be copied, and named in `spec.stator.restore` of a `Table`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub location: Option<String>,
    /// When the operator asked for a backup that the database has not answered for yet. The next operator looks whether the backup
    /// exists, before it asks again.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date-time"))]
    pub requested_at: Option<String>,
    /// When the backup was last restored and found to be whole.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date-time"))]
    pub verified_at: Option<String>,
    /// When the backup was copied into the second store. Absent while it is not there.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date-time"))]
    pub copied_at: Option<String>,
    /// URL of the folder of the copy. It can be used like `location`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub copy_location: Option<String>,
    /// The check of the backup that is under way, or that has found something wrong.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub verification: Option<Verification>,
}

/// A check of a backup: it is restored into a table of its own.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Verification {
    /// The table, which the operator deletes afterwards.
    pub table_name: String,
    /// `Requested`, `Restoring`, `Compared` or `Done`.
    pub step: String,
    /// What is wrong with the backup.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

impl Backup {
    /// The state that ACK does not have.
    pub fn stator_status(&self) -> Option<&BackupStatorStatus> {
        self.status.as_ref()?.stator.as_ref()
    }

    /// The ARN, once the database has answered with one.
    pub fn arn(&self) -> Option<&str> {
        self.status.as_ref()?.ack_resource_metadata.as_ref()?.arn.as_deref()
    }

    /// Whether the database holds the whole backup.
    pub fn is_available(&self) -> bool {
        let status = self.status.as_ref().and_then(|status| status.backup_status.as_deref());
        status == Some("AVAILABLE")
    }
}
