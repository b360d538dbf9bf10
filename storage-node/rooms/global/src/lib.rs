//! Global tables: each Region fetches the changes of every other, and the last writer wins (ADR 0040).
//!
//! # Terms
//!
//! - A *replica* is one Region's table. The *members* are all Regions of the table, including those that were removed.
//! - A *link* is the task that fetches one table from one other Region, its *source*.
//! - An *incarnation* numbers one life of a replica. A join or rejoin begins a new one, which makes all earlier progress void.
//! - An item's *version* is the timestamp and Region of its write. The greater version wins.
//! - A *tombstone* keeps the version of a deletion, so that an older write cannot revive the item.
//! - The *horizon* is the time before which tombstones may be gone. It trails the time up to which every member has the changes of
//!   every other.
//! - A *position* is an item's key without the table's prefix. It is equal in all Regions, however their partitions are split.
//!
//! # How a link starts
//!
//! 1. The link asks the source for its state, and decides whether the two replicas may exchange items: it *admits* the source. The
//!    source's own link does so in the other direction.
//! 2. The link takes *cursors* at the ends of the source's change logs, and from then on fetches the records after them.
//! 3. Meanwhile it *compares* all items, page by page, and fetches the pages that differ. That fills a new replica, and repairs one
//!    whose cursors have expired.
//! 4. The leaders of the local partitions write each fetched item that beats the version that they have.
//!
//! The receiver keeps the cursors in its catalog. So a rollback rolls them back too, and a source keeps no records for an absent
//! Region.
//!
//! [`stator_catalog::life`] has the states of a replica, and what each allows.
//!
//! # The walk of one write to another Region
//!
//! 1. The write's stream record gets a trailer with its version. A deletion also leaves a tombstone
//!    (`storage-node/group/src/versions.rs`).
//! 2. In the other Region, the link has a long poll open (`link.rs`). Any node of the source
//!    answers it, with records from the leaders of the partitions (`log.rs`).
//! 3. The link sorts the items by the local partitions. Their leaders log each item whose version
//!    is greater, like a local write (`apply.rs`).
//! 4. Every ten seconds the link saves its cursors in the table's row. After a crash it fetches
//!    from there again, and equal versions change nothing.
//!
//! # Modules
//!
//! The leader of the meta group runs one *link* for each table and other Region. In reading order:
//!
//! - [`protocol`]: what Regions ask each other. [`source`] answers, with the [`state`] of its replica.
//! - [`link`]: follows another Region's change log. [`compare`] repairs what the log does not have, and [`maintain`] saves the progress.
//! - [`delegate`]: other nodes fetch and write the pages of a busy link.
//! - [`log`], [`scan`], [`apply`]: what the leaders of partitions do for them.
//! - [`incarnation`], [`adopt`], [`proof`], [`settings`], [`upkeep`]: pure decisions on members, deletions, shared settings and tombstones.
//! - [`plan`], [`replica_updates`], [`scaling`], [`preview`]: the requests of clients and administrators.
//! - [`leave`]: drains a replica that is deleted or disassociated.
//! - [`peers`], [`trust`]: pairing, and the rotation of the authority.
//! - [`supervise`], [`report`]: which tasks run, and their status.
//!
//! Invariant: a Region takes items, members and settings only from the answers to its own calls.

mod adopt;
mod apply;
mod bandwidth;
mod compare;
mod delegate;
mod incarnation;
mod leave;
mod link;
mod log;
mod maintain;
pub mod metrics;
#[cfg(test)]
mod model_test;
mod peers;
pub mod plan;
mod preview;
mod proof;
pub mod protocol;
mod relay;
mod replica_updates;
mod report;
mod scaling;
mod scan;
mod settings;
mod source;
mod state;
mod supervise;
mod trust;
mod upkeep;

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use stator_admin_api::ReplicationChange;
use stator_auto_scaling::AutoScaler;
use stator_catalog::Table;
use stator_catalog::message::global::{GlobalAnswer, GlobalAsk, GlobalMessage};
use stator_catalog::message::{ControlOperation, Refusal};
use stator_catalog::rows::global::GlobalRow;
use stator_core::Cluster;
use stator_core::options::GlobalTiming;
use stator_core::room::Room;
use stator_core::routing::{REQUEST_TIMEOUT, RouteError, deadline_in};
use stator_kit::task::boxed;
use stator_model::error::ApiError;
use stator_replication::GroupId;
use stator_streams::Streams;
use stator_table::keys::StorageId;
use stator_throughput::Throughput;
use tokio::sync::Notify;
use tokio::time::Instant;

