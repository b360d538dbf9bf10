//! The cache that a pod requests by an annotation: a native sidecar (ADR 0020).
//!
//! The operator writes only names into the pod, since a pod may be created before its
//! DaxCluster. The cluster's settings reach the sidecar by a ConfigMap, which the kubelet reads at each start of the container.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{Pod, PodSpec};
use serde_json::{Value, json};

use super::{
    NONROOT, container_security_context, extend,
    identity::{IDENTITY_ANNOTATION, Identity, Lookups, additions, mark_without_grant},
    limits::with_limits,
    secrets::{ACCESS_KEY_ID, SECRET_ACCESS_KEY},
};
use crate::{
    defaults::Defaults,
    diff::quantity,
    names::{DAX_PORT, DISPOSABLE_VOLUMES_ANNOTATION, DaxNames, StorageNames},
};

/// Requests a cache. The value names the DaxCluster: `NAME` in the same namespace, or `NAMESPACE/NAME` for a guest; `false` requests none.
pub const SIDECAR_ANNOTATION: &str = "stator.dev/dax-sidecar";
/// Names the Secret with the application's access key. Default: the pod's role, or else the root key of the storage cluster of that name.
pub const CREDENTIALS_ANNOTATION: &str = "stator.dev/dax-sidecar-credentials";
/// The size of the cache, as a quantity. Default: [`MEMORY_DEFAULT`].
pub const MEMORY_ANNOTATION: &str = "stator.dev/dax-sidecar-memory";
/// The annotations that set the container's resources, each with the place of its quantity there.
const RESOURCE_ANNOTATIONS: [(&str, &str, &str); 4] = [
    ("stator.dev/dax-sidecar-cpu-request", "requests", "cpu"),
    ("stator.dev/dax-sidecar-cpu-limit", "limits", "cpu"),
    ("stator.dev/dax-sidecar-memory-request", "requests", "memory"),
    ("stator.dev/dax-sidecar-memory-limit", "limits", "memory"),
];
/// Names a Secret with a `ca.crt`. The sidecar then connects under TLS and verifies the DaxCluster against it.
pub const CA_ANNOTATION: &str = "stator.dev/dax-sidecar-ca";

/// Name of the container and the prefix of its volumes.
pub const CONTAINER: &str = "stator-dax";

const DATA_VOLUME: &str = "stator-dax-data";

/// The init containers that connect a pod to a service mesh.
pub(super) const MESH_CONTAINERS: [&str; 6] = [
    "istio-init",
    "istio-validation",
    "istio-proxy",
    "linkerd-init",
    "linkerd-network-validator",
    "linkerd-proxy",
];

const MEMORY_DEFAULT: &str = "64Mi";
/// The least that `--cache-size-bytes` takes.
const MEMORY_BYTES_MIN: i128 = 1024 * 1024;
/// A larger cache is a mistake.
const MEMORY_BYTES_MAX: i128 = 1 << 40;
/// Liveness and metrics of the sidecar. Not the port of a cache node, which the application may use itself.
const OPS_PORT: u16 = 19_091;

/// The answer about a pod.
#[derive(Clone, Debug, PartialEq)]
pub enum Injection {
    /// The pod requests nothing, or already has what it requests.
    Nothing,
    /// Operations of JSON Patch (RFC 6902).
    Patch(Vec<Value>),
    /// Why the pod cannot have what it requests.
    Refused(String),
}

/// The operator's own pod must start before anybody answers the webhook.
fn is_operator(pod: &Pod, namespace: &str, defaults: &Defaults) -> bool {
    let labels = pod.metadata.labels.iter().flatten();
    let found =
        labels.filter(|(name, value)| defaults.operator_pod_labels.get(*name) == Some(value));
    namespace == defaults.operator_namespace && found.count() == defaults.operator_pod_labels.len()
}

/// Decides about a pod that is about to be created in `namespace`.
pub fn inject(pod: &Pod, namespace: &str, defaults: &Defaults, lookups: &Lookups) -> Injection {
    match operations(pod, namespace, defaults, lookups) {
        Ok(operations) if operations.is_empty() => Injection::Nothing,
        Ok(operations) => Injection::Patch(operations),
        Err(reason) => Injection::Refused(reason),
    }
}

/// The DaxCluster that a pod of `namespace` names, if it may.
pub fn requested_cache(pod: &Pod, namespace: &str) -> Option<DaxNames> {
    let text = annotation(pod, SIDECAR_ANNOTATION).filter(|text| *text != "false")?;
    cache_names(text, namespace, Identity::read(pod, namespace).ok()?.as_ref()).ok()
}

