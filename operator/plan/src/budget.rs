//! Decides whether a storage pod may be evicted now.
//!
//! Kubernetes knows only whether pods are ready, and a pod is ready before its replicas have caught up. So the operator closes the
//! disruption budget while a replica group lacks a copy. Rolling updates evict pods, too, so Kubernetes lets only one of an update and a
//! drain take the next pod (invariant 5).

use std::{borrow::Cow, collections::BTreeSet};

use stator_admin_api::NodeState;

use super::{
    rollout::is_outdated,
    storage_cluster::{ClusterView, NodeView, PodView, StorageObservation},
};

/// What the PodDisruptionBudget of a storage cluster is to say.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Budget {
    /// So many pods have to stay ready.
    pub pods_min: usize,
    /// Whether a pod that is not ready may go nevertheless.
    pub lets_unready_go: bool,
    /// Why no ready pod may go.
    pub obstacle: Option<String>,
}

/// The nodes that are out of service on purpose.
#[derive(Clone, Copy, Debug, Default)]
pub struct Excused<'a> {
    /// The node that leaves the cluster.
    pub leaving: Option<&'a str>,
    /// The nodes that a fence keeps from running.
    pub fenced: &'a [String],
}

impl Excused<'_> {
    /// Why no other node may be disturbed.
    pub(super) fn obstacle(&self) -> Option<String> {
        let fenced = self.fenced.first().map(|node| format!("storage node {node} is fenced"));
        fenced
            .or_else(|| self.leaving.map(|node| format!("storage node {node} leaves the cluster")))
    }
}

/// The cluster without the nodes that are away and whose copies were made anew on others. No update and no drain waits for these.
pub(super) fn without_empty_nodes(observed: &StorageObservation) -> Cow<'_, StorageObservation> {
    let Ok(cluster) = &observed.cluster else { return Cow::Borrowed(observed) };
    // The present template may be what such a pod needs, so the update has to see it.
    let is_stuck =
        |pod: &PodView| !pod.is_running && !pod.is_terminating && is_outdated(pod, &observed.sets);
    let is_empty = |node: &&NodeView| {
        node.state == NodeState::Unreachable
            && !observed.serves(&node.name)
            && cluster.groups.iter().all(|group| !group.voters.contains(&node.name))
            && !observed.pods.iter().any(|pod| pod.name == node.name && is_stuck(pod))
    };
    let mut rest = Cow::Borrowed(observed);
    for NodeView { name, .. } in cluster.nodes.iter().filter(is_empty) {
        let rest = rest.to_mut();
        rest.pods.retain(|pod| pod.name != *name);
        rest.present.retain(|present| present != name);
        if let Ok(cluster) = &mut rest.cluster {
            cluster.nodes.retain(|node| node.name != *name);
        }
    }
    rest
}

/// `coming` is the number of pods that this pass adds.
pub(super) fn plan(observed: &StorageObservation, excused: Excused<'_>, coming: usize) -> Budget {
    let cluster = observed.cluster.as_ref().map_err(String::as_str);
    let obstacle = excused
        .obstacle()
        .or_else(|| absent(&observed.pods, &observed.present))
        .or_else(|| unwell(&observed.pods, cluster))
        .or_else(|| (coming > 0).then(|| "storage nodes are being added".to_owned()));
    let pods = observed.present.len() + coming;
    match obstacle {
        None => Budget { pods_min: pods.saturating_sub(1), lets_unready_go: false, obstacle },
        Some(_) => Budget { pods_min: pods, lets_unready_go: may_unready_go(observed), obstacle },
    }
}

/// Says which pod is stopping or missing. `present` are the names of all pods that there are to be.
pub(super) fn absent(pods: &[PodView], present: &[String]) -> Option<String> {
    if let Some(pod) = pods.iter().find(|pod| pod.is_terminating) {
        return Some(format!("pod {} is stopping", pod.name));
    }
    let missing = present.iter().find(|name| pods.iter().all(|pod| pod.name != **name))?;
    Some(format!("pod {missing} does not exist yet"))
}

/// Says why a replica group may lack a copy.
pub(super) fn unwell(pods: &[PodView], cluster: Result<&ClusterView, &str>) -> Option<String> {
    if let Some(pod) = pods.iter().find(|pod| !pod.is_ready) {
        return Some(format!("pod {} is not ready", pod.name));
    }
    let cluster = match cluster {
        Ok(cluster) => cluster,
        Err(why) => return Some(format!("the storage nodes do not answer: {why}")),
    };
    if let Some(node) = cluster.nodes.iter().find(|node| node.state != NodeState::Ready) {
        return Some(format!("storage node {} is {}", node.name, node.state));
    }
    let behind = cluster.under_replicated_groups;
    (behind > 0).then(|| format!("{behind} replica groups have a lagging replica"))
}

