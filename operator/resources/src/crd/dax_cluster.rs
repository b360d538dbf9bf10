//! `DaxCluster`: a DAX-compatible cache in front of a storage cluster or of any other DynamoDB endpoint.

use std::collections::BTreeMap;

use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::condition::{Condition, Progress, any_object};
use super::scheduling::Affinity;
use super::security::{Audit, ClientTls};
use super::storage_cluster::{ClientService, PodSecurityContext, Volume, pod_labels};

/// Desired state of a cache cluster.
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "stator.dev",
    version = "v1alpha1",
    kind = "DaxCluster",
    shortname = "dax",
    namespaced,
    status = "DaxClusterStatus",
    derive = "PartialEq",
    scale(spec_replicas_path = ".spec.replicas", status_replicas_path = ".status.replicas"),
    doc = "A DAX-compatible cache in front of a storage cluster or of any other DynamoDB endpoint.",
    category = "stator",
    annotation("helm.sh/resource-policy", "keep"),
    printcolumn(name = "Ready", type_ = "string", json_path = r#".status.conditions[?(@.type=="Ready")].status"#),
    printcolumn(name = "Replicas", type_ = "integer", json_path = ".status.replicas"),
    printcolumn(name = "Ready-Replicas", type_ = "integer", json_path = ".status.readyReplicas"),
    printcolumn(name = "Primary", type_ = "string", json_path = ".status.primary"),
    printcolumn(name = "Reason", type_ = "string", json_path = r#".status.conditions[?(@.type=="Ready")].reason"#),
    printcolumn(name = "Endpoint", type_ = "string", json_path = ".status.endpoint", priority = 1),
    printcolumn(name = "Image", type_ = "string", json_path = ".status.image", priority = 1),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    validation = Rule::new("self.metadata.name.size() <= 40")
        .message("metadata.name: at most 40 characters, so that the names of pods and volumes fit"),
    validation = Rule::new("self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')")
        .message("metadata.name: must be a DNS label (a-z, 0-9, -), since Services carry it"),
    validation = Rule::new("!has(self.spec.volume) || has(oldSelf.spec.volume)")
        .message("spec.volume cannot be added: claim templates are immutable"),
    validation = Rule::new("!self.spec.coherent || self.spec.fillConsistency == 'strong'")
        .message("spec.coherent needs fillConsistency strong: an eventual read could bring back an item that the upstream has reported as changed")
)]
#[serde(rename_all = "camelCase")]
pub struct DaxClusterSpec {
    /// Number of cache nodes: one primary, and replicas that take over from it.
    #[serde(default = "default_replicas")]
    #[schemars(schema_with = "replicas")]
    #[x_kube(validation = Rule::new("self >= 1 && self <= 11")
        .message("replicas must be between 1 and 11: one primary and up to ten replicas"))]
    pub replicas: i32,
    /// Memory for cached items and query results, as a Kubernetes quantity.
    #[serde(default = "default_memory")]
    #[schemars(regex(pattern = r"^[0-9]+(Ki|Mi|Gi|Ti|k|M|G|T)?$"))]
    pub memory: String,
    /// How long the cache may serve an item after it was read or written through the cache: a number and ms, s, m or h. Sidecars
    /// take the time for their own cache. Absent: 5m, but no limit on the nodes of a coherent cache in front of Stator.
    #[serde(rename = "itemTTL", skip_serializing_if = "Option::is_none")]
    #[schemars(regex(pattern = r"^[0-9]{1,9}(ms|s|m|h)$"))]
    pub item_ttl: Option<String>,
    /// How long the cache may serve a result of Query or Scan: a number and ms, s, m or h. Sidecars take the time for their own
    /// cache. Absent: as for `itemTTL`.
    #[serde(rename = "queryTTL", skip_serializing_if = "Option::is_none")]
    #[schemars(regex(pattern = r"^[0-9]{1,9}(ms|s|m|h)$"))]
    pub query_ttl: Option<String>,
    /// How the cache reads an item that it does not hold. `strong`: consistently. `eventual`: at half the cost, and the item may be
    /// older than the last write.
    #[serde(default = "default_fill_consistency")]
    #[schemars(extend("enum" = ["strong", "eventual"]))]
    pub fill_consistency: String,
    /// Show writes that bypass the cache within a second. Stator reports those of every table; with another upstream, a table needs
    /// a stream. A table has no hits while its changes are not known, as when the database has no leader.
    #[serde(default)]
    pub coherent: bool,
    /// Let a Query of a table or a local index, and a Scan of a table, see every write that was acknowledged through the cache. A miss
    /// then costs a strongly consistent read. Absent: false.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fresh_queries: Option<bool>,
    /// The DynamoDB endpoint behind the cache. Absent: the storage cluster of the same name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub upstream: Option<Upstream>,
    /// The certificate with which cache nodes serve clients under TLS, on port 9111. The operator's CA is `ca.crt` of the Secret
    /// `NAME-dax-tls`.
    #[serde(default)]
    pub tls: ClientTls,
    /// The Service of the cache. Its NetworkPolicy still admits only the pods of this namespace and of the storage cluster's guests.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service: Option<ClientService>,
    /// The audit log. Absent: none.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = Rule::new("!has(self.destination) || self.destination == 'stdout'").message("destination: a cache has no store"))]
    pub audit: Option<Audit>,
    /// A claim for each cache node, for the attribute lists of DAX clients. Cannot be added or changed. Absent: a new cache keeps the
    /// lists in its storage cluster, and has no claims. With `upstream.endpoint` or `image`, it has claims of 1Gi.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = Rule::new("self == oldSelf").message("volume cannot be changed: claim templates are immutable"))]
    pub volume: Option<Volume>,
    /// Image of the cache nodes. Absent: the image of the operator's version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,
    /// When kubelets pull the image.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("enum" = ["Always", "IfNotPresent", "Never"]))]
    pub image_pull_policy: Option<String>,
    /// Requests and limits of each cache node, as in a container. Absent: requests for a little processor time
    /// and for the memory that fits `memory`.
    #[serde(default, skip_serializing_if = "Map::is_empty")]
    #[schemars(schema_with = "any_object")]
    pub resources: Map<String, Value>,
    /// Labels that a Kubernetes node must have to run the pods.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub node_selector: BTreeMap<String, String>,
    /// Taints that the pods tolerate, as in a pod.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "any_objects")]
    pub tolerations: Vec<Map<String, Value>>,
    /// Further rules for the placement of the pods, as in a pod. The operator's own rules stay.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub affinity: Option<Affinity>,
    /// Priority class of the pods.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub priority_class_name: Option<String>,
    /// Further labels of the pods. They override the chart's `pods.labels`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "pod_labels")]
    pub pod_labels: BTreeMap<String, String>,
    /// Further annotations of the pods. They override the chart's `pods.annotations`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub pod_annotations: BTreeMap<String, String>,
    /// The user and groups of the pods. They override the defaults, also those of the chart's `pods.platformUserIds`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pod_security_context: Option<PodSecurityContext>,
    /// Further environment variables, as in a container. They override other variables, but not the flags that the operator sets.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "any_objects")]
    pub env: Vec<Map<String, Value>>,
    /// Log filter of the cache nodes at start, as in `RUST_LOG`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub log_filter: Option<String>,
}

