use stator_admin_api::NodeState;

use super::*;
use crate::{
    rollout::RolloutStep,
    storage_cluster::{
        StoragePlan,
        tests::{annotate, later, observation, world},
    },
};

const B: &str = "default-storage-b-0";
const C: &str = "default-storage-c-0";

fn fencing(nodes: &str) -> StorageObservation {
    let mut observed = observation(world());
    later(&mut observed, 0);
    annotate(&mut observed, FENCE_ANNOTATION, nodes);
    observed
}

fn step(plan: &StoragePlan) -> Option<(FenceAction, &str)> {
    plan.fence.as_ref().map(|step| (step.action, step.pod.as_str()))
}

/// The node `b` is fenced, and its new pod waits at the gate.
fn fenced() -> StorageObservation {
    let mut observed = fencing(B);
    later(&mut observed, 1);
    let pod = &mut observed.pods[1];
    (pod.is_gated, pod.is_running, pod.is_ready) = (true, false, false);
    observed
}

fn check_refusal(mut observed: StorageObservation, fenced: &[&str], part: &str) {
    let plan = later(&mut observed, 1);
    let (reason, message) = plan.health.words();
    assert!(reason == "FenceRefused" && message.contains(part), "{reason}: {message}");
    assert_eq!(plan.status.fenced_nodes, fenced);
}

#[test]
fn the_budget_closes_before_the_node_stops() {
    let mut observed = fencing(B);
    let first = later(&mut observed, 1);
    assert_eq!((step(&first), first.budget.pods_min), (None, 3));
    assert!(is_gated(&observed.object, "b") && !is_gated(&observed.object, "a"));
    observed.sets[1].template_is_observed = false;
    assert_eq!(step(&later(&mut observed, 2)), None, "the next pod would have no gate");
    observed.sets[1].template_is_observed = true;
    assert_eq!(step(&later(&mut observed, 3)), Some((FenceAction::Stop, B)));
}

/// Invariant 5.
#[test]
fn a_node_stays_if_a_drain_has_taken_another_meanwhile() {
    let mut observed = fencing(B);
    later(&mut observed, 1);
    observed.pods[2].is_terminating = true;
    let plan = later(&mut observed, 2);
    assert_eq!((step(&plan), plan.health.words().0), (None, "FenceRefused"));
}

#[test]
fn no_fence_costs_a_majority() {
    let no_majority = "1 replica groups would have no majority";
    check_refusal(fencing(&format!("{B}, {C}")), &[B], no_majority);
    check_refusal(fencing(&format!("[\"{C}\",\"{B}\"]")), &[C], no_majority);
    let mut behind = fencing(B);
    behind.cluster.as_mut().unwrap().groups[0].behind = vec![C.to_owned()];
    check_refusal(behind, &[], no_majority);
    let mut silent = fencing(B);
    silent.cluster = Err("refused".to_owned());
    check_refusal(silent, &[], "no storage node reports");
}

#[test]
fn a_wrong_name_is_told_with_the_right_ones() {
    check_refusal(fencing("b-0"), &[], "can name default-storage-a-0, default-storage-b-0");
}

#[test]
fn a_node_that_does_not_run_costs_nothing() {
    let mut observed = fencing(B);
    observed.pods[1].is_running = false;
    observed.cluster = Err("refused".to_owned());
    assert_eq!(later(&mut observed, 1).status.fenced_nodes, [B]);
}

#[test]
fn a_fence_stays_when_another_node_fails_and_says_what_that_costs() {
    let mut observed = fenced();
    observed.pods[2].is_ready = false;
    observed.cluster.as_mut().unwrap().groups[0].leader = None;
    let plan = later(&mut observed, 2);
    let (reason, message) = plan.health.words();
    assert_eq!((reason, step(&plan), plan.health.is_available()), ("NodeFenced", None, false));
    assert!(message.contains("c-0 is NotReady; replica groups have no majority"), "{message}");
    assert_eq!(plan.status.unwell_nodes[0].state, "Fenced");
}

#[test]
fn a_fenced_node_is_neither_rolled_nor_replaced_nor_removed() {
    let mut observed = fenced();
    observed.sets.iter_mut().for_each(|set| set.update_revision = Some("new".to_owned()));
    observed.cluster.as_mut().unwrap().nodes[1].state = NodeState::NotVoting;
    let plan = later(&mut observed, 2);
    assert_eq!(plan.rollout, RolloutStep::Wait(format!("storage node {B} is fenced")));
    assert_eq!(plan.replace, None);

    // The cluster has done without it, and the spec does not ask for it. Its pod and its claim would go.
    let mut observed = fenced();
    observed.object.spec.racks.retain(|rack| rack.name == "a");
    observed.cluster.as_mut().unwrap().nodes.truncate(1);
    observed.present.truncate(2);
    assert_eq!(later(&mut observed, 2).resize, None);
    annotate(&mut observed, FENCE_ANNOTATION, "");
    observed.pods[1].is_gated = false;
    assert!(later(&mut observed, 3).resize.is_some());
}

#[test]
fn the_other_pods_of_the_rack_may_start() {
    let mut observed = fenced();
    let name = "default-storage-b-1";
    observed.pods.push(PodView { name: name.to_owned(), ..observed.pods[1].clone() });
    assert_eq!(step(&later(&mut observed, 2)), Some((FenceAction::Ungate, name)));
}

#[test]
fn a_fence_ends_whatever_else_is_wrong() {
    let mut observed = fenced();
    observed.pods[0].is_terminating = true;
    annotate(&mut observed, FENCE_ANNOTATION, "");
    let plan = later(&mut observed, 2);
    assert_eq!(step(&plan), Some((FenceAction::Release, B)));
    assert!(plan.status.fenced_nodes.is_empty());
}
