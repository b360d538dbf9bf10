//! What the leader of a group reports about its partitions, and the counts behind it.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::time::Duration;

use stator_catalog::Table;
use stator_catalog::message::Refusal;
use stator_catalog::message::reshape::Measure;
use stator_catalog::rows::{LayoutRow, PartitionRow};
use stator_catalog::sizes::Size;
use stator_engine::{Budget, Direction, EngineSnapshot, Keyspace};
use stator_formats::FormatLevel;
use stator_group::leader::Leader;
use stator_kit::task::boxed;
use stator_replication::PartitionId;
use stator_table::ItemHeader;
use stator_table::keys::{KeyRange, StorageId, borrowed};
use stator_throughput::traffic::samples::Samples;
use stator_throughput::traffic::{Counted, look_period};
use tokio::time::{Instant, sleep};

use super::Reshaper;

/// Items and bytes that one step reads.
const STEP_ITEMS: usize = 2_048;
const STEP_BYTES: usize = 1024 * 1024;
/// The shortest pause, as a multiple of the work before it. Counting takes at most a tenth of a core, or half on an idle node.
const PAUSE_PER_STEP: u32 = 9;
const PAUSE_PER_STEP_IF_IDLE: u32 = 1;

/// The work of counting since the last pause. Small partitions share one pause.
#[derive(Debug, Default)]
pub struct Pace {
    worked: Duration,
    items: usize,
}

impl Pace {
    pub(super) async fn after(&mut self, took: Duration, items: usize, budget: &Budget) {
        self.worked += took;
        self.items += items;
        if self.items >= STEP_ITEMS {
            let worked = std::mem::take(self).worked.max(Duration::from_millis(1));
            let budgeted = budget.spend(worked, 0);
            let factor = if budget.applies() { PAUSE_PER_STEP } else { PAUSE_PER_STEP_IF_IDLE };
            // The scan holds files, so other work must not starve it.
            sleep(budgeted.clamp(worked * factor, worked * factor * 2)).await;
        }
    }
}

/// Whether a partition of `owner` may be cut between the items of one partition key.
/// The entries of a local index lie in the partitions of their items. So these are cut between partition keys only.
pub(super) fn may_cut_within_key(table: &Table, owner: StorageId) -> bool {
    owner != table.storage_id() || table.local_indexes.is_empty()
}

impl Reshaper {
    pub(super) fn measures(&self, leader: &Leader) -> Vec<(PartitionId, Measure)> {
        let group = leader.local.replica.id();
        let knows_heat = self.throughput.traffic.knows_heat(group, leader.term());
        let mut measures = Vec::new();
        let rows = self.cluster.engine.snapshot();
        for table in self.cluster.catalog.current().tables.values() {
            for (owner, row) in table.all_partitions().filter(|(_, row)| row.group_id == group) {
                let measure = self
                    .throughput
                    .traffic
                    .measure(row.partition_id, may_cut_within_key(table, owner));
                let measure = self.with_tally(leader, measure, &*rows, owner, row.partition_id);
                measures.extend(measure.map(|measure| {
                    let heat = measure.heat.filter(|_| knows_heat);
                    (row.partition_id, Measure { heat, ..measure })
                }));
            }
        }
        measures
    }

    /// Counts the led partitions that are new or have changed much, until the node stops.
    pub(crate) async fn watch_partitions(&self) {
        let watching = async {
            loop {
                sleep(look_period(&self.limits())).await;
                self.forget_what_is_over();
                if let Err(refusal) = self.count_changed_partitions().await {
                    tracing::warn!(?refusal, "cannot measure partition sizes; will retry");
                }
            }
        };
        self.cluster.tasks.token().run_until_cancelled(watching).await;
    }

    fn forget_what_is_over(&self) {
        let state = self.cluster.catalog.current();
        let all = state.tables.values().flat_map(|table| table.all_partitions());
        let living: BTreeSet<PartitionId> = all.map(|(_, row)| row.partition_id).collect();
        self.throughput.traffic.retain(|partition| living.contains(&partition));
        for local in self.cluster.groups.all().values() {
            let Ok(mut turn) = local.reshaping.try_lock() else { continue };
            // Read within the turn, so that it is not older than the catalog of the migration.
            turn.take_if(|migration| {
                let state = self.cluster.catalog.current();
                state.reshapes().all(|(_, row)| row.id() != migration.reshape)
            });
        }
    }

