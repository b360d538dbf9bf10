//! The Kubernetes objects of a `DaxCluster`.

mod lists;
mod pod;
mod settings;
mod upstream;

use serde_json::{Map, Value, json};

use super::{
    CONFIG_MAP, Child, LEASE, NETWORK_POLICY, POD_DISRUPTION_BUDGET, ROLE, ROLE_BINDING, SERVICE,
    SERVICE_ACCOUNT, STATEFUL_SET, client_service_content, extend, labels, owner,
    pod_template::PodTemplate,
};
use crate::{
    crd::{DaxCluster, storage_cluster::Volume},
    defaults::Defaults,
    names::{DAX_CLUSTER_LABEL, DAX_OPS_PORT, DAX_PEER_PORT, DAX_PORT, DAX_TLS_PORT, DaxNames},
};

pub use self::{
    lists::ListStore,
    upstream::{DaxError, ResolvedUpstream, resolve},
};

/// The `app.kubernetes.io/component` of cache nodes.
const COMPONENT: &str = "dax-proxy";

/// The image of the cache nodes.
pub fn image<'a>(cluster: &'a DaxCluster, defaults: &'a Defaults) -> &'a str {
    cluster.spec.image.as_deref().unwrap_or(&defaults.dax_proxy_image)
}

/// The Secret with the certificate that the cache nodes show to clients: the user's own, cert-manager's or the operator's.
pub fn tls_secret(cluster: &DaxCluster) -> String {
    let (tls, names) = (&cluster.spec.tls, DaxNames::of(cluster));
    let issued =
        if tls.issuer_ref.is_some() { names.cert_manager_secret() } else { names.tls_secret() };
    tls.secret_name.clone().unwrap_or(issued)
}

/// The service account of the cache nodes: the user's own, which has a role at the upstream, or the operator's.
fn service_account(cluster: &DaxCluster) -> String {
    let own = cluster.spec.upstream.as_ref().and_then(|it| it.service_account_name.clone());
    own.unwrap_or_else(|| DaxNames::of(cluster).lease())
}

/// All objects of the cluster but its Secrets, in the order in which they are written.
///
/// # Errors
///
/// [`DaxError::BadValue`] names the field.
pub fn children(
    cluster: &DaxCluster,
    upstream: &ResolvedUpstream,
    lists: &ListStore,
    defaults: &Defaults,
) -> Result<Vec<Child>, DaxError> {
    let builder = Builder::new(cluster);
    let mut children =
        vec![builder.headless_service(), builder.client_service(), builder.disruption_budget()];
    children.extend(builder.election());
    children.push(builder.network_policy(&upstream.guests).wanted_if(defaults.network_policies));
    let replicas = if upstream.is_hibernating { 0 } else { cluster.spec.replicas };
    let pod = pod::pod(cluster, upstream, lists, defaults)?;
    children.push(builder.stateful_set(replicas, pod, lists, defaults));
    // Last, because the cache does not need it: a ClusterRole of 0.1 does not allow it.
    let settings = settings::of_sidecars(cluster, upstream)?;
    children.push(builder.child(CONFIG_MAP, builder.names.sidecar_settings(), settings));
    Ok(children)
}

/// The ConfigMaps that the sidecars of guests read. A guest's pods cannot mount the Secret with the `authority`.
///
/// # Errors
///
/// [`DaxError::BadValue`] names the field.
pub fn guest_children(
    cluster: &DaxCluster,
    upstream: &ResolvedUpstream,
    authority: Option<&str>,
) -> Result<Vec<Child>, DaxError> {
    let (names, labels) = (DaxNames::of(cluster), labels("client", &[]));
    let mut maps = vec![(names.guest_settings(), settings::of_sidecars(cluster, upstream)?)];
    maps.extend(authority.map(|it| (names.guest_authority(), json!({"data": {"ca.crt": it}}))));
    let mut children = Vec::new();
    for guest in &upstream.guests {
        for (name, content) in maps.iter().cloned() {
            children.push(Child::new(CONFIG_MAP, guest, name, None, &labels, content));
        }
    }
    Ok(children)
}

struct Builder<'a> {
    cluster: &'a DaxCluster,
    names: DaxNames,
    owner: Option<Value>,
}

impl<'a> Builder<'a> {
    fn new(cluster: &'a DaxCluster) -> Self {
        Self { cluster, names: DaxNames::of(cluster), owner: owner(cluster) }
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
        labels(COMPONENT, &[(DAX_CLUSTER_LABEL, &self.names.cluster)])
    }

    fn selector(&self) -> Value {
        json!({DAX_CLUSTER_LABEL: self.names.cluster})
    }

    /// Nodes find each other before they are ready.
    fn headless_service(&self) -> Child {
        let ports = [
            service_port("dax", DAX_PORT),
            service_port("dax-tls", DAX_TLS_PORT),
            service_port("peers", DAX_PEER_PORT),
        ];
        self.child(
            SERVICE,
            self.names.nodes(),
            json!({"spec": {
                "clusterIP": "None",
                "publishNotReadyAddresses": true,
                "selector": self.selector(),
                "ports": ports,
            }}),
        )
    }

