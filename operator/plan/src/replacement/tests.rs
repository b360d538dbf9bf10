use stator_admin_api::NodeState;

use super::*;
use crate::{
    crd::storage_cluster::StorageClusterStatus,
    storage_cluster::{
        plan,
        tests::{later, observation, world},
    },
};

const LOST: &str = "default-storage-c-0";

/// Three nodes, of which the last came back with an empty volume.
fn with_a_lost_volume() -> StorageObservation {
    let mut observed = observation(world());
    observed.object.metadata.namespace = Some("shop".to_owned());
    observed.pods[2].is_ready = false;
    let cluster = observed.cluster.as_mut().unwrap();
    cluster.nodes[2].state = NodeState::NotVoting;
    cluster.nodes[2].reason = Some("its volume is empty".to_owned());
    cluster.groups[0].behind = vec![LOST.to_owned()];
    cluster.under_replicated_groups = 1;
    observed
}

/// Checks which node is replaced, and the reason and a part of the message.
fn check(observed: &StorageObservation, replaced: Option<&str>, reason: &str, part: &str) {
    let plan = plan(observed);
    let (said, message) = plan.health.words();
    assert_eq!((plan.replace.as_deref(), said), (replaced, reason), "{message}");
    assert!(message.contains(part), "{message}");
}

#[test]
fn a_lost_volume_is_replaced_when_all_others_are_well() {
    check(&with_a_lost_volume(), Some(LOST), "ReplacingNode", "its volume is empty");
}

#[test]
fn a_lost_volume_waits_for_the_other_nodes() {
    let mut observed = with_a_lost_volume();
    observed.cluster.as_mut().unwrap().nodes[1].state = NodeState::Unreachable;
    check(&observed, None, "VolumeLost", "because default-storage-b-0 is Unreachable");

    let mut observed = with_a_lost_volume();
    let behind = &mut observed.cluster.as_mut().unwrap().groups[0].behind;
    behind.push("default-storage-a-0".to_owned());
    check(&observed, None, "VolumeLost", "default-storage-a-0 has not caught up");

    // Only the node with the empty volume answers, and it knows nobody.
    let mut observed = with_a_lost_volume();
    let cluster = observed.cluster.as_mut().unwrap();
    cluster.nodes.drain(..2);
    cluster.groups.clear();
    cluster.cluster_id.clear();
    check(&observed, None, "VolumeLost", "default-storage-a-0 does not answer");
}

/// It may wait for a kube node, and could not be taken back before the lost volume is replaced.
#[test]
fn a_lost_volume_does_not_wait_for_a_node_that_has_yet_to_join() {
    let mut observed = with_a_lost_volume();
    observed.present.push("default-storage-d-0".to_owned());
    check(&observed, Some(LOST), "ReplacingNode", "its volume is empty");
}

#[test]
fn two_lost_volumes_are_a_matter_for_a_person() {
    let mut observed = with_a_lost_volume();
    observed.cluster.as_mut().unwrap().nodes[0].state = NodeState::NotVoting;
    check(&observed, None, "VolumeLost", "default-storage-c-0 is NotVoting");
}

/// Has the replacement accepted at the epoch.
fn accept(observed: &mut StorageObservation) {
    let accepted = accepted(LOST, observed.cluster.as_ref().unwrap(), observed.now);
    let replacement = Some(accepted);
    observed.object.status =
        Some(StorageClusterStatus { replacement, ..StorageClusterStatus::default() });
}

#[test]
fn a_replaced_node_is_followed_until_every_group_is_complete() {
    let mut observed = with_a_lost_volume();
    accept(&mut observed);
    // It has not heard of its new place yet.
    check(&observed, None, "ReplacingNode", "0 of 1 replica groups are complete");
    let cluster = observed.cluster.as_mut().unwrap();
    cluster.nodes[2].state = NodeState::Ready;
    check(&observed, None, "ReplacingNode", "0 of 1 replica groups are complete");
    assert!(plan(&observed).status.replacement.is_some());
    let cluster = observed.cluster.as_mut().unwrap();
    cluster.under_replicated_groups = 0;
    cluster.groups[0].behind.clear();
    observed.pods[2].is_ready = true;
    let plan = plan(&observed);
    assert_eq!((plan.health, plan.status.replacement), (Health::Synced, None));
}

