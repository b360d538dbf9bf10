//! A group's state machine: applies entries to the engine, remembers requests, makes and installs snapshots.
//!
//! Applying evaluates nothing. It is a function of the log alone, not of this node's clock or of how entries were
//! batched: two replicas at one log index hold the same bytes (invariant 4).

use std::collections::BTreeMap;
use std::io;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures::{Stream, StreamExt as _};
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend};
use stator_engine::{Engine, EngineError, Keyspace, WriteBatch};
use stator_types::{Append, EngineWrite, Hlc};
use tokio::sync::oneshot;
use tokio_util::task::task_tracker::TaskTrackerToken;

use crate::Execution;
use crate::LogCommand;
use crate::entry::{LogPosition, Members};
use crate::ids::{GroupId, RequestId};
use crate::raft::{
    RaftLogId, RaftSnapshot, RaftSnapshotMeta, RaftStoredMembership, Reply, Types, from_log_id,
    from_membership, to_log_id, to_membership,
};
use crate::resources::Resources;
use crate::snapshot::install::Installer;
use crate::snapshot::outbox::Outbox;
use crate::snapshot::turns::Turn;
use crate::snapshot::{SnapshotData, SnapshotView};
use crate::state::checkpoint::Checkpoint;
use crate::state::counters::Counters;
use crate::state::index_snapshots::Meetings;
use crate::state::progress::Progress;
use crate::state::remembered::{self, Remembered, copy_to_overflow, outcome_at};
use crate::state::rows::{AppliedState, Installing};
use crate::state::sweep;

pub(crate) type Raft = openraft::Raft<Types, StateMachine>;

/// Rows and bytes after which staged entries are written to the engine.
const BATCH_ROWS_MAX: usize = 192;
const BATCH_SIZE_BYTES_MAX: usize = 1 << 20;

/// The state machine of one group on one node.
pub(crate) struct StateMachine {
    group: GroupId,
    resources: Resources,
    installer: Installer,
    progress: Arc<Progress>,
    outbox: Arc<Outbox>,
    pub(crate) meetings: Arc<Meetings>,
    state: AppliedState,
    /// The state that an install leads to, while one goes on. The state machine applies and reads nothing before its end.
    installing: Option<oneshot::Receiver<io::Result<AppliedState>>>,
    /// See [`Progress::writers_gone`].
    _writer: TaskTrackerToken,
}

/// Entries that are decided and not yet written to the engine.
#[derive(Default)]
struct Staged {
    batch: WriteBatch,
    counters: Counters,
    entries: usize,
    commands: usize,
    size_bytes: usize,
    /// Requests that took effect in this batch, which the engine does not show yet.
    remembered: Vec<Remembered>,
    /// Records appended under each prefix.
    appended: BTreeMap<Bytes, u64>,
    replies: Vec<(openraft::storage::ApplyResponder<Types>, Vec<Reply>)>,
}

impl Staged {
    /// Adds what a command writes. `ordinals` numbers the appends of all commands of its entry.
    fn add(
        &mut self,
        engine: &dyn Engine,
        writes: Vec<EngineWrite>,
        appends: Vec<Append>,
        log_index: u64,
        ordinals: &mut RangeInclusive<u16>,
    ) -> Result<(), EngineError> {
        for write in writes {
            match write.value {
                _ if write.is_counter() => self.counters.add(engine, write)?,
                Some(value) => self.batch.put(write.keyspace, write.key, value),
                None => self.batch.delete(write.keyspace, write.key),
            }
        }
        for (append, ordinal) in appends.into_iter().zip(ordinals) {
            let key = append.key(log_index, ordinal);
            *self.appended.entry(append.prefix).or_default() += 1;
            self.batch.put(append.keyspace, key, append.value);
        }
        Ok(())
    }
}

impl StateMachine {
    /// Ends an install that a crash interrupted, and reads the group's state.
    ///
    /// # Errors
    /// Any error of the engine or of a received snapshot.
    pub(crate) async fn open(
        group: GroupId,
        resources: &Resources,
        progress: Arc<Progress>,
        outbox: Arc<Outbox>,
    ) -> io::Result<Self> {
        let installer = Installer {
            group,
            engine: resources.engine.clone(),
            data: resources.data.clone(),
            directory: resources.directory.clone(),
        };
        installer.resume().await?;
        let state = load(&*resources.engine, group, &progress).map_err(io::Error::other)?;
        sweep::start(resources, group, Arc::downgrade(&progress));
        let (resources, writer) = (resources.clone(), progress.writer());
        Ok(Self {
            group,
            resources,
            installer,
            progress,
            outbox,
            meetings: Arc::default(),
            state,
            installing: None,
            _writer: writer,
        })
    }

