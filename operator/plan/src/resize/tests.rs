use stator_admin_api::NodeState;

use super::*;
use crate::crd::Reason;
use crate::{
    Health,
    crd::storage_cluster::{Rack, StorageClusterStatus},
    storage_cluster::{
        PodView, plan,
        tests::{later, observation, world},
    },
};

const D: &str = "default-storage-d-0";

/// Three nodes that are well, and a fourth as the spec and the operator have it.
fn with_a_fourth(is_wanted: bool, has_pod: bool) -> StorageObservation {
    let mut observed = observation(world());
    observed.object.metadata.namespace = Some("shop".to_owned());
    if is_wanted {
        observed.object.spec.racks.push(Rack { name: "d".to_owned(), zone: None });
    }
    if has_pod {
        observed.present.push(D.to_owned());
        let pod = PodView { name: D.to_owned(), rack: "d".to_owned(), ..observed.pods[0].clone() };
        observed.pods.push(pod);
    }
    observed
}

/// Makes the fourth node a member.
fn join(observed: &mut StorageObservation) {
    let cluster = observed.cluster.as_mut().unwrap();
    let node = NodeView { name: D.to_owned(), ..cluster.nodes[0].clone() };
    cluster.nodes.push(node);
}

/// A node that is too many.
fn surplus() -> StorageObservation {
    let mut observed = with_a_fourth(false, true);
    join(&mut observed);
    observed
}

fn check(observed: &StorageObservation, step: Option<ResizeStep>, reason: &str, part: &str) {
    let plan = plan(observed);
    let (said, message) = plan.health.words();
    assert_eq!((plan.resize, said), (step, reason), "{message}");
    assert!(message.contains(part), "{message}");
}

fn remove() -> Option<ResizeStep> {
    Some(ResizeStep::Remove(D.to_owned()))
}

fn clear() -> Option<ResizeStep> {
    Some(ResizeStep::Clear(D.to_owned()))
}

#[test]
fn a_new_node_is_awaited_until_it_is_a_member() {
    check(&with_a_fourth(true, false), Some(ResizeStep::Add), "AddingNodes", "1 storage nodes");
    let mut observed = with_a_fourth(true, true);
    observed.pods[3].is_ready = false;
    observed.pods[3].trouble = Some("0/3 nodes are available".to_owned());
    check(&observed, None, "AddingNodes", "0/3 nodes are available");
    join(&mut observed);
    observed.pods[3].is_ready = true;
    check(&observed, None, "Synced", "");
}

#[test]
fn the_trouble_of_another_node_is_not_hidden_by_a_new_one() {
    let mut observed = with_a_fourth(true, true);
    observed.cluster.as_mut().unwrap().nodes[0].state = NodeState::Unreachable;
    observed.object.status = Some(StorageClusterStatus {
        cluster_id: Some("id".to_owned()),
        ..StorageClusterStatus::default()
    });
    check(&observed, None, "Recovering", "default-storage-a-0 is Unreachable");
}

#[test]
fn a_new_node_whose_volume_is_of_no_use_needs_a_person() {
    let mut observed = with_a_fourth(true, true);
    observed.pods[3].is_ready = false;
    let reason = Some("this node has left the cluster".to_owned());
    let state = NodeState::NotVoting;
    observed.outsiders =
        vec![NodeView { name: D.to_owned(), state, reason, ..NodeView::default() }];
    let command =
        "kubectl delete pvc/data-default-storage-d-0 pod/default-storage-d-0 --namespace=shop";
    check(&observed, None, "VolumeLost", command);
}

/// Invariant 5.
#[test]
fn a_node_leaves_only_while_nothing_else_goes_on() {
    check(&surplus(), remove(), "RemovingNode", "default-storage-d-0 has to leave");
    let waits = |change: fn(&mut StorageObservation), reason: &str, part: &str| {
        let mut observed = surplus();
        change(&mut observed);
        check(&observed, None, reason, part);
    };
    waits(|o| o.pods[1].is_ready = false, "Starting", "default-storage-b-0 is NotReady");
    waits(
        |o| o.cluster.as_mut().unwrap().under_replicated_groups = 1,
        "RemovingNode",
        "because some replica groups are under-replicated",
    );
    // Its own pod needs an update, too.
    waits(|o| o.sets[0].template_is_observed = false, "RollingUpdate", "has not observed");
    waits(|o| o.cluster.as_mut().unwrap().groups[0].leader = None, "Starting", "no leader");
}

#[test]
fn a_dead_node_can_leave() {
    let mut observed = surplus();
    observed.pods.pop();
    let cluster = observed.cluster.as_mut().unwrap();
    cluster.nodes[3].state = NodeState::Unreachable;
    cluster.groups[0].voters[2] = D.to_owned();
    cluster.groups[0].behind = vec![D.to_owned()];
    cluster.under_replicated_groups = 1;
    assert_eq!(plan(&observed).resize, remove());
}

