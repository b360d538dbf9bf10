//! Three nodes in one process, for tests: real groups, catalogs and background work, over memory and simulated time.
//!
//! Use it in a test with paused time. Every call between nodes takes some milliseconds, and a node can be cut off: its clients still
//! reach it, so it may believe for a while that it leads. The clocks of the nodes are a little apart.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use serde_json::json;
use stator_kit::clock::WallClock;
use stator_kit::rng::{RandomSource as _, SeededRandom};
use stator_kit::task::TaskOwner;
use stator_model::value::{AttributeValue, Item};
use tokio::time::{Instant, sleep, timeout_at};

use super::catalog::Table;
use super::catalog::rows::{ArchiveReaderRow, GroupRow, LastChange, group_key, table_key};
use super::control::{Change, catalog_write};
use super::group_state::GroupRanges;
use super::items::write::{ItemWrite, WriteTexts};
use super::message::ControlOperation;
use super::{
    Cluster, ClusterMetrics, ClusterOptions, SecondStoreOptions, UnbackedSettings, Upkeep,
};
use crate::backup_files::BackupStore;
use crate::checked_clock::CheckedClock;
use crate::disk::{Disk, DiskMetrics};
use crate::engine::recording::{RecordingEngine, Written};
use crate::formats::FormatLevel;
use crate::identity::VolumeIdentity;
use crate::identity::volume::{Founding, FoundingNode};
use crate::replication::{
    Execution, GroupConfig, GroupId, LossyDirectory, NodeId, Replication, ReplicationMetrics,
    ReplicationOptions, RequestId, Timing, seed_randomness_of_this_thread,
};
use crate::rpc::{RpcError, Service, Transport, TransportError};
use crate::table::{ReturnValues, WriteAction, WriteOperation};
use crate::throttle::Throttling;

/// The groups with data. Each node is preferred as the leader of one.
pub(in crate::cluster) const GROUPS: [GroupId; 3] = [GroupId(1), GroupId(2), GroupId(3)];
/// How far the clock of each node is ahead.
const AHEAD: [Duration; 4] =
    [Duration::from_secs(2), Duration::from_secs(1), Duration::ZERO, Duration::ZERO];
const SOON: Duration = Duration::from_secs(60);

/// What is between the nodes.
#[derive(Debug, Clone, Copy)]
pub(in crate::cluster) struct Surroundings {
    /// The fastest way of a message. The slowest takes nine times as long.
    pub(in crate::cluster) travel: Duration,
    /// Pause between two heartbeats. An election takes at least four times as long. Heartbeats are most of what idle nodes do.
    pub(in crate::cluster) heartbeat: Duration,
    /// Whether the clocks differ by [`AHEAD`]. Then each transaction pushes the clocks that are behind.
    pub(in crate::cluster) clocks_differ: bool,
    /// Whether there is a fourth node, which has no vote and follows the catalog.
    pub(in crate::cluster) has_spare: bool,
    /// Whether heartbeats and elections take as long as in production, whatever `heartbeat` says.
    pub(in crate::cluster) has_real_timing: bool,
}

impl Default for Surroundings {
    fn default() -> Self {
        let (travel, heartbeat) = (Duration::from_millis(1), Duration::from_millis(100));
        Self { travel, heartbeat, clocks_differ: true, has_spare: false, has_real_timing: false }
    }
}

/// Nodes that share a process. They stop when this is dropped.
pub(in crate::cluster) struct TestNodes {
    pub(in crate::cluster) nodes: Vec<Arc<Cluster>>,
    pub(in crate::cluster) store: BackupStore,
    /// Backups are copied there.
    pub(in crate::cluster) second_store: BackupStore,
    pub(in crate::cluster) random: Arc<SeededRandom>,
    /// All items and changes that any node has ever had.
    pub(in crate::cluster) written: Written,
    wires: Arc<Wires>,
    owner: TaskOwner,
}

