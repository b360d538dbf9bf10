//! Sending changes from the outboxes of a group to the partitions of global indexes.
//!
//! One task per group and node, the pump, works while the node leads the group. It reads the records of a partition in order,
//! sends them to the leaders of the index's partitions ([`super::delivery`]), and removes them by a command of its own group
//! when all have them.
//!
//! Exactly once: A record is removed only after it was delivered, and the receiving group skips changes that it has. In order
//! for each item: The records of a partition are sent in batches, and each batch waits for the one before it. A new leader
//! reads the outbox from its beginning. The pump polls nothing: whoever applies a command notifies it of new records.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use stator_catalog::bounds::holder_of;
use stator_catalog::message::{IndexBatch, Refusal};
use stator_catalog::rows::{GlobalIndexRow, PartitionRow};
use stator_core::routing::REQUEST_TIMEOUT;
use stator_engine::{Direction, Engine, EngineError, Keyspace};
use stator_group::LocalGroup;
use stator_group::changes::Changes;
use stator_group::leader::Leader;
use stator_group::state::{open_partition, partitions_of};
use stator_replication::{EngineWrite, GroupId, PartitionId};
use stator_table::change_log::{
    ChangePosition, OutboxRecord, key_at, outbox_partition, outbox_prefix, position_of,
};
use stator_table::keys::{StorageId, after_prefix, position_of_key};
use tokio::time::{Instant, sleep_until};

use super::Indexes;
use crate::delivery::{add_to_index_batch, empty_index_batch};

/// Records and bytes of one batch: enough to be worth two log entries, and little memory. A record is at most as large as an
/// item, 400 KB.
const BATCH_RECORDS_MAX: usize = 512;
const BATCH_SIZE_BYTES_MAX: usize = 1 << 20;
/// A partition whose writes overlap sends a batch this often, unless its batches are full. Each batch costs a log command for each
/// partition of each index, and one more for its removal. Without the pause, those would outnumber the clients' commands.
const BUSY_INTERVAL: Duration = Duration::from_millis(20);
/// Partitions of a group whose outboxes are emptied at the same time.
const PARTITIONS_AT_ONCE: usize = 16;
/// How often a node that does not lead checks whether it does.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Pause before the records of a partition are tried again.
pub const RETRY_AFTER: Duration = Duration::from_millis(100);

/// Records of one outbox, in order.
struct Batch {
    records: Vec<(ChangePosition, OutboxRecord)>,
    /// A limit has ended it, so more records may wait.
    is_full: bool,
}

/// The partitions whose outboxes the pump has to empty.
#[derive(Default)]
struct Due {
    /// With the earliest time to do so.
    partitions: BTreeMap<PartitionId, Instant>,
    /// Partitions that the pump is working on.
    running: BTreeSet<PartitionId>,
}

impl Due {
    fn add(&mut self, partition: PartitionId, when: Instant) {
        let due = self.partitions.entry(partition).or_insert(when);
        *due = when.min(*due);
    }

    /// The next partition to work on.
    fn next(&mut self, now: Instant) -> Option<PartitionId> {
        let (partition, _) = self
            .partitions
            .iter()
            .find(|(partition, when)| **when <= now && !self.running.contains(partition))?;
        let partition = *partition;
        self.partitions.remove(&partition);
        self.running.insert(partition);
        Some(partition)
    }

    /// When the next partition is due that the pump is not working on.
    fn next_at(&self) -> Option<Instant> {
        self.partitions
            .iter()
            .filter(|(partition, _)| !self.running.contains(partition))
            .map(|(_, when)| *when)
            .min()
    }
}

impl Indexes {
    /// Empties the outboxes of one group while this node leads it.
    pub(crate) async fn pump_outboxes(&self, group: GroupId) {
        let token = self.cluster.tasks.token();
        let Some(local) = self.cluster.groups.get(group) else {
            return;
        };
        loop {
            if let Ok(leader) = local.lead() {
                tokio::select! {
                    biased;
                    () = token.cancelled() => return,
                    ended = self.pump_as_leader(&leader) => {
                        if let Err(refusal) = ended {
                            tracing::warn!(group = group.0, ?refusal, "outboxes cannot be read");
                        }
                    }
                }
                local.backlog.set(BTreeMap::new());
            }
            tokio::select! {
                biased;
                () = token.cancelled() => return,
                () = local.replica.leadership_changed() => {}
                // A change between the check and the wait would be missed otherwise.
                () = self.cluster.tick(LOOK_EVERY) => {}
            }
        }
    }

