//! Decides how a cluster gets more space when a disk fills, within the limits of `spec.autoscaling`.
//!
//! The operator neither rewrites the spec nor keeps a note. It takes one step, and [`grown`] reads the result from the objects themselves:
//! one larger claim, or more pods. The plans for volumes and for nodes then see a spec that asks for it, and do the rest.

use jiff::{SignedDuration, Timestamp};

use super::{
    Health,
    absence::VolumeView,
    replacement::volume_claim,
    resize::{COPIES, LEVEL},
    storage_cluster::{ClusterView, DiskView},
    volume_growth::{self, is_less},
    volumes::StorageClassView,
};
use crate::{
    crd::{Reason, StorageClusterSpec},
    diff::quantity,
    size::Size,
};

/// Leaves time to grow a volume, and space for the copies that move to new nodes.
const USED_PERCENT: i32 = 80;
/// So long after a volume was made, data may still be moving to it, and the other disks have yet to give their space back.
const SETTLING: SignedDuration = SignedDuration::from_mins(30);
/// Some providers take whole GiB only.
const GIB: i128 = 1 << 30;

/// A disk that needs attention.
#[derive(Clone, Copy, Debug)]
pub struct Filling<'a> {
    node: &'a str,
    disk: &'a DiskView,
}

/// Everything else that the decision depends on.
#[derive(Clone, Copy, Debug)]
pub struct RoomObservation<'a> {
    /// The result of [`grown`].
    pub spec: &'a StorageClusterSpec,
    /// The state that the storage nodes report, with their disks.
    pub cluster: &'a ClusterView,
    /// Whether the cluster is as that spec says, with nothing under way.
    pub is_settled: bool,
    /// The volume claims of the storage nodes.
    pub volumes: &'a [VolumeView],
    /// The StorageClasses, which say whether a volume can grow.
    pub classes: &'a [StorageClassView],
    /// The time of the observation.
    pub now: Timestamp,
}

/// The next step towards more disk space.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RoomStep {
    /// Have this claim ask for this size. The others follow.
    Grow {
        /// The name of the volume claim.
        claim: String,
        /// The new size, as a Kubernetes quantity.
        size: String,
    },
    /// Give each rack so many nodes.
    AddNodes {
        /// The number of nodes in each rack afterwards.
        per_rack: i32,
    },
    /// The step before is not finished.
    Wait,
    /// There is no step, for this reason.
    Stuck(String),
}

/// The spec with the space that the cluster has got within its limits. `nodes` are those that it has.
pub fn grown(
    spec: &StorageClusterSpec,
    nodes: &Size,
    volumes: &[VolumeView],
) -> StorageClusterSpec {
    let mut grown = spec.clone();
    let Some(limits) = &spec.autoscaling else { return grown };
    // A rack that has left the spec says nothing about the others, unless all have.
    let staying =
        spec.racks.iter().map(|rack| nodes.nodes_in(&rack.name)).filter(|nodes| *nodes > 0);
    let most = staying.max().or_else(|| nodes.racks().map(|rack| nodes.nodes_in(rack)).max());
    if let (Some(most), Some(limit)) = (most, limits.max_nodes_per_rack) {
        grown.nodes_per_rack = most.min(limit).max(spec.nodes_per_rack);
    }
    let largest =
        volumes.iter().filter_map(|volume| volume.size.as_ref()).max_by_key(|size| quantity(size));
    if let (Some(largest), Some(limit)) = (largest, &limits.max_volume_size) {
        let size = if is_less(limit, largest) { limit } else { largest };
        if is_less(&spec.volume.size, size) {
            grown.volume.size.clone_from(size);
        }
    }
    grown
}

/// The fullest disk, if it is past the threshold. Without `spec.autoscaling` it counts only when its node refuses writes.
pub fn filling<'a>(spec: &StorageClusterSpec, cluster: &'a ClusterView) -> Option<Filling<'a>> {
    let threshold = spec.autoscaling.as_ref().map(|_| threshold(spec));
    let disks = cluster
        .nodes
        .iter()
        .filter_map(|node| Some(Filling { node: &node.name, disk: node.disk.as_ref()? }));
    let is_past = |found: &Filling<'_>| {
        found.disk.is_short || threshold.is_some_and(|percent| used_percent(found.disk) >= percent)
    };
    disks.filter(is_past).max_by_key(|found| (found.disk.is_short, used_percent(found.disk)))
}

