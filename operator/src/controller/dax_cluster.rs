//! Reconciling a `DaxCluster`.

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use k8s_openapi::api::{
    apps::v1::StatefulSet,
    coordination::v1::Lease,
    core::v1::{PersistentVolumeClaim, Secret},
};
use kube::{Resource as _, core::DeserializeGuard, runtime::controller::Action};
use serde_json::{Value, json};

use super::{
    Context, ReconcileError, is_paused, live_cluster, readable,
    report::{Reported as _, report, report_failure, report_pause, report_typos},
    rest::Reading,
    secrets, tls,
};
use crate::{
    children::{
        Child,
        dax::{self, DaxError, ListStore},
        owner,
        secrets::member,
        security::certificate,
        storage,
    },
    crd::{
        DaxCluster, Reason, StorageCluster,
        condition::{READY, find},
        dax_cluster::DaxClusterStatus,
    },
    names::{DAX_CLUSTER_LABEL, DAX_OPS_PORT, DaxNames},
    observe::{self, AddressedPod},
    plan::{
        Health,
        dax_cluster::{LATER, hibernating, judge_reach, plan},
        hibernation,
    },
};

pub(super) async fn reconcile(
    object: Arc<DeserializeGuard<DaxCluster>>,
    context: Arc<Context>,
) -> Result<Action, ReconcileError> {
    reconcile_watched_dax_cluster(&readable(&object)?, &context).await
}

/// What a whole reconcile has read of a cache that needs nothing.
pub(super) struct Seen {
    pods: Vec<AddressedPod>,
    /// The holder of the Lease.
    primary: Option<String>,
    again: Option<Duration>,
}

/// As [`reconcile_dax_cluster`], for the watch's copy of an object. Of a settled cache it reads only the Lease, and asks the nodes.
///
/// # Errors
///
/// Those of the API server.
pub async fn reconcile_watched_dax_cluster(
    cluster: &DaxCluster,
    context: &Context,
) -> Result<Action, ReconcileError> {
    let names = DaxNames::of(cluster);
    let leases = context.kubernetes.namespaced::<Lease>(&names.namespace);
    if let Some(seen) = context.rests.caches.seen(&cluster.metadata, context)
        && let Ok(Some(lease)) = leases.get_opt(&names.lease()).await
        && holder(lease) == seen.primary
        && silent_pods(&seen.pods, context).await.is_empty()
    {
        return Ok(context.again(seen.again));
    }
    Box::pin(reconcile_dax_cluster(cluster, context)).await
}

fn holder(lease: Lease) -> Option<String> {
    lease.spec?.holder_identity
}

/// Writes the children that differ, then reports how the cache nodes stand.
///
/// # Errors
///
/// Those of the API server.
///
/// # Cancel safety
///
/// May be dropped at any await: the next call reads again.
pub async fn reconcile_dax_cluster(
    seen: &DaxCluster,
    context: &Context,
) -> Result<Action, ReconcileError> {
    let reading = context.rests.caches.begin(&seen.metadata, context);
    let Some(cluster) = live_cluster(seen, context).await? else {
        return Ok(Action::await_change());
    };
    if is_paused(&cluster) {
        report_pause(&cluster, context).await?;
        return Ok(context.again(None));
    }
    report_typos(&cluster, &json!(cluster.spec), context).await;
    let result = converge(&cluster, reading, context).await;
    if let Err(error) = &result {
        report_failure(&cluster, last_status(&cluster), error, context).await;
    }
    result
}

