//! `Table`: ACK's resource of that name under our group, with our additions in `spec.stator`.
//!
//! Field names, initialisms included, are ACK's (aws-controllers-k8s/dynamodb-controller). An ACK manifest works after a change of
//! its `apiVersion`. Unlike ACK's, our schema has the enums and bounds that CreateTable enforces, so that `kubectl apply` fails
//! early and names the field. Values of an enum are `String` in Rust, so that this version can read an object with a value that
//! only a later version knows.

use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use super::table_status::*;
use super::vector_index::VectorIndex;
use super::{access::Grant, table_scaling::AutoScaling};

/// Desired state of a DynamoDB table.
#[derive(CustomResource, KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "stator.dev",
    version = "v1alpha1",
    kind = "Table",
    shortname = "ddb",
    namespaced,
    status = "TableStatus",
    derive = "PartialEq",
    derive = "Default",
    doc = "A DynamoDB-compatible table. Field names are those of ACK's dynamodb.services.k8s.aws/v1alpha1 Table.",
    category = "stator",
    annotation("helm.sh/resource-policy", "keep"),
    printcolumn(name = "Status", type_ = "string", json_path = ".status.tableStatus"),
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
    printcolumn(name = "Items", type_ = "integer", json_path = ".status.itemCount"),
    printcolumn(name = "Size", type_ = "string", json_path = ".status.stator.size"),
    printcolumn(name = "Recovery", type_ = "string", json_path = ".status.stator.recoveryPoint"),
    printcolumn(name = "Table", type_ = "string", json_path = ".spec.tableName", priority = 1),
    printcolumn(
        name = "Synced",
        type_ = "string",
        priority = 1,
        json_path = r#".status.conditions[?(@.type=="ACK.ResourceSynced")].status"#
    ),
    printcolumn(name = "Class", type_ = "string", json_path = ".spec.tableClass", priority = 1),
    printcolumn(
        name = "Cluster",
        type_ = "string",
        json_path = ".status.stator.storageCluster",
        priority = 1
    ),
    printcolumn(
        name = "ARN",
        type_ = "string",
        json_path = ".status.ackResourceMetadata.arn",
        priority = 1
    ),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    // Only for a Table that was ready: one that has never matched its table may need this very correction.
    validation = Rule::new(
        "!has(self.spec) || !has(oldSelf.spec) || !has(oldSelf.status) || !has(oldSelf.status.conditions) || \
         !oldSelf.status.conditions.exists(c, c.type == 'Ready' && c.status == 'True') || \
         self.spec.keySchema.all(k, ['S', 'N', 'B'].all(t, \
         self.spec.attributeDefinitions.exists(d, d.attributeName == k.attributeName && d.attributeType == t) == \
         oldSelf.spec.attributeDefinitions.exists(d, d.attributeName == k.attributeName && d.attributeType == t)))")
        .message("attributeDefinitions: the type of a key attribute of the table cannot change")
        .field_path(".spec.attributeDefinitions")
)]
#[x_kube(validation = Rule::new("self.tableName == oldSelf.tableName")
    .message("tableName: value is immutable once set").field_path(".tableName"))]
#[x_kube(validation = Rule::new(
    "(has(self.stator) && has(self.stator.storageCluster) ? self.stator.storageCluster : 'default') == \
     (has(oldSelf.stator) && has(oldSelf.stator.storageCluster) ? oldSelf.stator.storageCluster : 'default')")
    .message("stator.storageCluster: a table cannot move to another storage cluster").field_path(".stator"))]
#[x_kube(validation = Rule::new(
    "self.keySchema.all(k, self.attributeDefinitions.exists(d, d.attributeName == k.attributeName))")
    .message("attributeDefinitions: every attribute of keySchema must be defined").field_path(".attributeDefinitions"))]
#[x_kube(validation = Rule::new(
    "!has(self.globalSecondaryIndexes) || self.globalSecondaryIndexes.all(i, i.keySchema.all(k, \
     self.attributeDefinitions.exists(d, d.attributeName == k.attributeName)))")
    .message("attributeDefinitions: every key attribute of globalSecondaryIndexes must be defined")
    .field_path(".attributeDefinitions"))]
#[x_kube(validation = Rule::new(
    "!has(self.localSecondaryIndexes) || self.localSecondaryIndexes.all(i, i.keySchema.all(k, \
     self.attributeDefinitions.exists(d, d.attributeName == k.attributeName)))")
    .message("attributeDefinitions: every key attribute of localSecondaryIndexes must be defined")
    .field_path(".attributeDefinitions"))]
