//! `spec.backup.copyTo` of a `StorageCluster`: a second object store with copies of its backups.

use std::collections::BTreeMap;

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

use super::backup_store::{BackupStore, CertificateAuthority};

/// A second object store, which gets a copy of every backup. It may be with another provider or in another account.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(validation = Rule::new("self.destination.startsWith('file:') == has(self.volumeClaimName)")
    .message("volumeClaimName: is needed for a destination file:///backup-copies, and only for that").field_path(".volumeClaimName"))]
#[x_kube(validation = Rule::new(
    "self.destination.startsWith('s3:') || !(has(self.region) || has(self.pathStyle) || has(self.serverSideEncryption) || has(self.kmsKeyID))")
    .message("region, pathStyle, serverSideEncryption and kmsKeyID go with a destination s3://BUCKET only"))]
#[x_kube(validation = Rule::new(
    "!self.destination.startsWith('file:') || !(has(self.endpoint) || has(self.secretName) || has(self.certificateAuthority))")
    .message("a destination file:///backup-copies needs neither endpoint, secretName nor certificateAuthority"))]
#[serde(rename_all = "camelCase")]
pub struct BackupCopies {
    /// `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX`, `az://CONTAINER/PREFIX`, or `file:///backup-copies` for the volume that
    /// `volumeClaimName` names, with a folder in it if you like. It must lie apart from the first destination, also by its URL.
    #[schemars(
        length(max = 1024),
        regex(pattern = r"^((s3|gs|az)://[^/?#\s]+|file:///backup-copies)(/[^?#\s]*)?$")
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
    /// Secret of this namespace with the credentials of this store. Absent: the identity of the pods.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,
    /// The authority that has signed the service's certificate, if it is one of your own.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificate_authority: Option<CertificateAuthority>,
    /// PersistentVolumeClaim of this namespace for the destination `file:///backup-copies`. All storage nodes mount it, so it needs
    /// the access mode ReadWriteMany. With the condition `SpreadRelaxed`, ReadWriteOnce is enough.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub volume_claim_name: Option<String>,
    /// Days for which a copy stays after its backup was deleted. Absent: 7.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 3650))]
    pub keep_deleted_days: Option<i64>,
    /// Further options of the storage nodes' `--backup-copy-option`. They are no secrets.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub options: BTreeMap<String, String>,
}

impl BackupCopies {
    /// The settings that both stores have.
    pub fn as_store(&self) -> BackupStore {
        let Self {
            destination,
            endpoint,
            region,
            path_style,
            server_side_encryption,
            kms_key_id,
            secret_name,
            certificate_authority,
            volume_claim_name,
            keep_deleted_days: _,
            options,
        } = self.clone();
        BackupStore {
            destination,
            endpoint,
            region,
            path_style,
            server_side_encryption,
            kms_key_id,
            secret_name,
            certificate_authority,
            volume_claim_name,
            options,
            ..BackupStore::default()
        }
    }
}