#[test]
fn a_node_that_gets_no_further_is_a_trouble_after_an_hour() {
    let mut observed = with_a_lost_volume();
    accept(&mut observed);
    let cluster = observed.cluster.as_mut().unwrap();
    cluster.nodes[2].state = NodeState::Ready;
    cluster.groups.push(cluster.groups[0].clone());
    cluster.under_replicated_groups = 2;
    assert_eq!(later(&mut observed, 3_599).health.words().0, "ReplacingNode");
    observed.cluster.as_mut().unwrap().under_replicated_groups = 1;
    later(&mut observed, 3_599);
    assert_eq!(later(&mut observed, 3_600).health.words().0, "ReplacingNode");
    assert_eq!(later(&mut observed, 3_599 + 3_600).health.words().0, "VolumeLost");
}

#[test]
fn an_accepted_node_that_never_votes_is_asked_for_again() {
    let mut observed = with_a_lost_volume();
    accept(&mut observed);
    assert_eq!(later(&mut observed, 29).replace, None);
    assert_eq!(later(&mut observed, 30).replace.as_deref(), Some(LOST));
}

#[test]
fn another_nodes_trouble_is_not_hidden_by_a_replacement() {
    let mut observed = with_a_lost_volume();
    accept(&mut observed);
    observed.pods[0].is_ready = false;
    let cluster = observed.cluster.as_mut().unwrap();
    cluster.nodes[2].state = NodeState::Ready;
    cluster.nodes[0].state = NodeState::Unreachable;
    let health = plan(&observed).health;
    assert!(health.words().1.contains("default-storage-a-0 is Unreachable"), "{health:?}");
}

/// A pod whose volume is gone, while the others may be well.
fn stranded() -> StorageObservation {
    let mut observed = with_a_lost_volume();
    observed.pods[2].is_unscheduled = true;
    observed.pods[2].is_running = false;
    observed.cluster.as_mut().unwrap().nodes[2].state = NodeState::Unreachable;
    let trouble = "its volume was deleted".to_owned();
    observed.stranded = vec![StrandedPod { name: LOST.to_owned(), trouble }];
    observed
}

#[test]
fn a_pod_without_its_volume_comes_with_the_command_that_gives_it_another() {
    let command =
        "kubectl delete pvc/data-default-storage-c-0 pod/default-storage-c-0 --namespace=shop";
    check(&stranded(), None, "VolumeLost", command);
    // The volume may be the last with some of the data.
    let mut observed = stranded();
    observed.cluster.as_mut().unwrap().nodes[0].state = NodeState::Unreachable;
    check(&observed, None, "VolumeLost", "Keep its PersistentVolumeClaim");
    let mut observed = stranded();
    observed.cluster = Err("no storage node runs".to_owned());
    let health = health(&observed, false).unwrap();
    assert!(health.words().1.contains("Keep its PersistentVolumeClaim"), "{health:?}");
}

#[test]
fn a_refusal_is_told_with_what_a_person_can_do() {
    let mut observed = with_a_lost_volume();
    let said = |observed: &StorageObservation, why: Option<&str>| {
        refused(observed, LOST, why, true).words().1.to_owned()
    };
    let message = said(&observed, Some("another node is being replaced"));
    assert!(message.contains("refuse: another node is being replaced."), "{message}");
    assert!(message.contains("kubectl delete pvc/data-default-storage-c-0 pod/"), "{message}");
    let mut leaderless = with_a_lost_volume();
    leaderless.cluster.as_mut().unwrap().groups[0].leader = None;
    assert!(said(&leaderless, Some("a majority is lost")).ends_with("a majority is lost"));
    observed.cluster.as_mut().unwrap().format_level = 1;
    let message = said(&observed, Some("Format level 2 is needed: run `stator raise-formats`"));
    assert!(message.ends_with("run `stator raise-formats`"), "{message}");
    assert!(said(&observed, None).contains("update spec.image"));
    // In the middle of an update from a release that cannot replace nodes, nothing else would get it on.
    for set in &mut observed.sets {
        set.update_revision = Some("new".to_owned());
    }
    let message = said(&observed, None);
    let command = "kubectl delete pod default-storage-a-0 --namespace=shop";
    assert!(message.ends_with(command), "{message}");
}
