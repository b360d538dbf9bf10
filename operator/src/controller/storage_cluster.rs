//! Reconciling a `StorageCluster`.

use std::sync::Arc;

use futures::future::join_all;
use k8s_openapi::api::{apps::v1::StatefulSet, core::v1::Pod};
use kube::{Resource as _, core::DeserializeGuard, runtime::controller::Action};
use serde_json::json;

use super::{
    Context, ReconcileError, absence,
    autoscaling::{grown, make_space},
    backup_store,
    disruption::disrupt,
    encryption, guests, is_paused, lineage, live_cluster,
    placement::unless_forbidden,
    readable,
    replacement::replace,
    report::{Reported as _, report, report_failure, report_pause, report_typos},
    resize::{outsiders, resize, standing},
    rest::Reading,
    secrets, tls,
    volume_growth::grow_volumes,
};
use crate::{
    children::{
        secrets::Keys,
        storage::{self, Standing},
    },
    crd::{Reason, StorageCluster, StorageClusterSpec, backup_store::ClusterRestore},
    names::{STORAGE_CLUSTER_LABEL, StorageNames},
    observe,
    plan::{
        Health,
        absence::{SERVED_SPEC_ANNOTATION, mismatch},
        encryption::{has_begun, known, missing_key},
        founding::FoundingView,
        lineage::restore_after,
        placement::zone_shortage,
        storage_cluster::{
            ClusterView, Outcome, PodView, StatefulSetView, StorageObservation, StoragePlan,
            StorageReport, accepted, availability, conclude, has_formed, plan, restore_events,
            was_restored,
        },
        table::LATER,
        tls::{endpoint, without_certificate},
        volumes::class_trouble,
    },
    service::{AdminService, Endpoint},
};

pub(super) async fn reconcile(
    object: Arc<DeserializeGuard<StorageCluster>>,
    context: Arc<Context>,
) -> Result<Action, ReconcileError> {
    reconcile_watched_storage_cluster(&readable(&object)?, &context).await
}

/// What a whole reconcile has read of a cluster that needs nothing.
pub(super) struct Seen {
    keys: Keys,
    pods: Vec<PodView>,
    view: ClusterView,
}

impl Seen {
    fn of(observed: StorageObservation, keys: Keys) -> Option<Self> {
        Some(Self { keys, pods: observed.pods, view: observed.cluster.ok()?.rounded() })
    }
}

/// As [`reconcile_storage_cluster`], for the watch's copy of an object. Of a settled cluster it reads only the keys and the nodes' state.
///
/// # Errors
///
/// Those of [`reconcile_storage_cluster`].
pub async fn reconcile_watched_storage_cluster(
    cluster: &StorageCluster,
    context: &Context,
) -> Result<Action, ReconcileError> {
    if let Some(seen) = context.rests.storage.seen(&cluster.metadata, context)
        && secrets::are_unchanged(&seen.keys, &StorageNames::of(cluster), context).await
        && let Ok(view) = cluster_view(cluster, &seen.pods, &seen.keys, context).await
        && view.rounded() == seen.view
    {
        return Ok(context.again(None));
    }
    Box::pin(reconcile_storage_cluster(cluster, context)).await
}

/// Writes the children that differ, takes one step of a rolling update, and reports.
///
/// # Errors
///
/// Those of the API server and of certificates. An error of the storage nodes becomes a condition.
///
/// # Cancel safety
///
/// May be dropped at any await: the next call reads again.
pub async fn reconcile_storage_cluster(
    seen: &StorageCluster,
    context: &Context,
) -> Result<Action, ReconcileError> {
    let reading = context.rests.storage.begin(&seen.metadata, context);
    let Some(cluster) = live_cluster(seen, context).await? else {
        return Ok(Action::await_change());
    };
    let available = availability(&cluster).filter(|_| !is_paused(&cluster));
    context.note_availability(StorageNames::of(&cluster), available);
    if is_paused(&cluster) {
        report_pause(&cluster, context).await?;
        return Ok(context.again(None));
    }
    report_typos(&cluster, &json!(cluster.spec), context).await;
    let result = Box::pin(converge(&cluster, reading, context)).await;
    if let Err(error) = &result {
        let status = cluster.status.clone().unwrap_or_default();
        report_failure(&cluster, status, error, context).await;
    }
    result
}

