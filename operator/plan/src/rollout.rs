//! Decides which storage node restarts next in a rolling update.
//!
//! Invariant 5: no pod is taken away while a replica group depends on it, and never two at once.

use super::{
    budget::{self, Excused},
    replacement::does_not_vote,
    storage_cluster::{ClusterView, PodView, StatefulSetView},
};

/// One step of a rolling update.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RolloutStep {
    /// Every pod runs the present template.
    Done,
    /// No restart is safe now, for this reason.
    Wait(String),
    /// Move the leaders of this node away.
    DrainLeaders {
        /// The pod, which is the name of the node.
        pod: String,
    },
    /// Evict this pod, if the disruption budget allows it: a drain may have taken another one since the pods were read. Its StatefulSet
    /// creates it again from the present template.
    EvictPod {
        /// The name of the pod to evict.
        pod: String,
        /// The uid, so that a newer pod of the same name is not evicted.
        uid: String,
    },
    /// Delete this pod, on which no replica group depends. The budget is closed because of this very pod.
    DeletePod {
        /// The name of the pod to delete.
        pod: String,
        /// The uid, so that a newer pod of the same name is not deleted.
        uid: String,
    },
}

/// `present` are the names of all pods that there are to be now.
pub fn plan(
    sets: &[StatefulSetView],
    pods: &[PodView],
    present: &[String],
    excused: Excused<'_>,
    cluster: Result<&ClusterView, &str>,
) -> RolloutStep {
    if sets.iter().any(|set| !set.template_is_observed) {
        return RolloutStep::Wait("a StatefulSet has not observed its new template yet".to_owned());
    }
    let is_due = |pod: &&PodView| is_outdated(pod, sets) && !excused.fenced.contains(&pod.name);
    let outdated: Vec<&PodView> = pods.iter().filter(is_due).collect();
    if outdated.is_empty() {
        return RolloutStep::Done;
    }
    if let Some(why) = budget::absent(pods, present) {
        return RolloutStep::Wait(why);
    }
    // No group depends on a node whose container cannot run (its image is missing, or it crashes). Without this rule a broken
    // template could never be replaced by a working one.
    if let Some(stuck) = outdated.iter().find(|pod| !pod.is_running) {
        return delete(stuck);
    }
    if let Some(why) = excused.obstacle() {
        return RolloutStep::Wait(why);
    }
    // Nor on a node that has lost its volume, or that has not joined yet. Its new pod may know how to, and the old one may not.
    if let Some(pod) = outdated.iter().find(|pod| is_outside(pod, cluster)) {
        return delete(pod);
    }
    match (budget::unwell(pods, cluster), cluster) {
        (None, Ok(cluster)) => next(&outdated, cluster),
        (why, _) => RolloutStep::Wait(why.unwrap_or_default()),
    }
}

/// Whether the cluster has formed, and this pod's node takes no part in it. One that serves does, even if the node that was asked has not
/// heard of it yet.
fn is_outside(pod: &PodView, cluster: Result<&ClusterView, &str>) -> bool {
    cluster.is_ok_and(|cluster| {
        let node = cluster.nodes.iter().find(|node| node.name == pod.name);
        node.map_or(!pod.is_ready && !cluster.cluster_id.is_empty(), does_not_vote)
    })
}

/// The node that leads the fewest groups restarts first, so that leaders move as seldom as possible. The name decides between
/// equals.
fn next(outdated: &[&PodView], cluster: &ClusterView) -> RolloutStep {
    let Some(pod) =
        outdated.iter().min_by_key(|pod| (leaders(&pod.name, cluster), pod.name.as_str()))
    else {
        return RolloutStep::Done;
    };
    let can_move = cluster
        .groups
        .iter()
        .any(|group| group.leader.as_deref() == Some(pod.name.as_str()) && group.voters.len() > 1);
    if can_move {
        return RolloutStep::DrainLeaders { pod: pod.name.clone() };
    }
    RolloutStep::EvictPod { pod: pod.name.clone(), uid: pod.uid.clone() }
}

pub(super) fn delete(pod: &PodView) -> RolloutStep {
    RolloutStep::DeletePod { pod: pod.name.clone(), uid: pod.uid.clone() }
}

fn leaders(node: &str, cluster: &ClusterView) -> usize {
    cluster.groups.iter().filter(|group| group.leader.as_deref() == Some(node)).count()
}

/// Whether a pod was created from an older template than the present one of its StatefulSet.
pub fn is_outdated(pod: &PodView, sets: &[StatefulSetView]) -> bool {
    sets.iter()
        .find(|set| set.rack == pod.rack)
        .is_some_and(|set| set.update_revision.is_some() && set.update_revision != pod.revision)
}

#[cfg(test)]
mod tests {
    use stator_admin_api::NodeState;

    use super::*;
    use crate::storage_cluster::tests::{World, world};

    fn check(change: impl FnOnce(&mut World), expected: RolloutStep) {
        let mut world = world();
        change(&mut world);
        let cluster = world.cluster.as_ref().map_err(String::as_str);
        let mut nodes = cluster.iter().flat_map(|cluster| &cluster.nodes);
        let leaving = nodes.find(|node| node.is_leaving).map(|node| node.name.as_str());
        let excused = Excused { leaving, fenced: &[] };
        let step = plan(&world.sets, &world.pods, &world.present, excused, cluster);
        assert_eq!(step, expected);
    }

