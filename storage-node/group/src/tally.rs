//! The number and size of the items in each partition, as replicated counters (ADR 0058).
//!
//! ```text
//! key                                      value
//! 0x8c | partition id 8 | storage id 8     the items of the table, or the entries of an index
//! 0x8c | partition id 8 | 0                their accuracy: absent for unknown, zero for estimated, else exact
//! ```
//! Each log entry adds what it changes. The counters are not exact after a split, a bulk load or the raise to format level 4. The leader
//! then scans the partition once, and logs the difference.

use std::collections::BTreeMap;

use bytes::Bytes;
use stator_catalog::message::Refusal;
use stator_catalog::sizes::Size;
use stator_engine::{Direction, Engine, EngineError, EngineSnapshot, Keyspace};
use stator_replication::{EngineWrite, GroupId, PartitionId};
use stator_table::ItemHeader;
use stator_table::keys::{StorageId, borrowed, storage_id_of};
use stator_types::counter::{COUNTER, Count};

use super::changes::Changes;
use super::partition::ItemRows;
use super::state::{partitions_of, rows_under};

/// No table has this storage id.
const ACCURACY: StorageId = StorageId(0);
/// The rows of each partition from which [`stored_bytes`] extrapolates.
const SAMPLED_ROWS: usize = 4;

/// The counters of one partition.
#[derive(Debug, Default)]
pub struct Tally {
    /// The items and bytes of each table or index.
    pub counts: BTreeMap<StorageId, Count>,
    /// How far the counts can be trusted.
    pub accuracy: Accuracy,
}

/// How far the counters of a partition can be trusted.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub enum Accuracy {
    /// The counters lack the items from before format level 4, or the partition was never written.
    #[default]
    Unknown,
    /// The counters come from a split, a merge or a bulk load, and no scan has corrected them.
    Estimated,
    /// The counters have followed every change since the partition was empty or was scanned.
    Exact,
}

/// What a log entry does to the counters.
#[derive(Debug)]
pub(super) enum Tallied {
    Added(PartitionId, StorageId, Count),
    /// A write whose author has not read the old value.
    Blind(PartitionId, EngineWrite),
}

impl Tally {
    /// Reads the counters of a partition.
    pub fn of(state: &dyn EngineSnapshot, partition: PartitionId) -> Result<Self, EngineError> {
        let rows = rows_under(state, &tally_prefix(partition))?.into_iter();
        let mut counts: BTreeMap<_, _> =
            rows.map(|(id, value)| (StorageId(id.0), Count::decode(&value))).collect();
        let accuracy = match counts.remove(&ACCURACY) {
            None => Accuracy::Unknown,
            Some(Count { items: 0, .. }) => Accuracy::Estimated,
            Some(_) => Accuracy::Exact,
        };
        Ok(Self { counts, accuracy })
    }

    /// Returns the size of a table or index in this partition.
    pub fn size(&self, storage_id: StorageId) -> Size {
        let Count { items, bytes } = self.counts.get(&storage_id).copied().unwrap_or_default();
        Size { items: items.max(0).unsigned_abs(), bytes: bytes.max(0).unsigned_abs() }
    }
}

impl Changes {
    /// Adds `count` to the counter of a table or index in `partition`.
    pub fn tally(&mut self, partition: PartitionId, storage_id: StorageId, count: Count) {
        if count != Count::default() {
            self.tallied.push(Tallied::Added(partition, storage_id, count));
        }
    }

    /// Declares the counters of `partition` exact from this entry on.
    pub fn tally_is_exact(&mut self, partition: PartitionId) {
        self.tallied.push(Tallied::Added(partition, ACCURACY, Count { items: 1, bytes: 0 }));
    }

    /// Declares the counters of a new `partition` estimated.
    pub fn tally_is_estimated(&mut self, partition: PartitionId) {
        self.tallied.push(Tallied::Added(partition, ACCURACY, Count::default()));
    }

