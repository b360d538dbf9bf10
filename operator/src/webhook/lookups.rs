//! Reads the objects on which the answer about a pod depends.

use std::time::Duration;

use k8s_openapi::api::core::v1::{ConfigMap, EnvFromSource, Pod, Secret, ServiceAccount};
use kube::ResourceExt as _;
use tokio::time::timeout;

use crate::{
    apply::Kubernetes,
    children::{
        dax::tls_secret,
        identity::{Identity, Lookups, service_account},
        sidecar::requested_cache,
    },
    crd::{DaxCluster, table::DEFAULT_STORAGE_CLUSTER},
    defaults::Defaults,
    observe,
};

/// For each of the two parts. The API server waits five seconds for the answer.
const DEADLINE: Duration = Duration::from_secs(2);

/// # Errors
///
/// Why the pod is refused: its own variables are unknown, so ours might override them.
pub async fn look_up(
    pod: &Pod,
    namespace: &str,
    kubernetes: &Kubernetes,
    defaults: &Defaults,
) -> Result<Lookups, String> {
    let mut lookups = Lookups::default();
    if let Some(identity) = Identity::read(pod, namespace)? {
        let (found, grantors) = tokio::join!(
            timeout(DEADLINE, Box::pin(own_identity(pod, namespace, kubernetes))),
            timeout(DEADLINE, Box::pin(observe::grantors(kubernetes, namespace))),
        );
        lookups = found
            .map_err(|_| "the API server did not answer the operator in time".to_owned())??;
        // It is only advice, so the pod does not depend on it.
        if let Ok(Ok(grantors)) = grantors {
            lookups.missing_grant = grantors.missing_grant(&identity.request(pod));
        }
    }
    if let Some(names) = requested_cache(pod, namespace) {
        let (namespace, name) = (names.namespace.as_str(), names.cluster.as_str());
        let caches = kubernetes.namespaced::<DaxCluster>(namespace);
        let cache = match timeout(DEADLINE, caches.get_opt(name)).await {
            Ok(Ok(None)) if name == DEFAULT_STORAGE_CLUSTER => {
                Some(DaxCluster::new(name, defaults.dax_cluster.spec.clone()))
            }
            Ok(Ok(cache)) => cache,
            _ => {
                tracing::warn!(namespace, name, "cannot read whether the DaxCluster requires TLS");
                None
            }
        };
        lookups.cache_authority =
            cache.filter(|cache| cache.spec.tls.is_required()).as_ref().map(tls_secret);
    }
    Ok(lookups)
}

async fn own_identity(
    pod: &Pod,
    namespace: &str,
    kubernetes: &Kubernetes,
) -> Result<Lookups, String> {
    let accounts = kubernetes.namespaced::<ServiceAccount>(namespace);
    let account =
        accounts.get_opt(service_account(pod)).await.map_err(|error| error.to_string())?;
    let has_aws_role = account
        .is_some_and(|account| account.annotations().contains_key("eks.amazonaws.com/role-arn"));
    let mut lookups = Lookups { has_aws_role, ..Lookups::default() };
    let Some(spec) = &pod.spec else { return Ok(lookups) };
    for container in
        spec.init_containers.as_deref().unwrap_or_default().iter().chain(&spec.containers)
    {
        for source in container.env_from.as_deref().unwrap_or_default() {
            let (prefix, keys) = (
                source.prefix.as_deref().unwrap_or_default(),
                keys(source, namespace, kubernetes).await?,
            );
            lookups
                .inherited
                .entry(container.name.clone())
                .or_default()
                .extend(keys.iter().map(|key| format!("{prefix}{key}")));
        }
    }
    Ok(lookups)
}

async fn keys(
    source: &EnvFromSource,
    namespace: &str,
    kubernetes: &Kubernetes,
) -> Result<Vec<String>, String> {
    let (name, optional, keys) = if let Some(from) = &source.secret_ref {
        let found = kubernetes.namespaced::<Secret>(namespace).get_opt(&from.name).await;
        (
            &from.name,
            from.optional,
            found.map(|found| Some(found?.data.unwrap_or_default().into_keys().collect())),
        )
    } else if let Some(from) = &source.config_map_ref {
        let found = kubernetes.namespaced::<ConfigMap>(namespace).get_opt(&from.name).await;
        (
            &from.name,
            from.optional,
            found.map(|found| Some(found?.data.unwrap_or_default().into_keys().collect())),
        )
    } else {
        return Ok(Vec::new());
    };
    match keys {
        Ok(Some(keys)) => Ok(keys),
        Ok(None) if optional == Some(true) => Ok(Vec::new()),
        Ok(None) => Err(format!(
            "envFrom: create {name} before the pod, so that the operator can keep its AWS variables"
        )),
        Err(error) => Err(format!("envFrom: cannot read {name}: {error}")),
    }
}
