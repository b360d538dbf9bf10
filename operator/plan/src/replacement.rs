//! Decides what to do about a storage node that has lost its volume.
//!
//! A node with an empty volume has forgotten its votes, so it takes no part in the cluster until the other nodes give it a new place.
//! The operator asks them for that, and only while all of them are well. A volume that may come back is a person's decision: the report
//! then has the command.

use std::time::Duration;

use jiff::Timestamp;
use stator_admin_api::NodeState;

use super::{
    Health,
    resize::LEVEL,
    rollout::is_outdated,
    storage_cluster::{ClusterView, NodeView, StorageObservation},
};
use crate::crd::{Reason, storage_cluster::NodeReplacement};

/// After this time without another complete group, somebody should look. A group with much data takes a while.
const DEADLINE: Duration = Duration::from_secs(3_600);
/// A node that was accepted may need so long to hear of it. If it has restarted meanwhile, the others have to be asked again.
const GRACE_PERIOD: Duration = Duration::from_secs(30);

/// A pod that cannot be scheduled because of its volume.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StrandedPod {
    /// The name of the pod and of its storage node.
    pub name: String,
    /// What has become of the volume.
    pub trouble: String,
}

/// The node that the others are to replace now.
pub(super) fn due(observed: &StorageObservation) -> Option<&str> {
    let lost = lost(observed)?;
    obstacle(observed, &lost.name).is_none().then_some(lost.name.as_str())
}

/// The health of a cluster with a lost volume; nothing if there is none.
pub(super) fn health(observed: &StorageObservation, available: bool) -> Option<Health> {
    let trouble = |message| Health::Recoverable { available, reason: Reason::VolumeLost, message };
    let progress =
        |message| Health::Progressing { available, reason: Reason::ReplacingNode, message };
    if let Some(NodeView { name, reason, .. }) = lost(observed) {
        let why = reason.as_deref().unwrap_or("it does not vote");
        return Some(match obstacle(observed, name) {
            None => progress(format!("storage node {name} is being replaced: {why}")),
            Some(obstacle) => trouble(format!(
                "storage node {name} has to be replaced ({why}), but the replacement waits because {obstacle}"
            )),
        });
    }
    if let Some(pod) = observed.stranded.first() {
        return Some(trouble(advice(observed, pod)));
    }
    let cluster = observed.cluster.as_ref().ok()?;
    let known = known(observed).filter(|known| !is_complete(known, cluster))?;
    let NodeReplacement { node, complete_groups, .. } = known;
    if unwell_other(observed, node).is_some() {
        // That is the greater trouble.
        return None;
    }
    let groups = cluster.groups.len();
    let message = format!(
        "storage node {node} is rebuilding its replicas: {complete_groups} of {groups} replica groups are complete"
    );
    Some(match age(known, observed.now) >= DEADLINE {
        false => progress(message),
        true => trouble(format!("{message}, with no progress for an hour")),
    })
}

/// What the status says of the replacement after this pass; nothing once every group has all its copies.
pub(super) fn follow(observed: &StorageObservation) -> Option<NodeReplacement> {
    let known = known(observed)?;
    let Ok(cluster) = &observed.cluster else {
        return Some(known.clone());
    };
    if is_complete(known, cluster) {
        return None;
    }
    let complete = complete_groups(cluster);
    Some(match complete > known.complete_groups {
        true => NodeReplacement {
            node: known.node.clone(),
            complete_groups: complete,
            since: format!("{:.0}", observed.now),
        },
        false => known.clone(),
    })
}

/// The status after the cluster has accepted to replace `node`.
pub fn accepted(node: &str, cluster: &ClusterView, now: Timestamp) -> NodeReplacement {
    let complete_groups = complete_groups(cluster);
    NodeReplacement { node: node.to_owned(), complete_groups, since: format!("{now:.0}") }
}

/// The health after the others have refused to replace `node`, for the reason `why`. Without one their release does not know how.
pub fn refused(
    observed: &StorageObservation,
    node: &str,
    why: Option<&str>,
    available: bool,
) -> Health {
    let namespace = observed.object.metadata.namespace.as_deref().unwrap_or_default();
    let outdated = observed
        .pods
        .iter()
        .find(|pod| pod.name != node && !pod.is_terminating && is_outdated(pod, &observed.sets));
    let message = match (why, outdated) {
        // An empty volume would not help.
        (Some(why), _) if observed.cluster.as_ref().is_ok_and(cannot_replace_nodes) => {
            format!("storage node {node} has to be replaced, and the others refuse: {why}")
        }
        (Some(why), _) => format!(
            "storage node {node} has to be replaced, and the others refuse: {why}. The operator retries. If the node's volume holds \
             nothing that you need, replace it with an empty one: {}",
            new_volume(node, namespace)
        ),
        (None, Some(pod)) => format!(
            "storage node {node} has to be replaced, and the others run a release that cannot do it. Restart them by hand, one after \
             the other; requests wait until each is back: kubectl delete pod {} --namespace={namespace}",
            pod.name
        ),
        (None, None) => format!(
            "storage node {node} has to be replaced, and the others run a release that cannot do it: update spec.image"
        ),
    };
    Health::Recoverable { available, reason: Reason::VolumeLost, message }
}

