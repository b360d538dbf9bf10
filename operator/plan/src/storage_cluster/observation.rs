//! What the operator observes of a storage cluster: its Kubernetes objects, and the state that its nodes report.

use std::collections::BTreeMap;

use jiff::Timestamp;
use stator_admin_api::{NodeState, TablePrefix};

use crate::{
    crd::{StorageCluster, storage_cluster::UnprotectedTables},
    encryption::EncryptionView,
    founding::FoundingView,
    replacement::StrandedPod,
    spread::Spread,
};

/// The parts of a StatefulSet that matter here.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StatefulSetView {
    /// The name of the rack whose pods the StatefulSet runs.
    pub rack: String,
    /// Whether its controller has seen the present spec, so that `update_revision` belongs to it.
    pub template_is_observed: bool,
    /// The revision that new pods get.
    pub update_revision: Option<String>,
}

/// The parts of a pod that matter here.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodView {
    /// Name of the pod and of the storage node.
    pub name: String,
    /// Differs when a pod of the same name is created again.
    pub uid: String,
    /// The name of the pod's rack.
    pub rack: String,
    /// The revision of the template that it was created from.
    pub revision: Option<String>,
    /// Its `Ready` condition.
    pub is_ready: bool,
    /// Whether its container runs, ready or not.
    pub is_running: bool,
    /// Whether the pod is being deleted.
    pub is_terminating: bool,
    /// Whether it was not assigned to a kube node yet.
    pub is_unscheduled: bool,
    /// The kube node that it was assigned to.
    pub kube_node: Option<String>,
    /// Whether the scheduling gate of a fence holds it.
    pub is_gated: bool,
    /// Why its container waits or has ended, or why the pod is not scheduled.
    pub trouble: Option<String>,
}

/// The state that the storage nodes report: the admin API's `ClusterStatus`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterView {
    /// The id that the nodes generated when they formed the cluster.
    pub cluster_id: String,
    /// The members of the cluster, including those that do not answer.
    pub nodes: Vec<NodeView>,
    /// The replica groups.
    pub groups: Vec<GroupView>,
    /// Groups with a voter that lags or is away, or whose members are being changed.
    pub under_replicated_groups: u32,
    /// The level of the formats that the cluster writes.
    pub format_level: u8,
    /// Why the nodes cannot use the object store for backups.
    pub store_problem: Option<String>,
    /// URL of the folder that the cluster writes.
    pub store_location: Option<String>,
    /// The warnings of the storage nodes about backups and recovery windows. `None` while they are unknown.
    pub store_warnings: Option<Vec<String>>,
    /// The creation time of the newest backup that may lack its key. `Timestamp::MAX` while that is unknown.
    pub keys_in_doubt_until: Option<Timestamp>,
    /// The tables without point-in-time recovery and without a backup. `None` if the storage nodes do not report them.
    pub unprotected_tables: Option<UnprotectedTables>,
    /// The [step](crate::figures::age) of the archive's lag. `None` without an archive, or if a node that may lead a group is silent.
    pub archive_age: Option<&'static str>,
    /// The prefixes whose quotas the nodes enforce, in alphabetical order.
    pub table_prefixes: Vec<TablePrefix>,
    /// The state of encryption at rest. `None` if the storage nodes are too old to report it.
    pub encryption: Option<EncryptionView>,
}

impl ClusterView {
    /// The same with the free space of each disk in whole percent, so that ordinary writes do not change it.
    #[must_use]
    pub fn rounded(mut self) -> Self {
        for disk in self.nodes.iter_mut().filter_map(|node| node.disk.as_mut()) {
            disk.usable_bytes -= disk.usable_bytes % (disk.size_bytes / 100).max(1);
        }
        self
    }

