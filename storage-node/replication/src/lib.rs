//! Replica groups: many Raft groups in one process over one log, one engine and one transport.
//!
//! The layer above evaluates a change and hands in the command. Every replica of the group applies the command, in one
//! order and at most once. This layer knows log entries and bytes, not items or tables.
//!
//! # Reading and writing
//! Read from the [`Engine`] that [`Replication::start`] got. Write through [`GroupHandle::propose`]
//! only. For a strongly consistent read, call [`GroupHandle::read_index`] or [`GroupHandle::follower_read_index`] first.
//!
//! # Rules that callers rely on
//! - A leader evaluates only while [`GroupHandle::leadership`] is `Some`: then it has applied every entry of earlier terms.
//!   It puts its term into the command. A command that is logged in another term ends as [`ProposeError::NotExecuted`].
//! - [`ProposeError::Unknown`] means that the command may still take effect. [`ProposeError::NotExecuted`] and
//!   [`ProposeError::NotLeader`] mean that it never will.
//! - A proposal runs to its end even when the caller drops the future.
//!   [`GroupHandle::propose_holding`] keeps a value, such as a latch, until the outcome is settled.
//! - The commands of [`GroupHandle::propose_together`] are in one entry, in their order.

pub mod planted;

mod blocking;
mod check_quorum;
mod entry;
mod gate;
mod group;
mod ids;
mod levels;
mod log;
mod metrics;
mod node;
mod peers;
mod raft;
mod read_lease;
mod resources;
mod runtime;
mod snapshot;
mod state;
mod state_machine;
mod ticker;
mod work;

use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

pub use stator_log_command::{CommandError, Images, LogCommand};
#[cfg(feature = "testing")]
pub use stator_log_directory::testing;
pub use stator_log_directory::{DiskDirectory, LogDirectory, LogFile, Pause};
pub use stator_rpc as rpc;
pub use stator_types::{
    APPEND_SUFFIX_LEN, APPENDS_MAX, Append, Cause, ChangeKind, EngineWrite, SYSTEM_KEY_MIN,
};

pub use self::gate::{Gate, LogEnd, LogFinding, TermAndIndex};
pub use self::group::GroupHandle;
pub use self::group::member_plan::GroupMembers;
pub use self::group::proposals::{ENTRY_COMMANDS_MAX, ENTRY_SIZE_BYTES_MAX};
pub use self::group::tail::{Tail, TailPosition};
pub use self::ids::{Epoch, GroupId, NodeId, PartitionId, RequestId};
pub use self::log::{LogExtent, SyncTimes, SyncedBatch, inspect_log};
pub use self::metrics::ReplicationMetrics;
pub use self::node::{InitializeError, Replication, StartError};
pub use self::runtime::seed_randomness_of_this_thread;
pub use self::state::digest::{Piece, PieceStart, Sight};
pub use self::state::request_index::RecentRequests;
pub use self::ticker::Ticker;
pub use self::work::{FILL_MAX, Work};

use bytes::Bytes;
use stator_engine::{Engine, EngineError, EngineSnapshot, Keyspace};
use stator_kit::clock::WallClock;
use stator_kit::task::TaskOwner;

use self::rpc::Transport;

/// One range of keys that belongs to a group.
pub type OwnedRange = (Keyspace, Bound<Vec<u8>>, Bound<Vec<u8>>);

/// Tells which keys belong to a group, so that a snapshot holds these keys and no others.
pub trait GroupData: Send + Sync + 'static {
    /// The ranges of `group` in `state`.
    ///
    /// A pure function of the entries that the group has applied: two replicas at one log index give the same answer.
    ///
    /// # Errors
    /// [`EngineError`] when the state cannot be read.
    fn ranges(
        &self,
        state: &dyn EngineSnapshot,
        group: GroupId,
    ) -> Result<Vec<OwnedRange>, EngineError>;
}