/// A broken pod must not hold up the drain of its kube node. But a pod that is not ready may still vote, so it goes only if it is the
/// only node in trouble, or if no pod serves anyway.
fn may_unready_go(observed: &StorageObservation) -> bool {
    let serves = |name: &&String| observed.serves(name);
    if !observed.present.iter().any(|name| serves(&name)) {
        return true;
    }
    let Ok(cluster) = &observed.cluster else { return false };
    let behind = cluster.groups.iter().flat_map(|group| &group.behind);
    let away = observed.present.iter().filter(|name| !serves(name));
    away.chain(behind).collect::<BTreeSet<_>>().len() == 1
}

#[cfg(test)]
mod tests {
    use stator_admin_api::NodeState;

    use crate::{
        crd::storage_cluster::Rack,
        rollout::RolloutStep,
        storage_cluster::{
            NodeView, PodView, StorageObservation, plan,
            tests::{observation, world},
        },
    };

    /// `expected` are the pods that have to stay, and whether one that is not ready may go.
    fn check(change: impl FnOnce(&mut StorageObservation), expected: (usize, bool), why: &str) {
        let mut observed = observation(world());
        change(&mut observed);
        let plan = plan(&observed);
        assert_eq!((plan.budget.pods_min, plan.budget.lets_unready_go), expected);
        assert_eq!(plan.status.drain_obstacle.unwrap_or_default(), why);
        assert_eq!(plan.again.is_some(), !why.is_empty(), "a closed budget has to open soon");
    }

    fn fall_behind(observed: &mut StorageObservation, rack: &str) {
        let cluster = observed.cluster.as_mut().unwrap();
        cluster.groups[0].behind.push(format!("default-storage-{rack}-0"));
        cluster.under_replicated_groups = 1;
    }

    #[test]
    fn one_pod_of_a_whole_cluster_may_go() {
        check(|_| (), (2, false), "");
    }

    #[test]
    fn none_goes_while_a_ready_pod_is_behind() {
        let why = "1 replica groups have a lagging replica";
        check(|observed| fall_behind(observed, "b"), (3, true), why);
    }

    #[test]
    fn none_goes_while_a_copy_moves() {
        check(
            |observed| observed.cluster.as_mut().unwrap().under_replicated_groups = 1,
            (3, false),
            "1 replica groups have a lagging replica",
        );
    }

    #[test]
    fn none_goes_blindly() {
        let why = "the storage nodes do not answer: refused";
        check(|observed| observed.cluster = Err("refused".to_owned()), (3, false), why);
    }

    #[test]
    fn a_pod_that_is_gone_still_counts() {
        let why = "pod default-storage-c-0 does not exist yet";
        check(|observed| observed.pods.truncate(2), (3, true), why);
    }

    #[test]
    fn pods_count_before_they_are_added() {
        let rack = Rack { name: "d".to_owned(), zone: None };
        let why = "storage nodes are being added";
        check(|observed| observed.object.spec.racks.push(rack), (4, false), why);
    }

    #[test]
    fn a_broken_pod_goes_unless_another_node_is_in_trouble() {
        let why = "pod default-storage-a-0 is not ready";
        let broken = |observed: &mut StorageObservation, behind: &str| {
            observed.pods[0].is_ready = false;
            fall_behind(observed, behind);
        };
        check(|observed| broken(observed, "a"), (3, true), why);
        check(|observed| broken(observed, "b"), (3, false), why);
    }

    #[test]
    fn nothing_waits_for_a_lost_node_once_its_copies_are_elsewhere() {
        let name = "default-storage-d-0".to_owned();
        let mut observed = observation(world());
        observed.object.spec.racks.push(Rack { name: "d".to_owned(), zone: None });
        observed.present.push(name.clone());
        let pod = observed.pods[0].clone();
        observed.pods.push(PodView { name: name.clone(), is_terminating: true, ..pod });
        observed.sets[1].update_revision = Some("new".to_owned());
        let state = NodeState::Unreachable;
        let node = NodeView { name: name.clone(), state, ..NodeView::default() };
        observed.cluster.as_mut().unwrap().nodes.push(node);
        let free = plan(&observed);
        assert!(matches!(free.rollout, RolloutStep::EvictPod { .. }), "{:?}", free.rollout);
        assert_eq!((free.budget.pods_min, free.budget.obstacle), (2, None));

        observed.cluster.as_mut().unwrap().groups[0].voters[2] = name;
        let held = plan(&observed);
        assert!(matches!(held.rollout, RolloutStep::Wait(_)), "{:?}", held.rollout);
        assert_eq!(held.budget.pods_min, 4);
    }

    #[test]
    fn a_cluster_that_serves_nothing_holds_up_no_drain() {
        let down = |observed: &mut StorageObservation| {
            observed.pods.iter_mut().for_each(|pod| pod.is_ready = false);
            observed.cluster = Err("refused".to_owned());
        };
        check(down, (3, true), "pod default-storage-a-0 is not ready");
    }
}
