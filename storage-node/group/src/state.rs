//! The rows that a data group keeps about its partitions beside the items, in `Keyspace::System`.
//!
//! ```text
//! key                                         value
//! 0x80 | partition id 8 | latch 2             deletion mark: version 1, HLC 8
//! 0x81 | group id 4 | partition id 8          PartitionStateRow (catalog/src/rows/tables.rs)
//! 0x82 | group id 4 | partition id 8          retired: version 1
//! 0x83 | partition id 8 | source 8            delivery mark: version 1, ChangePosition
//! 0x88 | partition id 8 | index 8             BackfillRow (rooms/indexes/src/backfill.rs)
//! 0x8a | group id 4                           ArchivedRow (rooms/archive/src/rows.rs), since format level 2
//! 0x8b | group id 4 | partition id 8          StageRow (stage.rs), since format level 2
//! 0x8c | partition id 8 | storage id 8        a counter (tally.rs), since format level 4
//! ```
//! `transaction_rows.rs` has the keys between. A partition row comes with the first write to the partition. A retirement has a
//! key of its own, so that a first write that is logged after it cannot undo it. It is kept for ever.
//!
//! A *deletion mark* holds the timestamp of the newest deletion among the items of one partition that share a latch. An absent item
//! was deleted at or before its mark. That is all that a transaction needs to know about it, and no item leaves a tombstone. A
//! mark is written under the latch that names it, so it never runs backwards.
//!
//! A *delivery mark* is the position up to which a partition of a global index has taken the changes of one partition of its
//! table (`rooms/indexes/src/delivery.rs`).
//!
//! All these rows are part of the group's replicated state. [`GroupRanges`] derives from the partition rows which keys a
//! snapshot of the group contains.

use std::collections::BTreeSet;
use std::ops::Bound;

use bytes::Bytes;
use stator_catalog::rows::{PartitionRow, PartitionStateRow, ReadersRow, Row as _};
use stator_engine::{Direction, Engine, EngineError, EngineSnapshot, Keyspace};
use stator_replication::{EngineWrite, GroupData, GroupId, OwnedRange, PartitionId};
use stator_table::change_log::{
    ChangePosition, change_prefix, mark_prefix as shard_mark_prefix, outbox_prefix, position_in,
    reader_prefix, stream_prefix, trimmed_key,
};
use stator_table::keys::{KeyRange, StorageId, after_prefix, borrowed};
use stator_types::Hlc;

use super::latch::latch_of;
use super::stage::{Stage, stages_of};
use super::tally::tally_prefix;
use super::transaction_rows::{due_prefix, lock_prefix, record_prefix};

const DELETION_MARK: u8 = 0x80;
const PARTITION_STATE: u8 = 0x81;
const RETIRED: u8 = 0x82;
const DELIVERY_MARK: u8 = 0x83;
const BACKFILL: u8 = 0x88;

const ARCHIVED: u8 = 0x8a;
pub(super) const STAGE: u8 = 0x8b;
const MARK_VERSION: u8 = 1;

/// The write that raises the deletion mark of `item_key` to `hlc`.
pub fn deletion_mark(partition_id: PartitionId, item_key: &[u8], hlc: Hlc) -> EngineWrite {
    let latch = u16::try_from(latch_of(item_key)).unwrap_or(u16::MAX);
    let mut key = mark_prefix(partition_id);
    key.extend_from_slice(&latch.to_be_bytes());
    let mut value = vec![MARK_VERSION];
    value.extend_from_slice(&hlc.0.to_be_bytes());
    EngineWrite { keyspace: Keyspace::System, key: key.into(), value: Some(value.into()) }
}

/// The newest deletion among the absent items of a partition that share a latch with `item_key`.
///
/// # Errors
/// The engine's.
pub fn deletion_mark_of(
    state: &dyn EngineSnapshot,
    partition_id: PartitionId,
    item_key: &[u8],
) -> Result<Hlc, EngineError> {
    let key = deletion_mark(partition_id, item_key, Hlc::ZERO).key;
    let mark = state.get(Keyspace::System, &key)?;
    let stamp = mark.as_deref().and_then(|mark| mark.get(1..)).unwrap_or_default();
    Ok(Hlc(stamp.iter().fold(0, |acc, &b| acc << 8 | u64::from(b))))
}

/// Whether `write` sets a deletion mark.
pub fn is_deletion_mark(write: &EngineWrite) -> bool {
    write.keyspace == Keyspace::System && write.key.first() == Some(&DELETION_MARK)
}

