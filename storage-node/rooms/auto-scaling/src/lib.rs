//! Auto scaling: the leader of the meta group measures consumption, fires scheduled actions and changes capacity (ADR 0046).
//!
//! `stator_scaling` decides. An action's next time, the activity and the table's capacity change in one log entry.

pub mod plan;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use serde_json::Value;
use stator_catalog::message::{ControlOperation, DataAnswer, DataRequest, Refusal};
use stator_catalog::rows::CountersRow;
use stator_catalog::{CatalogState, Table};
use stator_core::Cluster;
use stator_core::options::Upkeep;
use stator_core::room::Room;
use stator_core::routing::REQUEST_TIMEOUT;
use stator_kit::task::boxed;
use stator_model::error::{ApiError, Usage};
use stator_model::limits::Quotas;
use stator_replication::NodeId;
use stator_scaling::{Account, Command, Context, Kind, Meter, Reading, Resource, describe_replica};
use stator_tables::describe::table_description;
use stator_tables::plan::Planner;
use stator_tables::unsupported::UnsupportedSettings;
use tokio::time::{Instant, sleep};

use self::plan::provisioning;

/// The pause between two looks for new bounds and due actions.
const LOOK_EVERY: Duration = Duration::from_secs(1);
const READING_TIMEOUT: Duration = Duration::from_secs(2);

/// The room that serves the calls of Application Auto Scaling, and changes the capacity of tables and indexes.
pub struct AutoScaler {
    /// The cluster whose tables are scaled.
    pub cluster: Arc<Cluster>,
    measure_every: Duration,
    unsupported_settings: UnsupportedSettings,
    quotas: Quotas,
    /// See [`Reading::run`].
    run: std::sync::OnceLock<u128>,
}

impl Room for AutoScaler {
    fn start(self: Arc<Self>) {
        self.cluster.run("auto scaling", &self, async |room| {
            room.cluster.tasks.token().run_until_cancelled(room.keep_scaling()).await;
        });
    }
}

