//! The machines of [`TestNodes`]: processes start on them and crash, new ones join, and volumes get lost.
//!
//! The questions by which a real process finds its identity (`identity/bootstrap`) are left out, except in [`super::places`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, SystemTime};

use futures::FutureExt as _;
use parking_lot::Mutex;
use stator_admin_api::ReplaceNodeResponse;
use stator_backups::second_store::state::SecondStoreOptions;
use stator_catalog::message::ControlOperation;
use stator_core::addresses::Addresses;
use stator_core::options::Upkeep;
use stator_core::routing::REQUEST_TIMEOUT;
use stator_database::{Database, DatabaseMetrics, DatabaseOptions};
use stator_engine::Engine;
use stator_engine::testing::{RecordingEngine, Written};
use stator_formats::FormatLevel;
use stator_group::state::GroupRanges;
use stator_keys::KeySource;
use stator_kit::clock::WallClock;
use stator_kit::rng::{RandomSource as _, SeededRandom};
use stator_kit::task::TaskOwner;
use stator_membership::replace_plan::ReplaceOrder;
use stator_replication::rpc::Transport;
use stator_replication::testing::LossyDirectory;
use stator_replication::{
    Execution, GroupId, NodeId, Replication, ReplicationMetrics, ReplicationOptions, Timing,
};
use stator_rollback::guard::RollbackGuard;
use stator_scrub::state::Scrub;
use stator_tables::unsupported::UnsupportedSettings;
use stator_throttle::Throttling;
use stator_volume::checked_clock::CheckedClock;
use stator_volume::clock_file::ClockFile;
use stator_volume::disk::{Disk, DiskMetrics};
use stator_volume::identity::bootstrap::{Admission, Applicant};
use stator_volume::identity::{Founding, VolumeIdentity, group_configs};
use tempfile::TempDir;
use tokio::time::{Instant, sleep};

use super::rollbacks::{Guarding, StoredRecord};
use super::wires::Wire;
use super::{Deployment, GROUPS, SOON, SimulatedDisk, Surroundings, TestNodes};

type Guards = (Arc<RollbackGuard>, Arc<Scrub>);

/// All machines, and what they have in common.
pub(super) struct Site {
    surroundings: Surroundings,
    level: FormatLevel,
    upkeep: Upkeep,
    pub(super) founding: Founding,
    /// By the names of the nodes.
    pub(super) places: Mutex<BTreeMap<String, Deployment>>,
    /// How many milliseconds the clock of each machine is ahead.
    clock_errors: Mutex<BTreeMap<String, Arc<AtomicI64>>>,
    began: Instant,
    /// By the id of the node whose volume each has.
    pub(super) machines: Mutex<BTreeMap<NodeId, Machine>>,
    /// Of all processes that have ever run.
    metrics: Mutex<Vec<ReplicationMetrics>>,
    /// For the file `scrub` of each process.
    directories: Mutex<Vec<TempDir>>,
    keys: Mutex<BTreeMap<NodeId, Arc<KeySource>>>,
    /// By the names of the nodes.
    pub(super) disks: Mutex<BTreeMap<String, Arc<SimulatedDisk>>>,
}

#[derive(Clone)]
pub(super) struct Machine {
    pub(super) identity: VolumeIdentity,
    rack: String,
    engine: Arc<RecordingEngine>,
    log: LossyDirectory,
    pub(super) record: Arc<StoredRecord>,
    /// For the small files that are not simulated. A snapshot shares it with its original.
    pub(super) directory: Arc<TempDir>,
}

impl Machine {
    /// A copy with what was synced, and a random part of the engine's other writes.
    pub(super) fn after_crash(&self, random: &SeededRandom) -> Self {
        Self {
            log: self.log.durable_copy(),
            engine: Arc::new(self.engine.after_crash(|all| random.below(all + 1))),
            record: self.record.copy(),
            ..self.clone()
        }
    }
}

/// The wall clock follows the simulated time.
struct SimulatedClock {
    started: Instant,
    ahead: Duration,
    error_millis: Arc<AtomicI64>,
}

impl WallClock for SimulatedClock {
    fn now(&self) -> SystemTime {
        let epoch = SystemTime::UNIX_EPOCH + Duration::from_secs(1_700_000_000);
        let (time, error) = (
            epoch + self.ahead + self.started.elapsed(),
            self.error_millis.load(Ordering::Relaxed),
        );
        let by = Duration::from_millis(error.unsigned_abs());
        if error < 0 { time - by } else { time + by }
    }
}

