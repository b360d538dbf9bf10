//! The Kubernetes objects of a `StorageCluster`.

mod standing;

use serde_json::{Map, Value, json};
use stator_admin_api::REPLICATION_PORT;

use super::{
    CONFIG_MAP, Child, NETWORK_POLICY, POD_DISRUPTION_BUDGET, SERVICE, STATEFUL_SET,
    TERMINATION_MESSAGES,
    affinity::with_given,
    backup_store, client_service_content, container_security_context, extend, labels,
    limits::{limited, with_limits},
    owner, pause_before_stop, pod_security_context,
    pod_template::PodTemplate,
    probes, security, with_requests,
};
use crate::{
    crd::{StorageCluster, storage_cluster::Rack},
    defaults::Defaults,
    names::{
        ADMIN_PORT, API_PORT, FENCE_GATE, HOSTNAME_LABEL, RACK_LABEL, RPC_PORT,
        STORAGE_CLUSTER_LABEL, STORAGE_CONTAINER, STORAGE_OPS_PORT, StorageNames,
    },
    plan::{
        budget::Budget,
        fence, hibernation, memory,
        spread::{self, Spread},
    },
};

pub use self::standing::{Standing, present};

/// The member of the ConfigMap with the list of all storage nodes, and the variable in which they read it.
pub const PEERS: &str = "STATOR_PEERS";

/// The member of the ConfigMap with [`Standing::placement`], as JSON.
pub const PLACEMENT: &str = "placement";

/// The member of the ConfigMap with [`Standing::spread`], as JSON.
pub const SPREAD: &str = "spread";

/// The member of the ConfigMap that is present if [`Standing::limits_memory`] holds.
pub const LIMITS_MEMORY: &str = "limitsMemory";

/// A variable, because an older image would refuse the flag.
pub const REPLICATION_LISTEN: &str = "STATOR_REPLICATION_LISTEN";

/// The variable with the container's CPU request, by which a node without a CPU limit sizes its background work. 0 means none.
pub const CPU_REQUEST: &str = "STATOR_CPU_REQUEST_MILLIS";

/// The place of [`Standing::peers_argument`] among the arguments.
const PEERS_ARGUMENT_AT: usize = 3;

/// The `app.kubernetes.io/component` of storage nodes.
const COMPONENT: &str = "storage-node";

/// The image of the storage nodes.
pub fn image<'a>(cluster: &'a StorageCluster, defaults: &'a Defaults) -> &'a str {
    cluster.spec.image.as_deref().unwrap_or(&defaults.storage_node_image)
}

/// The Service that clients use.
pub fn client_service(cluster: &StorageCluster, defaults: &Defaults) -> Child {
    Builder::new(cluster, defaults, &Standing::default()).client_service()
}

/// One budget over all racks, so that two racks are never drained together.
///
/// It names the pods that have to stay. For `maxUnavailable` Kubernetes adds up the StatefulSets of the pods that exist, so it would forget
/// a rack whose only pod is gone.
pub fn disruption_budget(cluster: &StorageCluster, defaults: &Defaults, budget: &Budget) -> Child {
    let standing = Standing::default();
    let builder = Builder::new(cluster, defaults, &standing);
    let unready = if budget.lets_unready_go { "AlwaysAllow" } else { "IfHealthyBudget" };
    builder.child(
        POD_DISRUPTION_BUDGET,
        builder.names.storage(),
        json!({"spec": {
            "minAvailable": budget.pods_min,
            "unhealthyPodEvictionPolicy": unready,
            "selector": {"matchLabels": builder.selector()},
        }}),
    )
}

/// All objects of the cluster but its Secrets and its disruption budget, in the order in which they are written: Services and the list of nodes before pods.
pub fn children(cluster: &StorageCluster, defaults: &Defaults, standing: &Standing) -> Vec<Child> {
    let builder = Builder::new(cluster, defaults, standing);
    let mut children = vec![
        builder.headless_service(),
        builder.client_service(),
        builder.network_policy().wanted_if(defaults.network_policies),
    ];
    if standing.peers_argument.is_none() {
        children.push(builder.list_of_nodes());
    }
    let racks = standing.size.racks().map(|rack| standing.rack(rack, &cluster.spec.racks));
    children.extend(racks.map(|rack| builder.stateful_set(&rack)));
    children.extend(standing.leftovers().map(|rack| builder.leftover(rack)));
    // Last, so that a node port that is taken keeps no pod from starting.
    children.push(builder.replication_service());
    children
}