    /// Runs until this node no longer leads.
    async fn pump_as_leader(&self, leader: &Leader) -> Result<(), Refusal> {
        let local = &*leader.local;
        // Records that are applied from here on may be counted twice. The count is set right when the outbox is empty.
        let _counted = local.replica.take_appended();
        let (engine, group) = (Arc::clone(&self.cluster.engine), local.replica.id());
        // On a thread of its own, because the scan passes over the tombstones of removed records.
        let counted = self
            .cluster
            .tasks
            .spawn_blocking("count outboxes", move || waiting_outboxes(&*engine, group));
        let waiting = counted.await.map_err(|_| Refusal::NotExecuted)??;
        let mut due = Due::default();
        for partition in waiting.keys() {
            due.add(*partition, Instant::now());
        }
        local.backlog.set(waiting);
        let mut running = FuturesUnordered::new();
        loop {
            if !leader.still_leads() {
                return Ok(());
            }
            while running.len() < PARTITIONS_AT_ONCE
                && let Some(partition) = due.next(Instant::now())
            {
                running.push(async move {
                    let ended = self.empty_outbox(leader, partition).await;
                    (partition, ended)
                });
            }
            let full = running.len() >= PARTITIONS_AT_ONCE;
            let next = due.next_at().filter(|_| !full);
            let pause = async {
                match next {
                    Some(when) => sleep_until(when).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                Some((partition, ended)) = running.next() => {
                    due.running.remove(&partition);
                    if let Err(refusal) = ended {
                        tracing::debug!(partition = partition.0, ?refusal, "cannot deliver changes to an index; will retry");
                        due.add(partition, Instant::now() + RETRY_AFTER);
                    }
                }
                () = local.replica.appended() => {
                    for (prefix, records) in local.replica.take_appended() {
                        if let Some(partition) = outbox_partition(&prefix) {
                            local.backlog.add(PartitionId(partition), records);
                            due.add(PartitionId(partition), Instant::now());
                        }
                    }
                }
                () = leader.lost() => return Ok(()),
                () = pause => {}
            }
        }
    }

    /// Delivers and removes the records of one partition in batches, until none is left. One batch is removed while the next
    /// is delivered.
    async fn empty_outbox(&self, leader: &Leader, partition: PartitionId) -> Result<(), Refusal> {
        let local = &*leader.local;
        // Ask the applied state and not the guard, which learns of a partition's first write later than this pump.
        let Some(row) = open_partition(&*self.cluster.engine, local.replica.id(), partition)?
        else {
            local.backlog.remove(partition, u64::MAX);
            local.backlog.forget(partition);
            return Ok(());
        };
        let mut after = None;
        let mut taken: Option<Batch> = None;
        loop {
            let batch = self.read_outbox(local, partition, after)?;
            let removing = taken.take();
            if batch.records.is_empty() && removing.is_none() {
                // Nothing waits. The count may have been too high.
                local.backlog.remove(partition, u64::MAX);
                return Ok(());
            }
            let began = Instant::now();
            after = batch.records.last().map(|(position, _)| *position).or(after);
            let (delivered, removed) = tokio::join!(
                self.deliver(partition, &batch.records),
                self.remove_records(leader, &row, removing.as_ref()),
            );
            removed?;
            delivered?;
            if batch.records.is_empty() {
                return Ok(());
            }
            // Where reads wait for the index, the pause would be their latency.
            if batch.records.len() > 1 && !batch.is_full && self.index_wait.is_zero() {
                sleep_until(began + BUSY_INTERVAL).await;
            }
            taken = Some(batch);
        }
    }

    fn read_outbox(
        &self,
        local: &LocalGroup,
        partition: PartitionId,
        after: Option<ChangePosition>,
    ) -> Result<Batch, EngineError> {
        let prefix = outbox_prefix(partition.0);
        let end = after_prefix(prefix.clone());
        let lower = match after {
            Some(position) => Bound::Excluded(key_at(prefix, position)),
            None => local.backlog.beginning(partition),
        };
        let entries = self.cluster.engine.scan(
            Keyspace::Changes,
            lower.as_ref().map(Vec::as_slice),
            Bound::Excluded(&end),
            Direction::Forward,
        );
        let mut records = Vec::new();
        let mut size = 0;
        for entry in entries {
            let (key, value) = entry?;
            size += value.len();
            let damaged = || EngineError::Io("a record of the change log is damaged".into());
            let position = position_of(&key).ok_or_else(damaged)?;
            let record =
                OutboxRecord::decode(&value).map_err(|problem| EngineError::Io(problem.into()))?;
            records.push((position, record));
            if records.len() >= BATCH_RECORDS_MAX
                || size >= self.cluster.batch_bytes(BATCH_SIZE_BYTES_MAX)
            {
                return Ok(Batch { records, is_full: true });
            }
        }
        Ok(Batch { records, is_full: false })
    }

    async fn remove_records(
        &self,
        leader: &Leader,
        row: &PartitionRow,
        batch: Option<&Batch>,
    ) -> Result<(), Refusal> {
        let Some(batch) = batch else { return Ok(()) };
        let writes = batch
            .records
            .iter()
            .map(|(position, _)| EngineWrite {
                keyspace: Keyspace::Changes,
                key: Bytes::from(key_at(outbox_prefix(row.partition_id.0), *position)),
                value: None,
            })
            .collect();
        let changes = Changes::of_rows(writes, Vec::new());
        leader.log_own(row, changes, Instant::now() + REQUEST_TIMEOUT).await?;
        let backlog = &leader.local.backlog;
        let count = u64::try_from(batch.records.len()).unwrap_or(u64::MAX);
        backlog.remove(row.partition_id, count);
        if let Some((last, _)) = batch.records.last() {
            backlog.removed_through(row.partition_id, *last);
        }
        Ok(())
    }

    /// Sends records to the partitions of their indexes, which have them when this returns.
    async fn deliver(
        &self,
        partition: PartitionId,
        records: &[(ChangePosition, OutboxRecord)],
    ) -> Result<(), Refusal> {
        if records.is_empty() {
            return Ok(());
        }
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let index_batches = self.index_batches(partition, records, deadline).await?;
        let sent =
            index_batches.iter().map(|index_batch| self.send_index_batch(index_batch, deadline));
        futures::future::try_join_all(sent).await?;
        index_batches.iter().for_each(|index_batch| self.time_delivery(index_batch));
        Ok(())
    }

    /// One index batch for each index partition that the records concern. Records of an index that is gone are left out.
    async fn index_batches(
        &self,
        source: PartitionId,
        records: &[(ChangePosition, OutboxRecord)],
        deadline: Instant,
    ) -> Result<Vec<IndexBatch>, Refusal> {
        let mut by_index: BTreeMap<StorageId, Vec<&(ChangePosition, OutboxRecord)>> =
            BTreeMap::new();
        for record in records {
            by_index.entry(StorageId(record.1.index)).or_default().push(record);
        }
        let mut index_batches = Vec::new();
        for (index, records) in by_index {
            let Some((table, row)) = self.index_anywhere(index, deadline).await? else {
                continue;
            };
            let mut of_index: BTreeMap<PartitionId, IndexBatch> = BTreeMap::new();
            for (position, record) in records {
                for (partition, change) in record_by_partition(&row.partitions, record)? {
                    add_to_index_batch(
                        of_index
                            .entry(partition.partition_id)
                            .or_insert_with(|| empty_index_batch(&table, index, partition, source)),
                        *position,
                        change,
                    );
                }
            }
            index_batches.extend(of_index.into_values());
        }
        Ok(index_batches)
    }

    /// An index by its storage id, with its table. `None` if the newest catalog does not have it or is deleting it.
    async fn index_anywhere(
        &self,
        index: StorageId,
        deadline: Instant,
    ) -> Result<Option<(String, GlobalIndexRow)>, Refusal> {
        if let Some(found) = self.cluster.catalog.global_index(index) {
            return Ok(Some(found));
        }
        self.cluster.catch_up(deadline).await?;
        Ok(self.cluster.catalog.global_index(index))
    }
}

/// Counts the records in each outbox of a group.
fn waiting_outboxes(
    engine: &dyn Engine,
    group: GroupId,
) -> Result<BTreeMap<PartitionId, u64>, EngineError> {
    let state = engine.snapshot();
    let mut waiting = BTreeMap::new();
    for (partition, row) in partitions_of(&*state, group)? {
        if row.readers.indexes.is_empty() && row.readers.catalog_version == 0 {
            // A partition of an index. Nothing reads its changes.
            continue;
        }
        let prefix = outbox_prefix(partition.0);
        let end = after_prefix(prefix.clone());
        let count = state
            .scan(
                Keyspace::Changes,
                Bound::Included(&prefix),
                Bound::Excluded(&end),
                Direction::Forward,
            )
            .count();
        if count > 0 {
            waiting.insert(partition, u64::try_from(count).unwrap_or(u64::MAX));
        }
    }
    Ok(waiting)
}

/// The part of a record that concerns one index partition: the entry to remove and the entry to put.
pub(crate) type EntryChange = (Option<Bytes>, Option<(Bytes, Bytes)>);

/// The one or two partitions that hold the keys of a record, each with its part.
fn record_by_partition<'a>(
    partitions: &'a [PartitionRow],
    record: &OutboxRecord,
) -> Result<Vec<(&'a PartitionRow, EntryChange)>, Refusal> {
    let holder =
        |key: &Bytes| holder_of(partitions, position_of_key(key)).ok_or(Refusal::StaleRoute);
    let removed = record.remove.as_ref().map(holder).transpose()?;
    let put = record.put.as_ref().map(|(key, _)| holder(key)).transpose()?;
    Ok(match (removed, put) {
        (Some(removed), Some(put)) if removed.partition_id == put.partition_id => {
            vec![(put, (record.remove.clone(), record.put.clone()))]
        }
        (removed, put) => {
            let removed = removed.map(|partition| (partition, (record.remove.clone(), None)));
            let put = put.map(|partition| (partition, (None, record.put.clone())));
            removed.into_iter().chain(put).collect()
        }
    })
}