/// Resolves the annotation. Only a guest's identity leads into another namespace, because the sidecar would otherwise need a key.
fn cache_names(
    text: &str,
    namespace: &str,
    identity: Option<&Identity>,
) -> Result<DaxNames, String> {
    let (namespace, cluster) = match (text.split_once('/'), identity.and_then(Identity::host)) {
        (None, None) => (namespace, text),
        (Some((named, cluster)), Some(host)) if named == host => (host, cluster),
        (_, Some(host)) => {
            return Err(format!(
                "{SIDECAR_ANNOTATION}: a guest names a cache of its host, as {host}/NAME"
            ));
        }
        (Some((named, _)), None) => {
            return Err(format!(
                "{SIDECAR_ANNOTATION}: a cache of another namespace needs {IDENTITY_ANNOTATION}: {named}/NAME"
            ));
        }
    };
    let cluster = name(SIDECAR_ANNOTATION, cluster, "a DaxCluster")?;
    Ok(DaxNames { cluster: cluster.to_owned(), namespace: namespace.to_owned() })
}

fn operations(
    pod: &Pod,
    namespace: &str,
    defaults: &Defaults,
    lookups: &Lookups,
) -> Result<Vec<Value>, String> {
    let Some(spec) = pod.spec.as_ref().filter(|_| !is_operator(pod, namespace, defaults)) else {
        return Ok(Vec::new());
    };
    let cache = annotation(pod, SIDECAR_ANNOTATION).filter(|name| *name != "false");
    let identity = Identity::read(pod, namespace)?;
    let (mut operations, mut volumes) = (Vec::new(), Vec::new());
    // First, because the sidecar shifts the indexes of init containers.
    if let Some(identity) = &identity {
        if let Some(volume) = identity.volume(spec) {
            operations = identity.patch(spec, cache.is_some(), lookups);
            operations.extend(lookups.missing_grant.as_ref().map(|_| mark_without_grant(pod)));
            volumes.push(volume);
        } else {
            operations = identity.withdraw(spec);
        }
    }
    let Some(cluster) = cache.filter(|_| !has_sidecar(spec)) else {
        if !volumes.is_empty() {
            operations.extend(additions("/spec/volumes", spec.volumes.is_some(), volumes));
        }
        return Ok(operations);
    };
    if spec.host_network == Some(true) {
        return Err(format!(
            "{SIDECAR_ANNOTATION}: a pod with hostNetwork shares its loopback interface with the whole node"
        ));
    }
    let cluster = cache_names(cluster, namespace, identity.as_ref())?;
    let is_guest = identity.as_ref().and_then(Identity::host).is_some();
    let request = Request::read(pod, cluster, is_guest, lookups)?;
    let (mut container, own_volumes) = request.container(defaults);
    if let Some(identity) = &identity {
        if annotation(pod, CREDENTIALS_ANNOTATION).is_some() {
            return Err(format!(
                "{CREDENTIALS_ANNOTATION}: a pod with {IDENTITY_ANNOTATION} uses its role, not a key"
            ));
        }
        identity.equip_sidecar(&mut container);
    }
    volumes.extend(own_volumes);
    operations.extend(patch(spec, container, volumes, defaults));
    operations.push(mark_disposable(pod));
    Ok(operations)
}

pub(super) fn annotation<'a>(pod: &'a Pod, name: &str) -> Option<&'a str> {
    let annotations = pod.metadata.annotations.as_ref()?;
    annotations.get(name).map(String::as_str)
}

fn has_sidecar(spec: &PodSpec) -> bool {
    let init = spec.init_containers.iter().flatten();
    init.chain(&spec.containers).any(|container| container.name == CONTAINER)
}

/// The annotations of a pod, checked.
struct Request {
    cluster: DaxNames,
    /// ConfigMap with the cluster's settings.
    settings: String,
    /// Secret with the application's access key.
    credentials: String,
    /// The source of the volume with the authority that the sidecar verifies the cluster against.
    authority: Option<Value>,
    memory_bytes: i128,
    /// The container's requests and limits.
    resources: Value,
}

