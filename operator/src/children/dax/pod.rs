//! The pods of cache nodes.

use serde_json::{Map, Value, json};

use super::{
    DaxError, ListStore, ResolvedUpstream, image, service_account,
    settings::{DEFAULT_TTL, bytes, millis},
    tls_secret,
};
use crate::{
    children::{
        TERMINATION_MESSAGES, container_security_context, limits::with_limits,
        pod_security_context, probes, security, with_requests,
    },
    crd::DaxCluster,
    defaults::Defaults,
    json::extend,
    names::{
        CACHE_CONTAINER, DAX_CLUSTER_LABEL, DAX_OPS_PORT, DAX_PEER_PORT, DAX_PORT, DAX_TLS_PORT,
        DaxNames, LIST_TABLE,
    },
};

pub(super) fn pod(
    cluster: &DaxCluster,
    upstream: &ResolvedUpstream,
    lists: &ListStore,
    defaults: &Defaults,
) -> Result<Value, DaxError> {
    let spec = &cluster.spec;
    let names = DaxNames::of(cluster);
    let mut pod = json!({
        // The service account may hold the Lease.
        "serviceAccountName": service_account(cluster),
        "automountServiceAccountToken": true,
        "topologySpreadConstraints": spread(&names),
        "enableServiceLinks": false,
        "securityContext": pod_security_context(defaults, spec.pod_security_context.as_ref()),
        // 10 s until clients no longer use the pod, 20 s for their last requests, and some to spare.
        "terminationGracePeriodSeconds": 45,
        "containers": [container(cluster, upstream, lists, defaults)?],
        "volumes": [
            {"name": "callers", "secret": {"secretName": upstream.callers_secret, "defaultMode": 0o440}},
            {"name": "tls", "secret": {"secretName": tls_secret(cluster), "defaultMode": 0o440}},
            {"name": "peer-tls", "secret": {"secretName": names.peer_tls_secret(), "defaultMode": 0o440}},
            {"name": "tmp", "emptyDir": {}},
        ],
    });
    if let (ListStore::Table, Some(Value::Array(volumes))) = (lists, pod.get_mut("volumes")) {
        volumes.push(json!({"name": "data", "emptyDir": {}}));
    }
    if !defaults.image_pull_secrets.is_empty() {
        extend(&mut pod, json!({"imagePullSecrets": defaults.image_pull_secrets}));
    }
    if !spec.node_selector.is_empty() {
        extend(&mut pod, json!({"nodeSelector": spec.node_selector}));
    }
    if !spec.tolerations.is_empty() {
        extend(&mut pod, json!({"tolerations": spec.tolerations}));
    }
    if let Some(affinity) = &spec.affinity {
        extend(&mut pod, json!({"affinity": affinity}));
    }
    security::require_tls(&mut pod, spec.tls.is_required());
    if let Some(secret) = &upstream.authority_secret {
        security::trust_upstream(&mut pod, secret);
    }
    if let Some(audit) = &spec.audit {
        security::add_audit(&mut pod, audit, false);
    }
    Ok(pod)
}

fn container(
    cluster: &DaxCluster,
    upstream: &ResolvedUpstream,
    lists: &ListStore,
    defaults: &Defaults,
) -> Result<Value, DaxError> {
    let spec = &cluster.spec;
    let memory_bytes = bytes("memory", &spec.memory)?;
    let image = image(cluster, defaults);
    let port =
        |name: &str, port: u16| json!({"name": name, "containerPort": port, "protocol": "TCP"});
    let mut container = json!({
        "name": CACHE_CONTAINER,
        "image": image,
        "imagePullPolicy": defaults.pull_policy(image, spec.image_pull_policy.as_deref()),
        "command": ["/usr/local/bin/dax-proxy", "serve"],
        "args": arguments(cluster, upstream, defaults, memory_bytes)?,
        "env": environment(cluster, upstream, lists),
        "ports": [
            port("dax", DAX_PORT),
            port("dax-tls", DAX_TLS_PORT),
            port("peers", DAX_PEER_PORT),
            port("ops", DAX_OPS_PORT),
        ],
        "securityContext": container_security_context(),
        "terminationMessagePolicy": TERMINATION_MESSAGES,
        "volumeMounts": [
            {"name": "data", "mountPath": "/data"},
            {"name": "callers", "mountPath": "/etc/stator/callers", "readOnly": true},
            {"name": "tls", "mountPath": "/etc/stator/tls", "readOnly": true},
            {"name": "peer-tls", "mountPath": "/etc/stator/peer-tls", "readOnly": true},
            {"name": "tmp", "mountPath": "/tmp"},
        ],
        "resources": resources(&spec.resources, memory_bytes, defaults),
    });
    extend(&mut container, probes());
    Ok(container)
}

