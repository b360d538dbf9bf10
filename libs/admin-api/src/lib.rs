//! The admin API of a storage node, as the operator and the command line read it.
//!
//! `GET /v1/cluster` answers [`ClusterStatus`], `GET /v1/node` answers [`NodeStatus`], `POST
//! /v1/nodes/{name}/drain-leaders` answers [`DrainLeadersResponse`], `POST /v1/format-level/{level}` answers
//! [`RaiseFormatsResponse`]. `POST /v1/restore-table` takes [`RestoreTableRequest`] and answers
//! [`RestoreTableResponse`], `GET /v1/recoverable?location=URL` answers [`RecoverableResponse`], `POST
//! /v1/restore-cluster` takes [`RestoreClusterRequest`] and answers [`RestoreClusterResponse`].
//! `GET /v1/restored?table=NAME` answers [`RestoredResponse`]. With `compare=true` it has the table compared with its files.
//!
//! `POST /v1/nodes/{name}/replace` takes [`ReplaceNodeRequest`] and answers [`ReplaceNodeResponse`]. `POST /v1/nodes/{name}/remove` and `POST
//! /v1/nodes/{name}/keep` answer [`RemoveNodeResponse`]. `GET /v1/metrics` answers [`MetricsResponse`].
//! `POST /v1/scrub` answers [`ScrubResponse`]. `POST /v1/choose-state` takes [`ChooseStateRequest`] and answers
//! [`ChooseStateResponse`]. `POST /v1/trust-clock` answers [`TrustClockResponse`].
//! `POST /v1/tables/{name}/trim-stream/preview` answers [`TrimPreview`], and `POST /v1/tables/{name}/trim-stream` answers [`TrimResponse`].
//! `POST /v1/tables/{name}/pack` answers [`PackResponse`].
//! `POST /v1/table-prefixes` takes [`TablePrefixesRequest`], and `POST /v1/keys/sessions` takes [`SessionKeyRequest`].
//!
//! Requests are signed with SigV4 for the service `stator-admin`. New releases only add members, and readers ignore
//! members that they do not know.

use serde::{Deserialize, Serialize};

mod advice;
mod backup_copy;
mod cause;
mod encryption;
mod findings;
mod maintenance;
mod metrics;
mod moves;
mod replication;
mod requests;
mod restore;
mod restored;
mod rollback;
mod scrub;
mod space;
mod teams;
pub mod text;
mod versions;
mod world;

pub use advice::{Advice, AdviceResponse};
pub use backup_copy::BackupCopyResponse;
pub use cause::{NodeCause, UnfitCause};
pub use encryption::{AdoptKeyResponse, EncryptionState, EncryptionStatus, RotateKeyResponse};
pub use findings::{Action, Commands, Finding, Severity, diagnose};
pub use maintenance::{Leaving, NotReady, Removal};
pub use metrics::{MetricsResponse, ProcessMetrics};
pub use moves::MoveStatus;
pub use replication::{
    GlobalTableStatus, LinkCause, LinkState, LocalReplicaState, Peer, REPLICATION_PORT,
    RejoinPreview, RejoinPreviewRequest, ReplicaLinkStatus, ReplicationChange, ReplicationStatus,
};
pub use requests::{IndexLag, Limit, Stage, ThrottledRequests, TroubledRequests};
pub use restore::{
    RecoverableBackup, RecoverableResponse, RecoverableTable, RestoreClusterRequest,
    RestoreClusterResponse, RestoreSource, RestoreTableRequest, RestoreTableResponse,
    RestoredTable,
};
pub use restored::{RestoreState, RestoredResponse, TableContents};
pub use rollback::{ChooseStateRequest, ChooseStateResponse, Rollback};
pub use scrub::{Damage, DamageKind, ScrubBegun, ScrubPass, ScrubResponse, ScrubStatus};
pub use space::{
    SpaceKind, SpaceStatus, SpaceUse, StreamReader, TrimPreview, TrimPreviewRequest, TrimRequest,
    TrimResponse,
};
pub use teams::{SessionKeyRequest, TablePrefix, TablePrefixesRequest};
pub use versions::{ItemVersion, VersionCause, VersionsPage, VersionsRequest};
pub use world::{ClockJump, ReplaceNodeRequest, Stranger, TrustClockResponse};

/// The service name in the signature of an admin request.
pub const ADMIN_SERVICE_NAME: &str = "stator-admin";