async fn converge(
    cluster: &DaxCluster,
    reading: Reading<'_, Seen>,
    context: &Context,
) -> Result<Action, ReconcileError> {
    let names = DaxNames::of(cluster);
    let storage = match cluster.storage_cluster_name() {
        Some(name) => {
            let clusters = context.kubernetes.namespaced::<StorageCluster>(&names.namespace);
            clusters.get_opt(&name).await?
        }
        None => None,
    };
    let children = match prepare(cluster, storage.as_ref(), &names, context).await? {
        Ok(children) => children,
        Err(health) => {
            report(cluster, last_status(cluster), &health, context).await?;
            return Ok(context.again(Some(LATER)));
        }
    };
    let live = context.kubernetes.converge_all(&children).await?;
    let set: StatefulSet = live.of_kind("StatefulSet")?.pop().unwrap_or_default();
    let lease: Lease = live.of_kind("Lease")?.pop().unwrap_or_default();
    let label = (DAX_CLUSTER_LABEL, names.cluster.as_str());
    let pods = observe::addressed_pods(&context.kubernetes, &names.namespace, label).await?;
    let trouble = trouble_of_pods(cluster, &set, &pods, context).await;
    let image = dax::image(cluster, &context.defaults);
    let domain = &context.defaults.cluster_domain;
    let plan = match storage.as_ref().and_then(hibernation::of_dependent) {
        Some(asleep) => hibernating(cluster, &set, asleep),
        None => {
            let silent = silent_pods(&pods, context).await;
            let now = context.now();
            let plan = plan(cluster, &set, &lease, image, domain, trouble.as_deref(), now);
            judge_reach(plan, &silent, storage.as_ref())
        }
    };
    context.upgrades.note(DaxCluster::KIND, &cluster.metadata, &plan.health, context.now());
    report(cluster, plan.status, &plan.health, context).await?;
    if let Some(event) = plan.event {
        context.kubernetes.publish(&cluster.object_ref(&()), &event).await;
    }
    let are_reached = Box::pin(reach_guests(cluster, storage.as_ref(), context)).await?;
    if plan.health == Health::Synced && are_reached {
        reading.keep(&cluster.metadata, Seen { pods, primary: holder(lease), again: plan.again });
    }
    Ok(context.again(plan.again))
}

/// Gives the guests of the storage cluster what their sidecars need. Returns whether all have it.
///
/// A guest's namespace may be missing, or its quotas may refuse the write. That must not concern the host or the other guests.
async fn reach_guests(
    cluster: &DaxCluster,
    storage: Option<&StorageCluster>,
    context: &Context,
) -> Result<bool, ReconcileError> {
    let Some(upstream) = dax::resolve(cluster, storage).ok().filter(|it| !it.guests.is_empty())
    else {
        return Ok(true);
    };
    let mut authority = None;
    if cluster.spec.tls.is_required() {
        let secrets = context.kubernetes.namespaced::<Secret>(&DaxNames::of(cluster).namespace);
        let secret = secrets.get_opt(&dax::tls_secret(cluster)).await?;
        authority = secret.and_then(|secret| member(&secret, "ca.crt"));
    }
    let mut are_reached = true;
    // The caller has built the same settings for the host, so they are valid.
    for child in dax::guest_children(cluster, &upstream, authority.as_deref()).unwrap_or_default() {
        if let Err(error) = context.kubernetes.converge(&child).await {
            tracing::warn!(%error, guest = child.namespace, "cannot write the settings of sidecars");
            are_reached = false;
        }
    }
    Ok(are_reached)
}

/// Sees to everything that the cache nodes need before they start, and gives the cluster's children; or says what is missing.
async fn prepare(
    cluster: &DaxCluster,
    storage: Option<&StorageCluster>,
    names: &DaxNames,
    context: &Context,
) -> Result<Result<Vec<Child>, Health>, ReconcileError> {
    let kubernetes = &context.kubernetes;
    if let Some(storage) = storage {
        // Writes through the cache must not go to somebody else's Service.
        kubernetes.check_name(&storage::client_service(storage, &context.defaults)).await?;
    }
    let sets = kubernetes.namespaced::<StatefulSet>(&names.namespace);
    let set = sets.get_opt(&names.stateful_set()).await?;
    let has_claims = set.is_none() && has_claims(names, context).await?;
    let children = dax::resolve(cluster, storage).and_then(|upstream| {
        let lists = ListStore::choose(cluster, set.as_ref(), has_claims)?;
        dax::children(cluster, &upstream, &lists, &context.defaults)
    });
    let children = match children {
        Ok(children) => children,
        Err(error) => return Ok(Err(unresolved(&error))),
    };
    if let Some(message) = client_certificate(cluster, names, context).await? {
        let reason = Reason::TlsSecretNotUsable;
        return Ok(Err(Health::Recoverable { available: false, reason, message }));
    }
    secrets::dax_peer_certificates(names, context).await?;
    if set.is_some_and(|set| is_upgrade(cluster, &children, &json!(set)))
        && let Some(waiting) =
            context.upgrades.wait(DaxCluster::KIND, &cluster.metadata, context.now())
    {
        return Ok(Err(waiting));
    }
    Ok(Ok(children))
}

/// Whether the cache has claims that are not being deleted.
async fn has_claims(names: &DaxNames, context: &Context) -> Result<bool, ReconcileError> {
    let selector = format!("{DAX_CLUSTER_LABEL}={}", names.cluster);
    let claims: Vec<PersistentVolumeClaim> =
        context.kubernetes.list(&names.namespace, Some(&selector)).await?;
    Ok(claims.iter().any(|claim| claim.metadata.deletion_timestamp.is_none()))
}