/// The endpoint behind a cache: a storage cluster of the same namespace, or any DynamoDB endpoint.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(validation = Rule::new("has(self.storageCluster) != has(self.endpoint)")
    .message("exactly one of storageCluster and endpoint must be given"))]
#[x_kube(validation = Rule::new(
    "!has(self.endpoint) || (has(self.region) && (has(self.credentialsSecretName) || has(self.serviceAccountName)) && has(self.callersSecretName))")
    .message("endpoint also needs region, callersSecretName, and credentialsSecretName or serviceAccountName"))]
#[x_kube(validation = Rule::new("has(self.endpoint) || !has(self.serviceAccountName)")
    .message("serviceAccountName needs endpoint: a storage cluster gives its cache a key"))]
#[serde(rename_all = "camelCase")]
pub struct Upstream {
    /// A `StorageCluster` of the same namespace.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 40), regex(pattern = r"^[a-z]([-a-z0-9]*[a-z0-9])?$"))]
    pub storage_cluster: Option<String>,
    /// URL of any DynamoDB endpoint.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 8, max = 1024), regex(pattern = r"^https?://"))]
    pub endpoint: Option<String>,
    /// Region of that endpoint.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64), regex(pattern = r"^[a-z0-9-]+$"))]
    pub region: Option<String>,
    /// Secret with `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY` for that endpoint.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub credentials_secret_name: Option<String>,
    /// Service account of the cache nodes, to which a cloud gives a role at that endpoint. The nodes use the role if there is no
    /// `credentialsSecretName`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub service_account_name: Option<String>,
    /// Secret with a member `credentials.json` that lists the callers which the cache accepts.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub callers_secret_name: Option<String>,
}

fn default_replicas() -> i32 {
    1
}

fn default_memory() -> String {
    "256Mi".to_owned()
}

fn default_fill_consistency() -> String {
    "strong".to_owned()
}

fn replicas(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
    schemars::json_schema!({"type": "integer", "format": "int32"})
}

fn any_objects(generator: &mut schemars::SchemaGenerator) -> schemars::Schema {
    schemars::json_schema!({"type": "array", "items": any_object(generator)})
}

impl Default for DaxClusterSpec {
    fn default() -> Self {
        Self {
            replicas: default_replicas(),
            memory: default_memory(),
            item_ttl: None,
            query_ttl: None,
            fill_consistency: default_fill_consistency(),
            coherent: false,
            fresh_queries: None,
            upstream: None,
            tls: ClientTls::default(),
            service: None,
            audit: None,
            volume: None,
            image: None,
            image_pull_policy: None,
            resources: Map::new(),
            node_selector: BTreeMap::new(),
            tolerations: Vec::new(),
            affinity: None,
            priority_class_name: None,
            pod_labels: BTreeMap::new(),
            pod_annotations: BTreeMap::new(),
            pod_security_context: None,
            env: Vec::new(),
            log_filter: None,
        }
    }
}

/// Observed state of the cache cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct DaxClusterStatus {
    /// The generation of the spec that the operator has seen when it wrote this status.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The state of the object. `kubectl wait --for=condition=Ready` waits for `Ready`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
    /// Number of cache nodes that the spec asks for.
    #[serde(default)]
    pub replicas: i64,
    /// Number of cache nodes that can serve.
    #[serde(default)]
    pub ready_replicas: i64,
    /// Progress of a start or of an update. Absent when all nodes are ready.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub progress: Option<Progress>,
    /// Image in the present template of the pods.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,
    /// URL for clients.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<String>,
    /// URL for clients of the native DAX protocol under TLS.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tls_endpoint: Option<String>,
    /// Pod of the primary, through which all writes go.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub primary: Option<String>,
}

impl DaxCluster {
    /// Returns the name of the storage cluster behind the cache. `None` if another endpoint is behind it.
    pub fn storage_cluster_name(&self) -> Option<String> {
        match &self.spec.upstream {
            None => Some(self.metadata.name.clone().unwrap_or_default()),
            Some(upstream) => upstream.storage_cluster.clone(),
        }
    }
}
