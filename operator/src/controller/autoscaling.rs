//! Makes space when a disk fills, in the steps that `plan::autoscaling` decides on.

use kube::Resource as _;

use super::{Context, ReconcileError, absence, resize::have};
use crate::{
    children::storage::Standing,
    crd::StorageCluster,
    names::StorageNames,
    observe,
    plan::{
        EventDraft,
        absence::VolumeView,
        autoscaling::{self, RoomObservation, RoomStep},
        hibernation,
        replacement::volume_claim,
        storage_cluster::{Outcome, StorageObservation},
    },
    size::Size,
};

/// The object with the volumes and the nodes that autoscaling has given it. It is never written back.
pub(super) async fn grown(
    cluster: &StorageCluster,
    context: &Context,
) -> Result<StorageCluster, ReconcileError> {
    if cluster.spec.autoscaling.is_none() {
        return Ok(cluster.clone());
    }
    let names = StorageNames::of(cluster);
    let sets = observe::storage_sets(&context.kubernetes, &names).await?;
    let running: Size = sets.iter().map(|set| (set.rack.as_str(), set.replicas)).collect();
    let listed = observe::listed_nodes(&context.kubernetes, &names).await?;
    // The list comes first, so that an edit of a StatefulSet adds no nodes.
    let nodes = listed.unwrap_or(running);
    let volumes = volumes(&nodes, &names, context).await?;
    let spec = autoscaling::grown(&cluster.spec, &nodes, &volumes);
    Ok(StorageCluster { spec, ..cluster.clone() })
}

/// Takes the next step if a disk fills. `cluster` has the settings that its pods are to have. `is_settled` says that nothing else is
/// under way.
pub(super) async fn make_space<'a>(
    cluster: &'a StorageCluster,
    standing: &Standing,
    observed: &'a StorageObservation,
    is_settled: bool,
    context: &Context,
) -> Result<Outcome<'a>, ReconcileError> {
    let (spec, names) = (&cluster.spec, StorageNames::of(cluster));
    let view = observed.cluster.as_ref().ok().filter(|_| !hibernation::is_asked(cluster));
    let Some((view, filling)) = view.zip(view.and_then(|view| autoscaling::filling(spec, view)))
    else {
        return Ok(Outcome::AsPlanned);
    };
    let kubernetes = &context.kubernetes;
    let mut step = filling.step(&RoomObservation {
        spec,
        cluster: view,
        is_settled,
        volumes: &volumes(&standing.size, &names, context).await?,
        classes: &observe::storage_classes(kubernetes).await?,
        now: observed.now,
    });
    let done = match step.clone() {
        RoomStep::Grow { claim, size } => {
            match kubernetes.grow_claim(&names.namespace, &claim, &size).await {
                Ok(()) => Some(format!("the volumes grow to {size}")),
                // A quota, for example, may refuse it.
                Err(error) => {
                    step = RoomStep::Stuck(format!("{claim} cannot grow: {error}"));
                    None
                }
            }
        }
        RoomStep::AddNodes { per_rack } => {
            let more: Size = spec.racks.iter().map(|rack| (rack.name.as_str(), per_rack)).collect();
            have(standing.size.clone().and(&more), cluster, standing.clone(), context).await?;
            Some(format!("each rack grows to {per_rack} storage nodes"))
        }
        RoomStep::Wait | RoomStep::Stuck(_) => None,
    };
    if let Some(done) = done {
        let event = EventDraft::normal("MakingRoom", format!("{}: {done}", filling.words(spec)));
        kubernetes.publish(&cluster.object_ref(&()), &event).await;
    }
    Ok(Outcome::Filling(filling, spec, step))
}

/// The claims of these nodes. Others with the same labels are none of our business.
pub(super) async fn volumes(
    nodes: &Size,
    names: &StorageNames,
    context: &Context,
) -> Result<Vec<VolumeView>, ReconcileError> {
    let claims: Vec<String> = nodes.pods(names).iter().map(|pod| volume_claim(pod)).collect();
    let mut volumes = absence::volumes(names, context).await?;
    volumes.retain(|volume| claims.contains(&volume.name));
    Ok(volumes)
}