/// Whether writing `children` over the `live` StatefulSet would restart the pods of a healthy cache whose spec has not changed.
fn is_upgrade(cluster: &DaxCluster, children: &[Child], live: &Value) -> bool {
    let ready = cluster.status.as_ref().and_then(|status| find(&status.conditions, READY));
    let is_settled = ready.is_some_and(|ready| {
        ready.observed_generation == cluster.metadata.generation
            && (ready.is_true() || ready.has_reason(Reason::WaitingForUpgrade))
    });
    let Some(set) = children.iter().find(|child| is_settled && child.kind == "StatefulSet") else {
        return false;
    };
    let is_same = |pointer| live.pointer(pointer) == set.body.pointer(pointer);
    // Hibernation changes the number of pods, and does not wait.
    is_same("/spec/replicas") && !is_same("/metadata/annotations/stator.dev~1applied-hash")
}

/// Returns what is missing. A pod whose Secret is missing does not start, and only the pod's own status would say so.
async fn client_certificate(
    cluster: &DaxCluster,
    names: &DaxNames,
    context: &Context,
) -> Result<Option<String>, ReconcileError> {
    let secret = dax::tls_secret(cluster);
    if let Some(issuer) = &cluster.spec.tls.issuer_ref {
        let hosts = names.certificate_names(&context.defaults.cluster_domain);
        let child =
            certificate(issuer, &names.namespace, secret.clone(), &hosts, owner(cluster).as_ref());
        if let Some(message) = tls::request(&child, context).await? {
            return Ok(Some(message));
        }
    } else if cluster.spec.tls.secret_name.is_none() {
        return secrets::dax_certificates(names, context).await.map(|()| None);
    }
    secrets::missing_of_given_certificate(&names.namespace, &secret, context).await
}

/// What is wrong with the first pod that is not ready.
async fn trouble_of_pods(
    cluster: &DaxCluster,
    set: &StatefulSet,
    pods: &[AddressedPod],
    context: &Context,
) -> Option<String> {
    let ready = set.status.as_ref().and_then(|status| status.ready_replicas);
    if ready.unwrap_or_default() >= cluster.spec.replicas {
        return None;
    }
    let names = DaxNames::of(cluster);
    let pods = Vec::from_iter(pods.iter().map(|pod| pod.view.clone()));
    let replicas = set.spec.as_ref().and_then(|spec| spec.replicas).unwrap_or_default();
    let wanted: Vec<String> =
        (0..replicas.unsigned_abs()).map(|ordinal| names.pod(ordinal)).collect();
    let refused =
        observe::refused_pods(&context.kubernetes, &names.namespace, &wanted, &pods).await;
    refused.into_values().next().or_else(|| {
        let mut unready = pods.into_iter().filter(|pod| !pod.is_ready);
        unready.find_map(|pod| Some(format!("{}: {}", pod.name, pod.trouble?)))
    })
}

/// The ready pods that do not answer, each with the error.
///
/// The operator's NetworkPolicy admits only the namespace to the ports for clients, and everybody to the ops port. Without that
/// policy, one of the user may keep just the operator out, so silence would prove nothing.
async fn silent_pods(pods: &[AddressedPod], context: &Context) -> Vec<(String, String)> {
    if !context.defaults.network_policies {
        return Vec::new();
    }
    let serving = pods.iter().filter(|pod| pod.view.is_ready && !pod.view.is_terminating);
    let probes = serving.map(|pod| async {
        let error = context.clients.readiness((pod.address?, DAX_OPS_PORT).into()).await.err()?;
        Some((pod.view.name.clone(), error.to_string()))
    });
    join_all(Vec::from_iter(probes)).await.into_iter().flatten().collect()
}

/// A storage cluster may still be created; the other errors need a change by the user.
fn unresolved(error: &DaxError) -> Health {
    let message = error.to_string();
    match error {
        DaxError::NoStorageCluster(_) => Health::Recoverable {
            available: false,
            reason: Reason::StorageClusterNotFound,
            message,
        },
        DaxError::BadValue { .. } | DaxError::NeedsClaims(_) => {
            Health::Terminal { available: false, reason: Reason::InvalidSpec, message }
        }
    }
}

/// The status for a pass that did not get as far as the cache nodes.
fn last_status(cluster: &DaxCluster) -> DaxClusterStatus {
    DaxClusterStatus {
        replicas: i64::from(cluster.spec.replicas),
        ..cluster.status.clone().unwrap_or_default()
    }
}