    async fn count_changed_partitions(&self) -> Result<(), Refusal> {
        let mut pace = Pace::default();
        for table in self.cluster.catalog.current().tables.values() {
            let is_reshaped = table.row.extras.layout != LayoutRow::default();
            for (owner, row) in table.all_partitions() {
                let local = self.cluster.groups.get(row.group_id);
                let Some(leader) = local.and_then(|local| local.lead().ok()) else { continue };
                if self.cluster.format_level() >= FormatLevel::TALLIES {
                    if let Err(refusal) =
                        self.recount_if_due(&leader, table, owner, row, &mut pace).await
                    {
                        tracing::debug!(?refusal, "cannot count a partition; will retry");
                    }
                } else if self.throughput.traffic.needs_count(row.partition_id, is_reshaped) {
                    self.count_and_measure(table, owner, row, &mut pace).await?;
                }
            }
        }
        Ok(())
    }

    /// Slowly counts a partition of the table or global index `owner`, and keeps the result for reports.
    #[boxed]
    pub async fn count_and_measure(
        &self,
        table: &Table,
        owner: StorageId,
        partition: &PartitionRow,
        pace: &mut Pace,
    ) -> Result<Size, Refusal> {
        self.throughput.traffic.begins_counting(partition.partition_id);
        let (size, samples) = self.count_range(None, partition.stored_range(owner), pace).await?;
        self.note_count(
            partition.partition_id,
            size,
            samples.cut(may_cut_within_key(table, owner)),
        );
        Ok(size)
    }

    pub(super) fn note_count(&self, partition: PartitionId, size: Size, cut: Option<bytes::Bytes>) {
        let cut = cut.filter(|_| size.bytes > self.limits().size_bytes);
        self.throughput
            .traffic
            .counted(partition, Counted { size_bytes: size.bytes, items: size.items, cut });
    }

    /// Slowly counts the items in a range of `snapshot`. Without one, each step sees the newest items.
    #[boxed]
    pub async fn count_range(
        &self,
        snapshot: Option<&dyn EngineSnapshot>,
        mut range: KeyRange,
        pace: &mut Pace,
    ) -> Result<(Size, Samples), Refusal> {
        let mut size = Size::default();
        let mut samples = Samples::expecting(self.limits().size_bytes);
        loop {
            let (started, before) = (Instant::now(), size.items);
            let last = match snapshot {
                // A snapshot keeps the files that compactions have replaced.
                Some(_) if self.cluster.disks.own.status().is_short => Err(Refusal::NotExecuted),
                Some(snapshot) => Self::count_step(snapshot, &range, &mut size, &mut samples),
                None => Self::count_step(
                    &*self.cluster.engine.snapshot(),
                    &range,
                    &mut size,
                    &mut samples,
                ),
            };
            let Some(last) = last? else {
                // Finding the range costs as much as reading some items.
                let items = usize::try_from(size.items - before).unwrap_or(STEP_ITEMS) + 8;
                pace.after(started.elapsed(), items, self.cluster.engine.budget()).await;
                return Ok((size, samples));
            };
            range.0 = Bound::Excluded(last);
            pace.after(started.elapsed(), STEP_ITEMS, self.cluster.engine.budget()).await;
        }
    }

    /// Counts the first items of `range`. Returns the last key if there may be more.
    fn count_step(
        rows: &dyn EngineSnapshot,
        range: &KeyRange,
        size: &mut Size,
        samples: &mut Samples,
    ) -> Result<Option<Vec<u8>>, Refusal> {
        let (lower, upper) = borrowed(range);
        let items = rows.scan(Keyspace::Items, lower, upper, Direction::Forward);
        let mut bytes = 0;
        for (read, entry) in (1..).zip(items) {
            let (key, value) = entry?;
            bytes += value.len();
            let size_bytes = ItemHeader::read(&value)?.size_bytes as u64;
            (size.items, size.bytes) = (size.items + 1, size.bytes + size_bytes);
            samples.add(&key, size_bytes);
            if read >= STEP_ITEMS || bytes >= STEP_BYTES {
                return Ok(Some(key.to_vec()));
            }
        }
        Ok(None)
    }
}
