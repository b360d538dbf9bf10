//! Looks for the objects that `spec.encryption` names. The operator only reads them, and records which ones the pods got.

use k8s_openapi::api::core::v1::{Pod, Secret, ServiceAccount};
use kube::ResourceExt as _;

use super::{Context, ReconcileError, absence, backup_store::has_authority};
use crate::{
    children::secrets::{ACCESS_KEY_ID, SECRET_ACCESS_KEY, member},
    crd::{
        StorageCluster,
        security::{Encryption, MASTER_KEY, VAULT_TOKEN},
    },
    names::{STORAGE_CLUSTER_LABEL, StorageNames},
    observe::GetNamed as _,
    plan::encryption::{has_begun, known},
};

/// On the Secret with the list of callers, which stays with the volumes.
const APPLIED_ANNOTATION: &str = "stator.dev/encryption";

/// The settings in the pod template.
pub(super) async fn applied(
    names: &StorageNames,
    context: &Context,
) -> kube::Result<Option<Encryption>> {
    let secrets = context.kubernetes.namespaced::<Secret>(&names.namespace);
    let secret = secrets.get_opt(&names.credentials_secret()).await?;
    Ok(secret.and_then(|secret| {
        serde_json::from_str(secret.annotations().get(APPLIED_ANNOTATION)?).ok()
    }))
}

/// Must precede the pod template: the nodes may begin to encrypt before the operator hears from them again.
pub(super) async fn record(cluster: &StorageCluster, context: &Context) -> kube::Result<()> {
    let names = StorageNames::of(cluster);
    if applied(&names, context).await? == cluster.spec.encryption {
        return Ok(());
    }
    let text = serde_json::to_string(&cluster.spec.encryption).unwrap_or_default();
    context
        .kubernetes
        .annotate_secret(&names.namespace, &names.credentials_secret(), (APPLIED_ANNOTATION, &text))
        .await
}

/// Why a storage node could not start with this spec.
pub(super) async fn trouble(
    cluster: &StorageCluster,
    applied: Option<&Encryption>,
    context: &Context,
) -> Result<Option<String>, ReconcileError> {
    let (names, kubernetes) = (StorageNames::of(cluster), &context.kubernetes);
    let Some(encryption) = &cluster.spec.encryption else {
        let is_needed = known(cluster).is_some_and(has_begun)
            || (applied.is_some()
                && !absence::volumes(&names, context).await?.is_empty()
                && !serves_without_key(&names, context).await?);
        return Ok(is_needed.then(|| {
            "spec.encryption: the volumes may be encrypted, so name their master key again"
                .to_owned()
        }));
    };
    let vault = encryption.vault.as_ref().and_then(|vault| vault.token_secret_name.as_ref());
    let kms = encryption.kms.as_ref().and_then(|kms| kms.secret_name.as_ref());
    for (name, key) in [
        (Some(&encryption.secret_name), MASTER_KEY),
        (vault, VAULT_TOKEN),
        (kms, ACCESS_KEY_ID),
        (kms, SECRET_ACCESS_KEY),
    ] {
        let Some(name) = name else { continue };
        let secret = kubernetes.namespaced::<Secret>(&names.namespace).get_named(name).await?;
        if secret.and_then(|secret| member(&secret, key)).is_none_or(|text| text.trim().is_empty())
        {
            return Ok(Some(format!(
                "spec.encryption: there is no Secret {name} with a text in {key}; the operator never generates it, and restarts no pod without it"
            )));
        }
    }
    if let Some(name) = &encryption.service_account_name
        && kubernetes
            .namespaced::<ServiceAccount>(&names.namespace)
            .get_named(name)
            .await?
            .is_none()
    {
        return Ok(Some(format!(
            "spec.encryption.serviceAccountName: there is no ServiceAccount {name}"
        )));
    }
    if let Some(authority) = &encryption.certificate_authority
        && !has_authority(authority, &names.namespace, context).await?
    {
        return Ok(Some(format!(
            "spec.encryption.certificateAuthority: there is no such {}",
            authority.key
        )));
    }
    Ok(None)
}

/// Encryption begins only when every node has the key. The condition `Encrypted` may be too old to tell.
async fn serves_without_key(
    names: &StorageNames,
    context: &Context,
) -> Result<bool, ReconcileError> {
    let selector = format!("{STORAGE_CLUSTER_LABEL}={}", names.cluster);
    let pods: Vec<Pod> = context.kubernetes.list(&names.namespace, Some(&selector)).await?;
    Ok(pods.iter().any(|pod| {
        let args = pod.spec.as_ref().and_then(|spec| spec.containers.first()?.args.as_ref());
        let mut conditions =
            pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
        conditions.any(|condition| condition.type_ == "Ready" && condition.status == "True")
            && args.is_some_and(|args| !args.iter().any(|arg| arg.starts_with("--master-key-file")))
    }))
}