/// What connects the nodes.
#[derive(Default)]
struct Wires {
    serving: Mutex<BTreeMap<NodeId, (Replication, Arc<Cluster>)>>,
    cut_off: Mutex<BTreeSet<NodeId>>,
    /// Calls that get no answer: from, to.
    cut_calls: Mutex<BTreeSet<(NodeId, NodeId)>>,
}

/// The way of one node to the others.
struct Wire {
    from: NodeId,
    surroundings: Surroundings,
    wires: Arc<Wires>,
    random: Arc<SeededRandom>,
    owner: TaskOwner,
}

/// The wall clock follows the simulated time.
struct SimulatedClock {
    started: Instant,
    ahead: Duration,
}

impl WallClock for SimulatedClock {
    fn now(&self) -> SystemTime {
        let epoch = SystemTime::UNIX_EPOCH + Duration::from_secs(1_700_000_000);
        epoch + self.ahead + self.started.elapsed()
    }
}

impl Wires {
    fn connects(&self, from: NodeId, to: NodeId) -> bool {
        let cut_off = self.cut_off.lock();
        !cut_off.contains(&from)
            && !cut_off.contains(&to)
            && !self.cut_calls.lock().contains(&(from, to))
    }
}

impl Transport for Wire {
    fn call(
        &self,
        to: NodeId,
        service: Service,
        payload: Bytes,
        deadline: Instant,
    ) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        let (wires, from, owner) = (Arc::clone(&self.wires), self.from, self.owner.clone());
        let fastest = self.surroundings.travel;
        let travel = || fastest + self.random.jitter(fastest * 8);
        let (there, back) = (travel(), travel());
        let lost = move || TransportError::Lost { to, reason: "cut off".to_owned() };
        Box::pin(async move {
            let answered = async {
                sleep(there).await;
                let serving = wires.serving.lock().get(&to).cloned();
                let Some((replication, cluster)) = serving.filter(|_| wires.connects(from, to))
                else {
                    return std::future::pending().await;
                };
                // A call goes on without its caller.
                let answer = owner.spawn_with_result("call", async move {
                    match service {
                        Service::Raft => replication.handle_rpc(payload).await,
                        _ => cluster.handle(payload).await,
                    }
                });
                let answer = answer.await.unwrap_or(Err(RpcError::Failed("stopped".to_owned())));
                sleep(back).await;
                if !wires.connects(from, to) {
                    return std::future::pending().await;
                }
                answer.map_err(|problem| match problem {
                    RpcError::Refused(reason) => TransportError::NotSent { to, reason },
                    _ => lost(),
                })
            };
            timeout_at(deadline, answered).await.unwrap_or_else(|_| Err(lost()))
        })
    }
}

fn founding(count: u64) -> Founding {
    let node = |id: u64| FoundingNode {
        node_id: id,
        name: format!("node-{id}"),
        rack: format!("rack-{id}"),
    };
    Founding {
        cluster_id: 7,
        region: "us-east-1".to_owned(),
        account_id: "000000000000".to_owned(),
        nodes: (1..=count).map(node).collect(),
        groups: vec![vec![1, 2, 3], vec![1, 2, 3], vec![2, 3, 1], vec![3, 1, 2]],
    }
}

fn timing(surroundings: Surroundings) -> Timing {
    let Surroundings { heartbeat, has_real_timing, .. } = surroundings;
    let real = Timing { segment_size_bytes: 1 << 20, ..Timing::default() };
    if has_real_timing {
        return real;
    }
    Timing {
        heartbeat_interval: heartbeat,
        election_timeout_min: heartbeat * 4,
        election_timeout_max: heartbeat * 8,
        ..real
    }
}

impl TestNodes {
    /// Starts the nodes and waits until each group has a leader. Their formats are those of the first level, so nothing is backed up
    /// but what a test asks for.
    pub(in crate::cluster) async fn start(seed: u64, upkeep: Upkeep) -> Self {
        Self::start_at(FormatLevel::FIRST, seed, upkeep).await
    }