impl Site {
    pub(super) fn new(
        surroundings: Surroundings,
        level: FormatLevel,
        upkeep: Upkeep,
        founding: Founding,
    ) -> Self {
        let (machines, metrics, directories) = Default::default();
        Self {
            surroundings,
            level,
            upkeep,
            founding,
            began: Instant::now(),
            machines,
            metrics,
            directories,
            keys: Mutex::default(),
            disks: Mutex::default(),
            places: Mutex::default(),
            clock_errors: Mutex::default(),
        }
    }

    /// Returns duplicates of these machines, with what their volumes have synced.
    pub(super) fn copy(&self, written: &Written) -> Self {
        let copy = Self::new(self.surroundings, self.level, self.upkeep, self.founding.clone());
        for (node, machine) in self.machines.lock().iter() {
            let (engine, log) =
                (Arc::new(machine.engine.copy(written)), machine.log.durable_copy());
            copy.machines.lock().insert(
                *node,
                Machine {
                    engine,
                    log,
                    record: machine.record.copy(),
                    directory: Arc::new(tempfile::tempdir().unwrap()),
                    ..machine.clone()
                },
            );
        }
        Self { began: self.began, ..copy }
    }

    pub(super) fn node_ids(&self) -> Vec<NodeId> {
        self.machines.lock().keys().copied().collect()
    }

    pub(super) fn clock_error(&self, machine: &str) -> Arc<AtomicI64> {
        Arc::clone(self.clock_errors.lock().entry(machine.to_owned()).or_default())
    }

    fn clock(&self, node: NodeId, machine: &str) -> Arc<CheckedClock> {
        let seconds =
            if self.surroundings.clocks_differ { 3_u64.saturating_sub(node.0) } else { 0 };
        let clock = SimulatedClock {
            started: self.began,
            error_millis: self.clock_error(machine),
            ahead: Duration::from_secs(seconds) + self.surroundings.clock_ahead,
        };
        Arc::new(CheckedClock::new(Arc::new(clock)))
    }

    /// Puts the engine of a process on its disk.
    fn mount(
        &self,
        name: &str,
        engine: Arc<dyn Engine>,
        owner: &TaskOwner,
    ) -> (Arc<dyn Engine>, Disk) {
        if !self.surroundings.has_disks {
            return (engine, Disk::new(None, DiskMetrics::default()));
        }
        let (simulated, disk) = SimulatedDisk::start(engine, owner);
        self.disks.lock().insert(name.to_owned(), Arc::clone(&simulated));
        (simulated, disk)
    }

    fn timing(&self) -> Timing {
        let Surroundings { heartbeat, has_real_timing, .. } = self.surroundings;
        let real = Timing { segment_size_bytes: 1 << 20, ..Timing::default() };
        if has_real_timing {
            return real;
        }
        Timing {
            heartbeat_interval: heartbeat,
            election_timeout_min: heartbeat * 4,
            election_timeout_max: heartbeat * 8,
            election_timeout_if_refused: heartbeat * 8,
            promise_after_start: real.promise_after_start.max(heartbeat * 8),
            ..real
        }
    }
}

impl TestNodes {
    /// It outlives the node's processes. A process manages keys only if it starts with a master key.
    pub fn key_source(&self, node: NodeId) -> Arc<KeySource> {
        Arc::clone(self.site.keys.lock().entry(node).or_default())
    }

    /// The processes that run now, by the ids of their nodes.
    pub fn running(&self) -> Vec<Arc<Database>> {
        self.wires.serving.lock().values().cloned().collect()
    }

    /// A process that runs and has a catalog.
    pub async fn any_node(&self) -> Arc<Database> {
        loop {
            let mut all = self.running();
            all.retain(|node| node.cluster.catalog.current().cluster.is_some());
            if !all.is_empty() {
                return all
                    .swap_remove(usize::try_from(self.random.below(all.len() as u64)).unwrap());
            }
            sleep(Duration::from_millis(50)).await;
        }
    }

    pub fn reads_by_lease(&self) -> u64 {
        self.site.metrics.lock().iter().map(ReplicationMetrics::reads_by_lease).sum()
    }

    /// Cuts the power of a node: its disk keeps what was synced, and a random part of the engine's other writes.
    pub async fn crash(&self, nodes: &[NodeId]) {
        let mut dead = Vec::new();
        for node in nodes {
            let Some(process) = self.wires.serving.lock().remove(node) else { continue };
            self.wires.unlisten(&process);
            process.cluster.tasks.token().cancel();
            // The next process gets copies, so this one cannot touch them while it ends.
            let mut machines = self.site.machines.lock();
            let machine = machines.get_mut(node).unwrap();
            *machine = machine.after_crash(&self.random);
            dead.push(process);
        }
        for process in dead {
            process.cluster.tasks.clone().shutdown(Duration::ZERO).await;
            end(process).await;
        }
    }

