//! Three nodes in one process, for tests: real groups, catalogs and background work, over memory and simulated time.
//!
//! Use it inside [`simulate`]. Every call between nodes takes some milliseconds, and a node can be cut off: its clients still
//! reach it, so it may believe for a while that it leads. The clocks of the nodes are a little apart.
//! [`machines`] lets nodes crash, join and lose their volumes, [`rollbacks`] gives them old ones, and [`churn`] does all that at random.

#![expect(
    missing_docs,
    clippy::indexing_slicing,
    clippy::unwrap_used,
    reason = "test equipment: a test ends at the first unexpected result"
)]

pub mod churn;
mod clones;
mod disks;
mod machines;
mod networks;
mod places;
mod reshapes;
mod rollbacks;
mod simulation;
mod wires;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde_json::json;
use stator_backup_files::BackupStore;
use stator_catalog::message::ControlOperation;
use stator_catalog::rows::{ArchiveReaderRow, GroupRow, LastChange, group_key, table_key};
use stator_catalog::{CatalogState, Table};
use stator_core::change::{Change, catalog_write};
use stator_core::options::{Spread, Upkeep};
use stator_database::Database;
use stator_engine::testing::Written;
use stator_formats::FormatLevel;
use stator_items::write::{ItemWrite, WriteTexts};
use stator_kit::rng::{RandomSource as _, SeededRandom};
use stator_model::value::{AttributeValue, Item};
use stator_replication::{GroupId, NodeId, seed_randomness_of_this_thread};
use stator_reshape::balance::{GroupChange, NewGroup};
use stator_table::{ReturnValues, WriteAction, WriteOperation};
use stator_volume::identity::volume::{Founding, FoundingNode};
use tokio::time::{Instant, sleep};

pub use self::disks::SimulatedDisk;
use self::machines::Site;
pub use self::networks::Network;
pub use self::places::{Deployment, EmptyProcess};
pub use self::rollbacks::Guarding;
pub use self::simulation::{assert_repeats, simulate};
pub use self::wires::Delays;
use self::wires::Wires;

/// The groups with data. Each node is preferred as the leader of one.
pub const GROUPS: [GroupId; 3] = [GroupId(1), GroupId(2), GroupId(3)];
const SOON: Duration = Duration::from_secs(60);
/// The delays of every history that is disturbed.
const SOME_DELAYS: Delays = Delays { one_in: 100, max: Duration::from_secs(20) };

/// What is between the nodes.
#[derive(Debug, Clone, Copy)]
pub struct Surroundings {
    /// The fastest way of a message. The slowest takes nine times as long.
    pub travel: Duration,
    /// Pause between two heartbeats. An election takes at least four times as long. Heartbeats are most of what idle nodes do.
    pub heartbeat: Duration,
    /// Whether the clocks differ by up to two seconds. Then each transaction pushes the clocks that are behind.
    pub clocks_differ: bool,
    /// Whether there is a fourth node, which has no vote and follows the catalog.
    pub has_spare: bool,
    /// Whether heartbeats and elections take as long as in production, whatever `heartbeat` says.
    pub has_real_timing: bool,
    /// Whether nodes call addresses, as real ones do. Otherwise a call goes straight to the node with its id.
    pub has_addresses: bool,
    /// Whether each node has a [`SimulatedDisk`]. Otherwise no disk is ever short.
    pub has_disks: bool,
    /// By default tables use all [`GROUPS`], so that tests cover transactions and moves across groups.
    pub spread: Spread,
    pub guarding: Guarding,
    pub region: &'static str,
    /// Of all clocks of the cluster.
    pub clock_ahead: Duration,
}

impl Default for Surroundings {
    fn default() -> Self {
        let (travel, heartbeat) = (Duration::from_millis(1), Duration::from_millis(100));
        Self {
            travel,
            heartbeat,
            clocks_differ: true,
            has_spare: false,
            has_real_timing: false,
            has_addresses: false,
            has_disks: false,
            spread: Spread::Evenly,
            guarding: Guarding::Off,
            region: "us-east-1",
            clock_ahead: Duration::ZERO,
        }
    }
}

/// Nodes that share a process. They stop when this is dropped.
pub struct TestNodes {
    /// The first processes. After nodes have come or gone, see [`TestNodes::running`].
    pub nodes: Vec<Arc<Database>>,
    pub store: BackupStore,
    /// Backups are copied there.
    pub second_store: BackupStore,
    pub random: Arc<SeededRandom>,
    /// All items and changes that any node has ever had.
    pub written: Written,
    wires: Arc<Wires>,
    site: Site,
}

