//! Builders of the Kubernetes objects that make up a StorageCluster or a DaxCluster: pure functions from a spec to JSON.
//!
//! They build JSON and not k8s-openapi's structs, because server-side apply must send exactly the fields that the operator
//! owns. A test reads each object into its struct and back, which finds misspelt fields.

mod affinity;
mod backup_store;
pub mod dax;
pub mod identity;
mod limits;
mod pod_template;
pub mod secrets;
pub mod security;
pub mod sidecar;
pub mod storage;
pub mod table;
pub mod worker;

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use crate::{
    crd::storage_cluster::{ClientService, PodSecurityContext},
    defaults::Defaults,
    diff,
    json::extend,
    names::{FIELD_MANAGER, MANAGED_BY},
};

/// An object that the operator keeps as it describes it.
#[derive(Clone, Debug, PartialEq)]
pub struct Child {
    /// Such as `apps/v1`.
    pub api_version: &'static str,
    /// Such as `StatefulSet`.
    pub kind: &'static str,
    /// Such as `statefulsets`.
    pub plural: &'static str,
    /// The object's `metadata.namespace`.
    pub namespace: String,
    /// The object's `metadata.name`.
    pub name: String,
    /// The whole object, with its own hash in an annotation.
    pub body: Value,
    /// If false, the operator deletes the object that it has created before.
    pub is_wanted: bool,
}

