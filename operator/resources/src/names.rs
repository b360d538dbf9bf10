//! The names of all objects that the operator creates. Users find Services and Secrets by them, so they never change.

use kube::core::ObjectMeta;

use crate::crd::{
    DaxCluster, Migration, RestGateway, StorageCluster, Trigger, table::DEFAULT_STORAGE_CLUSTER,
};

/// The field manager of everything that the operator writes.
pub const FIELD_MANAGER: &str = "stator-operator";
/// The label with the program that has created an object.
pub const MANAGED_BY: &str = "app.kubernetes.io/managed-by";

/// The pods' label with the name of their `StorageCluster`.
pub const STORAGE_CLUSTER_LABEL: &str = "stator.dev/storage-cluster";
/// Most nodes of a `DaxCluster`: one primary and ten replicas, as in DAX.
pub const DAX_REPLICAS_MAX: u32 = 11;

/// The pods' label with the name of their `DaxCluster`.
pub const DAX_CLUSTER_LABEL: &str = "stator.dev/dax-cluster";
/// The pods' label with the name of their rack.
pub const RACK_LABEL: &str = "stator.dev/rack";
/// The label of a `Backup` with the name of the `ScheduledBackup` that has made it.
pub const SCHEDULE_LABEL: &str = "stator.dev/scheduled-backup";
/// The workers' label with the name of their `StorageCluster`. With [`STORAGE_CLUSTER_LABEL`], its Services would select them.
pub const WORKER_CLUSTER_LABEL: &str = "stator.dev/worker-of";
/// Workers get only Secrets on which this label is `true`.
pub const WORKER_SECRET_LABEL: &str = "stator.dev/worker-secret";
/// The pods' annotation with the IAM name of a `Role`. Default: the role with the Tables' grants for the pod's service account.
pub const ROLE_ANNOTATION: &str = "stator.dev/role";
/// The operator's record of the fields in a spec that the schema of release 0.5 lacks.
pub const NEWER_FIELDS_ANNOTATION: &str = "stator.dev/newer-fields";
/// While it is `true`, the operator does nothing about the StorageCluster or DaxCluster.
pub const PAUSED_ANNOTATION: &str = "stator.dev/paused";
/// While it is `on`, a StorageCluster and the caches in front of it have no pods.
pub const HIBERNATION_ANNOTATION: &str = "stator.dev/hibernation";
/// The storage nodes of a StorageCluster that must not run, with commas between them.
pub const FENCE_ANNOTATION: &str = "stator.dev/fenced-nodes";
/// The scheduling gate that keeps the pod of a fenced node from starting.
pub const FENCE_GATE: &str = "stator.dev/fence";

/// The table in which the caches of a storage cluster keep their attribute lists, unless they have claims (ADR 0097).
pub const LIST_TABLE: &str = "stator-cache-lists";

/// Lists the `emptyDir` volumes of a pod that the Cluster Autoscaler may discard. Any other one blocks a scale-down.
pub const DISPOSABLE_VOLUMES_ANNOTATION: &str =
    "cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes";
/// The topology key with one value for each kube node.
pub const HOSTNAME_LABEL: &str = "kubernetes.io/hostname";

/// The container of the storage node in its pod.
pub const STORAGE_CONTAINER: &str = "storage-node";
/// The container of the cache node in its pod.
pub const CACHE_CONTAINER: &str = "dax-proxy";
/// The container of the worker in a pod of a `Trigger`, `Migration` or `RestGateway`.
pub const WORKER_CONTAINER: &str = "worker";

/// The table with the checkpoints and the status of all workers.
pub const STATE_TABLE: &str = "stator-consumers";
/// The public CAs, in the operator's image.
pub const PUBLIC_ROOTS_FILE: &str = stator_kit::tls::SYSTEM_CA_FILE;

/// DynamoDB API of a storage node.
pub const API_PORT: u16 = 8000;
/// Node-to-node RPC.
pub const RPC_PORT: u16 = 7000;
/// Admin API.
pub const ADMIN_PORT: u16 = 7001;
/// Ops port of a storage node.
pub const STORAGE_OPS_PORT: u16 = 9090;
/// Clients of a cache node, over HTTP and the native DAX protocol.
pub const DAX_PORT: u16 = 8111;
/// The same under TLS.
pub const DAX_TLS_PORT: u16 = 9111;
/// Between cache nodes.
pub const DAX_PEER_PORT: u16 = 8112;
/// Ops port of a cache node.
pub const DAX_OPS_PORT: u16 = 9091;
/// Ops port of a worker.
pub const WORKER_OPS_PORT: u16 = 9093;