    /// Runs work on the engine off the threads that carry heartbeats.
    async fn run_blocking<T: Send + 'static>(
        &self,
        name: &'static str,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let Resources { execution, owner, .. } = &self.resources;
        let done = execution.run_blocking(owner, name, work).await;
        done.unwrap_or_else(|| Err(io::Error::other("the node is stopping")))
    }

    /// The index of the last entry applied.
    pub(crate) fn applied_index(&self) -> Option<u64> {
        self.state.applied.map(|applied| applied.log_index)
    }

    /// Waits for the end of an install.
    async fn settle(&mut self) -> io::Result<()> {
        if let Some(installing) = self.installing.take() {
            let stopped = |_| io::Error::other("the install of a snapshot was interrupted");
            self.state = installing.await.map_err(stopped)??;
        }
        Ok(())
    }

    async fn apply_entries<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + OptionalSend,
    {
        self.settle().await?;
        let mut staged = Staged::default();
        while let Some(item) = entries.next().await {
            let (entry, responder) = item?;
            let position = from_log_id(&entry.log_id);
            let reply = self.stage(&mut staged, position, entry.payload)?;
            staged.replies.extend(responder.map(|responder| (responder, reply)));
            if self.meetings.staged(position.log_index)
                || staged.batch.writes().len() >= BATCH_ROWS_MAX
                || staged.size_bytes >= BATCH_SIZE_BYTES_MAX
            {
                self.commit(&mut staged).await?;
            }
        }
        self.commit(&mut staged).await
    }

    /// Decides one entry and stages what it writes.
    fn stage(
        &mut self,
        staged: &mut Staged,
        position: LogPosition,
        payload: EntryPayload<crate::raft::Command, crate::raft::RaftMembership>,
    ) -> io::Result<Vec<Reply>> {
        // Invariant 4: entries are applied one after another, none left out, none twice.
        let next = self.state.applied.map_or(0, |applied| applied.log_index + 1);
        assert_eq!(position.log_index, next, "entries of group {} out of order", self.group);
        self.state.applied = Some(position);
        staged.entries += 1;
        let replaced = self.progress.remembered().replaced_by(position.log_index);
        if let Some(replaced) = replaced {
            copy_to_overflow(&*self.resources.engine, self.group, replaced, &mut staged.batch)
                .map_err(io::Error::other)?;
        }
        let replies = match payload {
            EntryPayload::Blank => Vec::new(),
            EntryPayload::Membership(membership) => {
                self.state.members_at = Some(position);
                self.state.members = from_membership(&membership);
                Vec::new()
            }
            EntryPayload::Normal(command) => {
                staged.size_bytes += command.0.len();
                let commands = LogCommand::decode_entry(&command.0).map_err(io::Error::other)?;
                self.stage_commands(staged, position, commands)?
            }
        };
        self.progress.remembered().advance(position.log_index + 1, self.state.hlc);
        Ok(replies)
    }

    /// Decides the commands of one entry, each by itself. One row remembers all that take effect.
    fn stage_commands(
        &mut self,
        staged: &mut Staged,
        LogPosition { term, log_index }: LogPosition,
        commands: Vec<LogCommand>,
    ) -> io::Result<Vec<Reply>> {
        staged.commands += commands.len();
        staged.batch.reserve(commands.len() + 3);
        let mut row =
            Remembered { log_index, hlc: Hlc::ZERO, requests: Vec::with_capacity(commands.len()) };
        let (mut replies, mut ordinals) = (Vec::with_capacity(commands.len()), 0..=u16::MAX);
        let outcomes = &self.resources.outcomes;
        for command in commands {
            // Entries of another leader came in between, so the command was evaluated on data that may have changed.
            let reply = if command.evaluation_term != term {
                Reply::NotExecuted
            } else {
                self.first_outcome(staged, &row, command.request_id)?
                    .map(|stored| outcomes.resolve(self.group, command.request_id, stored))
                    .map_or(Reply::Applied, Reply::Repeated)
            };
            if reply == Reply::Applied {
                row.hlc = row.hlc.max(command.hlc);
                let stored = outcomes.to_stored(self.group, command.request_id, command.outcome);
                row.requests.push((command.request_id, stored));
                staged
                    .add(
                        &*self.resources.engine,
                        command.writes,
                        command.appends,
                        log_index,
                        &mut ordinals,
                    )
                    .map_err(io::Error::other)?;
            } else {
                self.resources.metrics.skipped_entries.inc();
            }
            replies.push(reply);
        }
        if !row.requests.is_empty() {
            self.state.hlc = self.state.hlc.max(row.hlc);
            staged.batch.put(
                Keyspace::System,
                Remembered::key(self.group, log_index),
                row.encode(),
            );
            let ids = row.requests.iter().map(|(id, _)| *id);
            self.progress.remembered().add(log_index, row.hlc, ids);
            staged.remembered.push(row);
        }
        Ok(replies)
    }

    /// The outcome of an earlier command with this request id, if that is remembered. `own` has those of the same entry.
    fn first_outcome(
        &self,
        staged: &Staged,
        own: &Remembered,
        request: RequestId,
    ) -> io::Result<Option<Bytes>> {
        let Some(place) = self.progress.remembered().find_replicated(request) else {
            return Ok(own.outcome(request));
        };
        let earlier = match staged.remembered.iter().find(|row| row.log_index == place) {
            Some(row) => row.outcome(request),
            None => outcome_at(&*self.resources.engine, self.group, place, request)
                .map_err(io::Error::other)?,
        };
        Ok(earlier.or_else(|| own.outcome(request)))
    }

    /// Writes the staged entries and the applied index in one batch, and answers those who proposed.
    async fn commit(&mut self, staged: &mut Staged) -> io::Result<()> {
        let Staged { mut batch, counters, entries, commands, appended, replies, .. } =
            std::mem::take(staged);
        if entries == 0 {
            return Ok(());
        }
        counters.write_into(&mut batch);
        batch.put(Keyspace::System, AppliedState::key(self.group), self.state.encode());
        let ring = self.progress.ring.lock().await;
        self.resources.writer.write(batch).await.map_err(io::Error::other)?;
        drop(ring);
        self.progress.remembered().written();
        self.meetings.written(self.applied_index().unwrap_or_default(), &*self.resources.engine);
        self.resources.metrics.applied_entries.inc_by(entries as u64);
        self.resources.metrics.applied_commands.inc_by(commands as u64);
        self.progress.set(&self.state);
        self.progress.add_appended(appended);
        for (responder, reply) in replies {
            responder.send(reply);
        }
        Ok(())
    }

    fn stored_membership(state: &AppliedState) -> io::Result<RaftStoredMembership> {
        let members = if state.members == Members::default() {
            crate::raft::RaftMembership::default()
        } else {
            to_membership(&state.members).map_err(io::Error::other)?
        };
        Ok(RaftStoredMembership::new(state.members_at.map(to_log_id), members))
    }

    pub(crate) fn meta(state: &AppliedState) -> io::Result<RaftSnapshotMeta> {
        Ok(RaftSnapshotMeta {
            last_log_id: state.applied.map(to_log_id),
            last_membership: Self::stored_membership(state)?,
        })
    }
}

