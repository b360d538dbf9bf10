//! Regions of three simulated nodes each, and the networks between them.

mod clients;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use serde_json::{Value, json};
use stator_admin_api::{GlobalTableStatus, LinkState, ReplicationChange};
use stator_catalog::Table;
use stator_catalog::message::ControlOperation;
use stator_catalog::rows::global::Span;
use stator_core::options::{AfterClockJump, GlobalTiming, Upkeep};
use stator_database::Database;
use stator_formats::FormatLevel;
use stator_global::protocol::{Answer, Reply};
use stator_global::{RegionError, RegionTransport, soon};
use stator_model::error::ApiError;
use stator_model::operations::UpdateTableRequest;
use stator_model::value::AttributeValue;
use stator_replication::NodeId;
use stator_table::codec::decode_attributes;
use stator_table::replicated::VersionedItem;
use tokio::time::{Instant, sleep, timeout_at};

use stator_harness::{Surroundings, TestNodes, write};

pub(super) const TABLE: &str = "Things";
pub(super) const NAMES: [&str; 3] = ["a-1", "b-1", "c-1"];
pub(super) const SECOND: Duration = Duration::from_secs(1);
/// The value of a TTL attribute that lies in the past of every simulation.
pub(super) const PAST_SECONDS: i64 = 1_699_999_999;

pub(crate) struct World {
    regions: Mutex<Vec<Arc<TestNodes>>>,
    /// Caller and source.
    cuts: Mutex<BTreeSet<(usize, usize)>>,
    /// The nodes, by Region, that reach no other Region.
    pub(super) walled_in: Mutex<BTreeSet<(usize, NodeId)>>,
    /// The round trip and the bandwidth between any two Regions.
    pub(super) network: Mutex<stator_harness::Network>,
    /// The items in all answers so far, by source.
    pub(super) sent: Mutex<[usize; 3]>,
    /// The nodes, by Region, that have fetched items.
    pub(super) fetchers: Mutex<BTreeSet<(usize, NodeId)>>,
    /// The requests that have asked for a replica, so that a test can deliver them again.
    pub(super) creations: Mutex<Vec<Bytes>>,
}

struct RegionLink {
    world: Weak<World>,
    caller: usize,
    node: NodeId,
}

impl RegionTransport for RegionLink {
    fn call<'a>(
        &'a self,
        region: &'a str,
        request: Bytes,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<Bytes, RegionError>> {
        let answered = async move {
            let (world, source) =
                (self.world.upgrade()?, NAMES.iter().position(|name| *name == region)?);
            let is_open = || {
                let is_cut = world.cuts.lock().contains(&(self.caller, source));
                (!is_cut && !world.walled_in.lock().contains(&(self.caller, self.node)))
                    .then_some(())
            };
            let stator_harness::Network { round_trip, megabits, .. } = *world.network.lock();
            sleep(round_trip / 2).await;
            is_open()?;
            let answer =
                world.node(source).await.global.answer_region(NAMES[self.caller], &request).await;
            let micros =
                megabits.map_or(0, |megabits| answer.len() as u64 * 8 / u64::from(megabits));
            sleep(round_trip / 2 + Duration::from_micros(micros)).await;
            is_open()?;
            let Answer { reply, items, .. } = Answer::decode(&answer).unwrap();
            world.creations.lock().extend(matches!(reply, Reply::Created).then_some(request));
            let items = items.len();
            world.sent.lock()[source] += items;
            world.fetchers.lock().extend((items > 0).then_some((self.caller, self.node)));
            Some(answer)
        };
        Box::pin(async move {
            timeout_at(deadline, answered)
                .await
                .ok()
                .flatten()
                .ok_or_else(|| RegionError::Unreachable("cut".to_owned()))
        })
    }
}

impl World {
    /// One Region for each offset of its clocks. Change logs and tombstones are kept for seconds.
    pub(super) async fn start(seed: u64, ahead_millis: &[u64]) -> Arc<Self> {
        Self::start_at(FormatLevel::NEWEST, seed, ahead_millis).await
    }

