//! `StorageCluster`: the replicated database that holds the tables of one account in one Region.

use std::collections::BTreeMap;

use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::{
    access::IdentityProvider,
    backup_store::{BackupStore, ClusterRestore, ClusterRestoreStatus},
    condition::{Condition, Progress, any_object},
    guest::{Guest, GuestStatus},
    lineage::{Lineage, LineageStatus},
    scheduling::Affinity,
    security::{Audit, ClientTls, Encryption, TlsStatus},
};

/// Desired state of a storage cluster.
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "stator.dev",
    version = "v1alpha1",
    kind = "StorageCluster",
    shortname = "ddbcluster",
    namespaced,
    status = "StorageClusterStatus",
    derive = "PartialEq",
    doc = "A replicated database that holds the tables of one account in one Region.",
    category = "stator",
    annotation("helm.sh/resource-policy", "keep"),
    printcolumn(name = "Ready", type_ = "string", json_path = r#".status.conditions[?(@.type=="Ready")].status"#),
    printcolumn(name = "Nodes", type_ = "integer", json_path = ".status.nodes"),
    printcolumn(name = "Ready-Nodes", type_ = "integer", json_path = ".status.readyNodes"),
    printcolumn(name = "Updated", type_ = "integer", json_path = ".status.updatedNodes"),
    printcolumn(name = "Reason", type_ = "string", json_path = r#".status.conditions[?(@.type=="Ready")].reason"#),
    printcolumn(name = "Disk-%", type_ = "integer", json_path = ".status.diskUsedPercent"),
    printcolumn(name = "Guests", type_ = "integer", json_path = ".status.admittedGuests"),
    printcolumn(name = "Archive", type_ = "string", json_path = ".status.archiveAge"),
    printcolumn(name = "Unprotected", type_ = "integer", json_path = ".status.unprotectedTables.count"),
    printcolumn(name = "Image", type_ = "string", json_path = ".status.image", priority = 1),
    printcolumn(name = "Endpoint", type_ = "string", json_path = ".status.endpoint", priority = 1),
    printcolumn(name = "Cluster-Id", type_ = "string", json_path = ".status.clusterId", priority = 1),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    validation = Rule::new("self.metadata.name.size() <= 40")
        .message("metadata.name: at most 40 characters, so that the names of pods and volumes fit"),
    validation = Rule::new("self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')")
        .message("metadata.name: must be a DNS label (a-z, 0-9, -), since Services carry it"),
    validation = Rule::new(
        "!quantity(self.spec.volume.size).isLessThan(quantity(oldSelf.spec.volume.size)) || (has(oldSelf.status) \
         && has(oldSelf.status.volumeSize) && !quantity(self.spec.volume.size).isLessThan(quantity(oldSelf.status.volumeSize)))")
        .message("volume.size: a volume cannot shrink; a size that the volumes have not reached can go back to status.volumeSize")
        .field_path(".spec.volume.size")
)]
#[x_kube(validation = Rule::new("self.racks.size() * self.nodesPerRack != 2")
    .message("nodesPerRack: two nodes are worse than one, because neither can go on without the other: use one, or three or more")
    .field_path(".nodesPerRack"))]
#[x_kube(validation = Rule::new("!has(self.audit) || !has(self.audit.destination) || self.audit.destination != 'store' || has(self.backup)")
    .message("audit.destination: store needs spec.backup"))]
#[x_kube(validation = Rule::new("!has(self.lineage) || has(self.backup)").message("lineage: needs spec.backup"))]
#[x_kube(validation = Rule::new(
    "!has(self.backup) || !has(self.backup.serviceAccountName) || !has(self.encryption) || !has(self.encryption.serviceAccountName) \
     || self.backup.serviceAccountName == self.encryption.serviceAccountName")
    .message("encryption.serviceAccountName: must equal backup.serviceAccountName, because a pod has one service account"))]