impl RaftStateMachine<Types> for StateMachine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<RaftLogId>, RaftStoredMembership)> {
        self.settle().await?;
        Ok((self.state.applied.map(to_log_id), Self::stored_membership(&self.state)?))
    }

    async fn apply<S>(&mut self, entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + OptionalSend,
    {
        let progress = Arc::clone(&self.progress);
        progress.work.time_apply(self.apply_entries(entries)).await
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<SnapshotBuilder> {
        // This "snapshot" is the engine itself, as far as it is persisted: building one copies nothing.
        if self.resources.checkpoint.state(self.group).is_none() && !force {
            return None;
        }
        Some(self.get_snapshot_builder().await)
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        SnapshotBuilder { group: self.group, checkpoint: self.resources.checkpoint.clone() }
    }

    async fn install_snapshot(
        &mut self,
        meta: &RaftSnapshotMeta,
        snapshot: SnapshotData,
    ) -> io::Result<()> {
        let SnapshotData::Received { file, is_accepted, turn } = snapshot else {
            return Err(io::Error::other("a view of this node is not to be installed"));
        };
        self.settle().await?;
        tracing::info!(group = %self.group, "installing a snapshot");
        is_accepted.store(true, Ordering::Release);
        let installer = self.installer.clone();
        let marked = self.run_blocking("mark snapshot", move || installer.mark(&file)).await;
        let (state, mark) = marked?;
        assert_eq!(
            state.applied.map(to_log_id),
            meta.last_log_id,
            "the snapshot holds what its meta says"
        );
        // A start after a crash finds the file, so the log may be purged up to it. Raft goes on from here: this node votes,
        // and takes the entries behind the snapshot, while the install still fills the engine.
        self.resources.checkpoint.note(self.group, state);
        self.progress.set_installing(true);
        let install = Install {
            installer: self.installer.clone(),
            progress: self.progress.clone(),
            resources: self.resources.clone(),
            _writer: self.progress.writer(),
            _turn: turn,
        };
        let owner = self.resources.owner.clone();
        let install = async move {
            let token = owner.token();
            let installed = tokio::select! {
                biased;
                () = token.cancelled() => Err(io::Error::other("the node is stopping")),
                installed = install.run(&mark) => installed,
            };
            if let Err(error) = &installed
                && !token.is_cancelled()
            {
                let message = format!("a snapshot was not installed: {error}");
                owner.report_failure("install", &message);
            }
            installed
        };
        self.installing = Some(match self.resources.execution {
            Execution::Threads => {
                let runtime = tokio::runtime::Handle::current();
                let install = move || runtime.block_on(install);
                self.resources.owner.spawn_blocking("install", install)
            }
            Execution::Simulated { .. } => {
                self.resources.owner.spawn_with_result("install", install)
            }
        });
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<RaftSnapshot>> {
        self.settle().await?;
        let view = match self.outbox.view() {
            // A transfer that broke off goes on with the same view.
            Some(view) => Some(view),
            None => {
                let (Resources { engine, data, .. }, group) = (self.resources.clone(), self.group);
                let take = move || {
                    SnapshotView::take(engine.snapshot(), &*data, group).map_err(io::Error::other)
                };
                self.run_blocking("take snapshot", take).await?.map(Arc::new)
            }
        };
        let Some(view) = view else { return Ok(None) };
        let meta = Self::meta(&view.state)?;
        Ok(Some(RaftSnapshot { meta, snapshot: SnapshotData::View(view) }))
    }
}

/// Reads the state of a group, and makes it known to the rest of the node.
fn load(
    engine: &dyn Engine,
    group: GroupId,
    progress: &Progress,
) -> Result<AppliedState, EngineError> {
    let state = AppliedState::read(&*engine.snapshot(), group)?.unwrap_or_default();
    let applied = state.applied.map_or(0, |applied| applied.log_index);
    let index = remembered::load(engine, group, applied, state.hlc)?;
    *progress.remembered() = index;
    progress.set(&state);
    Ok(state)
}

/// The part of an install that runs beside Raft.
struct Install {
    installer: Installer,
    progress: Arc<Progress>,
    resources: Resources,
    _writer: TaskTrackerToken,
    _turn: Turn,
}

impl Install {
    async fn run(self, mark: &Installing) -> io::Result<AppliedState> {
        // Waits for a running step of the sweep. Its next step sees the install, and ends the sweep.
        drop(self.progress.ring.lock().await);
        self.installer.install(mark).await?;
        let Installer { engine, group, .. } = &self.installer;
        let state = load(&**engine, *group, &self.progress).map_err(io::Error::other)?;
        self.progress.set_installing(false);
        self.resources.metrics.snapshots_installed.inc();
        Ok(state)
    }
}

/// "Builds" a snapshot: tells Raft how far the engine is persisted, so that Raft may purge the log up to there.
pub(crate) struct SnapshotBuilder {
    group: GroupId,
    checkpoint: Arc<Checkpoint>,
}

impl RaftSnapshotBuilder<Types> for SnapshotBuilder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> io::Result<RaftSnapshot> {
        if self.checkpoint.state(self.group).is_none() {
            self.checkpoint.persist().map_err(io::Error::other)?;
        }
        let state = self.checkpoint.state(self.group);
        let state = state
            .ok_or_else(|| io::Error::other("a snapshot of a group that has applied nothing"))?;
        Ok(RaftSnapshot { meta: StateMachine::meta(&state)?, snapshot: SnapshotData::Persisted })
    }
}