    pub(super) async fn start_at(level: FormatLevel, seed: u64, ahead_millis: &[u64]) -> Arc<Self> {
        let global = GlobalTiming {
            checkpoint_every: 2 * SECOND,
            silence: 8 * SECOND,
            tombstone_retention: 12 * SECOND,
            removed_retention: 20 * SECOND,
        };
        let upkeep = Upkeep {
            global,
            stream_retention: 24 * SECOND,
            expiry_scan: SECOND,
            // As after a start with a wrong clock, or a `trust-clock` by mistake.
            after_clock_jump: AfterClockJump::Warn,
            ..Upkeep::default()
        };
        let started = (0..).zip(NAMES).zip(ahead_millis).map(|((at, region), ahead)| {
            let surroundings = Surroundings {
                region,
                clock_ahead: Duration::from_millis(*ahead),
                clocks_differ: false,
                heartbeat: SECOND / 4,
                ..Surroundings::default()
            };
            TestNodes::start_in(surroundings, level, seed * 3 + at, upkeep)
        });
        let regions = Mutex::new(join_all(started).await.into_iter().map(Arc::new).collect());
        let world = Arc::new(Self {
            regions,
            cuts: Mutex::default(),
            walled_in: Mutex::default(),
            network: Mutex::new(stator_harness::Network::new(50, None)),
            sent: Mutex::default(),
            fetchers: Mutex::default(),
            creations: Mutex::default(),
        });
        world.all().for_each(|at| world.connect(at, &world.region(at)));
        world
    }

    /// Starts the Regions with a table, which the first Region has replicated to the others.
    pub(super) async fn with_table(seed: u64, ahead_millis: &[u64]) -> Arc<Self> {
        let world = Self::start(seed, ahead_millis).await;
        world.region(0).create_table(TABLE).await;
        for at in world.all().skip(1) {
            world.update_replica(0, "Create", at).await.unwrap();
        }
        world.await_active().await;
        world
    }

    pub(super) fn all(&self) -> std::ops::Range<usize> {
        0..self.regions.lock().len()
    }

    pub(super) fn region(&self, at: usize) -> Arc<TestNodes> {
        Arc::clone(&self.regions.lock()[at])
    }

    pub(super) async fn node(&self, at: usize) -> Arc<Database> {
        self.region(at).any_node().await
    }

    pub(super) async fn table(&self, at: usize) -> Option<(Arc<Database>, Arc<Table>)> {
        let node = self.node(at).await;
        node.cluster.barrier(soon()).await.ok()?;
        node.cluster.catalog.table(TABLE).map(|table| (node, table))
    }

    /// Lets `nodes` call other Regions as the Region `caller`.
    pub(super) fn connect(self: &Arc<Self>, caller: usize, nodes: &TestNodes) {
        for node in nodes.running() {
            node.global.connect(Arc::new(RegionLink {
                world: Arc::downgrade(self),
                caller,
                node: node.cluster.node_id(),
            }));
        }
    }

    /// Keeps the changes of `source` from reaching `caller`.
    pub(super) fn cut(&self, caller: usize, source: usize) {
        self.cuts.lock().insert((caller, source));
    }

    pub(super) fn isolate(&self, at: usize) {
        for other in self.all() {
            self.cut(at, other);
            self.cut(other, at);
        }
    }

    pub(super) fn heal(&self) {
        self.cuts.lock().clear();
    }

    /// Replaces all volumes of a Region by those of [`TestNodes::copy`].
    pub(super) async fn roll_back(self: &Arc<Self>, at: usize, snapshot: TestNodes) {
        self.region(at).crash(&[1, 2, 3].map(NodeId)).await;
        let restored = Arc::new(snapshot.start_clone().await);
        self.connect(at, &restored);
        self.regions.lock()[at] = restored;
    }

    pub(super) async fn update_replica(
        &self,
        at: usize,
        action: &str,
        other: usize,
    ) -> Result<Bytes, ApiError> {
        let body =
            json!({"TableName": TABLE, "ReplicaUpdates": [{action: {"RegionName": NAMES[other]}}]});
        self.node(at)
            .await
            .global
            .update_replicas(&UpdateTableRequest::parse(body.to_string().as_bytes()).unwrap())
            .await
    }

    pub(super) async fn control(&self, at: usize, operation: ControlOperation, mut body: Value) {
        body["TableName"] = TABLE.into();
        self.node(at)
            .await
            .cluster
            .control(operation, body.to_string().into(), soon())
            .await
            .unwrap();
    }

