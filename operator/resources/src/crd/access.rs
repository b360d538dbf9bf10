//! `Role`, `Policy` and `AccessKey`. Field names are those of ACK's IAM controller where it has them.

use std::collections::BTreeMap;

use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::condition::{AckResourceMetadata, Condition};

/// Managed policies belong to the host, so a guest names none.
const GUEST_RULE: &str = "!(has(self.stator) && has(self.stator.storageCluster) && self.stator.storageCluster.contains('/')) \
    || !(has(self.policies) || has(self.policyRefs) || has(self.permissionsBoundary))";
/// Why the `Role` or `AccessKey` of a guest is refused if it names a managed policy.
pub const GUEST_REFUSAL: &str =
    "policies, policyRefs and permissionsBoundary: not allowed for a guest; use inlinePolicies";

/// Desired state of an IAM role.
#[derive(CustomResource, KubeSchema, Clone, Debug, Serialize, Deserialize)]
#[kube(
    group = "stator.dev",
    version = "v1alpha1",
    kind = "Role",
    shortname = "ddbrole",
    namespaced,
    status = "AccessStatus",
    doc = "An IAM role in a storage cluster. For kubectl, its name is role.stator.dev.",
    category = "stator",
    annotation("helm.sh/resource-policy", "keep"),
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
    printcolumn(
        name = "ARN",
        type_ = "string",
        json_path = ".status.ackResourceMetadata.arn",
        priority = 1
    ),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[x_kube(validation = Rule::new("has(self.assumeRolePolicyDocument) != (has(self.stator) && has(self.stator.serviceAccounts))")
    .message("exactly one of assumeRolePolicyDocument and stator.serviceAccounts must be given"))]
#[x_kube(validation = Rule::new(GUEST_RULE).message(GUEST_REFUSAL))]
#[serde(rename_all = "camelCase")]
pub struct RoleSpec {
    /// Name in IAM. For a guest, the operator puts `role_@NAMESPACE@` before it. Absent: the name of this object.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64), regex(pattern = r"^[a-zA-Z0-9_+=,.@-]+$"))]
    pub name: Option<String>,
    /// The trust policy, as a JSON document.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub assume_role_policy_document: Option<String>,
    /// The longest session, in seconds. Absent: 3600.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 3600, max = 43_200))]
    pub max_session_duration: Option<i32>,
    #[serde(flatten)]
    pub permissions: PermissionsSpec,
    /// Fields that ACK does not have.
    #[serde(default)]
    pub stator: RoleStator,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RoleStator {
    /// The `StorageCluster`: `NAME` in this namespace, or `NAMESPACE/NAME` as its guest. Absent: `default`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(min = 1, max = 104),
        regex(
            pattern = r"^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?/)?[a-z]([-a-z0-9]{0,38}[a-z0-9])?$"
        )
    )]
    pub storage_cluster: Option<String>,
    /// The service accounts of this namespace that may assume the role. One that you remove keeps its sessions until they expire.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(min = 1, max = 20),
        inner(regex(pattern = r"^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$"))
    )]
    pub service_accounts: Vec<String>,
}

/// Desired state of a managed policy.
#[derive(CustomResource, KubeSchema, Clone, Debug, Serialize, Deserialize)]
#[kube(
    group = "stator.dev",
    version = "v1alpha1",
    kind = "Policy",
    shortname = "ddbpolicy",
    namespaced,
    status = "AccessStatus",
    doc = "A managed IAM policy in a storage cluster.",
    category = "stator",
    annotation("helm.sh/resource-policy", "keep"),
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
    printcolumn(
        name = "ARN",
        type_ = "string",
        json_path = ".status.ackResourceMetadata.arn",
        priority = 1
    ),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[serde(rename_all = "camelCase")]
pub struct PolicySpec {
    /// Name in IAM. Absent: the name of this object.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 128), regex(pattern = r"^[a-zA-Z0-9_+=,.@-]+$"))]
    pub name: Option<String>,
    /// The policy, as a JSON document.
    pub policy_document: String,
    /// Fields that ACK does not have.
    #[serde(default)]
    pub stator: ClusterChoice,
}

