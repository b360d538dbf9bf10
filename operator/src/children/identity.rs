//! The role that a pod requests by an annotation: a projected token, and the variables with which an AWS SDK uses it (ADR 0043).
//!
//! The cluster's values reach the pod through a ConfigMap, so a pod may be created before its cluster.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::{Container, EnvVar, Pod, PodSpec};
use serde_json::{Value, json};

use super::{
    CONFIG_MAP, Child, append, extend, labels,
    sidecar::{CONTAINER as SIDECAR, MESH_CONTAINERS, annotation, name},
};
use crate::{
    crd::StorageCluster,
    names::{DAX_PORT, ROLE_ANNOTATION, STORAGE_CLUSTER_LABEL, StorageNames},
    plan::{
        access::{Entity, Kind, pods::Request},
        tls,
    },
};

/// Names the StorageCluster: `NAME` in the same namespace, or `NAMESPACE/NAME` as its guest; `false` requests nothing.
pub const IDENTITY_ANNOTATION: &str = "stator.dev/identity";
/// With `false`, containers get only the `STATOR_AWS_*` variables.
pub const VARIABLES_ANNOTATION: &str = "stator.dev/aws-variables";

/// Marks a pod that was created without a grant, so that the operator finds it and tells it by an Event. Annotations cannot be searched.
pub const LACKS_GRANT_LABEL: &str = "stator.dev/lacks-grant";

/// The first of the variables that a container gets.
const ACCOUNT_VARIABLE: &str = "STATOR_AWS_ACCOUNT_ID";
const VOLUME: &str = "stator-identity";
pub(super) const FOLDER: &str = "/var/run/secrets/stator.dev";
/// A container with one of these has credentials of its own, which our STS endpoint and CA would break.
const CREDENTIALS: [&str; 8] = [
    "AWS_ACCESS_KEY_ID",
    "AWS_ROLE_ARN",
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
    "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
    "AWS_PROFILE",
    "AWS_SHARED_CREDENTIALS_FILE",
    "AWS_CONFIG_FILE",
];

/// What the webhook has looked up for a pod.
#[derive(Debug, Default)]
pub struct Lookups {
    /// The names of the variables from `envFrom`, by container.
    pub inherited: BTreeMap<String, BTreeSet<String>>,
    /// Whether the service account has a role at AWS. Amazon's webhook may run after ours.
    pub has_aws_role: bool,
    /// The Secret with the CA of a DaxCluster that requires TLS.
    pub cache_authority: Option<String>,
    /// Which grant the pod lacks, and where to write it.
    pub missing_grant: Option<String>,
}

/// The ConfigMap outlives its cluster, because it also records that the volumes may hold the operator's IAM entities.
pub fn client_settings(cluster: &StorageCluster) -> Child {
    let names = StorageNames::of(cluster);
    let labels = labels("client", &[(STORAGE_CLUSTER_LABEL, &names.cluster)]);
    let content = json!({"data": settings(cluster)});
    Child::new(CONFIG_MAP, &names.namespace, names.client_settings(), None, &labels, content)
}

/// The same for the guest `namespace`. Its pods cannot mount the host's Secret, so it also has the CA's certificate.
pub fn guest_settings(cluster: &StorageCluster, namespace: &str, authority: Option<&str>) -> Child {
    let mut data = settings(cluster);
    if let Some(authority) = authority {
        extend(&mut data, json!({"ca.crt": authority}));
    }
    let name = StorageNames::of(cluster).guest_settings();
    Child::new(CONFIG_MAP, namespace, name, None, &labels("client", &[]), json!({"data": data}))
}

fn settings(cluster: &StorageCluster) -> Value {
    let spec = &cluster.spec;
    let mut data = json!({"endpoint": tls::endpoint(cluster), "region": spec.region, "accountId": spec.account_id});
    if tls::is_preferred(cluster) {
        extend(&mut data, json!({"caFile": format!("{FOLDER}/ca.crt")}));
    }
    data
}

