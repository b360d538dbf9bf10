//! All groups of a node over one log and one engine.

mod cut;
mod groups;
mod heartbeats;
mod inbox;
mod moves;
mod removal;
mod serve;
mod start;
mod upkeep;
mod watch;

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use openraft::errors::{InitializeError as RaftInitializeError, RaftError};
use stator_kit::task::boxed;

use self::groups::Groups;
use self::start::Starter;
use crate::group::GroupHandle;
use crate::ids::{GroupId, NodeId};
use crate::peers::wire::{self, Answer, Ask, Request};
use crate::rpc::RpcError;

/// The groups of this node. Clones are the same node.
#[derive(Clone)]
pub struct Replication {
    pub(crate) groups: Groups,
    pub(crate) starter: Arc<Starter>,
}

/// Why replication did not start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The log is damaged, of a newer version, or cannot be read or written.
    #[error("the log: {0}")]
    Log(#[source] io::Error),
    /// The engine's state of a group cannot be used, or a snapshot whose install was interrupted.
    #[error("the state of group {group}: {source}")]
    State {
        /// The group whose state is unusable.
        group: GroupId,
        /// What reading or installing the state has reported.
        source: io::Error,
    },
    /// The engine could not be persisted.
    #[error(transparent)]
    Engine(#[from] stator_engine::EngineError),
    /// The timing contradicts itself.
    #[error("the timing of replication: {0}")]
    Timing(String),
    /// Raft refused to start a group.
    #[error("group {group} did not start: {reason}")]
    Raft {
        /// The group that did not start.
        group: GroupId,
        /// The text of Raft's error.
        reason: String,
    },
}

impl StartError {
    /// What the volume has lost, if that is the cause.
    #[must_use]
    pub fn loss(&self) -> Option<String> {
        use io::ErrorKind::{InvalidData, NotFound, UnexpectedEof};
        match self {
            Self::Log(cause) if cause.kind() == InvalidData => Some(cause.to_string()),
            Self::State { group, source }
                if matches!(source.kind(), InvalidData | NotFound | UnexpectedEof) =>
            {
                Some(format!(
                    "the file log/{:010}-*.snapshot cannot be installed: {source}",
                    group.0
                ))
            }
            Self::Engine(cause @ stator_engine::EngineError::Damaged(_)) => Some(cause.to_string()),
            _ => None,
        }
    }
}

/// Why a group has no members yet.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum InitializeError {
    /// This node has no replica of the group.
    #[error("no such group on this node")]
    UnknownGroup,
    /// This node is not among the group's configured members.
    #[error("this node is not a member of the group")]
    NotMember,
    /// The group's Raft has stopped, for this reason.
    #[error("the group has stopped: {0}")]
    Stopped(String),
}

impl Replication {
    pub(crate) fn new(groups: Groups, starter: Starter) -> Self {
        Self { groups, starter: Arc::new(starter) }
    }

    /// The handle to a group that lives on this node.
    #[must_use]
    pub fn group(&self, group: GroupId) -> Option<GroupHandle> {
        self.groups.handle(group)
    }

    /// The handles to all groups that live on this node now, by id.
    #[must_use]
    pub fn groups(&self) -> Vec<GroupHandle> {
        self.groups.handles()
    }

    /// All groups that live on this node now. `None` while one of them is being filled, or has stopped and may start again.
    #[must_use]
    pub fn whole_groups(&self) -> Option<Vec<GroupId>> {
        self.groups.whole()
    }

    /// All groups of which this node has a replica, or remains of one that has ended.
    #[must_use]
    pub fn held_groups(&self) -> BTreeSet<GroupId> {
        self.groups.held()
    }

    /// Returns the ticker of replication, so that other periodic tasks can wake together with its own.
    #[must_use]
    pub fn ticker(&self) -> crate::Ticker {
        self.starter.resources.ticker
    }

    /// Returns the measured speed of the links to other nodes.
    #[must_use]
    pub fn links(&self) -> &crate::rpc::Links {
        &self.starter.resources.links
    }

    /// Returns the measurements of how long this node's log waits for its disk.
    #[must_use]
    pub fn sync_times(&self) -> &crate::SyncTimes {
        self.starter.keeper.sync_times()
    }

    /// Gives a new group its configured voters, when a cluster begins. Every voter may call it. A group that has members
    /// stays as it is, and so does one that has come to this node, or left it, since the volume was new.
    ///
    /// # Errors
    /// [`InitializeError`].
    #[boxed]
    pub async fn initialize_group(&self, group: GroupId) -> Result<(), InitializeError> {
        if self.groups.has_moved(group) {
            return Ok(());
        }
        let group = self.groups.get(group).ok_or(InitializeError::UnknownGroup)?;
        self.initialize_new_group(group.config.id, &group.config.voters).await
    }

