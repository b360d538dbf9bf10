//! Decides what `podAntiAffinityType: auto` means for a cluster.
//!
//! The decision is made once, at the founding. A later count could meet a Kubernetes cluster that has lost all machines but one, and
//! would then put all copies on that one.

use serde::{Deserialize, Serialize};

use super::storage_cluster::PodView;
use crate::crd::{
    StorageCluster, StorageClusterSpec,
    condition::{Condition, SPREAD_RELAXED, find},
};

/// The value of `podAntiAffinityType` that leaves the choice to the operator.
pub const AUTO: &str = "auto";

/// What the operator found at the founding. The cluster's ConfigMap stores it, and the names are reasons of `SpreadRelaxed`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Spread {
    /// Storage nodes may share a machine, as with `preferred`.
    OneKubeNode,
    /// As with `required`. Also for no kube node at all, because an autoscaler may be about to add them.
    SeveralKubeNodes,
    /// As with `required`.
    KubeNodesNotReadable,
}

impl Spread {
    /// `kube_nodes` counts all Node objects, ready or not. `None` if the operator may not list them.
    pub fn choose(kube_nodes: Option<usize>) -> Self {
        match kube_nodes {
            Some(1) => Self::OneKubeNode,
            Some(_) => Self::SeveralKubeNodes,
            None => Self::KubeNodesNotReadable,
        }
    }

    /// The decision that the status shows, for a cluster whose ConfigMap was deleted.
    pub fn reported(cluster: &StorageCluster) -> Option<Self> {
        let condition = find(&cluster.status.as_ref()?.conditions, SPREAD_RELAXED)?;
        serde_json::from_value(condition.reason.as_deref()?.into()).ok()
    }

    /// `SpreadRelaxed`, unless there is nothing to say.
    pub fn condition(self) -> Option<Condition> {
        let message = match self {
            Self::SeveralKubeNodes => return None,
            Self::OneKubeNode => {
                "Kubernetes had one node when this cluster was created, so its storage nodes may share a machine. The failure of that \
                 machine then stops the cluster, and the loss of its disk loses all data. To end this, add a Kubernetes node for each \
                 storage node, and set spec.podAntiAffinityType: required. A pod whose volume cannot move then needs a new volume"
            }
            Self::KubeNodesNotReadable => {
                "the operator was not allowed to list Kubernetes nodes when this cluster was created, so auto acts as required. To end \
                 this, set spec.podAntiAffinityType to required or preferred"
            }
        };
        let is_relaxed = self == Self::OneKubeNode;
        Some(Condition::new(SPREAD_RELAXED, is_relaxed, &format!("{self:?}"), message))
    }
}

/// Whether storage nodes may share a zone or a machine.
pub fn is_relaxed(spec: &StorageClusterSpec, spread: Option<Spread>) -> bool {
    spec.pod_anti_affinity_type == "preferred" || spread == Some(Spread::OneKubeNode)
}

/// Advice while our anti-affinity keeps a pod from being scheduled.
///
/// It follows the scheduler's words. A count of kube nodes would miss those with a taint, such as a control plane.
pub(super) fn advice(
    spec: &StorageClusterSpec,
    spread: Option<Spread>,
    pods: &[PodView],
) -> Option<&'static str> {
    let is_kept_away = |pod: &PodView| {
        pod.is_unscheduled && pod.trouble.as_ref().is_some_and(|why| why.contains("anti-affinity"))
    };
    (!is_relaxed(spec, spread) && pods.iter().any(is_kept_away)).then_some(
        "each storage node needs its own Kubernetes node: add one, or set spec.podAntiAffinityType: preferred, \
         with which one machine may hold all copies",
    )
}