#[x_kube(validation = Rule::new(
    "self.attributeDefinitions.all(d, self.keySchema.exists(k, k.attributeName == d.attributeName) || \
     (has(self.globalSecondaryIndexes) && self.globalSecondaryIndexes.exists(i, i.keySchema.exists(k, k.attributeName == d.attributeName))) || \
     (has(self.vectorIndexes) && self.vectorIndexes.exists(i, has(i.searchSchema))) || \
     (has(self.localSecondaryIndexes) && self.localSecondaryIndexes.exists(i, i.keySchema.exists(k, k.attributeName == d.attributeName))))")
    .message("attributeDefinitions: only attributes that are part of the key schema of the table or of an index may be defined")
    .field_path(".attributeDefinitions"))]
#[x_kube(validation = Rule::new(
    "oldSelf.hasValue() || has(self.provisionedThroughput) || (has(self.billingMode) && self.billingMode == 'PAY_PER_REQUEST')")
    .message("provisionedThroughput: required unless billingMode is PAY_PER_REQUEST (the default is PROVISIONED)")
    .field_path(".provisionedThroughput").optional_old_self(true))]
#[x_kube(validation = Rule::new(
    "!(has(self.provisionedThroughput) && has(self.billingMode) && self.billingMode == 'PAY_PER_REQUEST')")
    .message("provisionedThroughput: must be absent when billingMode is PAY_PER_REQUEST")
    .field_path(".provisionedThroughput"))]
#[x_kube(validation = Rule::new(
    "!(has(self.onDemandThroughput) && has(self.billingMode) && self.billingMode == 'PROVISIONED')")
    .message("onDemandThroughput: only with billingMode PAY_PER_REQUEST").field_path(".onDemandThroughput"))]
#[x_kube(validation = Rule::new(
    "!(has(self.autoScaling) && has(self.billingMode) && self.billingMode == 'PAY_PER_REQUEST')")
    .message("autoScaling: must be absent when billingMode is PAY_PER_REQUEST").field_path(".autoScaling"))]
#[x_kube(validation = Rule::new(
    "!has(self.localSecondaryIndexes) || self.localSecondaryIndexes.size() == 0 || self.keySchema.size() == 2")
    .message("localSecondaryIndexes: the table needs a sort key (keyType RANGE)").field_path(".localSecondaryIndexes"))]
#[x_kube(validation = Rule::new(
    "!has(self.vectorIndexes) || self.vectorIndexes.size() == 0 || !has(self.provisionedThroughput)")
    .message("vectorIndexes: only with billingMode PAY_PER_REQUEST").field_path(".vectorIndexes"))]