pub(crate) struct Identity {
    names: StorageNames,
    /// Whether the pod names the cluster with its namespace.
    is_guest: bool,
    role: Entity,
    sets_aws_variables: bool,
}

impl Identity {
    /// `None` if the pod requests none.
    pub(crate) fn read(pod: &Pod, namespace: &str) -> Result<Option<Self>, String> {
        let Some(cluster) = annotation(pod, IDENTITY_ANNOTATION).filter(|name| *name != "false")
        else {
            return Ok(None);
        };
        let is_valid = |role: &str| {
            (1..=64).contains(&role.len())
                && role.chars().all(|c| c.is_ascii_alphanumeric() || "_+=,.@-".contains(c))
        };
        let names = StorageNames::referenced(cluster, namespace);
        let is_guest = StorageNames::of_host(cluster).is_some();
        name(IDENTITY_ANNOTATION, &names.cluster, "a StorageCluster")?;
        if is_guest {
            name(IDENTITY_ANNOTATION, &names.namespace, "a namespace")?;
        }
        let role = match annotation(pod, ROLE_ANNOTATION) {
            None if is_guest => Entity::of_guest(namespace, service_account(pod)),
            Some(role) if is_guest && is_valid(role) => Entity::of_guest_role(namespace, role),
            Some(role) if is_valid(role) => Entity::new(Kind::Role, role),
            Some(role) => {
                return Err(format!("{ROLE_ANNOTATION}: {role:?} is not the name of a Role"));
            }
            None => Entity::of_service_account(service_account(pod)),
        };
        let sets_aws_variables = annotation(pod, VARIABLES_ANNOTATION).map_or(Ok(true), str::parse);
        Ok(Some(Self {
            names,
            is_guest,
            role,
            sets_aws_variables: sets_aws_variables
                .map_err(|_| format!("{VARIABLES_ANNOTATION}: must be true or false"))?,
        }))
    }

    /// What `pod`, from which this was read, needs a grant for.
    #[cfg_attr(not(feature = "kubernetes"), expect(dead_code, reason = "only controllers ask"))]
    pub(crate) fn request(&self, pod: &Pod) -> Request {
        let cluster =
            if self.is_guest { self.names.reference() } else { self.names.cluster.clone() };
        Request { cluster, account: service_account(pod).to_owned(), role: self.role.clone() }
    }

    /// The namespace of the cluster, if the pod is its guest.
    pub(super) fn host(&self) -> Option<&str> {
        self.is_guest.then_some(self.names.namespace.as_str())
    }

    /// The name of the ConfigMap with the cluster's settings.
    fn settings(&self) -> String {
        if self.is_guest { self.names.guest_settings() } else { self.names.client_settings() }
    }

    /// `None` if the pod has it already.
    pub(super) fn volume(&self, spec: &PodSpec) -> Option<Value> {
        let volume = token_volume(&self.names, self.is_guest);
        spec.volumes.iter().flatten().all(|volume| volume.name != VOLUME).then_some(volume)
    }

    /// Replaces the sidecar's static key.
    pub(super) fn equip_sidecar(&self, container: &mut Value) {
        let [role, token] = self.credentials("");
        extend(container, json!({"env": [self.account(), role, token]}));
        append(container, "/volumeMounts", vec![mount()]);
    }

    /// The operations of JSON Patch for the application's containers.
    pub(super) fn patch(&self, spec: &PodSpec, has_sidecar: bool, lookups: &Lookups) -> Vec<Value> {
        let mut operations = Vec::new();
        let init = spec.init_containers.as_deref().unwrap_or_default();
        for (list, containers) in [("initContainers", init), ("containers", &spec.containers)] {
            for (index, container) in containers.iter().enumerate() {
                if !MESH_CONTAINERS.contains(&container.name.as_str()) {
                    let path = format!("/spec/{list}/{index}");
                    let variables = self.variables(container, has_sidecar, lookups);
                    operations.extend(additions(
                        &format!("{path}/env"),
                        container.env.is_some(),
                        variables,
                    ));
                    operations.extend(additions(
                        &format!("{path}/volumeMounts"),
                        container.volume_mounts.is_some(),
                        vec![mount()],
                    ));
                }
            }
        }
        operations
    }