/// The names that belong to a `StorageCluster`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StorageNames {
    /// The name of the `StorageCluster`.
    pub cluster: String,
    /// The namespace of the cluster and all its objects.
    pub namespace: String,
}

impl StorageNames {
    /// Returns the names for the storage cluster called `cluster`, which need not exist.
    pub fn new(cluster: &str, namespace: &str) -> Self {
        Self { cluster: cluster.to_owned(), namespace: namespace.to_owned() }
    }

    /// Returns the names that follow from the object's name and namespace.
    pub fn of(cluster: &StorageCluster) -> Self {
        Self::new(
            cluster.metadata.name.as_deref().unwrap_or_default(),
            cluster.metadata.namespace.as_deref().unwrap_or_default(),
        )
    }

    /// Returns the cluster that a guest names as `NAMESPACE/NAME`. `None` for a plain name, which means the object's own namespace.
    pub fn of_host(reference: &str) -> Option<Self> {
        reference.split_once('/').map(|(namespace, cluster)| Self::new(cluster, namespace))
    }

    /// Returns the cluster that an object of `namespace` means by `reference`, whether or not it may use it.
    pub fn referenced(reference: &str, namespace: &str) -> Self {
        Self::of_host(reference).unwrap_or_else(|| Self::new(reference, namespace))
    }

    /// `NAMESPACE/NAME`, as guests name the cluster.
    pub fn reference(&self) -> String {
        format!("{}/{}", self.namespace, self.cluster)
    }

    /// The headless Service of the storage nodes, the PodDisruptionBudget over them, and the ConfigMap that lists them.
    pub fn storage(&self) -> String {
        format!("{}-storage", self.cluster)
    }

    /// The StatefulSet of a rack.
    pub fn rack(&self, rack: &str) -> String {
        format!("{}-storage-{rack}", self.cluster)
    }

    /// A pod, which is also the name of its storage node.
    pub fn pod(&self, rack: &str, ordinal: i32) -> String {
        format!("{}-{ordinal}", self.rack(rack))
    }

    /// The rack and the number of a pod. Nothing for a name that no storage pod of this cluster has.
    pub fn place<'a>(&self, pod: &'a str) -> Option<(&'a str, i32)> {
        let place = pod.strip_prefix(self.storage().as_str())?.strip_prefix('-')?;
        let (rack, ordinal) = place.rsplit_once('-')?;
        Some((rack, ordinal.parse().ok()?))
    }

    /// The Service that clients use.
    pub fn service(&self) -> String {
        if self.cluster == DEFAULT_STORAGE_CLUSTER {
            "dynamodb".to_owned()
        } else {
            format!("{}-dynamodb", self.cluster)
        }
    }

    /// The Service that other Regions use.
    pub fn replication(&self) -> String {
        format!("{}-replication", self.cluster)
    }

    /// The host name of one storage node. The resolver's search list adds Kubernetes' domain.
    pub fn pod_host(&self, pod: &str) -> String {
        format!("{pod}.{}.{}.svc", self.storage(), self.namespace)
    }

    /// URL of the DynamoDB API for clients in Kubernetes.
    pub fn endpoint(&self, is_tls: bool) -> String {
        format!("{}://{}:{API_PORT}", scheme(is_tls), self.host())
    }

    /// URL of the admin API of one pod.
    pub fn admin_endpoint(&self, pod: &str, is_tls: bool) -> String {
        format!("{}://{}:{ADMIN_PORT}", scheme(is_tls), self.pod_host(pod))
    }

    /// Host name of the Service that clients use.
    pub fn host(&self) -> String {
        format!("{}.{}.svc", self.service(), self.namespace)
    }

    /// Audience of the tokens for this cluster. No other cluster accepts it, nor does the API server.
    pub fn audience(&self) -> String {
        format!("stator.dev/{}/{}", self.namespace, self.cluster)
    }

    /// Host names for the certificate of the API: the Service, every pod and `localhost`. `domain` is Kubernetes' DNS domain.
    pub fn api_certificate_names(&self, domain: &str) -> Vec<String> {
        let mut all = vec![
            self.service(),
            format!("{}.{}", self.service(), self.namespace),
            "localhost".to_owned(),
        ];
        for host in [self.host(), self.pod_host("*")] {
            all.extend([format!("{host}.{domain}"), host]);
        }
        all
    }

    /// ConfigMap from which pods with a role take endpoint and Region.
    pub fn client_settings(&self) -> String {
        format!("{}-client", self.cluster)
    }

    /// ConfigMap with the client settings and the CA in a guest's namespace. The dot keeps it apart from the guest's own clusters.
    pub fn guest_settings(&self) -> String {
        format!("{}.{}", self.namespace, self.client_settings())
    }

    /// Secret with the certificate that the API and admin ports serve, whatever its source.
    pub fn api_tls_secret(&self) -> String {
        format!("{}-api-tls", self.cluster)
    }

    /// Secret with the operator's authority for these ports.
    pub fn api_ca_secret(&self) -> String {
        format!("{}-api-ca", self.cluster)
    }

    /// Secret with the certificate of that authority.
    pub fn api_issued_secret(&self) -> String {
        format!("{}-api-issued", self.cluster)
    }

    /// The Certificate for these ports, and its Secret.
    pub fn api_cert_manager_secret(&self) -> String {
        format!("{}-api-cert-manager", self.cluster)
    }

    /// `host:port` of the metrics of all nodes of the DaxCluster of the same name, whether there is one or not.
    pub fn cache_metrics(&self) -> String {
        let cache = DaxNames { cluster: self.cluster.clone(), namespace: self.namespace.clone() };
        format!("{}.{}.svc:{DAX_OPS_PORT}", cache.nodes(), self.namespace)
    }

    /// Secret with the root access key.
    pub fn root_secret(&self) -> String {
        format!("{}-root", self.cluster)
    }

    /// Secret with the operator's own access key.
    pub fn operator_secret(&self) -> String {
        format!("{}-operator", self.cluster)
    }

    /// Secret with the access key that cache nodes use at the storage cluster.
    pub fn dax_secret(&self) -> String {
        format!("{}-dax-upstream", self.cluster)
    }

    /// Secret with the list of all callers, mounted into storage nodes and caches.
    pub fn credentials_secret(&self) -> String {
        format!("{}-credentials", self.cluster)
    }

    /// Secret with the certificate authority of the cluster.
    pub fn ca_secret(&self) -> String {
        format!("{}-ca", self.cluster)
    }

    /// Secret with the certificate of the storage nodes.
    pub fn node_tls_secret(&self) -> String {
        format!("{}-node-tls", self.cluster)
    }
}

