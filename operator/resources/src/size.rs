//! How many storage nodes a cluster has, and in which racks.

use std::collections::BTreeMap;

use crate::{
    crd::StorageClusterSpec,
    names::{RPC_PORT, StorageNames},
};

/// How many storage nodes each rack has, by the rack's name.
///
/// A StatefulSet numbers its pods from 0 without gaps, so the size also says which pods there are.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Size(BTreeMap<String, i32>);

impl Size {
    /// The size that a spec asks for.
    pub fn of(spec: &StorageClusterSpec) -> Self {
        Self(spec.racks.iter().map(|rack| (rack.name.clone(), spec.nodes_per_rack)).collect())
    }

    /// The smallest size that has these pods. Names that no storage pod has are passed over.
    pub fn with_pods<'a>(names: &StorageNames, pods: impl IntoIterator<Item = &'a str>) -> Self {
        let mut racks = BTreeMap::new();
        for (rack, ordinal) in pods.into_iter().filter_map(|pod| names.place(pod)) {
            let nodes = racks.entry(rack.to_owned()).or_insert(0);
            *nodes = ordinal.saturating_add(1).max(*nodes);
        }
        Self(racks)
    }

    /// Reads what [`Self::peers`] has written.
    pub fn from_peers(names: &StorageNames, peers: &str) -> Self {
        let pods = peers.split(',').filter_map(|peer| peer.split_once('='));
        Self::with_pods(names, pods.map(|(pod, _)| pod))
    }

    /// Whether no rack has a node.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The racks that have nodes.
    pub fn racks(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// Returns the number of nodes in `rack`; 0 for a rack that the cluster lacks.
    pub fn nodes_in(&self, rack: &str) -> i32 {
        self.0.get(rack).copied().unwrap_or_default()
    }

    /// The names of all pods, which are also those of their storage nodes.
    pub fn pods(&self, names: &StorageNames) -> Vec<String> {
        let pods = |(rack, nodes): (&String, &i32)| {
            (0..*nodes).map(|ordinal| names.pod(rack, ordinal)).collect::<Vec<_>>()
        };
        self.0.iter().flat_map(pods).collect()
    }

    /// `name=host:port` of every storage node, as `--peers` has it.
    pub fn peers(&self, names: &StorageNames) -> String {
        let peer = |pod: &String| format!("{pod}={}:{RPC_PORT}", names.pod_host(pod));
        self.pods(names).iter().map(peer).collect::<Vec<_>>().join(",")
    }

    /// The nodes of both.
    #[must_use]
    pub fn and(mut self, other: &Self) -> Self {
        for (rack, nodes) in &other.0 {
            let known = self.0.entry(rack.clone()).or_insert(0);
            *known = (*known).max(*nodes);
        }
        self
    }

    /// The size without this pod, the last of its rack.
    #[must_use]
    pub fn without(mut self, names: &StorageNames, pod: &str) -> Self {
        if let Some((rack, ordinal)) = names.place(pod) {
            self.0.insert(rack.to_owned(), ordinal);
            self.0.retain(|_, nodes| *nodes > 0);
        }
        self
    }
}

impl<'a> FromIterator<(&'a str, i32)> for Size {
    fn from_iter<T: IntoIterator<Item = (&'a str, i32)>>(racks: T) -> Self {
        let racks = racks.into_iter().filter(|(_, nodes)| *nodes > 0);
        Self(racks.map(|(rack, nodes)| (rack.to_owned(), nodes)).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names() -> StorageNames {
        StorageNames::new("default", "shop")
    }

    fn size(racks: &[(&str, i32)]) -> Size {
        racks.iter().copied().collect()
    }

    #[test]
    fn a_size_comes_back_from_the_list_of_peers() {
        let size = size(&[("a", 2), ("zone-b", 1)]);
        let peers = size.peers(&names());
        assert!(peers.starts_with(
            "default-storage-a-0=default-storage-a-0.default-storage.shop.svc:7000,default-storage-a-1="
        ));
        assert_eq!(Size::from_peers(&names(), &peers), size);
        assert_eq!(Size::from_peers(&names(), "other-storage-a-0=h:1,nonsense"), Size::default());
    }

    #[test]
    fn nodes_come_and_go_at_the_end_of_their_rack() {
        let both = size(&[("a", 2), ("b", 1)]).and(&size(&[("a", 1), ("c", 1)]));
        assert_eq!(both, size(&[("a", 2), ("b", 1), ("c", 1)]));
        let fewer = both.without(&names(), "default-storage-a-1");
        assert_eq!(fewer, size(&[("a", 1), ("b", 1), ("c", 1)]));
        assert_eq!(fewer.without(&names(), "default-storage-c-0"), size(&[("a", 1), ("b", 1)]));
    }
}