    /// From now on the node cannot read items by their keys.
    pub fn damage(&self, node: NodeId) {
        let engine = &self.site.machines.lock()[&node].engine;
        engine.is_damaged.store(true, std::sync::atomic::Ordering::Relaxed);
    }

    pub async fn restart(&self, node: NodeId) -> Arc<Database> {
        let process = self.open(node).await;
        process.start();
        process
    }

    /// Lets a new node join, and starts it. It has no catalog yet.
    pub async fn join(&self, name: &str, rack: &str) -> Arc<Database> {
        let applicant = Applicant {
            name: name.to_owned(),
            rack: rack.to_owned(),
            address: format!("{name}:7000"),
            token: self.random.next_u128(),
            region: self.site.founding.region.clone(),
            account_id: self.site.founding.account_id.clone(),
            newest_level: FormatLevel::NEWEST,
        };
        let deadline = Instant::now() + SOON;
        loop {
            match self.any_node().await.membership.admit_node(&applicant).await {
                Admission::Granted { seat, .. } => {
                    let node = self.give_volume(name, rack, seat.node_id, seat.incarnation);
                    return self.restart(node).await;
                }
                other => assert!(Instant::now() < deadline, "{name} cannot join: {other:?}"),
            }
            sleep(Duration::from_millis(100)).await;
        }
    }

    /// Takes the volume of a node away, has the node replaced, and starts its successor.
    pub async fn lose_volume(&self, node: NodeId) -> Arc<Database> {
        self.crash(&[node]).await;
        let Machine { identity, rack, .. } = self.site.machines.lock().remove(&node).unwrap();
        let order = ReplaceOrder { name: identity.name, token: self.random.next_u128() };
        let deadline = Instant::now() + SOON;
        loop {
            let (asked, until) = (self.any_node().await, Instant::now() + REQUEST_TIMEOUT);
            match asked
                .cluster
                .control(ControlOperation::ReplaceNode, order.body(node), until)
                .await
            {
                Ok(answer) => {
                    let new: ReplaceNodeResponse = serde_json::from_slice(&answer).unwrap();
                    let node =
                        self.give_volume(&order.name, &rack, NodeId(new.node_id), new.incarnation);
                    return self.restart(node).await;
                }
                Err(refused) => assert!(Instant::now() < deadline, "not replaced: {refused}"),
            }
            sleep(Duration::from_millis(100)).await;
        }
    }

    pub(super) async fn start_founders(&self) -> Vec<Arc<Database>> {
        let mut founders = Vec::new();
        for founder in &self.site.founding.nodes {
            let node = self.give_volume(&founder.name, &founder.rack, founder.node_id, 1);
            founders.push(self.open(node).await);
        }
        for group in [GroupId::META].into_iter().chain(GROUPS) {
            founders[0].cluster.replication.initialize_group(group).await.unwrap();
        }
        founders.iter().for_each(|founder| founder.start());
        founders
    }

    pub(super) fn give_volume(
        &self,
        name: &str,
        rack: &str,
        node_id: NodeId,
        incarnation: u64,
    ) -> NodeId {
        let Site { founding, level, .. } = &self.site;
        let identity = VolumeIdentity {
            name: name.to_owned(),
            node_id,
            incarnation,
            founding: founding.clone(),
            complete: true,
            level: *level,
        };
        let (engine, log) = (self.empty_engine(*level), LossyDirectory::new());
        let machine = Machine {
            identity,
            rack: rack.to_owned(),
            engine,
            log,
            record: Arc::default(),
            directory: Arc::new(tempfile::tempdir().unwrap()),
        };
        self.site.machines.lock().insert(node_id, machine);
        node_id
    }

    fn empty_engine(&self, level: FormatLevel) -> Arc<RecordingEngine> {
        let engine = RecordingEngine::new(&self.written);
        Arc::new(if level >= FormatLevel::ONE_JOURNAL { engine.without_journal() } else { engine })
    }

    /// What a process reads before it opens its engine, if the nodes guard against rollbacks.
    pub(super) fn guard_of(&self, machine: &mut Machine) -> Option<Guards> {
        let node = machine.identity.node_id;
        match self.site.surroundings.guarding {
            Guarding::Off => return None,
            Guarding::On => {}
            Guarding::Forgetful => machine.record.forget_peers(),
        }
        let directory = tempfile::tempdir().unwrap();
        let scrub = Scrub::open(directory.path(), self.site.upkeep.scrub, &mut Default::default());
        self.site.directories.lock().push(directory);
        let (run, restart) = (self.random.next_u64(), scrub.repair_is_due.clone());
        let guard = RollbackGuard::of(machine.record.clone(), node, run, restart).unwrap();
        if guard.must_discard() {
            machine.engine = self.empty_engine(machine.identity.level);
            machine.log = LossyDirectory::new();
            guard.note_discarded().unwrap();
        }
        Some((guard, scrub))
    }