/// The names that belong to a `DaxCluster`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DaxNames {
    /// The name of the `DaxCluster`.
    pub cluster: String,
    /// The namespace of the cluster and all its objects.
    pub namespace: String,
}

impl DaxNames {
    /// Returns the names that follow from the object's name and namespace.
    pub fn of(cluster: &DaxCluster) -> Self {
        Self {
            cluster: cluster.metadata.name.clone().unwrap_or_default(),
            namespace: cluster.metadata.namespace.clone().unwrap_or_default(),
        }
    }

    /// The StatefulSet of the cache nodes.
    pub fn stateful_set(&self) -> String {
        format!("{}-dax", self.cluster)
    }

    /// The headless Service of the cache nodes.
    pub fn nodes(&self) -> String {
        format!("{}-dax-nodes", self.cluster)
    }

    /// The Service that clients use.
    pub fn service(&self) -> String {
        if self.cluster == DEFAULT_STORAGE_CLUSTER {
            "dax".to_owned()
        } else {
            format!("{}-dax", self.cluster)
        }
    }

    /// URL for clients.
    pub fn endpoint(&self, is_tls: bool) -> String {
        let port = if is_tls { DAX_TLS_PORT } else { DAX_PORT };
        format!("{}://{}.{}.svc:{port}", scheme(is_tls), self.service(), self.namespace)
    }

    /// URL for clients of the native protocol under TLS.
    pub fn tls_endpoint(&self, domain: &str) -> String {
        let (service, namespace) = (self.service(), &self.namespace);
        format!("daxs://{service}.{namespace}.svc.{domain}:{DAX_TLS_PORT}")
    }

    /// The Secret with the operator's authority for the certificate that clients see.
    pub fn ca_secret(&self) -> String {
        format!("{}-dax-ca", self.cluster)
    }

    /// The Secret with the operator's certificate that clients see.
    pub fn tls_secret(&self) -> String {
        format!("{}-dax-tls", self.cluster)
    }

    /// The Certificate that clients see, and its Secret.
    pub fn cert_manager_secret(&self) -> String {
        format!("{}-dax-cert-manager", self.cluster)
    }