/// Desired state of an access key.
#[derive(CustomResource, KubeSchema, Clone, Debug, Serialize, Deserialize)]
#[kube(
    group = "stator.dev",
    version = "v1alpha1",
    kind = "AccessKey",
    shortname = "ddbkey",
    namespaced,
    status = "AccessStatus",
    doc = "An IAM user whose access key the operator keeps in the Secret of the same name.",
    category = "stator",
    annotation("helm.sh/resource-policy", "keep"),
    printcolumn(name = "Ready", type_ = "string", json_path = r#".status.conditions[?(@.type=="Ready")].status"#),
    printcolumn(name = "Reason", type_ = "string", json_path = r#".status.conditions[?(@.type=="Ready")].reason"#),
    printcolumn(name = "ARN", type_ = "string", json_path = ".status.ackResourceMetadata.arn", priority = 1),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    validation = Rule::new("self.metadata.name.size() <= 54")
        .message("metadata.name: at most 54 characters, so that the name of the user fits")
)]
#[x_kube(validation = Rule::new(GUEST_RULE).message(GUEST_REFUSAL))]
#[serde(rename_all = "camelCase")]
pub struct AccessKeySpec {
    #[serde(flatten)]
    pub permissions: PermissionsSpec,
    /// Change this number to rotate the key.
    #[serde(default)]
    #[schemars(range(min = 0))]
    pub revision: i32,
    /// The operator rotates a key of this age. Absent: never.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 3650))]
    pub rotate_after_days: Option<i32>,
    /// How long the previous key stays valid. It also stays while a pod of this namespace has it in its environment. Absent: 86400.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub overlap_seconds: Option<i32>,
    /// Where the key is valid.
    #[serde(default)]
    pub stator: AccessKeyStator,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AccessKeyStator {
    /// The `StorageCluster`: `NAME` in this namespace, or `NAMESPACE/NAME` as its guest. Absent: `default`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(min = 1, max = 104),
        regex(
            pattern = r"^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?/)?[a-z]([-a-z0-9]{0,38}[a-z0-9])?$"
        )
    )]
    pub storage_cluster: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ClusterChoice {
    /// The `StorageCluster` of this namespace. Absent: `default`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 40), regex(pattern = r"^[a-z]([-a-z0-9]*[a-z0-9])?$"))]
    pub storage_cluster: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PermissionsSpec {
    /// ARNs of managed policies.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub policies: Vec<String>,
    /// `Policy` objects of this namespace and storage cluster.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub policy_refs: Vec<PolicyReference>,
    /// JSON documents by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub inline_policies: BTreeMap<String, String>,
    /// ARN of the managed policy that limits all others.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub permissions_boundary: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PolicyReference {
    /// The object that is referred to.
    pub from: LocalName,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct LocalName {
    /// Name of the object.
    pub name: String,
}

/// What the pods of one service account may do with a table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Grant {
    /// A service account of this namespace.
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$"))]
    pub service_account: String,
    /// `read`: items, indexes and the stream. `write`: also put, update and delete items. `undo`: also read the earlier
    /// versions of items, for `stator history` and `stator undo`.
    #[schemars(extend("enum" = ["read", "write", "undo"]))]
    pub level: String,
}

/// Observed state in IAM.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AccessStatus {
    /// The generation of the spec that the operator has seen when it wrote this status.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The state of the object. `kubectl wait --for=condition=Ready` waits for `Ready`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
    /// ARN, account and Region.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ack_resource_metadata: Option<AckResourceMetadata>,
    /// For an `AccessKey`: the key that its Secret last held.
    #[serde(rename = "accessKeyID", skip_serializing_if = "Option::is_none")]
    pub access_key_id: Option<String>,
}

/// An OpenID Connect provider of a storage cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct IdentityProvider {
    /// The issuer of its tokens.
    #[schemars(length(max = 255), regex(pattern = r"^https://[^\s,?#]+$"))]
    pub url: String,
    /// The audiences whose tokens are accepted.
    #[serde(rename = "clientIDs")]
    #[schemars(length(min = 1, max = 100), inner(length(min = 1, max = 255)))]
    pub client_ids: Vec<String>,
    /// Its public keys, as a JSON Web Key Set. Absent: the storage nodes fetch them, and restart one at a time to learn the URL.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 65_536))]
    pub keys: Option<String>,
}