    /// Begins a group that has come to this node, unless its replica has voted or has a log.
    ///
    /// # Errors
    /// [`InitializeError`].
    #[boxed]
    pub async fn initialize_new_group(
        &self,
        group: GroupId,
        voters: &[NodeId],
    ) -> Result<(), InitializeError> {
        let group = self.groups.get(group).ok_or(InitializeError::UnknownGroup)?;
        let voters: BTreeSet<u64> = voters.iter().map(|node| node.0).collect();
        match group.handle.raft().initialize(voters).await {
            Ok(()) | Err(RaftError::APIError(RaftInitializeError::NotAllowed(_))) => Ok(()),
            // Only an empty set of voters is invalid.
            Err(RaftError::APIError(
                RaftInitializeError::NotInMembers(_) | RaftInitializeError::InvalidMembership(_),
            )) => Err(InitializeError::NotMember),
            Err(RaftError::Fatal(error)) => Err(InitializeError::Stopped(error.to_string())),
        }
    }

    /// Whether this node is one of the configured voters of `group`, and has not received the group's first entry.
    #[must_use]
    pub fn lacks_first_entry(&self, group: GroupId) -> bool {
        let Some(replica) = self.groups.get(group) else { return false };
        replica.config.voters.contains(&self.starter.resources.node)
            && replica.server.log.is_empty()
    }

    /// Restarts a replica that [lacks the first entry](Self::lacks_first_entry), with that entry. Returns its new handle.
    ///
    /// Unlike [`Self::initialize_group`], this works after the replica has voted. It is safe at any time: every log of the group begins
    /// with this entry, so the replica is then a follower that lags.
    ///
    /// # Errors
    /// [`StartError`]. The replica has stopped then, and [`Self::open_group`] starts it again.
    #[boxed]
    pub async fn write_first_entry(
        &self,
        group: GroupId,
    ) -> Result<Option<GroupHandle>, StartError> {
        let Some(replica) = self.groups.get(group) else { return Ok(None) };
        let (log, voters) = (replica.server.log.clone(), replica.config.voters.clone());
        let is_voter = voters.contains(&self.starter.resources.node);
        drop(replica);
        let while_stopped = async move {
            if is_voter && let Err(error) = log.begin(voters).await {
                tracing::warn!(%group, %error, "the first entry of a group was not written");
            }
            false
        };
        self.close_group(group, while_stopped).await
    }

    /// Answers a call of another node's replication.
    ///
    /// # Errors
    /// [`RpcError::Refused`] for bytes that are no message of a version that this node knows.
    #[boxed]
    pub async fn handle_rpc(&self, payload: Bytes) -> Result<Bytes, RpcError> {
        let request: Request =
            wire::decode(payload).map_err(|error| RpcError::Refused(error.to_string()))?;
        let answer = match (request.ask, self.groups.get(GroupId(request.group))) {
            (Ask::Probe { from, groups }, _) => self.answer_probe(NodeId(from), groups),
            (ask, Some(group)) => group.server.answer(ask).await,
            (_, None) => Answer::Unavailable(format!("no group {} on this node", request.group)),
        };
        wire::encode(&answer).map_err(|error| RpcError::Failed(error.to_string()))
    }

    fn answer_probe(&self, from: NodeId, groups: Vec<u32>) -> Answer {
        if !self.starter.resources.gate.admits(from) {
            return Answer::Unavailable("the volumes are not confirmed to be current".to_owned());
        }
        let groups: BTreeSet<u32> = groups.into_iter().collect();
        let standing = |group| {
            let handle = self.group(GroupId(group))?;
            handle.progress().note_probe();
            Some((group, handle.standing()?))
        };
        Answer::Standings(groups.into_iter().filter_map(standing).collect())
    }

    /// See [`crate::Gate`].
    #[must_use]
    pub fn is_gate_closed(&self) -> bool {
        self.starter.resources.gate.is_closed()
    }

    /// Notes that all nodes speak the protocol of format level 3. Until then, only leaders serve strongly consistent reads,
    /// appends are not pipelined, no heartbeat is skipped, and no election is early.
    pub fn enable_level_3(&self) {
        self.starter.resources.prober.enable_level_3();
    }

    /// Notes that all nodes know format level 4. From then on, commands that wait together share a log entry.
    pub fn enable_level_4(&self) {
        self.starter.resources.levels.enable_level_4();
    }

    /// Stops all groups and persists the engine. Hand leaderships to other nodes before, or these wait for an election.
    #[boxed]
    pub async fn shutdown(self) {
        for group in self.groups.handles() {
            if let Err(error) = group.raft().shutdown().await {
                tracing::warn!(group = %group.id(), %error, "a group did not stop cleanly");
            }
        }
        self.starter.keeper.close().await;
        let resources = &self.starter.resources;
        resources.writer.close().await;
        if let Err(error) = resources.checkpoint.persist() {
            tracing::error!(%error, "the last persist of the engine failed");
        }
    }
}

#[cfg(test)]
mod tests;