#[test]
fn a_member_without_a_pod_of_ours_leaves_and_others_stay() {
    let mut observed = with_a_fourth(false, false);
    join(&mut observed);
    assert_eq!(plan(&observed).resize, remove());
    observed.cluster.as_mut().unwrap().nodes[3].name = "elsewhere".to_owned();
    check(&observed, None, "Synced", "");
}

#[test]
fn a_pod_goes_when_its_node_is_no_member() {
    check(&with_a_fourth(false, true), clear(), "RemovingNode", "");
    let mut observed = with_a_fourth(false, true);
    observed.cluster.as_mut().unwrap().nodes[1].state = NodeState::Unreachable;
    assert_eq!(plan(&observed).resize, None, "it might know better");
    observed.cluster = Err("no answer".to_owned());
    assert_eq!(plan(&observed).resize, None);
}

/// Has the cluster agreed at the epoch to do without the fourth node, which holds `replicas` copies.
fn leave(observed: &mut StorageObservation, replicas: u32) {
    let node = &mut observed.cluster.as_mut().unwrap().nodes[3];
    node.replicas = replicas;
    let resize = Some(accepted(observed, D));
    observed.object.status =
        Some(StorageClusterStatus { resize, ..StorageClusterStatus::default() });
}

#[test]
fn a_node_that_was_asked_a_moment_ago_counts_as_leaving() {
    let mut observed = surplus();
    leave(&mut observed, 2);
    for set in &mut observed.sets {
        set.update_revision = Some("new".to_owned());
    }
    check(&observed, None, "RemovingNode", "replicas of 2 replica groups");
    let rollout = plan(&observed).rollout;
    assert!(matches!(rollout, RolloutStep::Wait(why) if why.contains("leaves the cluster")));
    later(&mut observed, 30);
    assert_ne!(plan(&observed).health.words().0, "RemovingNode", "it was told to stay");
}

#[test]
fn a_node_that_hands_over_no_further_copy_is_a_trouble_after_an_hour() {
    let mut observed = surplus();
    leave(&mut observed, 2);
    observed.cluster.as_mut().unwrap().nodes[3].is_leaving = true;
    assert_eq!(later(&mut observed, 3_599).health.words().0, "RemovingNode");
    observed.cluster.as_mut().unwrap().nodes[3].replicas = 1;
    assert!(matches!(later(&mut observed, 3_600).health, Health::Progressing { .. }));
    assert!(matches!(later(&mut observed, 7_199).health, Health::Progressing { .. }));
    let plan = later(&mut observed, 7_200);
    assert!(
        matches!(plan.health, Health::Recoverable { reason: Reason::RemovingNode, .. }),
        "{plan:?}"
    );
}

#[test]
fn a_node_that_left_too_soon_starts_anew() {
    let mut observed = surplus();
    leave(&mut observed, 0);
    observed.object.spec.racks.push(Rack { name: "d".to_owned(), zone: None });
    observed.cluster.as_mut().unwrap().nodes[3].is_leaving = true;
    assert_eq!(plan(&observed).resize, Some(ResizeStep::Keep(D.to_owned())));
    observed.cluster.as_mut().unwrap().nodes.pop();
    observed.pods[3].is_ready = false;
    check(&observed, clear(), "AddingNodes", "");
}

#[test]
fn sizes_that_no_cluster_can_change_to_are_refused() {
    let refuses = |racks: &[&str], members: usize, part: &str| {
        let mut observed = observation(world());
        observed.cluster.as_mut().unwrap().nodes.truncate(members);
        observed.present.truncate(members);
        observed.pods.truncate(members);
        let rack = |name: &&str| Rack { name: (*name).to_owned(), zone: None };
        observed.object.spec.racks = racks.iter().map(rack).collect();
        let groups = &mut observed.cluster.as_mut().unwrap().groups;
        groups[0].voters.truncate(members);
        let plan = plan(&observed);
        assert_eq!(plan.resize, None);
        assert!(
            matches!(plan.health, Health::Terminal { reason: Reason::ResizeRefused, .. }),
            "{plan:?}"
        );
        assert!(plan.health.words().1.contains(part), "{plan:?}");
    };
    refuses(&["a"], 3, "keeps at least three");
    refuses(&["a", "b"], 1, "grows to three or more");
    refuses(&["b"], 1, "keeps that node");
}

#[test]
fn a_cluster_that_has_not_formed_keeps_its_first_size() {
    let mut observed = with_a_fourth(true, false);
    observed.cluster = Err("no answer".to_owned());
    check(
        &observed,
        None,
        "ResizeRefused",
        "kubectl delete storagecluster default --namespace=shop",
    );
    observed.has_served = true;
    check(&observed, None, "Starting", "");
}