/// A storage cluster as one of its nodes sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ClusterStatus {
    /// The id that the nodes chose when they formed the cluster.
    pub cluster_id: String,
    /// The Region in ARNs and signatures.
    pub region: String,
    /// The account in ARNs: 12 digits.
    pub account_id: String,
    /// Every node of the cluster. One that has left is not listed any more.
    pub nodes: Vec<NodeStatus>,
    /// Every replica group.
    pub groups: Vec<GroupStatus>,
    /// The replicas and partitions that are being copied.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub moves: Vec<MoveStatus>,
    /// How many groups lack a caught-up copy.
    pub under_replicated_groups: u32,
    /// How many groups have no leader; 0 from a release that does not report it.
    pub leaderless_groups: u32,
    /// Whether volumes were rolled back in a way that only `POST /v1/choose-state` resolves.
    pub needs_state_choice: bool,
    /// The level of the formats that the cluster writes; 0 from a release that does not report it.
    pub format_level: u8,
    /// The object store for backups. Absent if the nodes were given none, and from a release that does not report it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup_store: Option<BackupStoreStatus>,
    /// Encryption at rest. Absent from a release that does not report it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub encryption: Option<EncryptionStatus>,
    /// The prefixes of teams with their quotas, in alphabetical order.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub table_prefixes: Vec<TablePrefix>,
    /// What is wrong, the worst first. Absent from a release that does not report it; [`diagnose`] computes it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub findings: Option<Vec<Finding>>,
}

/// The object store for backups, as all nodes together see it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct BackupStoreStatus {
    /// Why backups are unavailable now, in words.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    /// The `problem` is a missing master key, not the store.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub lacks_master_key: bool,
    /// The catalog has no leader that answers, so nothing else is known.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_unknown: bool,
    /// URL of the folder that the cluster writes. A restore after the loss of the cluster needs it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub location: Option<String>,
    /// When the last complete check of all backups and recovery windows began, in milliseconds since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub checked_at_millis: Option<u64>,
    /// The creation time of the newest backup whose key is missing or not yet checked, in milliseconds since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keys_in_doubt_until_millis: Option<u64>,
    /// What cannot be restored any more, and what else needs attention, in words.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The kind of each of the `warnings`, in their order. Absent from a release that does not report it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warning_kinds: Vec<BackupWarning>,
    /// The tables that a restore of the cluster would not bring back. Absent from a release that does not report them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unprotected_tables: Option<UnprotectedTables>,
}

/// The tables that have neither point-in-time recovery nor a complete backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct UnprotectedTables {
    /// Their number.
    pub count: usize,
    /// The first 20 names, in alphabetical order.
    pub names: Vec<String>,
}

/// What a warning about backups is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupWarning {
    /// The cluster has begun a new history, which has no earlier backups.
    NewHistory,
    /// Files of a backup are missing or damaged.
    Backup,
    /// Missing or damaged files have shortened a recovery window.
    Window,
    /// A scheduled backup, or the last one of a deleted table, has not succeeded yet.
    Waiting,
    /// Any other kind, including those of later releases.
    #[serde(other)]
    Other,
}

/// The answer to `POST /v1/backup-store/check`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct BackupCheckResponse {
    /// The check is complete when [`BackupStoreStatus::checked_at_millis`] has reached this time.
    pub requested_at_millis: u64,
}

/// One storage node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct NodeStatus {
    /// The configured name; in Kubernetes, the name of the pod.
    pub name: String,
    /// The node's number in Raft, which is never reused.
    pub node_id: u64,
    /// Counts the volumes that the node of this name has had, from 1.
    pub incarnation: u64,
    /// The failure domain.
    pub rack: String,
    /// The program's version.
    pub version: String,
    /// Whether the node serves requests, and if not, what keeps it from doing so.
    pub state: NodeState,
    /// The reason for the state, in words. A node that is ready has one if something is wrong nevertheless.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The machine-readable reason. Absent from a node that is in no cluster, and from a release that does not report it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cause: Option<NodeCause>,
    /// Why the node lets other nodes lead for now, in words.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unfit_to_lead: Option<String>,
    /// The machine-readable cause of that. Absent from a release that does not report it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unfit_cause: Option<UnfitCause>,
    /// How long a sync of the node's log has lately taken; absent before the first, and from a release that does not report it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sync_millis: Option<u64>,
    /// The disk; absent for a node that stores in memory, and from a release that does not report it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disk: Option<DiskStatus>,
    /// What takes the space on the disk. Absent below format level 4, and from a release that does not report it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub space: Option<SpaceStatus>,
    /// The groups whose writes the node does not store, because its disk is full. They go on with their other voters.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub paused_groups: Vec<u32>,
    /// The level of formats that a program must know to open the node's volume; 0 from a release that does not report
    /// it.
    pub format_level: u8,
    /// The newest level of formats that the node's program knows; 0 from a release that does not report it.
    pub newest_format_level: u8,
    /// Whether the node gives its replicas to other nodes and then leaves the cluster.
    pub is_leaving: bool,
    /// In how many replica groups the node votes, and so holds a copy that counts.
    pub replicas: u32,
    /// The checks of the node's data; absent while the node starts, and from a release that does not check.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scrub: Option<ScrubStatus>,
    /// Present while the node stays out because a volume was rolled back, or may have been.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rollback: Option<Rollback>,
    /// Whether one of its groups has no leader, and only a node with the state that `choose-state` chose can become one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_chosen_state: bool,
    /// Present while expiry and retention wait, because the node's clock has jumped.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub clock_jump: Option<ClockJump>,
    /// How far the timestamps of the groups that it leads lie in the future; 0 if they are within the tolerated skew of clocks.
    #[serde(skip_serializing_if = "is_zero")]
    pub timestamps_ahead_seconds: u64,
    /// The processes that keep calling it under a member's name.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub strangers: Vec<Stranger>,
    /// The node cannot reload its credentials file, and still accepts the earlier keys.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_unusable_credentials: bool,
    /// New clients have had to wait in the last ten seconds, because the node has as many busy connections as it allows.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_at_connection_limit: bool,
    /// The tables whose requests to this node keep going badly: the five worst.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub troubled_requests: Vec<TroubledRequests>,
    /// The limits of tables and indexes at which this node keeps refusing requests: the five with the most refusals.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub throttled_requests: Vec<ThrottledRequests>,
    /// The tables whose global indexes lag: the five worst.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub index_lags: Vec<IndexLag>,
    /// The seconds of writes that the backup store lacks, in the worst group that the node leads. Absent if it archives none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub archive_age_seconds: Option<u64>,
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// The disk of a storage node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct DiskStatus {
    /// The size of the file system.
    pub size_bytes: u64,
    /// The bytes that the node can still use.
    pub free_bytes: u64,
    /// The bytes that are kept free: writes that add data are refused before they use them.
    pub reserved_bytes: u64,
    /// Whether less than the reserve is free. The node's groups then refuse writes that add data, unless it has paused them.
    pub is_short: bool,
}