fn founding(count: u64, region: &str) -> Founding {
    let node = |id: u64| FoundingNode {
        node_id: NodeId(id),
        name: format!("node-{id}"),
        rack: format!("rack-{id}"),
    };
    Founding {
        cluster_id: 7,
        region: region.to_owned(),
        account_id: "000000000000".to_owned(),
        nodes: (1..=count).map(node).collect(),
        groups: [[1, 2, 3], [1, 2, 3], [2, 3, 1], [3, 1, 2]]
            .map(|ids| ids.map(NodeId).into())
            .into(),
    }
}

impl TestNodes {
    /// Starts the nodes and waits until each group has a leader. Their formats are those of the first level, so nothing is backed up
    /// but what a test asks for.
    pub async fn start(seed: u64, upkeep: Upkeep) -> Self {
        Self::start_at(FormatLevel::FIRST, seed, upkeep).await
    }

    /// Starts the nodes with formats of `level`, and waits until each group has a leader.
    pub async fn start_at(level: FormatLevel, seed: u64, upkeep: Upkeep) -> Self {
        Self::start_in(Surroundings::default(), level, seed, upkeep).await
    }

    pub async fn start_in(
        surroundings: Surroundings,
        level: FormatLevel,
        seed: u64,
        upkeep: Upkeep,
    ) -> Self {
        let nodes = Self::found_in(surroundings, level, seed, upkeep).await;
        nodes
            .eventually("led", || {
                let mut groups = [GroupId::META].into_iter().chain(GROUPS);
                let are_led = groups.all(|group| nodes.leader_of(group).is_some());
                are_led && nodes.nodes[0].cluster.catalog.current().cluster.is_some()
            })
            .await;
        nodes
    }

    /// Returns before any group has a leader.
    pub async fn found_in(
        surroundings: Surroundings,
        level: FormatLevel,
        seed: u64,
        upkeep: Upkeep,
    ) -> Self {
        seed_randomness_of_this_thread(seed);
        let founding = founding(if surroundings.has_spare { 4 } else { 3 }, surroundings.region);
        let mut nodes = Self {
            nodes: Vec::new(),
            store: BackupStore::in_memory(),
            second_store: BackupStore::in_memory(),
            random: Arc::new(SeededRandom::new(seed)),
            written: Written::default(),
            wires: Arc::default(),
            site: Site::new(surroundings, level, upkeep, founding),
        };
        nodes.nodes = nodes.start_founders().await;
        nodes
    }

    /// Waits until `condition` holds.
    pub async fn eventually(&self, what: &str, condition: impl Fn() -> bool) {
        let deadline = Instant::now() + SOON;
        while !condition() {
            assert!(Instant::now() < deadline, "not {what} within {SOON:?}");
            sleep(Duration::from_millis(10)).await;
        }
    }

    /// A node that leads `group` and may evaluate. Right after a cut there may be two.
    pub fn leader_of(&self, group: GroupId) -> Option<Arc<Database>> {
        let leads = |node: &Arc<Database>| {
            node.cluster.groups.get(group).is_some_and(|local| local.replica.leads())
        };
        self.running().into_iter().find(leads)
    }

    pub fn raft_calls(&self) -> u64 {
        self.wires.raft_calls.load(std::sync::atomic::Ordering::Relaxed)
    }

    /// Cuts a node off from the others, or connects it again.
    pub fn cut_off(&self, at: usize, is_cut: bool) {
        self.wires.cut_off(self.nodes[at].cluster.node_id(), is_cut);
    }

    /// Drops the calls of one node to another, or delivers them again. Calls in the other direction go on.
    pub fn cut_calls(&self, from: usize, to: usize, is_cut: bool) {
        self.wires.cut_calls(
            self.nodes[from].cluster.node_id(),
            self.nodes[to].cluster.node_id(),
            is_cut,
        );
    }

    /// Has the network delay and copy calls from now on, or stops that.
    pub fn delay_calls(&self, delays: Option<Delays>) {
        *self.wires.delays.lock() = delays;
    }

    /// Cuts the store off from all nodes, or connects it again.
    pub fn cut_store_off(&self, is_cut: bool) {
        for node in self.running() {
            node.archive.is_cut_off.store(is_cut, std::sync::atomic::Ordering::Relaxed);
        }
    }

