//! Gives a storage cluster the nodes that its spec asks for, in the steps that `plan::resize` decides on.

use futures::future::join_all;
use kube::Resource as _;
use stator_admin_api::NodeState;

use super::{
    Context, ReconcileError, absence,
    placement::{self, Age},
    storage_cluster::admin,
};
use crate::{
    children::{
        secrets::Keys,
        storage::{self, Standing, present},
    },
    crd::{StorageCluster, StorageClusterSpec},
    names::StorageNames,
    observe,
    plan::{
        EventDraft,
        replacement::volume_claim,
        resize::ResizeStep,
        storage_cluster::{
            ClusterView, NodeView, Outcome, PodView, StorageObservation, StoragePlan, has_formed,
        },
    },
    size::Size,
};

/// What the cluster has now. `served` is the last spec with which its volumes served.
pub(super) async fn standing(
    cluster: &StorageCluster,
    served: Option<&StorageClusterSpec>,
    names: &StorageNames,
    context: &Context,
) -> Result<Standing, ReconcileError> {
    let sets = observe::storage_sets(&context.kubernetes, names).await?;
    let listed = observe::listed_nodes(&context.kubernetes, names).await?;
    let wanted = Size::of(&cluster.spec);
    let served_size = served.map(Size::of);
    let mut size = present(listed.as_ref(), served_size.as_ref(), &wanted, &sets);
    let is_new = cluster.status.as_ref().is_none_or(|status| status.image.is_none());
    if size != wanted {
        let volumes = absence::volumes(names, context).await?;
        if is_new && (served.is_none() || volumes.is_empty()) {
            // The list may be that of a cluster which never formed, or whose volumes are gone.
            size = wanted;
        } else {
            // Kubernetes may have refused the StatefulSet of a new rack, and the spec does not ask for it any more.
            let is_real = |rack: &&str| {
                wanted.nodes_in(rack) > 0
                    || sets.iter().any(|set| set.rack == *rack)
                    || volumes.iter().any(|volume| volume.rack == *rack)
            };
            let racks = size.racks().filter(is_real);
            size = racks.map(|rack| (rack, size.nodes_in(rack))).collect();
        }
    }
    let image = storage::image(cluster, &context.defaults);
    let age = if sets.is_empty() && absence::volumes(names, context).await?.is_empty() {
        Age::New
    } else if served.is_none() && !has_formed(cluster) {
        Age::Unformed
    } else {
        Age::Formed
    };
    let (placement, spread) = placement::decide(cluster, age, context).await?;
    let standing = Standing::new(size, sets, listed.is_some(), image);
    let limits_memory =
        age == Age::New || observe::limits_memory(&context.kubernetes, names).await?;
    Ok(Standing { limits_memory, placement, spread, ..standing })
}

/// What the running pods say of themselves that the cluster does not list.
pub(super) async fn outsiders(
    cluster: &StorageCluster,
    view: &ClusterView,
    pods: &[PodView],
    keys: &Keys,
    context: &Context,
) -> Vec<NodeView> {
    let is_member = |pod: &PodView| view.nodes.iter().any(|node| node.name == pod.name);
    let outside = pods.iter().filter(|pod| pod.is_running && !pod.is_ready && !is_member(pod));
    let said = outside.map(|pod| async move {
        let own = admin(cluster, &pod.name, keys, context).cluster().await.ok()?;
        own.nodes.into_iter().find(|node| node.name == pod.name)
    });
    join_all(said).await.into_iter().flatten().collect()
}