#[serde(rename_all = "camelCase")]
pub struct TableSpec {
    /// Name of the table in the DynamoDB API, 3 to 255 of a-z, A-Z, 0-9, `_`, `.`, `-`. Cannot be changed.
    #[schemars(length(min = 3, max = 255), regex(pattern = r"^[a-zA-Z0-9_.-]+$"))]
    pub table_name: String,
    /// The attributes of all keys, with their types.
    #[schemars(length(min = 1, max = 100), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["attributeName"]))]
    pub attribute_definitions: Vec<AttributeDefinition>,
    /// Partition key (HASH) and optionally sort key (RANGE), in this order. Cannot be changed.
    #[schemars(length(min = 1, max = 2))]
    #[x_kube(validation = Rule::new("self == oldSelf").message("Value is immutable once set"))]
    #[x_kube(validation = Rule::new("self.size() == 0 || self[0].keyType == 'HASH'")
        .message("the first element must have keyType HASH"))]
    #[x_kube(validation = Rule::new("self.size() < 2 || self[1].keyType == 'RANGE'")
        .message("the second element must have keyType RANGE"))]
    #[x_kube(validation = Rule::new("self.size() < 2 || self[0].attributeName != self[1].attributeName")
        .message("both elements name the same attribute"))]
    pub key_schema: Vec<KeySchemaElement>,
    /// `PROVISIONED` (the default) or `PAY_PER_REQUEST`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("enum" = ["PROVISIONED", "PAY_PER_REQUEST"]))]
    pub billing_mode: Option<String>,
    /// Capacity of a table with billing mode `PROVISIONED`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub provisioned_throughput: Option<ProvisionedThroughput>,
    /// Lets provisioned capacity follow the load; ACK does not have this field. `provisionedThroughput` then gives only the initial
    /// values. Removing an entry ends its scaling.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub auto_scaling: Option<AutoScaling>,
    /// Upper bounds of a table with billing mode `PAY_PER_REQUEST`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on_demand_throughput: Option<OnDemandThroughput>,
    /// Throughput that the table serves at once, before it has scaled up. It can only be raised.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warm_throughput: Option<WarmThroughput>,
    /// `STANDARD` (the default) or `STANDARD_INFREQUENT_ACCESS`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("enum" = ["STANDARD", "STANDARD_INFREQUENT_ACCESS"]))]
    pub table_class: Option<String>,
    /// Refuse to delete the table, both by DeleteTable and by deleting this object.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deletion_protection_enabled: Option<bool>,
    /// Global secondary indexes, matched by name. The operator deletes an index that is removed from this list.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 20), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["indexName"]))]
    pub global_secondary_indexes: Option<Vec<GlobalSecondaryIndex>>,
    /// Local secondary indexes. Cannot be changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 5), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["indexName"]))]
    #[x_kube(validation = Rule::new("self == oldSelf").message("Value is immutable once set"))]
    pub local_secondary_indexes: Option<Vec<LocalSecondaryIndex>>,
    /// Vector indexes, matched by name. They need `PAY_PER_REQUEST`. The operator deletes an index that is removed from this list.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 5), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["indexName"]))]
    pub vector_indexes: Option<Vec<VectorIndex>>,
    /// The change stream.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stream_specification: Option<StreamSpecification>,
    /// Encryption at rest.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sse_specification: Option<SseSpecification>,
    /// The attribute that holds the time at which an item expires.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time_to_live: Option<TimeToLive>,
    /// Point-in-time recovery.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub continuous_backups: Option<ContinuousBackups>,
    /// Contributor insights: `ENABLE` or `DISABLE`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("enum" = ["ENABLE", "DISABLE", "ENABLED", "DISABLED"]))]
    pub contributor_insights: Option<String>,
    /// A resource policy, as a JSON document. An empty text deletes it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub resource_policy: Option<String>,
    /// Replicas in other Regions. Each needs its own `Table` that lists this Region. Only `regionName` is supported. Emptying the list
    /// detaches the local replica.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 50))]
    pub table_replicas: Option<Vec<TableReplica>>,
    /// Tags.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 50))]
    pub tags: Option<Vec<Tag>>,
    /// Fields that ACK does not have.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stator: Option<TableStator>,
}

/// The storage cluster of a table that names none.
pub const DEFAULT_STORAGE_CLUSTER: &str = "default";

/// The key of a table whose `sseSpecification` is enabled and names none.
pub const MANAGED_KEY: &str = "alias/aws/dynamodb";

impl Table {
    /// The part of the status that ACK does not have.
    pub fn stator_status(&self) -> Option<&TableStatorStatus> {
        self.status.as_ref()?.stator.as_ref()
    }

    /// Whether the manifest has grants, or a revocation of its last ones is still due.
    pub fn uses_grants(&self) -> bool {
        !self.spec.grants().is_empty() || self.stator_status().is_some_and(|it| it.has_grants)
    }
}

impl TableSpec {
    pub fn grants(&self) -> &[Grant] {
        self.stator.as_ref().and_then(|stator| stator.access.as_deref()).unwrap_or_default()
    }

    pub fn stream_policy(&self) -> Option<&str> {
        self.stream_specification.as_ref()?.resource_policy.as_deref()
    }

    /// `None` for the cluster's own key.
    pub fn key_name(&self) -> Option<&str> {
        let sse = self.sse_specification.as_ref().filter(|sse| sse.enabled == Some(true))?;
        Some(sse.kms_master_key_id.as_deref().unwrap_or(MANAGED_KEY))
    }

    pub fn lists_replicas(&self) -> bool {
        self.table_replicas.as_ref().is_some_and(|replicas| !replicas.is_empty())
    }

    pub fn merges(&self) -> bool {
        self.stator.as_ref().is_some_and(|stator| stator.merge == Some(true))
    }

    /// The `StorageCluster` that holds this table: `NAME`, or `NAMESPACE/NAME` for a guest.
    pub fn storage_cluster(&self) -> &str {
        self.stator
            .as_ref()
            .and_then(|stator| stator.storage_cluster.as_deref())
            .unwrap_or(DEFAULT_STORAGE_CLUSTER)
    }
}