/// The row that makes `partition` known to its group, or gives it other readers.
pub fn partition_opened(
    partition: &PartitionRow,
    storage_id: StorageId,
    local_indexes: Vec<StorageId>,
    readers: &ReadersRow,
) -> EngineWrite {
    let row = PartitionStateRow {
        storage_id,
        first_hash: partition.first_hash,
        last_hash: partition.last_hash,
        epoch: partition.epoch,
        local_indexes,
        readers: readers.clone(),
    };
    let key = partition_key(PARTITION_STATE, partition.group_id, partition.partition_id);
    EngineWrite { keyspace: Keyspace::System, key, value: Some(row.encode()) }
}

/// Removes the row of a purged partition. Its retirement stays.
pub fn partition_forgotten(partition: &PartitionRow) -> EngineWrite {
    let key = partition_key(PARTITION_STATE, partition.group_id, partition.partition_id);
    EngineWrite { keyspace: Keyspace::System, key, value: None }
}

/// The row that closes `partition` for ever.
pub fn partition_retired(partition: &PartitionRow) -> EngineWrite {
    let key = partition_key(RETIRED, partition.group_id, partition.partition_id);
    let value = Some(Bytes::from_static(&[MARK_VERSION]));
    EngineWrite { keyspace: Keyspace::System, key, value }
}

pub(super) fn partition_key(kind: u8, group: GroupId, partition_id: PartitionId) -> Bytes {
    Bytes::copy_from_slice(&partition_key_bytes(kind, group, partition_id))
}

/// As [`partition_key`], without an allocation. Strongly consistent reads look such rows up.
pub(super) fn partition_key_bytes(kind: u8, group: GroupId, partition_id: PartitionId) -> [u8; 13] {
    let mut key = [kind; 13];
    key[1..5].copy_from_slice(&group.0.to_be_bytes());
    key[5..].copy_from_slice(&partition_id.0.to_be_bytes());
    key
}

/// Prefix of a partition's deletion marks.
pub fn mark_prefix(partition_id: PartitionId) -> Vec<u8> {
    let mut key = vec![DELETION_MARK];
    key.extend_from_slice(&partition_id.0.to_be_bytes());
    key
}

/// Prefix of the delivery marks of a partition of a global index.
pub fn delivery_mark_prefix(partition_id: PartitionId) -> Vec<u8> {
    let mut key = vec![DELIVERY_MARK];
    key.extend_from_slice(&partition_id.0.to_be_bytes());
    key
}

/// Key of the mark up to which `partition_id` of an index has taken the changes of `source`.
pub fn delivery_mark_key(partition_id: PartitionId, source: PartitionId) -> Bytes {
    let mut key = delivery_mark_prefix(partition_id);
    key.extend_from_slice(&source.0.to_be_bytes());
    Bytes::from(key)
}

/// Returns the write that records that `partition_id` of an index has taken the changes of `source` up to `position`.
pub fn delivery_mark(
    partition_id: PartitionId,
    source: PartitionId,
    position: ChangePosition,
) -> EngineWrite {
    let mut value = vec![MARK_VERSION];
    value.extend_from_slice(&position.epoch.to_be_bytes());
    value.extend_from_slice(&position.log_index.to_be_bytes());
    value.extend_from_slice(&position.number.to_be_bytes());
    EngineWrite {
        keyspace: Keyspace::System,
        key: delivery_mark_key(partition_id, source),
        value: Some(value.into()),
    }
}

/// Reads the delivery mark under `key`. `None` before the first delivery.
///
/// # Errors
/// The engine's, or a mark that cannot be read.
pub fn read_delivery_mark(
    engine: &dyn Engine,
    key: &[u8],
) -> Result<Option<ChangePosition>, EngineError> {
    let Some(value) = engine.get(Keyspace::System, key)? else {
        return Ok(None);
    };
    decode_delivery_mark(&value).map(Some)
}

/// All delivery marks of a partition, by source.
///
/// # Errors
/// The engine's, or a mark that cannot be read.
pub fn delivery_marks_of(
    engine: &dyn Engine,
    partition_id: PartitionId,
) -> Result<Vec<(PartitionId, ChangePosition)>, EngineError> {
    let marks = rows_under(&*engine.snapshot(), &delivery_mark_prefix(partition_id))?;
    marks.into_iter().map(|(source, value)| Ok((source, decode_delivery_mark(&value)?))).collect()
}

fn decode_delivery_mark(value: &[u8]) -> Result<ChangePosition, EngineError> {
    let position = value.strip_prefix(&[MARK_VERSION]).and_then(position_in);
    position.ok_or_else(|| EngineError::Io("a delivery mark is damaged".into()))
}

/// Prefix of a partition's backfill rows.
pub fn backfill_prefix(partition_id: PartitionId) -> Vec<u8> {
    let mut key = vec![BACKFILL];
    key.extend_from_slice(&partition_id.0.to_be_bytes());
    key
}

