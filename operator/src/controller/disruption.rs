//! Takes storage pods away as the plan says, and tells Kubernetes when others may.

use kube::Resource as _;

use super::{Context, ReconcileError, storage_cluster::admin};
use crate::{
    apply::{Eviction, Written},
    children::{secrets::Keys, storage},
    names::StorageNames,
    plan::{
        EventDraft,
        fence::{FenceAction, FenceStep},
        rollout::RolloutStep,
        storage_cluster::{Outcome, StorageObservation, StoragePlan},
    },
};

/// Writes the disruption budget, and then takes the planned step of a fence or of a rolling update.
pub(super) async fn disrupt(
    observed: &StorageObservation,
    plan: &StoragePlan,
    keys: &Keys,
    context: &Context,
) -> Result<Outcome<'static>, ReconcileError> {
    let (cluster, kubernetes) = (&observed.object, &context.kubernetes);
    let namespace = StorageNames::of(cluster).namespace;
    let budget = storage::disruption_budget(cluster, &context.defaults, &plan.budget);
    let (_, written) = kubernetes.converge(&budget).await?;
    if let Some(step) = &plan.fence {
        fence(step, &namespace, observed, context).await?;
    }
    let restarted = match &plan.rollout {
        RolloutStep::Done | RolloutStep::Wait(_) => None,
        RolloutStep::DrainLeaders { pod } => {
            match admin(cluster, pod, keys, context).drain_leaders(pod).await {
                Ok(moved) => tracing::info!(pod, moved, "leaders moved away"),
                Err(error) => {
                    return Ok(Outcome::RolloutObstacle(format!(
                        ", but the handover failed: {error}"
                    )));
                }
            }
            None
        }
        // Kubernetes refuses evictions until it has counted the pods for a new budget.
        RolloutStep::EvictPod { .. } if written == Written::Changed => None,
        RolloutStep::EvictPod { pod, uid } => {
            let obstacle = match kubernetes.evict_pod(&namespace, pod, uid).await? {
                Eviction::Accepted => None,
                Eviction::Postponed => Some(" when the disruption budget allows it".to_owned()),
                Eviction::Refused(why) => Some(format!(
                    ", but Kubernetes refuses to evict it ({why}). If no Kubernetes node is being drained, restart it with: \
                     kubectl delete pod {pod} --namespace={namespace}"
                )),
            };
            if let Some(obstacle) = obstacle {
                return Ok(Outcome::RolloutObstacle(obstacle));
            }
            Some(pod)
        }
        RolloutStep::DeletePod { pod, uid } => {
            kubernetes.delete_pod(&namespace, pod, uid).await?;
            Some(pod)
        }
    };
    if let Some(pod) = restarted {
        let note = format!("{pod} restarts with the current template");
        let event = EventDraft::normal("NodeRestart", note);
        kubernetes.publish(&cluster.object_ref(&()), &event).await;
    }
    Ok(Outcome::AsPlanned)
}

/// A node that stops moves its leaders away by itself. The operator does not wait for that, since a fence is for nodes that misbehave.
async fn fence(
    FenceStep { action, pod, uid }: &FenceStep,
    namespace: &str,
    observed: &StorageObservation,
    context: &Context,
) -> Result<(), ReconcileError> {
    let kubernetes = &context.kubernetes;
    let event = match action {
        FenceAction::Ungate => return Ok(kubernetes.ungate_pod(namespace, pod, uid).await?),
        FenceAction::Stop => {
            EventDraft::normal("NodeStopped", format!("{pod} stops because it is fenced"))
        }
        FenceAction::Release => EventDraft::normal("FenceLifted", format!("{pod} starts again")),
    };
    kubernetes.delete_pod(namespace, pod, uid).await?;
    kubernetes.publish(&observed.object.object_ref(&()), &event).await;
    Ok(())
}
