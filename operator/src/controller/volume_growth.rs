//! Lets the volumes of a storage cluster grow to the size in its spec.

use super::{Context, ReconcileError, autoscaling::volumes};
use crate::{
    children::storage::Standing,
    crd::{StorageCluster, StorageClusterSpec},
    names::StorageNames,
    observe,
    plan::{
        hibernation,
        storage_cluster::Outcome,
        volume_growth::{can_orphan_pods, is_less, plan as plan_growth, reached, refused},
    },
};

/// Takes the next step, if the spec asks for larger volumes. It disturbs no pod, so it waits for nothing else: the reason may be a full
/// disk. `written` is the spec without what autoscaling has added.
pub(super) async fn grow_volumes(
    cluster: &StorageCluster,
    written: &StorageClusterSpec,
    standing: &Standing,
    context: &Context,
) -> Result<Outcome<'static>, ReconcileError> {
    let (names, size) = (StorageNames::of(cluster), &cluster.spec.volume.size);
    let volumes = volumes(&standing.size, &names, context).await?;
    let reached = reached(&standing.sets, &volumes).unwrap_or(size);
    if hibernation::is_asked(cluster) || !is_less(reached, size) {
        return Ok(Outcome::Volumes { size: reached.to_owned(), growth: None });
    }
    let kubernetes = &context.kubernetes;
    let classes = observe::storage_classes(kubernetes).await?;
    let growth = plan_growth(size, &standing.sets, &volumes, &classes);
    let mut refusal = None;
    for claim in &growth.claims {
        // A quota, for example, may refuse it. The rest of the cluster goes on.
        if let Err(error) = kubernetes.grow_claim(&names.namespace, claim, size).await {
            refusal = Some(refused(claim, &error.to_string()));
        }
    }
    if let Some(rack) = growth.rack.as_ref().filter(|rack| can_orphan_pods(rack, &standing.sets)) {
        // A later pass creates it again.
        kubernetes.delete_set_around_pods(&names.namespace, &names.rack(rack)).await?;
    }
    let health = growth.conclude(refusal, written, reached);
    Ok(Outcome::Volumes { size: reached.to_owned(), growth: Some(health) })
}
