//! What a cluster has already, and keeps although its spec may ask for something else.

use crate::{
    crd::storage_cluster::Rack,
    plan::{live_set::LiveSet, placement::Placement, spread::Spread},
    size::Size,
};

/// Decides the parts of the StatefulSets that do not simply follow the spec.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Standing {
    /// The nodes that there are to be for now.
    pub size: Size,
    /// The StatefulSets that exist.
    pub sets: Vec<LiveSet>,
    /// The argument `--peers` in the pods' template, as release 0.1 has written it. It stays until the pods have to restart for another
    /// reason. Since then the template names the ConfigMap with the list, so that no pod restarts when nodes come and go.
    pub peers_argument: Option<String>,
    /// Templates up to release 0.3 lack the Cluster Autoscaler's annotation. They get it with the next image, which restarts the pods anyway.
    pub omits_disposable_volumes: bool,
    /// The same for the replication port, which `spec.replication` also adds.
    pub omits_replication_port: bool,
    /// The same for the variable with the CPU request and for the pause before a stop, which templates up to release 0.4 lack.
    pub omits_cpu_request: bool,
    /// Whether the pods get a memory limit if the spec has none. Clusters that were created before release 0.6 do not.
    pub limits_memory: bool,
    /// `None`: the pods of a rack only prefer to share a zone.
    pub placement: Option<Placement>,
    /// What `podAntiAffinityType: auto` means here. `None` with any other value.
    pub spread: Option<Spread>,
}

/// The nodes that a cluster has now. `listed` are those in its ConfigMap, and `served` those with which it last served. `wanted` are those
/// of its spec.
///
/// A node that is not in the result ends. So a list that somebody has damaged never counts against a node that runs and is wanted.
pub fn present(
    listed: Option<&Size>,
    served: Option<&Size>,
    wanted: &Size,
    sets: &[LiveSet],
) -> Size {
    let running = |set: &LiveSet| match listed {
        Some(_) => set.replicas.min(wanted.nodes_in(&set.rack)),
        None => set.replicas,
    };
    let running: Size = sets.iter().map(|set| (set.rack.as_str(), running(set))).collect();
    listed.or(served).unwrap_or(wanted).clone().and(&running)
}

impl Standing {
    /// For a cluster that has the nodes of `size` now. `is_listed` says whether there is a ConfigMap with them. `image` is the one that the
    /// pods are to have.
    pub fn new(size: Size, sets: Vec<LiveSet>, is_listed: bool, image: &str) -> Self {
        let stays = !is_listed && sets.iter().all(|set| set.image.as_deref() == Some(image));
        let argument = sets.first().and_then(|set| set.peers_argument.clone());
        let peers_argument = argument.filter(|argument| {
            stays && sets.iter().all(|set| set.peers_argument.as_ref() == Some(argument))
        });
        let omits_disposable_volumes = sets
            .iter()
            .any(|set| !set.has_disposable_volumes && set.image.as_deref() == Some(image));
        let omits_replication_port =
            sets.iter().any(|set| !set.has_replication_port && set.image.as_deref() == Some(image));
        let omits_cpu_request =
            sets.iter().any(|set| !set.has_cpu_request && set.image.as_deref() == Some(image));
        Self {
            size,
            omits_cpu_request,
            limits_memory: false,
            sets,
            peers_argument,
            omits_replication_port,
            omits_disposable_volumes,
            placement: None,
            spread: None,
        }
    }

    /// The same with other nodes.
    #[must_use]
    pub fn resized(self, size: Size) -> Self {
        Self { size, peers_argument: None, ..self }
    }

    /// A rack that has nodes. The spec may not have it any more.
    pub(super) fn rack(&self, name: &str, spec: &[Rack]) -> Rack {
        let live = || Rack {
            name: name.to_owned(),
            zone: self.set(name).and_then(|set| set.zone.clone()),
        };
        spec.iter().find(|rack| rack.name == name).cloned().unwrap_or_else(live)
    }

    /// A StatefulSet cannot change the size of its claims. It is made anew when all volumes have grown.
    /// A terminating StatefulSet gets the size of the spec, because this pass may be the one that recreates it.
    pub(super) fn volume_size<'a>(&'a self, rack: &str, spec: &'a str) -> &'a str {
        let set = self.set(rack).filter(|set| !set.is_terminating);
        set.and_then(|set| set.volume_size.as_deref()).unwrap_or(spec)
    }

    /// The racks whose last node has left.
    pub(super) fn leftovers(&self) -> impl Iterator<Item = &str> {
        let racks = self.sets.iter().map(|set| set.rack.as_str());
        racks.filter(|rack| self.size.nodes_in(rack) == 0)
    }

    fn set(&self, rack: &str) -> Option<&LiveSet> {
        self.sets.iter().find(|set| set.rack == rack)
    }
}