    /// Starts a process that answers other nodes, and does no work of its own yet.
    async fn open(&self, node_id: NodeId) -> Arc<Database> {
        let guard = self.guard_of(self.site.machines.lock().get_mut(&node_id).unwrap());
        let machine = self.site.machines.lock()[&node_id].clone();
        let place = self.place_of(&machine.identity.name);
        let process = self.open_machine(machine, guard, &place).await;
        self.wires.serving.lock().insert(node_id, Arc::clone(&process));
        process
    }

    /// Returns the way of a process to the others. It ends with `owner`.
    pub(super) fn wire(
        &self,
        from: NodeId,
        place: &Deployment,
        addresses: &Addresses,
        owner: &TaskOwner,
    ) -> Arc<dyn Transport> {
        Arc::new(Wire {
            from,
            machine: place.machine.clone(),
            book: self.site.surroundings.has_addresses.then(|| addresses.book.clone()),
            travel: self.site.surroundings.travel,
            wires: Arc::clone(&self.wires),
            random: Arc::clone(&self.random),
            ended: owner.token(),
        })
    }

    pub(super) async fn open_machine(
        &self,
        machine: Machine,
        guard: Option<Guards>,
        place: &Deployment,
    ) -> Arc<Database> {
        let (site, owner, node_id) = (&self.site, TaskOwner::new("node"), machine.identity.node_id);
        let Machine { identity, rack, engine, log, .. } = machine.clone();
        let (engine, disk) = site.mount(&identity.name, engine, &owner);
        let (clock, metrics) = (site.clock(node_id, &place.machine), ReplicationMetrics::default());
        site.metrics.lock().push(metrics.clone());
        let has_addresses = site.surroundings.has_addresses;
        let addresses =
            if has_addresses { place.addresses(&identity.name) } else { Addresses::default() };
        let transport = self.wire(node_id, place, &addresses, &owner);
        let options = ReplicationOptions {
            node_id,
            groups: group_configs(&identity),
            engine: engine.clone(),
            data: Arc::new(GroupRanges),
            log: Arc::new(log),
            transport: Arc::clone(&transport),
            clock: clock.clone(),
            seed: self.random.next_u64(),
            owner: owner.clone(),
            metrics,
            timing: site.timing(),
            execution: Execution::Simulated {
                sync_time: Duration::from_millis(1),
                persist_time: Duration::from_millis(5),
            },
        };
        let gate = guard.as_ref().map(|(guard, _)| Arc::clone(guard.gate()));
        let started = Replication::start_behind(options, gate.unwrap_or_default());
        let opened = Database::open(DatabaseOptions {
            identity,
            rack,
            engine,
            disk,
            replication: started.await.unwrap(),
            transport,
            addresses,
            clock_file: ClockFile::of(machine.directory.path()),
            clock,
            random: self.random.clone(),
            tasks: owner,
            throttling: Throttling::Off,
            unsupported_settings: UnsupportedSettings::Store,
            vector_cache_bytes: 1 << 20,
            index_wait: Duration::ZERO,
            keys: self.key_source(node_id),
            // The tables of simulations are small, and their encryption must take many steps.
            upkeep: Upkeep { sweep_step_items: 1, spread: site.surroundings.spread, ..site.upkeep },
            newest_level: FormatLevel::NEWEST,
            backup_store: Some(self.store.clone()),
            backup_store_problem: None,
            second_store: SecondStoreOptions {
                store: Some(Ok(self.second_store.clone())),
                keep_deleted: Duration::ZERO,
            },
            recovery_days: None,
            backup_schedule: None,
            scratch: std::env::temp_dir(),
            metrics: DatabaseMetrics::default(),
            registry: Arc::default(),
        });
        let process = opened.unwrap();
        if has_addresses {
            self.listen(&process, &machine, place);
        }
        if let Some((guard, scrub)) = guard {
            process.scrubber.start_scrub(scrub, true);
            process.rollbacks.start_rollback_guard(guard, true);
        }
        process
    }
}

/// Ends a process. The test fails if one of its tasks has.
pub(super) async fn end(process: Arc<Database>) {
    let failure = process.cluster.tasks.failed().now_or_never();
    assert!(failure.is_none(), "{}: {failure:?}", process.cluster.identity.name);
    process.cluster.tasks.clone().shutdown(Duration::from_secs(5)).await;
    process.cluster.replication.clone().shutdown().await;
}