    fn client_service(&self) -> Child {
        let settings = self.cluster.spec.service.clone().unwrap_or_default();
        let ports = json!([service_port("dax", DAX_PORT), service_port("dax-tls", DAX_TLS_PORT)]);
        let content = client_service_content(&settings, &self.selector(), &ports);
        self.child(SERVICE, self.names.service(), content).annotated(&settings.annotations)
    }

    fn disruption_budget(&self) -> Child {
        self.child(
            POD_DISRUPTION_BUDGET,
            self.names.stateful_set(),
            json!({"spec": {
                "maxUnavailable": 1,
                // A broken pod must not block the drain of its kube node.
                "unhealthyPodEvictionPolicy": "AlwaysAllow",
                "selector": {"matchLabels": self.selector()},
            }}),
        )
    }

    /// The Lease by which the nodes find their primary, and the right to hold it. The nodes get no other right.
    fn election(&self) -> [Child; 4] {
        let name = self.names.lease();
        let rule = json!({
            "apiGroups": ["coordination.k8s.io"],
            "resources": ["leases"],
            "resourceNames": [name],
            "verbs": ["get", "update"],
        });
        let subject = |name: &str| json!({"kind": "ServiceAccount", "name": name, "namespace": self.names.namespace});
        // The operator's account stays in the binding, so that its pods keep the Lease during a rollout to the user's account.
        let mut subjects = vec![subject(&name), subject(&service_account(self.cluster))];
        subjects.dedup();
        let role = json!({"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": name});
        [
            // Without a spec: the nodes write who holds it.
            self.child(LEASE, name.clone(), json!({})),
            self.child(
                SERVICE_ACCOUNT,
                name.clone(),
                json!({"automountServiceAccountToken": false}),
            ),
            self.child(ROLE, name.clone(), json!({"rules": [rule]})),
            self.child(ROLE_BINDING, name, json!({"roleRef": role, "subjects": subjects})),
        ]
    }

    fn network_policy(&self, guests: &[String]) -> Child {
        let guest = |namespace| json!({"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": namespace}}});
        let clients = Vec::from_iter(
            [json!({"podSelector": {}})].into_iter().chain(guests.iter().map(guest)),
        );
        let selector = self.selector();
        let port = |number: u16| json!({"port": number, "protocol": "TCP"});
        self.child(
            NETWORK_POLICY,
            self.names.stateful_set(),
            json!({"spec": {
                "podSelector": {"matchLabels": selector},
                "policyTypes": ["Ingress"],
                "ingress": [
                    // Clients of the same namespace, and of guests. Policies add up: a user lets others in by a policy of his own.
                    {"from": clients, "ports": [port(DAX_PORT), port(DAX_TLS_PORT)]},
                    // Metrics, for Prometheus and for the console of the storage nodes.
                    {"ports": [port(DAX_OPS_PORT)]},
                    {"from": [{"podSelector": {"matchLabels": selector}}], "ports": [port(DAX_PEER_PORT)]},
                ],
            }}),
        )
    }

    fn stateful_set(
        &self,
        replicas: i32,
        pod: Value,
        lists: &ListStore,
        defaults: &Defaults,
    ) -> Child {
        let spec = &self.cluster.spec;
        let template = PodTemplate {
            defaults: &defaults.pods,
            labels: &spec.pod_labels,
            annotations: &spec.pod_annotations,
            priority_class_name: spec.priority_class_name.as_deref(),
            env: &spec.env,
            disposable_volumes: Some(if *lists == ListStore::Table { "tmp,data" } else { "tmp" }),
        };
        let selector = self.selector();
        let mut set = json!({
            "serviceName": self.names.nodes(),
            "replicas": replicas,
            "podManagementPolicy": "Parallel",
            "updateStrategy": {"type": "RollingUpdate"},
            "persistentVolumeClaimRetentionPolicy": {"whenDeleted": "Retain", "whenScaled": "Retain"},
            "selector": {"matchLabels": selector},
            "template": template.build(self.labels(), pod),
        });
        if let ListStore::Claims(volume) = lists {
            extend(&mut set, json!({"volumeClaimTemplates": [self.claim_template(volume)]}));
        }
        self.child(STATEFUL_SET, self.names.stateful_set(), json!({"spec": set}))
    }

    fn claim_template(&self, volume: &Volume) -> Value {
        let mut claim = json!({
            "accessModes": ["ReadWriteOnce"],
            "resources": {"requests": {"storage": volume.size}},
        });
        if let Some(class) = &volume.storage_class_name {
            extend(&mut claim, json!({"storageClassName": class}));
        }
        json!({
            "apiVersion": "v1",
            "kind": "PersistentVolumeClaim",
            "metadata": {"name": "data", "labels": self.selector()},
            "spec": claim,
        })
    }
}

/// A port of a Service that leads to the pods' port of the same name.
fn service_port(name: &str, port: u16) -> Value {
    json!({"name": name, "port": port, "targetPort": name, "protocol": "TCP"})
}

#[cfg(test)]
pub(crate) mod tests;
