//! Deleting expired items (TTL), as the leader of each partition.
//!
//! A scan of a partition costs as much as reading its items. It is done in bounded steps with pauses between them, so that
//! requests come first. An item is deleted under its latch, and only if it is still expired then: an update that moved its
//! time saves it.

pub mod plan;

use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use stator_catalog::Table;
use stator_catalog::life::Need;
use stator_catalog::message::{Refusal, WriteOutcome};
use stator_catalog::rows::PartitionRow;
use stator_core::Cluster;
use stator_core::options::Upkeep;
use stator_core::room::Room;
use stator_core::routing::REQUEST_TIMEOUT;
use stator_engine::{Direction, Keyspace};
use stator_group::leader::Unconfirmed;
use stator_items::Items;
use stator_items::decide::{Allowed, Asker, Verdict, decide};
use stator_table::expiry::is_expired;
use stator_table::{ReturnValues, WriteAction, WriteOperation};
use tokio::time::{Instant, sleep};

/// Items and bytes that one step reads.
const STEP_ITEMS: usize = 512;
const STEP_BYTES: usize = 1024 * 1024;
/// Concurrent deletions. They share log writes.
const DELETIONS_AT_ONCE: usize = 32;
/// A pause lasts this many times as long as the step before it.
const PAUSE_PER_STEP: u32 = 3;

/// The room that scans the partitions that this node leads, and deletes their expired items.
pub struct Expiry {
    cluster: Arc<Cluster>,
    items: Arc<Items>,
    upkeep: Upkeep,
}

impl Room for Expiry {
    fn start(self: Arc<Self>) {
        self.cluster.run("expire items", &self, async |room| room.expire_items().await);
    }
}

impl Expiry {
    /// Creates the room. `upkeep` says how often it scans.
    pub fn new(cluster: &Arc<Cluster>, items: &Arc<Items>, upkeep: Upkeep) -> Arc<Self> {
        Arc::new(Self { cluster: Arc::clone(cluster), items: Arc::clone(items), upkeep })
    }

    /// Deletes expired items of the partitions that this node leads, until it stops.
    pub(crate) async fn expire_items(&self) {
        let token = self.cluster.tasks.token();
        loop {
            tokio::select! {
                biased;
                () = token.cancelled() => return,
                () = sleep(self.upkeep.expiry_scan) => {}
            }
            if !self.cluster.may_delete_by_time() {
                continue;
            }
            let state = self.cluster.catalog.current();
            let tables = state.tables.values().filter(|table| table.is_active());
            for table in tables.filter(|table| table.check_serves(Need::DependentWrite).is_ok()) {
                let Some(ttl) = table.row.ttl.as_ref().filter(|ttl| ttl.enabled) else {
                    continue;
                };
                for partition in &table.row.partitions {
                    let scanned = self.expire_partition(table, partition, &ttl.attribute);
                    tokio::select! {
                        biased;
                        () = token.cancelled() => return,
                        result = scanned => if let Err(refusal) = result {
                            tracing::debug!(table = table.row.name, ?refusal, "expiry failed; will retry");
                        }
                    }
                }
            }
        }
    }

    /// Scans a partition once, if this node leads it.
    async fn expire_partition(
        &self,
        table: &Arc<Table>,
        partition: &PartitionRow,
        attribute: &str,
    ) -> Result<(), Refusal> {
        let Some(local) = self.cluster.groups.get(partition.group_id) else {
            return Ok(());
        };
        let storage = table.row.storage_id;
        let (mut lower, upper) = partition.stored_range(storage);
        let is_led = || local.lead().and_then(|leader| leader.check(partition)).is_ok();
        while is_led() && self.cluster.may_delete_by_time() {
            let started = Instant::now();
            let step = self.expired_items(table, &lower, &upper, attribute)?;
            let deletions = step.expired.into_iter().map(|key| async move {
                let deleted = self.expire_item(table, partition, key, attribute).await;
                if let Err(refusal) = deleted {
                    // The next scan finds it again.
                    tracing::debug!(?refusal, "cannot delete an expired item; will retry");
                }
            });
            futures::stream::iter(deletions)
                .buffer_unordered(DELETIONS_AT_ONCE)
                .collect::<()>()
                .await;
            let Some(last) = step.last else { break };
            lower = Bound::Excluded(last);
            sleep(started.elapsed().max(Duration::from_millis(1)) * PAUSE_PER_STEP).await;
        }
        Ok(())
    }

    /// Reads the next items of a partition and picks those that have expired.
    fn expired_items(
        &self,
        table: &Table,
        lower: &Bound<Vec<u8>>,
        upper: &Bound<Vec<u8>>,
        attribute: &str,
    ) -> Result<Step, Refusal> {
        let (lower, upper) = (lower.as_ref().map(Vec::as_slice), upper.as_ref().map(Vec::as_slice));
        let now = self.now_seconds();
        let table_key = self.cluster.serving_key(table)?;
        let mut step = Step::default();
        let mut bytes = 0;
        let items = self.cluster.engine.scan(Keyspace::Items, lower, upper, Direction::Forward);
        for (read, entry) in (1..).zip(items) {
            let (key, value) = entry?;
            bytes += stator_table::ItemHeader::opened_len(&value);
            let value = table_key.open_item(&key, value)?.attribute(attribute)?;
            if value.is_some_and(|value| is_expired(&value, now)) {
                step.expired.push(key.clone());
            }
            if read >= STEP_ITEMS || bytes >= STEP_BYTES {
                step.last = Some(key.to_vec());
                break;
            }
        }
        Ok(step)
    }

    /// Deletes one item, as the leader of its group, if it is still expired.
    async fn expire_item(
        &self,
        table: &Arc<Table>,
        partition: &PartitionRow,
        key: Bytes,
        attribute: &str,
    ) -> Result<(), Refusal> {
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let local = self.cluster.local_group(partition.group_id)?;
        let latch = local.latch(&key, deadline).await?;
        let leader = local.lead()?;
        // The scan takes long, and expiry may have been turned off meanwhile.
        let newest = self.cluster.catalog.table(&table.row.name);
        let ttl = newest.as_ref().and_then(|table| table.row.ttl.as_ref());
        if !ttl.is_some_and(|ttl| ttl.enabled && ttl.attribute == attribute) {
            return Ok(());
        }
        let known = self.items.known(&leader, table, partition, &key)?;
        let asker = Asker::Expiry { attribute, now_seconds: self.now_seconds() };
        let deletion = WriteOperation {
            action: WriteAction::Delete,
            condition: None,
            return_values: ReturnValues::None,
            return_item_on_failure: false,
        };
        // No client sees a refusal, so it needs no leadership confirmation.
        let Verdict::Allowed(Allowed { entry: Some(entry), .. }) =
            decide(asker, &deletion, &key, &known)?
        else {
            return Ok(());
        };
        // This request is never retried, but every item change logs an outcome for deduplication.
        let outcome = WriteOutcome { attributes: None, units: 0.0, index_units: Vec::new() };
        leader.log(entry, Unconfirmed::new(outcome), latch, deadline).await?;
        self.cluster.metrics.expired(&table.row.name);
        Ok(())
    }

    fn now_seconds(&self) -> i64 {
        i64::try_from(self.cluster.retention_millis() / 1_000).unwrap_or(i64::MAX)
    }
}

/// The result of one step.
#[derive(Default)]
struct Step {
    expired: Vec<Bytes>,
    /// Where the next step begins. `None` at the end.
    last: Option<Vec<u8>>,
}