/// Key of a partition's backfill row for one index.
pub fn backfill_key(partition_id: PartitionId, index: StorageId) -> Bytes {
    let mut key = backfill_prefix(partition_id);
    key.extend_from_slice(&index.0.to_be_bytes());
    Bytes::from(key)
}

/// Key of the row that says until when a group's changes are in the object store.
pub fn archived_key(group: GroupId) -> Bytes {
    Bytes::from(group_prefix(ARCHIVED, group))
}

fn group_prefix(kind: u8, group: GroupId) -> Vec<u8> {
    let mut key = vec![kind];
    key.extend_from_slice(&group.0.to_be_bytes());
    key
}

/// The row of `partition` in its group. `None` before the partition's first write.
///
/// # Errors
/// The engine's, or a row that cannot be read.
pub fn partition_state(
    state: &dyn EngineSnapshot,
    partition: &PartitionRow,
) -> Result<Option<PartitionStateRow>, EngineError> {
    partition_state_in(state, partition.group_id, partition.partition_id)
}

pub(super) fn partition_state_in(
    state: &dyn EngineSnapshot,
    group: GroupId,
    partition_id: PartitionId,
) -> Result<Option<PartitionStateRow>, EngineError> {
    let key = partition_key(PARTITION_STATE, group, partition_id);
    state
        .get(Keyspace::System, &key)?
        .map(|value| PartitionStateRow::decode(&value))
        .transpose()
        .map_err(|problem| EngineError::Io(Box::new(problem)))
}

/// Prefixes of a partition's stream records, shard marks and trimmed position, in the changes keyspace.
#[must_use]
pub fn stream_prefixes(partition_id: PartitionId) -> [Vec<u8>; 3] {
    [stream_prefix(partition_id.0), shard_mark_prefix(partition_id.0), trimmed_key(partition_id.0)]
}

/// Prefixes of what waits for readers of a partition's changes, in the changes keyspace, except for streams.
#[must_use]
pub fn waiting_prefixes(partition_id: PartitionId) -> [Vec<u8>; 3] {
    [outbox_prefix(partition_id.0), change_prefix(partition_id.0), reader_prefix(partition_id.0)]
}

/// All partitions that `group` knows, retired ones included, with their ids.
///
/// # Errors
/// The engine's, or a row that cannot be read.
pub fn partitions_of(
    state: &dyn EngineSnapshot,
    group: GroupId,
) -> Result<Vec<(PartitionId, PartitionStateRow)>, EngineError> {
    rows_of(state, PARTITION_STATE, group)?
        .into_iter()
        .map(|(id, value)| match PartitionStateRow::decode(&value) {
            Ok(row) => Ok((id, row)),
            Err(problem) => Err(EngineError::Io(Box::new(problem))),
        })
        .collect()
}

/// A partition that `group` knows and has not retired.
///
/// # Errors
/// The engine's, or a row that cannot be read.
pub fn open_partition(
    engine: &dyn Engine,
    group: GroupId,
    partition_id: PartitionId,
) -> Result<Option<PartitionRow>, EngineError> {
    let key = |kind| partition_key(kind, group, partition_id);
    if engine.get(Keyspace::System, &key(RETIRED))?.is_some() {
        return Ok(None);
    }
    let Some(row) = engine.get(Keyspace::System, &key(PARTITION_STATE))? else {
        return Ok(None);
    };
    let row =
        PartitionStateRow::decode(&row).map_err(|problem| EngineError::Io(Box::new(problem)))?;
    Ok(Some(row.partition(group, partition_id)))
}

/// Ids of the partitions that `group` has retired.
///
/// # Errors
/// The engine's.
pub fn retired_of(
    state: &dyn EngineSnapshot,
    group: GroupId,
) -> Result<Vec<PartitionId>, EngineError> {
    Ok(rows_of(state, RETIRED, group)?.into_iter().map(|(id, _)| id).collect())
}

/// Whether `group` has closed the partition for ever.
pub fn is_retired(
    state: &dyn EngineSnapshot,
    group: GroupId,
    partition_id: PartitionId,
) -> Result<bool, EngineError> {
    Ok(state.get(Keyspace::System, &partition_key_bytes(RETIRED, group, partition_id))?.is_some())
}

