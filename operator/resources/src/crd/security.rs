//! The settings for TLS, the audit log and encryption at rest.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::backup_store::CertificateAuthority;

/// The member of [`Encryption::secret_name`].
pub const MASTER_KEY: &str = "master.key";
/// The member of [`Vault::token_secret_name`].
pub const VAULT_TOKEN: &str = "token";

/// The certificate that clients see.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(validation = Rule::new("!(has(self.secretName) && has(self.issuerRef))")
    .message("at most one of secretName and issuerRef may be given"))]
#[serde(rename_all = "camelCase")]
pub struct ClientTls {
    /// A Secret of type kubernetes.io/tls with a certificate for the names of the Service. Without this and `issuerRef`, the operator
    /// issues a certificate.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,
    /// The cert-manager issuer from which the operator requests the certificate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub issuer_ref: Option<IssuerReference>,
    /// Refuse plain text. Absent: false.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub required: Option<bool>,
}

impl ClientTls {
    pub fn is_required(&self) -> bool {
        self.required == Some(true)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct IssuerReference {
    /// Name of the issuer.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
    /// Absent: `Issuer`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub kind: Option<String>,
    /// Absent: `cert-manager.io`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub group: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TlsStatus {
    /// `Offered`: the nodes begin to accept TLS. `Preferred`: clients use it. `Required`: the nodes refuse plain text once they are updated.
    pub stage: TlsStage,
    /// The Secret whose `ca.crt` clients must trust.
    pub secret_name: String,
    /// A name in the certificate of every node.
    pub server_name: String,
}

#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
pub enum TlsStage {
    Offered,
    Preferred,
    Required,
}

#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(validation = Rule::new("!has(self.tables) || (has(self.dataEvents) && self.dataEvents != 'none')")
    .message("tables: needs dataEvents writes or all"))]
#[serde(rename_all = "camelCase")]
pub struct Audit {
    /// Absent, or `stdout`: the pods' logs. `store`: the backup store of a storage cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("enum" = ["stdout", "store"]))]
    pub destination: Option<String>,
    /// The data operations to log, besides control operations and refusals. Absent: `none`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("enum" = ["none", "writes", "all"]))]
    pub data_events: Option<String>,
    /// Limits `dataEvents` to these tables.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(inner(regex(pattern = r"^[a-zA-Z0-9_.-]{3,255}$")))]
    pub tables: Vec<String>,
}

#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(validation = Rule::new("!(has(self.vault) && has(self.kms))")
    .message("at most one of vault and kms may be given"))]
#[serde(rename_all = "camelCase")]
pub struct Encryption {
    /// Your Secret with the member `master.key`: one key a line, each 32 bytes in base64. Keep a copy outside Kubernetes. To rotate, add a
    /// first line and keep the others, which older backups need.
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: String,
    /// Vault's transit engine, for the keys that tables name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub vault: Option<Vault>,
    /// AWS KMS, for the keys that tables name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kms: Option<Kms>,
    /// The CA of Vault or KMS. Absent: the public ones.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificate_authority: Option<CertificateAuthority>,
    /// The service account of the storage pods, with which they log in to Vault or KMS.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub service_account_name: Option<String>,
}

#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(validation = Rule::new("has(self.tokenSecretName) != has(self.role)")
    .message("exactly one of tokenSecretName and role must be given"))]
#[serde(rename_all = "camelCase")]
pub struct Vault {
    /// URL of Vault.
    #[schemars(regex(pattern = r"^https?://"))]
    pub address: String,
    /// Path of the transit engine. Absent: `transit`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub transit_mount: Option<String>,
    /// The Vault namespace.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub namespace: Option<String>,
    /// A Secret with the member `token`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub token_secret_name: Option<String>,
    /// A role of Vault's Kubernetes authentication, with the audience `vault`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub role: Option<String>,
    /// Path of that authentication. Absent: `kubernetes`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub auth_mount: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Kms {
    /// The AWS Region of the keys.
    #[schemars(length(min = 1, max = 253))]
    pub region: String,
    /// URL of KMS. Absent: that of the Region.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(regex(pattern = r"^https?://"))]
    pub endpoint: Option<String>,
    /// A Secret with `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`. Absent: the pods' own identity at AWS.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,
}