impl AutoScaler {
    /// Creates the room. `upkeep` says how often it measures consumption.
    pub fn new(
        cluster: &Arc<Cluster>,
        upkeep: Upkeep,
        unsupported_settings: UnsupportedSettings,
    ) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(cluster),
            measure_every: upkeep.auto_scaling,
            quotas: upkeep.quotas,
            unsupported_settings,
            run: std::sync::OnceLock::new(),
        })
    }

    /// Returns the Region and account id for ARNs.
    pub fn account(&self) -> Account<'_> {
        Account { region: self.cluster.region(), id: self.cluster.account_id() }
    }

    /// Has the leader of the meta group execute `command`. Returns the response, or the error of Application Auto Scaling.
    ///
    /// # Errors
    /// The format level is too low. After a 500 the outcome is unknown.
    #[boxed]
    pub async fn execute(
        &self,
        command: &Command,
        deadline: Instant,
    ) -> Result<Result<Value, stator_scaling::Error>, ApiError> {
        // A leader of an older release could not read the command.
        plan::check_level(&self.cluster.catalog.current())?;
        let internal = |problem: serde_json::Error| ApiError::internal(problem.to_string());
        let body = serde_json::to_vec(command).map_err(internal)?.into();
        let answer = self.cluster.control(ControlOperation::AutoScaling, body, deadline).await?;
        serde_json::from_slice(&answer).map_err(internal)
    }

    /// Returns the error that [`Self::execute`] would give on this node's catalog, and changes nothing.
    pub fn check(&self, command: Command) -> Result<(), stator_scaling::Error> {
        let state = self.cluster.catalog.current();
        let context = Context {
            targets: &state.scalable_targets,
            former: &state.former_targets,
            units_max: self.quotas.table_units.unsigned_abs(),
            provisioning: &|resource| provisioning(&state, resource),
            account: self.account(),
            now_millis: self.cluster.now_millis(),
        };
        command.execute(context).map(drop)
    }

    /// This Region's settings in the response of DescribeTableReplicaAutoScaling.
    pub fn describe_replica(&self, table: &Table) -> Value {
        let described = table_description(table, self.cluster.now_millis(), &self.cluster.sizes());
        let targets = Arc::clone(&self.cluster.catalog.current().scalable_targets);
        describe_replica(&serde_json::json!(described), &targets, self.account())
    }

    /// Returns the units that this node has counted so far for each scalable target.
    pub fn reading(&self) -> Reading {
        let state = self.cluster.catalog.current();
        let totals = state.scalable_targets.iter().filter_map(|(id, target)| {
            let Resource { table, index } = &target.dimension.resource;
            let usage = match target.dimension.kind {
                Kind::Read => Usage::Read,
                Kind::Write => Usage::Write,
            };
            let table = state.tables.get(table.as_str())?;
            Some((*id, self.cluster.metrics.consumed_so_far(table, index.as_deref(), usage)))
        });
        let run = *self.run.get_or_init(|| self.cluster.random.next_u128());
        Reading { run, totals: totals.collect() }
    }

    async fn keep_scaling(&self) {
        let mut versions = self.cluster.catalog.versions();
        loop {
            if self.cluster.catalog.current().scalable_targets.is_empty() {
                if versions.changed().await.is_err() {
                    return;
                }
            } else {
                self.scale_as_leader().await;
                sleep(LOOK_EVERY).await;
            }
        }
    }

    /// Measures and scales until this node does not lead the meta group, or no target is left. The measurements end with it.
    async fn scale_as_leader(&self) {
        let (mut meter, began) = (Meter::default(), Instant::now());
        let mut measure_at = began;
        while self.cluster.leads_meta() {
            let state = self.cluster.catalog.current();
            if state.scalable_targets.is_empty() {
                return;
            }
            let is_measured = Instant::now() >= measure_at;
            if is_measured {
                measure_at = Instant::now() + self.measure_every;
                self.measure(&mut meter, began.elapsed(), &state).await;
            }
            for resource in self.resources_with_work(&state, is_measured) {
                let scaled = Box::pin(self.scale(resource, is_measured.then_some(&meter))).await;
                if let Err(refusal) = scaled {
                    tracing::warn!(?refusal, %resource, "cannot apply auto scaling; will retry");
                    break;
                }
            }
            sleep(LOOK_EVERY.min(measure_at.saturating_duration_since(Instant::now()))).await;
        }
    }

    /// Collects the readings of all nodes, and adds them to `meter` at the time `at`.
    async fn measure(&self, meter: &mut Meter, at: Duration, state: &CatalogState) {
        let asked: Vec<_> = state.nodes.keys().map(|node| self.reading_of(*node)).collect();
        let answers = join_all(asked).await;
        let readings = state.nodes.keys().map(|node| node.0).zip(answers).collect();
        let provisioned = state.scalable_targets.iter().filter_map(|(id, target)| {
            let capacity = provisioning(state, &target.dimension.resource).capacity()?;
            Some((*id, capacity.of(target.dimension.kind)))
        });
        meter.record(at, readings, &provisioned.collect::<BTreeMap<_, _>>());
    }

    async fn reading_of(&self, node: NodeId) -> Option<Reading> {
        if node == self.cluster.node_id() {
            return Some(self.reading());
        }
        let deadline = Instant::now() + READING_TIMEOUT;
        match self.cluster.call(node, &DataRequest::Consumption, deadline).await {
            Ok(DataAnswer::Consumption(reading)) => Some(reading),
            _ => {
                let node = self.cluster.name_of(node);
                tracing::warn!(node, "a node does not report its consumption; no table scales in");
                None
            }
        }
    }

    /// Returns the tables and indexes that need a step: all after a measurement, and otherwise those with pending work.
    fn resources_with_work<'s>(
        &self,
        state: &'s CatalogState,
        is_measured: bool,
    ) -> Vec<&'s Resource> {
        let now = self.cluster.now_millis();
        let busy = state.scalable_targets.values().filter(|target| {
            is_measured
                || target.has_work(provisioning(state, &target.dimension.resource).capacity(), now)
        });
        let resources: BTreeSet<_> = busy.map(|target| &target.dimension.resource).collect();
        resources.into_iter().collect()
    }

    /// Takes one scaling step for a table or index. `meter` is `None` between measurements.
    async fn scale(&self, resource: &Resource, meter: Option<&Meter>) -> Result<(), Refusal> {
        let (cluster, sizes) = (&self.cluster, self.cluster.sizes());
        let plan = |state: &CatalogState, counters: &mut CountersRow| {
            // A change of capacity creates no table, partition or backup.
            let planner = Planner {
                now_millis: cluster.now_millis(),
                cluster_id: cluster.identity.founding.cluster_id,
                table_id: 0,
                groups: &[],
                home: None,
                unsupported_settings: self.unsupported_settings,
                is_alone: cluster.is_alone(),
                sizes: &sizes,
                quotas: self.quotas,
                backups: Ok(()),
            };
            plan::step(planner, resource, meter, state, counters)
        };
        // Most steps change nothing, and need neither the latch nor a confirmation of the leadership.
        if plan(&cluster.catalog.current(), &mut CountersRow::default()).writes.is_empty() {
            tokio::task::yield_now().await;
            return Ok(());
        }
        let (request_id, deadline) = (cluster.request_id(), Instant::now() + REQUEST_TIMEOUT);
        let before = provisioning(&cluster.catalog.current(), resource).capacity();
        cluster
            .change_catalog(request_id, deadline, |state, counters| Ok(plan(state, counters)))
            .await?;
        let after = provisioning(&cluster.catalog.current(), resource).capacity();
        if let Some(after) = after.filter(|after| Some(*after) != before) {
            tracing::info!(%resource, read = after.read, write = after.write, "scaled the capacity");
        }
        Ok(())
    }
}
