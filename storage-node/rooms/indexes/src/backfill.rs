//! Carrying existing items to a new global index, one bounded step at a time, as the leader of a partition.
//!
//! A step continues behind a cursor in the partition's replicated state. It latches the next items, reads them, and appends
//! a record for each to the outbox, in the command that moves the cursor. From there they are delivered like changes, in
//! order with the changes before and after them, so an older item never replaces a newer entry. Every later leader continues
//! at the cursor. Items whose attributes the index cannot hold are skipped.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use stator_catalog::Table;
use stator_catalog::message::{BackfillMessage, BackfillProgress, Refusal};
use stator_catalog::rows::{PartitionRow, Row};
use stator_core::routing::deadline_in;
use stator_engine::{Direction, Keyspace};
use stator_group::changes::Changes;
use stator_group::latch::{Latch, latch_of};
use stator_group::leader::{Entry, Leader};
use stator_group::log_queue::Payer;
use stator_group::state::backfill_key;
use stator_kit::task::boxed;
use stator_replication::{EngineWrite, Epoch};
use stator_table::keys::StorageId;
use stator_table::{IndexDefinition, changes};
use tokio::time::Instant;

use super::Indexes;

/// Items and bytes of one step. It is so small that no writer waits long for a latch.
const STEP_ITEMS_MAX: usize = 128;
const STEP_SIZE_BYTES_MAX: usize = 1 << 20;
/// No step while more records than this wait in the outbox, because changes by clients queue behind them.
const WAITING_MAX: u64 = 2_000;
/// The answer of a step that could do nothing now.
const NOTHING_YET: BackfillProgress = BackfillProgress { done: false, items: 0 };

/// How far the backfill of one index has come in one partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
enum BackfillRow {
    Running {
        /// Engine key of the last item whose record is in the outbox.
        after: Bytes,
    },
    /// The records of all items are in the outbox, at or before this position.
    Carried {
        /// The partition's epoch.
        epoch: Epoch,
        /// Log index of the partition's group.
        log_index: u64,
    },
}

impl BackfillRow {
    /// Returns the part of the table's hashes that lies in `partition` and that the backfill has passed.
    fn part_passed(&self, partition: &PartitionRow) -> f64 {
        let reached = match self {
            // A key has the storage id, then the hash.
            Self::Running { after } => {
                let hash = after.get(8..).and_then(<[u8]>::first_chunk);
                hash.map_or(partition.first_hash, |hash| u64::from_be_bytes(*hash))
            }
            Self::Carried { .. } => partition.last_hash,
        };
        // The upper half of the bits, which a float holds exactly.
        let passed = u32::try_from(reached.saturating_sub(partition.first_hash) >> 32);
        f64::from(passed.unwrap_or(u32::MAX)) / f64::from(u32::MAX)
    }
}

impl Row for BackfillRow {
    const KIND: &'static str = "backfill";
}

impl Indexes {
    /// Does one step, as the leader of the partition's group.
    #[boxed]
    pub async fn backfill_as_leader(
        &self,
        message: &BackfillMessage,
    ) -> Result<BackfillProgress, Refusal> {
        let deadline = deadline_in(message.deadline_millis);
        let (table, partition) =
            self.cluster.resolve_route(&message.table, message.route, deadline).await?;
        let table = self.table_with_index(table, message.index, deadline).await?;
        let mut indexes = table.global_indexes.iter();
        let index = indexes.find(|index| index.storage_id == message.index);
        let local = self.cluster.local_group(partition.group_id)?;
        let leader = local.lead()?;
        leader.check(&partition)?;
        let step = Step {
            indexes: self,
            leader,
            partition: &partition,
            table: &table,
            index: index.ok_or(Refusal::StaleRoute)?,
        };
        match step.row()? {
            Some(BackfillRow::Carried { epoch, log_index }) => {
                Ok(BackfillProgress { done: step.is_delivered(epoch, log_index)?, items: 0 })
            }
            // The outbox is full.
            _ if local.backlog.waiting(partition.partition_id) > WAITING_MAX => Ok(NOTHING_YET),
            row => step.carry(row, deadline).await,
        }
    }

    /// The part of a table's hashes that lies in `partition` and that the backfill of `index` has passed. Hashes spread items
    /// evenly, so the parts of all partitions add up to the progress of the index.
    pub fn backfilled_part(&self, partition: &PartitionRow, index: StorageId) -> f64 {
        let stored =
            self.cluster.engine.get(Keyspace::System, &backfill_key(partition.partition_id, index));
        let row = stored.ok().flatten().and_then(|bytes| BackfillRow::decode(&bytes).ok());
        row.map_or(0.0, |row| row.part_passed(partition))
    }

    /// The table by a catalog that has the index.
    async fn table_with_index(
        &self,
        table: Arc<Table>,
        index: StorageId,
        deadline: Instant,
    ) -> Result<Arc<Table>, Refusal> {
        if table.global_index_row(index).is_some() {
            return Ok(table);
        }
        self.cluster.catch_up(deadline).await?;
        self.cluster
            .catalog
            .table(&table.row.name)
            .filter(|newer| newer.row.storage_id == table.row.storage_id)
            .ok_or(Refusal::StaleRoute)
    }
}

/// One step of a backfill in one partition.
struct Step<'a> {
    indexes: &'a Indexes,
    leader: Leader,
    partition: &'a PartitionRow,
    table: &'a Arc<Table>,
    index: &'a IndexDefinition,
}

