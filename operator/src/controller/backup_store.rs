//! Checks `spec.backup` of a `StorageCluster`, and looks for the objects that it names. A pod does not start while one of them is missing,
//! and only the pod's own status would say so.

use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim, Secret, ServiceAccount};
use kube::Api;

use super::{Context, ReconcileError, placement};
use crate::{
    crd::{
        StorageCluster,
        backup_store::{BackupStore, CertificateAuthority},
    },
    names::StorageNames,
    observe::GetNamed as _,
    plan::volumes::{Writers, shared_claim_trouble},
    size::Size,
};

/// What is missing; nothing if the storage nodes can start with these settings.
pub(super) async fn trouble(
    cluster: &StorageCluster,
    names: &StorageNames,
    context: &Context,
) -> Result<Option<String>, ReconcileError> {
    let Some(store) = &cluster.spec.backup else {
        return Ok(None);
    };
    let writers = Writers {
        pods: Size::of(&cluster.spec).pods(names).len(),
        are_on_one_kube_node: Box::pin(placement::is_on_one_kube_node(cluster, context)).await?,
    };
    let namespace = names.namespace.as_str();
    if let Some(trouble) = trouble_of(store, "spec.backup", namespace, writers, context).await? {
        return Ok(Some(trouble));
    }
    let Some(copies) = &store.copy_to else {
        return Ok(None);
    };
    let field = "spec.backup.copyTo";
    if !are_apart(&store.destination, &copies.destination) {
        // The storage nodes would not start.
        let message = format!("{field}.destination: must not overlap {}", store.destination);
        return Ok(Some(message));
    }
    trouble_of(&copies.as_store(), field, namespace, writers, context).await
}

/// Whether neither of two destinations lies in the other.
fn are_apart(one: &str, other: &str) -> bool {
    let [one, other] = [one, other].map(|url| format!("{}/", url.trim_end_matches('/')));
    !one.starts_with(&other) && !other.starts_with(&one)
}

/// What is missing for the store in `field`.
async fn trouble_of(
    store: &BackupStore,
    field: &str,
    namespace: &str,
    writers: Writers,
    context: &Context,
) -> Result<Option<String>, ReconcileError> {
    let has_comma = |(key, value): &(&String, &String)| key.contains(',') || value.contains(',');
    if let Some((key, _)) = store.options.iter().find(has_comma) {
        // The flag of the storage nodes takes a list, so they would not start.
        return Ok(Some(format!("{field}.options: {key} must not contain commas")));
    }
    let kubernetes = &context.kubernetes;
    if let Some(name) = &store.secret_name
        && kubernetes.namespaced::<Secret>(namespace).get_named(name).await?.is_none()
    {
        return Ok(Some(format!("{field}.secretName: there is no Secret {name}")));
    }
    if let Some(name) = &store.service_account_name
        && kubernetes.namespaced::<ServiceAccount>(namespace).get_named(name).await?.is_none()
    {
        let message = format!("{field}.serviceAccountName: there is no ServiceAccount {name}");
        return Ok(Some(message));
    }
    if let Some(authority) = &store.certificate_authority
        && !has_authority(authority, namespace, context).await?
    {
        let secret = authority.secret_name.as_ref().map(|name| format!("Secret {name}"));
        let map = authority.config_map_name.as_ref().map(|name| format!("ConfigMap {name}"));
        let (place, key) = (secret.or(map).unwrap_or_default(), &authority.key);
        let message = format!("{field}.certificateAuthority: there is no {key} in {place}");
        return Ok(Some(message));
    }
    let Some(name) = &store.volume_claim_name else {
        return Ok(None);
    };
    let claims: Api<PersistentVolumeClaim> = kubernetes.namespaced(namespace);
    let claim = claims.get_named(name).await?;
    let modes =
        claim.map(|claim| claim.spec.and_then(|spec| spec.access_modes).unwrap_or_default());
    Ok(shared_claim_trouble(field, name, modes.as_deref(), writers))
}

pub(super) async fn has_authority(
    authority: &CertificateAuthority,
    namespace: &str,
    context: &Context,
) -> Result<bool, ReconcileError> {
    let kubernetes = &context.kubernetes;
    if let Some(name) = &authority.config_map_name {
        let map = kubernetes.namespaced::<ConfigMap>(namespace).get_named(name).await?;
        let data = map.and_then(|map| map.data);
        return Ok(data.is_some_and(|data| data.contains_key(&authority.key)));
    }
    let name = authority.secret_name.as_deref().unwrap_or_default();
    let secret = kubernetes.namespaced::<Secret>(namespace).get_named(name).await?;
    let data = secret.and_then(|secret| secret.data);
    Ok(data.is_some_and(|data| data.contains_key(&authority.key)))
}