#[serde(rename_all = "camelCase")]
pub struct StorageClusterSpec {
    /// The failure domains, normally one for each zone. When a rack is added, its nodes join the cluster. When one is removed, its nodes
    /// hand their data to the others first; then their volumes are deleted.
    #[serde(default = "default_racks")]
    #[schemars(length(min = 1, max = 5))]
    #[x_kube(validation = Rule::new("self.all(r, oldSelf.all(o, o.name != r.name || o == r))")
        .message("the zone of a rack is fixed, because its volumes are there: add a rack with another name, and remove this one"))]
    #[x_kube(validation = Rule::new("self.all(r, self.exists_one(o, o.name == r.name))")
        .message("two racks have the same name"))]
    #[x_kube(validation = Rule::new("self.size() != 2")
        .message("two racks cannot survive the loss of either: use one, or three or more"))]
    pub racks: Vec<Rack>,
    /// Storage nodes in each rack. A cluster has one node, or three or more. New nodes join the cluster; those that are too many hand
    /// their data to the others first, and then their volumes are deleted.
    #[serde(default = "default_nodes_per_rack")]
    #[schemars(schema_with = "nodes_per_rack")]
    pub nodes_per_rack: i32,
    /// The volume of each storage node. Its size can be raised if its StorageClass allows that.
    #[serde(default)]
    #[x_kube(validation = Rule::new(
        "(has(self.storageClassName) ? self.storageClassName : '') == (has(oldSelf.storageClassName) ? oldSelf.storageClassName : '')")
        .message("volume.storageClassName: is fixed at creation").field_path(".storageClassName"))]
    pub volume: Volume,
    /// Limits within which the operator makes space when disks fill. Absent: it makes none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub autoscaling: Option<Autoscaling>,
    /// When partitions split. A change restarts one node at a time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub partitions: Option<Partitions>,
    /// The limits of tables and of the account. A change restarts one node at a time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quotas: Option<Quotas>,
    /// The storage engine of each node. A change restarts one node at a time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub engine: Option<Engine>,
    /// Name of the Region in ARNs and signatures. Fixed at creation.
    #[serde(default = "default_region")]
    #[schemars(length(min = 1, max = 64), regex(pattern = r"^[a-z0-9-]+$"))]
    #[x_kube(validation = Rule::new("self == oldSelf").message("region is fixed at creation"))]
    pub region: String,
    /// Account number in ARNs, 12 digits. Fixed at creation.
    #[serde(default = "default_account_id")]
    #[schemars(regex(pattern = r"^[0-9]{12}$"))]
    #[x_kube(validation = Rule::new("self == oldSelf").message("accountId is fixed at creation"))]
    pub account_id: String,
    /// Image of the storage nodes. Absent: the image of the operator's version. A change restarts one node at a time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,
    /// When kubelets pull the image.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("enum" = ["Always", "IfNotPresent", "Never"]))]
    pub image_pull_policy: Option<String>,
    /// Requests and limits of each storage node, as in a container.
    #[serde(default, skip_serializing_if = "Map::is_empty")]
    #[schemars(schema_with = "any_object")]
    pub resources: Map<String, Value>,
    /// A label of Kubernetes nodes. Two racks never run on nodes with the same value of it.
    #[serde(default = "default_topology_key")]
    #[schemars(length(min = 1, max = 317))]
    pub topology_key: String,
    /// `required`: a pod waits until it can run apart from the other racks. `preferred`: racks may share a zone or a Kubernetes node,
    /// for small clusters. `auto`: `preferred` if Kubernetes has exactly one node when the cluster is created, otherwise `required`.
    #[serde(default = "default_anti_affinity")]
    #[schemars(extend("enum" = ["required", "preferred", "auto"]))]
    pub pod_anti_affinity_type: String,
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
    /// Further labels and annotations of the volume claims. The operator adds them after Kubernetes has created a claim.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub volume_claim_metadata: Option<ClaimMetadata>,
    /// Further environment variables, as in a container. They override other variables, but not the flags that the operator sets.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "any_objects")]
    pub env: Vec<Map<String, Value>>,
    /// Serve strongly consistent reads under a leader lease. The nodes' clocks must run at about the same speed. Absent: false.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub read_leases: Option<bool>,
    /// Throughput limits to enforce. `"off"`, which YAML needs in quotes: none. Absent, or `configured`: those that tables set. `full`:
    /// also DynamoDB's own limits for partitions and on-demand tables.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("enum" = ["off", "configured", "full"]))]
    pub throttling: Option<String>,
    /// Log filter of the storage nodes at start, as in `RUST_LOG`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub log_filter: Option<String>,
    /// Wording of error messages that DynamoDB changed in 2026. `classic`: the old one. Absent, or `current`: the new one. Caches and
    /// sidecars in front of the cluster use the same.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("enum" = ["classic", "current"]))]
    pub wording: Option<String>,
    /// Where the cluster keeps backups and the changes for point-in-time recovery. Absent: it refuses both. A change restarts one
    /// node at a time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup: Option<BackupStore>,
    /// Begin with the tables of a lost cluster. The operator creates no table of a `Table` object before they are back.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restore: Option<ClusterRestore>,
    /// The lost clusters in the backup store that this one follows. Absent: those with its namespace and name, and it restores none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lineage: Option<Lineage>,
    /// How far the manifests are the truth. `strict`: the operator resets a setting whose field is removed from a Table, and waits for a
    /// decision if a table or a predecessor's data is lost. Absent, or `lenient`: the setting stays, and the operator creates new tables.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("enum" = ["lenient", "strict"]))]
    pub reconciliation: Option<String>,
    /// Kubernetes refuses to delete this object, unless its namespace is being deleted. It needs the chart's `webhook.enabled`.
    /// Absent: false.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deletion_protection_enabled: Option<bool>,
    /// Other namespaces that keep tables here. Removing one revokes its grants, and keeps its tables.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 200), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["namespace"]))]
    pub guests: Vec<Guest>,
    /// The OpenID Connect providers that a `Role` may trust, such as for the users of a `RestGateway`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 20), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["url"]))]
    pub identity_providers: Vec<IdentityProvider>,
    /// The Service of the DynamoDB API.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service: Option<ClientService>,
    /// How other Regions reach the replication port, which requires mutual TLS.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replication: Option<ReplicationService>,
    /// TLS on the API and admin ports. A given Secret also needs `ca.crt`, and the names `SERVICE.NAMESPACE.svc` and
    /// `*.NAME-storage.NAMESPACE.svc`. Absent: plain text only.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tls: Option<ClientTls>,
    /// The audit log. Absent: none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub audit: Option<Audit>,
    /// Encrypts volumes and backups, and opens those of `restore`. It cannot be undone.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub encryption: Option<Encryption>,
}