struct Builder<'a> {
    cluster: &'a StorageCluster,
    defaults: &'a Defaults,
    standing: &'a Standing,
    names: StorageNames,
    owner: Option<Value>,
}

impl<'a> Builder<'a> {
    fn new(cluster: &'a StorageCluster, defaults: &'a Defaults, standing: &'a Standing) -> Self {
        let (names, owner) = (StorageNames::of(cluster), owner(cluster));
        Self { cluster, defaults, standing, names, owner }
    }

    fn child(
        &self,
        kind: (&'static str, &'static str, &'static str),
        name: String,
        content: Value,
    ) -> Child {
        Child::new(kind, &self.names.namespace, name, self.owner.as_ref(), &self.labels(), content)
    }

    fn labels(&self) -> Map<String, Value> {
        labels(COMPONENT, &[(STORAGE_CLUSTER_LABEL, &self.names.cluster)])
    }

    /// One label is enough: pods of caches do not have it.
    fn selector(&self) -> Value {
        json!({STORAGE_CLUSTER_LABEL: self.names.cluster})
    }

    /// Nodes bootstrap together, and find each other by this Service before they are ready.
    fn headless_service(&self) -> Child {
        self.child(
            SERVICE,
            self.names.storage(),
            json!({"spec": {
                "clusterIP": "None",
                "publishNotReadyAddresses": true,
                "selector": self.selector(),
                "ports": [
                    {"name": "rpc", "port": RPC_PORT, "targetPort": "rpc", "protocol": "TCP"},
                    {"name": "admin", "port": ADMIN_PORT, "targetPort": "admin", "protocol": "TCP"},
                    {"name": "api", "port": API_PORT, "targetPort": "api", "protocol": "TCP"},
                ],
            }}),
        )
    }

    fn client_service(&self) -> Child {
        let settings = self.cluster.spec.service.clone().unwrap_or_default();
        let ports =
            json!([{"name": "api", "port": API_PORT, "targetPort": "api", "protocol": "TCP"}]);
        let content = client_service_content(&settings, &self.selector(), &ports);
        self.child(SERVICE, self.names.service(), content).annotated(&settings.annotations)
    }

    fn replication_service(&self) -> Child {
        let settings = self.cluster.spec.replication.clone().unwrap_or_default();
        let mut port = json!({"name": "replication", "port": REPLICATION_PORT, "targetPort": REPLICATION_PORT, "protocol": "TCP"});
        if let Some(number) = settings.node_port {
            extend(&mut port, json!({"nodePort": number}));
        }
        let service_type = settings.service_type.as_deref().unwrap_or("ClusterIP");
        let spec = json!({"type": service_type, "selector": self.selector(), "ports": [port]});
        self.child(SERVICE, self.names.replication(), json!({"spec": spec}))
    }

    /// Only the cluster's own nodes reach its RPC port. They and the operator reach the admin API. What the nodes reach themselves,
    /// such as an object store, is not limited.
    fn network_policy(&self) -> Child {
        let own = json!({"podSelector": {"matchLabels": self.selector()}});
        let operator = json!({
            "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": self.defaults.operator_namespace}},
            "podSelector": {"matchLabels": self.defaults.operator_pod_labels},
        });
        let port = |number: u16| json!({"port": number, "protocol": "TCP"});
        self.child(
            NETWORK_POLICY,
            self.names.storage(),
            json!({"spec": {
                "podSelector": {"matchLabels": self.selector()},
                "policyTypes": ["Ingress"],
                "ingress": [
                    {"ports": [port(API_PORT), port(STORAGE_OPS_PORT), port(REPLICATION_PORT)]},
                    {"from": [own], "ports": [port(RPC_PORT)]},
                    {"from": [own, operator], "ports": [port(ADMIN_PORT)]},
                ],
            }}),
        )
    }

    /// A node reads the list whenever it starts, so no pod restarts when nodes come and go. The operator also knows by it which nodes the
    /// cluster has. So it has no owner, and stays with the volumes.
    fn list_of_nodes(&self) -> Child {
        let peers = self.standing.size.peers(&self.names);
        let mut data = json!({PEERS: peers});
        if let Some(placement) = &self.standing.placement {
            extend(&mut data, json!({PLACEMENT: json!(placement).to_string()}));
        }
        if let Some(spread) = self.standing.spread {
            extend(&mut data, json!({SPREAD: json!(spread).to_string()}));
        }
        if self.standing.limits_memory {
            extend(&mut data, json!({LIMITS_MEMORY: "true"}));
        }
        let content = json!({"data": data});
        let (namespace, name) = (&self.names.namespace, self.names.storage());
        Child::new(CONFIG_MAP, namespace, name, None, &self.labels(), content)
    }

    /// The StatefulSet of a rack whose last node has left.
    fn leftover(&self, rack: &str) -> Child {
        self.child(STATEFUL_SET, self.names.rack(rack), json!({})).wanted_if(false)
    }

    /// Parallel, because nodes bootstrap together. OnDelete, because the operator chooses the order of restarts. Volumes are
    /// always retained.
    fn stateful_set(&self, rack: &Rack) -> Child {
        let spec = &self.cluster.spec;
        let selector = json!({STORAGE_CLUSTER_LABEL: self.names.cluster, RACK_LABEL: rack.name});
        let mut pod_labels = self.labels();
        pod_labels.insert(RACK_LABEL.to_owned(), json!(rack.name));
        if let Some((label, value)) = spec.backup.as_ref().and_then(backup_store::pod_labels) {
            pod_labels.insert(label.to_owned(), json!(value));
        }
        let mut claim = json!({
            "accessModes": ["ReadWriteOnce"],
            "resources": {"requests": {"storage": self.standing.volume_size(&rack.name, &spec.volume.size)}},
        });
        if let Some(class) = &spec.volume.storage_class_name {
            extend(&mut claim, json!({"storageClassName": class}));
        }
        let template = PodTemplate {
            defaults: &self.defaults.pods,
            labels: &spec.pod_labels,
            annotations: &spec.pod_annotations,
            priority_class_name: spec.priority_class_name.as_deref(),
            env: &spec.env,
            disposable_volumes: (!self.standing.omits_disposable_volumes).then_some("tmp"),
        };
        let is_asleep = hibernation::is_asked(self.cluster);
        let replicas = if is_asleep { 0 } else { self.standing.size.nodes_in(&rack.name) };
        self.child(
            STATEFUL_SET,
            self.names.rack(&rack.name),
            json!({"spec": {
                "serviceName": self.names.storage(),
                "replicas": replicas,
                "podManagementPolicy": "Parallel",
                "updateStrategy": {"type": "OnDelete"},
                "persistentVolumeClaimRetentionPolicy": {"whenDeleted": "Retain", "whenScaled": "Retain"},
                "selector": {"matchLabels": selector},
                "template": template.build(pod_labels, self.pod(rack)),
                "volumeClaimTemplates": [{
                    "apiVersion": "v1",
                    "kind": "PersistentVolumeClaim",
                    "metadata": {"name": "data", "labels": selector},
                    "spec": claim,
                }],
            }}),
        )
    }

    fn pod(&self, rack: &Rack) -> Value {
        let spec = &self.cluster.spec;
        let mut pod = json!({
            "automountServiceAccountToken": false,
            "enableServiceLinks": false,
            "securityContext": pod_security_context(self.defaults, spec.pod_security_context.as_ref()),
            // A node that stops moves its leaders away and finishes the requests that it has accepted.
            "terminationGracePeriodSeconds": 60,
            "affinity": with_given(self.affinity(rack), spec.affinity.as_ref()),
            "containers": [self.container(rack)],
            "volumes": [
                {"name": "credentials", "secret": {"secretName": self.names.credentials_secret(), "defaultMode": 0o440}},
                {"name": "tls", "secret": {"secretName": self.names.node_tls_secret(), "defaultMode": 0o440}},
                {"name": "tmp", "emptyDir": {}},
            ],
        });
        if !self.defaults.image_pull_secrets.is_empty() {
            extend(&mut pod, json!({"imagePullSecrets": self.defaults.image_pull_secrets}));
        }
        if !spec.node_selector.is_empty() {
            extend(&mut pod, json!({"nodeSelector": spec.node_selector}));
        }
        if !spec.tolerations.is_empty() {
            extend(&mut pod, json!({"tolerations": spec.tolerations}));
        }
        if fence::is_gated(self.cluster, &rack.name) {
            extend(&mut pod, json!({"schedulingGates": [{"name": FENCE_GATE}]}));
        }
        if let Some(store) = &spec.backup {
            backup_store::add(&mut pod, store);
        }
        security::add_to_storage(&mut pod, self.cluster);
        pod
    }

    fn container(&self, rack: &Rack) -> Value {
        let spec = &self.cluster.spec;
        let image = image(self.cluster, self.defaults);
        let mut container = json!({
            "name": STORAGE_CONTAINER,
            "image": image,
            "imagePullPolicy": self.defaults.pull_policy(image, spec.image_pull_policy.as_deref()),
            "command": ["/usr/local/bin/storage-node", "serve"],
            "args": [
                "--data-dir=/data",
                "--node-name=$(POD_NAME)",
                format!("--rack={}", rack.name),
                format!("--region={}", spec.region),
                format!("--account-id={}", spec.account_id),
                "--credentials-file=/etc/stator/credentials/credentials.json",
                "--tls-dir=/etc/stator/tls",
                format!("--api-listen={}", self.defaults.pods.listen(API_PORT)),
                format!("--rpc-listen={}", self.defaults.pods.listen(RPC_PORT)),
                format!("--admin-listen={}", self.defaults.pods.listen(ADMIN_PORT)),
                format!("--ops-listen={}", self.defaults.pods.listen(STORAGE_OPS_PORT)),
            ],
            "env": [
                {"name": "POD_NAME", "valueFrom": {"fieldRef": {"apiVersion": "v1", "fieldPath": "metadata.name"}}},
            ],
            "ports": [
                {"name": "api", "containerPort": API_PORT, "protocol": "TCP"},
                {"name": "rpc", "containerPort": RPC_PORT, "protocol": "TCP"},
                {"name": "admin", "containerPort": ADMIN_PORT, "protocol": "TCP"},
                {"name": "ops", "containerPort": STORAGE_OPS_PORT, "protocol": "TCP"},
            ],
            "securityContext": container_security_context(),
            "terminationMessagePolicy": TERMINATION_MESSAGES,
            "volumeMounts": [
                {"name": "data", "mountPath": "/data"},
                {"name": "credentials", "mountPath": "/etc/stator/credentials", "readOnly": true},
                {"name": "tls", "mountPath": "/etc/stator/tls", "readOnly": true},
                {"name": "tmp", "mountPath": "/tmp"},
            ],
        });
        self.add_peers(&mut container);
        self.add_cache_metrics(&mut container);
        extend(&mut container, probes());
        // Two Regions then fit beside a control plane, on a machine with two processors.
        let cpu = if self.standing.spread == Some(Spread::OneKubeNode) { "100m" } else { "250m" };
        let requests = json!({"cpu": cpu, "memory": "512Mi"});
        let mut resources = with_requests(&spec.resources, &requests);
        if self.standing.limits_memory {
            resources = limited(resources, &json!({"memory": memory::default_limit(spec)}));
        }
        let least = json!({"cpu": "2", "memory": "2Gi"});
        let resources = with_limits(resources, &least, &self.defaults.pods);
        extend(&mut container, json!({"resources": resources}));
        if !self.standing.omits_cpu_request {
            extend(&mut container, pause_before_stop());
        }
        if let Some(env) = container.get_mut("env").and_then(Value::as_array_mut) {
            env.extend(self.settings());
            if !self.standing.omits_cpu_request {
                let source = json!({"resource": "requests.cpu", "divisor": "1m"});
                env.push(json!({"name": CPU_REQUEST, "valueFrom": {"resourceFieldRef": source}}));
            }
        }
        container
    }

    /// The variables for the optional fields that the spec has.
    fn settings(&self) -> impl Iterator<Item = Value> {
        let spec = &self.cluster.spec;
        let limits = spec.partitions.clone().unwrap_or_default();
        let (quotas, engine) =
            (spec.quotas.clone().unwrap_or_default(), spec.engine.clone().unwrap_or_default());
        let replicates = spec.replication.is_some() || !self.standing.omits_replication_port;
        let fetched = spec.identity_providers.iter().filter(|provider| provider.keys.is_none());
        let issuers = Vec::from_iter(fetched.map(|provider| provider.url.as_str())).join(",");
        let all = [
            ("STATOR_OIDC_ISSUERS", Some(issuers).filter(|issuers| !issuers.is_empty())),
            (
                REPLICATION_LISTEN,
                replicates.then(|| self.defaults.pods.listen(REPLICATION_PORT).to_string()),
            ),
            ("STATOR_LOG_FILTER", spec.log_filter.clone()),
            ("STATOR_WORDING", spec.wording.clone()),
            ("STATOR_READ_LEASES", spec.read_leases.map(|enabled| enabled.to_string())),
            ("STATOR_THROTTLING", spec.throttling.clone()),
            ("STATOR_PARTITION_SIZE_BYTES", limits.size_bytes.map(|n| n.to_string())),
            ("STATOR_PARTITION_WRITES", limits.writes_per_second.map(|n| n.to_string())),
            ("STATOR_PARTITION_WINDOW_SECONDS", limits.window_seconds.map(|n| n.to_string())),
            ("STATOR_QUOTA_TABLES", quotas.tables.map(|n| n.to_string())),
            ("STATOR_QUOTA_TABLE_UNITS", quotas.table_units.map(|n| n.to_string())),
            ("STATOR_QUOTA_ACCOUNT_UNITS", quotas.account_units.map(|n| n.to_string())),
            ("STATOR_ENGINE_CACHE_BYTES", engine.cache_bytes.map(|n| n.to_string())),
            ("STATOR_ENGINE_MEMTABLE_BYTES", engine.memtable_bytes.map(|n| n.to_string())),
            ("STATOR_COMPACTION_THREADS", engine.compaction_threads.map(|n| n.to_string())),
            (
                "STATOR_COMPRESS_BEFORE_ENCRYPTION",
                engine.compress_before_encryption.map(|n| n.to_string()),
            ),
        ];
        all.into_iter().filter_map(|(name, value)| Some(json!({"name": name, "value": value?})))
    }

    /// Tells the node who is in the cluster.
    fn add_peers(&self, container: &mut Value) {
        if let Some(argument) = &self.standing.peers_argument {
            if let Some(args) = container.get_mut("args").and_then(Value::as_array_mut) {
                args.insert(PEERS_ARGUMENT_AT, json!(argument));
            }
        } else if let Some(env) = container.get_mut("env").and_then(Value::as_array_mut) {
            let key = json!({"name": self.names.storage(), "key": PEERS});
            env.push(json!({"name": PEERS, "valueFrom": {"configMapKeyRef": key}}));
        }
    }

    /// Tells the console where the cache is. It is a variable, because an older image would refuse a flag that it does not know. A
    /// template of release 0.1 gets it when its pods restart anyway.
    fn add_cache_metrics(&self, container: &mut Value) {
        if self.standing.peers_argument.is_none()
            && let Some(env) = container.get_mut("env").and_then(Value::as_array_mut)
        {
            env.push(json!({"name": "STATOR_CACHE_METRICS", "value": self.names.cache_metrics()}));
        }
    }

    /// No two racks in one zone, no two storage nodes on one kube node.
    ///
    /// Required anti-affinity ignores kube nodes without the topology label, so it also works in a cluster without zones.
    /// Required affinity would exclude these kube nodes, so it needs a [`Standing::placement`].
    fn affinity(&self, rack: &Rack) -> Value {
        let spec = &self.cluster.spec;
        let own =
            json!({"key": STORAGE_CLUSTER_LABEL, "operator": "In", "values": [self.names.cluster]});
        let this_rack = json!({"key": RACK_LABEL, "operator": "In", "values": [rack.name]});
        let other_racks = json!({"key": RACK_LABEL, "operator": "NotIn", "values": [rack.name]});
        let apart = [
            json!({"labelSelector": {"matchExpressions": [own, other_racks]}, "topologyKey": spec.topology_key}),
            json!({"labelSelector": {"matchExpressions": [own]}, "topologyKey": HOSTNAME_LABEL}),
        ];
        let anti_affinity = if spread::is_relaxed(spec, self.standing.spread) {
            let weighted: Vec<Value> =
                apart.iter().map(|term| json!({"weight": 100, "podAffinityTerm": term})).collect();
            json!({"preferredDuringSchedulingIgnoredDuringExecution": weighted})
        } else {
            json!({"requiredDuringSchedulingIgnoredDuringExecution": apart})
        };
        let mut affinity = json!({"podAntiAffinity": anti_affinity});
        let placement = self.standing.placement.as_ref().filter(|_| rack.zone.is_none());
        let together = json!({"labelSelector": {"matchExpressions": [own, this_rack]}, "topologyKey": spec.topology_key});
        let has_several = self.standing.size.nodes_in(&rack.name) > 1;
        if placement.is_some() {
            // The scheduler exempts the rack's first pod, which matches its own term.
            extend(
                &mut affinity,
                json!({"podAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [together]}}),
            );
        } else if has_several || self.standing.peers_argument.is_none() {
            extend(
                &mut affinity,
                json!({"podAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [
                    {"weight": 100, "podAffinityTerm": together},
                ]}}),
            );
        }
        let (operator, zones) = match placement {
            Some(placement) => ("NotIn", placement.reserved_zones.as_slice()),
            None => ("In", rack.zone.as_slice()),
        };
        if !zones.is_empty() {
            let term = json!({"matchExpressions": [{"key": spec.topology_key, "operator": operator, "values": zones}]});
            extend(
                &mut affinity,
                json!({"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [term]}}}),
            );
        }
        affinity
    }
}

#[cfg(test)]
mod tests;