fn arguments(
    cluster: &DaxCluster,
    upstream: &ResolvedUpstream,
    defaults: &Defaults,
    memory_bytes: i128,
) -> Result<Vec<String>, DaxError> {
    let spec = &cluster.spec;
    let names = DaxNames::of(cluster);
    let mut arguments = vec![
        format!("--upstream={}", upstream.endpoint),
        format!("--region={}", upstream.region),
        "--credentials-file=/etc/stator/callers/credentials.json".to_owned(),
        "--data-dir=/data".to_owned(),
        format!("--cache-size-bytes={memory_bytes}"),
    ];
    for (flag, field, text) in [
        ("--item-ttl-millis", "itemTTL", &spec.item_ttl),
        ("--query-ttl-millis", "queryTTL", &spec.query_ttl),
    ] {
        // Without the flag, a coherent cache chooses the TTL by what its upstream offers.
        let default = (!spec.coherent).then_some(DEFAULT_TTL);
        if let Some(text) = text.as_deref().or(default) {
            arguments.push(format!("{flag}={}", millis(field, text)?));
        }
    }
    arguments.extend([
        format!("--fill-consistency={}", spec.fill_consistency),
        format!("--listen={}", defaults.pods.listen(DAX_PORT)),
        format!("--tls-listen={}", defaults.pods.listen(DAX_TLS_PORT)),
        "--tls-dir=/etc/stator/tls".to_owned(),
        format!("--peer-listen={}", defaults.pods.listen(DAX_PEER_PORT)),
        format!("--peers={}", names.peers()),
        format!("--lease={}", names.lease()),
        "--peer-tls-dir=/etc/stator/peer-tls".to_owned(),
        format!("--ops-listen={}", defaults.pods.listen(DAX_OPS_PORT)),
        // By then every kube node has taken the pod out of its Services, and every native client has asked for the nodes of
        // the cluster, which it does every four seconds.
        "--lame-duck-millis=10000".to_owned(),
    ]);
    if spec.coherent {
        arguments.push("--coherent".to_owned());
    }
    if let Some(account) = &upstream.account_id {
        arguments.push(format!("--account-id={account}"));
    }
    Ok(arguments)
}

fn environment(cluster: &DaxCluster, upstream: &ResolvedUpstream, lists: &ListStore) -> Vec<Value> {
    let field = |name: &str, path: &str| json!({"name": name, "valueFrom": {"fieldRef": {"apiVersion": "v1", "fieldPath": path}}});
    let mut environment = Vec::new();
    if let Some(secret) = &upstream.key_secret {
        let key = |name: &str| json!({"name": name, "valueFrom": {"secretKeyRef": {"name": secret, "key": name}}});
        environment.extend([key("AWS_ACCESS_KEY_ID"), key("AWS_SECRET_ACCESS_KEY")]);
    }
    environment.push(field("STATOR_NODE_NAME", "metadata.name"));
    environment.push(field("STATOR_ADVERTISE", "status.podIP"));
    if let Some(filter) = &cluster.spec.log_filter {
        environment.push(json!({"name": "STATOR_LOG_FILTER", "value": filter}));
    }
    // Not a flag, because an image of release 0.4 would not start with it.
    if cluster.spec.fresh_queries == Some(true) {
        environment.push(json!({"name": "STATOR_FRESH_QUERIES", "value": "true"}));
    }
    // Not a flag, because an image of release 0.5 would not start with it.
    if *lists == ListStore::Table {
        environment.push(json!({"name": "STATOR_LIST_TABLE", "value": LIST_TABLE}));
    }
    if let Some(wording) = &upstream.wording {
        environment.push(json!({"name": "STATOR_WORDING", "value": wording}));
    }
    environment
}

/// Spreads the nodes over zones and kube nodes where that is possible.
fn spread(names: &DaxNames) -> Value {
    let over = |key: &str| {
        json!({
            "maxSkew": 1,
            "topologyKey": key,
            "whenUnsatisfiable": "ScheduleAnyway",
            "labelSelector": {"matchLabels": {DAX_CLUSTER_LABEL: names.cluster}},
        })
    };
    json!([over("topology.kubernetes.io/zone"), over("kubernetes.io/hostname")])
}

/// Requests memory where the user has not: the cache, a quarter more for fragmentation, and 64 MiB for the program and its
/// connections. There is no limit by default: a cache that is killed for its memory is worse than one that takes a little too much.
fn resources(given: &Map<String, Value>, memory_bytes: i128, defaults: &Defaults) -> Value {
    let mebibytes = (memory_bytes / (1 << 20)) * 5 / 4 + 64;
    let resources =
        with_requests(given, &json!({"cpu": "50m", "memory": format!("{mebibytes}Mi")}));
    let least = json!({"cpu": "2", "memory": format!("{}Mi", mebibytes * 2)});
    with_limits(resources, &least, &defaults.pods)
}