/// Whether a node serves requests, and if not, what keeps it from doing so.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeState {
    /// The node votes and serves requests.
    Ready,
    /// The node waits for its peers, or cannot serve for another reason.
    Bootstrapping,
    /// The node's volume is empty, or that of a node that was replaced or has left. `POST /v1/nodes/{name}/replace` makes a node
    /// with an empty volume a new member.
    NotVoting,
    /// The node does not answer.
    #[default]
    Unreachable,
}

/// The name that the state has in JSON.
impl std::fmt::Display for NodeState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.serialize(f)
    }
}

/// One replica group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct GroupStatus {
    /// The group's number; 0 is the meta group.
    pub group_id: u32,
    /// Name of the node that leads it, if there is one.
    pub leader: Option<String>,
    /// The replicas that vote.
    pub voters: Vec<VoterStatus>,
    /// Whether a copy is missing or behind.
    pub under_replicated: bool,
}

/// One member of a replica group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct VoterStatus {
    /// The node's name.
    pub name: String,
    /// Whether the replica has all committed entries, except for a few that are under way.
    pub caught_up: bool,
    /// How many log entries the replica lacks.
    pub lag_entries: u64,
}

/// The answer to draining a node's leaderships.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct DrainLeadersResponse {
    /// How many groups the node led and another node leads now.
    pub moved_leaders: u32,
}

/// How far the packing of a table is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct PackResponse {
    /// The groups that hold the table and its indexes now.
    pub groups: Vec<u32>,
    /// Whether no partition is left to move.
    pub is_complete: bool,
}

/// The answer to raising the level of the formats.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct RaiseFormatsResponse {
    /// The level that the cluster writes.
    pub format_level: u8,
    /// The level that the cluster is being raised to; equal to `format_level` when that is done.
    pub demanded_format_level: u8,
}

/// The answer to replacing a node that has lost its volume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ReplaceNodeResponse {
    /// The number of the new node. It gets its copies from now on.
    pub node_id: u64,
    /// How many volumes the node of this name has had, with the new one.
    pub incarnation: u64,
}

/// The answer to removing a node, and to keeping one that was to be removed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct RemoveNodeResponse {
    /// The number of the node.
    pub node_id: u64,
    /// Whether it leaves the cluster. It has left when [`ClusterStatus::nodes`] does not list it any more.
    pub is_leaving: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_are_spelled_as_documented() {
        let status = ClusterStatus {
            cluster_id: "c".to_owned(),
            nodes: vec![NodeStatus { name: "n".to_owned(), ..NodeStatus::default() }],
            groups: vec![GroupStatus {
                voters: vec![VoterStatus::default()],
                ..GroupStatus::default()
            }],
            ..ClusterStatus::default()
        };
        let text = serde_json::to_string(&status).unwrap();
        for member in [
            r#""clusterId":"c""#,
            r#""accountId""#,
            r#""nodeId":0"#,
            r#""state":"Unreachable""#,
            r#""groupId":0"#,
            r#""leader":null"#,
            r#""caughtUp":false"#,
            r#""lagEntries":0"#,
            r#""underReplicatedGroups":0"#,
            r#""isLeaving":false"#,
            r#""replicas":0"#,
        ] {
            assert!(text.contains(member), "{member} in {text}");
        }
        assert!(!text.contains("reason"));
    }

    #[test]
    fn a_newer_nodes_members_are_ignored_and_missing_ones_have_defaults() {
        let status: ClusterStatus =
            serde_json::from_str(r#"{"clusterId":"c","somethingNew":{"a":1}}"#).unwrap();
        assert_eq!(status.cluster_id, "c");
        assert!(status.nodes.is_empty());
    }
}