async fn converge(
    written: &StorageCluster,
    reading: Reading<'_, Seen>,
    context: &Context,
) -> Result<Action, ReconcileError> {
    let cluster = &grown(written, context).await?;
    let names = StorageNames::of(cluster);
    let served = absence::served_spec(&names, context).await?;
    if let Some(message) = misfit(cluster, served.as_ref(), &names, context).await? {
        let health = Health::Terminal { available: false, reason: Reason::VolumesDiffer, message };
        let status = cluster.status.clone().unwrap_or_default();
        report(cluster, status, &health, context).await?;
        return Ok(context.again(Some(LATER)));
    }
    let store_trouble = backup_store::trouble(cluster, &names, context).await?;
    let before = cluster.status.clone().unwrap_or_default();
    let is_new = before.image.is_none();
    let applied = encryption::applied(&names, context).await?;
    let key_trouble = Box::pin(encryption::trouble(cluster, applied.as_ref(), context)).await?;
    // Any template that the operator could write would lack the key.
    let is_key_unknown =
        key_trouble.is_some() && applied.is_none() && known(cluster).is_some_and(has_begun);
    let tls_trouble = Box::pin(tls::converge(cluster, context))
        .await?
        .map(|message| (Reason::TlsSecretNotUsable, message));
    let hold =
        key_trouble.clone().map(|message| (Reason::MasterKeyNotUsable, message)).or(tls_trouble);
    let trouble =
        hold.clone().or_else(|| Some((Reason::BackupStoreNotUsable, store_trouble.clone()?)));
    if let Some((reason, message)) = trouble.filter(|_| is_new || is_key_unknown) {
        let health = match reason {
            Reason::TlsSecretNotUsable => without_certificate(cluster, message, context.now()),
            _ => Health::Recoverable { available: false, reason, message },
        };
        report(cluster, before, &health, context).await?;
        return Ok(context.again(Some(LATER)));
    }
    let mut usable = cluster.clone();
    if store_trouble.is_some() {
        // The pods keep the settings with which they run.
        usable.spec.backup = served.as_ref().and_then(|served| served.backup.clone());
    }
    if key_trouble.is_some() {
        usable.spec.encryption = applied;
    }
    let standing = standing(&usable, served.as_ref(), &names, context).await?;
    let (keys, sets) = apply(&usable, &standing, &names, context).await?;
    let present = standing.size.pods(&names);
    let mut observed = observe(cluster, (present, sets), &names, &keys, context).await?;
    observed.store_trouble = store_trouble;
    observed.has_served = served.is_some();
    observed.spread = standing.spread;
    if !observed.has_served && !has_formed(cluster) {
        observed.founding = Box::pin(founding(cluster, &observed.pods, &keys, context)).await?;
    }
    recall_restore(&mut observed, served.as_ref());
    let hold = hold.or_else(|| Some((Reason::MasterKeyNotUsable, missing_key(&observed)?)));
    let is_held = hold.is_some();
    let plan = match hold {
        Some((reason, message)) => plan(&observed).held(reason, message),
        None => paced(plan(&observed), written, served.as_ref(), context),
    };
    let specs = Specs { written, usable: &usable, served: served.as_ref() };
    let steps = take_steps(&plan, is_held, &observed, specs, standing, &keys, context);
    let found = Box::pin(steps).await?;
    let seen = Seen::of(observed, keys).filter(|_| found.is_settled());
    report(cluster, found.status, &found.health, context).await?;
    if let Some(seen) = seen {
        reading.keep(&written.metadata, seen);
    }
    Ok(context.again(found.again))
}

/// Three versions of a cluster's spec.
#[derive(Clone, Copy)]
struct Specs<'a> {
    /// The object as the user has written it.
    written: &'a StorageCluster,
    /// The same with the settings that its pods are to have.
    usable: &'a StorageCluster,
    /// The last spec with which its volumes served.
    served: Option<&'a StorageClusterSpec>,
}

/// Takes the steps of `plan` in order, and returns the report after their outcomes. `is_held` says that a Secret is missing.
async fn take_steps(
    plan: &StoragePlan,
    is_held: bool,
    observed: &StorageObservation,
    Specs { written, usable, served }: Specs<'_>,
    standing: Standing,
    keys: &Keys,
    context: &Context,
) -> Result<StorageReport, ReconcileError> {
    let (cluster, names) = (&observed.object, StorageNames::of(written));
    let after = |found, outcome| conclude(observed, found, outcome);
    let mut found = plan.expected();
    if !is_held {
        found = after(found, Box::pin(tls::advance(observed, plan, keys, context)).await?);
    }
    context.upgrades.note(StorageCluster::KIND, &written.metadata, &found.health, context.now());
    found = after(found, disrupt(observed, plan, keys, context).await?);
    let finding = Box::pin(lineage::follow(observed, plan, keys, context)).await;
    let restore = restore_after(&observed.object, plan, &finding);
    found = after(found, Outcome::Lineage(finding));
    if let Some(restore) = &restore {
        found = after(found, bring_back(restore, observed, keys, context).await);
    }
    found = after(found, replace(observed, plan, keys, context).await);
    found = after(found, grow_volumes(usable, &written.spec, &standing, context).await?);
    let has_served = found.health == Health::Synced;
    let is_settled = has_served && plan.resize.is_none();
    found = after(found, make_space(usable, &standing, observed, is_settled, context).await?);
    found = after(found, resize(plan, usable, standing, observed, keys, context).await?);
    context.kubernetes.label_claims(&names, cluster.spec.volume_claim_metadata.as_ref()).await?;
    if has_served && served != Some(&written.spec) {
        record_served_spec(&written.spec, &names, context).await?;
    }
    let tables = Box::pin(guests::list_tables(cluster, &found, context)).await?;
    found = after(found, tables);
    let enforced = Box::pin(guests::enforce(observed, &found, keys, context)).await;
    Ok(after(found, enforced))
}

