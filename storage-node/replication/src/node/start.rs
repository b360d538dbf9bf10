//! Starting the groups of a node, step by step.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use openraft::{Config, SnapshotPolicy};
use stator_kit::task::boxed;
use tokio::time::Instant;

use super::groups::{Group, Groups};
use super::inbox::Inbox;
use super::serve::GroupServer;
use super::upkeep::Upkeep;
use super::{Replication, StartError, heartbeats, watch};
use crate::check_quorum::CheckQuorum;
use crate::gate::Gate;
use crate::group::{GroupHandle, learners};
use crate::ids::GroupId;
use crate::log::{Keeper, LogOptions, open_log};
use crate::peers::network::{LATE_ANSWER_MAX, Network};
use crate::peers::screen::Screen;
use crate::read_lease::{Lease, Promise};
use crate::resources::Resources;
use crate::runtime::supervise;
use crate::snapshot::outbox::Outbox;
use crate::state::presence::{Presence, groups_here};
use crate::state::progress::Progress;
use crate::state_machine::{Raft, StateMachine};
use crate::{GroupConfig, ReplicationOptions, Timing};

impl Replication {
    /// Recovers the log and the state of every group, and starts to follow, vote and lead. What is left of groups that have ended is
    /// removed in the background.
    ///
    /// # Errors
    /// [`StartError`]; nothing runs then.
    #[boxed]
    pub async fn start(options: ReplicationOptions) -> Result<Self, StartError> {
        Self::start_behind(options, Arc::default()).await
    }

    /// Starts replication like [`Self::start`], for a node that takes part only as far as `gate` allows.
    ///
    /// # Errors
    /// [`StartError`]; nothing runs then.
    #[boxed]
    pub async fn start_behind(
        options: ReplicationOptions,
        gate: Arc<Gate>,
    ) -> Result<Self, StartError> {
        let started = Instant::now();
        let raft_config = Arc::new(raft_config(&options.timing)?);
        let (resources, first, seed) = Resources::start(options, gate);
        let known = Presence::read_all(&*resources.engine.snapshot())?;
        let configs = groups_here(first, &known);
        for config in &configs {
            resources.checkpoint.add(config.id);
        }
        // What the engine shows after a start may still be in the page cache only, and Raft will purge up to it.
        resources.checkpoint.persist()?;
        let mut states = BTreeMap::new();
        for group in configs.iter().map(|config| config.id) {
            states.insert(group, GroupState::open(&resources, group).await?);
        }
        // An install that went on here has persisted more.
        resources.checkpoint.persist()?;
        let keeper = recover_log(&resources, seed)?;

        let snapshot_ids = Arc::new(AtomicU64::new(seed));
        let starter = Starter { resources, raft_config, snapshot_ids, keeper };
        let mut open = BTreeMap::new();
        for config in configs {
            let id = config.id;
            let Some(state) = states.remove(&id) else {
                let reason = "listed twice".to_owned();
                return Err(StartError::Raft { group: id, reason });
            };
            open.insert(id, Arc::new(starter.start_group(config, state, started).await?));
        }

        let groups = Groups::new(open, &known);
        let (resources, keeper) = (&starter.resources, starter.keeper.clone());
        let upkeep = Upkeep::new(groups.clone(), keeper, resources);
        resources.owner.spawn("upkeep", upkeep.run());
        let (prober, timing) = (resources.prober.clone(), resources.timing.clone());
        let heartbeats = heartbeats::run(groups.clone(), prober, timing);
        let token = resources.owner.token();
        resources.owner.spawn("heartbeats", async move {
            token.run_until_cancelled(heartbeats).await;
        });
        let replication = Self::new(groups, starter);
        replication.remove_remains();
        Ok(replication)
    }

    #[cfg(test)]
    pub(crate) fn gate(&self) -> &Gate {
        &self.starter.resources.gate
    }
}

/// A group's state as the engine has it, and what the group tells the rest of the node.
pub(crate) struct GroupState {
    machine: StateMachine,
    progress: Arc<Progress>,
    outbox: Arc<Outbox>,
}

impl GroupState {
    /// Reads the state of a group, and ends an install that a crash interrupted.
    pub(crate) async fn open(resources: &Resources, group: GroupId) -> Result<Self, StartError> {
        let progress = Arc::new(Progress::new(resources.timing.lag_max()));
        let outbox = Arc::new(Outbox::default());
        let machine = StateMachine::open(group, resources, progress.clone(), outbox.clone()).await;
        let machine = machine.map_err(|source| StartError::State { group, source })?;
        Ok(Self { machine, progress, outbox })
    }
}

/// Recovers the log and starts its writer.
fn recover_log(resources: &Resources, seed: u64) -> Result<Keeper, StartError> {
    let options = LogOptions {
        node: resources.node,
        directory: resources.directory.clone(),
        salt: seed,
        segment_size: resources.timing.segment_size_bytes,
        checkpoint: &resources.checkpoint,
        metrics: resources.metrics.log.clone(),
        execution: resources.execution,
        owner: &resources.owner,
    };
    open_log(options).map_err(StartError::Log)
}

/// Starts groups one after another.
pub(crate) struct Starter {
    pub(crate) resources: Resources,
    pub(crate) keeper: Keeper,
    raft_config: Arc<Config>,
    /// See [`Network`].
    snapshot_ids: Arc<AtomicU64>,
}

