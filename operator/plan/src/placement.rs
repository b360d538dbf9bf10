//! Decides whether each rack is confined to one zone.
//!
//! Racks must not share a zone. So a rack that spreads over two can leave none for another rack, and its volumes make that permanent.
//! Only a cluster without volumes is confined, because the racks of any other may have spread already.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::{crd::StorageClusterSpec, names::HOSTNAME_LABEL};

/// The labels of one kube node.
pub type Labels = BTreeMap<String, String>;

/// Confines each rack to one value of `topology_key`. The cluster's ConfigMap stores it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Placement {
    /// The label of kube nodes whose values are the zones.
    pub topology_key: String,
    /// The zones that racks named at the cluster's creation. Racks without a zone avoid them.
    pub reserved_zones: Vec<String>,
}

impl Placement {
    /// For a cluster without volumes. Confined pods cannot run on kube nodes without the label, so enough of them must have it.
    pub fn choose(spec: &StorageClusterSpec, kube_nodes: &[Labels]) -> Option<Self> {
        let has_zones =
            zones(spec, kube_nodes).len() >= spec.racks.len() || all_have_zones(spec, kube_nodes);
        (needs_zones(spec) && has_zones && spec.racks.len() > 1).then(|| Self {
            topology_key: spec.topology_key.clone(),
            reserved_zones: spec.racks.iter().filter_map(|rack| rack.zone.clone()).collect(),
        })
    }

    /// What remains under the present spec. A spec that lets racks spread ends the confinement permanently.
    pub fn retain(mut self, spec: &StorageClusterSpec) -> Option<Self> {
        self.reserved_zones
            .retain(|zone| spec.racks.iter().any(|rack| rack.zone.as_ref() == Some(zone)));
        (needs_zones(spec) && self.topology_key == spec.topology_key).then_some(self)
    }
}

/// Advice for a Kubernetes cluster with fewer zones than racks.
///
/// Editing the spec is not enough: while a running pod restarts, a pending pod can take the only kube node that reaches its volume.
pub fn zone_shortage(spec: &StorageClusterSpec, kube_nodes: &[Labels]) -> Option<String> {
    let (racks, zones) = (spec.racks.len(), zones(spec, kube_nodes).len());
    let is_short = (1..racks).contains(&zones) && all_have_zones(spec, kube_nodes);
    (needs_zones(spec) && is_short).then(|| {
        format!(
            "{racks} racks need {racks} zones, and the Kubernetes nodes are in {zones}: add zones, or recreate the cluster with new volumes and \
             spec.topologyKey: {HOSTNAME_LABEL}"
        )
    })
}

fn needs_zones(spec: &StorageClusterSpec) -> bool {
    spec.pod_anti_affinity_type != "preferred" && spec.topology_key != HOSTNAME_LABEL
}

fn all_have_zones(spec: &StorageClusterSpec, kube_nodes: &[Labels]) -> bool {
    !kube_nodes.is_empty() && kube_nodes.iter().all(|node| node.contains_key(&spec.topology_key))
}

/// The zones of the kube nodes that `nodeSelector` admits.
fn zones<'a>(spec: &StorageClusterSpec, kube_nodes: &'a [Labels]) -> BTreeSet<&'a String> {
    let is_selected =
        |node: &&Labels| spec.node_selector.iter().all(|(key, value)| node.get(key) == Some(value));
    kube_nodes.iter().filter(is_selected).filter_map(|node| node.get(&spec.topology_key)).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// Each character of `zones` is a kube node, and `-` is one without a zone.
    fn check(spec: Value, zones: &str, is_confined: bool, is_short: bool) {
        let spec: StorageClusterSpec = serde_json::from_value(spec).unwrap();
        let node = |zone: char| match zone {
            '-' => Labels::new(),
            _ => Labels::from([(spec.topology_key.clone(), zone.to_string())]),
        };
        let nodes: Vec<Labels> = zones.chars().map(node).collect();
        assert_eq!(Placement::choose(&spec, &nodes).is_some(), is_confined, "{zones}");
        assert_eq!(zone_shortage(&spec, &nodes).is_some(), is_short, "{zones}");
    }

    #[test]
    fn racks_are_confined_only_where_they_compete_for_zones() {
        check(json!({}), "123-", true, false);
        check(json!({}), "112", true, true);
        check(json!({}), "1--", false, false);
        check(json!({}), "", false, false);
        check(json!({"nodeSelector": {"pool": "data"}}), "123-", false, false);
        check(json!({"topologyKey": HOSTNAME_LABEL}), "123", false, false);
        check(json!({"podAntiAffinityType": "preferred"}), "12", false, false);
        check(json!({"racks": [{"name": "a"}], "nodesPerRack": 3}), "123", false, false);
    }
}
