//! Decides about a storage cluster that is to have no pods for a while.
//!
//! Its StatefulSets get no replicas, and everything else stays: volumes, Secrets, Services and the list of nodes. All nodes stop at once,
//! which loses nothing, since every acknowledged write is on their disks.

use kube::ResourceExt as _;

use super::{
    Health,
    budget::Budget,
    fence,
    rollout::RolloutStep,
    storage_cluster::{SOON, StorageObservation, StoragePlan, status},
};
use crate::{
    crd::{Reason, StorageCluster, storage_cluster::StorageClusterStatus},
    names::HIBERNATION_ANNOTATION,
};

/// Whether the annotation asks for hibernation.
pub fn is_asked(cluster: &StorageCluster) -> bool {
    matches!(word(cluster), Some("on" | "true"))
}

/// The health of an object that needs this cluster; nothing while the cluster is awake. The status decides, since a paused cluster does
/// not follow its annotation.
pub fn of_dependent(cluster: &StorageCluster) -> Option<Health> {
    cluster.status.as_ref()?.hibernating_since.as_ref()?;
    Some(hibernated(cluster))
}

/// The plan while hibernation is asked for. It repairs nothing, and remembers what was under way.
pub(super) fn plan(observed: &StorageObservation) -> StoragePlan {
    let before = observed.object.status.clone().unwrap_or_default();
    let (health, again) = match observed.pods.len() {
        0 => (hibernated(&observed.object), None),
        pods => {
            let message = format!("{pods} storage nodes have yet to stop");
            (
                Health::Progressing { available: false, reason: Reason::Hibernating, message },
                Some(SOON),
            )
        }
    };
    let since = before.hibernating_since.unwrap_or_else(|| format!("{:.0}", observed.now));
    let status = StorageClusterStatus {
        hibernating_since: Some(since),
        fenced_nodes: fence::plan(observed).nodes,
        // A cluster without an image has never had pods, and may still begin with other nodes.
        image: before.image.map(|_| observed.image.clone()),
        ..status(observed, Vec::new())
    };
    StoragePlan {
        rollout: RolloutStep::Done,
        budget: Budget::default(),
        fence: None,
        may_restore: false,
        restore: None,
        replace: None,
        resize: None,
        health,
        status,
        again,
    }
}

/// Whether the nodes are starting after a hibernation.
pub(super) fn is_waking(cluster: &StorageCluster) -> bool {
    cluster.status.as_ref().is_some_and(|status| {
        status.hibernating_since.is_some()
            || status
                .progress
                .as_ref()
                .is_some_and(|progress| progress.step == Reason::Waking.as_str())
    })
}

/// The health of a cluster whose annotation has a word that means nothing.
pub(super) fn misspelt(cluster: &StorageCluster) -> Option<Health> {
    let word = word(cluster).filter(|word| !["on", "true", "off", "false"].contains(word))?;
    let message = format!("{HIBERNATION_ANNOTATION} is {word:?}, and has to be on or off");
    Some(Health::Terminal { available: true, reason: Reason::InvalidSpec, message })
}

fn word(cluster: &StorageCluster) -> Option<&str> {
    cluster.annotations().get(HIBERNATION_ANNOTATION).map(String::as_str)
}

fn hibernated(cluster: &StorageCluster) -> Health {
    let (name, namespace) = (cluster.name_any(), cluster.namespace().unwrap_or_default());
    let message = format!(
        "StorageCluster {name} hibernates, and its volumes keep the data. To wake it: \
         kubectl annotate storagecluster {name} {HIBERNATION_ANNOTATION}- --namespace={namespace}"
    );
    Health::Hibernated { message }
}

#[cfg(test)]
mod tests {
    use stator_admin_api::NodeState;

    use super::*;
    use crate::storage_cluster::tests::{annotate, later, observation, world};

    fn reason(observed: &mut StorageObservation, seconds: i64) -> &'static str {
        later(observed, seconds).health.words().0
    }

    /// A cluster that has served, and whose pods have ended.
    fn asleep() -> StorageObservation {
        let mut observed = observation(world());
        assert_eq!(reason(&mut observed, 0), "Synced");
        annotate(&mut observed, HIBERNATION_ANNOTATION, "on");
        assert_eq!(reason(&mut observed, 1), "Hibernating");
        observed.pods.clear();
        observed.cluster = Err("no storage node runs".to_owned());
        assert_eq!(reason(&mut observed, 2), "Hibernated");
        observed
    }

    #[test]
    fn waking_is_no_trouble_until_the_deadline() {
        let mut observed = asleep();
        assert_eq!(reason(&mut observed, 90_000), "Hibernated");
        annotate(&mut observed, HIBERNATION_ANNOTATION, "off");
        assert_eq!(reason(&mut observed, 90_001), "Waking");
        (observed.pods, observed.cluster) = (world().pods, world().cluster);
        observed.pods[2].is_ready = false;
        assert_eq!(reason(&mut observed, 90_010), "Waking");
        assert_eq!(reason(&mut observed, 90_610), "ProgressDeadlineExceeded");
        observed.pods[2].is_ready = true;
        assert_eq!(reason(&mut observed, 90_620), "Synced");
        assert_eq!(of_dependent(&observed.object), None);
    }

    #[test]
    fn other_volumes_are_noticed_after_waking() {
        let mut observed = asleep();
        annotate(&mut observed, HIBERNATION_ANNOTATION, "off");
        (observed.pods, observed.cluster) = (world().pods, world().cluster);
        observed.cluster.as_mut().unwrap().cluster_id = "another".to_owned();
        assert_eq!(reason(&mut observed, 3), "ClusterIdentityChanged");
    }

    #[test]
    fn nothing_is_repaired_while_the_nodes_stop() {
        let mut observed = observation(world());
        annotate(&mut observed, HIBERNATION_ANNOTATION, "on");
        observed.cluster.as_mut().unwrap().nodes[1].state = NodeState::NotVoting;
        observed.sets[1].update_revision = Some("new".to_owned());
        observed.object.spec.nodes_per_rack = 2;
        let plan = later(&mut observed, 0);
        assert_eq!((plan.rollout, plan.replace, plan.resize), (RolloutStep::Done, None, None));
    }

    #[test]
    fn a_word_that_means_nothing_is_reported() {
        let mut observed = observation(world());
        annotate(&mut observed, HIBERNATION_ANNOTATION, "yes");
        let health = later(&mut observed, 0).health;
        assert_eq!(health.words().1, "stator.dev/hibernation is \"yes\", and has to be on or off");
        assert!(health.is_available());
    }
}
