//! Global tables and paired Regions in the admin API.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The default port on which paired Regions call a cluster.
pub const REPLICATION_PORT: u16 = 7002;

/// The answer to `GET /v1/replication`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ReplicationStatus {
    /// The Region that answers.
    pub region: String,
    /// The Regions that this cluster trusts.
    pub peers: Vec<Peer>,
    /// The tables that are global, or have been.
    pub tables: Vec<GlobalTableStatus>,
    /// What the rotation of this cluster's authority waits for. `None` if no rotation is under way.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rotation: Option<String>,
}

/// What one cluster needs to call and to trust another. It has no secret.
///
/// `POST /v1/peers` takes it. `POST /v1/replication/identity` returns that of the cluster itself, without an address.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Peer {
    /// The cluster's `--region`.
    pub region: String,
    /// `host:port` of its replication port. Several addresses are separated by commas, and tried in turn.
    pub address: String,
    /// Its certificate authority for replication, in PEM.
    pub certificate: String,
}

/// A global table, as one Region sees it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct GlobalTableStatus {
    /// The same in all Regions.
    pub name: String,
    /// In the Region that answers.
    pub state: LocalReplicaState,
    /// Why the replica cannot leave its state, and the remedy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    /// While the replica is leaving: at most this many of its writes have reached no other Region. `None` if that is unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unsent_writes: Option<u64>,
    /// Whether the table may join a table that has items, too.
    pub merge: bool,
    /// The other Regions. A detached table has none.
    pub replicas: Vec<ReplicaLinkStatus>,
    /// The Regions that were removed from the table, here or in another Region.
    pub removed_regions: Vec<String>,
    /// The shared settings whose last change came from another Region, with that Region. The keys are `billing`, `ttl` and
    /// `index/NAME`. A deleted index keeps its key.
    pub settings_from: BTreeMap<String, String>,
}

/// The state of a global table in the Region that answers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum LocalReplicaState {
    /// The replica receives its first copy of the items, and serves no requests for them.
    Copying,
    /// The normal state, also while other Regions are cut off.
    Replicating,
    /// The replica is being deleted or disassociated, and waits until other Regions have its writes.
    Leaving,
    /// Other Regions have seen a later state of this replica. It waits for [`ReplicationChange::Rejoin`].
    Outdated,
    /// It removes the items that were deleted elsewhere. No other Region reads it yet.
    Rejoining,
    /// An administrator has ended replication in this Region.
    Detached,
    /// The cluster is a copy of the one in which the table became global.
    Cloned,
    /// A state of a later release.
    #[default]
    #[serde(other)]
    Unknown,
}

/// How the changes of another Region arrive in this one.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ReplicaLinkStatus {
    /// The Region that the changes come from.
    pub region: String,
    /// Of the direction towards this Region.
    pub state: LinkState,
    /// How long ago this Region last had all changes of the other one. `None` until it first has.
    pub lag_seconds: Option<f64>,
    /// `None` without an answer since the last change of the meta group's leader.
    pub last_contact_seconds: Option<f64>,
    /// This Region has every change that the other had made so many seconds ago. Unlike the lag, it grows while a link is idle.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub caught_up_seconds: Option<f64>,
    /// What is wrong in either direction, and the remedy.
    pub problem: Option<String>,
    /// The kind of `problem`, if programs have a reason to tell it from others.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cause: Option<LinkCause>,
}

/// A kind of problem between two Regions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LinkCause {
    /// The tables do not join, because their shared settings differ.
    SettingsDiffer,
    /// The other Region does not receive the changes of this one.
    NotReceived,
    /// A cause of a later release.
    #[serde(other)]
    Other,
}

/// The state of one direction between two Regions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum LinkState {
    /// This Region follows the other's change log.
    Active,
    /// This Region works through a backlog of the other's changes.
    CatchingUp,
    /// One of the two Regions is copying the other's items for the first time.
    Creating,
    /// This Region compares its items with the other's.
    Repairing,
    /// The Region is not paired, or does not replicate the table with this one.
    WaitingForPeer,
    /// The last call failed.
    Unreachable,
    /// Replication needs a person: see `problem`.
    Stopped,
    /// No call has ended yet, or a state of a later release.
    #[default]
    #[serde(other)]
    Unknown,
}

/// The body of `POST /v1/tables/{name}/replication`. No action creates a table, or deletes one that no client has asked to delete.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "action", rename_all = "camelCase", deny_unknown_fields)]
pub enum ReplicationChange {
    /// Replicates with the tables of the same name in these Regions, once they list this one. It removes no Region.
    Join {
        /// May include this Region.
        regions: Vec<String>,
        /// Allows the join if both tables have items.
        #[serde(default)]
        merge: bool,
    },
    /// Removes a Region from the table, in all Regions. It needs no answer from that Region, which keeps its items.
    Remove {
        /// Not this Region, which would detach instead.
        region: String,
    },
    /// Ends replication in this Region.
    Detach,
    /// Completes the deletion or disassociation of a leaving replica, although other Regions may lack its writes.
    Force,
    /// Brings back a table that was restored, rolled back or detached.
    #[serde(rename_all = "camelCase")]
    Rejoin {
        /// Needed for a table that is not global yet.
        #[serde(default)]
        regions: Vec<String>,
        /// Keeps old items that the other Regions lack. For when no Region is left that was not restored.
        #[serde(default)]
        keep_items: bool,
    },
}

/// The body of `POST /v1/tables/{name}/replication/preview`, which changes nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct RejoinPreviewRequest {
    /// The Region with whose table to compare.
    pub region: String,
    /// [`RejoinPreview::next`] of the previous answer. Absent in the first request.
    pub from: Option<Vec<u8>>,
}

/// What a rejoin would do to one part of a table, judged by one other Region.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct RejoinPreview {
    /// Items that would be removed here, because the other Region has the tombstone of their deletion.
    pub deleted: u64,
    /// Items that would be removed here, because the other Region has provably had them, and has them no more.
    pub pruned: u64,
    /// Items that would be added or replaced here.
    pub received: u64,
    /// Items and deletions of this Region that would take effect in the other one.
    pub sent: u64,
    /// The shared settings that would change here, each with its values in both Regions.
    pub settings: Vec<String>,
    /// Where the next request continues. `None` at the end of the table.
    pub next: Option<Vec<u8>>,
}
