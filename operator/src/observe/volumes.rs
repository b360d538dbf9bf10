//! Finds pods that are not scheduled and whose volumes may never come back.

use jiff::Timestamp;
use k8s_openapi::{
    api::core::v1::{Node, NodeSelectorTerm, PersistentVolume, PersistentVolumeClaim},
    apimachinery::pkg::apis::meta::v1::LabelSelectorRequirement,
};
use kube::{
    Api,
    api::ListParams,
    core::{Expression, Selector},
};

use super::kube_nodes::is_lost;
use crate::{
    apply::Kubernetes,
    plan::{
        replacement::{StrandedPod, volume_claim},
        storage_cluster::PodView,
    },
};

/// So many kube nodes are read for a volume. If all of them are lost and there are more, the volume counts as reachable.
const KUBE_NODES_MAX: u32 = 20;

/// The storage pods among `pods` whose volume is deleted, or is where no working kube node is.
///
/// # Errors
///
/// Those of the API server.
pub async fn stranded_pods(
    kubernetes: &Kubernetes,
    namespace: &str,
    pods: &[PodView],
    now: Timestamp,
) -> kube::Result<Vec<StrandedPod>> {
    let claims: Api<PersistentVolumeClaim> = kubernetes.namespaced(namespace);
    let mut stranded = Vec::new();
    for pod in pods.iter().filter(|pod| pod.is_unscheduled) {
        let claim = volume_claim(&pod.name);
        let Some(found) = claims.get_opt(&claim).await? else { continue };
        let phase = found.status.and_then(|status| status.phase);
        let trouble = match found.spec.and_then(|spec| spec.volume_name) {
            _ if phase.as_deref() == Some("Lost") => {
                Some(format!("its PersistentVolumeClaim {claim} is Lost: the volume was deleted"))
            }
            Some(volume) => unreachable(kubernetes, &volume, now).await?,
            None => None,
        };
        if let Some(trouble) = trouble {
            stranded.push(StrandedPod { name: pod.name.clone(), trouble });
        }
    }
    Ok(stranded)
}

/// Says so when no kube node can reach this volume.
async fn unreachable(
    kubernetes: &Kubernetes,
    volume: &str,
    now: Timestamp,
) -> kube::Result<Option<String>> {
    let volumes: Api<PersistentVolume> = Api::all(kubernetes.client());
    let Some(places) = volumes.get_opt(volume).await?.and_then(|volume| places(&volume)) else {
        return Ok(None);
    };
    let nodes: Api<Node> = Api::all(kubernetes.client());
    for place in &places {
        let some = ListParams::default().labels_from(place).limit(KUBE_NODES_MAX);
        let found = nodes.list(&some).await?;
        let has_more = found.metadata.continue_.is_some_and(|token| !token.is_empty());
        if has_more || found.items.iter().any(|node| !is_lost(node, now)) {
            return Ok(None);
        }
    }
    let places: Vec<String> = places.iter().map(ToString::to_string).collect();
    let places = places.join(" or ");
    Ok(Some(format!(
        "its volume {volume} needs a Kubernetes node with {places}, and none is ready"
    )))
}

/// The labels of kube nodes that can reach a volume: one of the selectors has to match. Nothing if any node may do.
fn places(volume: &PersistentVolume) -> Option<Vec<Selector>> {
    let affinity = volume.spec.as_ref()?.node_affinity.as_ref()?;
    let terms = &affinity.required.as_ref()?.node_selector_terms;
    let places: Vec<Selector> = terms.iter().map(place).collect::<Option<_>>()?;
    (!places.is_empty()).then_some(places)
}

/// Nothing for a term that is about more than labels.
fn place(term: &NodeSelectorTerm) -> Option<Selector> {
    let expressions = term.match_expressions.iter().flatten().cloned().map(|expression| {
        let (key, operator, values) = (expression.key, expression.operator, expression.values);
        Expression::try_from(LabelSelectorRequirement { key, operator, values }).ok()
    });
    let place: Selector = expressions.collect::<Option<_>>()?;
    (!place.selects_all() && term.match_fields.is_none()).then_some(place)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn check(terms: Value, expected: Option<&str>) {
        let volume = json!({"spec": {"nodeAffinity": {"required": {"nodeSelectorTerms": terms}}}});
        let places = places(&serde_json::from_value(volume).unwrap());
        let places =
            places.map(|places| places.iter().map(ToString::to_string).collect::<Vec<_>>());
        assert_eq!(places.map(|places| places.join(" or ")).as_deref(), expected);
    }

    #[test]
    fn a_volume_names_the_kube_nodes_that_reach_it() {
        let on = |node: &str| json!({"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [node]}]});
        check(json!([on("one")]), Some("kubernetes.io/hostname in (one)"));
        let either = "kubernetes.io/hostname in (one) or kubernetes.io/hostname in (two)";
        check(json!([on("one"), on("two")]), Some(either));
    }

    #[test]
    fn a_volume_that_says_more_than_labels_may_be_anywhere() {
        check(json!([]), None);
        check(json!([{"matchExpressions": []}]), None);
        let field = json!({"key": "metadata.name", "operator": "In", "values": ["one"]});
        check(json!([{"matchFields": [field]}]), None);
        let newer = json!({"key": "generation", "operator": "Gt", "values": ["3"]});
        check(json!([{"matchExpressions": [newer]}]), None);
    }
}