impl Filling<'_> {
    /// Volumes come first: they grow within seconds, and no data moves.
    pub fn step(&self, observed: &RoomObservation<'_>) -> RoomStep {
        match self.larger_volume(observed) {
            RoomStep::Stuck(volumes) => match more_nodes(observed) {
                RoomStep::Stuck(nodes) => RoomStep::Stuck(format!("{volumes}; {nodes}")),
                step => step,
            },
            step => step,
        }
    }

    /// Says which disk fills. It has no figure that changes, since each change would be a write.
    pub fn words(&self, spec: &StorageClusterSpec) -> String {
        let node = self.node;
        match self.disk.is_short {
            true => format!("the disk of {node} is full, so writes that add data are refused"),
            false => format!("{}% or more of the disk of {node} is used", threshold(spec)),
        }
    }

    /// The health after `step`, of a cluster that stands as `before` otherwise.
    pub fn health(&self, spec: &StorageClusterSpec, step: &RoomStep, before: Health) -> Health {
        let detail = match (step, &before) {
            (RoomStep::Stuck(why), Health::Synced) => why.as_str(),
            (_, Health::Synced) if self.disk.is_short => "the operator is adding disk space",
            (_, Health::Progressing { message, .. }) if self.disk.is_short => message.as_str(),
            _ => return before,
        };
        let message = format!("{}: {detail}", self.words(spec));
        Health::Recoverable {
            available: before.is_available(),
            reason: Reason::DisksFilling,
            message,
        }
    }

    fn larger_volume(&self, observed: &RoomObservation<'_>) -> RoomStep {
        let spec = observed.spec;
        let Some(limit) =
            spec.autoscaling.as_ref().and_then(|limits| limits.max_volume_size.as_ref())
        else {
            return stuck("raise spec.volume.size, or set spec.autoscaling.maxVolumeSize");
        };
        let claim = volume_claim(self.node);
        let Some(volume) = observed.volumes.iter().find(|volume| volume.name == claim) else {
            return RoomStep::Wait;
        };
        let capacity = volume.capacity.as_deref().unwrap_or("0");
        let Some(bytes) = quantity(capacity).map(|thousandths| thousandths / 1_000) else {
            return RoomStep::Stuck(format!("the size {capacity} of {claim} cannot be read"));
        };
        if is_less(capacity, &spec.volume.size) {
            return RoomStep::Wait;
        }
        if !is_less(capacity, limit) {
            return stuck("the volumes have reached spec.autoscaling.maxVolumeSize");
        }
        if let Some(why) = volume_growth::obstacle(volume, observed.classes) {
            return RoomStep::Stuck(why);
        }
        // A file system is a few per cent smaller than its volume. One that has not followed the last step is a third smaller.
        let file_system = i128::from(self.disk.size_bytes);
        if file_system < bytes / 5 * 4 {
            return RoomStep::Wait;
        }
        if file_system / 2 > bytes {
            return stuck(
                "the volume is a part of a larger disk, so a larger volume adds no disk space",
            );
        }
        let size = format!("{}Gi", (bytes + bytes / 2 + GIB - 1) / GIB);
        RoomStep::Grow { claim, size: if is_less(limit, &size) { limit.clone() } else { size } }
    }
}

fn more_nodes(observed: &RoomObservation<'_>) -> RoomStep {
    let RoomObservation { spec, cluster, .. } = observed;
    let Some(limit) = spec.autoscaling.as_ref().and_then(|limits| limits.max_nodes_per_rack) else {
        return stuck(
            "for more nodes, raise spec.nodesPerRack, or set spec.autoscaling.maxNodesPerRack",
        );
    };
    let is_young = |volume: &VolumeView| {
        volume.created.is_some_and(|created| observed.now.duration_since(created) < SETTLING)
    };
    let is_moving = cluster.under_replicated_groups > 0;
    let nodes = cluster.nodes.len();
    // The group of the catalog holds next to nothing.
    let copies = cluster.groups.len().saturating_sub(1) * COPIES;
    if !observed.is_settled || is_moving {
        RoomStep::Wait
    } else if spec.nodes_per_rack >= limit {
        stuck("the racks have reached spec.autoscaling.maxNodesPerRack")
    } else if nodes < COPIES {
        stuck(
            "adding nodes to a single node frees no disk space, since each of three stores all data",
        )
    } else if nodes >= copies {
        stuck("more nodes free no disk space, since each has only one replica group left")
    } else if cluster.format_level < LEVEL {
        stuck("nodes can be added only after `kubectl stator raise-formats`")
    } else if observed.volumes.iter().any(is_young) {
        RoomStep::Wait
    } else {
        RoomStep::AddNodes { per_rack: spec.nodes_per_rack + 1 }
    }
}

fn stuck(why: &str) -> RoomStep {
    RoomStep::Stuck(why.to_owned())
}

fn threshold(spec: &StorageClusterSpec) -> i128 {
    let given = spec.autoscaling.as_ref().and_then(|limits| limits.disk_used_percent);
    i128::from(given.unwrap_or(USED_PERCENT))
}

fn used_percent(disk: &DiskView) -> i128 {
    let used = i128::from(disk.size_bytes.saturating_sub(disk.usable_bytes));
    (used * 100).checked_div(i128::from(disk.size_bytes)).unwrap_or_default()
}

#[cfg(test)]
mod tests;
