//! Snapshots that arrive from a leader, block by block.
//!
//! The leader repeats a message whose answer is lost. So a repeated block is taken once, and a repeated request to install
//! installs once.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use stator_kit::task::TaskOwner;

use crate::Execution;
use crate::directory::LogDirectory;
use crate::ids::GroupId;
use crate::peers::screen::{Rejected, Screen};
use crate::raft::{RaftSnapshot, RaftVote, from_vote, to_vote};
use crate::resources::Resources;
use crate::snapshot::{Receiving, SnapshotData};
use crate::state_machine::{Raft, StateMachine};

/// How long a transfer may stand still. The sender gives it up after half of that time.
const ABANDONED_AFTER: Duration = Duration::from_secs(120);

/// The snapshots that one group receives. Clones are the same inbox.
#[derive(Clone)]
pub(crate) struct Inbox {
    group: GroupId,
    raft: Raft,
    screen: Screen,
    directory: Arc<dyn LogDirectory>,
    execution: Execution,
    owner: TaskOwner,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    /// One at a time, because there is one leader. A new transfer replaces it.
    receiving: Option<Receiving>,
    /// The last install that a leader asked for.
    installing: Option<Install>,
    /// Whether the replica ends, and takes nothing any more.
    is_closed: bool,
}

struct Install {
    snapshot_id: u64,
    length: u64,
    outcome: Shared<BoxFuture<'static, Result<RaftVote, String>>>,
}

impl Inbox {
    pub(crate) fn new(group: GroupId, raft: Raft, screen: Screen, resources: &Resources) -> Self {
        let directory = resources.directory.clone();
        let (execution, owner) = (resources.execution, resources.owner.clone());
        Self { group, raft, screen, directory, execution, owner, state: Arc::default() }
    }