/// The keys of items and index entries that `group` holds. Each node removes those of other partitions by itself
/// (`rooms/tables/src/leftovers.rs`).
///
/// # Errors
/// The engine's, or a row that cannot be read.
pub fn item_ranges(
    state: &dyn EngineSnapshot,
    group: GroupId,
) -> Result<Vec<(StorageId, KeyRange)>, EngineError> {
    let retired: BTreeSet<PartitionId> = retired_of(state, group)?.into_iter().collect();
    let mut stages = stages_of(state, group)?;
    let mut ranges = Vec::new();
    for (id, row) in partitions_of(state, group)? {
        let stage = stages.remove(&id);
        let has_ended = stage.as_ref().is_some_and(|row| matches!(row.stage, Stage::Ended { .. }));
        if has_ended || retired.contains(&id) {
            continue;
        }
        let cuts = stage.map(|row| row.cuts).unwrap_or_default();
        let partition = PartitionRow { cuts, ..row.partition(group, id) };
        // An empty range would change the digests of a replica, which nodes of two releases compare.
        let tombstones = Some(row.storage_id.tombstones()).filter(|id| {
            let range = partition.stored_range(*id);
            let (lower, upper) = borrowed(&range);
            state.scan(Keyspace::Items, lower, upper, Direction::Forward).next().is_some()
        });
        for storage_id in std::iter::once(row.storage_id).chain(row.local_indexes).chain(tombstones)
        {
            let prefix = storage_id.in_epoch(row.epoch.0);
            ranges.push((prefix, partition.range(prefix)));
        }
    }
    Ok(ranges)
}

pub(super) fn rows_of(
    state: &dyn EngineSnapshot,
    kind: u8,
    group: GroupId,
) -> Result<Vec<(PartitionId, Bytes)>, EngineError> {
    rows_under(state, &group_prefix(kind, group))
}

/// Rows whose keys are a prefix and an id.
pub(super) fn rows_under(
    state: &dyn EngineSnapshot,
    prefix: &[u8],
) -> Result<Vec<(PartitionId, Bytes)>, EngineError> {
    let end = after_prefix(prefix.to_vec());
    let rows = state.scan(
        Keyspace::System,
        Bound::Included(prefix),
        Bound::Excluded(&end),
        Direction::Forward,
    );
    rows.map(|entry| {
        let (key, value): (Bytes, Bytes) = entry?;
        let id = key.get(prefix.len()..).unwrap_or_default();
        Ok((PartitionId(id.iter().fold(0, |acc, &b| acc << 8 | u64::from(b))), value))
    })
    .collect()
}

/// The keys that belong to a group, for its snapshots.
#[derive(Debug, Clone, Copy, Default)]
pub struct GroupRanges;

impl GroupData for GroupRanges {
    fn ranges(
        &self,
        state: &dyn EngineSnapshot,
        group: GroupId,
    ) -> Result<Vec<OwnedRange>, EngineError> {
        let prefix_range = |keyspace, prefix: Vec<u8>| {
            let end = after_prefix(prefix.clone());
            (keyspace, Bound::Included(prefix), Bound::Excluded(end))
        };
        let mut ranges = vec![
            prefix_range(Keyspace::System, group_prefix(PARTITION_STATE, group)),
            prefix_range(Keyspace::System, group_prefix(RETIRED, group)),
            prefix_range(Keyspace::System, record_prefix(group)),
            prefix_range(Keyspace::System, due_prefix(group)),
            prefix_range(Keyspace::System, group_prefix(ARCHIVED, group)),
        ];
        if group.0 == 0 {
            ranges.push((Keyspace::Catalog, Bound::Unbounded, Bound::Unbounded));
        }
        // Even an empty range counts for the digests of a replica, which nodes of two versions compare.
        if !rows_of(state, STAGE, group)?.is_empty() {
            ranges.push(prefix_range(Keyspace::System, group_prefix(STAGE, group)));
        }
        let items = item_ranges(state, group)?.into_iter();
        ranges.extend(items.map(|(_, (lower, upper))| (Keyspace::Items, lower, upper)));
        for (partition_id, _) in partitions_of(state, group)? {
            let waiting = waiting_prefixes(partition_id);
            for prefix in waiting.into_iter().chain(stream_prefixes(partition_id)) {
                ranges.push(prefix_range(Keyspace::Changes, prefix));
            }
            for prefix in [
                mark_prefix(partition_id),
                lock_prefix(partition_id),
                delivery_mark_prefix(partition_id),
                backfill_prefix(partition_id),
            ] {
                ranges.push(prefix_range(Keyspace::System, prefix));
            }
            if !rows_under(state, &tally_prefix(partition_id))?.is_empty() {
                ranges.push(prefix_range(Keyspace::System, tally_prefix(partition_id)));
            }
        }
        Ok(ranges)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marks_are_those_of_every_release() {
        let hold = |name, write: EngineWrite| {
            let bytes = [write.key, write.value.unwrap_or_default()].concat();
            stator_frozen::hold_bytes(1, "mark", name, &bytes);
        };
        hold("deletion", deletion_mark(PartitionId(3), b"key", Hlc(7)));
        let position = ChangePosition { epoch: 1, log_index: 2, number: 3 };
        hold("delivery", delivery_mark(PartitionId(3), PartitionId(4), position));
    }
}