    /// How full the fullest disk is, rounded down to five percent. `None` if no node has reported its disk.
    pub fn disk_used_percent(&self) -> Option<i64> {
        let disks = self.nodes.iter().filter_map(|node| node.disk.as_ref());
        let used = disks.filter_map(|disk| {
            let used_bytes = disk.size_bytes.saturating_sub(disk.usable_bytes);
            used_bytes.saturating_mul(20).checked_div(disk.size_bytes)
        });
        i64::try_from(used.max()? * 5).ok()
    }
}

/// A storage node, as the cluster reports it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeView {
    /// The name of the storage node and of its pod.
    pub name: String,
    /// Whether the node serves.
    pub state: NodeState,
    /// Why the node is in that state, if the cluster says so.
    pub reason: Option<String>,
    /// Whether it hands its copies to other nodes, and then leaves the cluster.
    pub is_leaving: bool,
    /// The number of replica groups that have a copy there.
    pub replicas: u32,
    /// The node's disk. `None` if the node has not reported it.
    pub disk: Option<DiskView>,
    /// What is damaged in its data and not repaired yet, and what the repair waits for.
    pub damage: Option<String>,
    /// Set while a rolled-back volume keeps the node from serving.
    pub rollback: Option<RollbackView>,
}

/// What a node waits for while a rolled-back volume keeps it from serving.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RollbackView {
    /// The other nodes, to confirm or refill its volume.
    Waits,
    /// A person, to choose the state from which the cluster continues.
    NeedsChoice,
}

/// The disk of a storage node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskView {
    /// The size of the file system.
    pub size_bytes: u64,
    /// What is free beyond the node's reserve.
    pub usable_bytes: u64,
    /// Whether the node refuses writes that add data.
    pub is_short: bool,
}

/// A replica group, as the cluster reports it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupView {
    /// The node that leads it.
    pub leader: Option<String>,
    /// The names of its voters.
    pub voters: Vec<String>,
    /// Those of them that lag or are away.
    pub behind: Vec<String>,
}

/// Everything that the decision depends on.
#[derive(Clone, Debug)]
pub struct StorageObservation {
    /// The object that is reconciled.
    pub object: StorageCluster,
    /// The image in the present template.
    pub image: String,
    /// URL of the DynamoDB API.
    pub endpoint: String,
    /// The names of all pods that there are to be now. The spec may ask for others ([`crate::resize`]).
    pub present: Vec<String>,
    /// Read after our writes.
    pub sets: Vec<StatefulSetView>,
    /// The storage pods that exist.
    pub pods: Vec<PodView>,
    /// What is wrong with the StorageClass. Read only while a pod is not scheduled.
    pub class_trouble: Option<String>,
    /// Advice if there are fewer zones than racks. Read only while a pod of a new cluster is not scheduled.
    pub zone_shortage: Option<String>,
    /// What `podAntiAffinityType: auto` means for this cluster.
    pub spread: Option<Spread>,
    /// Why the API server refuses to create pods, by their names.
    pub refused: BTreeMap<String, String>,
    /// The pods whose volumes may never come back. Read only while a pod is not scheduled.
    pub stranded: Vec<StrandedPod>,
    /// The kube nodes of pods that do not serve, if Kubernetes has given them up.
    pub lost_kube_nodes: Vec<String>,
    /// What is missing of the things that `spec.backup` names.
    pub store_trouble: Option<String>,
    /// The state that the storage nodes report, or why none of them answers.
    pub cluster: Result<ClusterView, String>,
    /// Whether the volumes have served before, perhaps for an object that was deleted since.
    pub has_served: bool,
    /// Read only until the cluster has formed.
    pub founding: FoundingView,
    /// What the pods say of themselves that run and are no members of the cluster.
    pub outsiders: Vec<NodeView>,
    /// The time of the observation.
    pub now: Timestamp,
}

impl StorageObservation {
    /// Whether the pod of this node is ready, and is not stopping.
    pub(crate) fn serves(&self, node: &str) -> bool {
        self.pods.iter().any(|pod| pod.name == node && pod.is_ready && !pod.is_terminating)
    }
}
