//! Snapshots that arrive from a leader, block by block.
//!
//! The leader repeats a message whose answer is lost. So a repeated block is taken once, and a repeated request to install
//! installs once.
//!
//! A transfer begins only in its [`Turn`], and takes no block while the disk is short of space. The leader retries until then.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use stator_engine::Engine;
use stator_kit::task::TaskOwner;
use tokio::time::timeout;

use crate::Execution;
use crate::ids::GroupId;
use crate::peers::screen::{Rejected, Screen};
use crate::raft::{RaftSnapshot, RaftVote, from_vote, to_vote};
use crate::resources::Resources;
use crate::snapshot::turns::{Turn, Turns, lacks_space, wait_for_space};
use crate::snapshot::{Receiving, SnapshotData};
use crate::state_machine::{Raft, StateMachine};
use stator_log_directory::LogDirectory;

/// How long a transfer may stand still. The sender gives it up after half of that time.
const ABANDONED_AFTER: Duration = Duration::from_secs(120);

/// How long a block waits for disk space. The sender's timeout is shorter, so it repeats the block instead of starting over.
const SPACE_WAIT_MAX: Duration = Duration::from_secs(30);
const LOW_ON_SPACE: &str = "the disk is low on space";

/// The snapshots that one group receives. Clones are the same inbox.
#[derive(Clone)]
pub(crate) struct Inbox {
    group: GroupId,
    raft: Raft,
    screen: Screen,
    directory: Arc<dyn LogDirectory>,
    engine: Arc<dyn Engine>,
    turns: Arc<Turns>,
    execution: Execution,
    owner: TaskOwner,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    /// One at a time, because there is one leader. A new transfer replaces it.
    receiving: Option<(Receiving, Turn)>,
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
        Self {
            group,
            raft,
            screen,
            directory: resources.directory.clone(),
            engine: resources.engine.clone(),
            turns: resources.snapshot_turns.clone(),
            execution: resources.execution,
            owner: resources.owner.clone(),
            state: Arc::default(),
        }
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
    /// A block that is damaged or does not continue the transfer, a transfer that has to wait, or any error of the file system.
    pub(crate) async fn take_block(
        &self,
        snapshot_id: u64,
        offset: u64,
        block: Bytes,
    ) -> io::Result<()> {
        if offset > 0 && lacks_space(&*self.engine, self.group) {
            self.state.lock().receiving.iter().for_each(|(_, turn)| turn.note_block());
            let space = timeout(SPACE_WAIT_MAX, wait_for_space(&*self.engine, self.group));
            space.await.map_err(|_| io::Error::other(LOW_ON_SPACE))?;
        }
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
            if let Some((abandoned, _turn)) = receiving.take() {
                self.directory.remove(&abandoned.name)?;
            }
            if lacks_space(&*self.engine, self.group) {
                return Err(io::Error::other(LOW_ON_SPACE));
            }
            let turn = self.turns.take(self.group);
            let turn = turn.ok_or_else(|| io::Error::other("another snapshot has the turn"))?;
            *receiving = Some((Receiving::start(&*self.directory, self.group, snapshot_id)?, turn));
            let abandoned = self.clone().remove_abandoned(snapshot_id);
            self.owner.spawn("abandoned snapshot", abandoned);
        }
        match receiving.as_mut() {
            Some((current, turn))
                if current.snapshot_id == snapshot_id && current.offset == offset =>
            {
                turn.note_block();
                let taken = current.block(self.group, block);
                if taken.as_ref().is_err_and(|error| error.kind() != io::ErrorKind::InvalidData)
                    && let Some((broken_off, _turn)) = receiving.take()
                {
                    // A failed sync may have lost earlier blocks, and a full disk needs the space.
                    self.directory.remove(&broken_off.name)?;
                }
                taken
            }
            // The leader repeats the block because the answer was lost.
            Some((current, _))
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
            let Some((current, turn)) =
                receiving.take_if(|(current, _)| current.snapshot_id == snapshot_id)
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
            *receiving = Some((current, turn));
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
                    let received = state.receiving.take_if(|(received, _)| is_it(received));
                    let (received, turn) = received.ok_or("the end of an unknown snapshot")?;
                    turn.begin_install();
                    let install = self.clone().run(vote, received, turn);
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

    async fn run(
        self,
        vote: RaftVote,
        received: Receiving,
        turn: Turn,
    ) -> Result<RaftVote, String> {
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
                turn,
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
