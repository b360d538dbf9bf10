//! The Kubernetes objects of a `Trigger`, `Migration` or `RestGateway`: a Deployment, its service account and its network policy.

pub mod gateway;
pub mod migration;
pub mod trigger;

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use super::{
    Child, NETWORK_POLICY, POD_DISRUPTION_BUDGET, SERVICE, SERVICE_ACCOUNT, TERMINATION_MESSAGES,
    container_security_context, extend, identity, labels, limits::with_limits, pause_before_stop,
    pod_security_context, pod_template::PodTemplate, probes, with_requests,
};
use crate::{
    crd::{StorageCluster, scheduling::Scheduling},
    defaults::Defaults,
    names::{
        STATE_TABLE, StorageNames, WORKER_CLUSTER_LABEL, WORKER_CONTAINER, WORKER_OPS_PORT,
        WorkerNames,
    },
    plan::{
        access::Entity,
        tls,
        worker::{Delivery, SecretUse},
    },
};

const KEY_VOLUME: &str = "remote-key";
/// The `app.kubernetes.io/component` of workers.
const COMPONENT: &str = "worker";

const DEPLOYMENT: (&str, &str, &str) = ("apps/v1", "Deployment", "deployments");

/// What distinguishes the workers of one object.
#[derive(Debug, Default)]
pub struct Workload {
    /// What the pods do.
    pub duty: Duty,
    /// The number of worker pods.
    pub replicas: i32,
    /// The arguments of the program `stator`.
    pub args: Vec<String>,
    /// Environment variables, as names and values.
    pub variables: Vec<(&'static str, String)>,
    /// The Secrets that the pods get as volumes or variables.
    pub secrets: Vec<SecretUse>,
    /// The container's `resources`: its requests and limits.
    pub resources: Map<String, Value>,
    /// Where the pods run.
    pub scheduling: Option<Scheduling>,
}

/// The two kinds of workers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Duty {
    /// Reads a stream, with a role and checkpoints.
    #[default]
    Consumer,
    /// Answers requests behind a Service, without an identity of its own.
    Gateway,
}

/// All objects, in the order in which they are written. The Deployment is the last.
pub fn children(
    names: &WorkerNames,
    owner: Option<&Value>,
    workload: &Workload,
    cluster: &StorageCluster,
    defaults: &Defaults,
) -> Vec<Child> {
    let storage = StorageNames::of(cluster);
    let labels = labels(
        COMPONENT,
        &[(&names.label(), &names.name), (WORKER_CLUSTER_LABEL, &storage.cluster)],
    );
    let child = |kind, content| {
        Child::new(kind, &names.namespace, names.deployment(), owner, &labels, content)
    };
    let selector = json!({"matchLabels": {names.label(): names.name}});
    let (is_gateway, port) =
        (workload.duty == Duty::Gateway, |port: u16| json!({"port": port, "protocol": "TCP"}));
    let ports = Vec::from_iter(
        [WORKER_OPS_PORT].into_iter().chain(is_gateway.then_some(gateway::PORT)).map(port),
    );
    let policy = json!({"spec": {
        "podSelector": selector,
        "policyTypes": ["Ingress"],
        "ingress": [{"ports": ports}],
    }});
    let mut pod_defaults = defaults.pods.clone();
    // A key that is meant for the storage nodes would take precedence over the workers' role.
    pod_defaults.env.retain(|variable| {
        !variable.get("name").and_then(Value::as_str).is_some_and(|name| name.starts_with("AWS_"))
    });
    let template = PodTemplate {
        defaults: &pod_defaults,
        labels: &BTreeMap::new(),
        annotations: &BTreeMap::new(),
        priority_class_name: None,
        env: &[],
        disposable_volumes: None,
    };
    let deployment = json!({"spec": {
        "replicas": workload.replicas,
        // A consumer sets the shared state by its flags when it starts, so old and new ones must not overlap.
        "strategy": {"type": if is_gateway { "RollingUpdate" } else { "Recreate" }},
        "revisionHistoryLimit": 1,
        "selector": selector,
        "template": template.build(labels.clone(), pod(names, workload, cluster, defaults)),
    }});
    let service = json!({"spec": {
        "selector": {names.label(): names.name},
        "ports": [{"name": "http", "port": gateway::PORT, "protocol": "TCP"}],
    }});
    let mut all = vec![
        child(SERVICE_ACCOUNT, json!({"automountServiceAccountToken": false})),
        child(NETWORK_POLICY, policy).wanted_if(defaults.network_policies),
    ];
    all.extend(is_gateway.then(|| child(SERVICE, service)));
    // A broken pod must not block the drain of its kube node.
    let budget = json!({"spec": {"maxUnavailable": 1, "unhealthyPodEvictionPolicy": "AlwaysAllow", "selector": selector}});
    all.extend(is_gateway.then(|| child(POD_DISRUPTION_BUDGET, budget)));
    all.push(child(DEPLOYMENT, deployment));
    all
}

/// The Deployment of workers that must not run.
pub fn stopped(names: &WorkerNames) -> Child {
    Child::new(DEPLOYMENT, &names.namespace, names.deployment(), None, &Map::new(), json!({}))
        .wanted_if(false)
}