    /// The operations that take our `AWS_*` variables back from containers to which a later webhook has given credentials.
    ///
    /// EKS Pod Identity leaves no mark on the service account, and SDKs would prefer our role to it. The API server calls us again
    /// when another webhook has changed the pod.
    pub(super) fn withdraw(&self, spec: &PodSpec) -> Vec<Value> {
        let mut operations = Vec::new();
        let init = spec.init_containers.as_deref().unwrap_or_default();
        for (list, containers) in [("initContainers", init), ("containers", &spec.containers)] {
            for (index, container) in containers.iter().enumerate() {
                let env = container.env.iter().flatten().enumerate();
                let added = env.skip_while(|(_, variable)| variable.name != ACCOUNT_VARIABLE);
                let (ours, others): (Vec<_>, Vec<_>) =
                    added.partition(|(_, variable)| self.is_ours(variable));
                let has_credentials = others
                    .iter()
                    .any(|(_, variable)| CREDENTIALS.contains(&variable.name.as_str()));
                if has_credentials && container.name != SIDECAR {
                    // The last first, because a removal shifts those behind it.
                    let plain = ours.iter().rev().filter(|(_, it)| !it.name.starts_with("STATOR_"));
                    operations.extend(plain.map(|(position, _)| {
                        json!({"op": "remove", "path": format!("/spec/{list}/{index}/env/{position}")})
                    }));
                }
            }
        }
        operations
    }

    /// Whether the variable leads to the storage cluster or to the sidecar.
    fn is_ours(&self, variable: &EnvVar) -> bool {
        let source = variable.value_from.as_ref().and_then(|from| from.config_map_key_ref.as_ref());
        let value = variable.value.as_deref().unwrap_or_default();
        source.is_some_and(|source| source.name == self.settings())
            || value.contains("$(STATOR_AWS_")
            || value.starts_with(FOLDER)
            || value == sidecar_endpoint()
    }

    fn variables(&self, container: &Container, has_sidecar: bool, lookups: &Lookups) -> Vec<Value> {
        let listed = container.env.iter().flatten().map(|variable| &variable.name);
        let inherited = lookups.inherited.get(&container.name).into_iter().flatten();
        let own: BTreeSet<&str> = listed.chain(inherited).map(String::as_str).collect();
        let endpoint = |name: &str| match has_sidecar {
            true => json!({"name": name, "value": sidecar_endpoint()}),
            false => self.setting(name, "endpoint"),
        };
        let mut all = vec![
            self.account(),
            endpoint("STATOR_AWS_ENDPOINT_URL"),
            self.setting("STATOR_AWS_REGION", "region"),
            self.setting("STATOR_AWS_CA_BUNDLE", "caFile"),
        ];
        all.extend(self.credentials("STATOR_"));
        if self.sets_aws_variables
            && !lookups.has_aws_role
            && !CREDENTIALS.iter().any(|name| own.contains(name))
        {
            all.extend(self.credentials(""));
            // Older SDKs would send the token to the global endpoint.
            all.push(json!({"name": "AWS_STS_REGIONAL_ENDPOINTS", "value": "regional"}));
            // Each of the following would take precedence over a related variable of the container.
            let regions = ["AWS_REGION", "AWS_DEFAULT_REGION"];
            let region =
                regions.into_iter().find(|name| own.contains(name)).unwrap_or("STATOR_AWS_REGION");
            all.extend(regions.map(|name| json!({"name": name, "value": format!("$({region})")})));
            if !own.contains("AWS_ENDPOINT_URL") {
                all.extend(
                    ["DYNAMODB", "DYNAMODB_STREAMS", "STS"]
                        .map(|service| endpoint(&format!("AWS_ENDPOINT_URL_{service}"))),
                );
            }
            if !has_sidecar {
                all.extend(
                    ["AWS_CA_BUNDLE", "NODE_EXTRA_CA_CERTS"]
                        .map(|name| self.setting(name, "caFile")),
                );
            }
        }
        all.retain(|variable| {
            !variable.get("name").and_then(Value::as_str).is_some_and(|name| own.contains(name))
        });
        all
    }