use self::apply::Origin;
use self::leave::Holdup;
use self::metrics::GlobalMetrics;
use self::plan::GlobalCommand;
use self::report::LinkHealth;
use self::scaling::HeldUpdates;

/// Carries a request to [`GlobalTables::answer_region`] of any node in another Region, and proves who calls.
pub trait RegionTransport: Send + Sync {
    /// Sends `request` to `region`, and returns the encoded answer. Fails at `deadline` at the latest.
    fn call<'a>(
        &'a self,
        region: &'a str,
        request: Bytes,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<Bytes, RegionError>>;
}

/// Why a [`RegionTransport`] has no answer from a Region.
#[derive(Debug)]
pub enum RegionError {
    /// This cluster is not paired with the Region.
    NotPaired,
    /// The call failed, for this human-readable reason.
    Unreachable(String),
}

/// The room of global tables: runs the links to other Regions, and answers their requests.
pub struct GlobalTables {
    cluster: Arc<Cluster>,
    throughput: Arc<Throughput>,
    streams: Arc<Streams>,
    auto_scaler: Arc<AutoScaler>,
    /// The auto scaling updates that run on this node, kept for other Regions to fetch.
    pub scaling_updates: HeldUpdates,
    timing: GlobalTiming,
    transport: OnceLock<Arc<dyn RegionTransport>>,
    /// The health of each link, by table and Region. Empty unless this node leads the meta group.
    health: Mutex<BTreeMap<(StorageId, String), LinkHealth>>,
    /// What holds up each leaving replica. Empty unless this node leads the meta group.
    departures: Mutex<BTreeMap<StorageId, Holdup>>,
    /// Why the last attempt to advance the rotation of the authority has failed.
    rotation_problem: Mutex<Option<String>>,
    /// Wakes the supervisor, which sleeps while no table is global.
    changed: Notify,
    kept_pages: Mutex<delegate::KeptPages>,
    metrics: GlobalMetrics,
}

impl Room for GlobalTables {
    fn start(self: Arc<Self>) {
        self.cluster.run("replicate", &self, async |room| {
            let both = futures::future::join(room.supervise(), room.maintain_trust());
            room.cluster.tasks.token().run_until_cancelled(both).await;
        });
    }

    fn catalog_changed(&self) {
        self.changed.notify_one();
    }
}

