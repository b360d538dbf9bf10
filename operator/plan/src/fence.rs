//! Decides about storage nodes that a person wants to keep from running, with their volumes as they are.
//!
//! A StatefulSet cannot leave out one of its pods. So the template of the rack gets a scheduling gate, and the pod of the node is deleted:
//! the next one never starts, with or without an operator. The operator takes the gate off the other pods of that rack.
//!
//! A fence takes two passes. The first notes it in the status and closes the disruption budget. The second looks at the replica groups
//! again, now that no drain can interfere, and stops the node.

use kube::ResourceExt as _;

use super::{
    Health,
    storage_cluster::{GroupView, PodView, StorageObservation, first},
};
use crate::{
    crd::{Reason, StorageCluster, storage_cluster::UnwellNode},
    names::{FENCE_ANNOTATION, HIBERNATION_ANNOTATION, StorageNames},
};

/// What becomes of the annotation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Fences {
    /// The nodes that are fenced after this pass.
    pub(super) nodes: Vec<String>,
    /// Why another one is not.
    refusal: Option<String>,
    pub(super) step: Option<FenceStep>,
}

/// What to do with a pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FenceStep {
    /// Whether to delete the pod or take its gate off.
    pub action: FenceAction,
    /// The name of the pod.
    pub pod: String,
    /// The pod's uid, so that a newer pod of that name stays untouched.
    pub uid: String,
}

/// The changes to a pod by which a fence begins or ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FenceAction {
    /// Delete the pod of a fenced node. The next one has the gate.
    Stop,
    /// Take the gate off a pod that has it only because another node of its rack is fenced.
    Ungate,
    /// Delete a pod with the gate after the last fence of its rack. The next one has none, and needs no further restart.
    Release,
}

/// Whether new pods of this rack get the scheduling gate.
pub fn is_gated(cluster: &StorageCluster, rack: &str) -> bool {
    let names = StorageNames::of(cluster);
    in_force(cluster).iter().any(|node| names.place(node).is_some_and(|(its, _)| its == rack))
}

pub(super) fn plan(observed: &StorageObservation) -> Fences {
    let before = in_force(&observed.object);
    let mut nodes: Vec<String> =
        before.iter().filter(|node| is_stopped(observed, node)).cloned().collect();
    let mut refusal = None;
    for node in asked(&observed.object) {
        if nodes.contains(&node) {
            continue;
        }
        match obstacle(observed, &node, &nodes) {
            None => nodes.push(node),
            Some(why) => {
                refusal.get_or_insert_with(|| format!("{node} is not fenced, because {why}"));
            }
        }
    }
    nodes.sort();
    let action = |pod: &PodView| {
        let set = observed.sets.iter().find(|set| set.rack == pod.rack)?;
        if pod.is_terminating || !set.template_is_observed {
            return None;
        }
        match (nodes.contains(&pod.name), pod.is_gated) {
            (true, false) => before.contains(&pod.name).then_some(FenceAction::Stop),
            (false, true) if is_gated(&observed.object, &pod.rack) => Some(FenceAction::Ungate),
            (false, true) => Some(FenceAction::Release),
            (true, true) | (false, false) => None,
        }
    };
    let step = observed.pods.iter().find_map(|pod| {
        Some(FenceStep { action: action(pod)?, pod: pod.name.clone(), uid: pod.uid.clone() })
    });
    Fences { nodes, refusal, step }
}

impl Fences {
    /// Nothing if the annotation names no node. A fence is `Degraded`, so that nobody forgets it: the data has one copy less.
    pub(super) fn health(
        &self,
        observed: &StorageObservation,
        unwell: &[UnwellNode],
        available: bool,
    ) -> Option<Health> {
        if let Some(message) = self.refusal.clone() {
            return Some(Health::Recoverable { available, reason: Reason::FenceRefused, message });
        }
        if self.nodes.is_empty() {
            return None;
        }
        let mut message = format!("fenced: {}", self.nodes.join(", "));
        let others: Vec<UnwellNode> =
            unwell.iter().filter(|node| !self.nodes.contains(&node.name)).cloned().collect();
        if !others.is_empty() {
            message = format!("{message}; also, {}", first(&others));
        }
        if !available {
            message.push_str("; replica groups have no majority");
        }
        let StorageNames { cluster, namespace } = StorageNames::of(&observed.object);
        let message = format!(
            "{message}. Updates, repairs and drains wait. To lift the fence: \
             kubectl annotate storagecluster {cluster} {FENCE_ANNOTATION}- --namespace={namespace}"
        );
        Some(Health::Recoverable { available, reason: Reason::NodeFenced, message })
    }
}

/// The names in the annotation. A list in JSON is read as well.
fn asked(cluster: &StorageCluster) -> Vec<String> {
    let text = cluster.annotations().get(FENCE_ANNOTATION).map_or("", String::as_str);
    let names = text.split(|c: char| c.is_whitespace() || ",;[]\"'".contains(c));
    names.filter(|name| !name.is_empty()).map(str::to_owned).collect()
}

/// The fences of the last pass that the annotation still asks for.
fn in_force(cluster: &StorageCluster) -> Vec<String> {
    let known = cluster.status.iter().flat_map(|status| &status.fenced_nodes);
    let asked = asked(cluster);
    known.filter(|node| asked.contains(node)).cloned().collect()
}

fn is_stopped(observed: &StorageObservation, node: &str) -> bool {
    !observed.pods.iter().any(|pod| pod.name == node && pod.is_running && !pod.is_terminating)
}

/// Why `node` cannot be fenced beside those that are (invariant 5).
fn obstacle(observed: &StorageObservation, node: &str, fenced: &[String]) -> Option<String> {
    if !observed.present.iter().any(|name| name == node) {
        let names = observed.present.join(", ");
        return Some(format!("there is no such storage node; {FENCE_ANNOTATION} can name {names}"));
    }
    if fenced.is_empty() && is_stopped(observed, node) {
        return None;
    }
    let instead = format!("{HIBERNATION_ANNOTATION}=on stops all nodes");
    let cluster = observed.cluster.as_ref().ok();
    let Some(cluster) = cluster.filter(|cluster| !cluster.groups.is_empty()) else {
        return Some(format!("no storage node reports whether a majority would remain; {instead}"));
    };
    let loses_majority = |group: &&GroupView| {
        let stays = |voter: &&String| {
            *voter != node
                && !fenced.contains(voter)
                && !group.behind.contains(voter)
                && observed.serves(voter)
        };
        group.voters.iter().any(|voter| voter == node)
            && group.voters.iter().filter(stays).count() * 2 <= group.voters.len()
    };
    let lost = cluster.groups.iter().filter(loses_majority).count();
    (lost > 0)
        .then(|| format!("{lost} replica groups would have no majority without it; {instead}"))
}

#[cfg(test)]
mod tests;