    /// Runs work on the disk off the threads that carry heartbeats.
    async fn run_blocking<T: Send + 'static>(
        &self,
        name: &'static str,
        work: impl FnOnce(&Self) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let inbox = self.clone();
        let done = self.execution.run_blocking(&self.owner, name, move || work(&inbox)).await;
        done.unwrap_or_else(|| Err(io::Error::other("the node is stopping")))
    }

    /// Takes the block that begins `offset` bytes into a transfer.
    ///
    /// # Errors
    /// A block that is damaged or does not continue the transfer, or any error of the file system.
    pub(crate) async fn take_block(
        &self,
        snapshot_id: u64,
        offset: u64,
        block: Bytes,
    ) -> io::Result<()> {
        let take = move |inbox: &Self| inbox.write_block(snapshot_id, offset, &block);
        self.run_blocking("write snapshot", take).await
    }

    /// Takes no more blocks. Whoever closes the inbox removes the files.
    pub(crate) fn close(&self) {
        let mut state = self.state.lock();
        (state.is_closed, state.receiving) = (true, None);
    }

    fn write_block(&self, snapshot_id: u64, offset: u64, block: &Bytes) -> io::Result<()> {
        let mut state = self.state.lock();
        if state.is_closed {
            return Err(io::Error::other("the replica has stopped"));
        }
        let receiving = &mut state.receiving;
        if offset == 0 {
            if let Some(abandoned) = receiving.take() {
                self.directory.remove(&abandoned.name)?;
            }
            *receiving = Some(Receiving::start(&*self.directory, self.group, snapshot_id)?);
            let abandoned = self.clone().remove_abandoned(snapshot_id);
            self.owner.spawn("abandoned snapshot", abandoned);
        }
        match receiving.as_mut() {
            Some(current) if current.snapshot_id == snapshot_id && current.offset == offset => {
                let taken = current.block(self.group, block);
                if taken.as_ref().is_err_and(|error| error.kind() != io::ErrorKind::InvalidData)
                    && let Some(broken_off) = receiving.take()
                {
                    // A failed sync may have lost earlier blocks, and a full disk needs the space.
                    self.directory.remove(&broken_off.name)?;
                }
                taken
            }
            // The leader repeats the block because the answer was lost.
            Some(current)
                if current.snapshot_id == snapshot_id
                    && current.offset == offset + block.len() as u64 =>
            {
                Ok(())
            }
            _ => Err(io::Error::other("a block that does not continue the snapshot")),
        }
    }

    /// Removes the received part of a transfer that does not go on. Nobody tells this node when the leader has changed, or
    /// when it can serve this node from its log after all.
    async fn remove_abandoned(self, snapshot_id: u64) {
        let token = self.owner.token();
        let mut seen = 0;
        loop {
            tokio::select! {
                biased;
                () = token.cancelled() => return,
                () = tokio::time::sleep(ABANDONED_AFTER) => {}
            }
            let receiving = &mut self.state.lock().receiving;
            let Some(current) = receiving.take_if(|current| current.snapshot_id == snapshot_id)
            else {
                return;
            };
            if current.offset == seen {
                if let Err(error) = self.directory.remove(&current.name) {
                    tracing::warn!(group = %self.group, %error, "a part of a snapshot was not removed");
                }
                return;
            }
            seen = current.offset;
            *receiving = Some(current);
        }
    }

    /// Installs the snapshot whose blocks have all arrived, and returns this node's vote. The install goes on when the caller
    /// goes away, and a caller that asks again gets its outcome.
    ///
    /// # Errors
    /// A transfer that is not whole, or a group that has stopped.
    pub(crate) async fn install(
        &self,
        vote: RaftVote,
        snapshot_id: u64,
        length: u64,
    ) -> Result<RaftVote, String> {
        let outcome = {
            let mut state = self.state.lock();
            match &state.installing {
                Some(known) if (known.snapshot_id, known.length) == (snapshot_id, length) => {
                    known.outcome.clone()
                }
                _ => {
                    let is_it = |received: &Receiving| {
                        received.snapshot_id == snapshot_id && received.offset == length
                    };
                    let received = state.receiving.take_if(|received| is_it(received));
                    let received = received.ok_or("the end of an unknown snapshot")?;
                    let install = self.clone().run(vote, received);
                    let installed = self.owner.spawn_with_result("install snapshot", install);
                    let stopped = || Err("the node is stopping".to_owned());
                    let outcome = installed.map(move |result| result.unwrap_or_else(|_| stopped()));
                    let outcome = outcome.boxed().shared();
                    state.installing =
                        Some(Install { snapshot_id, length, outcome: outcome.clone() });
                    outcome
                }
            }
        };
        outcome.await
    }

    async fn run(self, vote: RaftVote, received: Receiving) -> Result<RaftVote, String> {
        let finish = move |inbox: &Self| {
            let state = received.finish(&*inbox.directory)?;
            Ok((state, received.name))
        };
        let finished = self.run_blocking("sync snapshot", finish).await;
        let (state, name) = finished.map_err(|error| error.to_string())?;
        if let Err(rejected) =
            self.screen.check(from_vote(&vote), state.applied.as_slice(), state.applied).await
        {
            self.directory.remove(&name).map_err(|error| error.to_string())?;
            return match rejected {
                Rejected::Deposed(higher) => Ok(to_vote(higher)),
                Rejected::Invalid(reason) => Err(reason.to_owned()),
            };
        }
        let is_accepted = Arc::new(AtomicBool::new(false));
        let snapshot = RaftSnapshot {
            meta: StateMachine::meta(&state).map_err(|error| error.to_string())?,
            snapshot: SnapshotData::Received {
                file: name.clone(),
                is_accepted: is_accepted.clone(),
            },
        };
        let response = self.raft.install_full_snapshot(vote, snapshot).await;
        let response = response.map_err(|error| error.to_string())?;
        // Raft does not install a snapshot that is older than this node's state. Then nobody else removes the file.
        if !is_accepted.load(Ordering::Acquire) {
            let removed = self.directory.remove(&name);
            removed.map_err(|error| error.to_string())?;
        }
        Ok(response.vote)
    }
}