/// Name and type of a key attribute.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AttributeDefinition {
    /// Name of the attribute.
    #[schemars(length(min = 1, max = 255))]
    pub attribute_name: String,
    /// `S`, `N` or `B`. Quote the N: YAML reads a bare N as false.
    #[schemars(length(max = 1), extend("enum" = ["S", "N", "B"]))]
    pub attribute_type: String,
}

/// One part of a primary key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct KeySchemaElement {
    /// Name of the attribute.
    #[schemars(length(min = 1, max = 255))]
    pub attribute_name: String,
    /// `HASH` or `RANGE`.
    #[schemars(extend("enum" = ["HASH", "RANGE"]))]
    pub key_type: String,
}

/// Capacity units.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ProvisionedThroughput {
    /// Strongly consistent reads per second, of up to 4 KB each.
    #[schemars(range(min = 1))]
    pub read_capacity_units: i64,
    /// Writes per second, of up to 1 KB each.
    #[schemars(range(min = 1))]
    pub write_capacity_units: i64,
}

/// Upper bounds of on-demand capacity.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct OnDemandThroughput {
    /// Upper bound of read request units per second; -1 for none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_read_request_units: Option<i64>,
    /// Upper bound of write request units per second; -1 for none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_write_request_units: Option<i64>,
}

/// Throughput that is available at once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct WarmThroughput {
    /// Read units per second.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub read_units_per_second: Option<i64>,
    /// Write units per second.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub write_units_per_second: Option<i64>,
}

/// Which attributes an index holds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Projection {
    /// `ALL`, `KEYS_ONLY` or `INCLUDE`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("enum" = ["ALL", "KEYS_ONLY", "INCLUDE"]))]
    pub projection_type: Option<String>,
    /// The attributes of `INCLUDE`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 100))]
    pub non_key_attributes: Option<Vec<String>>,
}

/// A global secondary index.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct GlobalSecondaryIndex {
    /// Name of the index.
    #[schemars(length(min = 3, max = 255), regex(pattern = r"^[a-zA-Z0-9_.-]+$"))]
    pub index_name: String,
    /// Key of the index.
    #[schemars(length(min = 1, max = 8))]
    pub key_schema: Vec<KeySchemaElement>,
    /// The attributes that the index holds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub projection: Option<Projection>,
    /// Provisioned capacity of the index.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub provisioned_throughput: Option<ProvisionedThroughput>,
    /// Upper bounds of the index's on-demand capacity.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on_demand_throughput: Option<OnDemandThroughput>,
    /// Throughput that the index serves at once. It can only be raised.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warm_throughput: Option<WarmThroughput>,
}

/// A local secondary index.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct LocalSecondaryIndex {
    /// Name of the index.
    #[schemars(length(min = 3, max = 255), regex(pattern = r"^[a-zA-Z0-9_.-]+$"))]
    pub index_name: String,
    /// Key of the index.
    #[schemars(length(min = 1, max = 2))]
    pub key_schema: Vec<KeySchemaElement>,
    /// The attributes that the index holds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub projection: Option<Projection>,
}

/// The change stream.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct StreamSpecification {
    /// Whether it is on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stream_enabled: Option<bool>,
    /// What a record of the stream holds.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("enum" = ["NEW_IMAGE", "OLD_IMAGE", "NEW_AND_OLD_IMAGES", "KEYS_ONLY"]))]
    pub stream_view_type: Option<String>,
    /// A resource policy for the stream, as a JSON document. An empty text deletes it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub resource_policy: Option<String>,
}

/// Encryption at rest.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct SseSpecification {
    /// Whether the table is encrypted with another key than the service's own.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub enabled: Option<bool>,
    /// ARN, id or alias of the key.
    #[serde(rename = "kmsMasterKeyID", skip_serializing_if = "Option::is_none")]
    pub kms_master_key_id: Option<String>,
    /// The key as a Kubernetes object. Not supported.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kms_master_key_ref: Option<ResourceReference>,
    /// `AES256` or `KMS`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("enum" = ["AES256", "KMS"]))]
    pub sse_type: Option<String>,
}

/// A reference to another object.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ResourceReference {
    /// The object that is referred to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from: Option<NamespacedName>,
}

