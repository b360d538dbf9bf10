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
        EventDraft, Health,
        absence::{SERVED_SPEC_ANNOTATION, mismatch},
        encryption::{has_begun, known, missing_key},
        founding::FoundingView,
        placement::zone_shortage,
        storage_cluster::{
            ClusterView, PodView, ReturningCluster, StatefulSetView, StorageObservation,
            StoragePlan, accepted, availability, has_formed, location, plan, unfinished,
            was_restored,
        },
        table::LATER,
        tls::{endpoint, without_certificate},
        volumes::class_trouble,
    },
    service::{AdminService, Endpoint, ServiceError},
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
    context.rests.storage.begin(&seen.metadata);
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
    let result = Box::pin(converge(&cluster, context)).await;
    if let Err(error) = &result {
        let status = cluster.status.clone().unwrap_or_default();
        report_failure(&cluster, status, error, context).await;
    }
    result
}

async fn converge(written: &StorageCluster, context: &Context) -> Result<Action, ReconcileError> {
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
    let mut plan = plan(&observed);
    match hold.or_else(|| Some((Reason::MasterKeyNotUsable, missing_key(&observed)?))) {
        Some((reason, message)) => plan.hold(reason, message),
        None => Box::pin(tls::advance(&observed, &mut plan, &keys, context)).await?,
    }
    pace(&mut plan, written, served.as_ref(), context);
    disrupt(&observed, &mut plan, &keys, context).await?;
    Box::pin(lineage::follow(&observed, &mut plan, &keys, context)).await;
    if let Some(restore) = plan.restore.clone() {
        bring_back(&restore, &observed, &mut plan, &keys, context).await;
    }
    if let Some(node) = plan.replace.clone() {
        replace(&node, &observed, &mut plan, &keys, context).await;
    }
    grow_volumes(&usable, &written.spec, &standing, &mut plan, context).await?;
    let has_served = plan.health == Health::Synced;
    make_space(&usable, &standing, &observed, &mut plan, context).await?;
    if let Some(step) = plan.resize.clone() {
        resize(&step, &usable, standing, &observed, &mut plan, &keys, context).await?;
    }
    context.kubernetes.label_claims(&names, cluster.spec.volume_claim_metadata.as_ref()).await?;
    if has_served && served.as_ref() != Some(&written.spec) {
        record_served_spec(&written.spec, &names, context).await?;
    }
    Box::pin(guests::admit(cluster, &mut plan, context)).await?;
    let seen = Seen::of(observed, keys).filter(|_| plan.is_settled());
    report(cluster, plan.status, &plan.health, context).await?;
    context.rests.storage.end(&written.metadata, seen, context);
    Ok(context.again(plan.again))
}

/// Counts `spec.restore` as done if the volumes have had it under an earlier object.
fn recall_restore(observed: &mut StorageObservation, served: Option<&StorageClusterSpec>) {
    let cluster = &mut observed.object;
    if let Some(restore) = cluster.spec.restore.clone().filter(|_| was_restored(cluster, served)) {
        cluster.status.get_or_insert_default().restore =
            Some(accepted(&restore, &[], observed.now));
    }
}

/// Postpones a rolling update that the spec has not asked for, while another cluster has one.
fn pace(
    plan: &mut StoragePlan,
    cluster: &StorageCluster,
    served: Option<&StorageClusterSpec>,
    context: &Context,
) {
    let (kind, now) = (StorageCluster::KIND, context.now());
    if plan.disturbs()
        && served == Some(&cluster.spec)
        && matches!(plan.health, Health::Progressing { available: true, .. })
        && let Some(waiting) = context.upgrades.wait(kind, &cluster.metadata, now)
    {
        plan.postpone(waiting);
    }
    context.upgrades.note(kind, &cluster.metadata, &plan.health, now);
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
async fn bring_back(
    restore: &ClusterRestore,
    observed: &StorageObservation,
    plan: &mut StoragePlan,
    keys: &Keys,
    context: &Context,
) {
    let time = restore.restore_date_time.as_deref().map(str::parse).transpose();
    let (Ok(time), Ok(view)) = (time, &observed.cluster) else {
        let message = "spec.restore.restoreDateTime: is not a valid timestamp".to_owned();
        plan.health = Health::Terminal { available: true, reason: Reason::InvalidSpec, message };
        return;
    };
    let ready = observed.pods.iter().find(|pod| pod.is_ready).map(|pod| pod.name.as_str());
    let admin = admin(&observed.object, ready.unwrap_or_default(), keys, context);
    let (available, reason) = (true, Reason::RestoreRefused);
    plan.again = Some(LATER);
    match admin.restore_cluster(&restore.location, time).await {
        Ok(ReturningCluster { tables, .. }) if unfinished(&tables).is_some() => {
            let message = unfinished(&tables).unwrap_or_default();
            plan.health = Health::Recoverable { available, reason, message };
        }
        Ok(ReturningCluster { tables, warnings }) => {
            let done = accepted(restore, &tables, observed.now);
            let when = done.restored_to.as_ref().map_or_else(String::new, |second| {
                format!(", those with point-in-time recovery to {second}")
            });
            plan.status.restore = Some(done);
            // From now on this is the cluster, and not the lost one.
            plan.status.cluster_id = Some(view.cluster_id.clone());
            plan.status.backup_location = location(&observed.object, &view.cluster_id, Some(view));
            let lost = tables.iter().filter(|table| table.problem.is_some()).count();
            let (all, from) = (tables.len(), &restore.location);
            let back = all - lost;
            let note = format!("{back} of {all} tables are being restored from {from}{when}");
            let event = match lost {
                0 => EventDraft::normal("TablesReturn", note),
                _ => EventDraft::warning(
                    "TablesReturn",
                    format!("{note}; status.restore has the others"),
                ),
            };
            context.kubernetes.publish(&observed.object.object_ref(&()), &event).await;
            if !warnings.is_empty() {
                let event = EventDraft::warning("RestoreWarnings", warnings.join("; "));
                context.kubernetes.publish(&observed.object.object_ref(&()), &event).await;
            }
        }
        Err(ServiceError::Refused { message, .. }) => {
            plan.health = Health::Terminal { available, reason, message };
        }
        Err(error) => {
            let message = error.to_string();
            plan.health = Health::Recoverable { available, reason, message };
        }
    }
}