impl Request {
    fn read(
        pod: &Pod,
        cluster: DaxNames,
        is_guest: bool,
        lookups: &Lookups,
    ) -> Result<Self, String> {
        let credentials = match annotation(pod, CREDENTIALS_ANNOTATION) {
            Some(given) => name(CREDENTIALS_ANNOTATION, given, "a Secret")?.to_owned(),
            None => format!("{}-root", cluster.cluster),
        };
        let authority = annotation(pod, CA_ANNOTATION)
            .map(|given| name(CA_ANNOTATION, given, "a Secret"))
            .transpose()?;
        // The certificate alone: a Secret may hold a private key.
        let items = json!([{"key": "ca.crt", "path": "ca.crt"}]);
        let authority = match (authority, lookups.cache_authority.as_deref()) {
            (None, Some(_)) if is_guest => {
                Some(json!({"configMap": {"name": cluster.guest_authority(), "items": items}}))
            }
            (given, found) => {
                given.or(found).map(|it| json!({"secret": {"secretName": it, "items": items}}))
            }
        };
        let memory = annotation(pod, MEMORY_ANNOTATION).unwrap_or(MEMORY_DEFAULT);
        let memory_bytes = quantity(memory)
            .map(|thousandths| thousandths / 1_000)
            .filter(|bytes| (MEMORY_BYTES_MIN..=MEMORY_BYTES_MAX).contains(bytes))
            .ok_or_else(|| {
                format!(
                    "{MEMORY_ANNOTATION}: {memory:?} is not a quantity of bytes from 1Mi to 1Ti"
                )
            })?;
        let settings = if is_guest { cluster.guest_settings() } else { cluster.sidecar_settings() };
        let resources = resources(pod, memory_bytes)?;
        Ok(Self { cluster, settings, credentials, authority, memory_bytes, resources })
    }

    /// The sidecar and its volumes.
    fn container(&self, defaults: &Defaults) -> (Value, Vec<Value>) {
        let key = |name: &str| json!({"name": name, "valueFrom": {"secretKeyRef": {"name": self.credentials, "key": name}}});
        let live = json!({"path": "/livez", "port": OPS_PORT});
        let mut mounts = vec![json!({"name": DATA_VOLUME, "mountPath": "/data"})];
        let mut volumes = vec![json!({"name": DATA_VOLUME, "emptyDir": {}})];
        let mut args = vec![
            format!("--cluster={}", self.cluster.endpoint(self.authority.is_some())),
            format!("--listen=127.0.0.1:{DAX_PORT}"),
            format!("--ops-listen={}", defaults.pods.listen(OPS_PORT)),
            "--data-dir=/data".to_owned(),
            format!("--cache-size-bytes={}", self.memory_bytes),
        ];
        if let Some(mut source) = self.authority.clone() {
            let volume = format!("{CONTAINER}-ca");
            args.push("--cluster-ca-file=/etc/stator/ca/ca.crt".to_owned());
            mounts.push(json!({"name": volume, "mountPath": "/etc/stator/ca", "readOnly": true}));
            extend(&mut source, json!({"name": volume}));
            volumes.push(source);
        }
        let least = json!({"cpu": "1", "memory": format!("{}Mi", request_mebibytes(self.memory_bytes) * 2)});
        let container = json!({
            "name": CONTAINER,
            "image": defaults.dax_proxy_image,
            "imagePullPolicy": defaults.pull_policy(&defaults.dax_proxy_image, None),
            // A native sidecar: it starts before the other containers, and a Job does not wait for its end.
            "restartPolicy": "Always",
            "command": ["/usr/local/bin/dax-proxy", "sidecar"],
            "args": args,
            "env": [key(ACCESS_KEY_ID), key(SECRET_ACCESS_KEY)],
            // Optional, so that an application never waits for the operator.
            "envFrom": [{"configMapRef": {"name": self.settings, "optional": true}}],
            "ports": [{"name": "stator-dax-ops", "containerPort": OPS_PORT, "protocol": "TCP"}],
            // The application starts when its cache listens. Later the pod is ready whether or not the cluster answers.
            "startupProbe": {"httpGet": live, "periodSeconds": 1, "failureThreshold": 90, "timeoutSeconds": 2},
            "livenessProbe": {"httpGet": live, "periodSeconds": 10, "failureThreshold": 6, "timeoutSeconds": 5},
            "securityContext": security_context(defaults),
            "resources": with_limits(self.resources.clone(), &least, &defaults.pods),
            "volumeMounts": mounts,
        });
        (container, volumes)
    }
}

/// The memory of a sidecar with a full cache of `cache_bytes`.
fn request_mebibytes(cache_bytes: i128) -> i128 {
    (cache_bytes >> 20) * 5 / 4 + 32
}

/// The requests that fit a cache of `cache_bytes`, changed by the pod's annotations.
fn resources(pod: &Pod, cache_bytes: i128) -> Result<Value, String> {
    let mebibytes = request_mebibytes(cache_bytes);
    let requests =
        BTreeMap::from([("cpu", "10m".to_owned()), ("memory", format!("{mebibytes}Mi"))]);
    let mut resources = BTreeMap::from([("requests", requests)]);
    for (name, part, resource) in RESOURCE_ANNOTATIONS {
        let Some(text) = annotation(pod, name) else { continue };
        let amount = quantity(text)
            .ok_or_else(|| format!("{name}: {text:?} is not a quantity, such as 100m or 256Mi"))?;
        let request = resources.get("requests").and_then(|requests| requests.get(resource));
        if let Some(request) = request.filter(|it| part == "limits" && quantity(it) > Some(amount))
        {
            return Err(format!("{name}: {text} is less than the sidecar's request of {request}"));
        }
        resources.entry(part).or_default().insert(resource, text.to_owned());
    }
    Ok(json!(resources))
}

