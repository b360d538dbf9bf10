//! The Secrets of storage clusters and caches.

use k8s_openapi::api::core::v1::Secret;

use super::{
    Context, ReconcileError,
    certificates::{CERTIFICATE, Certificates, PRIVATE_KEY},
};
use crate::{
    children::secrets::{KeyPair, Keys, certificate_names, member},
    names::{DAX_CLUSTER_LABEL, DaxNames, STORAGE_CLUSTER_LABEL, StorageNames},
};

/// The three access keys. Missing ones are generated.
pub(super) async fn keys(
    names: &StorageNames,
    authority: Option<String>,
    context: &Context,
) -> Result<Keys, ReconcileError> {
    Ok(Keys {
        authority,
        root: key(names, names.root_secret(), context).await?,
        operator: key(names, names.operator_secret(), context).await?,
        dax: key(names, names.dax_secret(), context).await?,
    })
}

/// Whether the Secrets still have these access keys. Somebody may have deleted one to replace a leaked key.
pub(super) async fn are_unchanged(keys: &Keys, names: &StorageNames, context: &Context) -> bool {
    let secrets = context.kubernetes.namespaced::<Secret>(&names.namespace);
    for (name, key) in [
        (names.root_secret(), &keys.root),
        (names.operator_secret(), &keys.operator),
        (names.dax_secret(), &keys.dax),
    ] {
        let live = secrets.get_opt(&name).await.ok().flatten();
        if live.as_ref().and_then(KeyPair::from_secret).as_ref() != Some(key) {
            return false;
        }
    }
    true
}

async fn key(
    names: &StorageNames,
    name: String,
    context: &Context,
) -> Result<KeyPair, ReconcileError> {
    let kubernetes = &context.kubernetes;
    let live = match kubernetes.namespaced::<Secret>(&names.namespace).get_opt(&name).await? {
        Some(live) => live,
        None => {
            let new = KeyPair::generate(context.random.as_ref()).to_secret(names, name.clone());
            kubernetes.create_secret_once(new).await?
        }
    };
    KeyPair::from_secret(&live)
        .ok_or(ReconcileError::BrokenSecret { name, member: "an access key" })
}

async fn converge(wanted: &Certificates<'_>, context: &Context) -> Result<(), ReconcileError> {
    let (kubernetes, now) = (&context.kubernetes, context.clock.now());
    wanted.converge(kubernetes, now).await.map(drop)
}

/// The certificate authority and the storage nodes' certificate.
pub(super) async fn certificates(
    names: &StorageNames,
    context: &Context,
) -> Result<(), ReconcileError> {
    let wanted = Certificates {
        namespace: &names.namespace,
        belongs_to: (STORAGE_CLUSTER_LABEL, &names.cluster),
        authority_secret: names.ca_secret(),
        authority_name: format!("stator {}.{}", names.cluster, names.namespace),
        secret: names.node_tls_secret(),
        common_name: names.storage(),
        host_names: certificate_names(names),
    };
    converge(&wanted, context).await
}

/// The certificate that cache nodes show to clients, and its authority. That is not the authority of the storage nodes, since
/// they accept every caller with a certificate of theirs.
pub(super) async fn dax_certificates(
    names: &DaxNames,
    context: &Context,
) -> Result<(), ReconcileError> {
    let wanted = Certificates {
        namespace: &names.namespace,
        belongs_to: (DAX_CLUSTER_LABEL, &names.cluster),
        authority_secret: names.ca_secret(),
        authority_name: format!("stator cache {}.{}", names.cluster, names.namespace),
        secret: names.tls_secret(),
        common_name: names.stateful_set(),
        host_names: names.certificate_names(&context.defaults.cluster_domain),
    };
    converge(&wanted, context).await
}

/// The certificate that cache nodes show to each other, and its authority.
pub(super) async fn dax_peer_certificates(
    names: &DaxNames,
    context: &Context,
) -> Result<(), ReconcileError> {
    let wanted = Certificates {
        namespace: &names.namespace,
        belongs_to: (DAX_CLUSTER_LABEL, &names.cluster),
        authority_secret: names.peer_ca_secret(),
        authority_name: format!("stator cache nodes {}.{}", names.cluster, names.namespace),
        secret: names.peer_tls_secret(),
        common_name: names.nodes(),
        host_names: names.peer_certificate_names(),
    };
    converge(&wanted, context).await
}

/// What is missing in the user's own Secret with a certificate; `None` if it is complete.
pub(super) async fn missing_of_given_certificate(
    namespace: &str,
    name: &str,
    context: &Context,
) -> Result<Option<String>, ReconcileError> {
    let secrets = context.kubernetes.namespaced::<Secret>(namespace);
    let Some(live) = secrets.get_opt(name).await? else {
        return Ok(Some(format!("Secret {name} does not exist")));
    };
    let missing = [CERTIFICATE, PRIVATE_KEY].into_iter().find(|part| member(&live, part).is_none());
    Ok(missing.map(|part| format!("Secret {name} lacks {part}")))
}