impl GlobalTables {
    /// Creates the room. It reaches no other Region until [`Self::connect`] gives it a transport.
    pub fn new(
        cluster: &Arc<Cluster>,
        throughput: &Arc<Throughput>,
        streams: &Arc<Streams>,
        auto_scaler: &Arc<AutoScaler>,
        timing: GlobalTiming,
        metrics: GlobalMetrics,
    ) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(cluster),
            throughput: Arc::clone(throughput),
            streams: Arc::clone(streams),
            auto_scaler: Arc::clone(auto_scaler),
            scaling_updates: HeldUpdates::default(),
            timing,
            transport: OnceLock::new(),
            health: Mutex::default(),
            departures: Mutex::default(),
            rotation_problem: Mutex::default(),
            changed: Notify::new(),
            kept_pages: Mutex::default(),
            metrics,
        })
    }

    /// Sets the transport to other Regions. Without one, no Region counts as paired. Only the first call has an effect.
    pub fn connect(&self, transport: Arc<dyn RegionTransport>) {
        self.transport.get_or_init(|| transport);
    }

    /// Carries out an administrator's join, rejoin, detach, force or removal of a Region for `table`.
    ///
    /// # Errors
    /// The caller's error, or a 500 at the deadline.
    #[boxed]
    pub async fn change_replication(
        &self,
        table: &str,
        change: ReplicationChange,
    ) -> Result<(), ApiError> {
        self.submit(&GlobalCommand::Change { table: table.to_owned(), change }).await
    }

    /// Answers another node of this cluster, as the leader of the group that `message` names.
    #[boxed]
    pub async fn answer_as_leader(&self, message: GlobalMessage) -> Result<GlobalAnswer, Refusal> {
        let deadline = deadline_in(message.deadline_millis);
        let leader = self.cluster.local_group(message.group)?.lead()?;
        match message.ask {
            GlobalAsk::Heads(partitions) => {
                self.heads_as_leader(&leader, &partitions, deadline).await.map(GlobalAnswer::Heads)
            }
            GlobalAsk::Changes(ask) => {
                self.changes_as_leader(&leader, &ask, deadline).await.map(GlobalAnswer::Changes)
            }
            GlobalAsk::Scan(target, span) => self
                .scan_as_leader(&leader, &target, &span, deadline)
                .await
                .map(GlobalAnswer::Scanned),
            GlobalAsk::FinalHeads(partitions) => self
                .final_heads_as_leader(&leader, &partitions, deadline)
                .await
                .map(GlobalAnswer::Heads),
            GlobalAsk::Apply(target, items) => self
                .apply_as_leader(&leader, &target, &items, Origin::Log, deadline)
                .await
                .map(GlobalAnswer::Deferred),
            GlobalAsk::Repair(target, items) => self
                .apply_as_leader(&leader, &target, &items, Origin::Comparison, deadline)
                .await
                .map(GlobalAnswer::Deferred),
            GlobalAsk::Collect(target, from) => self
                .collect_as_leader(&leader, &target, from, deadline)
                .await
                .map(GlobalAnswer::Collected),
            GlobalAsk::Status => {
                Ok(GlobalAnswer::Status(protocol::to_json(&self.status_as_leader())))
            }
        }
    }

    /// Sends `ask` to the leader of a group of this cluster, and returns its answer.
    async fn ask_group(
        &self,
        group: GroupId,
        ask: GlobalAsk,
        deadline: Instant,
    ) -> Result<GlobalAnswer, RouteError> {
        self.cluster.route(&GlobalMessage { group, ask, deadline_millis: 0 }, deadline).await
    }

    /// Has the leader of the meta group plan and commit `command`.
    async fn submit(&self, command: &GlobalCommand) -> Result<(), ApiError> {
        // The leader of the meta group may run a release that does not know the operation.
        plan::check_level(&self.cluster.catalog.current())?;
        self.cluster
            .control(ControlOperation::Global, protocol::to_json(command), soon())
            .await
            .map(drop)
    }

    /// Edits the newest row of `table` as the leader of the meta group, unless the table has rejoined since.
    async fn edit(
        &self,
        table: &Table,
        edit: impl Fn(&mut GlobalRow) + Send + Sync,
    ) -> Result<(), Refusal> {
        let edited = |newest: &Table| {
            let held = newest.row.global().filter(|held| {
                Some(held.incarnation()) == table.row.global().map(GlobalRow::incarnation)
            })?;
            let mut global = held.clone();
            edit(&mut global);
            plan::fit_level(&mut global, self.cluster.format_level());
            (global != *held).then(|| plan::with_global(&newest.row, global))
        };
        if self.newest(table).is_ok_and(|newest| edited(&newest).is_some()) {
            self.cluster.change_table(&table.row, |_, newest, _| edited(newest)).await?;
        }
        Ok(())
    }

    /// Returns the newest state of `table` in this node's catalog. A later table with its name does not match.
    fn newest(&self, table: &Table) -> Result<Arc<Table>, ApiError> {
        let newest = self.cluster.catalog.table(&table.row.name);
        newest
            .filter(|newest| newest.storage_id() == table.storage_id() && newest.is_active())
            .ok_or_else(ApiError::not_found)
    }

    fn cluster_id(&self) -> u128 {
        self.cluster.identity.founding.cluster_id
    }
}

/// Returns the deadline of a request that begins now.
pub fn soon() -> Instant {
    Instant::now() + REQUEST_TIMEOUT
}

/// Returns the error for an answer whose type does not match the request.
fn unexpected() -> ApiError {
    ApiError::internal("another node sent an unexpected type of answer")
}