    /// Whether an earlier leader has begun one of the counters. That proves format level 4 to a node whose catalog lags.
    pub(super) fn has_begun_counter(&self, engine: &dyn Engine) -> Result<bool, EngineError> {
        for Tallied::Added(partition, ..) | Tallied::Blind(partition, _) in &self.tallied {
            if engine.get(Keyspace::System, &counter_key(*partition, ACCURACY))?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Adds `writes` of items or index entries, whose old values the leader reads when it logs them.
    pub(super) fn write_blind(&mut self, partition: PartitionId, writes: Vec<EngineWrite>) {
        self.tallied.extend(writes.iter().map(|write| Tallied::Blind(partition, write.clone())));
        self.writes.extend(writes);
    }

    /// Adds one write for each counter that changes. The caller holds the latches of the written keys.
    pub(super) fn write_counters(
        &mut self,
        rows: &(impl ItemRows + ?Sized),
    ) -> Result<(), Refusal> {
        if let [Tallied::Added(partition, storage_id, count)] = self.tallied[..] {
            self.writes.push(addition(partition, storage_id, count));
            return Ok(());
        }
        let (mut sums, mut last_writes) = (BTreeMap::<_, Count>::new(), BTreeMap::new());
        for tallied in self.tallied.drain(..) {
            match tallied {
                Tallied::Added(partition, storage_id, count) => {
                    *sums.entry((partition, storage_id)).or_default() += count
                }
                Tallied::Blind(partition, write) => {
                    drop(last_writes.insert(write.key, (partition, write.value)))
                }
            }
        }
        for (key, (partition, new)) in last_writes {
            // The tombstones of a global table are no items.
            let Some(prefix) = storage_id_of(&key).filter(|id| *id != id.tombstones()) else {
                continue;
            };
            let old = rows.item_row(&key)?;
            *sums.entry((partition, prefix.owner())).or_default() +=
                count_of(new.as_ref()).minus(count_of(old.as_ref()));
        }
        self.writes.extend(
            sums.into_iter()
                .map(|((partition, storage_id), count)| addition(partition, storage_id, count)),
        );
        Ok(())
    }
}

/// Returns the count of one stored item, or zero without one.
pub fn count_of(stored: Option<&Bytes>) -> Count {
    let header = stored.and_then(|value| ItemHeader::read(value).ok());
    header.map_or_else(Count::default, |header| Count {
        items: 1,
        bytes: (header.size_bytes as u64).cast_signed(),
    })
}

fn counter_key(partition: PartitionId, storage_id: StorageId) -> Vec<u8> {
    [&[COUNTER][..], &partition.0.to_be_bytes(), &storage_id.0.to_be_bytes()].concat()
}

fn addition(partition: PartitionId, storage_id: StorageId, count: Count) -> EngineWrite {
    EngineWrite {
        keyspace: Keyspace::System,
        key: counter_key(partition, storage_id).into(),
        value: Some(count.encode().to_vec().into()),
    }
}

/// Prefix of the counters of a partition.
pub(super) fn tally_prefix(partition: PartitionId) -> Vec<u8> {
    [&[COUNTER][..], &partition.0.to_be_bytes()].concat()
}

/// Estimates the bytes of the keys and values in the chosen partitions of a group. A few rows show how much larger they are than their items.
pub fn stored_bytes(
    state: &dyn EngineSnapshot,
    group: GroupId,
    is_chosen: impl Fn(PartitionId) -> bool,
) -> Result<u64, EngineError> {
    let mut total = 0_u64;
    for (id, row) in partitions_of(state, group)?.into_iter().filter(|(id, _)| is_chosen(*id)) {
        let (tally, range) =
            (Tally::of(state, id)?, row.partition(group, id).stored_range(row.storage_id));
        let ((lower, upper), mut sampled, mut sampled_bytes) =
            (borrowed(&range), Count::default(), 0);
        for row in state.scan(Keyspace::Items, lower, upper, Direction::Forward).take(SAMPLED_ROWS)
        {
            let (key, value) = row?;
            sampled += count_of(Some(&value));
            sampled_bytes += (key.len() + value.len()) as u64;
        }
        let bytes: u64 = tally.counts.keys().map(|storage_id| tally.size(*storage_id).bytes).sum();
        total = total.saturating_add(
            bytes.saturating_mul(sampled_bytes) / sampled.bytes.unsigned_abs().max(1),
        );
    }
    Ok(total)
}