#[cfg(test)]
mod tests {
    use stator_replication::Epoch;

    use super::*;

    #[test]
    fn a_partition_is_looked_at_by_one_at_a_time_and_again_when_told_meanwhile() {
        let now = Instant::now();
        let later = now + RETRY_AFTER;
        let mut due = Due::default();
        due.add(PartitionId(1), now);
        due.add(PartitionId(2), later);
        assert_eq!(due.next(now), Some(PartitionId(1)));
        assert_eq!(due.next(now), None);
        due.add(PartitionId(1), now);
        assert_eq!(due.next(now), None);
        assert_eq!(due.next_at(), Some(later));
        due.running.remove(&PartitionId(1));
        assert_eq!(due.next(now), Some(PartitionId(1)));
        assert_eq!(due.next(later), Some(PartitionId(2)));
        assert_eq!(due.next(later), None);
    }

    #[test]
    fn a_record_goes_to_the_partitions_of_its_keys() {
        let partition = |partition_id, first_hash, last_hash| PartitionRow {
            cuts: Default::default(),
            partition_id,
            first_hash,
            last_hash,
            group_id: GroupId(1),
            epoch: Epoch(1),
        };
        let partitions =
            [partition(PartitionId(1), 0, 99), partition(PartitionId(2), 100, u64::MAX)];
        let key = |hash: u64| Bytes::from([9_u64.to_be_bytes(), hash.to_be_bytes()].concat());
        let record = |remove: Option<u64>, put: Option<u64>| OutboxRecord {
            index: 9,
            remove: remove.map(key),
            put: put.map(|hash| (key(hash), Bytes::new())),
        };
        let ids = |record: &OutboxRecord| -> Vec<(u64, bool, bool)> {
            record_by_partition(&partitions, record)
                .unwrap()
                .into_iter()
                .map(|(partition, (remove, put))| {
                    (partition.partition_id.0, remove.is_some(), put.is_some())
                })
                .collect()
        };
        assert_eq!(ids(&record(Some(1), Some(2))), [(1, true, true)]);
        assert_eq!(ids(&record(Some(1), Some(100))), [(1, true, false), (2, false, true)]);
        assert_eq!(ids(&record(None, Some(100))), [(2, false, true)]);
        assert_eq!(ids(&record(Some(u64::MAX), None)), [(2, true, false)]);
    }
}
