//! Reads the labels of kube nodes, and finds those that have not been ready for long.

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Node;
use kube::{Api, ResourceExt as _, api::ListParams};

use crate::{
    apply::Kubernetes,
    plan::{kube_nodes, placement::Labels, storage_cluster::PodView},
};

/// The labels of every kube node, from the API server's cache.
///
/// # Errors
///
/// Those of the API server.
pub async fn kube_node_labels(kubernetes: &Kubernetes) -> kube::Result<Vec<Labels>> {
    let nodes: Api<Node> = Api::all(kubernetes.client());
    let nodes = nodes.list_metadata(&ListParams::default().match_any()).await?.items;
    Ok(nodes.into_iter().map(|node| node.metadata.labels.unwrap_or_default()).collect())
}

/// The lost ones among the kube nodes of `pods`. Only those of pods that do not serve are read.
///
/// # Errors
///
/// Those of the API server.
pub async fn lost_kube_nodes(
    kubernetes: &Kubernetes,
    pods: &[PodView],
    now: Timestamp,
) -> kube::Result<Vec<String>> {
    let nodes: Api<Node> = Api::all(kubernetes.client());
    let unwell = pods.iter().filter(|pod| !pod.is_ready || pod.is_terminating);
    let mut lost = Vec::new();
    for name in unwell.filter_map(|pod| pod.kube_node.as_ref()) {
        // The operator may list kube nodes, and not get them.
        let named = ListParams::default().fields(&format!("metadata.name={name}"));
        let found = nodes.list(&named).await?.items;
        lost.extend(found.iter().filter(|node| is_lost(node, now)).map(Node::name_any));
    }
    Ok(lost)
}

pub(super) fn is_lost(node: &Node, now: Timestamp) -> bool {
    let mut conditions = node.status.iter().flat_map(|status| status.conditions.iter().flatten());
    let unready = conditions.find(|found| found.type_ == "Ready" && found.status != "True");
    let since = unready.and_then(|condition| condition.last_transition_time.as_ref());
    since.is_some_and(|since| kube_nodes::is_lost(since.0, now))
}