/// A group that lives on this node, and the members with which it begins. Later [`GroupHandle::change_members`] changes them.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct GroupConfig {
    /// Identifies the group on all nodes.
    pub id: GroupId,
    /// The nodes whose majority commits.
    pub voters: Vec<NodeId>,
    /// The nodes that follow without a vote.
    pub learners: Vec<NodeId>,
}

/// A command took effect, or had taken effect before under the same request id.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Applied {
    /// The index of the command's entry in the group's log.
    pub log_index: u64,
    /// The outcome of an earlier command with the same request id, if that one had taken effect.
    pub repeated: Option<Bytes>,
}

/// The right to evaluate: this node leads the group and has applied the first entry of its own term.
#[derive(Copy, Clone, Debug, Eq, PartialEq)]
pub struct Leadership {
    /// Belongs into [`LogCommand::evaluation_term`].
    pub term: u64,
}

/// Why a proposal has no result.
#[derive(Clone, Debug, thiserror::Error, Eq, PartialEq)]
#[non_exhaustive]
pub enum ProposeError {
    /// This node does not lead the group; nothing was written.
    #[error("not the leader of the group")]
    NotLeader {
        /// The leader, as far as known.
        hint: Option<NodeId>,
    },
    /// The command never took effect and never will: evaluate again.
    #[error("the command was not executed")]
    NotExecuted,
    /// The command may take effect, now or later, or never.
    #[error("the outcome of the command is unknown")]
    Unknown,
    /// This node's storage has failed and refuses writes until restarted; nothing was written.
    #[error("the storage of this node has failed")]
    StorageFailed,
}

/// Why a strongly consistent read was refused.
#[derive(Clone, Debug, thiserror::Error, Eq, PartialEq)]
#[non_exhaustive]
pub enum ReadError {
    /// This node does not lead the group.
    #[error("not the leader of the group")]
    NotLeader {
        /// The leader, as far as known.
        hint: Option<NodeId>,
    },
    /// No majority confirmed the leader before the deadline.
    #[error("no majority confirmed the leader in time")]
    Timeout,
    /// This node's storage has failed.
    #[error("the storage of this node has failed")]
    StorageFailed,
}

/// What [`Replication::start`] needs.
pub struct ReplicationOptions {
    /// The id of this node.
    pub node_id: NodeId,
    /// The groups that a new volume of this node has. Later the volume knows which ones came and went.
    pub groups: Vec<GroupConfig>,
    /// Takes the commands that are applied. Only replication writes keys that belong to groups.
    pub engine: Arc<dyn Engine>,
    /// Tells which keys of the engine belong to each group.
    pub data: Arc<dyn GroupData>,
    /// A directory for the log alone.
    pub log: Arc<dyn LogDirectory>,
    /// Carries calls to other nodes.
    pub transport: Arc<dyn Transport>,
    /// For the timestamps of commands.
    pub clock: Arc<dyn WallClock>,
    /// A random number, a new one at each start.
    pub seed: u64,
    /// Owns every task of replication.
    pub owner: TaskOwner,
    /// The metrics that replication updates.
    pub metrics: ReplicationMetrics,
    /// The intervals of heartbeats and elections, and other tunable amounts.
    pub timing: Timing,
    /// Whether the blocking parts run on threads, or as tasks of a simulation.
    pub execution: Execution,
}