    /// The ConfigMap with the settings that its sidecars share.
    pub fn sidecar_settings(&self) -> String {
        format!("{}-dax-sidecar", self.cluster)
    }

    /// The same in a guest's namespace. The dot keeps it apart from the guest's own caches.
    pub fn guest_settings(&self) -> String {
        format!("{}.{}", self.namespace, self.sidecar_settings())
    }

    /// The ConfigMap in a guest's namespace with the CA of the certificate that clients see.
    pub fn guest_authority(&self) -> String {
        format!("{}.{}", self.namespace, self.ca_secret())
    }

    /// The Lease by which the cache nodes find their primary. The service account, the role and the role binding that a pod needs
    /// for it have the same name.
    pub fn lease(&self) -> String {
        self.stateful_set()
    }

    /// A pod, which is also the name of its cache node among the peers.
    pub fn pod(&self, ordinal: u32) -> String {
        format!("{}-{ordinal}", self.stateful_set())
    }

    /// `NAME=HOST:PORT` of each node, up to the largest number of replicas, so that scaling changes no pod.
    pub fn peers(&self) -> String {
        let (nodes, namespace) = (self.nodes(), &self.namespace);
        let peers: Vec<String> = (0..DAX_REPLICAS_MAX)
            .map(|ordinal| {
                let pod = self.pod(ordinal);
                format!("{pod}={pod}.{nodes}.{namespace}.svc:{DAX_PEER_PORT}")
            })
            .collect();
        peers.join(",")
    }

    /// The Secret with the authority for connections between cache nodes. It is not the authority that clients trust: with a
    /// certificate of this one a program can write under any name.
    pub fn peer_ca_secret(&self) -> String {
        format!("{}-dax-peer-ca", self.cluster)
    }

    /// The Secret with the certificate that cache nodes show each other.
    pub fn peer_tls_secret(&self) -> String {
        format!("{}-dax-peer-tls", self.cluster)
    }

    /// Host names in the certificate that cache nodes show each other.
    pub fn peer_certificate_names(&self) -> Vec<String> {
        vec![format!("*.{}.{}.svc", self.nodes(), self.namespace)]
    }

    /// Host names in the certificate that clients see. Clients check the host in their URL, so the names of the Service come first.
    pub fn certificate_names(&self, domain: &str) -> Vec<String> {
        let (service, namespace) = (self.service(), &self.namespace);
        let mut all = vec![service.clone(), format!("{service}.{namespace}")];
        for host in [service, format!("*.{}", self.nodes())] {
            all.push(format!("{host}.{namespace}.svc"));
            all.push(format!("{host}.{namespace}.svc.{domain}"));
        }
        all.push("localhost".to_owned());
        all
    }
}

/// The names that belong to a `Trigger`, `Migration` or `RestGateway`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WorkerNames {
    /// `trigger`, `migration` or `gateway`.
    pub kind: &'static str,
    /// The name of the `Trigger`, `Migration` or `RestGateway`.
    pub name: String,
    /// The namespace of the object and its workers.
    pub namespace: String,
}

impl WorkerNames {
    /// Returns the names for the workers of a `Trigger`.
    pub fn of_trigger(trigger: &Trigger) -> Self {
        Self::new("trigger", &trigger.metadata)
    }

    /// Returns the names for the worker of a `Migration`.
    pub fn of_migration(migration: &Migration) -> Self {
        Self::new("migration", &migration.metadata)
    }

    /// Returns the names for the pods of a `RestGateway`.
    pub fn of_gateway(gateway: &RestGateway) -> Self {
        Self::new("gateway", &gateway.metadata)
    }

    fn new(kind: &'static str, object: &ObjectMeta) -> Self {
        let text = |part: &Option<String>| part.clone().unwrap_or_default();
        Self { kind, name: text(&object.name), namespace: text(&object.namespace) }
    }

    /// The Deployment, its service account and its network policy.
    pub fn deployment(&self) -> String {
        format!("{}-{}", self.name, self.kind)
    }

    /// The pods' label with the name of their object.
    pub fn label(&self) -> String {
        format!("stator.dev/{}", self.kind)
    }

    /// The name for the command line. No two objects share it, because a namespace has no dot.
    pub fn qualified(&self) -> String {
        format!("{}.{}", self.namespace, self.name)
    }

    /// In the state table.
    pub fn partition_key(&self) -> String {
        format!("{}/{}", self.kind, self.qualified())
    }
}

fn scheme(is_tls: bool) -> &'static str {
    if is_tls { "https" } else { "http" }
}