fn pod(
    names: &WorkerNames,
    workload: &Workload,
    cluster: &StorageCluster,
    defaults: &Defaults,
) -> Value {
    let mut args: Vec<String> = workload.args.iter().map(|text| literal(text)).collect();
    let storage = StorageNames::of(cluster);
    let is_guest = names.namespace != storage.namespace;
    let (flag, volume) = match workload.duty {
        Duty::Consumer => {
            (format!("--state-table={STATE_TABLE}"), identity::token_volume(&storage, is_guest))
        }
        Duty::Gateway => (
            format!("--listen={}", defaults.pods.listen(gateway::PORT)),
            identity::authority_volume(&storage, is_guest),
        ),
    };
    args.push(flag);
    args.push(format!("--ops-listen={}", defaults.pods.listen(WORKER_OPS_PORT)));
    let role = [
        ("AWS_ENDPOINT_URL_STS", tls::endpoint(cluster)),
        (
            "AWS_ROLE_ARN",
            Entity::of_worker(&storage.namespace, names).arn(&cluster.spec.account_id),
        ),
        ("AWS_WEB_IDENTITY_TOKEN_FILE", format!("{}/token", identity::FOLDER)),
    ];
    let variables =
        role.iter().filter(|_| workload.duty == Duty::Consumer).chain(&workload.variables);
    let mut env: Vec<Value> =
        variables.map(|(name, value)| json!({"name": name, "value": literal(value)})).collect();
    let mut volumes = vec![volume];
    let mut mounts = vec![identity::mount()];
    for secret in &workload.secrets {
        let name = match &secret.delivery {
            Delivery::Volume(name) => name.as_str(),
            Delivery::Key(prefix) => {
                // The files follow a renewal of the Secret. A worker of release 0.3 reads only the variables.
                env.extend(key_variables(prefix, &secret.name));
                let name = format!("{}CREDENTIALS_DIR", prefix.replace("AWS_", "STATOR_"));
                env.push(json!({"name": name, "value": secret_folder(KEY_VOLUME)}));
                KEY_VOLUME
            }
        };
        let source = json!({"secretName": secret.name, "defaultMode": 0o440});
        volumes.push(json!({"name": name, "secret": source}));
        mounts.push(json!({"name": name, "mountPath": secret_folder(name), "readOnly": true}));
    }
    let resources = with_requests(&workload.resources, &json!({"cpu": "50m", "memory": "64Mi"}));
    let least = json!({"cpu": "1", "memory": "1Gi"});
    let mut container = json!({
        "name": WORKER_CONTAINER,
        "image": defaults.worker_image,
        "imagePullPolicy": defaults.pull_policy(&defaults.worker_image, None),
        "command": ["/usr/local/bin/stator"],
        "args": args,
        "env": env,
        "ports": [{"name": "ops", "containerPort": WORKER_OPS_PORT, "protocol": "TCP"}],
        "securityContext": container_security_context(),
        "terminationMessagePolicy": TERMINATION_MESSAGES,
        "volumeMounts": mounts,
        "resources": with_limits(resources, &least, &defaults.pods),
    });
    extend(&mut container, probes());
    if workload.duty == Duty::Gateway {
        extend(&mut container, pause_before_stop());
    }
    let mut pod = json!({
        "serviceAccountName": names.deployment(),
        "automountServiceAccountToken": false,
        "enableServiceLinks": false,
        "securityContext": pod_security_context(defaults, None),
        "containers": [container],
        "volumes": volumes,
    });
    extend(&mut pod, json!(workload.scheduling));
    if !defaults.image_pull_secrets.is_empty() {
        extend(&mut pod, json!({"imagePullSecrets": defaults.image_pull_secrets}));
    }
    pod
}

fn key_variables(prefix: &str, secret: &str) -> [Value; 3] {
    ["ACCESS_KEY_ID", "SECRET_ACCESS_KEY", "SESSION_TOKEN"].map(|part| {
        let source =
            json!({"name": secret, "key": format!("AWS_{part}"), "optional": part == "SESSION_TOKEN"});
        json!({"name": format!("{prefix}{part}"), "valueFrom": {"secretKeyRef": source}})
    })
}

/// Makes the storage cluster the endpoint of `stator`.
fn cluster_variables(cluster: &StorageCluster) -> Vec<(&'static str, String)> {
    let mut all = vec![
        ("AWS_ENDPOINT_URL_DYNAMODB", tls::endpoint(cluster)),
        ("AWS_ENDPOINT_URL_DYNAMODB_STREAMS", tls::endpoint(cluster)),
        ("AWS_REGION", cluster.spec.region.clone()),
    ];
    all.extend(cluster_authority(cluster).map(|file| ("AWS_CA_BUNDLE", file)));
    all
}

fn cluster_authority(cluster: &StorageCluster) -> Option<String> {
    tls::is_preferred(cluster).then(|| format!("{}/ca.crt", identity::FOLDER))
}

fn secret_folder(volume: &str) -> String {
    format!("/etc/stator/{volume}")
}

/// The kubelet would expand `$(NAME)` in a user's text.
fn literal(text: &str) -> String {
    text.replace('$', "$$")
}

#[cfg(test)]
mod tests;