/// Takes the planned step. `cluster` has the settings that its pods are to have.
pub(super) async fn resize<'a>(
    plan: &'a StoragePlan,
    cluster: &StorageCluster,
    standing: Standing,
    observed: &StorageObservation,
    keys: &Keys,
    context: &Context,
) -> Result<Outcome<'a>, ReconcileError> {
    let Some(step) = &plan.resize else { return Ok(Outcome::AsPlanned) };
    let names = StorageNames::of(cluster);
    match step {
        ResizeStep::Add => {
            let size = standing.size.clone().and(&Size::of(&cluster.spec));
            have(size, cluster, standing, context).await?;
        }
        ResizeStep::Remove(node) => return Ok(remove(node, observed, keys, context).await),
        ResizeStep::Keep(node) => {
            let Some(member) = member(observed, node) else { return Ok(Outcome::AsPlanned) };
            match admin(cluster, member, keys, context).keep_node(node).await {
                Ok(()) => {
                    let note = format!("storage node {node} stays, because the spec asks for it");
                    tell(observed, &EventDraft::normal("NodeStays", note), context).await;
                }
                // It may have left in this moment, and then starts anew.
                Err(error) => tracing::info!(node, %error, "cannot cancel a node's removal"),
            }
        }
        ResizeStep::Clear(node) => {
            if !is_out(node, observed, keys, context).await {
                return Ok(Outcome::AsPlanned);
            }
            let kubernetes = &context.kubernetes;
            let known = observed.object.status.as_ref().and_then(|status| status.resize.as_ref());
            let has_left = known.is_some_and(|known| known.leaving.as_ref() == Some(node));
            // The volume of a node that never joined may be from before, with the data of another cluster.
            if has_left {
                // Before the pod: the claim goes when the pod has ended. The other way round, it would stay if this operator ended between.
                kubernetes.delete_claim(&names.namespace, &volume_claim(node)).await?;
            }
            if Size::of(&cluster.spec).pods(&names).contains(node) {
                if let Some(pod) = observed.pods.iter().find(|pod| pod.name == *node) {
                    kubernetes.delete_pod(&names.namespace, node, &pod.uid).await?;
                }
            } else {
                let size = standing.size.clone().without(&names, node);
                have(size, cluster, standing, context).await?;
            }
            let note = if has_left {
                format!(
                    "storage node {node} is not in the cluster any more; its pod and its PersistentVolumeClaim were deleted"
                )
            } else {
                format!(
                    "storage node {node} had not joined the cluster; its pod was deleted, and its PersistentVolumeClaim {} stays",
                    volume_claim(node)
                )
            };
            tell(observed, &EventDraft::normal("NodeRemoved", note), context).await;
            return Ok(Outcome::Cleared(node));
        }
    }
    Ok(Outcome::AsPlanned)
}

/// Has the cluster exactly these pods.
pub(super) async fn have(
    size: Size,
    cluster: &StorageCluster,
    standing: Standing,
    context: &Context,
) -> Result<(), ReconcileError> {
    let children = storage::children(cluster, &context.defaults, &standing.resized(size));
    context.kubernetes.converge_all(&children).await?;
    Ok(())
}

/// Asks the cluster to do without `node`.
async fn remove<'a>(
    node: &'a str,
    observed: &StorageObservation,
    keys: &Keys,
    context: &Context,
) -> Outcome<'a> {
    let Some(member) = member(observed, node) else { return Outcome::AsPlanned };
    let answer = admin(&observed.object, member, keys, context).remove_node(node).await;
    if answer.is_ok() {
        let note =
            format!("storage node {node} moves its replicas to other nodes, and then leaves");
        tell(observed, &EventDraft::normal("NodeLeaves", note), context).await;
    }
    Outcome::Removal(node, answer)
}

/// A node that can be asked about `node`.
fn member<'a>(observed: &'a StorageObservation, node: &str) -> Option<&'a str> {
    let pod = observed.pods.iter().find(|pod| pod.is_ready && pod.name != node);
    pod.map(|pod| pod.name.as_str())
}

/// Whether `node` is certainly no member of the cluster. A node that has not heard of the latest members may say so by mistake, so all
/// members that serve have to agree.
async fn is_out(node: &str, observed: &StorageObservation, keys: &Keys, context: &Context) -> bool {
    let Ok(known) = &observed.cluster else { return false };
    let others =
        known.nodes.iter().filter(|other| other.name != node && other.state == NodeState::Ready);
    let answers = others.map(|other| async move {
        let answer = admin(&observed.object, &other.name, keys, context).cluster().await;
        answer.is_ok_and(|view| {
            view.cluster_id == known.cluster_id && view.nodes.iter().all(|found| found.name != node)
        })
    });
    let answers = join_all(answers).await;
    !answers.is_empty() && answers.into_iter().all(|agrees| agrees)
}

async fn tell(observed: &StorageObservation, event: &EventDraft, context: &Context) {
    context.kubernetes.publish(&observed.object.object_ref(&()), event).await;
}
