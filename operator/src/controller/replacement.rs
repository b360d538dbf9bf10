//! Asks the storage nodes to replace one of them that has lost its volume.

use kube::Resource as _;

use super::{Context, storage_cluster::admin};
use crate::{
    children::secrets::Keys,
    plan::{
        EventDraft, Health,
        replacement::{accepted, refused},
        storage_cluster::{StorageObservation, StoragePlan},
        table::LATER,
    },
    service::ServiceError,
};

/// Has the other storage nodes give `node` a new place in the cluster, and puts their answer into the plan.
pub(super) async fn replace(
    node: &str,
    observed: &StorageObservation,
    plan: &mut StoragePlan,
    keys: &Keys,
    context: &Context,
) {
    let member = observed.pods.iter().find(|pod| pod.is_ready && pod.name != node);
    let (Some(member), Ok(view)) = (member, &observed.cluster) else {
        return;
    };
    let available = matches!(plan.health, Health::Progressing { available: true, .. });
    let refused = |why: Option<&str>| refused(observed, node, why, available);
    match admin(&observed.object, &member.name, keys, context).replace_node(node).await {
        Ok(Some(volumes)) => {
            plan.status.replacement = Some(accepted(node, view, observed.now));
            let note = format!(
                "storage node {node} has lost its volume. It rebuilds its replicas on a new one (volume number {volumes})"
            );
            let event = EventDraft::normal("NodeReplaced", note);
            context.kubernetes.publish(&observed.object.object_ref(&()), &event).await;
            return;
        }
        Ok(None) => plan.health = refused(None),
        Err(ServiceError::Refused { message, .. }) => plan.health = refused(Some(&message)),
        Err(error) => {
            if let Health::Progressing { message, .. } = &mut plan.health {
                *message = format!("{message}; the last request failed: {error}");
            }
        }
    }
    plan.again = Some(LATER);
}