    /// The same with formats of any level.
    pub(in crate::cluster) async fn start_at(
        level: FormatLevel,
        seed: u64,
        upkeep: Upkeep,
    ) -> Self {
        Self::start_in(Surroundings::default(), level, seed, upkeep).await
    }

    pub(in crate::cluster) async fn start_in(
        surroundings: Surroundings,
        level: FormatLevel,
        seed: u64,
        upkeep: Upkeep,
    ) -> Self {
        seed_randomness_of_this_thread(seed);
        let (owner, random) = (TaskOwner::new("nodes"), Arc::new(SeededRandom::new(seed)));
        let wires = Arc::new(Wires::default());
        let (store, second_store) = (BackupStore::in_memory(), BackupStore::in_memory());
        let written = Written::default();
        let mut nodes = Vec::new();
        let stores = [&store, &second_store].map(BackupStore::clone);
        let count = if surroundings.has_spare { 4 } else { 3 };
        for (id, ahead) in (1..=count).zip(AHEAD) {
            let wire = Wire {
                from: NodeId(id),
                surroundings,
                wires: Arc::clone(&wires),
                random: Arc::clone(&random),
                owner: owner.clone(),
            };
            let node = start_node(id, ahead, level, wire, upkeep, stores.clone(), &written).await;
            wires.serving.lock().insert(NodeId(id), node.clone());
            nodes.push(node);
        }
        if let Some((first, _)) = nodes.first() {
            for group in [GroupId::META].into_iter().chain(GROUPS) {
                first.initialize_group(group).await.unwrap();
            }
        }
        let nodes: Vec<_> = nodes.into_iter().map(|(_, cluster)| cluster).collect();
        nodes.iter().for_each(Cluster::start);
        let nodes = Self { nodes, store, second_store, random, written, wires, owner };
        nodes
            .eventually("led", || {
                let mut groups = [GroupId::META].into_iter().chain(GROUPS);
                let are_led = groups.all(|group| nodes.leader_of(group).is_some());
                are_led && nodes.nodes[0].catalog.current().cluster.is_some()
            })
            .await;
        nodes
    }

    /// Waits until `condition` holds.
    pub(in crate::cluster) async fn eventually(&self, what: &str, condition: impl Fn() -> bool) {
        let deadline = Instant::now() + SOON;
        while !condition() {
            assert!(Instant::now() < deadline, "not {what} within {SOON:?}");
            sleep(Duration::from_millis(10)).await;
        }
    }

    /// A node that leads `group` and may evaluate. Right after a cut there may be two.
    pub(in crate::cluster) fn leader_of(&self, group: GroupId) -> Option<&Arc<Cluster>> {
        let leads = |node: &&Arc<Cluster>| {
            node.groups.get(group).is_some_and(|local| local.replica.leads())
        };
        self.nodes.iter().find(leads)
    }

    /// Cuts a node off from the others, or connects it again.
    pub(in crate::cluster) fn cut_off(&self, at: usize, is_cut: bool) {
        let node = self.nodes[at].node_id();
        let mut cut_off = self.wires.cut_off.lock();
        if is_cut {
            cut_off.insert(node)
        } else {
            cut_off.remove(&node)
        };
    }

    /// Drops the calls of one node to another, or delivers them again. Calls in the other direction go on.
    pub(in crate::cluster) fn cut_calls(&self, from: usize, to: usize, is_cut: bool) {
        let link = (self.nodes[from].node_id(), self.nodes[to].node_id());
        let mut cut = self.wires.cut_calls.lock();
        if is_cut {
            cut.insert(link)
        } else {
            cut.remove(&link)
        };
    }

    /// Cuts the store off from all nodes, or connects it again.
    pub(in crate::cluster) fn cut_store_off(&self, is_cut: bool) {
        for node in &self.nodes {
            node.archive.is_cut_off.store(is_cut, std::sync::atomic::Ordering::Relaxed);
        }
    }

