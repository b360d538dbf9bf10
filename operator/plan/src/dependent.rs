//! What the state of a storage cluster means for the objects that depend on it.

use super::{Health, hibernation, lineage, storage_cluster::due_restore, table::ClusterState};
use crate::crd::{
    Reason, StorageCluster,
    condition::{self, AVAILABLE, DEGRADED, READY},
    lineage::Phase,
};
use crate::names::StorageNames;

/// Whether the tables of a cluster can be managed now.
pub fn cluster_state(cluster: &StorageCluster) -> ClusterState {
    state(cluster, lineage::is_held(cluster))
}

/// `is_held` says that the caller must wait for the data of the cluster's predecessors.
fn state(cluster: &StorageCluster, is_held: bool) -> ClusterState {
    if let Some(health) = hibernation::of_dependent(cluster) {
        return ClusterState::Hibernating(health);
    }
    if let Some(restore) = due_restore(cluster) {
        let why = format!("its tables must be restored from {} first", restore.location);
        return ClusterState::NotAvailable(why);
    }
    let conditions =
        cluster.status.as_ref().map(|status| status.conditions.as_slice()).unwrap_or_default();
    if let Some(degraded) = condition::find(conditions, DEGRADED)
        && degraded.is_true()
        && degraded.has_reason(Reason::ClusterIdentityChanged)
    {
        return ClusterState::Degraded(degraded.message.clone().unwrap_or_default());
    }
    if is_held {
        let why = "it must have the data of its predecessors first; see its conditions".to_owned();
        return match condition::find(conditions, DEGRADED) {
            Some(degraded) if degraded.is_true() => ClusterState::Degraded(why),
            _ => ClusterState::NotAvailable(why),
        };
    }
    match condition::find(conditions, AVAILABLE) {
        Some(available) if available.is_true() => ClusterState::Available,
        Some(_) => {
            let ready = condition::find(conditions, READY);
            let why = ready.and_then(|ready| ready.message.clone()).unwrap_or_default();
            match condition::find(conditions, DEGRADED) {
                Some(degraded) if degraded.is_true() => ClusterState::Degraded(why),
                _ => ClusterState::NotAvailable(why),
            }
        }
        None => ClusterState::NotAvailable("it has no status yet".to_owned()),
    }
}

/// Whether the identities of a cluster can be managed now.
///
/// They can as soon as the storage nodes have accepted a restore. It brings back identities whose objects may be gone, and their
/// revocation must not wait until the largest table is loaded.
pub fn manages_identities(cluster: &StorageCluster) -> bool {
    let is_restoring = cluster.lineage().is_some_and(|status| status.phase == Phase::Restoring);
    state(cluster, lineage::is_held(cluster) && !is_restoring) == ClusterState::Available
}

/// The health of an object whose storage cluster does not serve. It is degraded only if the cluster is.
pub fn waiting_for(cluster: &StorageCluster) -> Health {
    let name = StorageNames::of(cluster).reference();
    let (available, reason) = (false, Reason::WaitingForStorageCluster);
    let message = format!("StorageCluster {name} is not available");
    match cluster_state(cluster) {
        ClusterState::Hibernating(health) => health,
        ClusterState::Degraded(_) => Health::Recoverable { available, reason, message },
        _ => Health::Progressing { available, reason, message },
    }
}
