//! Decides what to say about a kube node that does not come back.
//!
//! Kubernetes starts no second pod of a StatefulSet while the first one may still run, and it cannot tell a dead machine from one that is cut
//! off. Nor can the operator, so a person has to say that the machine is gone.

use jiff::{SignedDuration, Timestamp};

use super::{Health, storage_cluster::StorageObservation};
use crate::crd::Reason;

/// As long as Kubernetes waits before it evicts pods, which is more than a reboot takes.
const GRACE_PERIOD: SignedDuration = SignedDuration::from_mins(5);

/// Whether a kube node counts as lost that has not been ready since that time.
pub fn is_lost(unready_since: Timestamp, now: Timestamp) -> bool {
    now.duration_since(unready_since) >= GRACE_PERIOD
}

/// The health of a cluster with a pod on a lost kube node; nothing if there is none.
pub(super) fn health(observed: &StorageObservation, available: bool) -> Option<Health> {
    let message = observed.pods.iter().find_map(|pod| {
        let lost = pod.kube_node.as_ref().filter(|node| observed.lost_kube_nodes.contains(node))?;
        Some(format!(
            "storage node {} is on the Kubernetes node {lost}, which has not been ready for {} minutes or more; if that machine is permanently \
             down, let the pod start elsewhere: kubectl delete node {lost}",
            pod.name,
            GRACE_PERIOD.as_mins()
        ))
    })?;
    Some(Health::Recoverable { available, reason: Reason::KubeNodeLost, message })
}