    /// Cuts nodes and the store off for a while, one after another, until the time is over.
    pub(in crate::cluster) async fn disturb(&self, until: Instant) {
        let millis = |min: u64, span: u64| Duration::from_millis(min + self.random.below(span));
        while Instant::now() < until {
            sleep(millis(300, 700)).await;
            let pause = millis(500, 1_500);
            let victim = usize::try_from(self.random.below(4)).unwrap();
            let cut = |is_cut| match victim {
                3 => self.cut_store_off(is_cut),
                node => self.cut_off(node, is_cut),
            };
            cut(true);
            sleep(pause).await;
            cut(false);
        }
    }

    /// Drops the calls of one node to one other for a while, again and again. So answers get lost, and mostly the leaders stay.
    pub(in crate::cluster) async fn disturb_calls(&self, until: Instant) {
        let node = || usize::try_from(self.random.below(3)).unwrap();
        while Instant::now() < until {
            let (from, to) = (node(), node());
            self.cut_calls(from, to, true);
            sleep(Duration::from_millis(self.random.below(300))).await;
            self.cut_calls(from, to, false);
            sleep(Duration::from_millis(self.random.below(600))).await;
        }
    }

    /// Gives a group other voters, by the catalog.
    pub(in crate::cluster) async fn assign(&self, group: GroupId, voters: &[u64]) {
        self.eventually("led", || self.leader_of(GroupId::META).is_some()).await;
        let meta = self.leader_of(GroupId::META).unwrap();
        let row = GroupRow { group_id: group.0, voters: voters.to_vec() };
        let (request, deadline) = (RequestId(meta.request_id()), Instant::now() + SOON);
        let changed = meta.change_catalog(request, deadline, |_, _| {
            let writes = vec![catalog_write(group_key(group.0), &row)];
            Ok(Change { writes, ..Change::default() })
        });
        changed.await.unwrap();
    }

    /// Makes a table with the partition key `pk`, a string.
    pub(in crate::cluster) async fn create_table(&self, name: &str) -> Arc<Table> {
        let body = json!({
            "TableName": name,
            "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
            "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
            "BillingMode": "PAY_PER_REQUEST",
        });
        let (body, deadline) = (Bytes::from(body.to_string()), Instant::now() + SOON);
        let node = &self.nodes[0];
        node.control(ControlOperation::CreateTable, body, deadline).await.unwrap();
        self.table(name).await
    }

    /// A table, once all nodes have its newest row.
    pub(in crate::cluster) async fn table(&self, name: &str) -> Arc<Table> {
        for node in &self.nodes {
            node.barrier(Instant::now() + SOON).await.unwrap();
        }
        self.nodes[0].catalog.table(name).unwrap()
    }

    /// Begins a span of a table's archive, or ends the archive, and waits until the partitions know.
    pub(in crate::cluster) async fn archive(
        &self,
        name: &str,
        span_millis: Option<u64>,
    ) -> Arc<Table> {
        let archive = span_millis.map(|span_millis| ArchiveReaderRow { span_millis });
        self.eventually("led", || self.leader_of(GroupId::META).is_some()).await;
        let meta = self.leader_of(GroupId::META).unwrap();
        let (request, deadline) = (RequestId(meta.request_id()), Instant::now() + SOON);
        let changed = meta.change_catalog(request, deadline, |state, counters| {
            let mut row = state.tables[name].row.clone();
            row.set_archive(archive, counters.version + 1);
            let last_change = LastChange::Table(name.to_owned());
            let writes = vec![catalog_write(table_key(name), &row)];
            Ok(Change { writes, last_change, ..Change::default() })
        });
        changed.await.unwrap();
        let is_settled = || {
            let table = self.nodes[0].catalog.table(name).unwrap();
            table.row.readers_settled && table.row.extras.archive == archive
        };
        self.eventually("settled", is_settled).await;
        self.table(name).await
    }

    /// Stops all nodes at once.
    pub(in crate::cluster) async fn stop(self) {
        let Self { nodes, wires, owner, .. } = self;
        let serving = std::mem::take(&mut *wires.serving.lock());
        drop(nodes);
        owner.clone().shutdown(Duration::from_secs(5)).await;
        for (replication, _) in serving.into_values() {
            replication.shutdown().await;
        }
    }
}