impl Starter {
    /// Starts a group. Whatever an earlier replica of it granted on this node, it granted before `started`.
    pub(crate) async fn start_group(
        &self,
        config: GroupConfig,
        state: GroupState,
        started: Instant,
    ) -> Result<Group, StartError> {
        let (id, resources) = (config.id, &self.resources);
        check_reach(&self.keeper, &state.machine, id)?;
        let GroupState { machine, progress, outbox } = state;
        let meetings = machine.meetings.clone();
        let log = self.keeper.group(id);
        let promise = Promise::new(resources.node, log.vote(), started, &resources.timing);
        let lease = Arc::new(Lease::new(&resources.timing, resources.execution, promise));
        let check_quorum = Arc::new(CheckQuorum::new(&resources.timing));
        let raft_metrics = Arc::new(OnceLock::new());
        let network = Network {
            group: id,
            raft_metrics: Arc::clone(&raft_metrics),
            progress: progress.clone(),
            prober: resources.prober.clone(),
            transport: resources.transport.clone(),
            links: resources.links.clone(),
            check_quorum: check_quorum.clone(),
            heartbeat_interval: resources.timing.heartbeat_interval,
            gate: resources.gate.clone(),
            snapshot_ids: self.snapshot_ids.clone(),
            outbox: outbox.clone(),
            lease: lease.clone(),
            metrics: resources.metrics.clone(),
            budget: resources.engine.budget().clone(),
            execution: resources.execution,
            owner: resources.owner.clone(),
        };
        let raft_config = self.raft_config.clone();
        let (owner, panicked) = (resources.owner.clone(), progress.clone());
        let on_panic = move || {
            // While the node stops, tasks of Raft may find each other gone.
            if !owner.token().is_cancelled() {
                panicked.set_panicked();
                owner.report_failure("raft", &format!("a task of group {id} panicked"));
            }
        };
        let raft = Raft::new(resources.node.0, raft_config, network, log.clone(), machine);
        let raft: Raft = supervise(on_panic, Box::pin(raft))
            .await
            .map_err(|error| StartError::Raft { group: id, reason: error.to_string() })?;
        raft_metrics.get_or_init(|| raft.metrics());
        watch::watch_group(id, &raft, &log, &progress, resources);
        watch::watch_start(&raft, &progress, &resources.owner);
        learners::admit(id, &raft, config.learners.clone(), &resources.owner);
        let screen = Screen::new(id, raft.clone(), log.clone(), resources.gate.clone());
        let server = GroupServer {
            group: id,
            gate: resources.gate.clone(),
            inbox: Inbox::new(id, raft.clone(), screen.clone(), resources),
            screen,
            raft: raft.clone(),
            progress: progress.clone(),
            lease: lease.clone(),
            check_quorum: check_quorum.clone(),
            log: log.clone(),
        };
        let handle = GroupHandle::new(
            id,
            raft,
            log,
            progress,
            (outbox, meetings),
            (lease, check_quorum),
            resources,
        );
        handle.watch_for_succession(&resources.timing);
        Ok(Group { config, handle, server })
    }
}

/// The log is purged only up to what the engine has persisted. An engine that has applied less has lost it.
fn check_reach(keeper: &Keeper, machine: &StateMachine, group: GroupId) -> Result<(), StartError> {
    let (purged, applied) = (keeper.purged(group), machine.applied_index());
    if purged <= applied {
        return Ok(());
    }
    let message = format!(
        "the engine has applied the log up to {}, and the log begins after {}: the engine has lost what it had \
         persisted",
        applied.map_or_else(|| "nothing".to_owned(), |index| index.to_string()),
        purged.unwrap_or_default(),
    );
    let source = io::Error::new(io::ErrorKind::InvalidData, message);
    Err(StartError::State { group, source })
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

fn raft_config(timing: &Timing) -> Result<Config, StartError> {
    if timing.election_timeout_if_refused + timing.election_timeout_min
        < timing.election_timeout_max
    {
        return Err(StartError::Timing("a follower would stand while a leader is kept".to_owned()));
    }
    let config = Config {
        cluster_name: "stator".to_owned(),
        // Raft's timers cannot adapt to round-trip times, so `heartbeats.rs` and `succession.rs` replace them. These three values are
        // only timeouts: for the response to a heartbeat, for a vote, and for a majority before Raft refuses proposals.
        heartbeat_interval: millis(LATE_ANSWER_MAX),
        election_timeout_min: millis(LATE_ANSWER_MAX * 4 / 3),
        election_timeout_max: millis(LATE_ANSWER_MAX * 5 / 3),
        enable_tick: false,
        enable_heartbeat: false,
        enable_elect: false,
        enable_pre_vote: Some(true),
        // A leader that restarts and goes on in its old term has entries that it has not applied: it must not evaluate.
        enable_leader_restore: Some(false),
        // Otherwise a leader keeps counting a follower that has lost entries as caught up, or panics.
        allow_log_reversion: Some(true),
        // `upkeep.rs` asks for purges.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        // A follower gets a snapshot when the log lacks what it needs, and not because it lags.
        replication_lag_threshold: u64::MAX,
        install_snapshot_timeout: 10_000,
        max_payload_entries: 1024,
        // While a node installs a received snapshot, committed entries wait here to be applied. Raft must go on
        // meanwhile: it votes and takes entries.
        state_machine_channel_size: Some(1 << 20),
        // A leader finds a node that comes back within half a second.
        backoff: Some("50ms 100ms 200ms ...500ms".to_owned()),
        ..Config::default()
    };
    config.validate().map_err(|error| StartError::Timing(error.to_string()))
}