impl StorageClusterSpec {
    /// Whether `reconciliation` is `strict`.
    pub fn is_strict(&self) -> bool {
        self.reconciliation.as_deref() == Some("strict")
    }

    /// Whether `lineage.restoreLatest` is true.
    pub fn restores_latest(&self) -> bool {
        self.lineage.as_ref().is_some_and(|lineage| lineage.restore_latest == Some(true))
    }
}

impl StorageCluster {
    /// `status.lineage`.
    pub fn lineage(&self) -> Option<&LineageStatus> {
        self.status.as_ref()?.lineage.as_ref()
    }
}

/// The part of a pod's security context that a platform may prescribe. The rest always fits the `restricted` standard.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PodSecurityContext {
    /// The user id of the processes. Absent: 65532.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub run_as_user: Option<i32>,
    /// Their group id. Absent: 65532.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub run_as_group: Option<i32>,
    /// The group that owns the volumes. Absent: 65532.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub fs_group: Option<i32>,
    /// Further group ids, for example that of a shared volume for backups.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(range(min = 0)))]
    pub supplemental_groups: Vec<i32>,
}

/// Labels and annotations of volume claims.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ClaimMetadata {
    /// Labels, such as those by which a tool selects volumes for snapshots.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "pod_labels")]
    pub labels: BTreeMap<String, String>,
    /// Annotations.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
}