    fn account(&self) -> Value {
        self.setting(ACCOUNT_VARIABLE, "accountId")
    }

    /// Kubernetes expands variables in order, so these must follow the variable from [`Self::account`].
    fn credentials(&self, prefix: &str) -> [Value; 2] {
        [
            json!({"name": format!("{prefix}AWS_ROLE_ARN"), "value": self.role.arn("$(STATOR_AWS_ACCOUNT_ID)")}),
            json!({"name": format!("{prefix}AWS_WEB_IDENTITY_TOKEN_FILE"), "value": format!("{FOLDER}/token")}),
        ]
    }

    fn setting(&self, name: &str, key: &str) -> Value {
        let source = json!({"name": self.settings(), "key": key, "optional": key == "caFile"});
        json!({"name": name, "valueFrom": {"configMapKeyRef": source}})
    }
}

/// The operation of JSON Patch that sets [`LACKS_GRANT_LABEL`].
pub(super) fn mark_without_grant(pod: &Pod) -> Value {
    if pod.metadata.labels.as_ref().is_none_or(BTreeMap::is_empty) {
        return json!({"op": "add", "path": "/metadata/labels", "value": {LACKS_GRANT_LABEL: "true"}});
    }
    let key = LACKS_GRANT_LABEL.replace('/', "~1");
    json!({"op": "add", "path": format!("/metadata/labels/{key}"), "value": "true"})
}

fn sidecar_endpoint() -> String {
    format!("http://127.0.0.1:{DAX_PORT}")
}

pub(crate) fn service_account(pod: &Pod) -> &str {
    pod.spec.as_ref().and_then(|spec| spec.service_account_name.as_deref()).unwrap_or("default")
}

/// The token for a storage cluster, and its CA.
pub(super) fn token_volume(names: &StorageNames, is_guest: bool) -> Value {
    let authority = authority(names, is_guest);
    let token = json!({"audience": names.audience(), "expirationSeconds": 3600, "path": "token"});
    json!({"name": VOLUME, "projected": {"sources": [{"serviceAccountToken": token}, authority]}})
}

/// As [`token_volume`], for a pod that has no identity.
pub(super) fn authority_volume(names: &StorageNames, is_guest: bool) -> Value {
    json!({"name": VOLUME, "projected": {"sources": [authority(names, is_guest)]}})
}

fn authority(names: &StorageNames, is_guest: bool) -> Value {
    // The CA alone: the Secret also holds a private key.
    let items = json!([{"key": "ca.crt", "path": "ca.crt"}]);
    match is_guest {
        true => {
            json!({"configMap": {"name": names.guest_settings(), "optional": true, "items": items}})
        }
        false => {
            json!({"secret": {"name": names.api_tls_secret(), "optional": true, "items": items}})
        }
    }
}

pub(super) fn mount() -> Value {
    json!({"name": VOLUME, "mountPath": FOLDER, "readOnly": true})
}

/// The operations of JSON Patch that append to a list.
pub(super) fn additions(path: &str, exists: bool, items: Vec<Value>) -> Vec<Value> {
    if !exists {
        return vec![json!({"op": "add", "path": path, "value": items})];
    }
    items
        .into_iter()
        .map(|item| json!({"op": "add", "path": format!("{path}/-"), "value": item}))
        .collect()
}

#[cfg(test)]
mod tests;