/// The intervals and amounts of replication.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Timing {
    /// Between two heartbeats of a leader. From format level 3 on, it skips every second one while all members answer.
    pub heartbeat_interval: Duration,
    /// The shortest time between two candidacies of a node. It grows with the round trip to the other voters.
    pub election_timeout_min: Duration,
    /// How long a follower waits for a silent leader. Writes resume soon after this time when a leader fails.
    /// All nodes of a cluster need the same value.
    pub election_timeout_max: Duration,
    /// How long a follower keeps a leader whose port refuses connections. It applies from format level 3 on, and must outlast `lease`.
    /// At every level, a leader refuses proposals after this time and two round trips without a majority.
    pub election_timeout_if_refused: Duration,
    /// How long after a message that a majority answered a leader still knows that it leads. It answers strongly consistent reads
    /// without a round meanwhile. Zero: never.
    pub lease: Duration,
    /// How long after its start a node keeps the leader that it followed before. At least `election_timeout_max`.
    pub promise_after_start: Duration,
    /// The longest time between a write to the engine and the next persist.
    pub persist_interval: Duration,
    /// Applied entries after which the engine is persisted before the interval is over.
    pub persist_entries: u64,
    /// Bytes written to the log after which the engine is persisted before the interval is over.
    pub persist_log_bytes: u64,
    /// Bytes of the log that stay for members that were away. A member that lacks more needs a snapshot.
    pub log_kept_bytes: u64,
    /// The most bytes of the log, also while members are being served from it.
    pub log_bytes_max: u64,
    /// Bytes of one file of the log.
    pub segment_size_bytes: u64,
}

impl Timing {
    /// Returns the lag beyond which a replica is behind: a second, unless heartbeats are rare.
    /// Only heartbeats tell the replica of an idle group that it is current.
    pub(crate) fn lag_max(&self) -> Duration {
        Duration::from_secs(1).max(self.heartbeat_interval * 4)
    }
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            heartbeat_interval: Duration::from_millis(150),
            election_timeout_min: Duration::from_millis(750),
            election_timeout_max: Duration::from_millis(1400),
            election_timeout_if_refused: Duration::from_millis(1000),
            // It outlasts a lost heartbeat. The rest of the followers' time is for clocks that do not run at one speed, and for a
            // machine that is stopped from outside for a moment, which none of its clocks shows.
            lease: Duration::from_millis(500),
            promise_after_start: Duration::from_millis(1400),
            persist_interval: Duration::from_secs(5),
            persist_entries: 20_000,
            persist_log_bytes: 64 << 20,
            // A minute of some 4,000 writes of 1 KB a second; a start reads it within a second.
            log_kept_bytes: 256 << 20,
            // A minute of some 12,000.
            log_bytes_max: 768 << 20,
            segment_size_bytes: log::SEGMENT_SIZE,
        }
    }
}

/// How the blocking parts of replication run.
#[derive(Copy, Clone, Debug, Eq, PartialEq)]
pub enum Execution {
    /// On threads of their own.
    Threads,
    /// As tasks, with a pause in place of each sync of the log and each persist of the engine. For simulations, where threads
    /// would not be deterministic.
    Simulated {
        /// The pause in place of a sync of the log.
        sync_time: Duration,
        /// The pause in place of a persist of the engine.
        persist_time: Duration,
    },
}

/// Where a group stands, as one node sees it.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct GroupStatus {
    /// The group that this status describes.
    pub id: GroupId,
    /// The newest term that this node knows.
    pub term: u64,
    /// The leader, as far as known.
    pub leader: Option<NodeId>,
    /// Whether this node believes that it leads the group.
    pub is_leader: bool,
    /// The last index of this node's log; 0 for an empty log.
    pub last_log: u64,
    /// The last index known to be committed.
    pub committed: u64,
    /// The last index applied on this node.
    pub applied: u64,
    /// The last index purged from this node's log.
    pub purged: u64,
    /// The voters. Only a leader knows their progress.
    pub voters: Vec<VoterStatus>,
    /// The voters are changing, so an election may still need a majority of the old ones.
    pub is_joint: bool,
    /// Whether this node's storage has failed, so that it serves nothing until restarted.
    pub storage_failed: bool,
}

/// How far one voter is, as the leader knows it.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct VoterStatus {
    /// The id of the voter.
    pub node: NodeId,
    /// The last index known to be in its log.
    pub matched: Option<u64>,
    /// The number of entries that it lacks; `None` where this node is not the leader.
    pub lag_entries: Option<u64>,
    /// Whether it has answered this leader lately. If not, `matched` may be stale.
    pub is_heard: bool,
}