/// The Service that clients use.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ClientService {
    /// Type of the Service. Set `tls.required` before you expose it. Absent: `ClusterIP`.
    #[serde(rename = "type", skip_serializing_if = "Option::is_none")]
    #[schemars(extend("enum" = ["ClusterIP", "NodePort", "LoadBalancer"]))]
    pub service_type: Option<String>,
    /// Annotations of the Service, such as those that make a load balancer internal.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
    /// `PreferSameZone` sends clients to the nodes of their own zone, if one is ready. It needs Kubernetes 1.34, and its older name
    /// `PreferClose` needs 1.31. Absent: to any node.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("enum" = ["PreferSameZone", "PreferClose"]))]
    pub traffic_distribution: Option<String>,
}

/// The Service `NAME-replication`.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(validation = Rule::new("!has(self.nodePort) || (has(self.serviceType) && self.serviceType != 'ClusterIP')")
    .message("nodePort: needs serviceType NodePort or LoadBalancer"))]
#[serde(rename_all = "camelCase")]
pub struct ReplicationService {
    /// Type of the Service `NAME-replication`. Absent: `ClusterIP`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("enum" = ["ClusterIP", "NodePort", "LoadBalancer"]))]
    pub service_type: Option<String>,
    /// Its port on the Kubernetes nodes. Absent: Kubernetes chooses one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65_535))]
    pub node_port: Option<i32>,
}

/// A failure domain.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Rack {
    /// Name of the rack, part of the pods' names.
    #[schemars(length(min = 1, max = 10), regex(pattern = r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub name: String,
    /// The value of the label `topologyKey` where this rack runs. Absent: any value that no other rack has.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    pub zone: Option<String>,
}

/// A volume claim.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Volume {
    /// Size, as a Kubernetes quantity.
    #[serde(default = "default_volume_size")]
    #[schemars(
        length(max = 30),
        regex(pattern = r"^[0-9]+(\.[0-9]+)?(Ki|Mi|Gi|Ti|Pi|k|M|G|T|P)?$")
    )]
    pub size: String,
    /// StorageClass of the volume. Absent: the default class of the Kubernetes cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub storage_class_name: Option<String>,
}

/// How far a cluster may grow by itself. Volumes grow first; nodes are added when that is no longer possible.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Autoscaling {
    /// The largest size of a volume, as a Kubernetes quantity. Absent: volumes keep `volume.size`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(max = 30),
        regex(pattern = r"^[0-9]+(\.[0-9]+)?(Ki|Mi|Gi|Ti|Pi|k|M|G|T|P)?$")
    )]
    pub max_volume_size: Option<String>,
    /// The most storage nodes in each rack. The cluster keeps any number between `nodesPerRack` and this one, so lower both to make
    /// nodes leave. Absent: racks keep `nodesPerRack`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 20))]
    pub max_nodes_per_rack: Option<i32>,
    /// The operator acts when so much of one disk is used, with the reserve that its node keeps free. Absent: 80.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 10, max = 95))]
    pub disk_used_percent: Option<i32>,
}

/// The limits of tables and of the account. Read units and write units count separately.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Quotas {
    /// The most tables. Absent: 2500.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 10_000))]
    pub tables: Option<i32>,
    /// The most units that a table or global index may set. Absent: 40000.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1_000_000_000))]
    pub table_units: Option<i32>,
    /// The most provisioned units of all tables and global indexes together. Absent: no limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1_000_000_000))]
    pub account_units: Option<i32>,
}

/// The settings of the storage engine.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Engine {
    /// The size of the block cache. Absent: it follows the pod's memory limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 8_388_608, max = 1_099_511_627_776_i64))]
    pub cache_bytes: Option<i64>,
    /// The size of each of the three memtables. Absent: it follows the pod's memory limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 4_194_304, max = 134_217_728))]
    pub memtable_bytes: Option<i32>,
    /// The threads for compactions. Absent: they follow the pod's CPU limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 3))]
    pub compaction_threads: Option<i32>,
    /// Compress the items of STANDARD_INFREQUENT_ACCESS tables even if they are encrypted. Their sizes then depend on their contents.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compress_before_encryption: Option<bool>,
}