/// Counts `spec.restore` as done if the volumes have had it under an earlier object.
fn recall_restore(observed: &mut StorageObservation, served: Option<&StorageClusterSpec>) {
    let cluster = &mut observed.object;
    if let Some(restore) = cluster.spec.restore.clone().filter(|_| was_restored(cluster, served)) {
        cluster.status.get_or_insert_default().restore =
            Some(accepted(&restore, &[], observed.now));
    }
}

/// Returns the plan with its rolling update postponed, if the spec has not asked for it and another cluster has one.
fn paced(
    plan: StoragePlan,
    cluster: &StorageCluster,
    served: Option<&StorageClusterSpec>,
    context: &Context,
) -> StoragePlan {
    if plan.disturbs()
        && served == Some(&cluster.spec)
        && matches!(plan.health, Health::Progressing { available: true, .. })
        && let Some(waiting) =
            context.upgrades.wait(StorageCluster::KIND, &cluster.metadata, context.now())
    {
        return plan.postponed(waiting);
    }
    plan
}

/// Reads everything that the plan depends on, after the children were written. `present` are the names of the pods that there are to be.
async fn observe(
    cluster: &StorageCluster,
    (present, sets): (Vec<String>, Vec<StatefulSetView>),
    names: &StorageNames,
    keys: &Keys,
    context: &Context,
) -> Result<StorageObservation, ReconcileError> {
    let kubernetes = &context.kubernetes;
    let label = (STORAGE_CLUSTER_LABEL, names.cluster.as_str());
    let pods = observe::pods(kubernetes, &names.namespace, label).await?;
    let (mut wrong_class, mut stranded) = (None, Vec::new());
    if pods.iter().any(|pod| pod.is_unscheduled) {
        let classes = observe::storage_classes(kubernetes).await?;
        wrong_class = class_trouble(cluster.spec.volume.storage_class_name.as_deref(), &classes);
        let found = observe::stranded_pods(kubernetes, &names.namespace, &pods, context.now());
        stranded = unless_forbidden(found.await)?.unwrap_or_default();
    }
    let mut shortage = None;
    if pods.iter().any(|pod| pod.is_unscheduled) && !has_formed(cluster) {
        let kube_nodes = unless_forbidden(observe::kube_node_labels(kubernetes).await)?;
        shortage = zone_shortage(&cluster.spec, &kube_nodes.unwrap_or_default());
    }
    let lost = unless_forbidden(observe::lost_kube_nodes(kubernetes, &pods, context.now()).await)?;
    let refused = observe::refused_pods(kubernetes, &names.namespace, &present, &pods).await;
    let view = cluster_view(cluster, &pods, keys, context).await;
    let outsiders = match &view {
        Ok(view) => outsiders(cluster, view, &pods, keys, context).await,
        Err(_) => Vec::new(),
    };
    Ok(StorageObservation {
        image: storage::image(cluster, &context.defaults).to_owned(),
        endpoint: endpoint(cluster),
        present,
        cluster: view,
        outsiders,
        has_served: false,
        founding: FoundingView::default(),
        class_trouble: wrong_class,
        zone_shortage: shortage,
        spread: None,
        refused,
        stranded,
        lost_kube_nodes: lost.unwrap_or_default(),
        store_trouble: None,
        sets,
        pods,
        object: cluster.clone(),
        now: context.now(),
    })
}

