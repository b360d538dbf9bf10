//! Admitting requests by the capacity of tables and indexes, and charging what they consume.
//!
//! The leader of a partition admits and charges its writes, with all indexes that they change: an index without capacity
//! holds back the writes of its table. The node that the client asked admits and charges reads. [`stator_throttle`] holds
//! the rules. Before all that, [`admission`] holds requests back that the cluster itself has no capacity for.

pub mod activity;
pub mod admission;
mod advice;
pub mod hot_keys;
mod shares;
pub mod traffic;

use std::sync::Arc;
use std::time::Duration;

use stator_admin_api::Limit;
use stator_catalog::Table;
use stator_catalog::rows::{IndexBillingRow, TableRow, WarmRow};
use stator_core::Cluster;
use stator_core::options::PartitionLimits;
use stator_core::room::Room;
use stator_model::error::{ApiError, ThroughputLimit, Usage};
use stator_replication::{GroupId, PartitionId};
use stator_table::IndexKind;
use stator_table::IndexUnits;
use stator_table::keys::StorageId;
use stator_throttle::{Consumer, Limits, Throttle, Throttling};
use tokio::time::Instant;

use self::activity::Activity;
use self::admission::{AdmissionMetrics, NodeAdmission};
use self::hot_keys::HotKeys;
use self::traffic::Traffic;

/// The room that admits and charges requests, and counts the traffic of partitions and keys.
pub struct Throughput {
    cluster: Arc<Cluster>,
    throttle: Throttle,
    /// Zero of the throttle's clock.
    opened_at: Instant,
    /// The size and traffic of this node's partitions, from which splits and moves follow.
    pub traffic: Traffic,
    /// Decides which requests of clients start, wait or are refused because of overload.
    pub admission: NodeAdmission,
    /// The counts for contributor insights.
    pub hot_keys: HotKeys,
    /// The counts for advice.
    pub activity: Activity,
}

fn limit_of(error: &ApiError) -> Limit {
    match ThroughputLimit::of(error) {
        Some(ThroughputLimit::ProvisionedThroughput) => Limit::Provisioned,
        Some(ThroughputLimit::MaxOnDemandThroughput) => Limit::OnDemandMaximum,
        Some(ThroughputLimit::KeyRangeThroughput) => Limit::Partition,
        Some(ThroughputLimit::AccountLimit) => Limit::OnDemandGrowth,
        None => Limit::Other,
    }
}

impl Room for Throughput {
    fn start(self: Arc<Self>) {
        if self.throttle.is_on() {
            self.cluster.run("share throughput", &self, async |room| room.share_throughput().await);
        }
    }

    fn catalog_changed(&self) {
        self.throttle.set_nodes(self.cluster.node_count());
        self.hot_keys.forget_disabled();
        self.activity.expire();
        self.admission.catalog_changed();
    }
}

impl Throughput {
    /// Creates the room, with nothing consumed yet.
    pub fn new(
        cluster: &Arc<Cluster>,
        throttling: Throttling,
        limits: PartitionLimits,
        metrics: AdmissionMetrics,
    ) -> Arc<Self> {
        let throttle = Throttle::new(throttling, 1);
        throttle.set_nodes(cluster.node_count());
        Arc::new(Self {
            cluster: Arc::clone(cluster),
            throttle,
            opened_at: Instant::now(),
            traffic: Traffic::new(limits),
            admission: NodeAdmission::new(cluster, metrics),
            hot_keys: HotKeys::new(cluster),
            activity: Activity::new(),
        })
    }

    /// Whether the table has capacity for another request on `partition`.
    ///
    /// # Errors
    /// A throttling error with its reason.
    pub fn admit(
        &self,
        table: &Table,
        usage: Usage,
        partition: PartitionId,
    ) -> Result<(), ApiError> {
        let consumer = table_consumer(table);
        if !self.throttle.counts(&consumer, usage) {
            return Ok(());
        }
        self.throttle.admit(&consumer, usage, partition.0, self.throttle_now()).inspect_err(
            |error| {
                self.activity.throttled(table.storage_id());
                self.admission.note_throttled(table, None, usage, limit_of(error), error);
            },
        )
    }

    /// Counts a write that was refused because too many changes wait for the table's global indexes.
    pub fn count_backlog_refusal(&self, table: &Table, error: &ApiError) {
        // The index that the error names.
        let index = table.global_indexes.first().map(|index| index.name.as_str());
        self.admission.note_throttled(table, index, Usage::Write, Limit::IndexBacklog, error);
    }

    /// Charges the table for a request.
    pub fn charge(&self, table: &Table, usage: Usage, partition: PartitionId, units: f64) {
        self.cluster.metrics.consumed(table, usage, units);
        self.activity.consumed(table.storage_id(), usage, units);
        let consumer = table_consumer(table);
        if self.throttle.counts(&consumer, usage) {
            self.throttle.charge(&consumer, usage, partition.0, units, self.throttle_now());
        }
    }

    /// Whether a global index has capacity for another request on one of its partitions.
    ///
    /// # Errors
    /// A throttling error with its reason.
    pub fn admit_index(
        &self,
        table: &Table,
        index_name: &str,
        usage: Usage,
        partition: PartitionId,
    ) -> Result<(), ApiError> {
        match index_consumer(table, index_name) {
            None => Ok(()),
            Some(consumer) => {
                let now = self.throttle_now();
                self.throttle.admit(&consumer, usage, partition.0, now).inspect_err(|error| {
                    self.activity.throttled(StorageId(consumer.storage_id));
                    self.admission.note_throttled(
                        table,
                        Some(index_name),
                        usage,
                        limit_of(error),
                        error,
                    );
                })
            }
        }
    }