/// The limits of a partition of a table or index.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Partitions {
    /// A partition whose items have more bytes is split. Absent: 10737418240, which is 10 GiB.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 65_536, max = 1_125_899_906_842_624_i64))]
    pub size_bytes: Option<i64>,
    /// A partition with more writes a second is split. Three reads count as one write. Absent: 800.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1_000_000_000))]
    pub writes_per_second: Option<i32>,
    /// The time over which requests are counted. Absent: 300.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 86_400))]
    pub window_seconds: Option<i32>,
}

impl Default for Volume {
    fn default() -> Self {
        Self { size: default_volume_size(), storage_class_name: None }
    }
}

fn default_racks() -> Vec<Rack> {
    ["a", "b", "c"].into_iter().map(|name| Rack { name: name.to_owned(), zone: None }).collect()
}

fn default_nodes_per_rack() -> i32 {
    1
}

fn default_volume_size() -> String {
    "10Gi".to_owned()
}

fn default_region() -> String {
    "us-east-1".to_owned()
}

fn default_account_id() -> String {
    "000000000000".to_owned()
}

fn default_topology_key() -> String {
    "topology.kubernetes.io/zone".to_owned()
}

fn default_anti_affinity() -> String {
    "required".to_owned()
}

fn nodes_per_rack(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
    schemars::json_schema!({"type": "integer", "format": "int32", "minimum": 1, "maximum": 20})
}

/// Refuses the labels by which Services, budgets and monitors select pods.
pub(super) fn pod_labels(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
    schemars::json_schema!({
        "type": "object",
        "maxProperties": 64,
        "additionalProperties": {"type": "string"},
        "x-kubernetes-validations": [{
            "rule": "self.all(k, !k.matches('^(stator[.]dev/|app[.]kubernetes[.]io/(name|component|managed-by)$)'))",
            "message": "the operator sets the labels stator.dev/* and app.kubernetes.io/name, component and managed-by",
        }],
    })
}

fn any_objects(generator: &mut schemars::SchemaGenerator) -> schemars::Schema {
    schemars::json_schema!({"type": "array", "items": any_object(generator)})
}

impl Default for StorageClusterSpec {
    fn default() -> Self {
        Self {
            racks: default_racks(),
            nodes_per_rack: default_nodes_per_rack(),
            volume: Volume::default(),
            autoscaling: None,
            partitions: None,
            quotas: None,
            engine: None,
            region: default_region(),
            account_id: default_account_id(),
            image: None,
            image_pull_policy: None,
            resources: Map::new(),
            topology_key: default_topology_key(),
            pod_anti_affinity_type: default_anti_affinity(),
            node_selector: BTreeMap::new(),
            tolerations: Vec::new(),
            priority_class_name: None,
            pod_labels: BTreeMap::new(),
            pod_annotations: BTreeMap::new(),
            pod_security_context: None,
            volume_claim_metadata: None,
            env: Vec::new(),
            read_leases: None,
            throttling: None,
            log_filter: None,
            wording: None,
            backup: None,
            replication: None,
            tls: None,
            audit: None,
            encryption: None,
            restore: None,
            lineage: None,
            affinity: None,
            identity_providers: Vec::new(),
            reconciliation: None,
            deletion_protection_enabled: None,
            service: None,
            guests: Vec::new(),
        }
    }
}