/// Asks every running pod, because a node that is still starting does not know whether the others have formed a cluster.
async fn founding(
    cluster: &StorageCluster,
    pods: &[PodView],
    keys: &Keys,
    context: &Context,
) -> Result<FoundingView, ReconcileError> {
    let names = StorageNames::of(cluster);
    let answers = pods.iter().filter(|pod| pod.is_running).map(|pod| async move {
        let view = admin(cluster, &pod.name, keys, context).cluster().await.ok()?;
        Some((pod.name.clone(), view.cluster_id))
    });
    let cluster_ids = join_all(answers).await.into_iter().flatten().collect();
    let selector = format!("{STORAGE_CLUSTER_LABEL}={}", names.cluster);
    let live: Vec<Pod> = context.kubernetes.list(&names.namespace, Some(&selector)).await?;
    let created = |pod: Pod| Some((pod.metadata.name?, pod.metadata.creation_timestamp?.0));
    Ok(FoundingView {
        cluster_ids,
        pods_created: live.into_iter().filter_map(created).collect(),
        volumes: absence::volumes(&names, context).await?,
    })
}

/// Which fields of the spec do not fit the volumes that exist already. The operator then creates nothing, because the storage nodes would
/// refuse to start.
async fn misfit(
    cluster: &StorageCluster,
    served: Option<&StorageClusterSpec>,
    names: &StorageNames,
    context: &Context,
) -> Result<Option<String>, ReconcileError> {
    let Some(message) = served.and_then(|served| mismatch(&cluster.spec, served)) else {
        return Ok(None);
    };
    let volumes = absence::volumes(names, context).await?;
    Ok((!volumes.is_empty()).then_some(message))
}

/// Keeps the spec in a Secret, for a Table that finds the volumes and no StorageCluster.
async fn record_served_spec(
    spec: &StorageClusterSpec,
    names: &StorageNames,
    context: &Context,
) -> Result<(), ReconcileError> {
    let text = serde_json::to_string(spec).unwrap_or_default();
    let secret = names.credentials_secret();
    let annotation = (SERVED_SPEC_ANNOTATION, text.as_str());
    let kubernetes = &context.kubernetes;
    kubernetes.annotate_secret(&names.namespace, &secret, annotation).await?;
    Ok(())
}

/// Writes the children: Secrets first, since pods wait for them, then Services, then pods.
async fn apply(
    cluster: &StorageCluster,
    standing: &Standing,
    names: &StorageNames,
    context: &Context,
) -> Result<(Keys, Vec<StatefulSetView>), ReconcileError> {
    let keys = secrets::keys(names, tls::authority(cluster, context).await?, context).await?;
    secrets::certificates(names, context).await?;
    context.kubernetes.converge(&keys.credentials(names)).await?;
    encryption::record(cluster, context).await?;
    let children = storage::children(cluster, &context.defaults, standing);
    let live = context.kubernetes.converge_all(&children).await?;
    let sets: Vec<StatefulSet> = live.of_kind("StatefulSet")?;
    let sets = sets.iter().map(observe::stateful_set_view).collect();
    Ok((keys, sets))
}

/// Asks the storage nodes for the state of the cluster, ready ones first, until one answers.
async fn cluster_view(
    cluster: &StorageCluster,
    pods: &[PodView],
    keys: &Keys,
    context: &Context,
) -> Result<ClusterView, String> {
    let mut running: Vec<&PodView> =
        pods.iter().filter(|pod| pod.is_running && !pod.is_terminating).collect();
    running.sort_by_key(|pod| !pod.is_ready);
    let mut why = "no storage node runs".to_owned();
    for pod in running {
        match admin(cluster, &pod.name, keys, context).cluster().await {
            Ok(view) => return Ok(view),
            Err(error) => why = error.to_string(),
        }
    }
    Err(why)
}

pub(super) fn admin(
    cluster: &StorageCluster,
    pod: &str,
    keys: &Keys,
    context: &Context,
) -> Arc<dyn AdminService> {
    let endpoint = Endpoint::admin(&StorageNames::of(cluster), pod, keys.authority.as_deref());
    context.clients.admin(&endpoint, &cluster.spec.region, keys.operator.access_key())
}

/// Has the storage nodes restore the tables of a lost cluster.
async fn bring_back<'a>(
    restore: &'a ClusterRestore,
    observed: &StorageObservation,
    keys: &Keys,
    context: &Context,
) -> Outcome<'a> {
    let Ok(time) = restore.restore_date_time.as_deref().map(str::parse).transpose() else {
        return Outcome::InvalidRestoreTime;
    };
    let ready = observed.pods.iter().find(|pod| pod.is_ready).map(|pod| pod.name.as_str());
    let admin = admin(&observed.object, ready.unwrap_or_default(), keys, context);
    let answer = admin.restore_cluster(&restore.location, time).await;
    let events = answer.as_ref().map(|begun| restore_events(observed, restore, begun));
    for event in events.unwrap_or_default() {
        context.kubernetes.publish(&observed.object.object_ref(&()), &event).await;
    }
    Outcome::Restore(restore, answer)
}