/// Puts an item with some texts, or deletes it.
pub(in crate::cluster) fn write(
    table: &Arc<Table>,
    pk: &str,
    texts: Option<&[(&str, &str)]>,
) -> ItemWrite {
    let text = |name: &str, value: &str| (name.to_owned(), AttributeValue::S(value.to_owned()));
    let mut item: Item = [text("pk", pk)].into();
    let key = table.key_schema.key_of_item(&item).unwrap();
    let action = match texts {
        None => WriteAction::Delete,
        Some(texts) => {
            item.extend(texts.iter().map(|(name, value)| text(name, value)));
            WriteAction::Put(item)
        }
    };
    let operation = WriteOperation {
        action,
        condition: None,
        return_values: ReturnValues::None,
        return_item_on_failure: false,
    };
    ItemWrite { table: Arc::clone(table), key, operation, texts: WriteTexts::default() }
}

async fn start_node(
    id: u64,
    ahead: Duration,
    level: FormatLevel,
    wire: Wire,
    upkeep: Upkeep,
    [store, second_store]: [BackupStore; 2],
    written: &Written,
) -> (Replication, Arc<Cluster>) {
    let founding = founding(if wire.surroundings.has_spare { 4 } else { 3 });
    let (engine, owner) = (Arc::new(RecordingEngine::new(written)), wire.owner.clone());
    let random = Arc::clone(&wire.random);
    let surroundings = wire.surroundings;
    let ahead = if surroundings.clocks_differ { ahead } else { Duration::ZERO };
    let clock = SimulatedClock { started: Instant::now(), ahead };
    let clock = Arc::new(CheckedClock::new(Arc::new(clock)));
    let transport: Arc<dyn Transport> = Arc::new(wire);
    let config = |(group, voters): (u32, &Vec<u64>)| {
        let follows = |node: &u64| group == GroupId::META.0 && !voters.contains(node);
        let nodes = founding.nodes.iter().map(|node| node.node_id);
        GroupConfig {
            id: GroupId(group),
            voters: voters.iter().copied().map(NodeId).collect(),
            learners: nodes.filter(follows).map(NodeId).collect(),
        }
    };
    let is_here =
        |group: &GroupConfig| group.id == GroupId::META || group.voters.contains(&NodeId(id));
    let options = ReplicationOptions {
        node_id: NodeId(id),
        groups: (0..).zip(&founding.groups).map(config).filter(is_here).collect(),
        engine: engine.clone(),
        data: Arc::new(GroupRanges),
        log: Arc::new(LossyDirectory::new()),
        transport: Arc::clone(&transport),
        clock: clock.clone(),
        seed: id,
        owner: owner.clone(),
        metrics: ReplicationMetrics::default(),
        timing: timing(surroundings),
        execution: Execution::Simulated {
            sync_time: Duration::from_millis(1),
            persist_time: Duration::from_millis(5),
        },
    };
    let replication = Replication::start(options).await.unwrap();
    let cluster = Cluster::open(ClusterOptions {
        identity: VolumeIdentity {
            name: format!("node-{id}"),
            node_id: id,
            incarnation: 1,
            founding,
            complete: true,
            level,
        },
        rack: format!("rack-{id}"),
        engine,
        disk: Disk::new(None, DiskMetrics::default()),
        replication: replication.clone(),
        transport,
        clock,
        random,
        tasks: owner,
        throttling: Throttling::Off,
        unbacked: UnbackedSettings::Store,
        index_wait: Duration::ZERO,
        upkeep,
        newest_level: FormatLevel::NEWEST,
        backup_store: Some(store),
        backup_store_problem: None,
        second_store: SecondStoreOptions {
            store: Some(Ok(second_store)),
            keep_deleted: Duration::ZERO,
        },
        recovery_days: None,
        scratch: std::env::temp_dir(),
        metrics: ClusterMetrics::default(),
        registry: Arc::default(),
    });
    (replication, cluster.unwrap())
}
