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

/// The state of a global table in the Region that answers. It serves clients in each of them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum LocalReplicaState {
    /// The normal state.
    Replicating,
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
    /// What is wrong, and the remedy.
    pub problem: Option<String>,
}

/// The state of one direction between two Regions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum LinkState {
    /// This Region follows the other's change log.
    Active,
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

/// The body of `POST /v1/tables/{name}/replication`. No action deletes a table, or creates one.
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
