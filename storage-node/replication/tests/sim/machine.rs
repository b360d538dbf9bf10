//! A simulated machine: a disk and an engine that keep through a crash what was synced, and the node that runs on it.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use parking_lot::Mutex;
use stator_engine::{
    Direction, Engine, EngineError, EngineSnapshot, Keyspace, MemoryEngine, ScanIterator,
    WriteBatch,
};
use stator_kit::clock::WallClock;
use stator_kit::task::TaskOwner;
use stator_storage_node_replication::rpc::Transport;
use stator_storage_node_replication::testing::{Loss, LossyDirectory};
use stator_storage_node_replication::{
    Execution, GroupConfig, GroupHandle, NodeId, Replication, ReplicationMetrics,
    ReplicationOptions, Timing,
};

use crate::counter::{AllItems, Bug, GROUP};
use crate::invariants::complete_volume::LostFile;
use crate::invariants::replicas_are_equal::BALLAST;
use crate::network::{SimTransport, listen, spawn};
use crate::software::Software;
use crate::world::World;

/// Each node stands for election right after its start, one so much later than the other. Real nodes are more patient
/// (`node/first_elections.rs`).
const FIRST_ELECTION: Duration = Duration::from_millis(30);

/// The node that follows the group without a vote.
pub(crate) const LEARNER: NodeId = NodeId(4);

/// Everything that one node keeps through crashes.
pub(crate) struct Machine {
    pub(crate) id: NodeId,
    pub(crate) disk: LossyDirectory,
    pub(crate) engine: Arc<MemoryEngine>,
    pub(crate) metrics: ReplicationMetrics,
    pub(crate) timing: Timing,
    /// How long the machine takes to write a full block of a snapshot.
    pub(crate) block_time: Duration,
    crashed: AtomicBool,
    pub(crate) leads: AtomicBool,
    /// How far the node has applied the log.
    pub(crate) applied: AtomicU64,
    /// Whether the node has a replica of the group.
    pub(crate) has_replica: AtomicBool,
    /// The newest value of each counter that the node would have shown to an eventually consistent reader.
    shown: Mutex<BTreeMap<Bytes, Bytes>>,
}

/// The wall clock of a simulated machine follows the simulated time.
pub(crate) struct SimClock;

impl WallClock for SimClock {
    fn now(&self) -> SystemTime {
        let since = turmoil::since_epoch().unwrap_or(Duration::from_secs(1));
        SystemTime::UNIX_EPOCH + since
    }
}

/// Short intervals and a short log, so that syncs, purges and snapshots all happen in seconds.
pub(crate) fn timing() -> Timing {
    Timing {
        heartbeat_interval: Duration::from_millis(50),
        election_timeout_min: Duration::from_millis(300),
        election_timeout_max: Duration::from_millis(600),
        election_timeout_if_refused: Duration::from_millis(520),
        // Nearly all that the followers grant, as if the leader's clock ran much slower than theirs.
        lease: Duration::from_millis(500),
        promise_after_start: Duration::from_millis(600),
        persist_interval: Duration::from_millis(400),
        persist_entries: 16,
        persist_log_bytes: 64 << 10,
        log_kept_bytes: 16 << 10,
        // Less than is written while a node is away for some seconds: it needs a snapshot.
        log_bytes_max: 20 << 10,
        segment_size_bytes: 8 << 10,
    }
}

/// Starts the real replication code on a disk and an engine.
#[expect(clippy::too_many_arguments, reason = "the parts of a node, put together once")]
pub(crate) async fn start_node(
    id: NodeId,
    nodes: Vec<NodeId>,
    disk: &LossyDirectory,
    engine: Arc<dyn Engine>,
    transport: Arc<dyn Transport>,
    clock: Arc<dyn WallClock>,
    metrics: ReplicationMetrics,
    timing: Timing,
) -> Result<(Replication, TaskOwner), String> {
    let owner = TaskOwner::new("node");
    let (learners, voters): (Vec<_>, Vec<_>) = nodes.into_iter().partition(|node| *node == LEARNER);
    let is_founder = voters.contains(&id);
    let options = ReplicationOptions {
        node_id: id,
        groups: vec![GroupConfig { id: GROUP, voters, learners }],
        engine,
        data: Arc::new(AllItems),
        log: Arc::new(disk.clone()),
        transport,
        clock,
        seed: id.0,
        owner: owner.clone(),
        metrics,
        timing,
        execution: Execution::Simulated {
            sync_time: Duration::from_millis(1),
            persist_time: Duration::from_millis(30),
        },
    };
    let replication = Replication::start(options).await.map_err(|error| error.to_string())?;
    if is_founder {
        replication.initialize_group(GROUP).await.map_err(|error| error.to_string())?;
    }
    Ok((replication, owner))
}

impl Machine {
    pub(crate) fn new(id: NodeId, bug: Bug) -> Self {
        let disk = LossyDirectory::new();
        if bug == Bug::LyingDisks {
            disk.lie_about_syncs();
        }
        // Engines with and without a journal meet, as while a cluster converts.
        let engine = MemoryEngine::crashable();
        Self {
            id,
            disk,
            engine: Arc::new(if id.0.is_multiple_of(2) {
                engine
            } else {
                engine.without_journal()
            }),
            metrics: ReplicationMetrics::default(),
            timing: match bug {
                Bug::LongLease => Timing { lease: Duration::from_secs(3), ..timing() },
                Bug::ForgottenPromise => Timing { promise_after_start: Duration::ZERO, ..timing() },
                _ => timing(),
            },
            block_time: Duration::ZERO,
            crashed: AtomicBool::new(false),
            leads: AtomicBool::new(false),
            applied: AtomicU64::new(0),
            has_replica: AtomicBool::new(false),
            shown: Mutex::default(),
        }
    }

