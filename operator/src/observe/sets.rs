//! Reads which storage nodes a cluster has now: its StatefulSets, and the list that its nodes read.

use k8s_openapi::api::{
    apps::v1::StatefulSet,
    core::v1::{ConfigMap, PodSpec},
};

use crate::{
    apply::Kubernetes,
    children::storage::{CPU_REQUEST, LIMITS_MEMORY, PEERS, PLACEMENT, REPLICATION_LISTEN},
    names::{DISPOSABLE_VOLUMES_ANNOTATION, RACK_LABEL, STORAGE_CLUSTER_LABEL, StorageNames},
    plan::{live_set::LiveSet, placement::Placement},
    size::Size,
};

/// The StatefulSets of a storage cluster, also those of racks that its spec does not have any more.
///
/// # Errors
///
/// Those of the API server.
pub async fn storage_sets(
    kubernetes: &Kubernetes,
    names: &StorageNames,
) -> kube::Result<Vec<LiveSet>> {
    let selector = format!("{STORAGE_CLUSTER_LABEL}={}", names.cluster);
    let sets: Vec<StatefulSet> = kubernetes.list(&names.namespace, Some(&selector)).await?;
    Ok(sets.into_iter().filter_map(live_set).collect())
}

/// The nodes in the ConfigMap of a storage cluster. Nothing when there is none, or when it names no node.
///
/// # Errors
///
/// Those of the API server.
pub async fn listed_nodes(
    kubernetes: &Kubernetes,
    names: &StorageNames,
) -> kube::Result<Option<Size>> {
    let maps = kubernetes.namespaced::<ConfigMap>(&names.namespace);
    let map = maps.get_opt(&names.storage()).await?;
    let peers = map.and_then(|map| map.data?.remove(PEERS));
    let size = peers.map(|peers| Size::from_peers(names, &peers));
    Ok(size.filter(|size| !size.is_empty()))
}

/// The placement in the ConfigMap of a storage cluster.
///
/// # Errors
///
/// Those of the API server.
pub async fn placement(
    kubernetes: &Kubernetes,
    names: &StorageNames,
) -> kube::Result<Option<Placement>> {
    let maps = kubernetes.namespaced::<ConfigMap>(&names.namespace);
    let map = maps.get_opt(&names.storage()).await?;
    Ok(map.and_then(|map| serde_json::from_str(map.data?.get(PLACEMENT)?).ok()))
}

/// Whether the ConfigMap of a storage cluster says that its pods get a memory limit.
///
/// # Errors
///
/// Those of the API server.
pub async fn limits_memory(kubernetes: &Kubernetes, names: &StorageNames) -> kube::Result<bool> {
    let maps = kubernetes.namespaced::<ConfigMap>(&names.namespace);
    let data = maps.get_opt(&names.storage()).await?.and_then(|map| map.data);
    Ok(data.is_some_and(|data| data.contains_key(LIMITS_MEMORY)))
}

fn live_set(set: StatefulSet) -> Option<LiveSet> {
    let spec = set.spec?;
    let metadata = spec.template.metadata?;
    let annotations = metadata.annotations.unwrap_or_default();
    let rack = metadata.labels?.remove(RACK_LABEL)?;
    let pod = spec.template.spec.unwrap_or_default();
    let container = pod.containers.first();
    let mut args = container.and_then(|container| container.args.clone()).unwrap_or_default();
    args.retain(|argument| argument.starts_with("--peers="));
    let claim = spec.volume_claim_templates.unwrap_or_default().into_iter().next();
    let requests = claim.and_then(|claim| claim.spec?.resources?.requests);
    let has_variable = |name: &str| {
        let env = container.and_then(|container| container.env.as_ref());
        env.is_some_and(|env| env.iter().any(|variable| variable.name == name))
    };
    Some(LiveSet {
        rack,
        replicas: spec.replicas.unwrap_or(1),
        zone: zone(&pod),
        volume_size: requests
            .and_then(|mut requests| requests.remove("storage"))
            .map(|size| size.0),
        image: container.and_then(|container| container.image.clone()),
        has_disposable_volumes: annotations.contains_key(DISPOSABLE_VOLUMES_ANNOTATION),
        has_replication_port: has_variable(REPLICATION_LISTEN),
        has_cpu_request: has_variable(CPU_REQUEST),
        peers_argument: args.pop(),
        is_new: set.status.is_none_or(|status| status.observed_generation.is_none()),
        is_terminating: set.metadata.deletion_timestamp.is_some(),
    })
}

/// The zone that the template asks for.
fn zone(pod: &PodSpec) -> Option<String> {
    let affinity = pod.affinity.as_ref()?.node_affinity.as_ref()?;
    let places = affinity.required_during_scheduling_ignored_during_execution.as_ref()?;
    let place = places.node_selector_terms.first()?.match_expressions.as_ref()?.first()?;
    // The user's own rule comes first if the rack has no zone. The operator's first rule about other pods has the topology key.
    let apart = pod.affinity.as_ref()?.pod_anti_affinity.as_ref()?;
    let mut required = apart.required_during_scheduling_ignored_during_execution.iter().flatten();
    let preferred = apart.preferred_during_scheduling_ignored_during_execution.iter().flatten();
    let firsts = [required.next(), preferred.map(|it| &it.pod_affinity_term).next()];
    let is_zone = firsts.into_iter().flatten().any(|term| term.topology_key == place.key);
    match place.values.as_deref()? {
        [zone] if is_zone && place.operator == "In" => Some(zone.clone()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        children::storage::{Standing, children},
        crd::{StorageCluster, StorageClusterSpec},
        defaults::Defaults,
    };

    #[test]
    fn what_the_operator_has_written_is_read_back() {
        let mut cluster = StorageCluster::new("default", StorageClusterSpec::default());
        cluster.spec.nodes_per_rack = 2;
        cluster.spec.racks[1].zone = Some("zone-2".to_owned());
        let size = Size::of(&cluster.spec);
        let read = |standing: &Standing| -> Vec<LiveSet> {
            let children = children(&cluster, &Defaults::default(), standing).into_iter();
            let sets = children.filter(|child| child.kind == "StatefulSet");
            let sets = sets.map(|child| serde_json::from_value(child.body).unwrap());
            sets.filter_map(live_set).collect()
        };
        let standing = Standing { size, ..Standing::default() };
        let sets = read(&standing);
        let expected = LiveSet {
            rack: "b".to_owned(),
            replicas: 2,
            zone: Some("zone-2".to_owned()),
            volume_size: Some("10Gi".to_owned()),
            image: Some(Defaults::default().storage_node_image),
            has_disposable_volumes: true,
            has_replication_port: true,
            has_cpu_request: true,
            peers_argument: None,
            is_new: true,
            is_terminating: false,
        };
        assert_eq!((sets.len(), &sets[1]), (3, &expected));
        let argument = Some("--peers=a=h:1".to_owned());
        let old = read(&Standing { peers_argument: argument.clone(), ..standing });
        assert!(old.iter().all(|set| set.peers_argument == argument));
    }
}
