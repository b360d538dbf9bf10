//! Looks for the objects that `spec.encryption` names. The operator only reads them.

use k8s_openapi::api::core::v1::{Secret, ServiceAccount};

use super::{Context, ReconcileError, absence, backup_store::has_authority};
use crate::{
    children::secrets::{ACCESS_KEY_ID, SECRET_ACCESS_KEY, member},
    crd::{
        StorageCluster, StorageClusterSpec,
        security::{MASTER_KEY, VAULT_TOKEN},
    },
    names::StorageNames,
    plan::encryption::{has_begun, known},
};

/// Why a storage node could not start with this spec.
pub(super) async fn trouble(
    cluster: &StorageCluster,
    served: Option<&StorageClusterSpec>,
    context: &Context,
) -> Result<Option<String>, ReconcileError> {
    let (names, kubernetes) = (StorageNames::of(cluster), &context.kubernetes);
    let Some(encryption) = &cluster.spec.encryption else {
        let is_needed = match known(cluster) {
            Some(condition) => has_begun(condition),
            None => {
                served.is_some_and(|served| served.encryption.is_some())
                    && !absence::volumes(&names, context).await?.is_empty()
            }
        };
        return Ok(is_needed.then(|| {
            "spec.encryption: the volumes are encrypted, so name their master key again".to_owned()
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
        let secret = kubernetes.namespaced::<Secret>(&names.namespace).get_opt(name).await?;
        if secret.and_then(|secret| member(&secret, key)).is_none_or(|text| text.trim().is_empty())
        {
            return Ok(Some(format!(
                "spec.encryption: there is no Secret {name} with a text in {key}; the operator never generates it, and restarts no pod without it"
            )));
        }
    }
    if let Some(name) = &encryption.service_account_name
        && kubernetes.namespaced::<ServiceAccount>(&names.namespace).get_opt(name).await?.is_none()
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
