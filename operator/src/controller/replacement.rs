//! Asks the storage nodes to replace one of them that has lost its volume.

use kube::Resource as _;

use super::{Context, storage_cluster::admin};
use crate::{
    children::secrets::Keys,
    plan::{
        EventDraft,
        storage_cluster::{Outcome, StorageObservation, StoragePlan},
    },
};

/// Has the other storage nodes give a new place in the cluster to the node that the plan names.
pub(super) async fn replace<'a>(
    observed: &StorageObservation,
    plan: &'a StoragePlan,
    keys: &Keys,
    context: &Context,
) -> Outcome<'a> {
    let Some(node) = plan.replace.as_deref() else { return Outcome::AsPlanned };
    let member = observed.pods.iter().find(|pod| pod.is_ready && pod.name != node);
    let Some(member) = member.filter(|_| observed.cluster.is_ok()) else {
        return Outcome::AsPlanned;
    };
    let answer = admin(&observed.object, &member.name, keys, context).replace_node(node).await;
    if let Ok(Some(volumes)) = &answer {
        let note = format!(
            "storage node {node} has lost its volume. It rebuilds its replicas on a new one (volume number {volumes})"
        );
        let event = EventDraft::normal("NodeReplaced", note);
        context.kubernetes.publish(&observed.object.object_ref(&()), &event).await;
    }
    Outcome::Replacement(node, answer.map(|volumes| volumes.is_some()))
}
