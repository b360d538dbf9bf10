//! Decides how a correction reaches a cluster that has never formed.
//!
//! A rolling update waits until all pods are ready, which never happens in such a cluster.
//! No replica group depends on them yet, so the operator
//! replaces them without waiting. It deletes only pods, and only when it is sure.

use std::collections::BTreeMap;

use jiff::Timestamp;

use super::{
    absence::VolumeView,
    rollout::{RolloutStep, delete, is_outdated},
    spread,
    storage_cluster::{PodView, StorageObservation, has_formed},
};

/// The scheduler's words for a pod that another pod's anti-affinity keeps unscheduled.
const KEPT_AWAY: &str = "existing pods anti-affinity";

/// What the operator reads about a cluster that has not served yet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FoundingView {
    /// The cluster id of each pod that answers, by its name. Empty if its node has no cluster.
    pub cluster_ids: BTreeMap<String, String>,
    /// When each pod was created, by its name.
    pub pods_created: BTreeMap<String, Timestamp>,
    /// The volume claims.
    pub volumes: Vec<VolumeView>,
}

/// The step in the place of the rolling update's. `None` if the cluster may have formed, or needs no step.
pub(super) fn step(observed: &StorageObservation) -> Option<RolloutStep> {
    let StorageObservation { founding: view, pods, sets, .. } = observed;
    let has_shown_life = has_formed(&observed.object)
        || observed.has_served
        || pods.iter().any(|pod| pod.is_ready)
        || observed.cluster.iter().any(|cluster| !cluster.cluster_id.is_empty())
        || view.cluster_ids.values().any(|id| !id.is_empty());
    if has_shown_life
        || sets.iter().any(|set| !set.template_is_observed)
        || pods.iter().any(|pod| pod.is_terminating)
    {
        return None;
    }
    // Pending pods first: one of them would take the place of a running pod, and keep the others away with its old rules.
    let outdated = pods.iter().filter(|pod| is_outdated(pod, sets));
    let Some(pod) = outdated.min_by_key(|pod| (pod.is_running, !pod.is_unscheduled)) else {
        return pods.iter().find(|pod| is_overlooked(pod, observed)).map(delete);
    };
    let silent =
        pods.iter().find(|pod| pod.is_running && !view.cluster_ids.contains_key(&pod.name));
    Some(match silent {
        Some(silent) if pod.is_running && !lacks_a_founder(observed) => RolloutStep::Wait(format!(
            "pod {} does not answer, so the cluster may have formed. If it has never served, apply the new settings with: \
                 kubectl delete pod {} --namespace={}",
            silent.name,
            pod.name,
            observed.object.metadata.namespace.as_deref().unwrap_or_default()
        )),
        _ => delete(pod),
    })
}

/// Whether a node has never had a volume. A cluster begins only with all its nodes. Claims from before this object prove nothing.
fn lacks_a_founder(observed: &StorageObservation) -> bool {
    let volumes = &observed.founding.volumes;
    let Some(begun) = &observed.object.metadata.creation_timestamp else { return false };
    volumes.iter().all(|volume| volume.created >= Some(begun.0))
        && volumes.iter().any(|volume| volume.capacity.is_none())
}

/// Whether the pod may be waiting for a predecessor of a scheduled pod. When that one goes, the scheduler can take five minutes to
/// try again. A new pod is tried at once, and is younger than the scheduled ones, so this ends.
fn is_overlooked(pod: &PodView, observed: &StorageObservation) -> bool {
    let created = |pod: &PodView| observed.founding.pods_created.get(&pod.name);
    let scheduled = observed.pods.iter().filter(|other| other.kube_node.is_some());
    pod.is_unscheduled
        && pod.trouble.as_ref().is_some_and(|why| why.contains(KEPT_AWAY))
        && spread::is_relaxed(&observed.object.spec, observed.spread)
        && created(pod).is_some_and(|own| scheduled.filter_map(created).any(|other| own <= other))
}

#[cfg(test)]
mod tests {
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

    use super::*;
    use crate::storage_cluster::{
        plan,
        tests::{observation, world},
    };

    /// Three outdated pods run, and each says that it has no cluster.
    #[track_caller]
    fn check(change: impl FnOnce(&mut StorageObservation), deletes: bool) {
        let mut observed = observation(world());
        observed.object.metadata.creation_timestamp = Some(Time(Timestamp::UNIX_EPOCH));
        let cluster = observed.cluster.as_mut().unwrap();
        (cluster.cluster_id, cluster.groups) = Default::default();
        for (pod, set) in observed.pods.iter_mut().zip(&mut observed.sets) {
            (pod.is_ready, set.update_revision) = (false, Some("new".to_owned()));
            observed.founding.cluster_ids.insert(pod.name.clone(), String::new());
        }
        change(&mut observed);
        let step = plan(&observed).rollout;
        assert_eq!(matches!(step, RolloutStep::DeletePod { .. }), deletes, "{step:?}");
    }

    #[test]
    fn running_pods_are_replaced_also_while_a_quota_refuses_another() {
        check(|_| (), true);
        check(|observed| drop(observed.pods.pop()), true);
        check(|observed| observed.pods[1].is_terminating = true, false);
    }

    #[test]
    fn any_sign_of_a_cluster_stops_it() {
        let id = || "id".to_owned();
        check(|observed| observed.has_served = true, false);
        check(|observed| observed.pods[2].is_ready = true, false);
        check(
            |observed| observed.object.status.get_or_insert_default().cluster_id = Some(id()),
            false,
        );
        check(|observed| *observed.founding.cluster_ids.values_mut().last().unwrap() = id(), false);
    }

    #[test]
    fn silence_is_doubt_unless_a_claim_of_this_object_was_never_bound() {
        for (capacity, second, deletes) in
            [(Some("1Gi"), 0, false), (None, -1, false), (None, 0, true)]
        {
            let silence = |observed: &mut StorageObservation| {
                observed.founding.cluster_ids.pop_last();
                observed.founding.volumes.push(VolumeView {
                    capacity: capacity.map(str::to_owned),
                    created: Timestamp::from_second(second).ok(),
                    ..VolumeView::default()
                });
            };
            check(silence, deletes);
        }
    }
}