/// Name and namespace.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NamespacedName {
    /// Name of the object.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Namespace of the object. Absent: the same namespace.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
}

/// Expiry of items.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TimeToLive {
    /// The attribute that holds the time, in seconds since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub attribute_name: Option<String>,
    /// Whether it is on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub enabled: Option<bool>,
}

/// Point-in-time recovery.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ContinuousBackups {
    /// Whether it is on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub point_in_time_recovery_enabled: Option<bool>,
    /// For how many days a table can be restored, 1 to 35.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub recovery_period_in_days: Option<i64>,
}

/// A replica in another Region.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TableReplica {
    /// Name of the Region.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub region_name: Option<String>,
    /// Settings of the replica's global secondary indexes.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 20))]
    pub global_secondary_indexes: Option<Vec<ReplicaIndex>>,
    /// ARN of the key.
    #[serde(rename = "kmsMasterKeyID", skip_serializing_if = "Option::is_none")]
    pub kms_master_key_id: Option<String>,
    /// Read capacity of the replica, if it differs from the table's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub provisioned_throughput_override: Option<ThroughputOverride>,
    /// Class of the replica, if it differs from the table's.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("enum" = ["STANDARD", "STANDARD_INFREQUENT_ACCESS"]))]
    pub table_class_override: Option<String>,
}

/// An index of a replica.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ReplicaIndex {
    /// Name of the index.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub index_name: Option<String>,
    /// Read capacity of the replica, if it differs from the table's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub provisioned_throughput_override: Option<ThroughputOverride>,
}

/// Read capacity that differs from the table's.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ThroughputOverride {
    /// Strongly consistent reads per second, of up to 4 KB each.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub read_capacity_units: Option<i64>,
}

/// A tag.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Tag {
    /// Name of the tag.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 128))]
    pub key: Option<String>,
    /// Value of the tag.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256))]
    pub value: Option<String>,
}

/// Settings that ACK does not have.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TableStator {
    /// The `StorageCluster` that holds the table: `NAME` in this namespace, or `NAMESPACE/NAME` as its guest. Cannot be changed.
    /// Absent: `default`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(min = 1, max = 104),
        regex(
            pattern = r"^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?/)?[a-z]([-a-z0-9]{0,38}[a-z0-9])?$"
        )
    )]
    pub storage_cluster: Option<String>,
    /// What the operator restores when it creates the table. For a table that this object manages already it means nothing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restore: Option<TableRestore>,
    /// Allows `tableReplicas` to join tables that both have items. For each key, the later write wins.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub merge: Option<bool>,
    /// The service accounts that may use the table. Their pods need the annotation `stator.dev/identity`. Removing an entry revokes it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 100), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["serviceAccount"]))]
    pub access: Option<Vec<Grant>>,
}

/// The data that a new table begins with. Indexes and throughput come with it; then the manifest's settings apply.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(validation = Rule::new("[has(self.backup), has(self.backupARN), has(self.location), has(self.sourceTableName)].filter(f, f).size() == 1")
    .message("restore: exactly one of backup, backupARN, location and sourceTableName must be given"))]
#[x_kube(validation = Rule::new("!((has(self.backup) || has(self.backupARN)) && has(self.restoreDateTime))")
    .message("restoreDateTime: a backup is a single point in time; use sourceTableName, or the location of a table's changes")
    .field_path(".restoreDateTime"))]
#[serde(rename_all = "camelCase")]
pub struct TableRestore {
    /// A `Backup` object of this namespace.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub backup: Option<String>,
    /// The ARN of a backup in the same storage cluster. It needs no `Backup` object, and its table may be deleted.
    #[serde(rename = "backupARN", skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024), regex(pattern = r"^arn:[^/\s]+/[^/\s]+/backup/[^/\s]+$"))]
    pub backup_arn: Option<String>,
    /// URL of a folder with a backup, such as `status.stator.location` of a `Backup`, or of the folder with a table's changes. The
    /// storage cluster must be able to read it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 8, max = 1024), regex(pattern = r"^(s3|gs|az|file)://[^\s]+$"))]
    pub location: Option<String>,
    /// A table of the same storage cluster with point-in-time recovery.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 3, max = 255), regex(pattern = r"^[a-zA-Z0-9_.-]+$"))]
    pub source_table_name: Option<String>,
    /// The second to which the table returns. Absent: the latest one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date-time"))]
    pub restore_date_time: Option<String>,
}