/// Returns a warning for one of two mistakes: the value `true`, which other injectors take but which here names a DaxCluster,
/// or a sidecar that would get the root key.
pub fn likely_mistake(pod: &Pod) -> Option<String> {
    let cache = annotation(pod, SIDECAR_ANNOTATION).filter(|name| *name != "false")?;
    if cache == "true" {
        return Some(format!(
            "{SIDECAR_ANNOTATION}: the value is the name of a DaxCluster, such as default; this pod waits for one named true"
        ));
    }
    let has_role = annotation(pod, IDENTITY_ANNOTATION).is_some_and(|name| name != "false");
    let has_key = annotation(pod, CREDENTIALS_ANNOTATION).is_some();
    // A sidecar for the cache of another namespace gets no key at all.
    let is_guest = StorageNames::of_host(cache).is_some();
    (!has_role && !has_key && !is_guest).then(|| {
        format!("{SIDECAR_ANNOTATION}: the sidecar gets the root key; add {IDENTITY_ANNOTATION} or {CREDENTIALS_ANNOTATION}")
    })
}

/// Complete in itself: the pod's own security context is made for the application's containers.
fn security_context(defaults: &Defaults) -> Value {
    let mut context = container_security_context();
    extend(
        &mut context,
        json!({
            "runAsNonRoot": true,
            "seccompProfile": {"type": "RuntimeDefault"},
        }),
    );
    if !defaults.pods.platform_user_ids {
        extend(&mut context, json!({"runAsUser": NONROOT, "runAsGroup": NONROOT}));
    }
    context
}

/// Adds the sidecar's volume to those that the Cluster Autoscaler may discard.
fn mark_disposable(pod: &Pod) -> Value {
    let volumes = match annotation(pod, DISPOSABLE_VOLUMES_ANNOTATION) {
        Some(others) => format!("{others},{DATA_VOLUME}"),
        None => DATA_VOLUME.to_owned(),
    };
    let key = DISPOSABLE_VOLUMES_ANNOTATION.replace('/', "~1");
    json!({"op": "add", "path": format!("/metadata/annotations/{key}"), "value": volumes})
}

/// Checks the name of an object by the rules of Kubernetes, so that the refusal says which annotation is wrong.
pub(super) fn name<'a>(annotation: &str, text: &'a str, what: &str) -> Result<&'a str, String> {
    let inner = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    let ends = text.bytes().next().is_some_and(inner) && text.bytes().last().is_some_and(inner);
    let all = text.bytes().all(|byte| inner(byte) || byte == b'-' || byte == b'.');
    if ends && all && text.len() <= 253 {
        Ok(text)
    } else {
        Err(format!("{annotation}: {text:?} is not the name of {what}"))
    }
}

/// Puts the container before the application's, which may use the cache, but behind a mesh's leading ones. Appends everything else.
fn patch(spec: &PodSpec, container: Value, volumes: Vec<Value>, defaults: &Defaults) -> Vec<Value> {
    let add = |path: &str, value: Value| json!({"op": "add", "path": path, "value": value});
    let mut operations = Vec::new();
    match &spec.init_containers {
        Some(others) => {
            let mesh =
                others.iter().take_while(|other| MESH_CONTAINERS.contains(&other.name.as_str()));
            operations.push(add(&format!("/spec/initContainers/{}", mesh.count()), container));
        }
        None => operations.push(add("/spec/initContainers", json!([container]))),
    }
    operations.extend(additions("/spec/volumes", spec.volumes.is_some(), volumes));
    let there = |secret: &Value| {
        spec.image_pull_secrets
            .iter()
            .flatten()
            .any(|there| secret.get("name").and_then(Value::as_str) == Some(&there.name))
    };
    let missing: Vec<Value> = defaults
        .image_pull_secrets
        .iter()
        .map(|secret| json!(secret))
        .filter(|secret| !there(secret))
        .collect();
    if missing.is_empty() {
        return operations;
    }
    match &spec.image_pull_secrets {
        Some(_) => {
            let each = missing.into_iter();
            operations.extend(each.map(|secret| add("/spec/imagePullSecrets/-", secret)));
        }
        None => operations.push(add("/spec/imagePullSecrets", json!(missing))),
    }
    operations
}

#[cfg(test)]
pub(super) mod tests;