    fn all_outdated(world: &mut World) {
        for set in &mut world.sets {
            set.update_revision = Some("new".to_owned());
        }
    }

    fn wait(why: &str) -> RolloutStep {
        RolloutStep::Wait(why.to_owned())
    }

    fn evict_pod(rack: &str) -> RolloutStep {
        RolloutStep::EvictPod {
            pod: format!("default-storage-{rack}-0"),
            uid: format!("uid-{rack}"),
        }
    }

    fn delete_pod(rack: &str) -> RolloutStep {
        RolloutStep::DeletePod {
            pod: format!("default-storage-{rack}-0"),
            uid: format!("uid-{rack}"),
        }
    }

    #[test]
    fn nothing_to_do_when_all_run_the_template() {
        check(|_| (), RolloutStep::Done);
    }

    #[test]
    fn a_follower_goes_first() {
        check(all_outdated, evict_pod("b"));
    }

    #[test]
    fn leaders_move_away_before_their_node_restarts() {
        check(
            |world| {
                all_outdated(world);
                world.pods[1].revision = Some("new".to_owned());
                world.pods[2].revision = Some("new".to_owned());
            },
            RolloutStep::DrainLeaders { pod: "default-storage-a-0".to_owned() },
        );
    }

    #[test]
    fn a_drained_leader_restarts() {
        check(
            |world| {
                all_outdated(world);
                world.pods[1].revision = Some("new".to_owned());
                world.pods[2].revision = Some("new".to_owned());
                world.cluster.as_mut().unwrap().groups[0].leader =
                    Some("default-storage-b-0".to_owned());
            },
            evict_pod("a"),
        );
    }

    #[test]
    fn a_single_node_has_nobody_to_hand_over_to() {
        check(
            |world| {
                all_outdated(world);
                world.sets.truncate(1);
                world.pods.truncate(1);
                world.present.truncate(1);
                let cluster = world.cluster.as_mut().unwrap();
                cluster.nodes.truncate(1);
                cluster.groups[0].voters.truncate(1);
            },
            evict_pod("a"),
        );
    }

    #[test]
    fn never_two_at_once() {
        check(
            |world| {
                all_outdated(world);
                world.pods[1].is_terminating = true;
            },
            wait("pod default-storage-b-0 is stopping"),
        );
        check(
            |world| {
                all_outdated(world);
                world.pods.remove(1);
            },
            wait("pod default-storage-b-0 does not exist yet"),
        );
        check(
            |world| {
                all_outdated(world);
                world.pods[1].is_ready = false;
            },
            wait("pod default-storage-b-0 is not ready"),
        );
    }

    #[test]
    fn not_while_a_member_is_behind() {
        check(
            |world| {
                all_outdated(world);
                world.cluster.as_mut().unwrap().under_replicated_groups = 2;
            },
            wait("2 replica groups have a lagging replica"),
        );
    }

    #[test]
    fn not_while_a_node_leaves_the_cluster() {
        check(
            |world| {
                all_outdated(world);
                world.cluster.as_mut().unwrap().nodes[2].is_leaving = true;
            },
            wait("storage node default-storage-c-0 leaves the cluster"),
        );
    }

    #[test]
    fn a_node_without_a_vote_goes_first() {
        check(
            |world| {
                all_outdated(world);
                world.pods[2].is_ready = false;
                let cluster = world.cluster.as_mut().unwrap();
                cluster.nodes[2].state = NodeState::NotVoting;
                cluster.under_replicated_groups = 1;
            },
            delete_pod("c"),
        );
    }

    #[test]
    fn a_node_that_has_not_joined_yet_goes_first() {
        check(
            |world| {
                all_outdated(world);
                world.pods[2].is_ready = false;
                world.cluster.as_mut().unwrap().nodes.pop();
            },
            delete_pod("c"),
        );
    }

    #[test]
    fn a_node_that_serves_is_no_outsider() {
        check(
            |world| {
                all_outdated(world);
                world.pods[0].is_ready = false;
                world.pods[0].revision = Some("new".to_owned());
                world.cluster.as_mut().unwrap().nodes.pop();
            },
            wait("pod default-storage-a-0 is not ready"),
        );
    }

    #[test]
    fn the_others_not_while_a_node_does_not_vote() {
        check(
            |world| {
                all_outdated(world);
                world.pods[2].revision = Some("new".to_owned());
                world.cluster.as_mut().unwrap().nodes[2].state = NodeState::NotVoting;
            },
            wait("storage node default-storage-c-0 is NotVoting"),
        );
    }

    #[test]
    fn not_blindly() {
        check(
            |world| {
                all_outdated(world);
                world.cluster = Err("refused".to_owned());
            },
            wait("the storage nodes do not answer: refused"),
        );
    }

    #[test]
    fn not_before_the_template_was_taken_up() {
        check(
            |world| {
                all_outdated(world);
                world.sets[2].template_is_observed = false;
            },
            wait("a StatefulSet has not observed its new template yet"),
        );
    }

    #[test]
    fn a_broken_template_can_be_replaced() {
        check(
            |world| {
                all_outdated(world);
                world.pods[1].is_ready = false;
                world.pods[1].is_running = false;
                world.cluster.as_mut().unwrap().under_replicated_groups = 1;
            },
            delete_pod("b"),
        );
    }
}