/// Observed state of the storage cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct StorageClusterStatus {
    /// The generation of the spec that the operator has seen when it wrote this status.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The state of the object. `kubectl wait --for=condition=Ready` waits for `Ready`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
    /// Id that the storage nodes generated when they formed the cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<String>,
    /// Number of storage nodes that the spec asks for, with those that `spec.autoscaling` has added.
    #[serde(default)]
    pub nodes: i64,
    /// The size that all volumes have reached. `spec.volume.size` can go back to it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 30))]
    pub volume_size: Option<String>,
    /// Number of storage nodes that can serve.
    #[serde(default)]
    pub ready_nodes: i64,
    /// Number of storage nodes that run the present image and settings.
    #[serde(default)]
    pub updated_nodes: i64,
    /// Progress of a start, of an update, or of new nodes. Absent when all nodes are ready.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub progress: Option<Progress>,
    /// Image in the present template of the pods.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,
    /// URL of the DynamoDB API.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<String>,
    /// The storage nodes that do not serve, with the reason that they report.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub unwell_nodes: Vec<UnwellNode>,
    /// Why the disruption budget lets no ready pod go, so that `kubectl drain` waits. Absent while one pod may go.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub drain_obstacle: Option<String>,
    /// The storage nodes of the annotation `stator.dev/fenced-nodes` that the operator keeps from running.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fenced_nodes: Vec<String>,
    /// When the operator began to follow the annotation `stator.dev/hibernation`, RFC 3339. Absent while the cluster is awake.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date-time"))]
    pub hibernating_since: Option<String>,
    /// The storage node that has lost its volume and gets new copies from the others. Absent when every replica group has all its
    /// copies.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replacement: Option<NodeReplacement>,
    /// The change of the number of nodes, as long as copies of data are made or moved for it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub resize: Option<Resize>,
    /// URL of the cluster's folder with its backups. To bring the tables back after the loss of this cluster, name it in
    /// `spec.restore` of another one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup_location: Option<String>,
    /// The lost cluster whose tables this one began with.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restore: Option<ClusterRestoreStatus>,
    /// How the cluster stands to the earlier clusters in its backup store.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lineage: Option<LineageStatus>,
    /// Whether each of `spec.guests` is admitted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub guests: Vec<GuestStatus>,
    /// The number of admitted guests. Absent without `spec.guests`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub admitted_guests: Option<i64>,
    /// The prefixes of the guests whose quotas the storage nodes enforce. Only these guests may create tables through the API.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub enforced_prefixes: Vec<String>,
    /// How much of the newest writes the backup store lacks: `<5m`, `<1h`, `<1d` or `>1d`. Absent without point-in-time recovery, and
    /// while a node does not serve.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub archive_age: Option<String>,
    /// How full the fullest disk is, in steps of five percent. The node's reserve counts as used.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disk_used_percent: Option<i64>,
    /// The tables that a restore of this cluster would not bring back. Absent without a backup store, or while the nodes do not say.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unprotected_tables: Option<UnprotectedTables>,
    /// How far `spec.tls` is applied.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tls: Option<TlsStatus>,
}

/// The tables that have neither point-in-time recovery nor a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct UnprotectedTables {
    /// Their number.
    pub count: i64,
    /// The first 20 names.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub names: Vec<String>,
}

/// A storage node with a new volume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct NodeReplacement {
    /// Name of the node and of its pod.
    pub node: String,
    /// The highest number of replica groups that had all their copies.
    pub complete_groups: i64,
    /// When that number was reached, RFC 3339.
    #[schemars(extend("format" = "date-time"))]
    pub since: String,
}

/// A change of the number of storage nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Resize {
    /// The node that leaves. Absent while the cluster makes copies for new nodes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leaving: Option<String>,
    /// The lowest number of copies of replica groups that were still to be moved or made.
    pub copies: i64,
    /// When that number was reached, RFC 3339.
    #[schemars(extend("format" = "date-time"))]
    pub since: String,
}

/// A storage node that does not serve.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct UnwellNode {
    /// Name of the node and of its pod.
    pub name: String,
    /// `Missing`, `NotReady`, `Fenced`, `Bootstrapping`, `NotVoting` or `Unreachable`.
    pub state: String,
    /// Why the node is in this state.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}