    pub(crate) fn applied(&self) -> u64 {
        self.applied.load(Ordering::SeqCst)
    }

    /// A node must not go back behind what it has shown to readers, also after a crash. Counters only grow.
    pub(crate) fn check_shown(&self, world: &World) {
        let mut shown = self.shown.lock();
        let counters = (Bound::Unbounded, Bound::Excluded(&[BALLAST][..]));
        let rows = self.engine.scan(Keyspace::Items, counters.0, counters.1, Direction::Forward);
        let rows: BTreeMap<_, _> = rows.map(Result::unwrap).collect();
        for (key, value) in shown.iter() {
            if rows.get(key) < Some(value) {
                let now = rows.get(key);
                world.violation(format!(
                    "node {} shows {now:?} of counter {key:?} after {value:?}",
                    self.id
                ));
            }
        }
        *shown = rows;
    }

    /// Tells the machine that it will find its disk after a crash when it starts again.
    pub(crate) fn crash(&self) {
        self.crashed.store(true, Ordering::SeqCst);
        self.leads.store(false, Ordering::SeqCst);
        self.applied.store(0, Ordering::SeqCst);
    }

    pub(crate) fn leads(&self) -> bool {
        self.leads.load(Ordering::SeqCst)
    }

    fn lose_what_was_not_synced(&self, world: &World) {
        let losses = [Loss::All, Loss::TornLastWrite, Loss::Random, Loss::Nothing];
        let loss = losses[world.random() as usize % losses.len()];
        self.disk.crash(loss, &mut || world.random());
        let unpersisted = self.engine.unpersisted_batches() as u64;
        let surviving = match loss {
            Loss::All => 0,
            Loss::Nothing => unpersisted,
            Loss::TornLastWrite | Loss::Random => world.random() % (unpersisted + 1),
        };
        self.engine.crash(surviving as usize);
        world.trace(&format!("node {} lost {loss:?}, engine kept {surviving}", self.id));
    }

    pub(crate) fn stand_soon(&self, group: GroupHandle) {
        if self.id == LEARNER {
            return;
        }
        let after = FIRST_ELECTION * self.id.0 as u32;
        spawn(async move {
            tokio::time::sleep(after).await;
            // A group that has stopped needs no leader.
            drop(group.elect().await);
        });
    }

    /// The software of the node, from its start to its crash.
    pub(crate) async fn run(self: Arc<Self>, world: Arc<World>) -> turmoil::Result {
        let mut lost = None;
        if self.crashed.swap(false, Ordering::SeqCst) {
            self.lose_what_was_not_synced(&world);
            lost = world.loses_files.load(Ordering::SeqCst).then(|| LostFile::take(&self, &world));
        }
        let engine: Arc<dyn Engine> = match world.bug {
            Bug::ForgetfulEngine if self.id == NodeId(3) => {
                Arc::new(ForgetfulEngine { inner: self.engine.clone(), writes: AtomicU64::new(0) })
            }
            _ => self.engine.clone(),
        };
        let start = || {
            start_node(
                self.id,
                world.first_members.clone(),
                &self.disk,
                engine.clone(),
                Arc::new(SimTransport),
                Arc::new(SimClock),
                self.metrics.clone(),
                self.timing.clone(),
            )
        };
        let (replication, _owner) = match (start().await, lost) {
            (Ok(started), Some(lost)) => {
                lost.check(&world);
                started
            }
            (Err(refusal), Some(lost)) => {
                world.trace(&format!("node {} refuses its volume: {refusal}", self.id));
                lost.put_back();
                start().await?
            }
            (started, None) => started?,
        };
        let node = Software { machine: self, world, engine, replication, serving: Arc::default() };
        Ok(listen(node.begin()).await?)
    }
}

/// An engine that forgets every twentieth write of an item. Invariant 4 must find this bug.
struct ForgetfulEngine {
    inner: Arc<MemoryEngine>,
    writes: AtomicU64,
}

impl Engine for ForgetfulEngine {
    fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.inner.get(keyspace, key)
    }

    fn snapshot(&self) -> Box<dyn EngineSnapshot> {
        self.inner.snapshot()
    }

    fn scan(
        &self,
        keyspace: Keyspace,
        lower: std::ops::Bound<&[u8]>,
        upper: std::ops::Bound<&[u8]>,
        direction: Direction,
    ) -> ScanIterator<'_> {
        self.inner.scan(keyspace, lower, upper, direction)
    }

    fn write(&self, batch: WriteBatch) -> Result<(), EngineError> {
        let mut kept = WriteBatch::new();
        for write in batch.writes() {
            let items = write.keyspace == Keyspace::Items;
            if items && self.writes.fetch_add(1, Ordering::SeqCst) % 20 == 19 {
                continue;
            }
            match write.value.clone() {
                Some(value) => kept.put(write.keyspace, write.key.clone(), value),
                None => kept.delete(write.keyspace, write.key.clone()),
            }
        }
        self.inner.write(kept)
    }

    fn persist(&self) -> Result<(), EngineError> {
        self.inner.persist()
    }
}
