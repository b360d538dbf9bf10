//! `spec.backup` and `spec.restore` of a `StorageCluster`: where its backups are, and what a new cluster begins with.

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::backup_copies::BackupCopies;

/// The object store of a storage cluster. Each cluster has a folder of its own in it, which is named after its id.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(validation = Rule::new("self.destination.startsWith('file:') == has(self.volumeClaimName)")
    .message("volumeClaimName: is needed for a destination file:///backups, and only for that").field_path(".volumeClaimName"))]
#[x_kube(validation = Rule::new(
    "self.destination.startsWith('s3:') || !(has(self.region) || has(self.pathStyle) || has(self.serverSideEncryption) || has(self.kmsKeyID))")
    .message("region, pathStyle, serverSideEncryption and kmsKeyID go with a destination s3://BUCKET only"))]
#[x_kube(validation = Rule::new(
    "!self.destination.startsWith('file:') || !(has(self.endpoint) || has(self.secretName) || has(self.certificateAuthority))")
    .message("a destination file:///backups needs neither endpoint, secretName nor certificateAuthority"))]
#[x_kube(validation = Rule::new(
    "!has(self.copyTo) || !((self.copyTo.destination + '/').startsWith(self.destination + '/') || \
     (self.destination + '/').startsWith(self.copyTo.destination + '/'))")
    .message("copyTo.destination: must not overlap destination").field_path(".copyTo"))]
#[serde(rename_all = "camelCase")]
pub struct BackupStore {
    /// `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX`, `az://CONTAINER/PREFIX`, or `file:///backups` for the volume that
    /// `volumeClaimName` names, with a folder in it if you like.
    #[schemars(
        length(max = 1024),
        regex(pattern = r"^((s3|gs|az)://[^/?#\s]+|file:///backups)(/[^?#\s]*)?$")
    )]
    pub destination: String,
    /// URL of the service, if it is not Amazon's, Google's or Azure's own.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024), regex(pattern = r"^https?://[^\s]+$"))]
    pub endpoint: Option<String>,
    /// Region of the bucket.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64))]
    pub region: Option<String>,
    /// `true`: the bucket is in the path of URLs. `false`: it is in the host name, and also in that of `endpoint`. Absent: `true` with
    /// an `endpoint` or a dot in the name of the bucket, otherwise `false`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub path_style: Option<bool>,
    /// How the service encrypts the files. Absent: as the bucket says.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("enum" = ["AES256", "aws:kms", "aws:kms:dsse"]))]
    pub server_side_encryption: Option<String>,
    /// The key for `aws:kms` and `aws:kms:dsse`.
    #[serde(rename = "kmsKeyID", skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 2048))]
    pub kms_key_id: Option<String>,
    /// Secret of this namespace with the credentials, such as `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`. Storage nodes follow
    /// its changes without a restart. Absent: the identity of the pods.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,
    /// Service account of the storage nodes, which a cloud gives an identity.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub service_account_name: Option<String>,
    /// The authority that has signed the service's certificate, if it is one of your own.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificate_authority: Option<CertificateAuthority>,
    /// PersistentVolumeClaim of this namespace for the destination `file:///backups`. All storage nodes mount it, so it needs the
    /// access mode ReadWriteMany. With the condition `SpreadRelaxed`, ReadWriteOnce is enough.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub volume_claim_name: Option<String>,
    /// Keep every change for so many days, 1 to 35, of each table that does not set point-in-time recovery itself. Absent: only the
    /// tables that ask for it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 35))]
    pub recovery_period_in_days: Option<i64>,
    /// Seconds between two uploads of a table's changes. A lost cluster loses about this much, and each upload costs requests. Absent: 10.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 3600))]
    pub archive_interval_seconds: Option<i64>,
    /// Further options of the storage nodes' `--backup-option`. They are no secrets.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub options: BTreeMap<String, String>,
    /// A second store. Every backup is copied there when it is complete.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub copy_to: Option<BackupCopies>,
}

/// A member of a Secret or of a ConfigMap with certificates in PEM.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(validation = Rule::new("has(self.secretName) != has(self.configMapName)")
    .message("exactly one of secretName and configMapName must be given"))]
#[serde(rename_all = "camelCase")]
pub struct CertificateAuthority {
    /// A Secret of this namespace.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,
    /// A ConfigMap of this namespace.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub config_map_name: Option<String>,
    /// Its member.
    #[serde(default = "default_authority_key")]
    #[schemars(length(min = 1, max = 253))]
    pub key: String,
}

fn default_authority_key() -> String {
    "ca.crt".to_owned()
}

/// The backups of a lost cluster, with which a new one begins.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ClusterRestore {
    /// URL of the lost cluster's folder: its destination, and the id that its `status.clusterId` had.
    #[schemars(length(min = 8, max = 1024), regex(pattern = r"^(s3|gs|az|file)://[^\s]+$"))]
    pub location: String,
    /// The second to which all tables return. Absent: the latest that they have in common.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date-time"))]
    pub restore_date_time: Option<String>,
}

/// What a cluster began with.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ClusterRestoreStatus {
    /// The `spec.restore` that was carried out. Another one is carried out anew.
    pub restore: ClusterRestore,
    /// When the storage nodes accepted it.
    #[schemars(extend("format" = "date-time"))]
    pub accepted_at: String,
    /// The second to which the tables with point-in-time recovery return, with all its writes. Absent if there is no such table.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date-time"))]
    pub restored_to: Option<String>,
    /// Number of tables that come back.
    pub tables: i64,
    /// The tables that return to a backup, because they have no point-in-time recovery or the backup is newer. Up to 100 of them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub from_backups: Vec<RestoredFromBackup>,
    /// The tables that do not come back, up to 100 of them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub not_restored: Vec<LostTable>,
}

/// A table that returns to its last backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RestoredFromBackup {
    /// Name of the table.
    pub table_name: String,
    /// The moment to which it returns.
    #[schemars(extend("format" = "date-time"))]
    pub restore_date_time: String,
}

/// A table that does not come back.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct LostTable {
    /// Name of the table.
    pub table_name: String,
    /// Why it does not.
    pub reason: String,
}
