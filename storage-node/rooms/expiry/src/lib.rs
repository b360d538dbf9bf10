//! Deleting expired items (TTL), as the leader of each partition.
//!
//! A new leader reads the whole partition once, and keeps a [`schedule`] of its ranges. After that it reads only the ranges in which an
//! item is due, and the items that were written. It reads in bounded steps with pauses between them, so that requests come first.
//! An item is deleted under its latch, and only if it is still expired then: an update that moved its time saves it.

pub mod plan;
mod schedule;

use std::collections::BTreeMap;
use std::ops::Bound;
use std::pin::pin;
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
use stator_engine::{Direction, EngineSnapshot, Keyspace, Step, Watch};
use stator_group::leader::Unconfirmed;
use stator_group::log_queue::Payer;
use stator_items::Items;
use stator_items::decide::{Allowed, Asker, Verdict, decide};
use stator_replication::{Epoch, PartitionId};
use stator_table::expiry::is_expired;
use stator_table::keys::{KeyRange, borrowed, common};
use stator_table::{ItemHeader, ReturnValues, WriteAction, WriteOperation};
use tokio::task::yield_now;
use tokio::time::{Instant, sleep};

use self::schedule::{Due, NEVER, Reached, Schedule, expiry_seconds};

/// Items and bytes that one step reads.
const STEP_ITEMS: usize = 512;
const STEP_BYTES: usize = 1024 * 1024;
/// Concurrent deletions. They share log writes.
const DELETIONS_AT_ONCE: usize = 32;
/// A pause lasts at least this many times as long as the reading before it.
const PAUSE_PER_STEP: u32 = 3;
/// The memory for the keys that are written between two sweeps, shared by all partitions. One that exceeds its share is read whole.
const WRITTEN_BYTES_MAX: usize = 16 << 20;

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
        let sweeps = async {
            let mut known = BTreeMap::new();
            loop {
                sleep(self.upkeep.expiry_scan).await;
                known = self.sweep(known).await;
            }
        };
        token.run_until_cancelled(sweeps).await;
    }

    /// Deletes what has expired. Takes what the last sweep has learned, and returns what the next one needs.
    async fn sweep(&self, mut known: Followed) -> Followed {
        let (state, mut followed) = (self.cluster.catalog.current(), Followed::new());
        let tables = state.tables.values().filter(|table| table.is_active());
        let tables = tables.filter(|table| table.check_serves(Need::DependentWrite).is_ok());
        let mut targets = Vec::new();
        for table in tables {
            let Some(ttl) = table.row.ttl.as_ref().filter(|ttl| ttl.enabled) else { continue };
            for partition in &table.row.partitions {
                let range = partition.stored_range(table.row.storage_id);
                targets.push(Target { table, partition, range, attribute: &ttl.attribute });
            }
        }
        targets.retain(|target| self.may_expire(target));
        let share_bytes = WRITTEN_BYTES_MAX / targets.len().max(1);
        for target in &targets {
            let id = (
                target.partition.partition_id,
                target.partition.epoch,
                target.attribute.to_owned(),
            );
            match self.sweep_partition(target, known.remove(&id), share_bytes).await {
                Ok(known) => followed.extend(known.map(|known| (id, known))),
                Err(refusal) => {
                    tracing::debug!(
                        table = target.table.row.name,
                        ?refusal,
                        "expiry failed; will retry"
                    );
                }
            }
        }
        followed
    }

    fn may_expire(&self, Target { partition, .. }: &Target<'_>) -> bool {
        let local = self.cluster.groups.get(partition.group_id);
        self.cluster.may_delete_by_time()
            && local.is_some_and(|it| it.lead().and_then(|leader| leader.check(partition)).is_ok())
    }

    /// Sweeps one partition. Returns `None` for an engine that does not report its writes.
    async fn sweep_partition(
        &self,
        target: &Target<'_>,
        known: Option<Known>,
        share_bytes: usize,
    ) -> Result<Option<Known>, Refusal> {
        // After the clock has gone back, items that seemed too old to expire may do so.
        let (watch, mut schedule) = match known.filter(|it| it.seconds <= self.now_seconds()) {
            Some(Known { watch, schedule, .. }) => {
                let schedule = match watch.take(share_bytes) {
                    Some(keys) => self.note_written(target, schedule, keys).await?,
                    None => Schedule::new(),
                };
                (Some(watch), schedule)
            }
            None => (self.watch(target, share_bytes).await, Schedule::new()),
        };
        let mut from = Some(Vec::new());
        while let Some(range) = from.and_then(|from| schedule.next_due(&from, self.now_seconds()))
            && self.may_expire(target)
        {
            let started = Instant::now();
            let Found { expired, mut earliest_seconds, reached } =
                self.read(target, &range).await?;
            let worked = started.elapsed();
            if !self.expire_all(target, expired).await {
                earliest_seconds = self.now_seconds();
            }
            from = schedule.record(range, reached, earliest_seconds);
            self.pause_after(worked).await;
        }
        Ok(watch.map(|watch| Known { watch, schedule, seconds: self.now_seconds() }))
    }

    async fn watch(&self, target: &Target<'_>, bytes_max: usize) -> Option<Watch> {
        let (engine, range) = (Arc::clone(&self.cluster.engine), target.range.clone());
        // It waits for the engine's running writes.
        let watch = move || Some(engine.watches()?.watch(borrowed(&range), bytes_max));
        self.cluster.tasks.spawn_blocking("watch for expiry", watch).await.ok()?
    }

    async fn pause_after(&self, worked: Duration) {
        let for_budget = self.cluster.engine.budget().spend(worked, 0);
        sleep(for_budget.max(worked.max(Duration::from_millis(1)) * PAUSE_PER_STEP)).await;
    }

    /// Adds the expiry of each written item to the schedule.
    async fn note_written(
        &self,
        target: &Target<'_>,
        mut schedule: Schedule,
        keys: impl IntoIterator<Item = Bytes>,
    ) -> Result<Schedule, Refusal> {
        let mut keys = keys.into_iter().peekable();
        while keys.peek().is_some() {
            let (started, now, mut read) = (Instant::now(), self.now_seconds(), Read::default());
            let (state, table_key) = (self.view(target), self.cluster.serving_key(target.table)?);
            while !read.is_step()
                && let Some(key) = keys.next()
            {
                let stored = state.get(Keyspace::Items, &key)?;
                read.add(stored.as_ref());
                let Some(stored) = stored else { continue };
                let value = table_key.open_item(&key, stored)?.attribute(target.attribute)?;
                schedule.note(&key, expiry_seconds(value.as_ref(), now));
            }
            drop(state);
            self.cluster.metrics.read_for_expiry(&target.table.row.name, read.items as u64);
            self.pause_after(started.elapsed()).await;
        }
        Ok(schedule)
    }

    /// Returns a view of the partition whose reads push nothing out of the cache.
    fn view(&self, target: &Target<'_>) -> Box<dyn EngineSnapshot> {
        let mut state = self.cluster.engine.snapshot();
        state.narrow_items(&[borrowed(&target.range)]);
        state
    }

    /// Reads one step of a range, and picks the items that have expired.
    async fn read(&self, target: &Target<'_>, range: &Due) -> Result<Found, Refusal> {
        let reached = Reached::End { is_small: true };
        let mut found = Found { expired: Vec::new(), earliest_seconds: NEVER, reached };
        let end = range.end.clone().map_or(Bound::Unbounded, Bound::Excluded);
        let Some(keys) = common(&target.range, &(Bound::Included(range.start.clone()), end)) else {
            return Ok(found);
        };
        let (state, table_key) = (self.view(target), self.cluster.serving_key(target.table)?);
        let ((lower, upper), now) = (borrowed(&keys), self.now_seconds());
        let mut read = Read::default();
        for step in state.walk_items(lower, upper, Direction::Forward) {
            let Step::Row(key, stored) = step? else {
                yield_now().await;
                continue;
            };
            read.add(Some(&stored));
            let value = table_key.open_item(&key, stored)?.attribute(target.attribute)?;
            if value.as_ref().is_some_and(|value| is_expired(value, now)) {
                found.expired.push(key.clone());
            } else {
                found.earliest_seconds =
                    found.earliest_seconds.min(expiry_seconds(value.as_ref(), now));
            }
            if read.is_step() {
                found.reached = Reached::Key(key.to_vec());
                break;
            }
        }
        if let Reached::End { is_small } = &mut found.reached {
            *is_small =
                read.items - found.expired.len() < STEP_ITEMS / 4 && read.bytes < STEP_BYTES / 4;
        }
        self.cluster.metrics.read_for_expiry(&target.table.row.name, read.items as u64);
        Ok(found)
    }

    /// Returns whether it has deleted all the items.
    async fn expire_all(&self, target: &Target<'_>, keys: Vec<Bytes>) -> bool {
        let Target { table, partition, attribute, .. } = *target;
        let deletions = keys.into_iter().map(|key| async move {
            self.expire_item(table, partition, key, attribute).await.unwrap_or_else(|refusal| {
                tracing::debug!(?refusal, "cannot delete an expired item; will retry");
                false
            })
        });
        let deleted = futures::stream::iter(deletions).buffer_unordered(DELETIONS_AT_ONCE);
        !deleted.collect::<Vec<_>>().await.contains(&false)
    }

    /// Deletes one item, as the leader of its group, if it is still expired. Returns whether it has.
    async fn expire_item(
        &self,
        table: &Arc<Table>,
        partition: &PartitionRow,
        key: Bytes,
        attribute: &str,
    ) -> Result<bool, Refusal> {
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let local = self.cluster.local_group(partition.group_id)?;
        self.cluster.await_pace([(&**table, partition)], deadline).await;
        let latch = local.latch(&key, deadline).await?;
        let leader = local.lead()?;
        // The scan takes long, and expiry may have been turned off meanwhile.
        let newest = self.cluster.catalog.table(&table.row.name);
        let ttl = newest.as_ref().and_then(|table| table.row.ttl.as_ref());
        if !ttl.is_some_and(|ttl| ttl.enabled && ttl.attribute == attribute) {
            return Ok(false);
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
            return Ok(false);
        };
        // This request is never retried, but every item change logs an outcome for deduplication.
        let outcome = WriteOutcome { attributes: None, units: 0.0, index_units: Vec::new() };
        let write = pin!(leader.log(entry, Unconfirmed::new(outcome), latch, deadline));
        local.in_turn(Payer::Background, deadline, write).await?;
        self.cluster.metrics.expired(&table.row.name);
        Ok(true)
    }

    fn now_seconds(&self) -> i64 {
        i64::try_from(self.cluster.retention_millis() / 1_000).unwrap_or(i64::MAX)
    }
}

/// A partition of a table with TTL.
struct Target<'a> {
    table: &'a Arc<Table>,
    partition: &'a PartitionRow,
    range: KeyRange,
    attribute: &'a str,
}

/// What is known of each partition that this node leads, by its id, its epoch and the TTL attribute.
type Followed = BTreeMap<(PartitionId, Epoch, String), Known>;

/// Each item of a partition is covered by `schedule`, or its key is in `watch`.
struct Known {
    watch: Watch,
    schedule: Schedule,
    /// The end of the last sweep.
    seconds: i64,
}

/// The result of one step.
struct Found {
    expired: Vec<Bytes>,
    /// The earliest expiry of the other items.
    earliest_seconds: i64,
    reached: Reached,
}

/// How much a step has read.
#[derive(Default)]
struct Read {
    items: usize,
    bytes: usize,
}

impl Read {
    fn add(&mut self, stored: Option<&Bytes>) {
        self.items += 1;
        self.bytes += stored.map_or(0, |stored| ItemHeader::opened_len(stored));
    }

    fn is_step(&self) -> bool {
        self.items >= STEP_ITEMS || self.bytes >= STEP_BYTES
    }
}