    pub(super) async fn change(&self, at: usize, change: ReplicationChange) {
        self.node(at).await.global.change_replication(TABLE, change).await.unwrap();
    }

    pub(super) async fn join(&self, at: usize, merge: bool) {
        let regions = self.all().map(|at| NAMES[at].to_owned()).collect();
        self.change(at, ReplicationChange::Join { regions, merge }).await;
    }

    pub(super) async fn rejoin(&self, at: usize) {
        self.change(at, ReplicationChange::Rejoin { regions: Vec::new(), keep_items: false }).await;
    }

    /// Deletes the item for `None`.
    pub(super) async fn write(&self, at: usize, key: &str, value: Option<&str>) {
        let (node, table) = self.table(at).await.unwrap();
        let texts = value.map(|value| [("v", value)]);
        node.items
            .write(&write(&table, key, texts.as_ref().map(|texts| &texts[..])), soon())
            .await
            .unwrap();
    }

    pub(super) async fn status(&self, at: usize) -> GlobalTableStatus {
        self.node(at)
            .await
            .global
            .status()
            .await
            .unwrap_or_default()
            .tables
            .pop()
            .unwrap_or_default()
    }

    /// Items and tombstones. `None` while the Region cannot be read.
    pub(super) async fn rows(&self, at: usize) -> Option<Vec<VersionedItem>> {
        let ((node, table), mut rows) = (self.table(at).await?, Vec::new());
        let mut next = Some(Bytes::from_static(&[0; 8]));
        while let Some(from) = next {
            let page = node.global.scan(&table, &Span { from, before: None }).await.ok()?;
            rows.extend(page.items);
            next = page.next;
        }
        Some(rows)
    }

    pub(super) async fn items(&self, at: usize) -> Option<BTreeMap<String, String>> {
        let text = |value: &AttributeValue| match value {
            AttributeValue::S(text) => text.clone(),
            other => panic!("{other:?}"),
        };
        let items = self
            .rows(at)
            .await?
            .into_iter()
            .filter_map(|row| Some(decode_attributes(&row.attributes?).unwrap()));
        Some(
            items
                .map(|item| (text(&item["pk"]), item.get("v").map(text).unwrap_or_default()))
                .collect(),
        )
    }

    /// Whether `regions` come to have exactly these items.
    pub(super) async fn reach(&self, regions: &[usize], items: &[(&str, &str)]) -> bool {
        let expected =
            Some(items.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect());
        let held = async || join_all(regions.iter().map(|at| self.items(*at))).await;
        let holds = holds_soon(async || held().await.iter().all(|items| *items == expected)).await;
        if !holds {
            let rows = join_all(regions.iter().map(|at| self.rows(*at))).await;
            println!("not {items:?}: {rows:?}\n{:?}", self.statuses().await);
        }
        holds
    }

    pub(super) async fn statuses(&self) -> Vec<GlobalTableStatus> {
        join_all(self.all().map(|at| self.status(at))).await
    }

    pub(super) async fn are_active(&self) -> bool {
        let active = |status: &GlobalTableStatus| {
            status.replicas.iter().filter(|link| link.state == LinkState::Active).count()
        };
        self.statuses().await.iter().all(|status| active(status) + 1 == self.all().len())
    }

    pub(super) async fn await_active(&self) {
        assert!(holds_soon(async || self.are_active().await).await, "{:#?}", self.statuses().await);
    }

    pub(super) async fn await_problem(&self, at: usize, words: &str) {
        let has_it = async || {
            self.status(at)
                .await
                .replicas
                .iter()
                .filter_map(|link| link.problem.as_ref())
                .any(|problem| problem.contains(words))
        };
        assert!(holds_soon(has_it).await, "{words}: {:#?}", self.statuses().await);
    }

    /// The test fails if a task of any node has.
    pub(super) async fn stop(&self) {
        for at in self.all() {
            self.region(at).crash(&[1, 2, 3].map(NodeId)).await;
        }
    }
}

pub(super) async fn holds_soon(condition: impl AsyncFn() -> bool) -> bool {
    let deadline = Instant::now() + 45 * SECOND;
    while !condition().await {
        if Instant::now() > deadline {
            return false;
        }
        sleep(SECOND / 2).await;
    }
    true
}
