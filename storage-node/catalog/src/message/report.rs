//! What a node reports about itself, as JSON.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use stator_admin_api::{BackupStoreStatus, GroupStatus, MoveStatus, NodeStatus};
use stator_keys::MasterKeyId;
use stator_replication::{GroupId, NodeId, Work};

use super::finality::ClockReading;

/// What a node reports to another about itself and the groups that it leads, as JSON.
///
/// Readers ignore members that they do not know and have defaults for those that are missing, so a member may be added at
/// any time.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeReport {
    /// The node's own status, as the admin API shows it.
    pub node: NodeStatus,
    /// The status of each group that the node leads.
    pub led: Vec<GroupStatus>,
    /// The replicas and partitions that the node is sending.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub moves: Vec<MoveStatus>,
    /// The ids of all nodes that vote in the groups that it leads, by group. Since format level 2.
    pub voters: BTreeMap<GroupId, BTreeSet<NodeId>>,
    /// The groups of which it has a replica, or remains of one. Since format level 2.
    pub holds: BTreeSet<GroupId>,
    /// The groups whose committed entries it does not apply. Older versions do not report them.
    pub stalled: BTreeSet<GroupId>,
    /// A paused replica that it wants to give up, to free the space for a current one. Older versions do not report it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gives_up: Option<GroupId>,
    /// The bytes of its engine. Since format level 4.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub engine_bytes: Option<u64>,
    /// Whether its engine is freeing the space of deleted and overwritten rows. Older versions do not report it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_reclaiming: bool,
    /// The node's clock in milliseconds since 1970. Older versions do not report it.
    pub clock_millis: Option<u64>,
    /// The node's wall time; `None` after an unconfirmed clock jump. Older versions do not report it.
    pub steady_millis: Option<u64>,
    /// The clock by which it judges the stamps of requests. Release 0.5 takes no stamps.
    pub stamp_clock: Option<ClockReading>,
    /// The node's view of its own health and of its peers. Older versions do not report it.
    pub vitals: Option<Vitals>,
    /// The ids of its master keys, the current one first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub master_keys: Vec<MasterKeyId>,
    /// What it knows of the object store for backups. Since format level 2.
    pub backup_store: StoreReport,
    /// Whether the cluster can back up. Only the leader of the meta group knows.
    pub backups: Option<BackupStoreStatus>,
    /// How far the node is in a planned stop. Release 0.5 does not report it.
    pub stop: StopPhase,
    /// How busy it has been. Release 0.5 does not report it.
    pub load: Option<NodeLoad>,
}

/// Counters since a node's start. The difference of two reports shows how busy the node was between them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeLoad {
    /// The time since the start.
    pub uptime_micros: u64,
    /// For how much of that time the runtime's workers were busy, on average.
    pub busy_micros: u64,
    /// The work of the groups that the node leads.
    pub led: BTreeMap<GroupId, Work>,
}

/// How far a node is in a planned stop.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum StopPhase {
    /// The node has not begun to stop.
    #[default]
    Running,
    /// The node stops, and may need the votes of the others to complete the archive.
    Stopping,
    /// The node is about to exit, and needs no other node.
    Exiting,
}

/// What a node tells the others about its health and theirs, to detect gray failures.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Vitals {
    /// For each node that it asks: how many answers in a row it has missed.
    pub missed: BTreeMap<NodeId, u32>,
    /// The mean time of a sync of its log, in the last round that had one.
    pub sync_millis: Option<u64>,
    /// Rounds since it started, or was paused.
    pub rounds: u32,
    /// Whether the node judges itself unfit to lead groups.
    pub is_unfit: bool,
    /// Whether it is unfit only because of trouble that has ended.
    pub is_recovering: bool,
    /// Rounds since it last had trouble with the network, or was paused.
    pub calm_rounds: Option<u32>,
    /// The round trip to its nearest peer.
    pub round_trip_millis: Option<u64>,
}

/// What a node has found out about the object store. Nodes tell each other in their reports.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct StoreReport {
    /// Whether the node was given a store.
    pub is_set: bool,
    /// The token in the cluster's folder. Nodes that read another one see another folder.
    pub token: Option<String>,
    /// Why the node cannot read it.
    pub problem: Option<String>,
    /// URL of the cluster's folder. Release 0.2 reports neither this nor what follows.
    pub location: Option<String>,
    /// Number of the history that the node has checked.
    pub history: u32,
    /// What the node has last seen in the folder of the history that it has checked.
    pub sight: Sight,
    /// What the check of the store at the node's start has found.
    pub probe_failure: Option<String>,
}

/// What a node has last seen in the folder of a history.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Sight {
    /// Only the token, or nothing yet.
    #[default]
    Unmarked,
    /// The confirmed marker.
    Marked,
    /// The store lacks the cluster's files.
    Lacking,
}
