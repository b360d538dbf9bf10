//! How many changes still wait to be carried to global indexes, as the leader of a group knows.

use std::collections::BTreeMap;
use std::ops::Bound;

use parking_lot::Mutex;
use stator_catalog::Table;
use stator_engine::{Direction, Engine, EngineError, Keyspace};
use stator_model::error::{ApiError, Throttled, ThroughputLimit, Usage};
use stator_replication::PartitionId;
use stator_table::change_log::{ChangePosition, key_at, outbox_prefix, position_of};
use stator_table::keys::after_prefix;

/// Above so many records in its outbox a partition refuses writes: an index partition takes some ten seconds for them.
pub const WAITING_MAX: u64 = 50_000;

/// The outboxes of a led group's partitions.
#[derive(Debug, Default)]
pub struct Backlog {
    /// Number of records by partition.
    waiting: Mutex<BTreeMap<PartitionId, u64>>,
    /// Position of the last record that was removed, by partition. A scan begins behind it, so that it does not pass over
    /// the tombstones of all removed records.
    removed: Mutex<BTreeMap<PartitionId, ChangePosition>>,
}

impl Backlog {
    /// Returns the number of records in a partition's outbox.
    pub fn waiting(&self, partition: PartitionId) -> u64 {
        self.waiting.lock().get(&partition).copied().unwrap_or(0)
    }

    /// Refuses a write that adds a record while too many wait. So a table is written no faster than its indexes follow.
    ///
    /// # Errors
    /// The throttling error of the table's first index.
    pub fn check(&self, table: &Table, partition: PartitionId) -> Result<(), ApiError> {
        if self.waiting(partition) <= WAITING_MAX {
            return Ok(());
        }
        let index = table.global_indexes.first().map_or("", |index| &index.name);
        let resource = format!("{}/index/{index}", table.arn);
        let throttled = Throttled {
            resource: &resource,
            is_index: true,
            on_demand: table.row.billing.on_demand,
            usage: Usage::Write,
            limit: ThroughputLimit::KeyRangeThroughput,
        };
        Err(ApiError::from(throttled))
    }

    /// Counts records that were appended to a partition's outbox.
    pub fn add(&self, partition: PartitionId, records: u64) {
        *self.waiting.lock().entry(partition).or_default() += records;
    }

    /// Subtracts records that were removed from a partition's outbox. The count stops at zero.
    pub fn remove(&self, partition: PartitionId, records: u64) {
        let mut waiting = self.waiting.lock();
        if let Some(count) = waiting.get_mut(&partition) {
            *count = count.saturating_sub(records);
            if *count == 0 {
                waiting.remove(&partition);
            }
        }
    }

    /// Replaces all counts, when a leadership begins and when it ends.
    pub fn set(&self, waiting: BTreeMap<PartitionId, u64>) {
        *self.waiting.lock() = waiting;
        self.removed.lock().clear();
    }

    /// Notes that a partition's records up to and including `last` were removed, so that scans begin after them.
    pub fn removed_through(&self, partition: PartitionId, last: ChangePosition) {
        let mut removed = self.removed.lock();
        let through = removed.entry(partition).or_insert(last);
        *through = last.max(*through);
    }

    /// Forgets a partition that the group no longer holds.
    pub fn forget(&self, partition: PartitionId) {
        self.removed.lock().remove(&partition);
    }

    /// A bound at or before the oldest record of a partition.
    pub fn beginning(&self, partition: PartitionId) -> Bound<Vec<u8>> {
        let prefix = outbox_prefix(partition.0);
        match self.removed.lock().get(&partition) {
            Some(removed) => Bound::Excluded(key_at(prefix, *removed)),
            None => Bound::Included(prefix),
        }
    }

    /// Position of the oldest record in a partition's outbox.
    ///
    /// # Errors
    /// The engine's.
    pub fn oldest(
        &self,
        engine: &dyn Engine,
        partition: PartitionId,
    ) -> Result<Option<ChangePosition>, EngineError> {
        let beginning = self.beginning(partition);
        let end = after_prefix(outbox_prefix(partition.0));
        let mut waiting = engine.scan(
            Keyspace::Changes,
            beginning.as_ref().map(Vec::as_slice),
            Bound::Excluded(&end),
            Direction::Forward,
        );
        let oldest = waiting.next().transpose()?;
        Ok(oldest.and_then(|(key, _)| position_of(&key)))
    }
}

#[cfg(test)]
mod tests {
    use stator_engine::WriteBatch;
    use stator_engine::testing::CountingEngine;

    use super::*;

    #[test]
    fn records_that_wait_are_counted_by_partition() {
        let backlog = Backlog::default();
        backlog.add(PartitionId(1), 3);
        backlog.remove(PartitionId(1), 1);
        assert_eq!((backlog.waiting(PartitionId(1)), backlog.waiting(PartitionId(2))), (2, 0));
        backlog.remove(PartitionId(1), u64::MAX);
        assert_eq!(backlog.waiting(PartitionId(1)), 0);
    }

    /// Regression: every change made the pump scan the outbox from its beginning, over the tombstones of all earlier ones.
    #[test]
    fn a_look_begins_behind_what_was_removed() {
        let engine = CountingEngine::default();
        let backlog = Backlog::default();
        let at = |log_index| ChangePosition { log_index, ..ChangePosition::FIRST };
        let key = |log_index| key_at(outbox_prefix(1), at(log_index));
        let mut put = WriteBatch::new();
        (1..=100).for_each(|index| put.put(Keyspace::Changes, key(index), "record"));
        engine.write(put).unwrap();
        let mut removal = WriteBatch::new();
        (1..=90).for_each(|index| removal.delete(Keyspace::Changes, key(index)));
        engine.write(removal).unwrap();
        let oldest = || backlog.oldest(&engine, PartitionId(1)).unwrap();
        assert_eq!((oldest(), engine.take_passed()), (Some(at(91)), 90));
        backlog.removed_through(PartitionId(1), at(90));
        // The removal of an earlier batch, answered late.
        backlog.removed_through(PartitionId(1), at(50));
        assert_eq!((oldest(), engine.take_passed()), (Some(at(91)), 0));
        // The next leader, which may be this node, starts without that knowledge.
        backlog.set(BTreeMap::new());
        assert_eq!((oldest(), engine.take_passed()), (Some(at(91)), 90));
    }
}