impl Step<'_> {
    fn key(&self) -> Bytes {
        backfill_key(self.partition.partition_id, self.index.storage_id)
    }

    fn row(&self) -> Result<Option<BackfillRow>, Refusal> {
        let bytes = self.indexes.cluster.engine.get(Keyspace::System, &self.key())?;
        Ok(bytes.map(|bytes| BackfillRow::decode(&bytes)).transpose()?)
    }

    /// Whether every record at or before a position was delivered.
    fn is_delivered(&self, epoch: Epoch, log_index: u64) -> Result<bool, Refusal> {
        let backlog = &self.leader.local.backlog;
        let oldest = backlog.oldest(&*self.indexes.cluster.engine, self.partition.partition_id)?;
        Ok(oldest.is_none_or(|oldest| (oldest.epoch, oldest.log_index) > (epoch.0, log_index)))
    }

    /// Appends records of the next items to the outbox.
    async fn carry(
        &self,
        row: Option<BackfillRow>,
        deadline: Instant,
    ) -> Result<BackfillProgress, Refusal> {
        let after = match &row {
            Some(BackfillRow::Running { after }) => Some(&**after),
            _ => None,
        };
        let keys = self.next_keys(after)?;
        let Some((keys, latches)) = self.latch(keys, deadline).await? else {
            return Ok(NOTHING_YET);
        };
        // Another leader of the meta group may have asked, too. With the latches this step is alone.
        if self.row()? != row {
            return Err(Refusal::NotExecuted);
        }
        let cluster = &self.indexes.cluster;
        let led = self.leader.check(self.partition)?.with_readers(&cluster.catalog, self.table)?;
        let mut appends = Vec::new();
        for key in &keys {
            // An item that was deleted meanwhile has left its own record, if any.
            let Some(stored) = led.item(&*cluster.engine, key)? else { continue };
            let item = stored.item()?;
            let (id, epoch) = (self.partition.partition_id, self.partition.epoch);
            appends.extend(changes::backfill(id.0, epoch.0, self.index, &item, stored.hlc));
        }
        let next = match keys.last() {
            Some(last) => BackfillRow::Running { after: last.clone() },
            None => BackfillRow::Carried {
                epoch: self.partition.epoch,
                log_index: *self.leader.local.replica.applied().borrow(),
            },
        };
        let value = Some(next.encode());
        let cursor = EngineWrite { keyspace: Keyspace::System, key: self.key(), value };
        let changes = led.sealed(Changes::of_rows(vec![cursor], appends))?;
        let Ok(grant) = cluster.grant_space(self.table, self.partition, changes.footprint()) else {
            return Ok(NOTHING_YET);
        };
        let entry = Entry::new_write(grant, self.partition, changes);
        self.leader.log_in_turn(Payer::Background, entry, latches, deadline).await?;
        Ok(BackfillProgress { done: false, items: u32::try_from(keys.len()).unwrap_or(u32::MAX) })
    }

    fn next_keys(&self, after: Option<&[u8]>) -> Result<Vec<Bytes>, Refusal> {
        let partition = self.partition;
        let (lower, upper) = partition.stored_range(self.table.storage_id());
        let lower = match after {
            Some(after) => Bound::Excluded(after),
            None => lower.as_ref().map(Vec::as_slice),
        };
        let upper = upper.as_ref().map(Vec::as_slice);
        let entries =
            self.indexes.cluster.engine.scan(Keyspace::Items, lower, upper, Direction::Forward);
        let mut keys = Vec::new();
        let mut size = 0;
        for entry in entries {
            let (key, value) = entry?;
            size += stator_table::ItemHeader::opened_len(&value);
            keys.push(key);
            if keys.len() >= STEP_ITEMS_MAX
                || size >= self.indexes.cluster.batch_bytes(STEP_SIZE_BYTES_MAX)
            {
                break;
            }
        }
        Ok(keys)
    }

    /// Latches the cursor, and the first items up to one that is being written. Only the first latch is waited for, while
    /// none is held, so that nobody waits in a circle.
    async fn latch(
        &self,
        mut keys: Vec<Bytes>,
        deadline: Instant,
    ) -> Result<Option<(Vec<Bytes>, Vec<Latch>)>, Refusal> {
        let local = &self.leader.local;
        let row = self.key();
        let first = keys.first().unwrap_or(&row);
        let mut held = vec![local.latch(first, deadline).await?];
        let mut slots = BTreeSet::from([latch_of(first)]);
        let mut take = |key: &Bytes| {
            if slots.contains(&latch_of(key)) {
                return true;
            }
            let Some(latch) = local.latches.try_lock(key) else {
                return false;
            };
            slots.insert(latch_of(key));
            held.push(latch);
            true
        };
        if !take(&row) {
            return Ok(None);
        }
        let free = keys.iter().take_while(|key| take(key)).count();
        keys.truncate(free);
        Ok(Some((keys, held)))
    }
}

#[cfg(test)]
mod tests {
    use stator_replication::{GroupId, PartitionId};
    use stator_table::keys::hash_prefix;

    use super::*;

    #[test]
    fn rows_are_those_of_every_release() {
        stator_catalog::frozen::hold_row::<BackfillRow>(1);
    }

    #[test]
    fn progress_is_the_part_of_all_hashes_before_the_cursor() {
        let (first_hash, last_hash) = (1 << 63, u64::MAX);
        let half = PartitionRow {
            partition_id: PartitionId(1),
            first_hash,
            last_hash,
            group_id: GroupId(1),
            epoch: Epoch(1),
            cuts: Default::default(),
        };
        let percent = |row: BackfillRow| (row.part_passed(&half) * 100.0).round();
        let at = |hash| BackfillRow::Running { after: hash_prefix(StorageId(7), hash).into() };
        let done = BackfillRow::Carried { epoch: Epoch(1), log_index: 9 };
        assert_eq!([at(first_hash), at(3 << 62), done].map(percent), [0.0, 25.0, 50.0]);
    }
}