impl Child {
    /// Adds the metadata that all our objects have.
    pub(crate) fn new(
        (api_version, kind, plural): (&'static str, &'static str, &'static str),
        namespace: &str,
        name: String,
        owner: Option<&Value>,
        labels: &Map<String, Value>,
        content: Value,
    ) -> Self {
        let mut body = json!({
            "apiVersion": api_version,
            "kind": kind,
            "metadata": {"name": name, "namespace": namespace, "labels": labels},
        });
        if let (Value::Object(body), Value::Object(content)) = (&mut body, content) {
            body.extend(content);
        }
        if let (Some(owner), Some(metadata)) =
            (owner, body.get_mut("metadata").and_then(Value::as_object_mut))
        {
            metadata.insert("ownerReferences".to_owned(), json!([owner]));
        }
        let hash = diff::hash(&body);
        if let Some(metadata) = body.get_mut("metadata").and_then(Value::as_object_mut) {
            metadata.insert("annotations".to_owned(), json!({diff::APPLIED_HASH: hash}));
        }
        Self {
            api_version,
            kind,
            plural,
            namespace: namespace.to_owned(),
            name,
            body,
            is_wanted: true,
        }
    }

    /// Adds annotations. The hash then covers them, so that the removal of one is noticed.
    fn annotated(mut self, more: &BTreeMap<String, String>) -> Self {
        let hash = diff::hash(&json!([self.body, more]));
        if let Some(annotations) =
            self.body.pointer_mut("/metadata/annotations").filter(|_| !more.is_empty())
        {
            *annotations = json!(more);
            extend(annotations, json!({diff::APPLIED_HASH: hash}));
        }
        self
    }

    pub(crate) fn wanted_if(self, is_wanted: bool) -> Self {
        Self { is_wanted, ..self }
    }
}

/// Whether the operator has created a live object. One mark is enough: an edit may have removed the label or the annotation.
pub fn is_ours(live: &Value) -> bool {
    let metadata = |field: &str, name: &str| live.get("metadata")?.get(field)?.get(name);
    metadata("labels", MANAGED_BY).is_some_and(|by| by == FIELD_MANAGER)
        || metadata("annotations", diff::APPLIED_HASH).is_some()
}

pub(crate) const STATEFUL_SET: (&str, &str, &str) = ("apps/v1", "StatefulSet", "statefulsets");
pub(crate) const CONFIG_MAP: (&str, &str, &str) = ("v1", "ConfigMap", "configmaps");
pub(crate) const SERVICE: (&str, &str, &str) = ("v1", "Service", "services");
pub(crate) const POD_DISRUPTION_BUDGET: (&str, &str, &str) =
    ("policy/v1", "PodDisruptionBudget", "poddisruptionbudgets");
pub(crate) const SERVICE_ACCOUNT: (&str, &str, &str) = ("v1", "ServiceAccount", "serviceaccounts");
pub(crate) const ROLE: (&str, &str, &str) = ("rbac.authorization.k8s.io/v1", "Role", "roles");
pub(crate) const ROLE_BINDING: (&str, &str, &str) =
    ("rbac.authorization.k8s.io/v1", "RoleBinding", "rolebindings");
pub(crate) const LEASE: (&str, &str, &str) = ("coordination.k8s.io/v1", "Lease", "leases");
pub(crate) const NETWORK_POLICY: (&str, &str, &str) =
    ("networking.k8s.io/v1", "NetworkPolicy", "networkpolicies");

/// Kubernetes' recommended labels, for people and dashboards, and `own`, which selectors use.
pub(crate) fn labels(component: &str, own: &[(&str, &str)]) -> Map<String, Value> {
    let mut labels = Map::new();
    labels.insert("app.kubernetes.io/name".to_owned(), json!("stator"));
    labels.insert("app.kubernetes.io/component".to_owned(), json!(component));
    labels.insert(MANAGED_BY.to_owned(), json!(FIELD_MANAGER));
    for (key, value) in own {
        labels.insert((*key).to_owned(), json!(value));
    }
    labels
}

/// The owner reference with which Kubernetes deletes a child together with `object`.
pub(crate) fn owner<K: kube::Resource<DynamicType = ()>>(object: &K) -> Option<Value> {
    object.controller_owner_ref(&()).and_then(|reference| serde_json::to_value(reference).ok())
}

/// The content of the Service that clients use.
fn client_service_content(settings: &ClientService, selector: &Value, ports: &Value) -> Value {
    let service_type = settings.service_type.as_deref().unwrap_or("ClusterIP");
    let mut spec = json!({"type": service_type, "selector": selector, "ports": ports});
    if let Some(distribution) = &settings.traffic_distribution {
        extend(&mut spec, json!({"trafficDistribution": distribution}));
    }
    json!({"spec": spec})
}

/// The user and group `nonroot` of common base images.
const NONROOT: u32 = 65532;

/// Fits the `restricted` pod security standard.
pub(crate) fn pod_security_context(
    defaults: &Defaults,
    given: Option<&PodSecurityContext>,
) -> Value {
    let mut context = json!({
        "runAsNonRoot": true,
        "fsGroupChangePolicy": "OnRootMismatch",
        "seccompProfile": {"type": "RuntimeDefault"},
    });
    if !defaults.pods.platform_user_ids {
        extend(
            &mut context,
            json!({"runAsUser": NONROOT, "runAsGroup": NONROOT, "fsGroup": NONROOT}),
        );
    }
    extend(&mut context, json!(given));
    context
}

/// Fits the `restricted` pod security standard.
pub(crate) fn container_security_context() -> Value {
    json!({
        "allowPrivilegeEscalation": false,
        "readOnlyRootFilesystem": true,
        "capabilities": {"drop": ["ALL"]},
    })
}

/// When a program fails, its last log lines say why. With this policy the pod's status shows them, and so does the cluster's.
pub(crate) const TERMINATION_MESSAGES: &str = "FallbackToLogsOnError";

/// The probes of a program with an ops port named `ops`.
///
/// A node may replay a long log when it starts, so the start-up probe allows five minutes. Readiness is checked often, since
/// rolling updates and the routing of clients wait for it.
pub(crate) fn probes() -> Value {
    let get = |path: &str| json!({"path": path, "port": "ops"});
    json!({
        "startupProbe": {"httpGet": get("/livez"), "periodSeconds": 2, "failureThreshold": 150, "timeoutSeconds": 2},
        "livenessProbe": {"httpGet": get("/livez"), "periodSeconds": 10, "failureThreshold": 6, "timeoutSeconds": 5},
        "readinessProbe": {"httpGet": get("/readyz"), "periodSeconds": 2, "failureThreshold": 2, "timeoutSeconds": 2},
    })
}

/// Keeps a deleted pod serving for a moment, because its Service goes on sending connections until every kube node knows.
pub(crate) fn pause_before_stop() -> Value {
    json!({"lifecycle": {"preStop": {"sleep": {"seconds": 5}}}})
}

/// The `given` resources, completed by `requests` where they name neither a request nor a limit.
///
/// A pod without requests is the first to be killed when its kube node runs short of memory, and gets the least processor time.
pub(crate) fn with_requests(given: &Map<String, Value>, requests: &Value) -> Value {
    let says = |part: &str, name: &str| given.get(part).and_then(|part| part.get(name)).is_some();
    let requests = requests.as_object().into_iter().flatten();
    // Kubernetes takes a limit for the request where there is none.
    let missing: Vec<_> =
        requests.filter(|(name, _)| !says("requests", name) && !says("limits", name)).collect();
    let mut resources = given.clone();
    if !missing.is_empty() {
        let own = resources.entry("requests").or_insert_with(|| json!({}));
        // The API server refuses anything that is no object.
        if let Value::Object(own) = own {
            own.extend(missing.into_iter().map(|(name, value)| (name.clone(), value.clone())));
        }
    }
    Value::Object(resources)
}

fn append(object: &mut Value, pointer: &str, items: Vec<Value>) {
    if let Some(list) = object.pointer_mut(pointer).and_then(Value::as_array_mut) {
        list.extend(items);
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use k8s_openapi::api::{
        apps::v1::{Deployment, StatefulSet},
        coordination::v1::Lease,
        core::v1::{ConfigMap, Service, ServiceAccount},
        networking::v1::NetworkPolicy,
        policy::v1::PodDisruptionBudget,
        rbac::v1::{Role, RoleBinding},
    };

    use super::*;

    #[test]
    fn what_is_not_requested_gets_a_default() {
        let check = |given: Value, expected: Value| {
            let Value::Object(given) = given else { panic!("{given}") };
            let requests = json!({"cpu": "250m", "memory": "512Mi"});
            assert_eq!(with_requests(&given, &requests), expected);
        };
        check(json!({}), json!({"requests": {"cpu": "250m", "memory": "512Mi"}}));
        check(
            json!({"requests": {"cpu": "2"}, "limits": {"memory": "1Gi"}}),
            json!({"requests": {"cpu": "2"}, "limits": {"memory": "1Gi"}}),
        );
        check(
            json!({"requests": {"cpu": "2"}}),
            json!({"requests": {"cpu": "2", "memory": "512Mi"}}),
        );
        check(json!({"requests": "much"}), json!({"requests": "much"}));
    }

    #[test]
    fn what_we_have_made_is_known_by_its_label_or_its_hash() {
        let metadata = |value: Value| is_ours(&json!({"metadata": value}));
        assert!(metadata(json!({"labels": {MANAGED_BY: "stator-operator"}})));
        assert!(metadata(json!({"annotations": {diff::APPLIED_HASH: "1"}})));
        assert!(!metadata(json!({"labels": {MANAGED_BY: "Helm"}})));
        assert!(!metadata(json!({})));
    }

    /// Reads the object into its struct and writes it again. A field that gets lost is misspelt.
    pub(crate) fn check_fields(child: &Child) {
        let again = match child.kind {
            "StatefulSet" => again::<StatefulSet>(&child.body),
            "Deployment" => again::<Deployment>(&child.body),
            "ConfigMap" => again::<ConfigMap>(&child.body),
            "Service" => again::<Service>(&child.body),
            "PodDisruptionBudget" => again::<PodDisruptionBudget>(&child.body),
            "NetworkPolicy" => again::<NetworkPolicy>(&child.body),
            "ServiceAccount" => again::<ServiceAccount>(&child.body),
            "Role" => again::<Role>(&child.body),
            "RoleBinding" => again::<RoleBinding>(&child.body),
            "Lease" => again::<Lease>(&child.body),
            other => panic!("no type for {other}"),
        };
        assert!(diff::covers(&again, &child.body), "{}\n{}", again, child.body);
    }

    fn again<T: serde::de::DeserializeOwned + serde::Serialize>(body: &Value) -> Value {
        serde_json::to_value(serde_json::from_value::<T>(body.clone()).unwrap()).unwrap()
    }
}