fn cannot_replace_nodes(cluster: &ClusterView) -> bool {
    cluster.format_level < LEVEL || cluster.groups.iter().any(|group| group.leader.is_none())
}

/// What a person can do for a pod whose volume does not let it start.
fn advice(observed: &StorageObservation, pod: &StrandedPod) -> String {
    let StrandedPod { name, trouble } = pod;
    let namespace = observed.object.metadata.namespace.as_deref().unwrap_or_default();
    match obstacle(observed, name) {
        None => format!(
            "storage node {name} cannot start, because {trouble}. If that volume is permanently lost, rebuild the node on an empty \
             one: {}",
            new_volume(name, namespace)
        ),
        Some(obstacle) => format!(
            "storage node {name} cannot start, because {trouble}. Keep its PersistentVolumeClaim for now, because {obstacle}"
        ),
    }
}

pub(super) fn new_volume(pod: &str, namespace: &str) -> String {
    format!("kubectl delete pvc/{} pod/{pod} --namespace={namespace}", volume_claim(pod))
}

/// The name of a storage pod's volume claim.
pub fn volume_claim(pod: &str) -> String {
    format!("data-{pod}")
}

/// The first node that has to be replaced, and was not accepted yet.
fn lost(observed: &StorageObservation) -> Option<&NodeView> {
    let accepted = known(observed).filter(|known| age(known, observed.now) < GRACE_PERIOD);
    let is_accepted = |node: &NodeView| accepted.is_some_and(|known| known.node == node.name);
    let mut nodes = observed.cluster.as_ref().ok()?.nodes.iter();
    nodes.find(|node| does_not_vote(node) && !is_accepted(node))
}

/// Whether the node's volume does not belong to the cluster.
pub(super) fn does_not_vote(node: &NodeView) -> bool {
    node.state == NodeState::NotVoting
}

/// Why the copies of `lost` cannot be made anew from the other nodes now.
fn obstacle(observed: &StorageObservation, lost: &str) -> Option<String> {
    let behind = || {
        let groups = &observed.cluster.as_ref().ok()?.groups;
        let behind = groups.iter().flat_map(|group| &group.behind).find(|name| *name != lost)?;
        Some(format!("{behind} has not caught up"))
    };
    unwell_other(observed, lost).or_else(behind)
}

/// Says which node beside `lost` is not ready.
fn unwell_other(observed: &StorageObservation, lost: &str) -> Option<String> {
    let Ok(cluster) = &observed.cluster else {
        return Some("no other storage node answers".to_owned());
    };
    // A node that has yet to join has no copies. Nothing waits for it, since it may wait for a kube node itself.
    let may_have_copies = |name: &str| {
        cluster.cluster_id.is_empty() || cluster.nodes.iter().any(|node| node.name == name)
    };
    let others = observed.present.iter().filter(|name| *name != lost);
    let mut others = others.filter(|name| may_have_copies(name)).peekable();
    if others.peek().is_none() {
        return Some("there is no other storage node".to_owned());
    }
    others.find_map(|name| {
        let node = cluster.nodes.iter().find(|node| node.name == *name);
        match node.map(|node| node.state) {
            Some(NodeState::Ready) => None,
            Some(state) => Some(format!("{name} is {state}")),
            None => Some(format!("{name} does not answer")),
        }
    })
}

fn known(observed: &StorageObservation) -> Option<&NodeReplacement> {
    observed.object.status.as_ref()?.replacement.as_ref()
}

fn is_complete(known: &NodeReplacement, cluster: &ClusterView) -> bool {
    let node = cluster.nodes.iter().find(|node| node.name == known.node);
    node.is_some_and(|node| node.state == NodeState::Ready) && cluster.under_replicated_groups == 0
}

fn complete_groups(cluster: &ClusterView) -> i64 {
    let behind = usize::try_from(cluster.under_replicated_groups).unwrap_or(usize::MAX);
    i64::try_from(cluster.groups.len().saturating_sub(behind)).unwrap_or(i64::MAX)
}

/// For how long the replacement has had no further complete group.
fn age(known: &NodeReplacement, now: Timestamp) -> Duration {
    let since: Timestamp = known.since.parse().unwrap_or(now);
    Duration::try_from(now.duration_since(since)).unwrap_or_default()
}

#[cfg(test)]
mod tests;