    /// Charges a global index for a request.
    pub fn charge_index(
        &self,
        table: &Table,
        index_name: &str,
        usage: Usage,
        partition: PartitionId,
        units: f64,
    ) {
        if let Some(consumer) = index_consumer(table, index_name) {
            self.cluster.metrics.consumed_of_index(table, index_name, usage, units);
            self.activity.consumed(StorageId(consumer.storage_id), usage, units);
            let now = self.throttle_now();
            self.throttle.charge(&consumer, usage, partition.0, units, now);
        }
    }

    /// Whether every global index that a write changes has capacity for it. Local indexes draw on the table's own capacity.
    ///
    /// # Errors
    /// A throttling error that names the index.
    pub fn admit_index_writes(
        &self,
        table: &Table,
        partition: PartitionId,
        index_units: &[IndexUnits],
    ) -> Result<(), ApiError> {
        index_units
            .iter()
            .filter(|arm| arm.kind == IndexKind::Global)
            .try_for_each(|arm| self.admit_index(table, &arm.name, Usage::Write, partition))
    }

    /// Charges the table and its indexes for a write.
    pub fn charge_write(
        &self,
        table: &Table,
        partition: PartitionId,
        table_units: f64,
        index_units: &[IndexUnits],
    ) {
        let local: f64 = index_units
            .iter()
            .filter(|arm| arm.kind == IndexKind::Local)
            .map(|arm| arm.units)
            .sum();
        self.charge(table, Usage::Write, partition, table_units + local);
        for arm in index_units {
            if arm.kind == IndexKind::Global {
                self.charge_index(table, &arm.name, Usage::Write, partition, arm.units);
            } else if let Some(index) = table.index(&arm.name) {
                self.activity.consumed(index.storage_id, Usage::Write, arm.units);
            }
        }
    }

    /// Counts another Region's write as consumed capacity. It takes no tokens, so that a backlog cannot throttle local writers.
    pub fn count_replicated_write(
        &self,
        table: &Table,
        table_units: f64,
        index_units: &[IndexUnits],
    ) {
        let local: f64 = index_units
            .iter()
            .filter(|arm| arm.kind == IndexKind::Local)
            .map(|arm| arm.units)
            .sum();
        self.cluster.metrics.consumed(table, Usage::Write, table_units + local);
        for arm in index_units.iter().filter(|arm| arm.kind == IndexKind::Global) {
            self.cluster.metrics.consumed_of_index(table, &arm.name, Usage::Write, arm.units);
        }
    }

    /// Counts a page of Query or Scan in the metrics.
    pub fn count_returned(&self, table: &str, operation: &'static str, items: u32, answer: &[u8]) {
        self.cluster.metrics.returned(table, operation, items, answer.len());
    }

    /// Counts a page of a stream in the metrics. A stream outlives its table, but the table's series must not return.
    pub fn count_returned_records(&self, table: &str, records: usize, answer: &[u8]) {
        if self.cluster.catalog.table(table).is_some() {
            self.cluster.metrics.returned_records(table, records, answer.len());
        }
    }

    pub(crate) fn throttle_now(&self) -> Duration {
        self.opened_at.elapsed()
    }
}

fn table_consumer(table: &Table) -> Consumer<'_> {
    Consumer {
        storage_id: table.row.storage_id.0,
        table_arn: &table.arn,
        index_name: None,
        limits: table_limits(&table.row),
        group: keeper_group(table).0,
    }
}

fn index_consumer<'a>(table: &'a Table, index_name: &str) -> Option<Consumer<'a>> {
    let index = table.row.global_indexes.iter().find(|index| index.name == index_name)?;
    Some(Consumer {
        storage_id: index.storage_id.0,
        table_arn: &table.arn,
        index_name: Some(&index.name),
        limits: index_limits(&index.billing, table.row.billing.on_demand),
        group: keeper_group(table).0,
    })
}

/// The group whose leader keeps the accounts of the table and its indexes. All nodes choose the same one.
fn keeper_group(table: &Table) -> GroupId {
    let first = table.row.partitions.first();
    first.map_or(GroupId::META, |partition| partition.group_id)
}

fn table_limits(row: &TableRow) -> Limits {
    let billing = &row.billing;
    limits(
        billing.on_demand,
        (billing.read_units, billing.write_units),
        (billing.max_read_request_units, billing.max_write_request_units),
        row.settings.warm,
    )
}

fn index_limits(billing: &IndexBillingRow, on_demand: bool) -> Limits {
    limits(
        on_demand,
        (billing.read_units, billing.write_units),
        (billing.max_read_request_units, billing.max_write_request_units),
        billing.warm,
    )
}

fn limits(
    on_demand: bool,
    provisioned: (u64, u64),
    most: (Option<i64>, Option<i64>),
    warm: Option<WarmRow>,
) -> Limits {
    let of = |provisioned: u64, most: Option<i64>| match on_demand {
        true => most.and_then(|most| u64::try_from(most).ok()).map(units),
        false => Some(units(provisioned)),
    };
    Limits {
        on_demand,
        read: of(provisioned.0, most.0),
        write: of(provisioned.1, most.1),
        warm_read: warm.map_or(0.0, |warm| units(warm.read_units)),
        warm_write: warm.map_or(0.0, |warm| units(warm.write_units)),
    }
}

/// Units as the buckets count them. More than four billion a second limit nothing.
fn units(count: u64) -> f64 {
    f64::from(u32::try_from(count).unwrap_or(u32::MAX))
}
