//! Finds out where the pods of a storage cluster may run.

use k8s_openapi::api::core::v1::ConfigMap;

use super::{Context, ReconcileError};
use crate::{
    children::storage::SPREAD,
    crd::{StorageCluster, StorageClusterSpec},
    names::StorageNames,
    observe,
    plan::{
        memory,
        placement::Placement,
        spread::{AUTO, Spread},
    },
};

/// How far a cluster has come.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Age {
    /// It has neither StatefulSets nor volumes, so any record is that of a former cluster.
    New,
    /// It has them, and has never served.
    Unformed,
    Formed,
}

/// Reads the decisions about the cluster's pods, or makes them. The caller records them before it creates a pod.
pub(super) async fn decide(
    cluster: &StorageCluster,
    age: Age,
    context: &Context,
) -> Result<(Option<Placement>, Option<Spread>), ReconcileError> {
    let (spec, names, kubernetes) = (&cluster.spec, StorageNames::of(cluster), &context.kubernetes);
    let is_auto = spec.pod_anti_affinity_type == AUTO;
    let kube_nodes = async || match observe::kube_node_labels(kubernetes).await {
        result if is_auto => unless_forbidden(result),
        result => result.map(Some),
    };
    let (placement, spread) = if age == Age::New {
        let found = kube_nodes().await?;
        let spread = is_auto.then(|| Spread::choose(found.as_ref().map(Vec::len)));
        (Placement::choose(spec, &found.unwrap_or_default()), spread)
    } else {
        let mut spread = None;
        if is_auto {
            spread = recorded(&names, context).await?.or_else(|| Spread::reported(cluster));
            if spread.is_none() && age == Age::Unformed {
                spread = Some(Spread::choose(kube_nodes().await?.as_ref().map(Vec::len)));
            }
        }
        let stored = observe::placement(kubernetes, &names).await?;
        (stored.and_then(|placement| placement.retain(spec)), spread)
    };
    Ok((placement.filter(|_| spread != Some(Spread::OneKubeNode)), spread))
}

/// Returns the spec for a cluster that the operator creates now: the chart's, with the memory request that fits Kubernetes.
pub(super) async fn default_spec(context: &Context) -> Result<StorageClusterSpec, ReconcileError> {
    let spec = &context.defaults.storage_cluster;
    let mut spread = None;
    if spec.pod_anti_affinity_type == AUTO {
        let found = unless_forbidden(observe::kube_node_labels(&context.kubernetes).await)?;
        spread = Some(Spread::choose(found.as_ref().map(Vec::len)));
    }
    Ok(memory::with_request(spec, spread))
}

/// Returns whether `auto` has found, or will find, that Kubernetes has one node. It records nothing.
pub(super) async fn is_on_one_kube_node(
    cluster: &StorageCluster,
    context: &Context,
) -> Result<bool, ReconcileError> {
    if cluster.spec.pod_anti_affinity_type != AUTO {
        return Ok(false);
    }
    // An object without a status may have found the volumes and the record of its predecessor.
    let has_status = cluster.status.as_ref().is_some_and(|status| status.image.is_some());
    let (_, spread) =
        decide(cluster, if has_status { Age::Formed } else { Age::Unformed }, context).await?;
    Ok(spread == Some(Spread::OneKubeNode))
}

/// `None` if the operator lacks the right to read this.
pub(super) fn unless_forbidden<T>(result: kube::Result<T>) -> kube::Result<Option<T>> {
    match result {
        Err(kube::Error::Api(status)) if status.code == 403 => Ok(None),
        result => result.map(Some),
    }
}

async fn recorded(names: &StorageNames, context: &Context) -> kube::Result<Option<Spread>> {
    let maps = context.kubernetes.namespaced::<ConfigMap>(&names.namespace);
    let map = maps.get_opt(&names.storage()).await?;
    Ok(map.and_then(|map| serde_json::from_str(map.data?.get(SPREAD)?).ok()))
}
