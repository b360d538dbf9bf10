//! The certificate of the API and admin ports, and the steps between plain text and TLS.

use k8s_openapi::api::{apps::v1::StatefulSet, core::v1::Secret};
use kube::ResourceExt as _;

use super::{
    Context, ReconcileError,
    certificates::{
        CA_CERTIFICATE, CERTIFICATE, CHANGED_ANNOTATION, Certificates, PRIVATE_KEY, changed,
    },
};
use crate::{
    apply::ConvergeError,
    children::{
        Child, owner,
        secrets::{Keys, is_ours, member, secret},
        security::{as_issued, certificate},
    },
    crd::{Reason, StorageCluster, security::ClientTls},
    names::{STORAGE_CLUSTER_LABEL, StorageNames},
    observe::GetNamed as _,
    plan::{
        Health,
        rollout::RolloutStep,
        storage_cluster::{Outcome, StorageObservation, StoragePlan},
        tls::{self, Bundle, Gate, PROPAGATION},
    },
    service::Endpoint,
};

/// The CA against which the operator verifies the storage nodes. `None` while clients use plain text.
pub(super) async fn authority(
    cluster: &StorageCluster,
    context: &Context,
) -> kube::Result<Option<String>> {
    if !tls::is_preferred(cluster) {
        return Ok(None);
    }
    Ok(Some(served_authority(&StorageNames::of(cluster), context).await?))
}

/// Empty without the Secret, so that calls fail and never fall back to plain text.
async fn served_authority(names: &StorageNames, context: &Context) -> kube::Result<String> {
    let secret = context
        .kubernetes
        .namespaced::<Secret>(&names.namespace)
        .get_opt(&names.api_tls_secret())
        .await?;
    Ok(secret.and_then(|secret| member(&secret, CA_CERTIFICATE)).unwrap_or_default())
}

/// Copies the certificate into the Secret that pods mount, so that another source restarts no pod. Returns why the source is not usable.
pub(super) async fn converge(
    cluster: &StorageCluster,
    context: &Context,
) -> Result<Option<String>, ReconcileError> {
    if cluster.spec.tls.is_none() && tls::stage(cluster).is_none() {
        return Ok(None);
    }
    let (names, kubernetes) = (StorageNames::of(cluster), &context.kubernetes);
    let secrets = kubernetes.namespaced::<Secret>(&names.namespace);
    let live = secrets.get_opt(&names.api_tls_secret()).await?;
    // Every client refuses an invalid certificate, so the operator replaces it in one step.
    let served = live
        .as_ref()
        .and_then(bundle)
        .filter(|served| served.check(&names, context.clock.now()).is_ok());
    if cluster.spec.tls.is_none() && served.is_some() {
        return Ok(None);
    }
    // The way back to plain text needs TLS too. The operator then issues the certificate.
    let settings = cluster.spec.tls.clone().unwrap_or_default();
    let name = match source(cluster, &settings, context).await? {
        Ok(name) => name,
        Err(message) => return Ok(Some(message)),
    };
    let Some(source) = secrets.get_named(&name).await?.as_ref().and_then(bundle) else {
        return Ok(Some(format!(
            "spec.tls: there is no Secret {name} with ca.crt, tls.crt and tls.key"
        )));
    };
    if let Err(why) = source.check(&names, context.clock.now()) {
        return Ok(Some(format!("spec.tls: Secret {name}: {why}")));
    }
    let members = |bundle: Bundle| {
        [
            (CA_CERTIFICATE, bundle.authorities),
            (CERTIFICATE, bundle.certificate),
            (PRIVATE_KEY, bundle.key),
        ]
    };
    let Some(live) = live else {
        kubernetes
            .create_secret_once(secret(&names, names.api_tls_secret(), members(source)))
            .await?;
        return Ok(None);
    };
    let has_propagated =
        changed(&live).is_none_or(|changed| context.clock.now() >= changed + PROPAGATION);
    let next = served.as_ref().unwrap_or(&source).towards(&source, has_propagated);
    if served.as_ref() != Some(&next) {
        if !is_ours(&live) {
            return Ok(Some(format!(
                "spec.tls: the operator needs the name of Secret {}",
                live.name_any()
            )));
        }
        let annotation = (CHANGED_ANNOTATION, context.now().to_string());
        kubernetes.change_secret(&live, members(next).into(), Some(annotation)).await?;
    }
    Ok(None)
}