    /// Cuts nodes and the store off for a while, one after another, until the time is over.
    /// Meanwhile some calls arrive late or twice.
    pub async fn disturb(&self, until: Instant) {
        self.delay_calls(Some(SOME_DELAYS));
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
        self.delay_calls(None);
    }

    /// Drops the calls of one node to one other for a while, again and again. So answers get lost, and mostly the leaders stay.
    /// Some calls also arrive late or twice.
    pub async fn disturb_calls(&self, until: Instant) {
        self.delay_calls(Some(SOME_DELAYS));
        let node = || usize::try_from(self.random.below(3)).unwrap();
        while Instant::now() < until {
            let (from, to) = (node(), node());
            self.cut_calls(from, to, true);
            sleep(Duration::from_millis(self.random.below(300))).await;
            self.cut_calls(from, to, false);
            sleep(Duration::from_millis(self.random.below(600))).await;
        }
        self.delay_calls(None);
    }

    /// Gives a group other voters, by the catalog.
    pub async fn assign(&self, group: GroupId, voters: &[NodeId]) {
        self.eventually("led", || self.leader_of(GroupId::META).is_some()).await;
        let meta = self.leader_of(GroupId::META).unwrap();
        let row = GroupRow { group_id: group, voters: voters.to_vec() };
        let (request, deadline) = (meta.cluster.request_id(), Instant::now() + SOON);
        let changed = meta.cluster.change_catalog(request, deadline, |_, _| {
            let writes = vec![catalog_write(group_key(group), &row)];
            Ok(Change { writes, ..Change::default() })
        });
        changed.await.unwrap();
    }

    /// Makes a table with the partition key `pk`, a string.
    pub async fn create_table(&self, name: &str) -> Arc<Table> {
        let body = json!({
            "TableName": name,
            "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
            "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
            "BillingMode": "PAY_PER_REQUEST",
        });
        let (body, deadline) = (Bytes::from(body.to_string()), Instant::now() + SOON);
        let node = &self.nodes[0];
        node.cluster.control(ControlOperation::CreateTable, body, deadline).await.unwrap();
        self.table(name).await
    }

    /// A table, once all nodes have its newest row.
    pub async fn table(&self, name: &str) -> Arc<Table> {
        for node in &self.nodes {
            node.cluster.barrier(Instant::now() + SOON).await.unwrap();
        }
        self.nodes[0].cluster.catalog.table(name).unwrap()
    }

    /// Begins a span of a table's archive, or ends the archive, and waits until the partitions know.
    pub async fn archive(&self, name: &str, span_millis: Option<u64>) -> Arc<Table> {
        let archive = span_millis.map(|span_millis| ArchiveReaderRow { span_millis });
        self.eventually("led", || self.leader_of(GroupId::META).is_some()).await;
        let meta = self.leader_of(GroupId::META).unwrap();
        let (request, deadline) = (meta.cluster.request_id(), Instant::now() + SOON);
        let changed = meta.cluster.change_catalog(request, deadline, |state, counters| {
            let mut row = state.tables[name].row.clone();
            row.set_archive(archive, counters.version + 1);
            let last_change = LastChange::Table(name.to_owned());
            let writes = vec![catalog_write(table_key(name), &row)];
            Ok(Change { writes, last_change, ..Change::default() })
        });
        changed.await.unwrap();
        let is_settled = || {
            let table = self.nodes[0].cluster.catalog.table(name).unwrap();
            table.row.readers_settled && table.row.extras.archive == archive
        };
        self.eventually("settled", is_settled).await;
        self.table(name).await
    }

    pub async fn restart_with_keys(&mut self, at: usize, master_keys: &[[u8; 32]]) {
        let node = self.nodes[at].cluster.node_id();
        self.crash(&[node]).await;
        self.key_source(node).set_master_keys(master_keys);
        self.key_source(node).forget_removed_keys();
        self.nodes[at] = self.restart(node).await;
    }

    /// Stops all nodes at once.
    pub async fn stop(self) {
        futures::future::join_all(self.wires.take_all().into_iter().map(machines::end)).await;
    }
}

/// Puts an item with some texts, or deletes it.
pub fn write(table: &Arc<Table>, pk: &str, texts: Option<&[(&str, &str)]>) -> ItemWrite {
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

/// Has the leader of the meta group add a group as if other nodes had room. Nothing happens if it refuses.
pub async fn ask_for_group(meta: &Database, state: &CatalogState) {
    meta.reshape.want(state, Some(GroupChange::Add(NewGroup::OnLightNodes)));
    let _added = meta.membership.add_group_if_wanted(state).await;
}