/// Has the certificate issued, and returns the name of its Secret.
async fn source(
    cluster: &StorageCluster,
    settings: &ClientTls,
    context: &Context,
) -> Result<Result<String, String>, ReconcileError> {
    if let Some(name) = &settings.secret_name {
        return Ok(Ok(name.clone()));
    }
    let names = StorageNames::of(cluster);
    let host_names = names.api_certificate_names(&context.defaults.cluster_domain);
    if let Some(issuer) = &settings.issuer_ref {
        let child = certificate(
            issuer,
            &names.namespace,
            names.api_cert_manager_secret(),
            &host_names,
            owner(cluster).as_ref(),
        );
        return Ok(request(&child, context).await?.map_or(Ok(child.name), Err));
    }
    let wanted = Certificates {
        namespace: &names.namespace,
        belongs_to: (STORAGE_CLUSTER_LABEL, &names.cluster),
        authority_secret: names.api_ca_secret(),
        authority_name: format!("stator api {}.{}", names.cluster, names.namespace),
        secret: names.api_issued_secret(),
        common_name: names.service(),
        host_names,
    };
    wanted.converge(&context.kubernetes, context.clock.now()).await?;
    Ok(Ok(wanted.secret))
}

/// Applies a `Certificate`. Returns why the API server refuses it, or why cert-manager has not written its Secret.
pub(super) async fn request(
    certificate: &Child,
    context: &Context,
) -> Result<Option<String>, ReconcileError> {
    let kubernetes = &context.kubernetes;
    let applied = async {
        let live = kubernetes.read(certificate).await?.unwrap_or_default();
        kubernetes.converge(&as_issued(certificate, &live)).await
    };
    match applied.await {
        Ok((live, _)) => {
            let Some(holdup) = tls::holdup(&live) else { return Ok(None) };
            // While a renewal fails, the present certificate still serves.
            let secrets = kubernetes.namespaced::<Secret>(&certificate.namespace);
            let is_missing = secrets.get_named(&certificate.name).await?.is_none();
            Ok(is_missing.then(|| {
                format!(
                    "spec.tls.issuerRef: Certificate {} is not issued: {holdup}",
                    certificate.name
                )
            }))
        }
        Err(ConvergeError::Kubernetes(kube::Error::Api(status))) => Ok(Some(format!(
            "spec.tls.issuerRef needs a running cert-manager: {}",
            status.message.trim()
        ))),
        Err(error) => Err(error.into()),
    }
}

fn bundle(secret: &Secret) -> Option<Bundle> {
    Some(Bundle {
        authorities: member(secret, CA_CERTIFICATE)?,
        certificate: member(secret, CERTIFICATE)?,
        key: member(secret, PRIVATE_KEY)?,
    })
}

/// Returns the next stage as reached, if everything has followed the present one.
pub(super) async fn advance(
    observed: &StorageObservation,
    plan: &StoragePlan,
    keys: &Keys,
    context: &Context,
) -> Result<Outcome<'static>, ReconcileError> {
    let (cluster, names) = (&observed.object, StorageNames::of(&observed.object));
    let (gate, next) = tls::step(tls::stage(cluster), tls::target(cluster));
    if next == tls::stage(cluster) {
        return Ok(Outcome::AsPlanned);
    }
    let (available, reason) = (true, Reason::ChangingTls);
    let mut health =
        Health::Progressing { available, reason, message: "spec.tls is being applied".to_owned() };
    let is_open = match gate {
        Gate::Nothing => true,
        Gate::Nodes => plan.rollout == RolloutStep::Done,
        Gate::Handshakes if plan.rollout != RolloutStep::Done => false,
        Gate::Handshakes => {
            let authority = served_authority(&names, context).await?;
            let mut have_answered = !observed.pods.is_empty();
            for pod in &observed.pods {
                let endpoint = Endpoint::admin(&names, &pod.name, Some(&authority));
                if let Err(error) = context
                    .clients
                    .admin(&endpoint, &cluster.spec.region, keys.operator.access_key())
                    .cluster()
                    .await
                {
                    health = Health::Recoverable { available, reason, message: error.to_string() };
                    have_answered = false;
                    break;
                }
            }
            have_answered
        }
        Gate::Caches => {
            let sets: Vec<StatefulSet> = context
                .kubernetes
                .list(&names.namespace, Some("app.kubernetes.io/component=dax-proxy"))
                .await?;
            let late = sets.iter().find(|set| is_late(set, &names, tls::is_preferred(cluster)));
            late.inspect(|set| {
                health.append(&format!("; waiting for the pods of {}", set.name_any()))
            })
            .is_none()
        }
    };
    Ok(Outcome::Tls { stage: if is_open { next } else { tls::stage(cluster) }, health })
}

/// Whether a pod of this cache may still use the other scheme.
fn is_late(set: &StatefulSet, names: &StorageNames, is_tls: bool) -> bool {
    let args = set
        .spec
        .as_ref()
        .and_then(|spec| spec.template.spec.as_ref()?.containers.first()?.args.as_ref());
    let uses = |is_tls| {
        args.is_some_and(|args| args.contains(&format!("--upstream={}", names.endpoint(is_tls))))
    };
    let has_rolled = set.status.as_ref().is_some_and(|status| {
        status.observed_generation == set.metadata.generation
            && status.updated_replicas.unwrap_or_default() == status.replicas
    });
    uses(!is_tls) || (uses(is_tls) && !has_rolled)
}
